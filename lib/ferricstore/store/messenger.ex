defmodule FerricStore.Store.Messenger do
  @moduledoc """
  Passes the engine's news on to the processes that wait for it.

  The engine's threads tell this process once per group commit, and once per group of records fetched from disk, who
  waited for it. Passing that on from here costs a fraction of what the same messages cost from a thread that is none
  of the virtual machine's own.
  """

  alias FerricStore.{Resident, Store}
  alias FerricStore.Server.Listener
  alias FerricStore.Store.Names

  @behaviour Resident

  @doc "Starts the messenger of a store."
  @spec start_link(Store.name()) :: {:ok, pid()}
  def start_link(store) do
    # Ahead of the connections: they wait for what it has to say.
    messenger = :proc_lib.spawn_opt(Resident, :loop, [__MODULE__, nil], [:link, priority: :high])
    Names.register(store, __MODULE__, messenger)
    {:ok, messenger}
  end

  @doc "The messenger of a store."
  @spec of(Store.name()) :: pid() | nil
  def of(store), do: Names.whereis(store, __MODULE__)

  @doc """
  Returns when everything that the engine has said so far has been passed on. A store that is closed waits for this
  before it ends: somebody may wait for the last news.
  """
  @spec flush(pid()) :: :ok
  def flush(messenger) do
    monitor = Process.monitor(messenger)
    send(messenger, {:flush, self(), monitor})

    receive do
      {:flushed, ^monitor} -> :ok
      {:DOWN, ^monitor, :process, ^messenger, _reason} -> :ok
    end

    Process.demonitor(monitor, [:flush])
    :ok
  end

  @impl Resident
  def handle_message(message, nil) do
    case message do
      {:flush, pid, monitor} ->
        send(pid, {:flushed, monitor})

      {:ferric_durable, position, pids} ->
        tell(pids, {:ferric_durable, position})

      {:ferric_room, pids} ->
        tell(pids, :ferric_room)

      {:ferric_resident, pids} ->
        tell(pids, :ferric_resident)

      {:ferric_done, pids} ->
        tell(pids, :ferric_done)

      {:ferric_tell, news} ->
        for {reference, outcome} <- news, do: send(reference, {reference, outcome})

      {:ferric_dismissed, pid} ->
        # In a process of its own: whoever is to be disconnected may be slow to answer.
        spawn(Listener, :disconnect, [pid])

      _unknown ->
        :ok
    end

    :continue
  end

  defp tell(pids, message), do: Enum.each(pids, &send(&1, message))
end
