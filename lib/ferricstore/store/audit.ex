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
  def init(state) do
    Resident.await_reloads()
    {:ok, state, {:continue, :await}}
  end

  @impl GenServer
  def handle_continue(:await, {store, sink}) do
    :ok = Store.await(store)
    # Not before: nothing else would end this process while it waits.
    Process.flag(:trap_exit, true)
    {:noreply, {Store.handle(store), sink}, @interval}
  end

  @impl GenServer
  def handle_info(_timeout, state) do
    write(state)
    {:noreply, state, @interval}
  end

  @impl GenServer
  def terminate(_reason, state), do: write(state)

  defp write({handle, sink}) do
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
