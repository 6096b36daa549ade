defmodule FerricStore.MovePlanTest do
  use ExUnit.Case, async: true
  alias FerricStore.Cluster.MovePlan

  test "full groups give to a new one before they exchange slots, and need no room for that" do
    moves =
      for {source, target, bytes} <- [{0, 1, 2}, {0, 2, 7}, {1, 0, 1}, {1, 2, 10}],
          do: %{source: source, target: target, bytes: bytes}

    ordered = MovePlan.order(moves)
    assert Enum.map(ordered, & &1.target) == [2, 2, 0, 1]
    assert Enum.map(0..2, &length(MovePlan.needing_room(ordered, &1))) == [0, 0, 2]
    assert [%{bytes: 2}] = MovePlan.needing_room(moves, 1)
  end
end
