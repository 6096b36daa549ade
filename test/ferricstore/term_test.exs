defmodule FerricStore.TermTest do
  use ExUnit.Case, async: true
  import FerricStore.Test.Stores
  alias FerricStore.{Error, Term}
  alias FerricStore.Test.FunctionTable

  @terms [nil, false, 1, 1.0, "1", "", <<131>>, [1, 2], {:error, "ERR mine"}, MapSet.new([:a])]

  setup do
    %{at: [store: start_store(data_dir: :memory)]}
  end

  test "single values keep their term", %{at: at} do
    for term <- @terms do
      assert Term.put_new("a", term, at) == true
      assert Term.put_new("a", :other, at) == false
      assert Term.fetch("a", at) === {:ok, term}
      assert Term.fetch!("a", at) === term
      assert Term.get("a", [default: :none] ++ at) === term
      assert Term.getex("a", [ex: 60] ++ at) === term
      assert Term.put("a", term, [get: true] ++ at) === term
      assert Term.getset("a", term, at) === term
      assert Term.mget(["a", "b"], at) === [term, nil]
      assert Term.get_many(["a", "b"], at) === %{"a" => term}
      assert Term.getdel("a", at) === term
    end

    assert Term.get("a", [default: :none] ++ at) == :none
    assert Term.put_many([a: 1, b: [2]], [ex: {1, :minute}] ++ at) == :ok
    assert Term.put_many([a: 2], [nx: true] ++ at) == nil
    assert Term.get_many([:a, :b], at) == %{a: 1, b: [2]}
  end

  test "a missing key and an error of the store raise", %{at: at} do
    assert assert_raise(KeyError, fn -> Term.fetch!({:user, 1}, at) end).key == {:user, 1}
    1 = Term.rpush("list", [1], at)
    assert_raise Error, ~r/WRONGTYPE/, fn -> FerricStore.fetch_term!("list", at) end
    assert_raise Error, ~r/WRONGTYPE/, fn -> Term.cas("list", 1, 2, at) end
    assert FerricStore.fetch!("missing", at) == :error
  end

  test "terms are compared strictly, whatever their stored bytes, and keep their TTL", %{at: at} do
    bytes = :erlang.term_to_binary({:state, List.duplicate(1, 99)}, [:compressed])
    :ok = FerricStore.set("a", bytes, [ex: 60] ++ at)
    assert Term.cas("a", {:state, List.duplicate(1, 99)}, 1, at)
    refute Term.cas("a", 1.0, 2, at)
    assert FerricStore.ttl("a", at) in 1..60
    refute Term.delifeq("a", "1", at)
    assert Term.delifeq("a", 1, at)
    refute Term.delifeq("a", nil, at)
    assert_raise ArgumentError, ~r"cas/4", fn -> Term.put("a", 1, [ifeq: 1] ++ at) end
  end

  test "concurrent updates are all applied", %{at: at} do
    add = fn n -> Term.update({:set, 1}, [n], &[n | &1], at) end
    await_many(for n <- 1..20, do: Task.async(fn -> add.(n) end))

    assert Enum.sort(Term.get_and_update({:set, 1}, fn _all -> :pop end, at)) ==
             Enum.to_list(1..20)

    assert Term.get_and_update({:set, 1}, &{{:error, "ERR #{&1}"}, 1}, at) == {:error, "ERR "}
  end

  test "in a transaction, writes are queued and can be rolled back", %{at: at} do
    body = fn ->
      assert Term.update("a", 1, & &1) == 1

      assert [Term.put_new("b", 1), Term.put_many(c: 1), Term.lpop("d")] ==
               List.duplicate(:queued, 3)

      FerricStore.rollback(:no)
    end

    assert FerricStore.transaction(body, at) == {:error, :no}
    assert FerricStore.dbsize(at) == 0
  end

  test "hashes have terms as fields and values", %{at: at} do
    map = Map.new(@terms, &{&1, &1})
    assert Term.hset("h", map, at) == length(@terms)
    assert Term.hgetall("h", at) === map
    assert Map.new(elem(Term.hscan("h", 0, [count: 100] ++ at), 1)) === map
    assert MapSet.new(Term.hkeys("h", at)) == MapSet.new(Term.hvals("h", at))
    assert Term.hmget("h", @terms, at) === @terms
    assert Term.hgetex("h", [1.0], [ex: 60] ++ at) === [1.0]
    assert Term.hget("h", [1, 2], at) == [1, 2]
    refute Term.hsetnx("h", 1, 2, at)
    assert Term.hsetex("h", [name: :ada], [ex: 60] ++ at)
    assert Term.hexists("h", :name, at)
    assert Term.hgetdel("h", [:name], at) == [:ada]
    assert Term.hdel("h", @terms, at) == length(@terms)
  end

  test "lists have terms as elements", %{at: at} do
    assert Term.rpush({:q, 1}, @terms, at) == length(@terms)
    assert Term.lrange({:q, 1}, 0, -1, at) === @terms
    assert Term.lpos({:q, 1}, 1.0, at) == 3
    assert Term.lrem({:q, 1}, 0, nil, at) == 1
    assert Term.lpop({:q, 1}, [count: 2] ++ at) == [false, 1]
    assert Term.rpop({:q, 1}, at) == MapSet.new([:a])
    assert Term.brpop(["empty", {:q, 1}], 1, at) == {{:q, 1}, {:error, "ERR mine"}}
    assert Term.lmove({:q, 1}, "l", :right, :left, at) == [1, 2]
    assert Term.blmove({:q, 1}, "l", :left, :left, {1, :second}, at) === 1.0
    assert Term.lpush("l", [:a], at) == 3
    assert Term.linsert("l", :after, :a, :b, at) == 4
    assert Term.lset("l", 0, [:c], at) == :ok
    assert Term.lindex("l", 1, at) == :b
    assert Term.blpop("l", 1, at) == {"l", [:c]}
    assert_raise ArgumentError, ~r/list of terms/, fn -> Term.rpush("l", :one, at) end
  end

  test "sets and sorted sets have terms as members", %{at: at} do
    assert Term.sadd("s", @terms ++ @terms, at) == length(@terms)

    for members <- [
          Term.smembers("s", at),
          Term.sinter(["s", "s"], at),
          Term.sunion(["s", "t"], at),
          Term.sdiff(["s", "t"], at),
          Term.srandmember("s", 99, at),
          elem(Term.sscan("s", 0, [count: 99] ++ at), 1)
        ],
        do: assert(MapSet.new(members) == MapSet.new(@terms))

    assert Term.smove("s", "t", [1, 2], at)
    assert Term.srem("s", [1], at) == 1
    assert Term.smismember("s", [1, 1.0], at) == [false, true]
    assert Term.sismember("t", [1, 2], at)
    assert Term.spop("t", 1, at) == [[1, 2]]

    assert Term.zadd("z", Enum.with_index(@terms), at) == length(@terms)
    assert Term.zrange("z", 0, -1, at) === @terms
    assert Term.zrange("z", 2, 2, [withscores: true] ++ at) === [{1, 2.0}]
    assert {Term.zrank("z", 1.0, at), Term.zrevrank("z", 1.0, at)} == {3, 6}
    assert Term.zincrby("z", 0.5, 1, at) == Term.zscore("z", 1, at)
    assert Term.zrem("z", [nil], at) == 1
    assert Term.zpopmin("z", 1, at) == [{false, 1.0}]
    assert Term.zpopmax("z", 1, at) == [{MapSet.new([:a]), 9.0}]
    assert Term.bzpopmin("z", 1, at) == {"z", 1, 2.5}
    assert Term.bzpopmax("z", 1, at) == {"z", {:error, "ERR mine"}, 8.0}
  end

  test "streams have terms as fields and values", %{at: at} do
    id = Term.xadd("x", [job: {:mail, 1}], at)
    entries = [{id, [job: {:mail, 1}]}]
    assert Term.xrange("x", "-", "+", at) == entries
    assert Term.xrevrange("x", "+", "-", at) == entries
    assert Term.xread(%{"x" => 0}, at) == %{"x" => entries}
    id = Term.xadd({:log, 1}, [n: 1], at)
    assert Term.xread(%{{:log, 1} => 0}, at) == %{{:log, 1} => [{id, [n: 1]}]}
    :ok = FerricStore.xgroup_create("x", "group", 0, at)
    assert Term.xreadgroup("group", "ada", %{"x" => ">"}, at) == %{"x" => entries}
  end

  describe "a struct whose field a deploy has removed" do
    setup do
      # The name is not an atom in this VM.
      field = "removed_#{System.unique_integer([:positive])}"

      <<131, 116, 2::32, pairs::binary>> =
        :erlang.term_to_binary(%{__struct__: User, name: "Ada"})

      %{bytes: <<131, 116, 3::32, pairs::binary, 119, byte_size(field), field::binary, 106>>}
    end

    test "is read by a call that trusts it", %{at: at, bytes: bytes} do
      :ok = FerricStore.set("user", bytes, at)
      assert {:error, message} = FerricStore.fetch("user", at)
      assert message =~ ":trust_stored_terms"
      assert {:ok, %{name: "Ada"}} = FerricStore.fetch("user", [trust_stored_terms: true] ++ at)
    end

    test "is read from a store that trusts it, unless the call does not", %{bytes: bytes} do
      at = [store: start_store(data_dir: :memory, trust_stored_terms: true)]
      :ok = FerricStore.set("user", bytes, at)
      assert_raise Error, fn -> Term.get("user", [trust_stored_terms: false] ++ at) end
      assert %{name: "Ada"} = FerricStore.fetch("user", 60, fn -> :computed end, at)
    end

    test "is not lost by a pop that cannot decode it", %{at: at, bytes: bytes} do
      1 = FerricStore.rpush("users", bytes, at)
      error = assert_raise Error, fn -> Term.lpop("users", at) end
      assert %{name: "Ada"} = Term.decode(error.reply, trust_stored_terms: true)
    end
  end

  describe "a tuple as a key" do
    test "differs from every other tuple and from its text", %{at: at} do
      keys = [
        {:a, 1},
        {"a", 1},
        {:a, "1"},
        {:a, 1.0},
        {"a:b", "c"},
        {"a", "b:c"},
        {{:a}, 1},
        "a:1"
      ]

      :ok = FerricStore.mset(Enum.with_index(keys), at)
      assert FerricStore.mget(keys, at) == Enum.map(0..7, &to_string/1)
      assert MapSet.new(FerricStore.scan_stream(at), &Term.decode/1) == MapSet.new(keys)
      assert FerricStore.del(keys, at) == length(keys)
    end

    test "works in every function that takes a key", %{at: at} do
      for {name, {_kind, arguments}} when is_atom(name) and name not in [:lock, :fetch_term!] <-
            FunctionTable.rows(),
          positions = key_positions(name, length(arguments)),
          positions != [] do
        compose = fn {argument, index} ->
          if index in positions, do: tuples(argument), else: argument
        end

        arguments = arguments |> Enum.with_index() |> Enum.map(compose)
        arguments = with_options(name, arguments, [timeout: 0] ++ at)
        # An argument that is not encoded raises, whatever the store would reply.
        apply(FerricStore, name, arguments)
      end

      assert FerricStore.lock({:job, 1}, fn -> FerricStore.exists({:job, 1}, at) end, at) ==
               {:ok, 1}

      assert FerricStore.dbsize(at) > 0
      assert FerricStore.xread(%{{:log, 1} => 0}, at) == %{}
    end
  end

  defp tuples(keys) when is_list(keys), do: Enum.map(keys, &tuples/1)
  defp tuples(key), do: {key}

  defp key_positions(name, count) do
    names = ~w(key keys source sources destination)

    for {{:function, ^name, _arity}, _line, [signature], _doc, _meta} <- documentation(),
        [_name | parameters] = String.split(signature, ["(", ", ", ")"]),
        {parameter, index} <- Enum.with_index(Enum.take(parameters, count)),
        hd(String.split(parameter)) in names,
        do: index
  end

  defp with_options(name, arguments, options) do
    if function_exported?(FerricStore, name, length(arguments) + 1),
      do: arguments ++ [options],
      else: List.update_at(arguments, -1, &(&1 ++ options))
  end

  defp documentation do
    with nil <- Process.get(:documentation),
         do: tap(elem(Code.fetch_docs(FerricStore), 6), &Process.put(:documentation, &1))
  end
end
