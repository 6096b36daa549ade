defmodule AdapterCheck.PubSubTest do
  use ExUnit.Case, async: true
  alias FerricStore.PhoenixPubSub
  alias Phoenix.PubSub

  test "subscriptions and history outlast a restart of the store", %{test: name} do
    store = AdapterCheck.start_store(scripting: false)
    start_supervised!({PubSub, name: name, adapter: PhoenixPubSub, target: [store: store]})
    :ok = PubSub.subscribe(name, "orders")
    :ok = PubSub.broadcast(name, "orders", :before)

    AdapterCheck.restart_store(store, fn ->
      assert {:error, "ERR the store has been stopped" <> _} =
               PubSub.broadcast(name, "orders", :during)
    end)

    :ok = PubSub.broadcast(name, "orders", :after)
    assert_received :before
    refute_received :during
    assert_received :after
    assert [{_, :before}, {_, :after}] = PhoenixPubSub.replay(name, "orders", "0-0")
  end

  test "a burst larger than a store subscriber's buffer arrives in order", %{test: name} do
    FerricStore.Sandbox.checkout()
    start_supervised!({PubSub, name: name, adapter: PhoenixPubSub, history: 3})
    :ok = PubSub.subscribe(name, "orders")
    payload = :binary.copy("x", 100_000)
    for n <- 1..500, do: :ok = PubSub.broadcast(name, "orders", {:order, n, payload})

    assert for(_ <- 1..500, do: receive(do: ({:order, n, _} -> n))) == Enum.to_list(1..500)
    history = for {_id, {:order, n, _}} <- PhoenixPubSub.replay(name, "orders", "0-0"), do: n
    assert history == [498, 499, 500]
  end

  test "each sandbox has its own history", %{test: name} do
    start_supervised!({PubSub, name: name, adapter: PhoenixPubSub})
    FerricStore.Sandbox.checkout()
    :ok = PubSub.broadcast(name, "orders", :mine)
    assert [{_, :mine}] = PhoenixPubSub.replay(name, "orders", "0-0")
    FerricStore.Sandbox.checkin()
    assert PhoenixPubSub.replay(name, "orders", "0-0") == []
  end
end
