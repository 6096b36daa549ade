defmodule FerricStore.Config.Environment do
  @moduledoc """
  Turns environment variables into the settings of the `:ferricstore` application.

  The table in `native/config` defines, parses and validates every setting. This module hands each
  value to the process that uses it, and loads the TLS files. A value's key is the setting's name
  with underscores: `health-port` is `values.health_port`.
  """

  alias FerricStore.Native
  alias FerricStore.Server.Tls

  @typedoc "The values of the `:ferricstore` application's environment."
  @type settings :: [
          store: keyword(),
          server: keyword(),
          http: keyword(),
          rest: keyword(),
          cluster: keyword() | nil,
          tracing: keyword() | nil,
          threads: non_neg_integer(),
          watchdog_timeout: non_neg_integer(),
          log_level: Logger.level() | :none | nil,
          warnings: [String.t()],
          notices: [String.t()]
        ]

  @prefix "FERRICSTORE_"

  @doc "The names of all variables, without their prefix."
  @spec names() :: [String.t()]
  def names, do: for(@prefix <> name <- Native.setting_variables(), do: name)

  @doc "The settings that `environment` asks for, or a sentence that names the wrong variable."
  @spec parse(%{optional(String.t()) => String.t()}) :: {:ok, settings()} | {:error, String.t()}
  def parse(environment) when is_map(environment) do
    with {:ok, loaded} <- Native.load_settings(Map.to_list(environment)),
         :ok <- check_tls(loaded.values) do
      {:ok, settings(loaded)}
    end
  end

  defp check_tls(values) do
    used? = values.tls_port || values.https_port || Enum.any?(discovery(values), &elem(&1, 2))
    if used?, do: load_tls(values), else: :ok
  end

  defp load_tls(values) do
    files = tls_files(values)

    case Tls.load(files) do
      {:ok, _options} ->
        :ok

      {:error, {setting, expected}} ->
        variable = "#{@prefix}TLS_#{setting |> to_string() |> String.upcase()}"
        {:error, "#{variable} is #{shown(setting, files[setting])}, but it must be #{expected}"}
    end
  end

  defp shown(_setting, nil), do: "not set"
  defp shown(:key_file_pass, _secret), do: "set to a value that is not shown here"

  defp shown(_setting, value),
    do: if(value =~ "PRIVATE KEY", do: "the text of a key", else: inspect(value))

  defp tls(%{tls_port: nil}), do: nil
  defp tls(values), do: Map.put(tls_files(values), :port, values.tls_port)

  defp tls_files(values) do
    %{
      cert_file: values.tls_cert_file,
      key_file: values.tls_key_file,
      key_file_pass: values.tls_key_file_pass,
      ca_file: values.tls_ca_file,
      auth_clients: values.tls_auth_clients,
      protocols: values.tls_protocols
    }
  end

  defp discovery(values) do
    for {kind, port, tls?} <- [
          {:cluster, values.redis_cluster_port, values.redis_cluster_tls},
          {:sentinel, values.sentinel_port, values.sentinel_tls},
          {:sentinel_data, values.sentinel_data_port, values.sentinel_tls}
        ],
        port != nil,
        do: {kind, port, if(tls?, do: tls_files(values))}
  end

  defp cluster(nil, _values), do: nil

  defp cluster(cluster, values) do
    [
      name: cluster.name,
      nodes: cluster.nodes,
      listen: cluster.listen,
      clients: "#{cluster.host}:#{values.port}",
      announced: cluster.announced,
      secret: cluster.secret,
      previous_secret: values.previous_cookie,
      data_dir: values.data_dir,
      election_ms: values.election_ms,
      auto_replace: values.cluster_auto_replace,
      bootstrap: values.cluster_bootstrap,
      durability: values.durability,
      read_index: to_string(values.cluster_reads) == "read-index"
    ]
  end

  defp cloud_tier(values) do
    if location = values.cloud_tier || values.archive do
      [
        location: location,
        local_limit: values.cloud_tier_local_limit,
        timeout: values.cloud_tier_timeout,
        delete_delay: values.cloud_tier_delete_delay
      ]
    end
  end

  defp provider(values, prefix) do
    for {key, value} <- Enum.sort(values),
        [^prefix, name] <- [String.split(Atom.to_string(key), "_", parts: 2)],
        value != nil,
        do: {String.to_atom(name), value}
  end

  defp unix_socket_access(%{unix_socket_perm: octal, unix_socket_group: group}) do
    access = [unix_socket_mode: octal && String.to_integer(octal, 8), unix_socket_group: group]
    Enum.reject(access, &is_nil(elem(&1, 1)))
  end

  defp settings(%{values: values} = loaded) do
    [
      store: [
        data_dir: values.data_dir,
        shards: values.shard_count,
        databases: values.databases,
        durability: values.durability,
        io: values.io,
        max_memory: values.max_memory,
        compression: values.compression,
        merge_rate: values.merge_rate,
        scrub_interval: values.scrub_interval,
        s3: provider(values, "s3"),
        gcs: provider(values, "gcs"),
        azure: provider(values, "azure"),
        cloud_tier: cloud_tier(values),
        password: values.password,
        acl_file: values.acl_file,
        disabled_commands: values.disabled_commands || [],
        audit: values.audit,
        max_clients: values.maxclients,
        protected_mode: values.protected_mode,
        scripting: values.scripting,
        port: values.port,
        unix_socket: values.unix_socket,
        parameters: loaded.parameters ++ Tls.parameters(tls(values))
      ],
      server:
        [
          bind: values.bind,
          port: if(values.port > 0, do: values.port),
          unix_socket: values.unix_socket,
          tls: tls(values),
          discovery: discovery(values),
          socket_buffers: values.socket_buffers
        ] ++ unix_socket_access(values),
      http: [
        bind: values.health_bind || values.bind,
        port: if(values.health_port > 0, do: values.health_port),
        dashboard: dashboard?(values)
      ],
      rest: [
        bind: values.http_bind || values.bind,
        port: values.http_port,
        cors_origins: values.http_cors_origins || [],
        tls: if(values.https_port, do: Map.put(tls_files(values), :port, values.https_port))
      ],
      cluster: cluster(loaded.cluster, values),
      tracing: tracing(values),
      threads: values.threads,
      watchdog_timeout: values.watchdog_timeout,
      log_level: log_level(values),
      warnings: loaded.warnings,
      notices: notices(loaded)
    ]
  end

  # Replicas of a Kubernetes Deployment, for one, would look like a cluster and share nothing.
  defp notices(%{cluster: nil, values: %{node_name: name}}) when name != nil do
    [
      "#{name} has a node name but no peers, so it is a single server: its data is not " <>
        "replicated or shared with any other node. To run a cluster, list the nodes in " <>
        "#{@prefix}CLUSTER_NODES; see docs/operations/cluster.md"
    ]
  end

  defp notices(_loaded), do: []

  # It shows data, and takes passwords without TLS: by itself only where the port for Redis clients does the same.
  defp dashboard?(%{dashboard: :auto, bind: bind} = values) do
    served? = &(&1 in bind or Tuple.duplicate(0, tuple_size(&1)) in bind)
    values.port > 0 and Enum.all?(values.health_bind || bind, served?)
  end

  defp dashboard?(%{dashboard: choice}), do: choice == :on

  defp tracing(%{otlp_endpoint: nil}), do: nil

  defp tracing(values),
    do: [
      endpoint: values.otlp_endpoint,
      headers: values.otlp_headers || [],
      ratio: values.trace_ratio
    ]

  # Redis's levels in Elixir's words. Events for an auditor are written as notices.
  defp log_level(%{log_level: level, audit: :log}) when level in [:warning, :nothing], do: :notice
  defp log_level(%{log_level: :verbose}), do: :info
  defp log_level(%{log_level: :nothing}), do: :none
  defp log_level(%{log_level: level}), do: level
end
