defmodule FerricStore.Embedded.MessagesTest do
  use ExUnit.Case, async: true
  import FerricStore.Test.Stores
  alias FerricStore.{Server, Store}
  alias FerricStore.Test.Client

  test "messages come from this application and from clients, in order, and to them" do
    store = start_store(data_dir: :memory)
    server = start_server(store)
    assert FerricStore.subscribe(["a", "b"], store: store) == :ok
    client = Client.connect(Server.port(server))
    for n <- 1..500, do: assert(FerricStore.publish("a", n, store: store) == 1)
    Client.assert_reply(client, ["PUBLISH", "b", "from outside"], ":1\r\n")
    for n <- 1..500, text = "#{n}", do: assert_receive({:ferric_message, "a", ^text})
    assert_receive {:ferric_message, "b", "from outside"}
    assert FerricStore.unsubscribe(store: store) == :ok
    assert FerricStore.publish("a", 1, store: store) == 0
    :ok = FerricStore.subscribe("marker", store: store)
    assert FerricStore.publish("marker", "", store: store) == 1
    assert_receive {:ferric_message, "marker", ""}
    refute_received {:ferric_message, _, _}
  end

  test "a process leaves one channel or pattern and keeps the others, also after a restart" do
    store = start_store(data_dir: :memory)
    at = [store: store]
    :ok = FerricStore.subscribe(["a", "b"], at)
    :ok = FerricStore.psubscribe(["p*", "q*"], at)
    for pattern <- ["j*", "k*"], do: :ok = FerricStore.subscribe_keys(pattern, at)
    assert FerricStore.unsubscribe(["a", "never"], at) == :ok
    assert FerricStore.unsubscribe([], at) == :ok
    assert FerricStore.punsubscribe("p*", at) == :ok
    assert Enum.map(~w(a b p q), &FerricStore.publish(&1, "", at)) == [0, 1, 0, 1]

    :ok = stop_supervised(store)
    assert FerricStore.unsubscribe_keys("j*", at) == :ok
    start_store(name: store, data_dir: :memory)
    assert_receive :ferric_resubscribed
    assert Enum.map(~w(a b p q), &FerricStore.publish(&1, "", at)) == [0, 1, 0, 1]
    for key <- ["j", "k"], do: :ok = FerricStore.set(key, 1, at)
    assert_receive {:ferric_event, key, "set"}
    assert key == "k"
  end

  test "joining a channel takes no more work when the process has joined thousands" do
    store = start_store(data_dir: :memory)
    :ok = FerricStore.subscribe("first", store: store)
    subscriber = Process.get({FerricStore.Embedded.Subscriber, store})

    reductions = fn channels ->
      {:reductions, before} = Process.info(subscriber, :reductions)
      for channel <- channels, do: :ok = FerricStore.subscribe(channel, store: store)
      elem(Process.info(subscriber, :reductions), 1) - before
    end

    early = reductions.(1..1_000)
    reductions.(1_001..4_000)
    assert reductions.(4_001..5_000) < 2 * early
  end

  test "unsubscribing takes effect before the session is garbage collected" do
    store = start_store(data_dir: :memory)
    :ok = FerricStore.subscribe("a", store: store)
    forwarder = Process.get({FerricStore.Embedded.Subscriber, store})
    Process.put(:keeps_the_session_alive, :sys.get_state(forwarder))
    :ok = FerricStore.unsubscribe(store: store)
    assert FerricStore.publish("a", 1, store: store) == 0
  end

  test "who ends is subscribed no more" do
    store = start_store(data_dir: :memory)
    await(Task.async(fn -> FerricStore.subscribe("a", store: store) end))
    wait_until(fn -> FerricStore.publish("a", 1, store: store) == 0 end)
  end

  test "subscriptions are made again when the store's process was killed" do
    store = start_store(data_dir: :memory)
    :ok = FerricStore.subscribe("a", store: store)
    :ok = FerricStore.psubscribe("b*", store: store)
    Process.exit(Store.owner(store), :kill)
    assert_receive :ferric_resubscribed
    assert FerricStore.publish("a", 1, store: store) == 1
    assert FerricStore.publish("b1", 2, store: store) == 1
    assert_receive {:ferric_message, "a", "1"}
    assert_receive {:ferric_message, "b1", "2"}
  end

  test "key events resume after a restart" do
    store = start_store(data_dir: :memory)
    :ok = FerricStore.subscribe_keys("user:*", store: store)
    :ok = stop_supervised(store)
    start_store(name: store, data_dir: :memory)
    assert_receive :ferric_resubscribed
    :ok = FerricStore.set("user:1", "Ada", store: store)
    assert_receive {:ferric_event, "user:1", "set"}
  end

  test "a subscriber is told of an overflow and stays subscribed" do
    limit = {"client-output-buffer-limit", "pubsub 100kb 0 0"}
    store = start_store(data_dir: :memory, parameters: [limit])
    :ok = FerricStore.subscribe("news", store: store)

    for round <- ["first", "second"] do
      FerricStore.publish("news", :binary.copy("x", 200_000), store: store)
      assert FerricStore.subscribe("news", store: store) == :ok
      assert_receive :ferric_overflow
      assert_receive :ferric_resubscribed
      assert FerricStore.publish("news", round, store: store) == 1
      assert_receive {:ferric_message, "news", ^round}
    end

    FerricStore.publish("news", :binary.copy("x", 200_000), store: store)
    assert_receive :ferric_overflow
    assert_receive :ferric_resubscribed
    assert FerricStore.publish("news", "last", store: store) == 1
    assert_receive {:ferric_message, "news", "last"}
    refute_received _anything
  end

  test "subscribing to more loses no message that is on its way" do
    store = start_store(data_dir: :memory)
    :ok = FerricStore.subscribe("a", store: store)
    forwarder = Process.get({FerricStore.Embedded.Subscriber, store})

    # The request is handled after the message has arrived in the store, but before it is taken.
    :sys.suspend(forwarder)

    publisher =
      Task.async(fn ->
        wait_until(fn ->
          Process.info(forwarder, :message_queue_len) == {:message_queue_len, 1}
        end)

        FerricStore.publish("a", "pending", store: store)
        :sys.resume(forwarder)
      end)

    :ok = FerricStore.subscribe("b", store: store)
    await(publisher)
    assert_receive {:ferric_message, "a", "pending"}
  end

  test "a channel that only looks like a key event is an ordinary message" do
    store = start_store(data_dir: :memory)
    :ok = FerricStore.psubscribe(~c"*", store: store)
    FerricStore.publish("__keyspace@odd", "text", store: store)
    assert_receive {:ferric_message, "__keyspace@odd", "text"}
  end

  test "events of keys are told for one database" do
    store = start_store(data_dir: :memory)
    :ok = FerricStore.subscribe_keys("user:*", store: store, db: 2)
    :ok = FerricStore.set("user:1", "x", store: store)
    :ok = FerricStore.set("user:1", "x", store: store, db: 2, px: 20)
    assert_receive {:ferric_event, "user:1", "set"}
    assert_receive {:ferric_event, "user:1", "expire"}
    assert_receive {:ferric_event, "user:1", "expired"}
    refute_received {:ferric_event, _, _}
  end
end
