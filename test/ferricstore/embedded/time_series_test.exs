defmodule FerricStore.Embedded.TimeSeriesTest do
  use ExUnit.Case, async: false
  import FerricStore.Test.Stores

  defmodule Bound do
    use FerricStore, otp_app: :ferricstore, name: FerricStore
  end

  setup do
    start_store(name: FerricStore, data_dir: :memory)
    :ok
  end

  defp fill(key, samples, options \\ []) do
    :ok = FerricStore.ts_create(key, options)
    added = FerricStore.ts_madd(for sample <- samples, do: {key, sample})
    assert added == Enum.map(samples, &elem(&1, 0))
  end

  defp all(key, options \\ []), do: FerricStore.ts_range(key, "-", "+", options)
  defp elsewhere(fun), do: await(Task.async(fun))

  describe "writing" do
    test "settings reach the series in any order, from each function that creates one" do
      options = [
        labels: %{"encoding" => "utf8", "status" => "OK"},
        ignore: {{2, :second}, 0.5},
        duplicate_policy: :last,
        chunk_size: 128,
        encoding: :uncompressed,
        retention: {1, :hour}
      ]

      :ok = FerricStore.ts_create("created", options)
      1 = FerricStore.ts_add("added", 1, 1, options ++ [on_duplicate: :sum])
      1 = FerricStore.ts_incrby("raised", 1, options ++ [timestamp: 1])
      1 = FerricStore.ts_decrby("lowered", 1, options ++ [timestamp: 1])

      for key <- ~w(created added raised lowered) do
        assert %{
                 "labels" => %{"encoding" => "utf8", "status" => "OK"},
                 "ignoreMaxTimeDiff" => 2000,
                 "ignoreMaxValDiff" => 0.5,
                 "duplicatePolicy" => "last",
                 "chunkSize" => 128,
                 "chunkType" => "uncompressed",
                 "retentionTime" => 3_600_000
               } = FerricStore.ts_info(key)
      end
    end

    test "an alteration keeps what it does not name, and an empty list removes the labels" do
      fill("a", [{1, 1}, {100, 2}], labels: [room: "hall"])
      :ok = FerricStore.ts_alter("a", retention: 10, labels: nil)
      assert {all("a"), FerricStore.ts_queryindex(room: "hall")} == {[{100, 2.0}], ["a"]}
      :ok = FerricStore.ts_alter("a", labels: [])
      assert %{"retentionTime" => 10, "Chunks" => [_]} = FerricStore.ts_info("a", debug: true)
      assert FerricStore.ts_queryindex(room: "hall") == []
    end

    test "floats return unchanged, and NaN and infinities as text" do
      values = [0.1, -1.0e-7, 1.0e21, 5.0e-324, 1.7976931348623157e308, 1 / 3, "NaN"]
      samples = Enum.with_index(values, &{&2, &1})
      fill("a", samples)
      assert all("a") == samples

      for {value, sum} <- [{1.0e308, "inf"}, {-1.0e308, "-inf"}] do
        fill(sum, [{1, value}, {2, value}])
        assert all(sum, aggregation: {:sum, 10}) == [{0, sum}]
        assert FerricStore.ts_add(sum, 3, sum) == {:error, "ERR TSDB: invalid value"}
      end
    end

    test "the store's clock gives the time of :now" do
      before = System.os_time(:millisecond)
      :ok = FerricStore.ts_create("c")
      [third] = FerricStore.ts_madd(%{"c" => {:now, 1}})

      for time <- [FerricStore.ts_add("a", :now, 1), FerricStore.ts_incrby("b", 1), third],
          do: assert(time in before..System.os_time(:millisecond))
    end

    test "a retry with once: counts once" do
      for _ <- 1..2, do: assert(FerricStore.ts_incrby("a", 5, timestamp: 1, once: "id") == 1)
      assert all("a") == [{1, 5.0}]
    end

    test "a rule has its alignment, and :latest shows its open bucket" do
      for key <- ["a", "b"], do: :ok = FerricStore.ts_create(key, labels: [name: key])
      :ok = FerricStore.ts_createrule("a", "b", :count_all, {1, :second}, align: 300)
      for time <- [400, 1200, 1300], do: FerricStore.ts_add("a", time, "NaN")

      assert all("b") == [{300, 2.0}]
      assert all("b", latest: true) == [{300, 2.0}, {1300, 1.0}]
      assert FerricStore.ts_get("b", latest: true) == {1300, 1.0}
      assert %{"b" => %{sample: {1300, 1.0}}} = FerricStore.ts_mget([name: "b"], latest: true)
    end
  end

  describe "a range" do
    test "takes every aggregator" do
      fill("a", [{0, 2}, {2, "NaN"}, {4, 6}])

      expected = [
        [avg: 4.0, sum: 8.0, min: 2.0, max: 6.0, range: 4.0, first: 2.0, last: 6.0],
        [count: 2.0, count_nan: 1.0, count_all: 3.0, twa: 4.0],
        [std_p: 2.0, std_s: :math.sqrt(8), var_p: 4.0, var_s: 8.0]
      ]

      for {aggregator, value} <- Enum.concat(expected) do
        assert {aggregator, all("a", aggregation: {aggregator, 10})} == {aggregator, [{0, value}]}
        assert all("a", aggregation: {[aggregator], 10}) == [{0, [value]}]
      end
    end

    test "is filtered, aligned and filled" do
      fill("a", [{1, 1}, {12, 2}, {35, 3}])
      at = &DateTime.from_unix!(&1, :millisecond)
      assert FerricStore.ts_range("a", at.(2), at.(12)) == [{12, 2.0}]
      assert all("a", filter_by_ts: [at.(1), 35], filter_by_value: {2, 9}) == [{35, 3.0}]

      assert all("a", empty: true, bucket_timestamp: :mid, aggregation: {:max, 10}) ==
               [{5, 1.0}, {15, 2.0}, {25, "NaN"}, {35, 3.0}]

      assert FerricStore.ts_revrange("a", 1, 40, aggregation: {:sum, 20}, align: :start) ==
               [{21, 3.0}, {1, 3.0}]
    end

    test "of more than a megabyte is returned whole" do
      samples = for time <- 1..100_000, do: {time, time / 8}
      fill("a", samples, labels: [room: "hall"])
      assert all("a") == samples
      assert FerricStore.ts_mrange("-", "+", room: "hall")["a"].samples == samples
    end

    test "of several series has the labels, groups and aggregators that were asked for" do
      fill("a", [{1, 1}, {2, 5}], labels: [unit: "c", room: "hall"])
      fill("b", [{1, 3}], labels: [unit: "c"])
      fill("c", [], labels: [unit: "c"])
      mrange = &FerricStore.ts_mrange("-", "+", [unit: "c"], &1)

      assert mrange.(exclude_empty: true, with_labels: :room, aggregation: {[:min, :max], 10}) ==
               %{
                 "a" => %{labels: %{"room" => "hall"}, samples: [{0, [1.0, 5.0]}]},
                 "b" => %{labels: %{"room" => nil}, samples: [{0, [3.0, 3.0]}]}
               }

      assert mrange.(group_by: {:unit, :var_p}, with_labels: true, aggregation: {:max, 10}) ==
               %{
                 "unit=c" => %{
                   labels: %{"unit" => "c"},
                   samples: [{0, 1.0}],
                   sources: ["a", "b", "c"]
                 }
               }

      assert FerricStore.ts_mget(unit: "c")["c"] == %{labels: %{}, sample: nil}
    end
  end

  describe "filters" do
    test "of each kind select their series" do
      :ok = FerricStore.ts_create("a", labels: [unit: "c", room: "hall"])
      :ok = FerricStore.ts_create("b", labels: [unit: "c", room: 7])
      :ok = FerricStore.ts_create("c", labels: [unit: "c"])

      for {condition, keys} <- [
            {:hall, ~w(a)},
            {["hall", 7], ~w(a b)},
            {nil, ~w(c)},
            {{:not, "hall"}, ~w(b c)},
            {{:not, ["hall", 7]}, ~w(c)},
            {{:not, nil}, ~w(a b)}
          ],
          filters <- [["unit=c", room: condition], %{unit: "c", room: condition}],
          do: assert({filters, FerricStore.ts_queryindex(filters)} == {filters, keys})
    end

    test "never read the value of a pair as syntax" do
      values = ["a=b", "=a=b", "=", "a!=b", "!", "two words", ~s("quoted"), <<255>>]
      for value <- values, do: :ok = FerricStore.ts_create(value, labels: [name: value])

      for value <- values,
          condition <- [value, [value, "other"]],
          do: assert(FerricStore.ts_queryindex(name: condition) == [value])

      for filter <- [name: "", name: "(a,b)", name: ["a,b"], name: [], name!: "a", "a=b": "c"] do
        assert_raise ArgumentError, ~r/a filter cannot have/, fn ->
          FerricStore.ts_queryindex([filter])
        end
      end
    end
  end

  test "a blocking read returns when it has enough samples" do
    fill("a", [{1, 1}])
    reader = Task.async(fn -> FerricStore.ts_read("a", 1, min_count: 3, block: {1, :minute}) end)
    wait_until(fn -> blocked(FerricStore) == 1 end)
    for time <- 2..3, do: FerricStore.ts_add("a", time, time)
    assert await(reader) == [{1, 1.0}, {2, 2.0}, {3, 3.0}]
    assert FerricStore.ts_read("a", "+", block: 1, min_count: 2, max_count: 5) == [{3, 3.0}]
    assert FerricStore.ts_read("a", "$", block: 0, timeout: 20) == []
  end

  test "errors of the store are returned, and invalid calls raise" do
    :ok = FerricStore.set("text", "a")
    assert {:error, %{reason: :wrong_type}} = Bound.ts_get("text")
    assert {:error, %{reason: :no_such_key}} = Bound.ts_get("missing")
    assert {:error, %{reason: :exists}} = Bound.ts_create("text")
    assert all("missing") == {:error, "ERR TSDB: the key does not exist"}
    assert {:error, "ERR TSDB" <> _} = FerricStore.ts_mget(room: nil)
    assert {:error, "ERR TSDB" <> _} = FerricStore.ts_mrange("-", "+", room: nil)
    assert {:error, "ERR TSDB" <> _} = FerricStore.ts_nrange(["missing"], "-", "+")
    assert FerricStore.ts_madd([]) == []

    for {call, message} <- [
          {fn -> all("a", limit: 1) end, "unknown option :limit"},
          {fn -> all("a", aggregation: :avg) end, "invalid value for the option :aggregation"},
          {fn -> all("a", filter_by_ts: []) end, "invalid value for the option :filter_by_ts"},
          {fn -> FerricStore.ts_alter("a", encoding: :compressed) end,
           "unknown option :encoding"},
          {fn -> FerricStore.ts_mget("a=b", filter: "c=d") end, "unknown option :filter"},
          {fn -> FerricStore.ts_read("a", 0, min_count: 2) end, ":min_count needs :block"}
        ],
        do: assert(assert_raise(ArgumentError, call).message =~ message)
  end

  test "a label does not become a missing option" do
    for call <- [
          fn -> FerricStore.ts_create("a", labels: [retention: 30]) end,
          fn -> FerricStore.ts_alter("a", labels: %{"Retention" => "30"}) end,
          fn -> FerricStore.ts_incrby("a", 1, labels: [timestamp: 5]) end
        ],
        do: assert_raise(ArgumentError, ~r/would also set the option/, call)

    :ok = FerricStore.ts_create("a", retention: 0, labels: [retention: 30, timestamp: 5])
    :ok = FerricStore.ts_create("b", labels: [retention: "30d"])
    for key <- ~w(a b), do: assert(FerricStore.ts_info(key)["retentionTime"] == 0)
  end

  test "a store's module takes composite keys, and wraps the error of each sample" do
    :ok = Bound.ts_create({:room, 1})
    samples = [{{:room, 1}, {5, 1}}, {{:room, 1}, {5, 2}}]
    assert [5, {:error, %FerricStore.Error{}}] = Bound.ts_madd(samples)
    assert Bound.ts_nrange([{:room, 1}], "-", "+") == [{5, [1.0]}]
    assert_raise ArgumentError, ~r/a list is not a key/, fn -> Bound.ts_madd([{[1], {5, 1}}]) end
  end

  describe "a transaction" do
    test "sees its samples and what rules derive, and a rollback discards both" do
      fill("a", [], labels: [room: "hall"])
      fill("sums", [])
      :ok = FerricStore.ts_createrule("a", "sums", :sum, 10)

      write = fn ->
        for time <- [1, 2, 11], do: ^time = FerricStore.ts_add("a", time, time)
        :ok = FerricStore.ts_create("b", labels: [room: "hall"])
        {all("sums"), FerricStore.ts_queryindex(room: "hall"), FerricStore.ts_mget(room: "hall")}
      end

      assert {:error, seen} = FerricStore.transaction(fn _tx -> {:error, write.()} end)
      assert {[{0, 3.0}], ["a", "b"], %{"a" => %{sample: {11, 11.0}}}} = seen
      assert {all("a"), all("sums"), FerricStore.ts_queryindex(room: "hall")} == {[], [], ["a"]}
      assert FerricStore.transaction(fn _tx -> write.() end) == {:ok, seen}
      assert all("sums") == [{0, 3.0}]
    end

    test "stores a sample of :now at the time that its function saw" do
      assert {:ok, time} =
               FerricStore.transaction(fn _tx ->
                 time = FerricStore.ts_add("a", :now, 1)
                 wait_until(fn -> System.os_time(:millisecond) > time + 1 end)
                 time
               end)

      assert all("a") == [{time, 1.0}]
    end

    for {read, change} <- [
          {{:ts_queryindex, ["room=hall"]}, {:ts_create, ["new", [labels: [room: "hall"]]]}},
          {{:ts_queryindex, ["room=hall"]}, {:ts_alter, ["a", [labels: []]]}},
          {{:ts_querylabels, [[]]}, {:ts_create, ["new", [labels: [floor: 1]]]}},
          {{:ts_mget, ["room=hall"]}, {:ts_add, ["a", 2, 2]}},
          {{:ts_mrange, ["-", "+", "room=hall"]}, {:ts_add, ["a", 2, 2]}},
          {{:ts_get, ["sums"]}, {:ts_add, ["a", 12, 2]}},
          {{:ts_get, ["sums", [latest: true]]}, {:ts_add, ["a", 2, 2]}}
        ] do
      @tag read: read, change: change
      test "runs again if #{inspect(change)} outdates #{inspect(read)}", context do
        fill("a", [], labels: [room: "hall"])
        fill("sums", [])
        :ok = FerricStore.ts_createrule("a", "sums", :sum, 10)
        1 = FerricStore.ts_add("a", 1, 1)
        call = fn {name, arguments} -> apply(FerricStore, name, arguments) end
        before = call.(context.read)

        assert {:ok, seen} =
                 FerricStore.transaction(fn _tx ->
                   seen = call.(context.read)
                   if seen == before, do: elsewhere(fn -> call.(context.change) end)
                   FerricStore.set("written", 1)
                   seen
                 end)

        assert seen != before and seen == call.(context.read)
      end
    end

    test "refuses a blocking read" do
      assert_raise ArgumentError, ~r/cannot be used inside a transaction/, fn ->
        FerricStore.transaction(fn _tx -> FerricStore.ts_read("a", "$", block: 10) end)
      end
    end
  end
end
