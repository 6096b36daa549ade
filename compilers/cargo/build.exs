Code.require_file("command.exs", __DIR__)
Code.require_file("sources.exs", __DIR__)

defmodule Mix.Tasks.Compile.Cargo.Build do
  @moduledoc false
  # Builds the native code from source.

  alias Mix.Tasks.Compile.Cargo.{Command, Sources}

  @typedoc "The name of the file that each Cargo package produces."
  @type products :: %{String.t() => String.t()}
  @type t :: %{
          sources: Sources.t(),
          products: products(),
          inputs: binary(),
          cross: String.t() | nil,
          toolchain: String.t() | nil
        }

  @root Path.expand("../..", __DIR__)

  @doc "Reads everything that determines the result of a build. `cross` is a cross build's target."
  @spec plan(products(), String.t(), String.t() | nil) :: t()
  def plan(products, settings, cross) do
    sources = Sources.read(@root)
    inputs = digest({Enum.sort(sources), settings, configuration(), Map.values(products), cross})
    %{sources: sources, products: products, inputs: inputs, cross: cross, toolchain: toolchain()}
  end

  @doc "Identifies the build in the compiler's manifest."
  @spec stamp(t()) :: binary()
  def stamp(plan), do: plan.inputs <> (plan.toolchain || "")

  @doc """
  Whether the build with `stamp` can be kept. An editor, or a later stage of an image, may have no
  toolchain, and then uses the last build even when forced.
  """
  @spec current?(t(), binary(), boolean()) :: boolean()
  def current?(%{toolchain: nil, inputs: inputs}, stamp, _force?),
    do: match?(<<^inputs::binary-16, _toolchain::binary>>, stamp)

  def current?(plan, stamp, force?), do: stamp == stamp(plan) and not force?

  # Cargo reads the files of every folder above the workspace, and those in its home. It is given
  # quick.toml as an option.
  defp configuration do
    home = System.get_env("CARGO_HOME") || Path.join(System.user_home() || "/", ".cargo")
    above = @root |> Path.split() |> Enum.scan(&Path.join(&2, &1))

    for folder <- [home | Enum.map(above, &Path.join(&1, ".cargo"))],
        name <- ~w(config config.toml quick.toml),
        {:ok, text} <- [File.read(Path.join(folder, name))],
        do: text
  end

  defp toolchain, do: ask_rustc(["-vV"])

  defp ask_rustc(arguments, options \\ []) do
    rustc = System.get_env("RUSTC") || System.get_env("CARGO_BUILD_RUSTC") || "rustc"

    with path when path != nil <- System.find_executable(rustc),
         {output, 0} <- System.cmd(path, arguments, [cd: @root] ++ options) do
      output
    else
      _missing -> nil
    end
  end

  @doc "Runs cargo, and returns the name and path of each product."
  @spec run(t()) :: {:ok, [{String.t(), Path.t()}]} | {:error, String.t()}
  def run(%{sources: sources, products: products, cross: cross, toolchain: toolchain}) do
    with {:ok, features} <- features(),
         {:ok, profile} <- profile_options(profile()),
         :ok <- check_supported(cross),
         {:ok, cargo} <- find_cargo(toolchain),
         {:ok, cross_options} <- cross_options(cross),
         {:ok, metadata} <- Command.run(cargo, ~w(metadata --no-deps --format-version 1), @root) do
      writable? = Enum.all?(["." | Map.keys(sources)], &writable?(Path.join(@root, &1)))
      {target, cache} = directories(metadata)
      {workspace, locked} = workspace(sources, writable?)

      arguments =
        ~w(build --message-format json-render-diagnostics) ++
          ["--manifest-path", Path.join(workspace, "Cargo.toml"), "--target-dir", target] ++
          profile ++
          locked ++ cross_options ++ features ++ Enum.flat_map(Map.keys(products), &["-p", &1])

      # Cargo and rustup find their configuration from the working directory.
      build = fn -> Command.run(cargo, arguments, @root, cross) end

      with {:ok, messages} <- Sources.reveal_changes(sources, workspace, cache, build),
           do: find_products(Command.strings(messages, "filenames"), Map.values(products))
    end
  end

  # Cargo checks the version too, but an old one fails earlier, on the syntax of Cargo.toml.
  defp find_cargo(toolchain) do
    manifest = File.read!(Path.join(@root, "Cargo.toml"))
    [_line, required] = Regex.run(~r/^rust-version = "(.+)"/m, manifest)
    found = List.last(Regex.run(~r/^rustc ([\d.]+)/, toolchain || "") || [])
    cargo = System.find_executable("cargo")
    needs = "Building FerricStore from source needs Rust #{required} or later"

    cond do
      cargo == nil ->
        {:error,
         "#{needs}, but cargo is not in the PATH. Install Rust (rustup.rs), use a release's " <>
           "precompiled package, or name a prebuilt library in FERRICSTORE_LIBRARY"}

      found != nil and numbers(found) < numbers(required) ->
        {:error, "#{needs}, but rustc is #{found}. Run `rustup update`, or see rustup.rs"}

      true ->
        Mix.shell().info(needs <> ". The first build takes several minutes")
        {:ok, cargo}
    end
  end

  defp numbers(version), do: version |> String.split(".") |> Enum.map(&String.to_integer/1)

  # Cargo would report a missing linker only after minutes, as a file in the wrong format.
  defp check_supported(target) do
    if target == nil or target =~ ~r/^(x86_64|aarch64)-(unknown-linux-(gnu|musl)|apple-darwin)$/,
      do: :ok,
      else:
        {:error, "#{selected(target)}, but FerricStore needs Linux or macOS on x86_64 or aarch64"}
  end

  defp selected(target), do: "TARGET_ARCH, TARGET_OS and TARGET_ABI select #{target}"

  defp cross_options(nil), do: {:ok, []}

  defp cross_options(target) do
    library = ask_rustc(~w(--print target-libdir --target) ++ [target], stderr_to_stdout: true)
    variable = "CARGO_TARGET_#{target |> String.upcase() |> String.replace("-", "_")}_LINKER"
    flags = Enum.map(~w(RUSTFLAGS CARGO_ENCODED_RUSTFLAGS), &System.get_env(&1, ""))
    linker? = System.get_env(variable) || Enum.any?(flags ++ configuration(), &(&1 =~ "linker"))
    selected = selected(target)

    cond do
      library == nil or not File.dir?(String.trim(library)) ->
        {:error, "#{selected}, which this Rust lacks. Run `rustup target add #{target}`"}

      !linker? ->
        {:error, "#{selected}. Name the C compiler for that system in #{variable}"}

      true ->
        {:ok, ["--target", target]}
    end
  end

  defp features do
    with {:ok, portable} <- feature("FERRIC_PORTABLE", "portable"),
         {:ok, s3} <- feature("FERRIC_S3", "s3"),
         do: {:ok, portable ++ s3}
  end

  defp feature(variable, name) do
    case System.get_env(variable, "") do
      "1" -> {:ok, ["--features", name]}
      off when off in ["", "0"] -> {:ok, []}
      other -> {:error, "#{variable} must be 1 or 0, not #{inspect(other)}"}
    end
  end

  # Where cargo puts its products, and where it keeps what it needs to rebuild them.
  defp directories(metadata) do
    [target | _] = Command.strings(metadata, "target_directory")
    cache = List.first(Command.strings(metadata, "build_directory"), target)
    default? = [Path.dirname(target)] == Command.strings(metadata, "workspace_root")
    usable = if default? and not writable?(target), do: scratch("target"), else: target
    {usable, if(cache == target, do: usable, else: cache)}
  end

  # The package lacks the crates that only tests need, so cargo has to drop them from Cargo.lock.
  # The other crates keep their locked versions.
  defp workspace(sources, writable?) do
    whole? = is_map_key(sources, "native/testing/harness/Cargo.toml")
    workspace = if whole? and writable?, do: @root, else: scratch("source")
    if workspace != @root, do: Sources.mirror(sources, @root, workspace)
    {workspace, if(whole?, do: ["--locked"], else: [])}
  end

  # The mode counts too, so that root respects it. A missing path is as writable as its folder.
  defp writable?(path) do
    case File.stat(path) do
      {:ok, stat} -> stat.access == :read_write and Bitwise.band(stat.mode, 0o222) != 0
      {:error, _reason} -> writable?(Path.dirname(path))
    end
  end

  # Shared by all Mix environments, unless only the folder of one is known to be ours.
  defp scratch(name) do
    build = Mix.Project.build_path()
    folder = if System.get_env("MIX_BUILD_PATH"), do: build, else: Path.dirname(build)
    Path.join([folder, "ferricstore-cargo", name])
  end

  defp find_products(files, products) do
    Enum.reduce_while(products, {:ok, []}, fn product, {:ok, found} ->
      names = [product, String.replace_suffix(product, ".so", ".dylib")]

      case files |> Enum.filter(&(Path.basename(&1) in names)) |> Enum.uniq() do
        [file] -> {:cont, {:ok, [{product, file} | found]}}
        [] -> {:halt, {:error, "cargo built no #{product}: is its target Linux or macOS?"}}
        _several -> {:halt, {:error, "cargo built #{product} for several targets: choose one"}}
      end
    end)
  end

  @doc "The value of `FERRIC_PROFILE`, or else the project's default."
  @spec profile() :: String.t()
  def profile do
    with "" <- System.get_env("FERRIC_PROFILE", ""),
         do: Mix.Project.config()[:cargo_profile] || "release"
  end

  defp profile_options("release"), do: {:ok, ["--release"]}
  defp profile_options("quick"), do: {:ok, ["--config", Path.join(@root, ".cargo/quick.toml")]}
  defp profile_options("dev"), do: {:ok, Mix.Project.config()[:cargo_dev_options] || []}

  defp profile_options(other),
    do: {:error, "FERRIC_PROFILE must be release, quick or dev, not #{inspect(other)}"}

  defp digest(term), do: :erlang.md5(:erlang.term_to_binary(term))
end
