# The only place that reads the environment. The table in native/config defines the variables.
#
# A release (MIX_ENV=prod) serves; under `mix test` and `iex -S mix` nothing listens, and no store is opened, unless
# FERRICSTORE_PORT asks for it. An application that has FerricStore as a dependency never gets here.
import Config

environment = System.get_env()

# The start script has lent HOME to Erlang, which looks for its cookie there.
case environment do
  %{"RELEASE_USER_HOME" => home} when home != "" -> System.put_env("HOME", home)
  _unchanged -> :ok
end

with %{"RELEASE_CONTROL_SOCKET" => name, "RELEASE_CONTROL_TOKEN" => token} <- environment do
  config :ferricstore, control: [name: name, token: token], node_name: environment["RELEASE_NODE"]
  config :ferricstore, notify_socket: environment["NOTIFY_SOCKET"]
end

# Kubernetes sets this variable to a URL beside a Service named ferricstore.
port = environment["FERRICSTORE_PORT"]
asked? = config_env() == :dev and port != nil and not String.contains?(port, "://")

if config_env() == :prod or asked? do
  case FerricStore.Config.Environment.parse(environment) do
    {:ok, settings} ->
      config :ferricstore, [{:serve, true} | settings]
      if settings[:log_level], do: config(:logger, level: settings[:log_level])

    {:error, message} ->
      # Nothing has started yet: an exception would only bury the message under a stack trace.
      IO.puts(:stderr, "FerricStore cannot start: #{message}")
      System.halt(1)
  end
end
