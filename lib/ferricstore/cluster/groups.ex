defmodule FerricStore.Cluster.Groups do
  @moduledoc """
  Finds and describes the groups of a cluster, and answers other nodes' requests about them. A
  cluster that has not been split is group 0.
  """

  alias FerricStore.{Cluster, Native, Store}
  alias FerricStore.Cluster.{EarlierSplit, Membership, NewGroup, Peers, SplitPlan}

  @typedoc "What a request needs of a group. It may be one that no map has yet."
  @type contact :: %{
          :id => non_neg_integer() | String.t(),
          :tag => non_neg_integer(),
          :leader => String.t() | nil,
          :members => [{String.t(), String.t()}],
          optional(atom()) => term()
        }

  @typedoc "A group, as this node's map has it."
  @type group :: %{
          id: non_neg_integer(),
          epoch: non_neg_integer(),
          slots: String.t(),
          slot_count: non_neg_integer(),
          tag: non_neg_integer(),
          handovers: non_neg_integer(),
          leader: String.t() | nil,
          members: [{name :: String.t(), address :: String.t()}]
        }

  @typedoc """
  A group, as `cluster status` shows it. Its figures are `nil` if its leader did not answer. Until a
  trim has ended, they include the keys that it has yet to delete.
  """
  @type summary :: %{
          id: non_neg_integer(),
          own: boolean(),
          epoch: non_neg_integer(),
          slots: String.t(),
          slot_count: non_neg_integer(),
          keys: non_neg_integer() | nil,
          bytes: non_neg_integer() | nil,
          disk_bytes: non_neg_integer() | nil,
          leader: String.t() | nil,
          members: [String.t()],
          ready: boolean(),
          strict: boolean(),
          trimming: boolean(),
          split: %{phase: atom(), slots: String.t(), nodes: [String.t()]} | nil,
          move: %{to: non_neg_integer(), slots: String.t(), handed_over: boolean()} | nil,
          receiving_from: non_neg_integer() | nil,
          state: String.t()
        }

  @slots 16_384

  @doc "The groups that this node knows."
  @spec list() :: [group()]
  def list do
    with [] <- Native.group_list(Cluster.node()) do
      status = Cluster.status()
      members = [{status.name, ""} | Enum.map(status.peers, &{&1.name, &1.address})]
      group = %{id: 0, epoch: 0, slots: "0-#{@slots - 1}", slot_count: @slots, tag: status.tag}
      [Map.merge(group, %{leader: status.leader, members: Enum.sort(members), handovers: 0})]
    end
  end

  @doc "Whether this node belongs to a group."
  @spec own?(contact()) :: boolean()
  def own?(group), do: group.tag == Cluster.status().tag

  @doc "Returns the answer of a group's leader to `answer/1`."
  @spec call(contact(), term()) :: term() | {:not_yet, String.t()}
  def call(group, request) do
    if own?(group),
      do: Peers.call_leader({:groups, request}),
      else: call_other(group, {:leader, group.tag, {:groups, request}})
  end

  @doc "Like `call/2`, for the group with this ID."
  @spec call_id(non_neg_integer(), term()) :: term() | {:not_yet, String.t()}
  def call_id(id, request) do
    case Enum.find(list(), &(&1.id == id)) do
      nil -> {:not_yet, "this node knows no group #{id}"}
      group -> call(group, request)
    end
  end

  @doc "The slots in the ranges of a group or a move."
  @spec slots(String.t()) :: [non_neg_integer()]
  def slots(""), do: []
  def slots(ranges), do: with({:ok, slots} <- Native.slots_parse(ranges), do: slots)

  @doc "Whether a group with this record refuses commands that span slots."
  @spec strict?(map()) :: boolean()
  def strict?(record), do: record.strict or record.slots != "0-#{@slots - 1}"

  defp call_other(group, request) do
    members = Enum.sort_by(group.members, fn {name, _address} -> name != group.leader end)

    Enum.find_value(members, {:not_yet, "group #{group.id} has no reachable leader"}, fn
      {name, address} ->
        case Peers.call(%{name: name, address: address}, request) do
          {:ok, answer} when answer != :not_leader -> answer
          _other -> nil
        end
    end)
  end

  @doc "Asks the leaders of all groups at once."
  @spec call_all(term()) :: [{group(), term()}]
  def call_all(request) do
    list()
    |> Enum.map(fn group -> Task.async(fn -> {group, call(group, request)} end) end)
    |> Task.await_many(:infinity)
  end

  @doc "What the leaders say about their groups. `FerricStore.Cluster.Report` adds their health."
  @spec summaries() :: [summary()] | nil
  def summaries, do: Cluster.node() && Enum.map(call_all(:describe), &summary/1)

  defp summary({group, answer}) do
    known = %{own: own?(group), members: Enum.map(group.members, &elem(&1, 0))}
    known = group |> Map.take([:id, :epoch, :slots, :slot_count]) |> Map.merge(known)

    case answer do
      {:ok, %{record: record} = leader} ->
        split = record.split && Map.take(record.split, [:phase, :slots])
        split = split && Map.put(split, :nodes, Enum.map(record.split.nodes, &elem(&1, 0)))

        known
        |> Map.merge(Map.take(leader, [:leader, :keys, :bytes, :disk_bytes]))
        |> Map.merge(%{ready: not record.inherited, split: split, state: state(leader)})
        |> Map.merge(%{strict: strict?(record), trimming: record.trim != nil, move: move(record)})
        |> Map.put(:receiving_from, with({source, _slots} <- record[:incoming], do: source))

      {_failure, reason} ->
        known
        |> Map.merge(%{leader: nil, keys: nil, bytes: nil, disk_bytes: nil, split: nil})
        |> Map.merge(%{
          ready: false,
          strict: group.slot_count < @slots,
          trimming: false,
          move: nil,
          receiving_from: nil
        })
        |> Map.put(:state, "UNREACHABLE: #{reason}")
    end
  end

  defp move(%{outgoing: %{} = move}),
    do: %{to: move.target, slots: move.slots, handed_over: move.handed_over}

  defp move(_record), do: nil

  @doc "What a group's leader has described, in a few words."
  @spec state(map()) :: String.t()
  def state(%{record: %{inherited: true}}), do: "waiting for its slots"
  def state(%{disk: disk}) when disk != :healthy, do: "its leader's disk is #{disk}"
  def state(%{record: %{split: %{}}, step: step}), do: "splitting: #{step}"

  def state(%{record: %{outgoing: %{} = move}, step: step}),
    do: "moving #{move.slots} to group #{move.target}: #{step}"

  def state(%{record: %{incoming: {source, slots}}}),
    do: "receiving #{slots} from group #{source}"

  def state(%{record: %{closed: true}}), do: "being removed"
  def state(%{record: %{trim: %{deleted: keys}}}), do: "trimming: #{keys} keys deleted"
  def state(_leader), do: "ready"

  @doc "See `FerricStore.Cluster.finalize/1`."
  @spec finalize(keyword()) :: Cluster.outcome()
  def finalize(options) do
    with :ok <- Membership.finalize(options) do
      options = Keyword.delete(options, :users_from)
      others = Enum.reject(list(), &own?/1)
      others |> Stream.map(&finalize_other(&1, options)) |> Enum.find(:ok, &(&1 != :ok))
    end
  end

  defp finalize_other(group, options) do
    Membership.repeat(options, fn ->
      case call(group, :finalize) do
        :ok -> {:done, "group #{group.id} is finalized"}
        {failure, reason} -> {failure, "group #{group.id}: #{reason}"}
      end
    end)
  end

  @doc "On a leader: whether a membership change is compatible with the groups."
  @spec check_change(atom() | tuple()) :: :ok | {:error | :not_yet, String.t()}
  def check_change({:promote, name}) do
    with {:ok, record} <- record() do
      if record.split && List.keymember?(record.split.nodes, name, 0) && not record.inherited,
        do: {:error, "#{name} is leaving for a new group"},
        else: :ok
    end
  end

  # A node that the record does not name would take itself for a node of the parent.
  def check_change({:add, name, _address}) do
    with {:ok, record} <- record() do
      other = Enum.find(list(), &(not own?(&1) and List.keymember?(&1.members, name, 0)))

      cond do
        record.inherited -> {:error, "this group has not received its slots yet"}
        other -> {:error, "#{name} belongs to group #{other.id}"}
        true -> :ok
      end
    end
  end

  def check_change(_operation), do: :ok

  @doc "On a leader: its group's committed record."
  @spec record() :: {:ok, map()} | {:not_yet, String.t()}
  def record,
    do: with({:error, reason} <- Native.group_record(Cluster.node()), do: {:not_yet, reason})

  @doc "The answer for a leader's error. If it has lost its leadership, the next one is asked."
  @spec failure(String.t()) :: {:error | :not_yet, String.t()}
  def failure(reason), do: with({:ok, _record} <- record(), do: {:error, reason})

  @doc "Answers a request of this or another node. Most can only be answered by a leader."
  @spec answer(term()) :: term()
  def answer(:describe) do
    with {:ok, record} <- record() do
      figures = Store.figures(FerricStore) || %{}

      sizes = %{
        keys: figures[:keys],
        bytes: figures[:data_bytes],
        disk_bytes: figures[:disk_bytes],
        max_memory: figures[:max_memory]
      }

      {step, mark} =
        if record.outgoing,
          do: Native.move_progress(Cluster.node()),
          else: EarlierSplit.progress(record)

      status = Cluster.status()
      {:ok, settings} = answer(:settings)

      {:ok,
       Map.merge(sizes, %{
         leader: status.name,
         disk: status.disk,
         wrong_data: status.wrong_data,
         cluster_version: status.cluster_version,
         learners: for(%{voter: false, name: name} <- status.members, do: name),
         durability: Cluster.conditions().durability,
         settings: settings,
         record: record,
         step: step,
         mark: mark
       })}
    end
  end

  def answer(:progress), do: EarlierSplit.node_state()

  # Those that are not replicated, and that all groups must share.
  def answer(:settings) do
    store = FerricStore.Config.Provider.options(:store) || []
    disabled = Enum.sort(store[:disabled_commands] || [])

    {_name, archive} =
      List.keyfind(store[:parameters] || [], "archive", 0, {nil, store[:archive]})

    {:ok,
     [
       {"FERRICSTORE_DATABASES", store[:databases]},
       {"FERRICSTORE_DISABLED_COMMANDS", disabled},
       {"FERRICSTORE_ARCHIVE", archive not in [nil, ""]}
     ]}
  end

  def answer(:conditions), do: {:ok, Cluster.conditions()}
  def answer(:bootstrap), do: Native.cluster_run(Cluster.node(), :bootstrap)
  def answer(:violations), do: {:ok, Native.group_violations(Cluster.node())}
  def answer({:exchange, map}), do: Native.group_exchange(Cluster.node(), map)

  def answer({:to_replace, map}) do
    with {:ok, _record} <- record(), do: Native.group_to_replace(Cluster.node(), map)
  end

  def answer({:take_over, map, users}), do: Native.group_take_over(Cluster.node(), map, users)
  def answer(:users), do: {:ok, Native.catalog_items(Store.handle(FerricStore))}
  def answer(:view), do: {:ok, {Cluster.status().tag, Native.group_list(Cluster.node())}}
  def answer({:plan, split}), do: SplitPlan.make(split)
  def answer({:move, request}), do: Native.move_answer(Cluster.node(), request)
  def answer({:check_new_nodes, nodes}), do: NewGroup.check(nodes)

  def answer({:found, names, contents}),
    do: answer({:found_at, Enum.map(names, &{&1, nil}), contents})

  def answer({:found_at, nodes, contents}),
    do: Native.group_found(Cluster.node(), nodes, contents)

  def answer(:splits_by_move), do: {:ok, true}

  def answer({:reserve, origin}),
    do:
      with({:error, reason} <- Native.group_reserve(Cluster.node(), origin), do: failure(reason))

  def answer({:capacity, request}), do: FerricStore.Cluster.Capacity.answer(request)

  def answer({:slot_sizes, _id}),
    do: with({:error, reason} <- Native.slot_sizes(Cluster.node()), do: failure(reason))

  def answer(:slot_commands),
    do: {:ok, {Cluster.status().name, Native.slot_commands(Cluster.node())}}

  def answer(:finalize), do: Membership.finalize(timeout: 30_000)

  def answer({:change, change}) do
    with {:ok, _record} <- record(),
         {:error, reason} <- Native.group_change(Cluster.node(), change),
         do: failure(reason)
  end

  # Not a `:change`, which release 0.2.0 would leave unanswered.
  def answer({:trim_rate, rate}), do: answer({:change, {:trim_rate, rate}})
  def answer({:abandon_move, source}), do: answer({:change, {:abandon_move, source}})

  # The map comes first, so that the new group never takes itself for the only one.
  def answer({:activate, id, owns_archive?, map}) do
    with {:ok, _merged} <- answer({:exchange, map}),
         do: answer({:change, {:activate, id, owns_archive?}})
  end

  def answer(_unknown), do: {:error, "this version does not support the request"}
end
