defmodule FerricStore.Cluster.Meeting do
  @moduledoc """
  Joins groups that do not know where the others are, as after a restore. A restored copy of a group
  looks like its original, so it takes that one's place only if it runs where the original ran, or
  if the operator forces it while the original is down. By force, an empty store or one from before
  the group's split can do so too.
  """

  alias FerricStore.{Cluster, Native}
  alias FerricStore.Cluster.{Groups, Membership, Move, Peers, Takeover}

  @doc "See `FerricStore.Cluster.meet/2`."
  @spec meet(String.t(), keyword()) :: Cluster.outcome()
  def meet(node, options) do
    {force?, options} = Keyword.pop(options, :force, false)

    with {:ok, peer} <- Membership.peer(node) do
      Membership.repeat(options, fn ->
        with {:ok, map} <- ask(peer, {:exchange, ""}),
             {:ok, id} <- Peers.call_leader({:groups, {:to_replace, map}}),
             {:ok, {_tag, theirs}} <- ask(peer, :view),
             {:ok, losses} <- Takeover.losses(id, theirs),
             :ok <- peer |> exchange(id, force?) |> report(losses, force?, options) do
          groups = Groups.list()
          known = groups |> Enum.map(& &1.slot_count) |> Enum.sum()
          {:done, "this node knows #{length(groups)} groups, with #{known} of 16384 slots"}
        end
      end)
    end
  end

  defp report(:ok, losses, true = _force?, options),
    do: Enum.each(losses, &Move.print(options, "WARNING: #{&1}"))

  # The maps agree now, but a store that lacks its keys still serves nothing.
  defp report(:ok, [_ | _] = losses, false, options) do
    case Peers.call_leader({:groups, :describe}) do
      {:ok, %{wrong_data: reason}} when is_binary(reason) ->
        report({:needs_force, reason}, losses, false, options)

      _other ->
        :ok
    end
  end

  defp report({:needs_force, reason}, losses, _force?, _options),
    do: {:error, Enum.join([reason | losses], "\nwith --force, ")}

  defp report(outcome, _losses, _force?, _options), do: outcome

  @doc "Exchanges maps with another node, unless the two disagree on which nodes form a group."
  @spec exchange(Peers.peer()) :: :ok | {:error | :not_yet | :needs_force, String.t()}
  def exchange(peer) do
    case Enum.find(Groups.list(), &Groups.own?/1) do
      nil -> {:not_yet, "this node's group has no slots"}
      group -> exchange(peer, group.id, false)
    end
  end

  defp exchange(peer, id, force?) do
    with {:ok, {tag, theirs}} <- ask(peer, :view),
         :ok <- check_peer(peer, Enum.find(theirs, &(&1.tag == tag)), id),
         original = Enum.find(theirs, &(&1.id == id and not Groups.own?(&1))),
         :ok <- if(original, do: check_original(original, force?), else: :ok),
         {:ok, map} <- ask(peer, {:exchange, ""}),
         {:ok, merged} <- merge(peer, map, force? or original != nil),
         {:ok, _map} <- ask(peer, {:exchange, merged}),
         do: :ok
  end

  defp merge(_peer, map, false = _takes_over?), do: Native.group_exchange(Cluster.node(), map)

  defp merge(peer, map, true) do
    with {:ok, users} <- ask(peer, :users),
         {:ok, merged} <- Peers.call_leader({:groups, {:take_over, map, users}}),
         do: Native.group_exchange(Cluster.node(), merged)
  end

  defp check_peer(peer, group, own_id) do
    known = group && Enum.find(Groups.list(), &(&1.id == group.id and &1.tag != group.tag))

    cond do
      known == nil ->
        :ok

      group.id == own_id ->
        {:error, "#{peer.name} belongs to another copy of this group"}

      # This store is older than the group that it stands for, and takes itself for an ancestor.
      Groups.own?(known) ->
        :ok

      true ->
        {:error, "group #{known.id} is #{names(known)}; to replace it, meet on #{peer.name}"}
    end
  end

  defp check_original(group, force?) do
    peers = for {name, address} <- group.members, do: %{name: name, address: address}
    tag = group.tag
    running? = Enum.any?(Peers.call_all(peers, :status), &match?({:ok, %{tag: ^tag}}, &1))
    known = "group #{group.id} is #{names(group)}"

    cond do
      running? ->
        {:error, "#{known}, which is still running; this node has a copy of it"}

      force? ->
        :ok

      true ->
        {:needs_force, "#{known}, which does not answer; to replace it for good, add --force"}
    end
  end

  defp names(group), do: Enum.map_join(group.members, ", ", &elem(&1, 0))

  defp ask(peer, request) do
    case Peers.call(peer, {:groups, request}) do
      {:ok, {:ok, answer}} -> {:ok, answer}
      {:ok, {_failure, reason}} -> {:error, "#{peer.name}: #{reason}"}
      {:error, reason} -> {:not_yet, "cannot reach #{peer.name}: #{reason}"}
    end
  end
end
