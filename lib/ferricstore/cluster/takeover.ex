defmodule FerricStore.Cluster.Takeover do
  @moduledoc """
  Says what is dropped when `cluster meet --force` makes this node's store stand for a group.
  """

  alias FerricStore.Cluster.{Groups, Peers}
  alias FerricStore.Native

  @doc "One sentence for each loss, given the group's ID and the groups as another node knows them."
  @spec losses(non_neg_integer(), [Groups.group()]) ::
          {:ok, [String.t()]} | {:error | :not_yet, String.t()}
  def losses(id, groups) do
    with {[entry], others} <- Enum.split_with(groups, &(&1.id == id)),
         {:ok, own} <- Peers.call_leader({:groups, :describe}) do
      records =
        for {:ok, {:ok, %{record: record}}} <-
              Task.async_stream(others, &Groups.call(&1, :describe), timeout: :infinity),
            do: record

      {:ok, replaced(entry) ++ of_store(own, entry) ++ of_moves(own.record, entry, records)}
    else
      {[], _others} -> {:ok, []}
      failure -> failure
    end
  end

  defp replaced(entry) do
    if Groups.own?(entry) or entry.slots == "",
      do: [],
      else: [
        "this store replaces the data of group #{entry.id}, so the keys and writes that it lacks " <>
          "in the slots #{entry.slots} are lost"
      ]
  end

  defp of_store(%{record: record, keys: keys}, entry) when record.epoch < entry.epoch do
    stored = Groups.slots(record.slots)
    owned = Groups.slots(entry.slots)

    for {[_ | _] = slots, before, rest} <- [
          {stored -- owned, "of its #{keys} keys, this store deletes those in",
           "which belong to other groups"},
          {owned -- stored, "this store serves",
           "although it is older than their move, so the keys that it lacks there are lost"}
        ],
        do: "#{before} the slots #{Native.slots_format(slots)}, #{rest}"
  end

  defp of_store(_own, _entry), do: []

  defp of_moves(own, %{id: id}, records) do
    received =
      for %{incoming: {^id, slots}} = record <- records,
          own[:outgoing][:slots] != slots,
          do: {record.id, slots, "received from"}

    given =
      for %{outgoing: %{target: ^id, handed_over: true, slots: slots}} = record <- records,
          do: {record.id, slots, "handed over to"}

    for {other, slots, verb} <- received ++ given do
      "group #{other} deletes the keys of the slots #{slots} that it has #{verb} group #{id}, " <>
        "which may be their only copy"
    end
  end
end
