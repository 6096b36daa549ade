defmodule FerricStore.Cluster.Mover do
  @moduledoc """
  Carries out a move of slots while this node leads its source, and watches over it while it leads
  the target. `native/sharding` decides each step, and this process delivers the requests.
  """

  use GenServer
  alias FerricStore.{Cluster, Native}
  alias FerricStore.Cluster.Groups

  @no_reply {:error, "no request was sent"}

  @doc false
  @spec start_link(term()) :: GenServer.on_start()
  def start_link(_options), do: GenServer.start_link(__MODULE__, nil)

  @impl GenServer
  def init(nil), do: {:ok, @no_reply, 0}

  @impl GenServer
  def handle_info(_timeout, reply) do
    case Native.move_step(Cluster.node(), reply) do
      {:wait, milliseconds} -> {:noreply, @no_reply, milliseconds}
      {:send, id, request, timeout} -> {:noreply, ask(id, request, timeout), 0}
    end
  end

  # Clients may be waiting, so the timeout covers the search for the leader too.
  defp ask(id, request, timeout) do
    task = Task.async(fn -> Groups.call_id(id, {:move, request}) end)

    case Task.yield(task, timeout) || Task.shutdown(task, :brutal_kill) do
      {:ok, {:ok, reply}} -> {:ok, reply}
      {:ok, {_failure, reason}} -> {:error, reason}
      _timeout -> {:error, "it has not answered in time"}
    end
  end
end
