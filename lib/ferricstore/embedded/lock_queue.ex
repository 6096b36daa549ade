defmodule FerricStore.Embedded.LockQueue do
  @moduledoc """
  Lets the processes of a VM wait for a lock's key to disappear, one behind the other.

  Each waiter has a helper process, which monitors the helper before it. The first one tracks the
  key as a caching client does, so it also hears of other nodes and of Redis clients.
  """

  alias FerricStore.Embedded.{Deadline, Scope, Session}
  alias FerricStore.{Native, Store}

  # The first helper looks again after this time, in case a failover has lost its message.
  @longest_wait_ms 5_000

  # A first waiter that does not try for so long loses its place, because it blocks the others.
  @longest_try_ms 1_000

  # The pause between attempts while the key cannot be tracked.
  @pause_ms 50

  @doc """
  Calls `try` now, and again whenever the key may be gone, until it returns anything but `nil`. It is
  called a last time after `wait` milliseconds, or at the deadline.
  """
  @spec wait(Scope.site(), binary(), timeout(), (() -> result | nil)) :: result | nil
        when result: term()
  def wait(site, key, wait, try) do
    until = if wait != :infinity, do: now() + wait
    with nil <- try.(), do: queue(site, key, until, try)
  end

  defp queue(site, key, until, try) do
    if left(until) > 0 do
      waiter = self()
      entry = {{site.store, site.database, key}, System.unique_integer([:monotonic])}
      helper = spawn(fn -> help(waiter, entry, site, key) end)

      outcome =
        try do
          :ets.insert(__MODULE__, {entry, helper})
          follow(helper, until, try)
        after
          :ets.delete(__MODULE__, entry)
          Process.exit(helper, :kill)
        end

      case outcome do
        {:ok, result} -> result
        :untracked -> with nil <- pause(until, try), do: queue(site, key, until, try)
      end
    end
  end

  defp follow(helper, until, try) do
    timeout = left(until)
    reference = :erlang.monitor(:process, helper, alias: :demonitor)
    send(helper, {:wake, reference})

    case Session.await(reference, timeout) do
      :gone -> if result = try.(), do: {:ok, result}, else: follow(helper, until, try)
      :timeout -> {:ok, try.()}
      :ended -> :untracked
    end
  end

  defp pause(until, try) do
    Process.sleep(min(@pause_ms, left(until)))
    try.()
  end

  defp help(waiter, entry, site, key) do
    Process.monitor(waiter)
    await_front(entry)
    Process.monitor(Store.owner_of(site.store, site.handle))
    place = Session.connect(site.store, site.handle, site.database)
    with {:ok, _position} <- Session.call(place, ~w(CLIENT TRACKING ON)), do: serve(place, key)
  after
    :ets.delete(__MODULE__, entry)
  end

  defp await_front({id, _number} = entry) do
    with {^id, _earlier} = before <- :ets.prev(__MODULE__, entry) do
      for {_entry, helper} <- :ets.lookup(__MODULE__, before) do
        monitor = Process.monitor(helper)

        receive do
          {:DOWN, ^monitor, :process, _helper, _reason} -> :ets.delete(__MODULE__, before)
          {:DOWN, _monitor, :process, _waiter, _reason} -> exit(:normal)
        end
      end

      await_front(entry)
    end
  end

  # Ends with the waiter or the store, or when the store returns an error.
  defp serve(place, key) do
    receive do
      {:wake, reference} ->
        with :gone <- await_gone(place, key) do
          send(reference, {reference, :gone})
          serve(place, key)
        end

      {:DOWN, _monitor, :process, _pid, _reason} ->
        :ended
    after
      @longest_try_ms -> :ended
    end
  end

  defp await_gone({_store, _database, _handle, session} = place, key) do
    Stream.repeatedly(fn -> Native.messages(session) end) |> Enum.find(&(&1 == []))

    case Session.call(place, ["PTTL", key]) do
      {-2, _position} -> :gone
      {{:error, _message} = error, _position} -> error
      {ttl, _position} -> with :ok <- await_change(ttl), do: await_gone(place, key)
    end
  end

  defp await_change(ttl) do
    timeout = if ttl == -1, do: @longest_wait_ms, else: min(ttl + 1, @longest_wait_ms)

    receive do
      :ferric_mail -> :ok
      {:DOWN, _monitor, :process, _pid, _reason} -> :ended
    after
      timeout -> :ok
    end
  end

  defp left(until), do: Deadline.limit(if until, do: max(until - now(), 0), else: :infinity)
  defp now, do: System.monotonic_time(:millisecond)
end
