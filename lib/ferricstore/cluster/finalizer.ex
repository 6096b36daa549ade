defmodule FerricStore.Cluster.Finalizer do
  @moduledoc """
  The leader's part of `FerricStore.Cluster.finalize/1`: it raises the cluster version. In a
  cluster of version 1, it first replicates one node's users and settings.
  """

  alias FerricStore.{Cluster, Native}
  alias FerricStore.Cluster.{Catalog, Peers}

  @doc "Begins to finalize the cluster, of which `status` is the leader's view."
  @spec run(map(), String.t() | nil) :: :ok | {:not_yet | :error, String.t()}
  def run(%{finalized: true}, _users_from), do: Native.cluster_run(Cluster.node(), :finalize)

  def run(status, users_from) do
    # A node that has lost its disk has no users of its own.
    peers = Enum.reject(status.peers, & &1.blank)

    with :ok <- Native.cluster_run(Cluster.node(), :check_finalize),
         :ok <- adopt(peers, status.name, users_from),
         do: Native.cluster_run(Cluster.node(), :finalize)
  end

  defp adopt(peers, own_name, users_from) do
    with {:ok, catalogs} <- collect(peers, %{own_name => Catalog.freeze()}),
         :ok <- Catalog.adopt(catalogs, users_from) do
      :ok
    else
      # The operator may now have to remove the differences between the nodes.
      failure -> tap(failure, fn _ -> Peers.call_all([:self | peers], :thaw) end)
    end
  end

  defp collect(peers, own) do
    peers
    |> Enum.zip(Peers.call_all(peers, :catalog))
    |> Enum.reduce_while({:ok, own}, fn
      {peer, {:ok, catalog}}, {:ok, all} -> {:cont, {:ok, Map.put(all, peer.name, catalog)}}
      {peer, {:error, why}}, _all -> {:halt, {:not_yet, "cannot reach #{peer.name}: #{why}"}}
    end)
  end
end
