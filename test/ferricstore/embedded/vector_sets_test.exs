defmodule FerricStore.Embedded.VectorSetsTest do
  use ExUnit.Case, async: false
  import FerricStore.Test.Stores

  setup do
    start_store(name: FerricStore, data_dir: :memory)
    :ok
  end

  # More than a map keeps in order, and with names in another order than their angles.
  defp fill_arc do
    for step <- 0..49 do
      name = "n#{rem(step * 37, 50)}"
      options = [quantization: :f32, attributes: if(rem(step, 2) == 0, do: ~s({"step": #{step}}))]
      true = FerricStore.vadd("arc", [:math.cos(step / 20), :math.sin(step / 20)], name, options)
      name
    end
  end

  describe "vadd" do
    test "takes a list or the binary of its floats" do
      assert FerricStore.vadd("s", [3, -4.0], :list, quantization: :f32)
      bytes = <<3.0::float-32-little, -4.0::float-32-little>>
      assert FerricStore.vadd("s", bytes, 7, quantization: :f32)
      assert FerricStore.vemb("s", 7) == [3.0, -4.0]
      assert FerricStore.vemb("s", :list, raw: true) == FerricStore.vemb("s", 7, raw: true)
      assert %{quantization: "f32", norm: 5.0, range: nil} = FerricStore.vemb("s", 7, raw: true)
    end

    test "gives the set its options, in any order" do
      options = [attributes: "{}", m: 8, ef: 50, quantization: :bin, reduce: 2, db: 1]
      assert FerricStore.vadd("s", [1, 2, 3], "a", options)

      assert %{
               "quant-type" => "bin",
               "hnsw-m" => 8,
               "vector-dim" => 2,
               "projection-input-dim" => 3,
               "attributes-count" => 1
             } = FerricStore.vinfo("s", db: 1)
    end

    test "returns the store's error for another format" do
      assert FerricStore.vadd("s", [1, 2], "a")
      assert {:error, "ERR Vector dimension mismatch" <> _} = FerricStore.vadd("s", [1], "b")

      assert_raise FerricStore.Error, ~r/quantization mismatch/, fn ->
        FerricStore.vadd!("s", [1, 2], "b", quantization: :bin)
      end
    end

    test "accepts a vector that overflows, as Redis does, and its numbers come back as text" do
      for large <- [1.0e20, 1.0e39] do
        assert FerricStore.vadd("s", [large, 1], "#{large}")
        assert FerricStore.vemb("s", "#{large}") == ["NaN", "NaN"]
        assert %{norm: "inf"} = FerricStore.vemb("s", "#{large}", raw: true)
      end
    end

    test "raises on a malformed vector or option, and writes nothing" do
      for {vector, options, message} <- [
            {[[1, 2]], [], ~r/list of numbers/},
            {{1, 2}, [], ~r/list of numbers/},
            {[1], [quantization: :q4], ~r/:int8, :f32 or :bin/},
            {[1], [filter_ef: 1], ~r/unknown option :filter_ef/}
          ] do
        assert_raise ArgumentError, message, fn -> FerricStore.vadd("s", vector, "a", options) end
      end

      assert FerricStore.dbsize() == 0
    end
  end

  describe "vsim" do
    test "returns the nearest first in each of its forms" do
      names = fill_arc()
      query = &FerricStore.vsim("arc", [1, 0], [count: 50, truth: true] ++ &1)
      both = query.(withscores: true, withattribs: true)

      assert [{"n0", 1.0, ~s({"step": 0})}, {"n37", _score, nil} | _] = both
      assert Enum.map(both, &elem(&1, 0)) == names
      assert query.([]) == names
      assert query.(withscores: true) == for({name, score, _} <- both, do: {name, score})
      assert query.(withattribs: true) == for({name, _, text} <- both, do: {name, text})
    end

    test "orders equal scores by name in each of its forms" do
      for name <- 10..59, do: FerricStore.vadd("s", [1, 0], name)
      query = &FerricStore.vsim("s", [1, 0], [count: 50] ++ &1)
      assert Enum.map(query.(withscores: true), &elem(&1, 0)) == query.([])
    end

    test "limits its results by count, filter and epsilon" do
      [first | _] = names = fill_arc()
      query = &FerricStore.vsim("arc", {:element, first}, &1)

      assert query.(ef: 100) == Enum.take(names, 10)
      assert query.(epsilon: 0.004) == Enum.take(names, 3)

      assert query.(filter: ".step > 45", filter_ef: 500) ==
               Enum.take_every(Enum.drop(names, 46), 2)

      assert query.(filter: ".step > 50", withscores: true) == []
      assert {:error, "ERR syntax error in FILTER" <> _} = query.(filter: "(", withattribs: true)
    end
  end

  test "vlinks names the same neighbors with and without scores" do
    [first | _] = fill_arc()
    scored = List.last(FerricStore.vlinks("arc", first, withscores: true))
    {names, scores} = Enum.unzip(scored)

    assert [_ | _] = names
    assert Enum.sort(names) == Enum.sort(List.last(FerricStore.vlinks("arc", first)))
    assert scores == Enum.sort(scores, :desc)
  end

  test "vrange continues after the last name of a page" do
    names = Enum.sort(fill_arc())
    page = FerricStore.vrange("arc", "-", "+", count: 20)
    assert page ++ FerricStore.vrange("arc", ["(", List.last(page)], "+") == names
  end

  test "a missing key is empty, except for vdim" do
    assert FerricStore.vsim("none", [1], withattribs: true) == []
    assert FerricStore.vemb("none", "a", raw: true) == nil
    assert FerricStore.vlinks("none", "a", withscores: true) == nil
    assert FerricStore.vgetattr("none", "a") == nil
    assert FerricStore.vinfo("none") == nil
    assert FerricStore.vsetattr("none", "a", "{}") == false
    assert FerricStore.vrem("none", "a") == false
    assert FerricStore.vrandmember("none") == []
    assert %{reason: :no_such_key} = catch_error(FerricStore.vdim!("none"))
  end

  describe "a transaction" do
    test "finds its own elements, and a rollback discards them" do
      FerricStore.vadd("s", [1, 0], "old")

      write = fn ->
        true = FerricStore.vadd("s", [0, 1], "new")
        true = FerricStore.vrem("s", "old")
        FerricStore.vsim("s", [1, 1])
      end

      assert FerricStore.transaction(fn _tx -> {:error, write.()} end) == {:error, ["new"]}
      assert FerricStore.vsim("s", [1, 1]) == ["old"]
      assert FerricStore.transaction(fn _tx -> write.() end) == {:ok, ["new"]}
      assert FerricStore.vsim("s", [1, 1]) == ["new"]
    end

    test "runs again if a nearer element outdates its query" do
      FerricStore.vadd("s", [1, 0], "far")

      assert FerricStore.transaction(fn _tx ->
               [nearest] = FerricStore.vsim("s", [0, 1], count: 1)
               add = fn -> FerricStore.vadd("s", [0, 1], "near") end
               if nearest == "far", do: await(Task.async(add))
               FerricStore.set("nearest", nearest)
               nearest
             end) == {:ok, "near"}
    end
  end
end
