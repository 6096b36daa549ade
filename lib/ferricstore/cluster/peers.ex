defmodule FerricStore.Cluster.Peers do
  @moduledoc """
  Sends requests to other nodes over the peer port, and answers theirs. Both sides have proved that
  they know the cookie. Erlang distribution is not involved.
  """

  use GenServer
  alias FerricStore.{Cluster, Native}
  alias FerricStore.Cluster.{Catalog, ClockSkew, Finalizer, Groups, Monitor, Report}

  @typedoc "A node, as in the `:peers` of `FerricStore.Cluster.status/0`, or this one."
  @type peer ::
          %{:name => String.t(), :address => String.t(), optional(atom()) => term()} | :self

  @typedoc "What a node can be asked. `:leader` requests are answered by the leader only."
  @type request ::
          :status
          | :catalog
          | :thaw
          | {:groups, term()}
          | {:leader, cluster_or_tag :: String.t() | integer() | nil, leader_request()}

  @typedoc "What the leader can be asked."
  @type leader_request ::
          :status
          | {:run, atom() | tuple()}
          | {:force_transfer, String.t() | nil}
          | {:probe, peer()}
          | {:finalize, String.t() | nil}
          | {:groups, term()}

  # In milliseconds. A status needs no disk, and must not wait long for a frozen node.
  @status_timeout 3_000
  @timeout 45_000

  @doc false
  @spec start_link(term()) :: GenServer.on_start()
  def start_link(_options), do: GenServer.start_link(__MODULE__, nil)

  @doc "Returns the node's answer, or why there is none."
  @spec call(peer(), request()) :: {:ok, term()} | {:error, String.t()}
  def call(:self, request), do: {:ok, answer(request)}
  def call(%{max_cluster_version: 1}, _request), do: {:error, "it runs an older version"}

  def call(%{name: name, address: address}, request) do
    timeout = if status?(request), do: @status_timeout, else: @timeout
    body = :erlang.term_to_binary(request)

    with {:ok, response} <-
           Native.cluster_request(Cluster.node(), {name, address}, body, timeout),
         do: {:ok, :erlang.binary_to_term(response)}
  end

  defp status?({:leader, _cluster, request}), do: status?(request)

  defp status?({:groups, request}),
    do: request in [:describe, :progress, :violations, :conditions]

  defp status?(request), do: request in [:status, :thaw]

  @doc "Asks several nodes at once. The results are in their order."
  @spec call_all([peer()], request()) :: [{:ok, term()} | {:error, String.t()}]
  def call_all(peers, request) do
    peers
    |> Enum.map(fn peer -> Task.async(fn -> call(peer, request) end) end)
    |> Task.await_many(:infinity)
  end

  @doc "Returns the leader's answer. A node that knows of no leader asks all of its peers."
  @spec call_leader(leader_request()) :: term() | {:not_yet, String.t()}
  def call_leader(request) do
    status = Cluster.status()

    candidates =
      case Enum.find(status.peers, &(&1.name == status.leader)) do
        _none when status.leader == status.name -> [:self]
        nil -> status.peers
        leader -> [leader]
      end

    Enum.reduce_while(candidates, {:not_yet, "the cluster has no leader"}, fn peer, nothing ->
      case call(peer, {:leader, status.cluster, request}) do
        {:ok, :not_leader} ->
          {:cont, nothing}

        {:ok, answer} ->
          {:halt, answer}

        {:error, _reason} when peer.name == status.leader and peer.max_cluster_version == 1 ->
          {:halt, {:error, "the leader, #{peer.name}, has not been upgraded"}}

        {:error, reason} when peer.name == status.leader ->
          {:halt, {:not_yet, "cannot reach the leader, #{peer.name}: #{reason}"}}

        {:error, _reason} ->
          {:cont, nothing}
      end
    end)
  end

  @impl GenServer
  def init(nil), do: {Native.cluster_accept_requests(Cluster.node()), nil}

  @impl GenServer
  def handle_info({:ferric_request, caller, body}, state) do
    # The peer port accepts 256 connections, which also bounds these tasks.
    Task.Supervisor.start_child(__MODULE__.Tasks, fn ->
      response = body |> :erlang.binary_to_term() |> answer()
      Native.cluster_respond(caller, :erlang.term_to_binary(response))
    end)

    {:noreply, state}
  end

  def handle_info(_other, state), do: {:noreply, state}

  defp answer(:status), do: Report.local()
  defp answer(:catalog), do: Catalog.freeze()
  defp answer(:thaw), do: Catalog.thaw()
  defp answer({:groups, request}), do: Groups.answer(request)

  # A blank node has no cluster, and may ask to be added to any.
  defp answer({:leader, cluster, request}) do
    status = Cluster.status()

    if status.leader == status.name and cluster in [nil, status.cluster, status.tag],
      do: answer_as_leader(request, status),
      else: :not_leader
  end

  defp answer(_unknown), do: {:error, "this version does not support the request"}

  defp answer_as_leader(:status, status), do: {:ok, status}

  defp answer_as_leader({:run, {:transfer, wanted}}, status) do
    with {:ok, name} <- ClockSkew.successor(status, wanted),
         do: answer_as_leader({:force_transfer, name}, status)
  end

  defp answer_as_leader({:force_transfer, name}, status) do
    with :ok <- Native.cluster_run(Cluster.node(), {:transfer, name}),
         do: Monitor.note_resignation(status)
  end

  defp answer_as_leader({:run, operation}, _status),
    do:
      with(
        :ok <- Groups.check_change(operation),
        do: Native.cluster_run(Cluster.node(), operation)
      )

  defp answer_as_leader({:finalize, users_from}, status), do: Finalizer.run(status, users_from)

  # The handshake also tells the node's Rust side who is there.
  defp answer_as_leader({:probe, peer}, status) do
    peer = Enum.find(status.peers, peer, &(&1.name == peer.name))

    with {:error, reason} <- call(peer, :status),
         do: {:not_yet, "the leader cannot reach #{peer.name} at #{peer.address}: #{reason}"}
  end

  defp answer_as_leader(unknown, _status), do: answer(unknown)
end
