defmodule Tickets.MixProject do
  use Mix.Project

  def project do
    [
      app: :tickets,
      version: "0.1.0",
      elixir: "~> 1.14",
      start_permanent: Mix.env() == :prod,
      # The test starts the application on three other VMs.
      aliases: [test: "test --no-start"],
      deps: [{:ferricstore, path: "../.."}]
    ]
  end

  def application do
    [mod: {Tickets.Application, []}, extra_applications: [:logger, :crypto]]
  end
end
