defmodule FerricStore.Embedded.Locks do
  @moduledoc """
  The implementation of `FerricStore.lock/3`.

  A lock is a key with a TTL and a value that is unique to its holder, which is also how Redis
  clients lock. Only the monitoring is local: each holder has a guard process, which deletes the key
  when the holder is done or dies. Guards belong to no application, so they outlive the holder's,
  and a store waits for them before it closes.
  """

  alias FerricStore.Embedded.{Deadline, LockQueue, Optimistic, Scope, Session, Tables}
  alias FerricStore.{Error, Store, Telemetry}

  @type error :: {:error, String.t()}

  @typedoc "A lock that the calling process holds."
  @type t :: %{guard: pid(), value: binary()}

  # A sorted set whose one score is the database's last fencing token.
  @counter "ferricstore:fencing-token"

  # Milliseconds between a guard's attempts to reach a store that is unavailable.
  @pause 50

  @doc "Releases the locks on a store that is about to close, unless their holders may go on."
  @spec release_abandoned(Store.name()) :: :ok
  def release_abandoned(store) do
    for({guard, ^store} <- :ets.tab2list(__MODULE__), do: ask(guard, :closing))
    |> Enum.each(&Session.await(&1, :infinity))
  end

  defp ask(guard, request) do
    reference = :erlang.monitor(:process, guard, alias: :demonitor)
    send(guard, {request, reference})
    reference
  end

  @doc """
  Takes a lock for `ttl` milliseconds, waiting for at most `wait`. The value of a `:fenced` lock is
  its fencing token. A `:renewed` lock lasts as long as its holder, and expires only when that
  one's node is lost.
  """
  @spec acquire(Scope.site(), binary(), :fenced | :plain | :renewed, integer(), timeout()) ::
          {:ok, t()} | error()
  def acquire(site, key, kind, ttl, wait) do
    LockQueue.wait(site, key, wait, fn -> try_once(site, key, kind, ttl) end) ||
      {:error, "LOCKED somebody else has the lock"}
  end

  @doc "Releases a lock. If the store is unavailable, its guard keeps trying in the background."
  @spec release(t()) :: :ok
  def release(%{guard: guard}) do
    timeout = Deadline.limit(:infinity)
    reference = :erlang.monitor(:process, guard, alias: :demonitor)
    send(guard, {:release, reference})
    Session.await(reference, timeout)
    :ok
  end

  @doc "Runs `command` if the lock still has this value, and returns whether it had."
  @spec if_held(Scope.site(), binary(), binary(), Optimistic.command()) :: boolean() | error()
  def if_held(site, key, value, command) do
    Optimistic.update(site, ["GET", key], fn
      ^value -> {true, [command]}
      _other -> {false, []}
    end)
  end

  # The token is drawn while the key is watched, so tokens are in the order of their holders.
  defp try_once(site, key, kind, ttl) do
    claim = fn place ->
      with 0 <- Session.reply(place, ["EXISTS", key]),
           {:ok, value} <- value(site, place, kind),
           do: take(site, place, key, value, {kind, ttl})
    end

    # The first look spares waiters a session for each attempt.
    outcome =
      with 0 <- Scope.run(site, ["EXISTS", key]), do: Optimistic.watching(site, key, claim)

    # A failover ends the watch, or hides what became of the write, although the lock may be free.
    interrupted? = site.parts.clustered and (outcome == nil or Error.unknown_outcome?(outcome))

    if interrupted? and not Deadline.passed?(),
      do: try_once(site, key, kind, ttl),
      else: with(1 <- outcome, do: nil)
  end

  # The guard starts first: the holder may be killed while it waits for the disk.
  defp take(site, place, key, value, {_kind, ttl} = lease) do
    holder = self()
    lock = %{guard: spawn(fn -> guard(holder, site, key, value, lease) end), value: value}
    Tables.detach(lock.guard)
    :ets.insert(__MODULE__, {lock.guard, site.store})
    set = ["SET", key, value, "PX", Integer.to_string(ttl)]

    # Even in a pipeline, the holder may act only once the lock is durable.
    commit = fn -> with [reply] <- Optimistic.commit(place, [set], &durably/2), do: reply end

    case Telemetry.command(site, set, commit) do
      :ok ->
        {:ok, lock}

      nil ->
        send(lock.guard, :cancel)
        nil

      # After a timeout, the write may still take effect.
      error ->
        release(lock)
        error
    end
  end

  # The deadline may end this wait, because the guard undoes the write.
  defp durably(place, command) do
    {reply, position} = Session.undoable(fn -> Session.call(place, command) end)

    with :ok <- if(position == 0, do: :ok, else: Session.await_durable(place, position)),
         do: reply
  end

  defp value(_site, _place, kind) when kind in [:plain, :renewed],
    do: {:ok, Base.encode64(:crypto.strong_rand_bytes(18))}

  # The counter never falls behind the store's clock in microseconds, so tokens keep growing even if
  # it is flushed, evicted, or lost in a crash with `durability: :async`.
  defp value(site, place, :fenced) do
    # With several groups, the counter may be in another log than the lock. It then needs a commit
    # of its own, and a session that does not watch the lock's group.
    if Scope.sharded?(site) do
      with {:ok, other} <- Scope.place(site, :shared),
           do: draw_token(other, &{Session.reply(&1, &2), 0})
    else
      draw_token(place, &Session.call/2)
    end
  end

  defp draw_token(place, call) do
    with [seconds, microseconds] <- Session.reply(place, ["TIME"]),
         time = seconds <> String.pad_leading(microseconds, 6, "0"),
         {added, _} when is_integer(added) <-
           call.(place, ["ZADD", @counter, "GT", time, "last"]),
         {token, _} when is_float(token) <-
           call.(place, ["ZINCRBY", @counter, "1", "last"]) do
      {:ok, Integer.to_string(trunc(token))}
    else
      {{:error, _message} = error, _position} -> error
      {:error, _message} = error -> error
    end
  end

  defp guard(holder, site, key, value, {kind, ttl}) do
    delete = fn -> change(site, key, value, ["DEL", key]) end
    renew = fn -> change(site, key, value, ["PEXPIRE", key, Integer.to_string(ttl)]) end
    interval = if kind == :renewed, do: div(ttl, 5), else: :infinity

    Process.monitor(holder)
    gone? = hold(fn -> abandoned?(holder, site) end, delete, renew, interval)

    # The store may be restarting. After one more TTL, the lock is left to expire.
    unless gone?, do: keep_deleting(delete, now() + ttl)
  after
    :ets.delete(__MODULE__, self())
  end

  defp keep_deleting(delete, until) do
    gone? = delete.()
    answer_closing()

    unless gone? or now() >= until do
      Process.sleep(@pause)
      keep_deleting(delete, until)
    end
  end

  defp answer_closing do
    receive do
      {:closing, reference} -> send(reference, {reference, :done})
    after
      0 -> :ok
    end
  end

  # A holder that runs until the VM halts has no successor before then, except on another node.
  defp abandoned?(holder, site) do
    not Process.alive?(holder) or
      (not site.parts.clustered and match?({:stopping, _}, :init.get_status()))
  end

  # Returns whether the lock is known to be gone.
  defp hold(abandoned?, delete, renew, interval) do
    receive do
      :cancel ->
        true

      {:release, reference} ->
        tap(delete.(), fn _ -> send(reference, {reference, :done}) end)

      {:DOWN, _monitor, :process, _holder, _reason} ->
        delete.()

      {:closing, reference} ->
        gone? = abandoned?.() and delete.()
        send(reference, {reference, :done})
        gone? or hold(abandoned?, delete, renew, interval)
    after
      interval ->
        renew.()
        hold(abandoned?, delete, renew, interval)
    end
  end

  defp change(site, key, value, command) do
    case Store.entry_or_nil(site.store) do
      {handle, _owner, parts} ->
        site = %{site | handle: handle, parts: parts}
        is_boolean(if_held(site, key, value, command))

      nil ->
        false
    end
  end

  defp now, do: System.monotonic_time(:millisecond)
end
