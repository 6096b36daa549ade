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

    {:ok, session} = Native.session(Store.handle(store), @peer)
    {:ok, other} = Native.session(Store.handle(store), @peer)
    :persistent_term.put(__MODULE__, session)

    caller = queue(fn -> Native.call_dirty(:persistent_term.get(__MODULE__), ["PING"]) end)
    unwrapped = queue(fn -> :ferricstore_nif.call_dirty(other, ["PING"]) end)

    # Before it frees an erased term, the VM searches the stacks but not the registers.
    assert on_stack?(caller, session)
    refute on_stack?(unwrapped, other)
    :persistent_term.erase(__MODULE__)

    wait_until(fn -> FerricStore.command(busy_store, ["SCRIPT", "KILL"]) == :ok end)
    await(script)
    assert_receive {^caller, {"PONG", 0, :read}}
    assert_receive {^unwrapped, {"PONG", 0, :read}}
  end

  defp queue(call) do
    test = self()
    caller = spawn_link(fn -> send(test, {self(), call.()}) end)
    wait_until(fn -> in_dirty_call?(caller) end)
    caller
  end

  defp on_stack?(pid, handle) do
    {:backtrace, text} = Process.info(pid, :backtrace)
    text =~ ~r/^y\(\d+\) +#{Regex.escape(to_string(:erlang.ref_to_list(handle)))}/m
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
