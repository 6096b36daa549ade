defmodule Mix.Tasks.Compile.Cargo.Precompiled do
  @moduledoc false
  # Selects, caches and verifies the archive of a precompiled NIF.
  #
  # File names, the checksum file, the cache and the variables are those of rustler_precompiled.
  # That library is not used, because a Git dependency must build without Hex, and because it loads
  # the NIF into an Elixir module, which code reloading would purge (FerricStore.Native.Library).

  alias __MODULE__.Download

  @compile {:no_warn_undefined, Download}

  @type environment :: %{String.t() => String.t()}
  @type archive :: %{name: String.t(), checksum: String.t(), base_url: String.t() | nil}
  @typedoc "The build falls back to Cargo after `:unavailable`, and stops after `:error`."
  @type failure :: {:unavailable | :error, String.t()}

  # Rustler's feature in Cargo.toml. Later versions of Erlang load it too.
  @nif_version "2.16"
  @checksum_file "checksum-Elixir.FerricStore.Native.exs"

  @spec checksum_file() :: String.t()
  def checksum_file, do: @checksum_file

  @spec checksum(binary()) :: String.t()
  def checksum(bytes), do: "sha256:" <> Base.encode16(:crypto.hash(:sha256, bytes), case: :lower)

  @spec archive_name(String.t(), String.t()) :: String.t()
  def archive_name(version, target),
    do: "libferric_nif-v#{version}-nif-#{@nif_version}-#{target}.so.tar.gz"

  @doc "Finds the archive that the package in `root` lists for `target`."
  @spec select(Path.t(), String.t(), environment(), String.t()) ::
          {:ok, archive()} | :source | failure()
  def select(root, version, environment, target) do
    name = archive_name(version, target)
    url = setting(environment, "FERRIC_NIF_URL") || packaged_url(root)

    with :ok <- check_switches(environment),
         {:ok, checksums} <- read_checksums(Path.join(root, @checksum_file), url) do
      case checksums do
        %{^name => checksum} -> {:ok, %{name: name, checksum: checksum, base_url: url}}
        _others -> {:unavailable, "version #{version} has no archive for #{target}"}
      end
    end
  end

  defp check_switches(environment) do
    build = setting(environment, "FERRIC_BUILD")
    config = Application.get_all_env(:rustler_precompiled)

    cond do
      build in ~w(1 true) -> :source
      build not in [nil, "0", "false"] -> {:error, "FERRIC_BUILD must be 1 or 0, not #{build}"}
      environment["RUSTLER_PRECOMPILED_FORCE_BUILD_ALL"] in ~w(1 true) -> :source
      config[:force_build_all] || config[:force_build][:ferricstore] -> :source
      setting(environment, "FERRIC_PORTABLE") not in [nil, "0"] -> :source
      true -> :ok
    end
  end

  defp packaged_url(root) do
    case File.read(Path.join(root, "NIF_URL")) do
      {:ok, text} -> String.trim(text)
      {:error, _reason} -> nil
    end
  end

  defp read_checksums(file, url) do
    with {:ok, text} <- File.read(file),
         true <- String.valid?(text),
         {:ok, {:%{}, _meta, pairs}} <- Code.string_to_quoted(text),
         true <- Enum.all?(pairs, &match?({_name, <<"sha256:", _digits::binary-64>>}, &1)) do
      {:ok, Map.new(pairs)}
    else
      {:error, :enoent} when url == nil -> :source
      {:error, :enoent} -> {:unavailable, "#{file} is missing. Only a release's package has it"}
      _invalid -> {:error, "#{file} is unreadable or corrupt. Fetch the package again"}
    end
  end

  @doc """
  Returns the library in `archive`, from the cache or else from the server. `glibc` is the version
  that will load it, if that is known.
  """
  @spec fetch(archive(), environment(), String.t() | nil) :: {:ok, binary()} | failure()
  def fetch(archive, environment, glibc) do
    cached = cache_path(archive.name, environment)

    with {:ok, bytes} <- read_or_download(archive, cached, environment),
         {:ok, library} <- unpack(archive.name, bytes),
         :ok <- check_glibc(library, glibc),
         do: {:ok, library}
  end

  defp cache_path(name, environment) do
    options = if environment["MIX_XDG"], do: %{os: :linux}, else: %{}

    # :filename.basedir/3 raises without a home.
    directory =
      cond do
        path = setting(environment, "RUSTLER_PRECOMPILED_GLOBAL_CACHE_PATH") -> path
        setting(environment, "HOME") == nil -> Mix.Project.build_path()
        true -> :filename.basedir(:user_cache, "rustler_precompiled/precompiled_nifs", options)
      end

    Path.join(directory, name)
  end

  defp read_or_download(archive, cached, environment) do
    case File.read(cached) do
      {:ok, bytes} ->
        with {:error, mismatch} <- verify(archive, bytes, cached),
             {:unavailable, reason} <- download(archive, cached, environment),
             do: {:error, "#{mismatch}. It cannot be downloaded again: #{reason}"}

      {:error, _reason} ->
        download(archive, cached, environment)
    end
  end

  defp download(%{base_url: nil}, cached, _environment),
    do: {:unavailable, "no URL is configured. Set FERRIC_NIF_URL, or provide #{cached}"}

  defp download(archive, cached, environment) do
    Code.ensure_loaded?(Download) or Code.require_file("download.exs", __DIR__)
    base = URI.parse(archive.base_url)
    url = %{base | path: Path.join(base.path || "/", archive.name)}
    # Build logs are often public.
    shown = URI.to_string(%{url | userinfo: nil, query: nil})

    case Download.get(URI.to_string(url), environment) do
      {:ok, bytes} ->
        with {:ok, bytes} <- verify(archive, bytes, shown) do
          store(cached, bytes)
          {:ok, bytes}
        end

      {:error, cause} ->
        {:unavailable, "#{shown}: #{cause}. Set FERRIC_NIF_URL to a mirror, or provide #{cached}"}
    end
  end

  defp verify(%{checksum: expected}, bytes, origin) do
    case checksum(bytes) do
      ^expected ->
        {:ok, bytes}

      actual ->
        {:error,
         "#{origin} does not match the checksum in #{@checksum_file}: expected #{expected}, " <>
           "got #{actual}. Replace it with the release's file, or compile with FERRIC_BUILD=1"}
    end
  end

  # Renamed, because builds share the cache. They also work without one, so failures are ignored.
  defp store(cached, bytes) do
    temporary = "#{cached}.#{Base.encode16(:crypto.strong_rand_bytes(8))}"

    with :ok <- File.mkdir_p(Path.dirname(cached)),
         :ok <- File.write(temporary, bytes),
         do: File.rename(temporary, cached)

    File.rm(temporary)
  end

  defp unpack(name, bytes) do
    member = name |> Path.basename(".tar.gz") |> to_charlist()

    case :erl_tar.extract({:binary, bytes}, [:compressed, :memory, files: [member]]) do
      {:ok, [{^member, library}]} -> {:ok, library}
      _other -> {:error, "#{name} does not contain #{member}. Compile with FERRIC_BUILD=1"}
    end
  end

  # The loader's own error would come too late to fall back to Cargo.
  defp check_glibc(_library, nil), do: :ok

  defp check_glibc(library, present) do
    versions = Regex.scan(~r/GLIBC_(\d+\.\d+)\x00/, library, capture: :all_but_first)

    required =
      Enum.max_by([present | List.flatten(versions)], &Version.parse!("#{&1}.0"), Version)

    if required == present,
      do: :ok,
      else: {:unavailable, "it needs glibc #{required}, and this system has #{present}"}
  end

  @doc "The version of this machine's glibc, if it has one."
  @spec glibc_version() :: String.t() | nil
  def glibc_version do
    with path when path != nil <- System.find_executable("getconf"),
         {output, 0} <- System.cmd(path, ["GNU_LIBC_VERSION"], stderr_to_stdout: true),
         [version] <- Regex.run(~r/\d+\.\d+/, output) do
      version
    else
      _unknown -> nil
    end
  end

  defp setting(environment, name), do: if(environment[name] != "", do: environment[name])
end
