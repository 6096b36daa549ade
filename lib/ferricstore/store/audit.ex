defmodule FerricStore.Store.Audit do
  @moduledoc """
  Writes down who was denied what, and what administrators did: into the log, or into a file of its own.

  The engine notes such events while it runs commands, a thousand at most, and without passwords; this process takes
  them once a second.
  """

  use GenServer
  require Logger
  alias FerricStore.{Native, Resident, Store}

  @typedoc "Where events go."
  @type sink :: :log | Path.t()

  # Milliseconds.
  @interval 1_000

  @doc "Whether events can be written there: a file is made if there is none."
  @spec check(sink() | nil) :: :ok | {:error, {:config, message :: String.t()}}
  def check(sink) when sink in [nil, :log], do: :ok

  def check(path) do
    with {:error, reason} <- File.write(path, "", [:append]) do
      {:error,
       {:config, "the audit file #{path} cannot be written: #{:file.format_error(reason)}"}}
    end
  end

  @doc "Begins to write the events of a store, once it is open; when it ends, it writes what is left."
  @spec start_link(Store.name(), sink()) :: GenServer.on_start()
  def start_link(store, sink), do: GenServer.start_link(__MODULE__, {store, sink})

  @impl GenServer
  def init({store, sink}) do
    Resident.await_reloads()
    # Commands can run, and the store be stopped, before this process is scheduled again.
    Process.flag(:trap_exit, true)
    owner = Store.whereis(store)
    # The reply wakes this process once the store is open. A call would delay a stop until then.
    _request = :gen_server.send_request(owner, :await)
    {:ok, attach(%{store: store, owner: owner, handle: nil, sink: sink}), @interval}
  end

  @impl GenServer
  def handle_info(_timeout_or_reply, state) do
    state = attach(state)
    write(state)
    {:noreply, state, @interval}
  end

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

  defp write(%{handle: nil}), do: :ok

  defp write(%{handle: handle, sink: sink}) do
    case Native.audit(handle) do
      [] -> :ok
      events -> write(events, sink)
    end
  end

  defp write(events, :log) do
    for {_time, text} <- events, do: Logger.notice("audit: " <> text)
  end

  defp write(events, path) do
    with {:error, reason} <- File.write(path, Enum.map(events, &line/1), [:append]) do
      Logger.error(
        "cannot write #{length(events)} audit events to #{path}: #{:file.format_error(reason)}"
      )
    end
  end

  defp line({time, text}) do
    [time |> DateTime.from_unix!(:millisecond) |> DateTime.to_iso8601(), " ", text, "\n"]
  end
end
