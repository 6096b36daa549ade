defmodule FerricStore.Embedded.Coordination do
  @moduledoc """
  Locks, rate limits and compare-and-swap, shared by this application's processes and the store's
  Redis clients. They also work with `scripting: false`.
  """

  use FerricStore.Embedded.Family, group: "Locks and limits"
  alias FerricStore.{Embedded, Interval}
  alias FerricStore.Embedded.{Argument, Deadline, Locks, Optimistic, Scope}
  alias FerricStore.Error.Table

  @type key :: Argument.key()
  @type error :: Embedded.error()

  # Milliseconds.
  @lock_defaults [ttl: 30_000, wait: 5_000]

  @replace """
  if redis.call('GET', KEYS[1]) ~= ARGV[1] then return 0 end
  redis.call('SET', KEYS[1], ARGV[2], 'KEEPTTL')
  return 1
  """

  # The key holds the time at which all permits would be available again, in microseconds, and each
  # use adds the time of one. A float cannot hold that time with its fraction, so the calculation
  # uses `debt`, its distance from now.
  @limit """
  local now = redis.call('TIME')
  now = now[1] * 1000000 + now[2]
  local whole, fraction = string.match(redis.call('GET', KEYS[1]) or '0', '^(%-?%d+)(%.?%d*)$')
  if not whole then return redis.error_reply('ERR the value is not a rate limit') end
  local step = ARGV[2] * 1000 / ARGV[1]
  local debt = math.max(whole - now + tonumber('0' .. fraction), 0)
  local left = ARGV[1] - 1 - debt / step + 0.000001
  if left < 0 then return {0, math.ceil(-left * step / 1000)} end
  debt = debt + step
  local full = string.format('%.0f.%09d', now + math.floor(debt), math.floor(debt % 1 * 1e9))
  redis.call('SET', KEYS[1], full, 'PX', math.ceil(debt / 1000))
  return {1, math.floor(left)}
  """

  @doc """
  Runs `fun` while holding the lock `key`, and returns `{:ok, result}`.

      iex> FerricStore.lock("invoice:7", fn -> :sent end)
      {:ok, :sent}

  The lock is released when `fun` returns or raises, or when the process dies. `:ttl` is when it
  expires even if its holder is still running (default 30,000 ms); see `extend_lock/4`. `:wait` is
  how long to wait for it: milliseconds (default 5,000) or `:infinity`. If the lock does not become
  free in time:

      iex> FerricStore.set("invoice:8", "somebody")
      iex> FerricStore.lock("invoice:8", fn -> :sent end, wait: 0)
      {:error, "LOCKED somebody else has the lock"}

  If `fun` takes an argument, it gets a fencing token: an integer that is greater than that of every
  earlier holder. Send it with each write to another system, which can then reject a holder whose
  lock has expired. The last token is kept in the key `ferricstore:fencing-token`.

      iex> {:ok, first} = FerricStore.lock("invoice:9", fn token -> token end)
      iex> FerricStore.lock("invoice:9", fn token -> token > first end)
      {:ok, true}

  Locks are not reentrant. A lock can enclose a transaction, but raises inside one. A lock is an
  ordinary key, so a `maxmemory-policy` other than `noeviction` can evict it while it is held.
  """
  @spec lock(key(), (() -> result) | (pos_integer() -> result), keyword()) ::
          {:ok, result} | error()
        when result: term()
  def lock(key, fun, options \\ []) when is_function(fun, 0) or is_function(fun, 1) do
    Scope.refuse_in_transaction!("lock")
    {target, own} = Argument.split(options)
    own = Keyword.validate!(own, @lock_defaults)
    {key, ttl} = {Argument.to_binary(key), positive!(Interval.to(own[:ttl], :millisecond), :ttl)}
    wait = with wait when is_integer(wait) <- own[:wait], do: max(wait, 0)
    wait = Deadline.validate!(wait, :wait)
    kind = if is_function(fun, 1), do: :fenced, else: :plain

    with {:ok, lock} <- Embedded.at(target, &Locks.acquire(&1, key, kind, ttl, wait)) do
      try do
        {:ok, if(kind == :fenced, do: fun.(String.to_integer(lock.value)), else: fun.())}
      after
        Deadline.within(target[:timeout] || :infinity, fn -> Locks.release(lock) end)
      end
    end
  end

  @doc """
  Makes a lock expire `ttl` milliseconds from now. Any process that has the holder's fencing token
  can do this. Returns `false` if that holder has lost the lock.

      iex> FerricStore.lock("report", fn token -> FerricStore.extend_lock("report", token, 60_000) end)
      {:ok, true}
      iex> FerricStore.extend_lock("report", 1, 60_000)
      false
  """
  @spec extend_lock(key(), pos_integer(), pos_integer() | Interval.t(), Embedded.target()) ::
          boolean() | error()
  def extend_lock(key, token, ttl, options \\ []) do
    ttl = positive!(Interval.to(ttl, :millisecond), :ttl)
    [key, token, ttl] = Embedded.binaries([key, token, ttl])
    Embedded.at(options, &Locks.if_held(&1, key, token, ["PEXPIRE", key, ttl]))
  end

  @doc """
  Takes one of `limit` permits, which are replenished evenly over `window` milliseconds. Returns
  `{:ok, remaining}`, or `{:wait, milliseconds}` until the next permit.

      iex> for _ <- 1..2, do: FerricStore.rate_limit("login:ada", 2, 60_000)
      [{:ok, 1}, {:ok, 0}]
      iex> {:wait, milliseconds} = FerricStore.rate_limit("login:ada", 2, 60_000)
      iex> milliseconds in 1..30_000
      true
  """
  @spec rate_limit(key(), pos_integer(), pos_integer() | Interval.t(), Embedded.target()) ::
          {:ok, non_neg_integer()} | {:wait, pos_integer()} | error()
  def rate_limit(key, limit, window, options \\ []) do
    {key, window} = {Argument.to_binary(key), Interval.to(window, :millisecond)}
    arguments = [positive!(limit, :limit, &is_number/1), positive!(window, :window, &is_number/1)]

    Embedded.at(options, fn site ->
      case script(site, @limit, key, arguments) do
        [1, left] ->
          {:ok, left}

        [0, milliseconds] ->
          {:wait, milliseconds}

        :unavailable ->
          Optimistic.update(site, ["GET", key], &permit(site, key, &1, limit, window))

        error ->
          error
      end
    end)
  end

  # The same calculation as in the script, on the same value.
  defp permit(site, key, stored, limit, window) do
    with [seconds, microseconds] <- Scope.run(site, ["TIME"]),
         {whole, fraction} <- Integer.parse(stored || "0"),
         {fraction, ""} when fraction < 1 <- Float.parse("0" <> fraction) do
      now = String.to_integer(seconds) * 1_000_000 + String.to_integer(microseconds)
      step = window * 1000 / limit
      debt = max(whole - now + fraction, 0)
      left = limit - 1 - debt / step + 0.000001

      if left < 0 do
        {{:wait, ceil(-left * step / 1000)}, []}
      else
        debt = debt + step
        digits = String.pad_leading("#{floor((debt - floor(debt)) * 1.0e9)}", 9, "0")
        set = ["SET", key, "#{now + floor(debt)}.#{digits}", "PX", ceil(debt / 1000)]
        {{:ok, floor(left)}, [Embedded.binaries(set)]}
      end
    else
      {:error, _message} = error -> {error, []}
      _other -> {{:error, "ERR the value is not a rate limit"}, []}
    end
  end

  @doc """
  Replaces a value if it equals the expected one, and returns whether it did. Expecting `nil` means
  that the key must not exist. The TTL is preserved. For terms, use `FerricStore.Term.cas/4`.

      iex> FerricStore.set("state", "new")
      iex> FerricStore.cas("state", "new", "paid")
      true
      iex> FerricStore.cas("state", "new", "sent")
      false
      iex> FerricStore.cas("other", nil, "first")
      true
  """
  @spec cas(key(), Argument.t() | nil, Argument.t(), Embedded.target()) :: boolean() | error()
  def cas(key, expected, new, options \\ []) do
    [key, new] = Embedded.binaries([key, new])

    Embedded.at(
      options,
      &swap(&1, key, if(expected != nil, do: Argument.to_binary(expected)), new)
    )
  end

  defp swap(site, key, nil, new) do
    if Scope.transaction?(site),
      do: replace(site, ["EXISTS", key], 0, new),
      else: site |> Scope.run(["SETNX", key, new]) |> Embedded.truth()
  end

  defp swap(site, key, expected, new) do
    case script(site, @replace, key, [expected, new]) do
      :unavailable -> replace(site, ["GET", key], expected, new)
      reply -> Embedded.truth(reply)
    end
  end

  defp replace(site, [_name, key] = read, expected, new) do
    Optimistic.update(site, read, fn
      ^expected -> {true, [["SET", key, new, "KEEPTTL"]]}
      _other -> {false, []}
    end)
  end

  # A script never has to retry, so it is preferred. A transaction would queue it, however, and its
  # result is needed at once.
  defp script(site, source, key, arguments) do
    command = Embedded.binaries(["EVAL", source, 1, key | arguments])

    case if(Scope.transaction?(site), do: :unavailable, else: Scope.run(site, command)) do
      {:error, "ERR unknown command" <> _} -> :unavailable
      reply -> if Table.name(reply) == :scripting_off, do: :unavailable, else: reply
    end
  end

  defp positive!(value, name, type? \\ &is_integer/1) do
    if type?.(value) and value > 0,
      do: value,
      else: raise(ArgumentError, "#{name} must be a positive integer, got: #{inspect(value)}")
  end
end
