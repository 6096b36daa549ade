defmodule FerricStore.Embedded.TermKeyTest do
  use ExUnit.Case, async: true
  alias FerricStore.Embedded.TermKey

  doctest TermKey

  defp terms do
    large = Map.new(1..40, &{:"field_#{41 - &1}", &1})

    [0, 255, 256, -1, 2 ** 31 - 1, 2 ** 31, -(2 ** 31), -(2 ** 31) - 1, 2 ** 2100, 1.5] ++
      [:a, :é, :日本, String.to_atom(String.duplicate("日", 100)), nil, "", "text", <<5::3>>] ++
      [[], ~c"abc", [1, 256], [1 | 2], List.duplicate(1, 65_535), List.duplicate(1, 65_536)] ++
      [{}, Tuple.duplicate(:a, 256), &Enum.map/2, ~D[2024-02-29], 1..3] ++
      [%{}, %{zebra: 1, apple: 2}, %{1 => :a, 1.0 => :b, 0.5 => :c}, large, {[%{large => large}]}]
  end

  test "keys are the same on every OTP version" do
    assert TermKey.encode(%{b: [:é], a: 1}) ==
             <<131, 116, 2::32, 119, 1, "a", 97, 1, 119, 1, "b", 108, 1::32, 119, 2, "é", 106>>

    digest = :erlang.md5(Enum.map(terms(), &TermKey.encode/1))
    assert Base.encode16(digest) == "56983A3F70DA678134A519F955D61829"
  end

  test "a MapSet has one key on every version of Elixir, and its earlier keys are found" do
    new = %{__struct__: MapSet, map: %{a: []}}
    term = {[%{set: MapSet.new([:a])}]}

    for set <- [new, Map.put(new, :version, 2)], form = {[%{set: set}]} do
      assert TermKey.encode(form) == TermKey.encode(term)

      assert :erlang.term_to_binary(form, [:deterministic, minor_version: 1]) in TermKey.legacy(
               term
             )

      assert TermKey.restore(form) === term
    end
  end

  test "a key decodes to its term" do
    for term <- [self(), make_ref(), fn -> :ok end | terms()],
        do: assert(:erlang.binary_to_term(TermKey.encode(term)) === term)
  end

  test "the keys of earlier releases are the same on every OTP version" do
    digest = :erlang.md5(Enum.map(terms(), &TermKey.legacy/1))
    assert Base.encode16(digest) == "E311F8FDE9EF4C69A1085465E747ABC0"
  end

  test "what earlier releases stored on this OTP version is found" do
    for term <- terms() do
      stored = :erlang.term_to_binary(term, [:deterministic])
      assert stored in [TermKey.encode(term) | TermKey.legacy(term)]
    end
  end
end
