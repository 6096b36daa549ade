# Mix needs this compiler before it compiles lib/, so mix.exs loads it from here.

defmodule Mix.Tasks.Compile.Cargo do
  @moduledoc """
  Installs the native library and `ferricstore-tool` in `_build/<env>/lib/ferricstore/priv/native`.
  A release's package downloads a precompiled library. Otherwise, or if that is unavailable, cargo
  builds them.

  Cargo's configuration decides where it builds. Read-only sources, and those of the package, are
  built from a copy in `_build`.

  Cargo runs when the content of a source, a build setting or the Rust toolchain has changed, and
  with `--force`. It does not run otherwise, because it would wait for any other build in its
  directory, and start from scratch if that directory has been deleted.

  ## Environment variables

    * `FERRICSTORE_LIBRARY` - a prebuilt library to install instead, with its checksum in a
      `.sha256` file beside it. `scripts/package` makes both
    * `FERRIC_TOOL` - with `FERRICSTORE_LIBRARY`, a prebuilt `ferricstore-tool` in the same form.
      Only this project's own release needs it
    * `FERRIC_PROFILE` - `release`, the default, optimises everything. `quick` builds a slower library
      in about half the time. `dev` optimises nothing, and is the default of this project's own tests
    * `FERRIC_PORTABLE=1` - on Linux, selects the code that other systems use
    * `FERRIC_S3=1` - adds the clients for `s3://`, `gs://` and `az://`. A precompiled
      library always has it
    * `TARGET_ARCH`, `TARGET_OS`, `TARGET_ABI` - the system to download or build the library for,
      if it is not this one

  docs/reference/platforms.md lists the variables for precompiled libraries.
  """

  use Mix.Task.Compiler
  alias __MODULE__.{Build, Precompiled, Target}

  @compile {:no_warn_undefined, [Build, Precompiled, Target]}

  # Erlang expects this suffix on macOS too, where cargo's is .dylib.
  @library "libferric_nif.so"
  @tool "ferricstore-tool"
  @products %{"ferric-nif" => @library, "ferric-tools" => @tool}
  @prebuilt "FERRICSTORE_LIBRARY"
  @root Path.dirname(__DIR__)

  @impl Mix.Task.Compiler
  def run(arguments) do
    load(Target, "target.exs")
    cross = cross_target()
    path = System.get_env(@prebuilt, "")

    cond do
      cross != nil and @tool in Map.values(products()) ->
        report(
          {:error,
           "The server cannot be built for #{cross}, because its release contains this machine's " <>
             "Erlang. Build it there, or unset TARGET_ARCH, TARGET_OS and TARGET_ABI"}
        )

      path == "" ->
        report(provide("--force" in arguments))

      true ->
        File.rm(manifest())

        case {take(path, installed_path(@library)), System.get_env("FERRIC_TOOL", "")} do
          {{outcome, _diagnostics} = result, tool} when outcome == :error or tool == "" -> result
          {result, tool} -> with {:noop, _} <- take(tool, installed_path(@tool)), do: result
        end
    end
  end

  @impl Mix.Task.Compiler
  def manifests, do: [manifest()]

  @impl Mix.Task.Compiler
  def clean, do: Enum.each([manifest() | installed_paths()], &File.rm/1)

  @doc "The variables of `environment` that affect what cargo and the C compiler produce."
  @spec settings(%{String.t() => String.t()}) :: String.t()
  def settings(environment) do
    profile = if environment["FERRIC_PROFILE"] in ~w(quick dev), do: "DEV", else: "RELEASE"
    rust = ~r/^(CARGO_(BUILD|ENCODED|TARGET|PROFILE_#{profile})_|RUSTC|RUSTFLAGS$)/
    c = ~r/^((HOST_|TARGET_)?(CC|CFLAGS|AR)(_|$)|MACOSX_DEPLOYMENT_TARGET$|SDKROOT$)/

    for {name, value} <- Enum.sort(environment),
        name in ~w(FERRIC_PROFILE FERRIC_PORTABLE FERRIC_S3) or name =~ rust or name =~ c,
        into: "",
        do: "#{name}=#{value}\n"
  end

  @doc """
  Puts `built` in the place of `installed`, unless the bytes are the same; says whether it did.

  The new file gets a temporary name and is then renamed: other virtual machines may have the old
  one mapped, and writing into a mapped library would crash them.
  """
  @spec install(Path.t(), Path.t()) :: :installed | :unchanged
  def install(built, installed), do: replace(installed, File.read!(built))

  defp replace(installed, bytes) do
    if File.read(installed) == {:ok, bytes} do
      :unchanged
    else
      temporary = "#{installed}.#{System.pid()}"
      File.mkdir_p!(Path.dirname(installed))
      File.write!(temporary, bytes)
      File.chmod!(temporary, 0o755)
      File.rename!(temporary, installed)
      :installed
    end
  end

  @doc "Installs the library at `path` if its SHA-256 is the one in the file `path.sha256`."
  @spec take(Path.t(), Path.t()) :: {:ok | :noop | :error, [Mix.Task.Compiler.Diagnostic.t()]}
  def take(path, installed) do
    with {:ok, bytes} <- File.read(path),
         {:ok, text} <- File.read(path <> ".sha256"),
         digest = :sha256 |> :crypto.hash(bytes) |> Base.encode16(case: :lower),
         true <- digest == text |> String.split() |> List.first() do
      report({:ok, [install(path, installed)]})
    else
      false ->
        report({:error, "#{path} does not match the checksum in #{path}.sha256"})

      {:error, reason} ->
        cause = :file.format_error(reason)
        report({:error, "#{@prebuilt}=#{path}, or its .sha256, cannot be read: #{cause}"})
    end
  end

  defp provide(force?) do
    load(Precompiled, "precompiled/archive.exs")
    complete? = Enum.all?([manifest() | installed_paths()], &File.regular?/1)
    stamp = if complete?, do: File.read!(manifest()), else: ""
    target = cross_target() || Target.host()

    # An archive has no ferricstore-tool.
    selection =
      if Map.values(products()) == [@library],
        do: Precompiled.select(@root, Mix.Project.config()[:version], System.get_env(), target),
        else: :source

    cond do
      match?({:error, _message}, selection) -> selection
      match?({:ok, %{checksum: ^stamp}}, selection) and not force? -> {:ok, []}
      # After a fallback to Cargo, later compilations must not wait for the server again.
      stamp != "" and Build.current?(plan(), stamp, force?) -> {:ok, []}
      true -> obtain(selection)
    end
  end

  defp obtain({:ok, archive}) do
    glibc = if cross_target() == nil, do: Precompiled.glibc_version()

    case Precompiled.fetch(archive, System.get_env(), glibc) do
      {:ok, bytes} -> record([{@library, bytes}], archive.checksum)
      {:unavailable, reason} -> obtain({:unavailable, reason})
      {:error, message} -> {:error, message}
    end
  end

  defp obtain({:unavailable, reason}) do
    Mix.shell().error("FerricStore's precompiled NIF is unavailable: #{reason}")
    obtain(:source)
  end

  defp obtain(:source) do
    plan = plan()

    with {:ok, files} <- Build.run(plan),
         do: record(for({name, file} <- files, do: {name, File.read!(file)}), Build.stamp(plan))
  end

  defp record(products, stamp) do
    File.rm(manifest())
    outcomes = for {name, bytes} <- products, do: replace(installed_path(name), bytes)
    File.mkdir_p!(Path.dirname(manifest()))
    File.write!(manifest(), stamp)
    {:ok, outcomes}
  end

  defp plan do
    load(Build, "cargo/build.exs")
    environment = Map.put(System.get_env(), "FERRIC_PROFILE", Build.profile())
    Build.plan(products(), settings(environment), cross_target())
  end

  defp cross_target, do: Target.cross(System.get_env())

  # On demand, because every Mix command of an application compiles what mix.exs loads.
  defp load(module, file),
    do: Code.ensure_loaded?(module) or Code.require_file("compilers/#{file}", @root)

  defp products, do: Map.take(@products, Mix.Project.config()[:cargo_packages])
  defp installed_paths, do: for({_package, name} <- products(), do: installed_path(name))
  defp manifest, do: Path.join(Mix.Project.manifest_path(), "compile.cargo")

  defp installed_path(product),
    do: Path.join([Mix.Project.app_path(), "priv", "native", product])

  defp report({:ok, outcomes}) do
    if :installed in outcomes and :erlang.module_loaded(:ferricstore_nif),
      do: Mix.shell().info("FerricStore's native code has changed. Restart the VM to use it")

    {if(:installed in outcomes, do: :ok, else: :noop), []}
  end

  defp report({:error, message}) do
    Mix.shell().error(message)

    diagnostic = %Mix.Task.Compiler.Diagnostic{
      file: Path.join(@root, "Cargo.toml"),
      severity: :error,
      message: message,
      position: nil,
      compiler_name: "cargo"
    }

    {:error, [diagnostic]}
  end
end
