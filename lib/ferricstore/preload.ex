defmodule FerricStore.Preload do
  @moduledoc """
  Loads the code that a server needs before it serves, and leaves the rest of the release on disk.

  Loading every module would add over 60 MB to an empty server, so the release boots in
  interactive mode. But loading on demand fails when no file descriptor is left or an upgrade has
  replaced the release's files, and the code that handles errors is first called at such times.

  A feature therefore loads whole applications, except for the modules that are listed here as
  unused. A module that a new version of OTP adds is loaded. Unused modules still load on demand,
  for `rpc` and `remote`.
  """

  @type feature :: :server | :http_api | :certificates | :https | :tracing

  @applications %{
    server: ~w(kernel stdlib elixir logger ranch cowlib cowboy ferricstore)a,
    http_api: ~w(crypto)a,
    certificates: ~w(crypto asn1 public_key)a,
    https: ~w(crypto asn1 public_key ssl)a,
    tracing: ~w(crypto asn1 public_key ssl inets)a
  }

  # A final * stands for the rest of a name. Before adding a module, look for its callers: compiled
  # Elixir calls :elixir_erl_pass to raise an error, for example.
  @unused [
    erlang_compiler:
      ~w(asn1ct* erl_compile* erl_expand_records erl_lint erl_pp escript ms_transform),
    elixir_compiler:
      ~w(elixir_bitstring elixir_bootstrap elixir_clauses elixir_compiler elixir_def
                        elixir_dispatch elixir_errors elixir_expand elixir_fn
                        elixir_import elixir_map elixir_module elixir_parser elixir_quote
                        elixir_tokenizer Code.Formatter Code.Fragment Code.Normalizer Code.Typespec
                        Kernel.LexicalTracker Kernel.Parallel* Kernel.SpecialForms Kernel.Typespec
                        Module.* Protocol Record* String.Tokenizer.Security),
    shells: ~w(argparse c edlin* group_history man_docs shell* IO.ANSI.Docs),
    storage: ~w(dets* disk_log* erl_tar file_sorter log_mf_h logger_disk_log_h qlc* ram_file
                win32reg wrap_log_reader zip zstd),
    data_structures: ~w(array digraph* graph),
    # The NIF encodes and parses JSON.
    json: ~w(elixir_json json JSON*),
    # Sockets use the default back end, `inet`.
    networking: ~w(dist_ac erl_boot_server gen_sctp gen_tcp_socket gen_udp_socket inet_epmd_*
                   inet_sctp inet6_sctp ranch_proxy_header),
    http:
      ~w(cow_link cow_mimetypes cow_multipart cow_spdy cow_uri_template cow_ws cowboy_compress_h
             cowboy_decompress_h cowboy_metrics_h cowboy_rest cowboy_static cowboy_tracer_h
             cowboy_websocket mod_*),
    http3: ~w(cow_capsule cow_http3* cow_qpack cowboy_http3 cowboy_quicer cowboy_webtransport),
    deprecated: ~w(gen_fsm pool slave Behaviour Dict GenEvent* HashDict HashSet Set),
    embedding: ~w(FerricStore FerricStore.Adapters.* FerricStore.Term*)
  ]
  @unused_names @unused |> Keyword.values() |> List.flatten()
  @unused_prefixes for name <- @unused_names, name =~ "*", do: String.trim_trailing(name, "*")

  # A batch loads in parallel, and its peak of memory stays resident: 35 MB for all modules at once.
  @batch_modules 8

  @doc "Loads a feature's modules. An application that embeds a store manages its code itself."
  @spec load(feature()) :: :ok | {:error, String.t()}
  def load(feature) do
    if Application.get_env(:ferricstore, :serve, false) do
      modules(feature)
      |> Enum.reject(&:erlang.module_loaded/1)
      |> Enum.chunk_every(@batch_modules)
      |> Enum.find_value(:ok, &load_error/1)
    else
      :ok
    end
  end

  @doc "The modules that `load/1` loads."
  @spec modules(feature()) :: [module()]
  def modules(feature) do
    for application <- Map.fetch!(@applications, feature),
        module <- Application.spec(application, :modules) || [],
        name = String.replace_prefix(Atom.to_string(module), "Elixir.", ""),
        name not in @unused_names and not String.starts_with?(name, @unused_prefixes),
        do: module
  end

  defp load_error(modules) do
    case :code.ensure_modules_loaded(modules) do
      :ok ->
        nil

      {:error, [{module, reason} | _others]} ->
        {:error,
         "cannot load the module #{module} (#{reason}); " <>
           "check the release's files and the limit of open files, and restart the server"}
    end
  end
end
