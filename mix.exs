# These Mix compilers have to exist before lib/ is compiled.
Code.require_file("compilers/cargo.exs", __DIR__)
Code.require_file("compilers/stamp.exs", __DIR__)

defmodule FerricStore.MixProject do
  use Mix.Project

  @version ~r/^version = "(.+)"/m
           |> Regex.run(File.read!(Path.join(__DIR__, "Cargo.toml")))
           |> List.last()

  # Cargo insists on the crates that the product's tests depend on.
  @test_crates ~w(native/testing/features native/testing/support)

  # scripts/release adds these to the package. A checkout has none, because its sources may differ
  # from those of the precompiled libraries.
  @release_files ~w(COMMIT NIF_URL checksum-Elixir.FerricStore.Native.exs)

  # Serving HTTP needs the first two. The others have adapters in lib/ferricstore/adapters, which
  # check the version themselves: a requirement here would also bind applications that use the
  # library but not its adapter.
  @optional [
    ranch: "~> 1.8 or ~> 2.0",
    cowboy: "~> 2.9",
    telemetry: ">= 0.0.0",
    plug: ">= 0.0.0",
    phoenix_pubsub: ">= 0.0.0",
    nebulex: ">= 0.0.0",
    hammer: ">= 0.0.0"
  ]

  # What the server needs of those.
  @libraries [:ranch, :cowlib, :cowboy]

  @features_of_tests ~w(-p ferric-test-features -p ferric-server --features ferric-server/testing)

  def project do
    [
      app: :ferricstore,
      version: @version,
      elixir: "~> 1.14",
      description: "A durable, Redis-compatible store: a Rust engine behind an OTP application",
      start_permanent: Mix.env() == :prod,
      elixirc_paths: elixirc_paths(Mix.env()),
      # That folder is a project of its own. Elixir 1.19 warns about files that it does not load.
      test_ignore_filters: [&String.starts_with?(&1, "test/adapters/")],
      # Before :elixir, because the module that loads the library runs while lib/ is being compiled.
      compilers: [:cargo, :ferricstore_stamp | Mix.compilers()],
      # An application that depends on FerricStore has no use for the program that looks after stores.
      cargo_packages: if(dependency?(), do: ["ferric-nif"], else: ["ferric-nif", "ferric-tools"]),
      cargo_profile: if(Mix.env() == :test and not dependency?(), do: "dev", else: "release"),
      # With the features of the Rust tests, an unoptimised library reuses what they have built.
      cargo_dev_options: if(dependency?(), do: [], else: @features_of_tests),
      deps: deps(),
      aliases: aliases(),
      # What only some applications need, and others do not have.
      xref: [
        exclude: [
          :cowboy_req,
          :cowboy_router,
          :cowboy_stream,
          :ranch,
          :ranch_ssl,
          :telemetry
        ]
      ],
      package: package(),
      docs: docs(),
      releases: releases()
    ]
  end

  def application do
    [
      mod: {FerricStore.Application, []},
      extra_applications: [:logger, :crypto, :inets, :public_key, :ssl]
    ]
  end

  defp elixirc_paths(:test), do: ["lib", "test/support"]
  defp elixirc_paths(_env), do: ["lib"]

  # In a checkout, scripts/lib/libraries installs the libraries already compiled: Hex's locked
  # releases, or Debian's where Hex cannot be reached. `compile: "true"` runs the shell's `true`, which
  # leaves Mix with nothing to build. An application may have its own libraries, or none.
  defp deps do
    if checkout?() do
      for name <- @libraries, do: {name, path: library_path(name), compile: "true"}
    else
      Enum.flat_map(@optional, &optional/1)
    end
  end

  defp library_path(name), do: Path.join(System.get_env("FERRIC_DEPS", "deps"), "#{name}")

  # Mix fetches no dependency that is a path. Every task that compiles begins with deps.loadpaths.
  defp aliases do
    for task <- ~w(deps.get deps.compile deps.loadpaths),
        checkout?(),
        do: {String.to_atom(task), [&install_libraries/1, task]}
  end

  defp install_libraries(_arguments) do
    if System.find_executable("bash") do
      script = Path.join(__DIR__, "scripts/lib/libraries")
      {_output, status} = System.cmd(script, [], into: IO.stream())
      status == 0 || Mix.raise("Cowboy could not be installed. To try again, run `mix deps.get`")
      Mix.Project.clear_deps_cache()
    else
      Enum.all?(@libraries, &File.dir?(library_path(&1))) ||
        Mix.raise("Installing Cowboy needs bash (Alpine: apk add bash)")
    end
  end

  # Mix compiles an adapter after its library only if that is declared here. A declaration needs a
  # source, which is Hex unless the application takes the library from elsewhere.
  defp optional({name, versions}) do
    listed = if dependency?(), do: List.keyfind(Mix.Project.config()[:deps] || [], name, 0)
    options = if listed, do: listed |> Tuple.to_list() |> Enum.find([], &is_list/1), else: []
    elsewhere? = Enum.any?([:path, :git, :github], &Keyword.has_key?(options, &1))

    cond do
      Code.ensure_loaded?(Hex) and not elsewhere? -> [{name, versions, optional: true}]
      listed -> [{name, ">= 0.0.0", [optional: true] ++ same_source(options)}]
      true -> []
    end
  end

  defp same_source(options) do
    root = Path.dirname(Mix.Project.project_file())

    for {key, value} <- options, key not in [:only, :targets, :optional, :override] do
      if key == :path, do: {key, Path.expand(value, root)}, else: {key, value}
    end
  end

  defp checkout?, do: not dependency?() and not packaging?()

  # Then the project around it is being looked at.
  defp dependency?, do: Mix.Project.get() not in [nil, __MODULE__]

  # A package names what its users may need, not what this checkout has.
  defp packaging?, do: List.first(System.argv()) in ["hex.build", "hex.publish"]

  defp package do
    [
      # On Hex, the application's name belongs to other software.
      name: "ferricstore_embedded",
      licenses: ["Apache-2.0"],
      links: %{},
      files:
        ~w(lib mix.exs README.md CHANGELOG.md LICENSE Cargo.toml Cargo.lock .cargo) ++
          ~w(native/README.md native/testing/README.md bench/README.md native/consensus/plain) ++
          ~w(compilers native/lua/build.rs) ++
          Enum.filter(@release_files, &File.exists?(Path.join(__DIR__, &1))) ++
          for(crate <- crates(), part <- ~w(src Cargo.toml), do: "#{crate}/#{part}")
    ]
  end

  defp crates do
    manifests = Path.wildcard(Path.join(__DIR__, "native/*/Cargo.toml"))
    Enum.map(manifests, &Path.relative_to(Path.dirname(&1), __DIR__)) ++ @test_crates
  end

  defp docs do
    [
      main: "FerricStore",
      extras: Path.wildcard("docs/*/*.md") ++ ~w(docs/benchmarks.md ARCHITECTURE.md CHANGELOG.md),
      groups_for_extras: [
        "Getting started": ~r"docs/getting-started/",
        Guides: ~r"docs/guides/",
        Operations: ~r"docs/operations/",
        Reference: ~r"docs/reference/|benchmarks|ARCHITECTURE|CHANGELOG"
      ],
      groups_for_docs:
        for group <- [
              "Elixir terms",
              "Strings",
              "Keys",
              "Expiry",
              "Hashes",
              "Lists",
              "Sets",
              "Sorted sets",
              "Streams",
              "Messages",
              "Change feed",
              "Search",
              "Time series",
              "Vector sets",
              "Transactions and pipelines",
              "Locks and limits",
              "Scripts",
              "Export"
            ] do
          {group, &(&1[:group] == group)}
        end
    ]
  end

  defp releases do
    [
      ferricstore: [
        include_executables_for: [:unix],
        runtime_config_path: false,
        config_providers: [{FerricStore.Config.Provider, nil}],
        strip_beams: true,
        steps: [:assemble, &adapt/1]
      ]
    ]
  end

  # Read only here, because an application that depends on FerricStore has no use for it.
  defp adapt(release) do
    Code.require_file("rel/scripts.exs", __DIR__)
    FerricStore.ReleaseScripts.adapt(release)
  end
end
