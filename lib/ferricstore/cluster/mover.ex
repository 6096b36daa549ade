defmodule FerricStore.Cluster.Mover do
  @moduledoc """
  Carries out a move of slots while this node leads its source, and watches over it while it leads
  the target. `native/sharding` decides each step, and this process delivers the requests. For a
  split, it adds the target first.
  """

  use GenServer
  alias FerricStore.{Cluster, Native}
  alias FerricStore.Cluster.{Groups, NewGroup}

  @no_reply {:error, "no request was sent"}

  @doc false
  @spec start_link(term()) :: GenServer.on_start()
  def start_link(_options), do: GenServer.start_link(__MODULE__, nil)

  @impl GenServer
  def init(nil), do: {:ok, {@no_reply, nil}, 0}

  # Besides the last reply, the state has the ID and the group of a split whose group has answered.
  @impl GenServer
  def handle_info(_timeout, {reply, added}) do
    case Native.move_step(Cluster.node(), reply) do
      {:wait, milliseconds} -> {:noreply, {@no_reply, added}, milliseconds}
      {:send, id, request, timeout} -> {:noreply, ask(id, {:move, request}, added, timeout), 0}
    end
  end

  # Clients may be waiting, so the timeout covers the search for the leader too.
  defp ask(id, request, added, timeout) do
    task = Task.async(fn -> deliver(id, request, added) end)
    _outcome = Native.move_prepare(Cluster.node())

    case Task.yield(task, timeout) || Task.shutdown(task, :brutal_kill) do
      {:ok, {{:ok, reply}, added}} -> {{:ok, reply}, added}
      {:ok, {{_failure, reason}, _added}} -> {{:error, reason}, nil}
      _timeout -> {{:error, "it has not answered in time"}, nil}
    end
  end

  defp deliver(id, request, added) do
    with nil <- Enum.find(Groups.list(), &(&1.id == id)),
         {:ok, %{outgoing: %{target: ^id}, split: %{} = split}} <- Groups.record(),
         {:ok, group} <- new_group(split, added) do
      {Groups.call(group, request), {split.id, group}}
    else
      %{} = group -> {Groups.call(group, request), nil}
      {:ok, _record} -> {Groups.call_id(id, request), nil}
      failure -> {failure, nil}
    end
  end

  defp new_group(%{id: id}, {id, group}), do: {:ok, group}
  defp new_group(split, _other), do: NewGroup.add_for(split)
end
