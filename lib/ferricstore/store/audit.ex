defmodule FerricStore.Store.Audit do
  @moduledoc """
  Writes the audit log, to the server's log or to a file of its own.

  Once a second, this process takes the events that the engine has queued. It also takes those of
  operations that are no commands, which may run before the store is open.
  """

  use GenServer
  require Logger
  alias FerricStore.{Native, Resident, Store}
  alias FerricStore.Store.Names

  @typedoc "Where events go."
  @type sink :: :log | Path.t()

  # Milliseconds.
  @interval 1_000

  # Below the lengths of a handler's queue at which it drops messages, by default.
  @lines_per_flush 100

  @doc "Whether events can be written there: a file is made if there is none."
  @spec check(sink() | nil) :: :ok | {:error, {:config, message :: String.t()}}
  def check(sink) when sink in [nil, :log], do: :ok

  def check(path) do
    with {:error, reason} <- append(path, "") do
      {:error,
       {:config, "the audit file #{path} cannot be written: #{:file.format_error(reason)}"}}
    end
  end

  @doc "Begins to write the events of a store, once it is open; when it ends, it writes what is left."
  @spec start_link(Store.name(), sink()) :: GenServer.on_start()
  def start_link(store, sink), do: GenServer.start_link(__MODULE__, {store, sink})

  @doc "Writes an event at once, after those that are queued. Does nothing without an audit log."
  @spec record(Store.name(), String.t()) :: :ok
  def record(store, text), do: call(store, {:record, text})

  @doc """
  Like `record/2`, for an event that anyone can cause. Those of one second share a line, so `text`
  must be one of a few.
  """
  @spec count(Store.name(), String.t()) :: :ok
  def count(store, text), do: call(store, {:count, text})

  defp call(store, {_kind, text} = request) do
    case Names.whereis(store, __MODULE__) do
      nil -> :ok
      auditor -> GenServer.call(auditor, request)
    end
  catch
    :exit, _stopped_or_stuck -> Logger.error("the audit log may lack this event: #{text}")
  end

  @impl GenServer
  def init({store, sink}) do
    Resident.await_reloads()
    # Commands can run, and the store be stopped, before this process is scheduled again.
    Process.flag(:trap_exit, true)
    owner = Store.whereis(store)
    # The reply wakes this process once the store is open. A call would delay a stop until then.
    _request = :gen_server.send_request(owner, :await)
    Names.register(store, __MODULE__, self())
    :timer.send_interval(@interval, :write)

    {:ok,
     attach(%{store: store, owner: owner, handle: nil, sink: sink, counts: %{}, diverted: 0})}
  end

  @impl GenServer
  def handle_call({:record, text}, _from, state) do
    state = state |> attach() |> write()
    {:reply, :ok, write(state, [{System.os_time(:millisecond), text}])}
  end

  def handle_call({:count, text}, _from, state),
    do: {:reply, :ok, %{state | counts: Map.update(state.counts, text, 1, &(&1 + 1))}}

  @impl GenServer
  def handle_info(_tick_or_reply, state), do: {:noreply, state |> attach() |> write()}

  @impl GenServer
  def terminate(_reason, state), do: state |> attach() |> write()

  # The handle is kept, because an owner that stops first withdraws it. The name can also still
  # hold that of a predecessor that was killed.
  defp attach(%{owner: owner} = state) do
    case Store.entry_or_nil(state.store) do
      {handle, ^owner, _parts} -> %{state | handle: handle}
      _not_open -> state
    end
  end

  defp write(state) do
    queued = if state.handle, do: Native.audit(state.handle), else: []
    now = System.os_time(:millisecond)
    counted = for {text, count} <- state.counts, do: {now, "#{text} count=#{count}"}
    write(%{state | counts: %{}}, queued ++ counted)
  end

  defp write(%{diverted: 0} = state, []), do: state

  defp write(%{sink: :log} = state, events) do
    log(events, :notice, "")
    state
  end

  defp write(%{sink: path, diverted: diverted} = state, events) do
    gap = {System.os_time(:millisecond), "diverted events count=#{diverted}"}

    case append(path, Enum.map(if(diverted > 0, do: [gap | events], else: events), &line/1)) do
      :ok ->
        %{state | diverted: 0}

      {:error, reason} ->
        log(events, :error, "cannot write to #{path}: #{:file.format_error(reason)}; ")
        %{state | diverted: diverted + length(events)}
    end
  end

  # The engine's queue already bounds a flood, so the logger must not drop lines too.
  defp log(events, level, prefix) do
    with {:ok, %{config: %{burst_limit_enable: true}}} <- :logger.get_handler_config(:default),
         do: :logger.update_handler_config(:default, :config, %{burst_limit_enable: false})

    for lines <- Enum.chunk_every(events, @lines_per_flush) do
      for {_time, text} <- lines, do: Logger.log(level, prefix <> "audit: " <> text)
      Logger.flush()
    end
  end

  # The file is created again after it has been rotated.
  defp append(path, lines) do
    case File.write(path, "", [:exclusive]) do
      :ok -> with :ok <- restrict(path), do: File.write(path, lines, [:append])
      {:error, _exists} -> File.write(path, lines, [:append])
    end
  end

  # As for data files, a directory with the set-group-ID bit shares new files with its group.
  defp restrict(path) do
    with {:ok, directory} <- File.stat(Path.dirname(path)),
         {:ok, file} <- File.stat(path) do
      allowed = if Bitwise.band(directory.mode, 0o2000) == 0, do: 0o600, else: 0o640
      File.chmod(path, Bitwise.band(file.mode, allowed))
    end
  end

  defp line({time, text}) do
    [time |> DateTime.from_unix!(:millisecond) |> DateTime.to_iso8601(), " ", text, "\n"]
  end
end
