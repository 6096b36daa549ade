defmodule FerricStore.Embedded.SearchTest do
  use ExUnit.Case, async: false
  import FerricStore.Test.Stores

  setup context do
    start_store([name: FerricStore] ++ Map.get(context, :store, []))
    :ok
  end

  defp keys(%{documents: documents}), do: Enum.map(documents, & &1.key)

  test "sorts, pages and scores JSON documents" do
    fields = [name: {:text, weight: 2}, price: {:numeric, path: "$.offer.price", sortable: true}]
    :ok = FerricStore.create_index("shop", fields, on: :json, prefix: ["a:", "b:"])

    for {key, price} <- [{"a:1", 3}, {"b:2", 1}, {"a:3", 2}, {"c:4", 0}] do
      json = ~s({"name":"green tea","offer":{"price":#{price}}})
      :ok = FerricStore.command(["JSON.SET", key, "$", json])
    end

    page = FerricStore.search("shop", "tea", sort_by: {:price, :desc}, offset: 1, limit: 5)
    assert {page.total, keys(page)} == {3, ["a:3", "b:2"]}
    assert hd(page.documents).fields["$"] =~ ~s("price":2)

    assert %{documents: [%{score: score, fields: fields}]} =
             FerricStore.search("shop", "green", scores: true, return: [], limit: 1)

    assert score > 0 and fields == %{}
    :ok = FerricStore.drop_index("shop", documents: true)
    assert FerricStore.keys("*") == ["c:4"]
  end

  test "a parameter is never query syntax" do
    :ok = FerricStore.create_index("notes", owner: :tag, text: :text, stars: :numeric)
    FerricStore.hset("1", %{"owner" => "ada", "text" => "secret plan", "stars" => 1})
    FerricStore.hset("2", %{"owner" => "a*", "text" => "shopping list", "stars" => 2})
    search = &FerricStore.search("notes", &1, params: %{value: &2})

    assert keys(search.("@owner:{$value}", "a*")) == ["2"]

    for value <- ["*", "ada | x", "x} | @owner:{ada", "-x", "sec*", "x) | (secret", "%secrt%"],
        query <- ["@owner:{$value}", "@text:($value)"],
        do: assert(keys(search.(query, value)) == [], "#{query} with #{value}")

    assert {:error, _} = search.("@stars:[$value 0]", "0 9] | @stars:[0")
  end

  # Query builders put parentheses around each pair of conditions, and Redis Stack takes 200.
  test "a filter that is combined from 200 conditions one at a time is accepted" do
    :ok = FerricStore.create_index("orders", shop: :tag)
    for shop <- [1, 200, 201], do: FerricStore.hset("#{shop}", %{"shop" => "s#{shop}"})
    query = 1..200 |> Enum.map(&"@shop:{s#{&1}}") |> Enum.reduce(&"(#{&2} | #{&1})")

    assert Enum.sort(keys(FerricStore.search("orders", query))) == ["1", "200"]
  end

  # The tests run with the VM's default stacks, as an application does.
  test "input that is nested to its limit or beyond does not overflow a scheduler's stack" do
    :ok = FerricStore.create_index("deep", shop: :tag)
    FerricStore.hset("1", %{"shop" => "s"})
    nested = &(String.duplicate(&1, &2) <> "@shop:{s}" <> String.duplicate(")", &2))

    for opening <- ["(", "(@shop:{s} ", "(@shop:{t} | "] do
      assert keys(FerricStore.search("deep", nested.(opening, 250))) == ["1"]
      assert {:error, _} = FerricStore.search("deep", nested.(opening, 5000))
    end

    script = "return #cjson.encode(cjson.decode(ARGV[1]))"
    json = String.duplicate("[", 900) <> "1" <> String.duplicate("]", 900)
    assert FerricStore.eval(script, [], [json]) == 1801
    endless = "local function f() string.gsub('a', 'a', f) end f()"
    assert {:error, _} = FerricStore.eval(endless, [], [])
  end

  test "mistakes in the arguments are named" do
    assert_raise ArgumentError, ~r/:limt/, fn -> FerricStore.search("i", "*", limt: 1) end

    assert_raise ArgumentError, ~r/:vector/, fn ->
      FerricStore.search("i", "*", params: [v: [1]])
    end

    assert_raise ArgumentError, ~r/:txt/, fn -> FerricStore.create_index("i", a: :txt) end
    assert_raise ArgumentError, ~r/:db/, fn -> FerricStore.create_index("i", a: {:tag, db: 1}) end
    assert FerricStore.search("i", "*") == {:error, "i: no such index"}
  end

  @tag store: [sandbox: true]
  test "a sandbox has its own indexes" do
    :ok = FerricStore.create_index("shared", a: :tag)
    FerricStore.Sandbox.checkout()
    :ok = FerricStore.create_index("shared", b: :tag)
    FerricStore.hset("key", %{"b" => "x"})
    assert keys(FerricStore.search("shared", "@b:{x}")) == ["key"]
  end
end
