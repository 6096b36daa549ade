defmodule FerricStore.Store.Options do
  @moduledoc false
  # Turns the options of `FerricStore.Store.child_spec/1` into the state of the store's process.

  require Logger
  alias FerricStore.{Build, HotCache, Native, Options, Resident, Sandbox, Store, Telemetry}

  @own_defaults [
    name: FerricStore,
    data_dir: nil,
    background: false,
    on_open_error: nil,
    audit: nil,
    clustered: false,
    standalone: false,
    cache: [],
    telemetry: false,
    sandbox: false,
    trust_stored_terms: false
  ]

  @own_types [
    name: :name,
    data_dir: {:either, [:path, {:one_of, [:memory]}]},
    background: :flag,
    on_open_error: {:optional, {:function, 1}},
    audit: {:optional, {:either, [:path, {:one_of, [:log]}]}},
    clustered: :flag,
    telemetry: :flag,
    sandbox: :flag,
    trust_stored_terms: :flag
  ]

  @engine_defaults [
    shards: 0,
    durability: :quorum,
    io: :auto,
    password: nil,
    acl_file: nil,
    disabled_commands: [],
    max_clients: 10_000,
    protected_mode: true,
    scripting: true,
    port: 0,
    unix_socket: nil,
    parameters: [],
    s3: [],
    gcs: [],
    azure: [],
    archive: nil,
    cloud_tier: nil,
    segment_size: 64 * 1024 * 1024,
    databases: 16,
    max_memory: 0,
    compression: :lz4,
    merge_rate: 128 * 1024 * 1024,
    scrub_interval: 86_400
  ]

  @max_bytes 2 ** 63 - 1
  @max_count 2 ** 32 - 1

  # What the NIF can decode. The engine checks its own bounds.
  @engine_types [
    shards: {:integer, 0..65_535},
    durability: {:one_of, [:quorum, :async]},
    io: :atom,
    password: {:secret, {:either, [:string, {:one_of, [nil]}]}},
    acl_file: {:either, [:path, {:one_of, [nil]}]},
    disabled_commands: {:list, :string},
    max_clients: {:integer, 0..@max_count},
    protected_mode: :boolean,
    scripting: :boolean,
    port: :port,
    unix_socket: {:optional, :path},
    archive: {:secret, {:optional, {:either, [:string, :path]}}},
    segment_size: {:integer, 0..@max_bytes},
    databases: {:integer, 1..65_535},
    compression: :atom,
    merge_rate: {:integer, 0..@max_bytes},
    scrub_interval: {:time, :second, 0..@max_count}
  ]

  @cache_types [
    max_bytes: {:optional, {:integer, 0..@max_bytes}},
    prefixes: {:optional, {:either, [{:list, :string}, :string]}}
  ]

  @also_parameters [
    password: "requirepass",
    max_clients: "maxclients",
    protected_mode: "protected-mode",
    archive: "archive"
  ]

  @providers [:s3, :gcs, :azure]

  # These may hold credentials.
  @secrets [:password, :parameters, :cloud_tier | @providers]

  @doc "Raises `ArgumentError`, or returns an error for a value that the engine would refuse."
  @spec parse(keyword()) :: {:ok, map()} | {:error, {:config | :native_library, String.t()}}
  def parse(options) do
    databases = if options[:sandbox], do: [databases: Sandbox.databases()], else: []
    defaults = @own_defaults ++ Keyword.merge(@engine_defaults, databases)
    all = Options.validate!(options, defaults, @own_types)
    {own, engine} = Map.split(all, Keyword.keys(@own_defaults))

    if own.telemetry and not Telemetry.available?() do
      raise ArgumentError,
            "telemetry: true needs {:telemetry, \"~> 1.0\"} among the dependencies in mix.exs"
    end

    with :ok <- Native.Library.check(),
         :ok <- configure_threads(),
         :ok <- FerricStore.Watchdog.configure(),
         {:ok, engine} <- engine_options(engine, own),
         :ok <- check_agreement(options, engine.parameters, own),
         :ok <- check_directory(own) do
      {secrets, engine} = Map.split(engine, @secrets)
      parts = %{engine: engine, secrets: Resident.conceal(secrets), cache: cache(own)}
      {:ok, own |> Map.drop([:data_dir, :standalone]) |> Map.merge(parts)}
    end
  end

  @doc "Applies `:threads`. Each store does, because the application may not have been started."
  @spec configure_threads() :: :ok | {:error, {:config, String.t()}}
  def configure_threads do
    case Application.get_env(:ferricstore, :threads, 0) do
      wanted when wanted in 0..1024 ->
        _count = Native.configure_threads(wanted)
        :ok

      other ->
        {:error, {:config, "threads: must be an integer from 0 to 1024, got: #{inspect(other)}"}}
    end
  end

  @doc "A store's options `:s3`, `:gcs` and `:azure`, as the NIF takes them."
  @spec provider_settings(keyword() | map()) :: %{atom() => [{String.t(), String.t()}]}
  def provider_settings(store), do: Map.new(@providers, &{&1, settings(&1, store[&1] || [])})

  # The message must not show the credentials.
  defp settings(provider, options) do
    plain? = fn {_name, value} -> text?(value) and not is_number(value) end

    unless Keyword.keyword?(options) and Enum.all?(options, plain?),
      do:
        raise(ArgumentError, "#{provider}: must be a keyword list of strings, atoms and booleans")

    for {name, value} <- options, value != nil, do: {to_string(name), to_string(value)}
  end

  @spec cache(map()) :: HotCache.options()
  defp cache(%{sandbox: true}), do: []

  defp cache(own) do
    %{cache: cache} = Options.validate!([cache: own.cache], [], cache: {:nested, @cache_types})
    Enum.reject(cache, &is_nil(elem(&1, 1)))
  end

  defp engine_options(engine, own) do
    engine = Map.merge(engine, provider_settings(engine))

    engine = %{
      engine
      | max_memory: memory_budget(engine.max_memory),
        cloud_tier: Store.CloudTier.options(engine.cloud_tier)
    }

    with {:ok, engine} <- Options.cast(engine, @engine_types),
         {:ok, parameters} <- parameters(engine.parameters, own) do
      {archive, engine} = Map.pop(engine, :archive)
      parameters = if archive, do: parameters ++ [{"archive", archive}], else: parameters

      added = %{
        parameters: parameters,
        standalone: own.standalone,
        version: Build.version(),
        commit: Build.commit()
      }

      {:ok, engine |> Map.merge(added) |> Map.merge(place(own.data_dir))}
    else
      {:error, message} -> {:error, {:config, "invalid option :#{message}"}}
    end
  end

  # The parameter would win, so a password that is changed in the option would stay valid.
  defp check_agreement(_options, _parameters, %{standalone: true}), do: :ok

  defp check_agreement(options, parameters, _own) do
    conflicts =
      for {option, parameter} <- @also_parameters,
          options[option] != nil,
          {^parameter, value} <- parameters,
          value != as_parameter(options[option]),
          do: "the option :#{option} and the parameter #{parameter} differ; set only one of them"

    case conflicts do
      [] -> :ok
      [message | _others] -> {:error, {:config, message}}
    end
  end

  defp as_parameter(true), do: "yes"
  defp as_parameter(false), do: "no"
  defp as_parameter(value), do: to_string(value)

  # The engine would report the first file in it that it cannot read.
  defp check_directory(own) when own.standalone or own.data_dir == :memory, do: :ok

  defp check_directory(%{data_dir: directory}) do
    case File.ls(Path.expand(directory)) do
      {:error, reason} when reason != :enoent ->
        {:error,
         {:io, "cannot use the data directory #{directory}: #{:file.format_error(reason)}"}}

      _missing_or_readable ->
        :ok
    end
  end

  defp place(:memory), do: %{data_dir: "memory", io: :memory}
  defp place(directory), do: %{data_dir: Path.expand(directory)}

  # The server's settings table has checked them, and the server applies them all.
  defp parameters(given, %{standalone: true}), do: {:ok, given}

  defp parameters(%{} = given, own), do: parameters(Map.to_list(given), own)

  defp parameters(given, _own) do
    with {:ok, pairs} <- pairs(given, []),
         {:ok, {parameters, ineffective}} <- Native.resolve_parameters(pairs) do
      if ineffective != [] do
        Logger.warning(
          "these parameters have no effect on an embedded store: #{Enum.join(ineffective, ", ")}"
        )
      end

      {:ok, parameters}
    else
      {:error, message} -> {:error, "parameters: #{message}"}
    end
  end

  defp pairs([], done), do: {:ok, Enum.reverse(done)}

  defp pairs([{name, value} | rest], done) do
    cond do
      not text?(name) -> {:error, "each name must be a string or an atom"}
      # It is probably an unset variable, and an empty password would leave the store open.
      value == nil -> {:error, "the value of #{name} is nil"}
      not text?(value) -> {:error, "the value of #{name} must be a string, a number or an atom"}
      true -> pairs(rest, [{to_string(name), to_string(value)} | done])
    end
  end

  defp pairs(_other, _done), do: {:error, "must be a map or a list of {name, value} pairs"}

  defp text?(term),
    do: is_atom(term) or is_number(term) or (is_binary(term) and String.valid?(term))

  defp memory_budget(bytes) when bytes in 0..@max_bytes, do: bytes

  defp memory_budget(size) do
    case is_binary(size) and size != "" and text?(size) and
           Native.load_settings([{"FERRICSTORE_MAX_MEMORY", size}]) do
      {:ok, %{values: %{max_memory: bytes}}} ->
        bytes

      _invalid ->
        raise ArgumentError,
              ~s(max_memory: must be bytes or a size such as "1gb", at least 16 MiB) <>
                if(text?(size), do: ", got: #{inspect(size)}", else: "")
    end
  end
end
