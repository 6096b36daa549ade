defmodule FerricStore.DashboardTest do
  @moduledoc "Who gets what of the dashboard's server. The page itself is tried by scripts/check dashboard."
  use ExUnit.Case, async: true
  import FerricStore.Test.{HTTP, Stores}
  alias FerricStore.Config.Environment

  defp run(port, words, headers \\ []),
    do:
      request(
        port,
        :post,
        "/dashboard/commands",
        FerricStore.REST.JSON.encode([words], true),
        headers
      )

  test "the route for reading is for administrators and changes nothing" do
    store = start_store(data_dir: :memory, password: "secret")
    port = start_http(store, dashboard: true)
    FerricStore.command(store, ~w(ACL SETUSER app on >word ~* +@all -@admin))
    FerricStore.set(<<255>>, "abc", store: store)
    assert {401, _, _} = request(port, :get, "/dashboard/figures")
    assert {401, _, _} = run(port, ["STRLEN", <<255>>])
    assert {403, _, _} = run(port, ["STRLEN", <<255>>], bearer("app:word"))

    for words <- [["FLUSHALL"], ["DEL", <<255>>], ~w(ACL DELUSER app), []],
        do: assert({403, _, _} = run(port, words, bearer("secret")))

    assert {200, ~S([{"result":3}]), _} = run(port, ["STRLEN", <<255>>], bearer("secret"))
  end

  test "the route for reading reads a time series, but adds no sample" do
    store = start_store(data_dir: :memory)
    port = start_http(store, dashboard: true)
    FerricStore.ts_add("load", 1000, 2, store: store)

    for words <- [~w(TS.INFO load), ~w(TS.GET load), ~w(TS.RANGE load - +)],
        do: assert({200, ~S([{"result":) <> _, _} = run(port, words))

    assert {403, _, _} = run(port, ~w(TS.ADD load 2000 3))
  end

  test "the route for reading queries a vector set, but changes no element" do
    store = start_store(data_dir: :memory)
    port = start_http(store, dashboard: true)
    FerricStore.vadd("films", [1, 0], "a", store: store)

    for words <- [~w(VINFO films), ~w(VRANGE films - +), ~w(VSIM films ELE a)],
        do: assert({200, ~S([{"result":) <> _, _} = run(port, words))

    for words <- [~w(VADD films VALUES 2 0 1 a), ~w(VREM films a), ~w(VSETATTR films a x)],
        do: assert({403, _, _} = run(port, words))
  end

  test "the figures can hold a history's tag, which is any unsigned 64-bit number" do
    assert FerricStore.REST.JSON.encode([-1, 2 ** 64 - 1]) == "[-1,18446744073709551615]"
  end

  defp change(port, route, commands, headers \\ []) do
    body = FerricStore.REST.JSON.encode(commands, true)
    headers = [{"x-ferricstore-dashboard", "1"} | headers]
    request(port, :post, "/dashboard/#{route}", body, headers)
  end

  test "the console and edits obey the user's ACL" do
    store = start_store(data_dir: :memory, password: "secret")
    port = start_http(store, dashboard: true)
    FerricStore.command(store, ~w(ACL SETUSER ops on >word %R~* ~ops:* +@all))
    FerricStore.set("theirs", "1", store: store)
    ops = bearer("ops:word")

    assert {200, ~S([{"result":1}]), _} = change(port, :console, [~w(INCR ops:n)], ops)

    assert {200, ~S([{"error":"NOPERM) <> _, _} = change(port, :console, [~w(DEL theirs)], ops)
    assert {403, _, _} = change(port, :edit, [~w(theirs 1), ~w(GET theirs), ~w(DEL theirs)], ops)
    assert {401, _, _} = change(port, :console, [~w(DEL theirs)])
    assert FerricStore.get("theirs", store: store) == "1"
  end

  test "an edit does not overwrite a value that changed after it was loaded" do
    store = start_store(data_dir: :memory)
    port = start_http(store, dashboard: true)
    FerricStore.set("key", "newer", store: store)

    assert {409, _, _} = change(port, :edit, [~w(key older), ~w(GET key), ~w(SET key mine)])
    assert FerricStore.get("key", store: store) == "newer"
    assert {200, _, _} = change(port, :edit, [~w(key newer), ~w(GET key), ~w(SET key mine)])
    assert FerricStore.get("key", store: store) == "mine"
  end

  test "a request that a page of another origin could send changes nothing" do
    store = start_store(data_dir: :memory)
    port = start_http(store, dashboard: true)
    body = FerricStore.REST.JSON.encode([~w(SET key value)], true)

    assert {403, _, _} = request(port, :post, "/dashboard/console", body)
    assert FerricStore.get("key", store: store) == nil
  end

  test "without a password it is at localhost only, also when protected mode is off" do
    port = start_http(start_store(data_dir: :memory, protected_mode: false), dashboard: true)
    assert {200, _, _} = run(port, ["TYPE", "a"])

    assert {403, _, _} =
             run(port, ["TYPE", "a"], [{"host", "pages.example"} | bearer("default:any")])
  end

  test "by itself it opens no way to the data that there was not" do
    for {variables, shown?} <- [
          {[], true},
          {[HEALTH_BIND: "127.0.0.1"], true},
          {[BIND: "127.0.0.1", HEALTH_BIND: "0.0.0.0"], false},
          {[PORT: "0", UNIX_SOCKET: "/tmp/socket"], false},
          {[PORT: "0", UNIX_SOCKET: "/tmp/socket", DASHBOARD: "yes"], true},
          {[DASHBOARD: "false"], false}
        ] do
      {:ok, settings} =
        variables
        |> Map.new(fn {name, value} -> {"FERRICSTORE_#{name}", value} end)
        |> Environment.parse()

      assert settings[:http][:dashboard] == shown?, inspect(variables)
    end
  end
end
