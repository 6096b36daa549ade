defmodule FerricStore.Cluster.SlotStats do
  @moduledoc """
  Collects the keys, bytes and load of each slot from the leaders of the groups.
  """

  alias FerricStore.Cluster.{Groups, Membership, Report}

  @typedoc "The keys and bytes of the slots that have any."
  @type sizes :: %{non_neg_integer() => {keys :: pos_integer(), bytes :: pos_integer()}}

  @typedoc "One slot. Its load is in commands per second."
  @type row :: %{
          slot: non_neg_integer(),
          group: non_neg_integer(),
          keys: non_neg_integer(),
          bytes: non_neg_integer(),
          load: non_neg_integer()
        }

  # In milliseconds.
  @report_time 1_000
  @shown_slots 10
  @header ["SLOT", "GROUP", "KEYS", "BYTES", "COMMANDS/S"]

  @doc "Measures the groups with these IDs."
  @spec sizes([non_neg_integer()], keyword()) :: {:ok, sizes()} | {:error, String.t()}
  def sizes(ids, options) do
    Enum.reduce_while(ids, {:ok, %{}}, fn id, {:ok, all} ->
      case measure(id, options) do
        {:ok, sizes} -> {:cont, {:ok, Map.merge(all, sizes)}}
        error -> {:halt, error}
      end
    end)
  end

  defp measure(id, options) do
    # Release 0.3.0 needs the ID to continue a measurement.
    request = {:slot_sizes, :rand.uniform(Bitwise.bsl(1, 62))}

    Membership.repeat(options, fn ->
      case Groups.call_id(id, request) do
        {:ok, {:sizes, rows}} ->
          {:value, Map.new(rows, fn {at, n, bytes} -> {at, {n, bytes}} end)}

        {:ok, {:measuring, keys}} ->
          {:progress, "measuring group #{id}: #{keys} keys so far", keys}

        {failure, reason} ->
          {failure, "group #{id}: #{reason}"}
      end
    end)
  end

  @doc "Counts the commands for each slot for so many milliseconds."
  @spec commands(pos_integer(), keyword()) ::
          {:ok, %{non_neg_integer() => pos_integer()}} | {:error, String.t()}
  def commands(milliseconds, options) do
    Membership.repeat(options, fn ->
      with {:ok, before} <- read_counters(),
           :ok <- Process.sleep(milliseconds),
           {:ok, later} <- read_counters() do
        # Each node has counters of its own.
        if Map.keys(before) == Map.keys(later),
          do: {:value, differences(before, later)},
          else: {:not_yet, "a leader has changed during the measurement"}
      end
    end)
  end

  defp read_counters do
    Enum.reduce_while(Groups.call_all(:slot_commands), {:ok, %{}}, fn
      {_group, {:ok, {leader, counts}}}, {:ok, all} ->
        {:cont, {:ok, Map.put(all, leader, Map.new(counts))}}

      {group, {failure, reason}}, _all ->
        {:halt, {failure, "group #{group.id}: #{reason}"}}
    end)
  end

  defp differences(before, later) do
    for {leader, counts} <- later,
        {slot, count} <- counts,
        count > Map.get(before[leader], slot, 0),
        into: %{},
        do: {slot, count - Map.get(before[leader], slot, 0)}
  end

  @doc "See `FerricStore.Cluster.slot_stats/1`."
  @spec rows(keyword()) :: {:ok, [row()]} | {:error, String.t()}
  def rows(options) do
    with {:ok, groups} <- Membership.repeat(options, fn -> {:value, Groups.list()} end),
         {:ok, commands} <- commands(@report_time, options),
         {:ok, sizes} <- sizes(Enum.map(groups, & &1.id), options) do
      rows =
        for group <- groups, slot <- Groups.slots(group.slots), sizes[slot] || commands[slot] do
          {keys, bytes} = Map.get(sizes, slot, {0, 0})
          load = div(Map.get(commands, slot, 0) * 1000, @report_time)
          %{slot: slot, group: group.id, keys: keys, bytes: bytes, load: load}
        end

      {:ok, Enum.sort_by(rows, & &1.slot)}
    end
  end

  @doc "The largest slots and the busiest ones, as two tables."
  @spec text([row()]) :: String.t()
  def text(rows), do: table("largest", rows, :bytes) <> table("busiest", rows, :load)

  defp table(title, rows, field) do
    top = rows |> Enum.filter(&(&1[field] > 0)) |> Enum.sort_by(&(-&1[field]))

    cells =
      for row <- Enum.take(top, @shown_slots),
          do: Enum.map([row.slot, row.group, row.keys, row.bytes, row.load], &to_string/1)

    "\nthe #{title} slots:#{if cells == [], do: " none\n", else: "\n" <> Report.align([@header | cells])}"
  end
end
