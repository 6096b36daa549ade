defmodule FerricStore.Native.LibraryTest do
  # It occupies the VM's dirty CPU schedulers.
  use ExUnit.Case, async: false
  import FerricStore.Test.Stores
  alias FerricStore.{Native, Store}

  @peer %{peer: "test", local: "test", transport: :tcp, loopback: true}

  test "a queued dirty call keeps a handle whose persistent term is erased" do
    store = start_store()
    busy_store = start_store()
    script = occupy_dirty_schedulers(busy_store)

    # The unused session ends when the VM has released the term.
    await(Task.async(fn -> store_sessions(Store.handle(store)) end))
    assert connected(store) == 2
    test = self()

    caller =
      spawn_link(fn ->
        {session, _unused} = :persistent_term.get(__MODULE__)
        send(test, {:result, Native.call_dirty(session, ["PING"])})
      end)

    wait_until(fn -> in_dirty_call?(caller) end)
    :persistent_term.erase(__MODULE__)
    wait_until(fn -> connected(store) < 2 end)
    assert connected(store) == 1

    wait_until(fn -> FerricStore.command(busy_store, ["SCRIPT", "KILL"]) == :ok end)
    await(script)
    assert_receive {:result, {"PONG", 0, :read}}
  end

  defp store_sessions(handle) do
    {:ok, session} = Native.session(handle, @peer)
    {:ok, unused} = Native.session(handle, @peer)
    :persistent_term.put(__MODULE__, {session, unused})
  end

  defp occupy_dirty_schedulers(store) do
    online = :erlang.system_flag(:dirty_cpu_schedulers_online, 1)
    on_exit(fn -> :erlang.system_flag(:dirty_cpu_schedulers_online, online) end)
    {:ok, session} = Native.session(Store.handle(store), @peer)
    script = Task.async(fn -> Native.call_dirty(session, ["EVAL", "while true do end", "0"]) end)
    wait_until(fn -> in_dirty_call?(script.pid) end)
    script
  end

  defp in_dirty_call?(pid) do
    Process.info(pid, :current_function) ==
      {:current_function, {:ferricstore_nif, :call_dirty, 2}}
  end
end
