defmodule FerricStore.Native.MonitorsTest do
  # `Process.info(pid, :monitored_by)` returns references to the native resources that monitor a
  # process, even to one that is being freed, and that ends the VM.
  use ExUnit.Case, async: true
  import FerricStore.Test.Stores
  alias FerricStore.{Native, Store}

  @peer %{peer: "test", local: "test", transport: :embedded, loopback: true}

  defp resources(pid) do
    {:monitored_by, monitors} = Process.info(pid, :monitored_by)
    Enum.filter(monitors, &is_reference/1)
  end

  test "one resource that is never freed monitors all callers, stores and listeners" do
    store = start_store(data_dir: :memory)
    handle = Store.handle(store)
    assert [watcher] = resources(Store.whereis(store))

    for n <- 1..10 do
      FerricStore.lock("lock", fn -> :done end, store: store)
      FerricStore.fetch("page:#{n}", 1, fn -> n end, store: store)
      {:ok, _never_closed} = Native.session(handle, @peer)
    end

    {:ok, network} = Native.network(handle)
    assert resources(self()) == [watcher]
    Native.network_stop(network, 0)
    assert Native.close(handle) == :ok
    assert resources(self()) == [watcher]
  end

  test "all sessions of a process end with it, also after it has closed one" do
    handle = Store.handle(start_store(data_dir: :memory))

    sessions =
      await(
        Task.async(fn ->
          [closed | open] = for _ <- 1..3, do: elem(Native.session(handle, @peer), 1)
          Native.session_close(closed)
          open
        end)
      )

    for session <- sessions, do: wait_until(fn -> ended?(session) end)
  end

  defp ended?(session), do: match?({_error, 0, :close}, Native.call(session, ["PING"]))
end
