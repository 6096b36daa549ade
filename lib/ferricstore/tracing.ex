defmodule FerricStore.Tracing do
  @moduledoc """
  Sends spans to an OpenTelemetry collector, by OTLP over HTTP, once a second: those of requests over HTTP, and one for each entry of
  the slow log. RESP has no place for a caller's trace, so each of these is a trace of its own.

  A collector that is slow or away costs spans, and never a request's time: at most 4,096 wait, and what was refused is not sent again.
  """

  use GenServer
  require Logger
  alias FerricStore.{Native, Options, Resident, Store}
  alias FerricStore.Tracing.Span

  @most_waiting 4_096
  # Entries of the slow log that are looked at each time.
  @most_slow 256
  # In milliseconds.
  @interval 1_000
  @timeout 2_000

  @defaults [headers: [], store: FerricStore, name: __MODULE__]
  @types [
    endpoint: {:secret, :string},
    headers: {:secret, {:list, {:tuple, [:string, :string]}}},
    store: :name,
    name: :atom
  ]

  @doc """
  A child specification. Options: `:endpoint` (the collector's URL, with or without `/v1/traces`), `:headers` (pairs of texts),
  `:store` (its name), and the `:name` that `record/2` is given.
  """
  @spec child_spec(keyword()) :: Supervisor.child_spec()
  def child_spec(options) do
    # Supervisors report what they have started, and headers are secrets.
    %{id: __MODULE__, start: {__MODULE__, :start_link, [Resident.conceal(options)]}}
  end

  @doc false
  @spec start_link(keyword() | (() -> keyword())) :: GenServer.on_start()
  def start_link(options) when is_function(options, 0), do: start_link(options.())

  def start_link(options) do
    options = Options.validate!(options, @defaults, @types)

    unless options.endpoint =~ ~r"\Ahttps?://[^/]"i,
      do: raise(ArgumentError, "endpoint: must be a URL such as http://collector:4318")

    {secrets, options} = Map.split(options, [:endpoint, :headers])
    state = Map.put(options, :secrets, Resident.conceal(secrets))
    GenServer.start_link(__MODULE__, state, name: options.name)
  end

  @doc "Has a span sent that has ended, if there is room for it."
  @spec record(atom(), Span.t()) :: :ok
  def record(name, span) do
    if :ets.info(name, :size) < @most_waiting, do: :ets.insert(name, {span.id, span})
    :ok
  end

  @impl GenServer
  def init(options) do
    Process.flag(:trap_exit, true)
    :ets.new(options[:name], [:named_table, :public, write_concurrency: true])
    Process.send_after(self(), :export, @interval)

    # A client of its own, for IPv6, and because the shared one repeats a request for as long as
    # the collector answers 503 with Retry-After, even after the request is cancelled.
    {:ok, client} = :inets.start(:httpc, [profile: options[:name]], :stand_alone)
    :ok = :httpc.set_options([ipfamily: :inet6fb4], client)

    # newest: the store's process, and the last entry of its slow log that was sent
    {:ok, Map.merge(options, %{client: client, newest: {nil, -1}, failing?: false})}
  end

  @impl GenServer
  def handle_info(:export, state) do
    Process.send_after(self(), :export, @interval)
    {:noreply, export(state)}
  end

  def handle_info({:EXIT, client, reason}, %{client: client} = state), do: {:stop, reason, state}
  def handle_info(_other, state), do: {:noreply, state}

  @impl GenServer
  def terminate(_reason, state), do: export(state)

  defp export(state) do
    {slow, state} = slow_commands(Store.entry_or_nil(state.store), state)
    recorded = for {id, span} <- :ets.tab2list(state.name), :ets.delete(state.name, id), do: span

    case post(slow ++ recorded, state) do
      :nothing ->
        state

      :ok ->
        %{state | failing?: false}

      {:error, reason} ->
        if not state.failing?,
          do: Logger.warning("traces are dropped until the collector accepts them: #{reason}")

        %{state | failing?: true}
    end
  end

  defp slow_commands(nil, state), do: {[], state}

  defp slow_commands({handle, owner, _parts}, state) do
    # A store that is opened anew counts from the beginning.
    sent = with {^owner, id} <- state.newest, do: id, else: (_other -> -1)

    case handle |> Native.slow_commands(@most_slow) |> Enum.take_while(&(&1.id > sent)) do
      [] ->
        {[], state}

      [newest | _] = entries ->
        {Enum.map(entries, &span/1), %{state | newest: {owner, newest.id}}}
    end
  end

  defp span(%{at_us: at_us} = entry) do
    name = entry.command |> String.upcase() |> String.replace("|", " ")

    attributes = %{
      "db.system.name" => "redis",
      "db.operation.name" => name,
      "ferricstore.client" => entry.address,
      "ferricstore.slowlog.id" => entry.id
    }

    %{
      Span.new()
      | name: name,
        attributes: attributes,
        start_ns: at_us * 1000,
        end_ns: (at_us + entry.micros) * 1000
    }
  end

  defp post([], _state), do: :nothing

  defp post(spans, state) do
    {:ok, host} = :inet.gethostname()

    resource = %{
      "service.name" => "ferricstore",
      "service.version" => Native.version(),
      "service.instance.id" => FerricStore.Application.node_name(),
      "host.name" => "#{host}"
    }

    body = spans |> Span.export(resource) |> Native.json_reply_dirty(false)
    %{endpoint: endpoint, headers: headers} = state.secrets.()
    url = endpoint |> String.trim_trailing("/") |> String.replace_suffix("/v1/traces", "")

    headers = for {name, value} <- headers, do: {to_charlist(name), :binary.bin_to_list(value)}

    request =
      {~c"#{url}/v1/traces", Enum.uniq_by(headers ++ [host(url)], &elem(&1, 0)),
       ~c"application/json", body}

    options = [timeout: @timeout, connect_timeout: div(@timeout, 2), autoredirect: false]

    case :httpc.request(:post, request, options ++ tls(url), [sync: false], state.client) do
      {:ok, id} -> await_response(id, state.client)
      {:error, reason} -> {:error, inspect(reason)}
    end
  rescue
    # A machine without certificates of authorities, for instance.
    error -> {:error, Exception.message(error)}
  end

  defp await_response(id, client) do
    receive do
      {:http, {^id, {{_version, status, _phrase}, _headers, _body}}} ->
        if status in 200..299, do: :ok, else: {:error, "status #{status}"}

      {:http, {^id, {:error, reason}}} ->
        {:error, inspect(reason)}
    after
      @timeout ->
        :httpc.cancel_request(id, client)
        {:error, "it asked for a retry, or did not respond within #{@timeout} ms"}
    end
  end

  # httpc would leave out the brackets around an IPv6 address.
  defp host(url) do
    %URI{host: host, port: port, scheme: scheme} = URI.parse(url)
    [_scheme, authority] = String.split("#{%URI{host: host, port: port, scheme: scheme}}", "//")
    {~c"host", to_charlist(authority)}
  end

  defp tls("http:" <> _), do: []

  defp tls(_https) do
    names = [match_fun: :public_key.pkix_verify_hostname_match_fun(:https)]

    [
      ssl: [
        verify: :verify_peer,
        cacerts: :public_key.cacerts_get(),
        customize_hostname_check: names
      ]
    ]
  end
end
