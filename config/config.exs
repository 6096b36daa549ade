# Settings that do not depend on where the release runs.
# FerricStore.Config.Provider reads what an operator chooses.
import Config

config :logger, :console, format: "$date $time [$level] $message\n"
# A line of the audit log has its user and outcome after up to 32 KiB of arguments.
config :logger, truncate: 65_536

if config_env() == :test do
  # Tests provoke failures on purpose; what they log about them is captured where it is looked at.
  config :logger, level: :critical
end
