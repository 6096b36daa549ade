# The exact versions of all Erlang libraries in the server, which scripts/lib/libraries installs.
# A mix.lock at the top would lock nothing: there they are path dependencies, so that a checkout
# builds without Hex. After a change, delete deps/ and target/otp/*/deps, and run the step
# `current-otp`.
defmodule Libraries.MixProject do
  use Mix.Project

  def project, do: [app: :libraries, version: "0.0.0", deps: deps()]

  defp deps do
    [
      {:cowboy, "2.20.0"},
      {:cowlib, "2.21.0"},
      {:ranch, "2.3.0"}
    ]
  end
end
