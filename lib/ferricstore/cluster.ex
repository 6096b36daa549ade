defmodule FerricStore.Cluster do
  @moduledoc """
  Runs this server as a cluster node, and manages its cluster. See `docs/operations/cluster.md`.

  `add/2`, `replace/2`, `remove/2`, `transfer_leader/2` and `finalize/1` can be called on any node,
  and return when the change is complete. A change that has begun goes on if the caller exits or
  the leader changes, and calling the function again waits for it. They take these options:

    * `:progress` - a function that is called with a line of text for each step
    * `:timeout` - for how many milliseconds to wait while nothing progresses. Default: 60,000

  `native/cluster` implements replication on its own threads and connections. This process owns the
  node, logs leadership changes, and reopens the store when the node loses leadership or has to
  discard uncommitted frames.
  """

  use GenServer
  require Logger
  alias FerricStore.Cluster.{ClockSkew, Groups, Membership, Move, Rebalance}
  alias FerricStore.Cluster.{Recovery, Report, Split}
  alias FerricStore.{Advice, Native, Resident, Store}

  @typedoc "A node's role. It is `:blank` before bootstrap and `:seeking` while no leader is known."
  @type standing :: :blank | :seeking | :follower | :leader

  @typedoc "The result of a change. An error says what to do."
  @type outcome :: :ok | {:error, String.t()}

  # How long this process waits for the store to be closed, in milliseconds.
  @reopen_timeout 60_000

  # Between two lines that say what a node without a cluster waits for, in milliseconds.
  @patience 1_000

  # How long a stopping leader tries a successor that it has chosen, in milliseconds.
  @successor_timeout 2_000

  @conditions {__MODULE__, :conditions}
  # The native node until it has been stopped, which may be after this process has ended.
  @running {__MODULE__, :running}

  @doc """
  A child specification. Options: `:name` (this node's), `:nodes` (names and addresses, `host:port`, of all), `:listen`
  (one address or several), `:clients` (where this node's clients connect), `:secret`, `:data_dir`, `:election_ms`,
  `:previous_secret`, `:announced` (its addresses for Cluster and Sentinel clients),
  `:bootstrap` (whether empty nodes form a cluster), `:reminder_dir` (where it notes its group),
  `:durability` and `:shards` (its store's), `:read_index` (whether replies wait for a majority), and `:on_error`, a function
  that is called with a message if the node cannot start.
  """
  @spec child_spec(keyword()) :: Supervisor.child_spec()
  def child_spec(options),
    do: %{id: __MODULE__, start: {__MODULE__, :start_link, [Resident.conceal(options)]}}

  @doc "Starts the node. See `child_spec/1` for the options."
  @spec start_link(keyword() | (() -> keyword())) :: GenServer.on_start()
  def start_link(options) when is_function(options, 0), do: start_link(options.())
  def start_link(options), do: GenServer.start_link(__MODULE__, options, name: __MODULE__)

  @doc "Returns the node, or `nil` on a single server."
  @spec node() :: Native.cluster_node() | nil
  def node, do: :persistent_term.get(__MODULE__, nil)

  @doc """
  Waits for the cluster to bootstrap, and logs what it is waiting for. Returns `:cancelled` if the
  calling process receives `:unwanted` first.
  """
  @spec await(Native.cluster_node()) :: :ok | :cancelled
  def await(node), do: await(node, nil)

  defp await(node, said) do
    case Native.cluster_wait(node, @patience) do
      {:ok, :ok} ->
        :ok

      {:error, lacking} ->
        if lacking not in ["", said],
          do: Logger.notice("this node has no cluster yet: #{localize(lacking)}")

        receive do
          :unwanted -> :cancelled
        after
          0 -> await(node, lacking)
        end
    end
  end

  @doc false
  @spec obstacle() :: String.t()
  def obstacle do
    case with(node when node != nil <- __MODULE__.node(), do: Native.cluster_wait(node, 0)) do
      {:error, lacking} when lacking != "" -> localize(lacking)
      _none -> "it is starting"
    end
  end

  @doc "Returns this node's view of the cluster, or `nil` on a single server."
  @spec status() :: map() | nil
  def status, do: if(node = __MODULE__.node(), do: Native.cluster_status(node))

  @doc "Returns this node's role, or `nil` on a single server."
  @spec standing() :: standing() | nil
  def standing, do: if(status = status(), do: status.standing)

  @doc "Transfers leadership if this node is the leader. Called before shutdown."
  @spec hand_over() :: boolean()
  def hand_over do
    node = __MODULE__.node()
    node != nil and (avoid_wrong_clocks(node) or Native.cluster_hand_over(node))
  end

  # The node's own choice of a successor ignores clocks.
  defp avoid_wrong_clocks(node) do
    with %{standing: :leader} = own <- Native.cluster_status(node),
         {:ok, name} when name != nil <- ClockSkew.successor(own, nil) do
      Membership.transfer_leader(name, force: true, timeout: @successor_timeout) == :ok
    else
      _no_preference -> false
    end
  end

  @doc "Formats `status/0` as text."
  @spec describe(map() | nil) :: String.t()
  def describe(status \\ status()), do: localize(Report.describe(status))

  @doc """
  Adds a node, `"name@host"` or `"name@host:port"`, that is running with an empty data directory.
  It receives a snapshot, catches up, and then votes.
  """
  @spec add(String.t(), keyword()) :: outcome()
  def add(node, options \\ []), do: change("add", [node], options, &Membership.add(node, &1))

  @doc "Replaces a member by the node that is running under its name with an empty data directory."
  @spec replace(String.t(), keyword()) :: outcome()
  def replace(name, options \\ []),
    do: change("replace", [name], options, &Membership.replace(name, &1))

  @doc "Removes a member, whether it is running or not. A leader first transfers its leadership."
  @spec remove(String.t(), keyword()) :: outcome()
  def remove(name, options \\ []),
    do: change("remove", [name], options, &Membership.remove(name, &1))

  @doc """
  Transfers leadership to the named member, or with `nil` to the most up-to-date one. A member whose
  clock differs from both the leader's and the majority's needs `force: true`.
  """
  @spec transfer_leader(String.t() | nil, keyword()) :: outcome()
  def transfer_leader(name \\ nil, options \\ []),
    do: change("transfer-leader", List.wrap(name), options, &Membership.transfer_leader(name, &1))

  @doc """
  Ends a rolling upgrade, after which no node can be rolled back. If the nodes of a cluster of
  version 1 have different users or settings, the option `:users_from` names the node whose are
  kept. With several groups, it finalizes each of them.
  """
  @spec finalize(keyword()) :: outcome()
  def finalize(options \\ []), do: change("finalize", [], options, &Groups.finalize(&1))

  @doc """
  Gives part of a group's slots to new nodes, each `"name@host"` or `"name@host:port"`, that are
  running with empty data directories. See `docs/operations/sharding.md`. With no nodes, waits for a
  split that has begun. Further options:

    * `:slots` - the slots to move, such as `"8192-16383"`. Default: about half of the data of this
      node's group
    * `:trim_rate` - how many moved keys the old group deletes per second, or 0 for no limit. Default:
      50,000. For a split that has begun, it changes the rate
    * `:confirm` - a function that is called after the plan has been reported, and returns whether
      to carry it out. With it, a first split needs `strict/2` to be on
  """
  @spec split([String.t()], keyword()) :: outcome()
  def split(nodes, options \\ []), do: change("split", nodes, options, &Split.run(nodes, &1))

  @doc """
  Lets the listed nodes, which must all be running with empty data directories, form a new cluster
  although `FERRICSTORE_CLUSTER_BOOTSTRAP` is off.
  """
  @spec bootstrap(keyword()) :: outcome()
  def bootstrap(options \\ []),
    do: change("bootstrap", [], options, &FerricStore.Cluster.Bootstrap.run(&1))

  @doc false
  @spec conditions() :: FerricStore.Cluster.SplitPlan.conditions()
  def conditions do
    free = with {:ok, bytes} <- Native.group_free_space(__MODULE__.node()), do: bytes
    Map.put(:persistent_term.get(@conditions), :free_bytes, if(is_integer(free), do: free))
  end

  @doc "Gives up a split whose new group has not received its slots yet."
  @spec abort_split(keyword()) :: outcome()
  def abort_split(options \\ []), do: change("split", [abort: true], options, &Split.abort(&1))

  @doc """
  Makes a group without slots of new nodes that are running with empty data directories. The option
  `:confirm` is as for `split/2`.
  """
  @spec add_group([String.t()], keyword()) :: outcome()
  def add_group(nodes, options \\ []),
    do: change("add-group", nodes, options, &FerricStore.Cluster.NewGroup.add(nodes, &1))

  @doc """
  Moves slots, such as `"100-199,5000"`, to the group with this ID. Further options:

    * `:rate` - the limit of the copy in MiB per second, or 0 for none. Default: 128
    * `:confirm` - a function that is called after the plan has been reported, and returns whether
      to carry it out
    * `:dry_run` - only report the plan
  """
  @spec move(String.t(), non_neg_integer(), keyword()) :: outcome()
  def move(slots, group, options \\ []),
    do: change("move", [slots: slots, to: group], options, &Move.run(slots, group, &1))

  @doc "Waits for the moves that have begun. The option `:rate` changes their rate."
  @spec await_moves(keyword()) :: outcome()
  def await_moves(options \\ []), do: change("move", [], options, &Move.await(&1))

  @doc "Gives up a move that has not handed over its slots yet, even if its source is down."
  @spec abort_move(keyword()) :: outcome()
  def abort_move(options \\ []), do: change("move", [abort: true], options, &Move.abort(&1))

  @doc """
  Moves slots until the groups have about as many bytes each, or with `by: :load` as many commands.
  It takes the options of `move/3`.
  """
  @spec rebalance(keyword()) :: outcome()
  def rebalance(options \\ []), do: change("rebalance", [], options, &Rebalance.run(&1))

  @doc """
  Moves the slots of a group to the others, and removes it. It takes the options of `move/3`, and
  `force: true` for a group without slots whose nodes are gone.
  """
  @spec remove_group(non_neg_integer(), keyword()) :: outcome()
  def remove_group(group, options \\ []),
    do: change("remove-group", [group], options, &Rebalance.remove_group(group, &1))

  @doc """
  Returns the keys, bytes and commands per second of each slot that has any. The first call reads
  the names of all keys.
  """
  @spec slot_stats(keyword()) ::
          {:ok, [FerricStore.Cluster.SlotStats.row()]} | {:error, String.t()}
  def slot_stats(options \\ []), do: advise(options, &FerricStore.Cluster.SlotStats.rows(&1))

  @doc "Turns the refusal of commands that a split would refuse on or off."
  @spec strict(boolean(), keyword()) :: outcome()
  def strict(on?, options \\ []),
    do: change("strict", [if(on?, do: "on", else: "off")], options, &Split.strict(on?, &1))

  @doc """
  Returns each group's slots, keys, bytes, members and leader, the state of its `:nodes`, and its
  `:tolerated_failures`. `nil` on a single server.
  """
  @spec groups() :: [map()] | nil
  defdelegate groups(), to: Report

  @doc """
  Tells the groups of each other after a restore, given any node of another group. If they know this
  group as other nodes, it replaces those with `force: true`, unless one of them is running.
  """
  @spec meet(String.t(), keyword()) :: outcome()
  def meet(node, options \\ []),
    do: change("meet", [node], options, &FerricStore.Cluster.Meeting.meet(node, &1))

  @doc """
  Makes this node the only member of a new cluster, after a majority has been lost for good.
  Acknowledged writes can be lost, so it only reports what it would do unless `force: true`.
  It fails if the node does not lead within 10 minutes.
  """
  @spec recover(keyword()) :: outcome()
  def recover(options \\ []), do: change("recover", [], options, &Recovery.recover(&1))

  @doc """
  Lets this node count toward a majority although its data directory is a copy, and some voters are
  missing. Acknowledged writes can be lost, so it only reports that unless `force: true`.
  It fails if the node's status does not show the acceptance within 10 seconds.
  """
  @spec accept_copy(keyword()) :: outcome()
  def accept_copy(options \\ []),
    do: change("accept-copy", [], options, &Recovery.accept_copy(&1))

  # Runs an operation that belongs in the audit log, under its name in `bin/ferricstore cluster`.
  defp change(name, arguments, options, operation) do
    shown = arguments ++ Enum.reject(options, fn {_name, value} -> is_function(value) end)
    Store.Operation.run("cluster " <> name, shown, fn -> advise(options, operation) end)
  end

  # The progress and the error of an operation may name a remedy.
  defp advise(options, operation) do
    options =
      for {name, value} <- options do
        if name == :progress and is_function(value, 1),
          do: {name, &value.(localize(&1))},
          else: {name, value}
      end

    with {:error, message} <- operation.(options), do: {:error, localize(message)}
  end

  defp localize(text) do
    embedded? = Process.whereis(FerricStore.Cluster.Member) != nil
    if embedded? and is_binary(text), do: Advice.in_elixir(text), else: text
  end

  @impl GenServer
  def init(options) do
    Process.flag(:trap_exit, true)
    stop_node()
    {on_error, options} = options |> Map.new() |> Map.pop(:on_error)
    defaults = %{segment_size: 16 * 1024 * 1024, shards: 0, read_index: false, announced: ""}
    defaults = Map.merge(defaults, %{bootstrap: true, reminder_dir: nil, durability: :quorum})
    options = defaults |> Map.merge(options) |> Map.update!(:listen, &List.wrap/1)
    options = Map.put_new(options, :previous_secret, nil)
    no_bucket = fn -> %{cloud_tier: nil, s3: [], gcs: [], azure: []} end
    {bucket, options} = Map.pop(options, :bucket, no_bucket)

    started =
      case Store.DataDirectory.look_as_node(options.data_dir) do
        :ok -> Native.cluster_start(Map.merge(options, bucket.()))
        {:error, {:config, message}} -> {:error, message}
      end

    case started do
      {:ok, node} ->
        :persistent_term.put(@conditions, Map.take(options, [:bootstrap, :durability]))
        :persistent_term.put(__MODULE__, node)
        :persistent_term.put(@running, node)
        {:ok, %{name: options.name, standing: nil}}

      {:error, message} ->
        if on_error, do: on_error.(message)
        {:stop, {:shutdown, message}}
    end
  end

  @impl GenServer
  def handle_info(:ferric_reopen, state) do
    # Without command forwarding, clients must reconnect to be relayed to the next leader.
    if status().finalized,
      do: Store.reopen_engine(FerricStore),
      else: Store.reopen(FerricStore, @reopen_timeout)

    {:noreply, state}
  end

  # Every step of an election is announced, and would repeat the same line.
  def handle_info({:ferric_standing, :seeking}, %{standing: :seeking} = state),
    do: {:noreply, state}

  def handle_info({:ferric_standing, standing}, state) do
    case standing do
      :leader -> Logger.notice("#{state.name} leads the cluster")
      :follower -> Logger.notice("#{state.name} follows #{status().leader || "another node"}")
      _seeking -> Logger.notice("#{state.name} has no leader")
    end

    {:noreply, %{state | standing: standing}}
  end

  def handle_info({:error, message}, state) do
    Logger.error("error while becoming leader: #{message}")
    {:noreply, state}
  end

  def handle_info(_other, state), do: {:noreply, state}

  @impl GenServer
  def format_status(_reason, [_dictionary, state]), do: state

  @impl GenServer
  def terminate(_reason, _state) do
    :persistent_term.erase(__MODULE__)
    # After a kill or a crash, the store is still closing, and the successor stops the node.
    if Store.whereis(FerricStore) == nil, do: stop_node()
  end

  defp stop_node do
    with node when node != nil <- :persistent_term.get(@running, nil) do
      Native.cluster_stop(node)
      :persistent_term.erase(@running)
    end
  end
end
