defmodule FerricStore.Cluster.Membership do
  @moduledoc """
  The workflows behind `FerricStore.Cluster.add/2` and its siblings.

  Each one repeatedly derives its next step from the leader's status, so it survives a change of
  leader and can be started again after an interruption. `FerricStore.Cluster.Reconciler` completes
  an addition even if nobody waits for it.
  """

  alias FerricStore.Cluster
  alias FerricStore.Cluster.Peers

  # In milliseconds: between two steps, between two lines of progress, and the default timeout.
  @interval 100
  @line_interval 1_000
  @timeout 60_000
  @default_port 6381
  @mebibyte 1024 * 1024

  @doc "See `FerricStore.Cluster.add/2`."
  @spec add(String.t(), keyword()) :: Cluster.outcome()
  def add(node, options) do
    with {:ok, peer} <- peer(node),
         do: drive(options, &join(&1, peer, {:add, peer.name, peer.address}))
  end

  @doc "The name and peer address of a node that is written as `name@host` or `name@host:port`."
  @spec peer(String.t()) :: {:ok, Peers.peer()} | {:error, String.t()}
  def peer(node) do
    with {:ok, name, host, port} <- parse(node), :ok <- clustered() do
      address = if port, do: "#{host}:#{port}", else: listed(name) || "#{host}:#{own_port()}"
      {:ok, %{name: name, address: address}}
    end
  end

  @doc "See `FerricStore.Cluster.replace/2`."
  @spec replace(String.t(), keyword()) :: Cluster.outcome()
  def replace(given, options) do
    with {:ok, name} <- drive(options, &node_to_replace(&1, given)) do
      drive(options, fn leader ->
        case Enum.find(leader.peers, &(&1.name == name)) do
          nil -> {:done, "#{name} is the leader and has its data; there is nothing to replace"}
          peer -> join(leader, peer, {:replace, name})
        end
      end)
    end
  end

  # A healthy node is no error, because an interrupted command may be run again. But it may be the
  # wrong node, so the outcome must not read like a replacement.
  defp node_to_replace(leader, given) do
    with {:ok, name} <- member_name(leader, given) do
      with %{} = peer <- Enum.find(leader.peers, &(&1.name == name)),
           {:ok, %{problem: nil, id: id}} <- probe(peer),
           true <- Enum.any?(leader.members, &(&1.id == id and &1.voter)) do
        {:done, "#{name} has its data; there is nothing to replace. See `cluster status`"}
      else
        _other -> {:value, name}
      end
    end
  end

  @doc "See `FerricStore.Cluster.remove/2`."
  @spec remove(String.t(), keyword()) :: Cluster.outcome()
  def remove(given, options) do
    # The name is resolved once: afterwards its absence means success.
    with {:ok, name} <-
           drive(options, &with({:ok, name} <- member_name(&1, given), do: {:value, name})) do
      drive(options, fn leader ->
        cond do
          leader.changing ->
            {:not_yet, "waiting for the membership change to commit"}

          # The leader refuses this and says why, so there is no point in a transfer.
          not leader.finalized ->
            run({:remove, name}, "removing #{name}")

          leader.name == name ->
            with :ok <- check_leader_removal(leader, &match?({:ok, _}, probe(&1))),
                 do: run({:transfer, nil}, "transferring leadership from #{name}")

          Enum.any?(leader.members, &(&1.name == name)) ->
            run({:remove, name}, "removing #{name}")

          true ->
            {:done, "#{name} has been removed; stop it and delete its data"}
        end
      end)
    end
  end

  @doc """
  Whether the other voters keep a majority without the leader. Its successor would refuse the
  removal too, but only after a failover that disconnects all clients for nothing.
  """
  @spec check_leader_removal(map(), (Peers.peer() -> boolean())) :: Cluster.outcome()
  def check_leader_removal(leader, answers?) do
    voters = for %{voter: true} = member <- leader.members, member.id != leader.id, do: member.id

    # A new leader has not heard from everyone yet, so silent members are asked.
    reachable =
      Enum.count(
        leader.peers,
        &(&1.id in voters and (&1.replica[:silent] == false or answers?.(&1)))
      )

    cond do
      voters == [] ->
        {:error, "#{leader.name} is the only voter and cannot be removed"}

      2 * reachable > length(voters) ->
        :ok

      true ->
        {:error,
         "the cluster would lose its majority: " <>
           "#{reachable} of #{length(voters)} voters would be reachable"}
    end
  end

  @doc "See `FerricStore.Cluster.transfer_leader/2`."
  @spec transfer_leader(String.t() | nil, keyword()) :: Cluster.outcome()
  def transfer_leader(given, options) do
    {force?, options} = Keyword.pop(options, :force, false)
    target = &with({:ok, name} <- member_name(&1, given), do: {:value, {&1.name, name}})

    with {:ok, {first, name}} <- drive(options, target) do
      drive(options, fn leader ->
        cond do
          leader.standing != :leader -> {:not_yet, "waiting for the new leader"}
          leader.name == name or (name == nil and leader.name != first) -> leads(leader)
          true -> transfer(leader, name, force?)
        end
      end)
    end
  end

  @doc "See `FerricStore.Cluster.finalize/1`."
  @spec finalize(keyword()) :: Cluster.outcome()
  def finalize(options) do
    {users_from, options} = Keyword.pop(options, :users_from)

    with {:ok, {name, remark}} <- drive(options, &users_source(&1, users_from)) do
      drive(options, fn
        %{changing: true} ->
          {:not_yet, "waiting for the membership change to commit"}

        %{cluster_version: version, max_cluster_version: version} ->
          {:done, "the cluster is finalized at version #{version}#{remark}"}

        # A leader of release 8adf7f8a would report success at its own version.
        leader when not is_map_key(leader, :max_cluster_version) ->
          {:error, "#{leader.name} has not been upgraded"}

        _leader ->
          with :ok <- Peers.call_leader({:finalize, name}),
               do: {:not_yet, "raising the cluster version"}
      end)
    end
  end

  @doc """
  Resolves `--users-from`. Beyond cluster version 1, a remark for the outcome says that the option
  has no effect. That is no error, because an interrupted command may be run again.
  """
  @spec users_source(map(), String.t() | nil) ::
          {:value, {String.t() | nil, remark :: String.t()}} | {:error, String.t()}
  def users_source(leader, given) do
    with {:ok, name} <- member_name(leader, given) do
      if name != nil and leader.finalized,
        do: {:value, {nil, "; --users-from has no effect, since users were replicated already"}},
        else: {:value, {name, ""}}
    end
  end

  defp transfer(leader, name, force?) do
    # Earlier leaders check no clocks, and do not know the other request.
    request =
      if force? and Map.get(leader, :max_cluster_version, 0) >= 5,
        do: {:force_transfer, name},
        else: {:run, {:transfer, name}}

    with :ok <- Peers.call_leader(request),
         do: {:not_yet, "transferring leadership from #{leader.name}"}
  end

  defp leads(leader), do: {:done, "#{leader.name} is the leader"}

  defp join(%{changing: true}, _peer, _operation),
    do: {:not_yet, "waiting for the membership change to commit"}

  defp join(%{name: name}, %{name: name}, _operation), do: {:done, "#{name} is the leader"}

  # The leader refuses this and says why, whether or not the node can be reached.
  defp join(%{finalized: false}, peer, operation), do: run(operation, "adding #{peer.name}")

  defp join(leader, peer, operation) do
    with {:ok, node} <- probe(peer) do
      case Enum.find(leader.members, &(&1.id == node.id)) do
        nil ->
          run(operation, "adding #{node.name} as a learner")

        %{voter: true} ->
          voter(node)

        %{voter: false} ->
          catching_up(Enum.find(leader.peers, peer, &(&1.name == node.name)), node)
      end
    end
  end

  defp probe(peer), do: Peers.call_leader({:probe, Map.take(peer, [:name, :address])})

  defp voter(%{problem: nil} = node), do: {:done, "#{node.name} is a voter and has all data"}
  defp voter(node), do: {:not_yet, "#{node.name} is not ready: #{node.problem}"}

  defp catching_up(%{snapshot: %{sent_bytes: sent, total_bytes: total}}, node) do
    {:progress,
     "sending a snapshot to #{node.name}: #{div(sent, @mebibyte)} of #{div(total, @mebibyte)} MiB",
     sent}
  end

  defp catching_up(_peer, %{cluster: nil} = node),
    do: {:not_yet, "#{node.name} is waiting for a snapshot; see the leader's log"}

  # Opening a large store takes long and shows no progress.
  defp catching_up(_peer, %{last: 0} = node),
    do: {:progress, "#{node.name} is opening its snapshot", make_ref()}

  defp catching_up(%{replica: %{lag: lag}}, %{disk: :healthy} = node),
    do: {:progress, "#{node.name} is catching up: #{lag} frames behind", node.last}

  defp catching_up(_peer, node), do: {:not_yet, "the disk of #{node.name} is #{node.disk}"}

  defp run(operation, text),
    do: with(:ok <- Peers.call_leader({:run, operation}), do: {:not_yet, text})

  @doc """
  Runs `step` with the leader's status until it is done, fails, or makes no progress for too long.
  """
  @spec drive(keyword(), (map() -> tuple())) :: Cluster.outcome() | {:ok, term()}
  def drive(options, step) do
    repeat(options, fn -> with {:ok, leader} <- Peers.call_leader(:status), do: step.(leader) end)
  end

  @doc "Like `drive/2`, for a step that needs no leader in this node's group."
  @spec repeat(keyword(), (() -> tuple())) :: Cluster.outcome() | {:ok, term()}
  def repeat(options, step) do
    options = Keyword.validate!(options, progress: fn _line -> :ok end, timeout: @timeout)
    state = %{line: nil, line_at: nil, mark: nil, moved_at: now()}
    with :ok <- clustered(), do: drive(Map.new(options), step, state)
  end

  defp drive(options, step, state) do
    case step.() do
      {:value, value} ->
        {:ok, value}

      {:done, line} ->
        options.progress.(line)
        :ok

      {:error, reason} ->
        {:error, reason}

      {:progress, line, mark} ->
        moved = if mark == state.mark, do: state, else: %{state | mark: mark, moved_at: now()}
        wait(options, step, moved, line)

      {:not_yet, line} ->
        wait(options, step, state, line)
    end
  end

  defp wait(options, step, state, line) do
    cond do
      now() - state.moved_at >= options.timeout ->
        {:error, "no progress for #{div(options.timeout, 1000)} s: #{line}"}

      line != state.line and (state.line == nil or now() - state.line_at >= @line_interval) ->
        options.progress.(line)
        wait(options, step, %{state | line: line, line_at: now()}, line)

      true ->
        Process.sleep(@interval)
        drive(options, step, state)
    end
  end

  defp now, do: System.monotonic_time(:millisecond)

  defp clustered,
    do: if(Cluster.node(), do: :ok, else: {:error, "this server is not part of a cluster"})

  # The part before the @ is enough if it is unique, as for FERRICSTORE_NODE_NAME.
  defp member_name(_leader, nil), do: {:ok, nil}

  defp member_name(leader, given) do
    names = Enum.sort([leader.name | Enum.map(leader.peers, & &1.name)])
    [wanted | _port] = String.split(given, ":")

    case Enum.filter(names, &(&1 == wanted or String.starts_with?(&1, wanted <> "@"))) do
      [name] -> {:ok, name}
      [] -> {:error, "#{given} is not a member; the members are #{Enum.join(names, ", ")}"}
      several -> {:error, "#{given} is ambiguous: #{Enum.join(several, ", ")}"}
    end
  end

  defp parse(node) do
    case Regex.run(~r/\A([^@:\s]+@([^@:\s]+))(?::(\d+))?\z/, node) do
      [_all, name, host] ->
        {:ok, name, host, nil}

      [_all, name, host, port] ->
        if String.to_integer(port) in 1..65_535,
          do: {:ok, name, host, port},
          else: {:error, "the port of #{node} must be from 1 to 65535"}

      nil ->
        {:error, "#{inspect(node)} is not a node; write it as name@host or name@host:port"}
    end
  end

  defp listed(name) do
    nodes = Application.get_env(:ferricstore, :cluster)[:nodes] || []
    with {^name, address} <- List.keyfind(nodes, name, 0), do: address
  end

  defp own_port do
    address = listed(Cluster.status().name) || ":#{@default_port}"
    address |> String.split(":") |> List.last()
  end
end
