defmodule FerricStore.Adapters.Limiter do
  @moduledoc false
  # The algorithms of `FerricStore.HammerBackend`. Each function takes the current Unix time in
  # microseconds. Expiry only reclaims space: no result depends on when the store removes a key.

  alias FerricStore.Adapters.Commands
  alias FerricStore.Embedded.TermKey

  @type t :: %{name: module(), target: keyword()}
  @type bucket :: :token_bucket | :leaky_bucket
  @type decision :: {:allow, integer()} | {:deny, non_neg_integer()}

  # How long a window's key outlives it, in milliseconds. A hit that reaches the store just after
  # its window has ended must still find the earlier hits.
  @linger 1_000

  # A leaky bucket changes once a second. A token bucket keeps the time of its last token, so that
  # fractions of the next one add up. Earlier releases read and write only the field `second`.
  @bucket """
  local now, rate = tonumber(ARGV[2]), tonumber(ARGV[3])
  local capacity, cost = tonumber(ARGV[4]), tonumber(ARGV[5])
  local stored = redis.call('HMGET', KEYS[1], 'level', 'second', 'millisecond')
  local level = tonumber(stored[1])
  local last = level and math.max(stored[2] * 1000, tonumber(stored[3]) or 0) or now
  local missing, wait
  if ARGV[1] == 'token_bucket' then
    local refilled = math.floor(math.max(now - last, 0) * rate / 1000)
    level = math.min(capacity, (level or capacity) + refilled)
    missing = cost - level
    wait = math.max(math.ceil(last - now), 0) + math.ceil(missing * 1000 / rate)
    if refilled > 0 then last = level == capacity and now or last + refilled * 1000 / rate end
    if missing <= 0 then level = level - cost end
  else
    local second = math.floor(math.max(now, last) / 1000)
    level = math.max(0, (level or 0) - math.floor((second - math.floor(last / 1000)) * rate))
    missing = level + cost - capacity
    wait = (second + math.ceil(missing / rate)) * 1000 - now
    last = second * 1000
    if missing <= 0 then level = level + cost end
  end
  if missing <= 0 or not stored[1] then
    redis.call('HSET', KEYS[1], 'level', string.format('%.0f', level),
      'second', math.floor(last / 1000), 'millisecond', string.format('%.17g', last))
    redis.call('PEXPIRE', KEYS[1], ARGV[6])
  end
  if missing <= 0 then return {1, level} end
  return {0, rate > 0 and wait or 1000}
  """

  defguardp is_scale(scale) when is_integer(scale) and scale > 0

  @spec fixed_hit(t(), integer(), term(), pos_integer(), number(), integer()) :: decision()
  def fixed_hit(limiter, now, key, scale, limit, increment) when is_number(limit) do
    case fixed_inc(limiter, now, key, scale, increment) do
      count when count <= limit -> {:allow, count}
      _above -> {:deny, window_end(now, scale) - div(now, 1000)}
    end
  end

  @spec fixed_inc(t(), integer(), term(), pos_integer(), integer()) :: integer()
  def fixed_inc(limiter, now, key, scale, increment) when is_scale(scale) do
    Commands.outside_transaction!("a rate limiter")
    name = window(limiter, now, key, scale)
    expire = ["PEXPIREAT", name, window_end(now, scale) + @linger]
    [count, _expires] = Commands.atomic!([["INCRBY", name, increment], expire], limiter.target)
    count + count(limiter, legacy_window(limiter, now, key, scale))
  end

  @spec fixed_set(t(), integer(), term(), pos_integer(), integer()) :: integer()
  def fixed_set(limiter, now, key, scale, count) when is_scale(scale) and is_integer(count) do
    if legacy = legacy_window(limiter, now, key, scale),
      do: FerricStore.del!(legacy, limiter.target)

    options = [pxat: window_end(now, scale) + @linger] ++ limiter.target
    FerricStore.set!(window(limiter, now, key, scale), count, options)
    count
  end

  @spec fixed_get(t(), integer(), term(), pos_integer()) :: integer()
  def fixed_get(limiter, now, key, scale) when is_scale(scale) do
    count(limiter, window(limiter, now, key, scale)) +
      count(limiter, legacy_window(limiter, now, key, scale))
  end

  @spec fixed_expires_at(t(), integer(), term(), pos_integer()) :: non_neg_integer()
  def fixed_expires_at(limiter, now, key, scale) when is_scale(scale) do
    if FerricStore.exists!(window(limiter, now, key, scale), limiter.target) > 0 or
         legacy_window(limiter, now, key, scale) != nil,
       do: window_end(now, scale),
       else: 0
  end

  @doc "Keeps one member per allowed hit, scored by when it leaves the window."
  @spec sliding_hit(t(), integer(), term(), pos_integer(), number()) :: decision()
  def sliding_hit(limiter, now, key, scale, limit) when is_scale(scale) and is_number(limit) do
    Commands.outside_transaction!("a rate limiter")
    name = name(limiter, :sliding_window, key)

    # Callers that keep retrying must add nothing, or their own hits would keep the window full.
    if sliding_get(limiter, now, key) + 1 > limit do
      oldest = ["ZRANGE", name, "(#{now}", "+inf", "BYSCORE", "LIMIT", 0, 1]
      {:deny, oldest |> FerricStore.command!(limiter.target) |> sliding_wait(now)}
    else
      add_sliding_hit(limiter, now, name, scale, limit)
    end
  end

  defp add_sliding_hit(limiter, now, name, scale, limit) do
    leaves = now + scale * 1000
    expires = div(leaves, 1000) + @linger
    hit = <<leaves::64>> <> :crypto.strong_rand_bytes(8)

    commands = [
      ["ZREMRANGEBYSCORE", name, "-inf", now],
      ["ZADD", name, leaves, hit],
      ["PEXPIREAT", name, expires, "NX"],
      ["PEXPIREAT", name, expires, "GT"],
      ["ZCARD", name],
      ["ZRANGE", name, 0, 1]
    ]

    case commands |> Commands.atomic!(limiter.target) |> Enum.take(-2) do
      [count, _oldest] when count <= limit ->
        {:allow, count}

      [_above, oldest] ->
        # Another caller has taken the last place meanwhile.
        FerricStore.command!(["ZREM", name, hit], limiter.target)
        {:deny, sliding_wait(oldest -- [hit], now)}
    end
  end

  @spec sliding_get(t(), integer(), term()) :: non_neg_integer()
  def sliding_get(limiter, now, key) do
    name = name(limiter, :sliding_window, key)
    FerricStore.command!(["ZCOUNT", name, "(#{now}", "+inf"], limiter.target)
  end

  @doc "The bucket is deleted `ttl` milliseconds after its last change."
  @spec bucket_hit(t(), integer(), bucket(), term(), {number(), integer(), integer()}, integer()) ::
          decision()
  def bucket_hit(limiter, now, kind, key, {rate, capacity, cost}, ttl)
      when is_number(rate) and is_integer(capacity) and is_integer(cost) do
    Commands.outside_transaction!("a rate limiter")
    arguments = [kind, div(now, 1000), rate, capacity, cost, ttl]

    case FerricStore.eval(@bucket, [name(limiter, kind, key)], arguments, limiter.target) do
      [1, level] -> {:allow, level}
      [0, wait] -> {:deny, wait}
      {:error, message} -> raise FerricStore.Error, explain(message, kind)
    end
  end

  @doc "Returns the level after the last allowed hit."
  @spec bucket_get(t(), bucket(), term()) :: integer()
  def bucket_get(limiter, kind, key),
    do:
      String.to_integer(
        FerricStore.hget!(name(limiter, kind, key), "level", limiter.target) || "0"
      )

  defp explain(message, kind) do
    if FerricStore.Error.Table.name(message) == :scripting_off,
      do: "ERR the #{inspect(kind)} algorithm needs a store with scripting: true",
      else: message
  end

  defp sliding_wait([<<leaves::64, _id::binary>> | _later], now), do: round((leaves - now) / 1000)
  defp sliding_wait([], _now), do: 1

  defp count(_limiter, nil), do: 0
  defp count(limiter, name), do: String.to_integer(FerricStore.get!(name, limiter.target) || "0")

  defp window(limiter, now, key, scale),
    do: name(limiter, "#{scale}:#{div(now, scale * 1000)}", key)

  defp window_end(now, scale), do: (div(now, scale * 1000) + 1) * scale

  # Earlier releases counted a term under its inspected text, which can differ between Elixir
  # versions and can equal a string key. Their counters are those that do not linger.
  defp legacy_window(_limiter, _now, key, _scale) when is_binary(key), do: nil

  defp legacy_window(limiter, now, key, scale) do
    name = window(limiter, now, inspect(key, limit: :infinity), scale)
    if FerricStore.pexpiretime!(name, limiter.target) == window_end(now, scale), do: name
  end

  defp name(limiter, scope, key) when is_binary(key),
    do: "hammer:#{inspect(limiter.name)}:#{scope}:#{key}"

  defp name(limiter, scope, key),
    do: "hammer:#{inspect(limiter.name)}:term:#{scope}:#{TermKey.encode(key)}"
end
