defmodule FerricStore.PhoenixPubSubTest do
  use ExUnit.Case, async: true
  import FerricStore.Test.Stores
  alias FerricStore.PhoenixPubSub

  setup %{test: name} do
    store = start_store(data_dir: :memory)
    adapter = Module.concat(name, Adapter)
    options = [name: name, adapter_name: adapter, history: 3, target: [store: store]]
    start_supervised!(PhoenixPubSub.child_spec(options))
    %{store: store, broadcast: &PhoenixPubSub.broadcast(adapter, "orders", &1, nil)}
  end

  test "replay returns the kept messages after a position", %{test: name, broadcast: broadcast} do
    start = PhoenixPubSub.last(name, "orders")
    for n <- 1..4, do: :ok = broadcast.(n)
    assert [{second, 2}, {_, 3}, {fourth, 4}] = PhoenixPubSub.replay(name, "orders", start)
    assert [{_, 3}, {_, 4}] = PhoenixPubSub.replay(name, "orders", second)
    assert PhoenixPubSub.last(name, "orders") == fourth
    assert PhoenixPubSub.replay(name, "other", start) == []
  end

  test "a broadcast returns an error while the store is down", context do
    stop_supervised!(context.store)
    assert {:error, "ERR the store has been stopped" <> _} = context.broadcast.(:lost)
  end

  test "a broadcast is refused in a transaction, which could repeat it", context do
    assert_raise ArgumentError, ~r/broadcast cannot be used inside/, fn ->
      FerricStore.transaction(fn -> context.broadcast.(1) end, store: context.store)
    end

    assert FerricStore.pipeline(fn -> context.broadcast.(2) end, store: context.store) == :ok
    assert [{_, 2}] = PhoenixPubSub.replay(context.test, "orders", "0-0")
  end
end
