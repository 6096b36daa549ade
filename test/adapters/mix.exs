# An application that uses FerricStore with the real libraries. `scripts/check adapters` runs it.

defmodule AdapterCheck.Checkouts do
  @moduledoc "Takes the place of Hex: finds every dependency in the folder ADAPTERS_FROM."
  @behaviour Mix.SCM

  @majors %{
    "current" => [nebulex: 3, hammer: 7, phoenix_pubsub: 2],
    "nebulex_2" => [nebulex: 2],
    "unsupported" => [nebulex: 1, hammer: 6, phoenix_pubsub: 1, shards: 0]
  }

  def accepts_options(app, options) do
    folder = Path.join(System.fetch_env!("ADAPTERS_FROM"), Atom.to_string(app))
    versioned = "#{folder}-#{@majors[System.fetch_env!("ADAPTERS_SET")][app]}"
    path = if File.dir?(versioned), do: versioned, else: folder
    Keyword.merge(options, dest: path, path: path)
  end

  def equal?(first, second), do: first[:dest] == second[:dest]

  defdelegate fetchable?(), to: Mix.SCM.Path
  defdelegate format(options), to: Mix.SCM.Path
  defdelegate format_lock(options), to: Mix.SCM.Path
  defdelegate checked_out?(options), to: Mix.SCM.Path
  defdelegate lock_status(options), to: Mix.SCM.Path
  defdelegate managers(options), to: Mix.SCM.Path
  defdelegate checkout(options), to: Mix.SCM.Path
  defdelegate update(options), to: Mix.SCM.Path
end

defmodule AdapterCheck.MixProject do
  use Mix.Project

  def project do
    set = System.fetch_env!("ADAPTERS_SET")
    build = Path.join(System.fetch_env!("ADAPTERS_BUILD"), set)
    if checkouts?(), do: use_checkouts()

    [
      app: :adapter_check,
      version: "0.0.0",
      build_path: Path.join(build, "_build"),
      deps_path: Path.join(build, "deps"),
      lockfile: Path.join(build, "mix.lock"),
      test_paths: ["test/#{set}"],
      # Not *_test.exs, which FerricStore's own `mix test` would load without these libraries.
      test_pattern: "*_suite.exs",
      test_load_filters: [&String.ends_with?(&1, "_suite.exs")],
      # First, because the order must not matter.
      deps: [{:ferricstore, path: "../.."} | libraries(set)]
    ]
  end

  defp libraries("current") do
    [
      nebulex("~> 3.0", tag: "v3.0.4"),
      {:hammer, "~> 7.6"},
      {:phoenix_pubsub, "~> 2.2"},
      {:plug, "~> 1.19"},
      {:telemetry, "~> 1.0"},
      # For Nebulex's decorators and its suite.
      {:decorator, "~> 1.4"},
      {:mimic, "~> 2.3"},
      {:stream_data, "~> 1.2"}
    ]
  end

  defp libraries("nebulex_2") do
    [
      nebulex("~> 2.4", branch: "v2"),
      {:telemetry, "~> 1.0"},
      {:decorator, "~> 1.4"},
      {:stream_data, "~> 1.2"}
    ]
  end

  # No library is started, so those that would need rebar3 are not compiled.
  defp libraries("unsupported") do
    [
      {:nebulex, "~> 1.2"},
      {:hammer, "~> 6.2"},
      {:phoenix_pubsub, "~> 1.1"},
      {:poolboy, ">= 0.0.0", override: true, compile: false, app: false},
      {:shards, "~> 0.6", override: true, compile: false, app: false}
    ]
  end

  defp nebulex(requirement, revision) do
    if checkouts?(),
      do: {:nebulex, requirement},
      else: {:nebulex, requirement, [github: "elixir-nebulex/nebulex"] ++ revision}
  end

  defp checkouts?, do: System.get_env("ADAPTERS_FROM") != nil

  # After Git and paths, but before Hex if that is installed.
  defp use_checkouts do
    Enum.each([AdapterCheck.Checkouts, Mix.SCM.Path, Mix.SCM.Git], &Mix.SCM.prepend/1)
  end
end
