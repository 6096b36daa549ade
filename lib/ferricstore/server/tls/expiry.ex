defmodule FerricStore.Server.Tls.Expiry do
  @moduledoc """
  Knows when the certificates in use expire, and logs once a day from 30 days before.

  The processes that hold certificates report them whenever they look for new files. So the dates
  are those that clients get, also when the files on disk are newer and cannot be used.
  """

  use GenServer
  require Logger
  alias FerricStore.Server.Tls
  alias FerricStore.Server.Tls.Authorities
  alias FerricStore.{Resident, Store}

  @typedoc "The Unix time at which the first certificate of a file expires."
  @type t :: %{kind: :server | :authority, file: Path.t(), at: integer()}

  # As in `doctor` and in deploy/monitoring/rules.yml.
  @warning_days 30
  @seconds_per_day 86_400

  @doc "Starts the process. There is one in a virtual machine."
  @spec start_link(term()) :: GenServer.on_start()
  def start_link(_argument), do: GenServer.start_link(__MODULE__, nil, name: __MODULE__)

  @doc "The dates of the files that `FerricStore.Server.Tls.read/1` has read."
  @spec of(Tls.credentials(), Tls.settings()) :: [t()]
  def of(%{chain: chain, authorities: authorities}, settings) do
    # An authority's old certificate often stays in the file beside its renewal.
    renewed =
      for same <- Authorities.by_subject(authorities),
          [_ | _] = times <- [Enum.flat_map(same, &not_after/1)],
          do: Enum.max(times)

    files = [
      {:server, settings.cert_file, Enum.flat_map(chain, &not_after/1)},
      {:authority, settings[:ca_file], renewed}
    ]

    for {kind, file, [_ | _] = times} <- files, do: %{kind: kind, file: file, at: Enum.min(times)}
  end

  @doc "Replaces the dates that the calling process has reported. They end with that process."
  @spec report(Store.name(), [t()], now :: integer()) :: :ok
  def report(store, expiries, now \\ System.os_time(:second)),
    do: GenServer.cast(__MODULE__, {:report, self(), store, expiries, now})

  @doc "The dates of all ports of a store. A script may not have started the application."
  @spec in_use(Store.name()) :: [t()]
  def in_use(store),
    do:
      if(Process.whereis(__MODULE__), do: GenServer.call(__MODULE__, {:in_use, store}), else: [])

  @impl GenServer
  def init(nil) do
    Resident.await_reloads()
    {:ok, %{}}
  end

  @impl GenServer
  def handle_call({:in_use, store}, _from, owners) do
    {:reply, for({_pid, {^store, dated}} <- owners, {expiry, _days} <- dated, do: expiry), owners}
  end

  @impl GenServer
  def handle_cast({:report, owner, store, expiries, now}, owners) do
    unless is_map_key(owners, owner), do: Process.monitor(owner)
    days_left = &Integer.floor_div(&1.at - now, @seconds_per_day)
    dated = for expiry <- expiries, uniq: true, do: {expiry, days_left.(expiry)}
    known = Enum.flat_map(owners, fn {_pid, {_store, dated}} -> dated end)
    for {expiry, days} <- dated -- known, days < @warning_days, do: log(expiry, days)
    {:noreply, Map.put(owners, owner, {store, dated})}
  end

  @impl GenServer
  def handle_info({:DOWN, _monitor, :process, owner, _reason}, owners),
    do: {:noreply, Map.delete(owners, owner)}

  defp log(expiry, days) do
    {level, verb} = if days < 0, do: {:error, "has expired"}, else: {:warning, "expires"}

    Logger.log(
      level,
      "a TLS certificate in #{expiry.file} #{verb} on #{DateTime.from_unix!(expiry.at)}; " <>
        "renew it and overwrite the file"
    )
  end

  # Empty for a time in a form that RFC 5280 forbids. Whether to accept it is up to the clients.
  defp not_after(certificate) do
    content = certificate |> :public_key.pkix_decode_cert(:plain) |> elem(1)
    {:Validity, _not_before, time} = elem(content, 5)

    with <<date::binary-8, clock::binary>> <- with_century(time),
         {:ok, at, _offset} <- DateTime.from_iso8601("#{date}T#{clock}", Calendar.ISO, :basic) do
      [DateTime.to_unix(at)]
    else
      _malformed -> []
    end
  end

  defp with_century({:utcTime, text}), do: if(text >= ~c"50", do: "19#{text}", else: "20#{text}")
  defp with_century({:generalTime, text}), do: to_string(text)
end
