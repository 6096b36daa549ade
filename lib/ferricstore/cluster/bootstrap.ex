defmodule FerricStore.Cluster.Bootstrap do
  @moduledoc """
  Lets empty nodes form a new cluster, although their settings forbid them to do so by themselves.
  """

  alias FerricStore.Cluster
  alias FerricStore.Cluster.{Membership, Peers}
  alias FerricStore.Error.Table

  @doc "See `FerricStore.Cluster.bootstrap/1`."
  @spec run(keyword()) :: Cluster.outcome()
  def run(options) do
    case Membership.repeat(options, &check/0) do
      {:ok, peers} -> Membership.repeat(options, fn -> allow(peers) end)
      outcome -> outcome
    end
  end

  # A permission lasts, so none is given before all nodes are known to be empty.
  defp check do
    own = Cluster.status()
    answers = Enum.zip(own.peers, Peers.call_all(own.peers, :status))
    members = for {peer, {:ok, %{cluster: cluster}}} when cluster != nil <- answers, do: peer.name
    failures = for {peer, {:error, reason}} <- answers, do: "cannot reach #{peer.name}: #{reason}"

    cond do
      own.cluster != nil -> {:done, "this node already belongs to a cluster"}
      members != [] -> {:error, "#{hd(members)} already belongs to a cluster"}
      failure = List.first(failures) -> {:not_yet, failure}
      true -> {:value, own.peers}
    end
  end

  defp allow(peers) do
    case Cluster.status() do
      %{cluster: nil, problem: problem} ->
        # The node's own status tells of any that has not been reached.
        Peers.call_all([:self | peers], {:groups, :bootstrap})
        was_forbidden? = Table.name(problem) == :bootstrap_off
        {:not_yet, if(was_forbidden?, do: "forming a new cluster", else: problem)}

      %{leader: nil} ->
        {:not_yet, "waiting for a leader"}

      %{leader: leader} ->
        {:done, "the cluster has been formed, and #{leader} leads it"}
    end
  end
end
