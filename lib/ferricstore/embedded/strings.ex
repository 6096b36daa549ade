defmodule FerricStore.Embedded.Strings do
  @moduledoc """
  String commands. A string is a binary of up to 512 MB, and can be used as a number.

  Call these functions through `FerricStore`. Each accepts the options `:store` and `:db` and can
  return `{:error, message}`.
  """

  use FerricStore.Embedded.Family, group: "Strings"
  alias FerricStore.{Embedded, HotCache, Interval}
  alias FerricStore.Embedded.Argument

  @type key :: Argument.key()
  @type value :: Argument.t()
  @type error :: Embedded.error()
  @type options :: Embedded.target()

  @set_options [:ex, :px, :exat, :pxat, :keepttl, :nx, :xx, :get]
  @comparisons [:ifeq, :ifne, :ifdeq, :ifdne]

  @doc """
  Sets `key` to `value`, replacing any existing value.

  The options are:

    * `:ex`, `:px` - expire after this many seconds or milliseconds, or after a
      `FerricStore.Interval` such as `{5, :minute}`
    * `:exat`, `:pxat` - expire at this Unix time in seconds or milliseconds, or at a `DateTime`
    * `keepttl: true` - keep the current expiry
    * `nx: true`, `xx: true` - set only if the key does not exist, or only if it does
    * `:ifeq`, `:ifne` - set only if the current value equals this one, or only if it does not
    * `:ifdeq`, `:ifdne` - the same, by the value's `digest/2`
    * `get: true` - return the previous value instead of `:ok`

  Returns `nil` if a condition prevented the write.

      iex> FerricStore.set("name", "Ada")
      :ok
      iex> FerricStore.set("name", "Grace", nx: true)
      nil
      iex> FerricStore.set("name", "Grace", get: true, ex: 60)
      "Ada"
      iex> FerricStore.ttl("name") in 50..60
      true
      iex> FerricStore.set("name", "Edsger", ifeq: "Ada")
      nil
  """
  @spec set(key(), value(), keyword()) :: :ok | nil | binary() | error()
  def set(key, value, options \\ []) do
    {words, target} = options |> as_operands() |> Argument.options(@set_options ++ @comparisons)
    Embedded.execute(["SET", key, value | words], target)
  end

  @doc """
  Deletes `key` if a condition holds, and returns whether it did. Takes one of `:ifeq`, `:ifne`,
  `:ifdeq` and `:ifdne`, as in `set/3`.

      iex> FerricStore.set("owner", "me")
      iex> FerricStore.delex("owner", ifeq: "you")
      false
      iex> FerricStore.delex("owner", ifdeq: FerricStore.digest("owner"))
      true
  """
  @spec delex(key(), keyword()) :: boolean() | error()
  def delex(key, options \\ []) do
    {words, target} = options |> as_operands() |> Argument.options(@comparisons)
    ["DELEX", key | words] |> Embedded.execute(target) |> Embedded.truth()
  end

  @doc """
  Deletes `key` if it holds `value`, and returns whether it did.

      iex> FerricStore.set("owner", "me")
      iex> FerricStore.delifeq("owner", "me")
      true
  """
  @spec delifeq(key(), value(), options()) :: boolean() | error()
  def delifeq(key, value, options \\ []),
    do: ["DELIFEQ", key, value] |> Embedded.execute(options) |> Embedded.truth()

  @doc """
  Returns the 64-bit XXH3 hash of the value in hexadecimal, or `nil` if the key does not exist.

      iex> FerricStore.set("number", 123)
      iex> FerricStore.digest("number")
      "404a763b3f4c8c9a"
  """
  @spec digest(key(), options()) :: binary() | nil | error()
  def digest(key, options \\ []), do: Embedded.execute(["DIGEST", key], options)

  @doc """
  Sets `key` unless it exists. Returns whether it was set.

      iex> FerricStore.setnx("lock", "me")
      true
      iex> FerricStore.setnx("lock", "you")
      false
  """
  @spec setnx(key(), value(), options()) :: boolean() | error()
  def setnx(key, value, options \\ []),
    do: ["SETNX", key, value] |> Embedded.execute(options) |> Embedded.truth()

  @doc """
  Sets `key` with a TTL in seconds. Same as `set/3` with `:ex`.

      iex> FerricStore.setex("code", 30, "1234")
      :ok
  """
  @spec setex(key(), pos_integer() | Interval.t(), value(), options()) :: :ok | error()
  def setex(key, seconds, value, options \\ []),
    do: set_expiring("SETEX", key, seconds, value, options)

  @doc """
  Sets `key` with a TTL in milliseconds. Same as `set/3` with `:px`.

      iex> FerricStore.psetex("code", 30_000, "1234")
      :ok
  """
  @spec psetex(key(), pos_integer() | Interval.t(), value(), options()) :: :ok | error()
  def psetex(key, milliseconds, value, options \\ []),
    do: set_expiring("PSETEX", key, milliseconds, value, options)

  defp set_expiring(command, key, time, value, options) do
    {command, time} = Argument.expiry(command, time)
    Embedded.execute([command, key, time, value], options)
  end

  @doc """
  Returns the value of `key`, or `nil`.

      iex> FerricStore.get("nobody")
      nil
      iex> FerricStore.set("name", "Ada")
      iex> FerricStore.get("name")
      "Ada"

  With `cache: true`, the value is also cached in ETS, which speeds up repeated reads. The cache is
  never stale, whichever client changes the key. `hgetall/2` and `fetch/2` have the same option. A
  store can be configured to cache all keys with certain prefixes, in which case `cache: false`
  bypasses the cache. `FerricStore.HotCache.figures/1` reports hits and misses.

      iex> FerricStore.set("name", "Ada")
      iex> FerricStore.get("name", cache: true)
      "Ada"
  """
  @spec get(key(), keyword()) :: binary() | nil | error()
  def get(key, options \\ []), do: HotCache.read(:get, key, options)

  @doc """
  Returns the value of `key` and deletes it.

      iex> FerricStore.set("job", "42")
      iex> FerricStore.getdel("job")
      "42"
      iex> FerricStore.getdel("job")
      nil
  """
  @spec getdel(key(), options()) :: binary() | nil | error()
  def getdel(key, options \\ []), do: Embedded.execute(["GETDEL", key], options)

  @doc """
  Returns the value of `key` and changes its expiry. Takes `:ex`, `:px`, `:exat` or `:pxat` as in
  `set/3`, or `persist: true` to remove it.

      iex> FerricStore.set("session", "s1", ex: 10)
      iex> FerricStore.getex("session", ex: 600)
      "s1"
      iex> FerricStore.ttl("session") in 590..600
      true
  """
  @spec getex(key(), keyword()) :: binary() | nil | error()
  def getex(key, options \\ []) do
    {words, target} = Argument.options(options, [:ex, :px, :exat, :pxat, :persist])
    Embedded.execute(["GETEX", key | words], target)
  end

  @doc """
  Sets `key` and returns its previous value. Same as `set/3` with `get: true`.

      iex> FerricStore.getset("state", "on")
      nil
      iex> FerricStore.getset("state", "off")
      "on"
  """
  @spec getset(key(), value(), options()) :: binary() | nil | error()
  def getset(key, value, options \\ []), do: Embedded.execute(["GETSET", key, value], options)

  @doc """
  Returns the values of several keys in order, with `nil` for missing ones.

      iex> FerricStore.mset(%{"a" => 1, "b" => 2})
      iex> FerricStore.mget(["a", "missing", "b"])
      ["1", nil, "2"]
  """
  @spec mget([key()], options()) :: [binary() | nil] | error()
  def mget(keys, options \\ []), do: Embedded.execute_each(["MGET"], List.wrap(keys), [], options)

  @doc """
  Sets several keys atomically, from a map or a list of pairs.

      iex> FerricStore.mset([{"a", 1}, {"b", 2}])
      :ok
  """
  @spec mset(Enumerable.t({key(), value()}), options()) :: :ok | error()
  def mset(pairs, options \\ []),
    do: Embedded.execute_each(["MSET"], flatten(pairs), :ok, options)

  @doc """
  Same as `mset/2`, but only if none of the keys exist. Returns whether they were set.

      iex> FerricStore.msetnx(%{"x" => 1, "y" => 2})
      true
      iex> FerricStore.msetnx(%{"y" => 3, "z" => 4})
      false
      iex> FerricStore.get("z")
      nil
  """
  @spec msetnx(Enumerable.t({key(), value()}), options()) :: boolean() | error()
  def msetnx(pairs, options \\ []),
    do: ["MSETNX"] |> Embedded.execute_each(flatten(pairs), 1, options) |> Embedded.truth()

  @doc """
  Sets several keys atomically with one expiry, and returns whether it did. Takes the expiry options
  of `set/3`. `nx: true` requires that none of the keys exist, and `xx: true` that all do.

      iex> FerricStore.msetex(%{"x" => 1, "y" => 2}, ex: 60)
      true
      iex> FerricStore.msetex(%{"y" => 3, "z" => 4}, xx: true)
      false
  """
  @spec msetex(Enumerable.t({key(), value()}), keyword()) :: boolean() | error()
  def msetex(pairs, options \\ []) do
    {words, target} = Argument.options(options, @set_options -- [:get])

    case flatten(pairs) do
      [] ->
        true

      flat ->
        Embedded.execute(["MSETEX", div(length(flat), 2) | flat ++ words], target)
        |> Embedded.truth()
    end
  end

  @doc """
  Appends to the value of `key`, and returns its new length in bytes.

      iex> FerricStore.append("log", "one")
      3
      iex> FerricStore.append("log", ",two")
      7
  """
  @spec append(key(), value(), options()) :: non_neg_integer() | error()
  def append(key, value, options \\ []), do: Embedded.execute(["APPEND", key, value], options)

  @doc """
  Returns the length of the value in bytes, or 0 if the key does not exist.

      iex> FerricStore.set("name", "Zo\u00eb")
      iex> FerricStore.strlen("name")
      4
  """
  @spec strlen(key(), options()) :: non_neg_integer() | error()
  def strlen(key, options \\ []), do: Embedded.execute(["STRLEN", key], options)

  @doc """
  Returns the bytes from offset `first` to `last`, inclusive. Negative offsets count from the end:
  -1 is the last byte.

      iex> FerricStore.set("text", "This is a string")
      iex> FerricStore.getrange("text", 0, 3)
      "This"
      iex> FerricStore.getrange("text", -6, -1)
      "string"
  """
  @spec getrange(key(), integer(), integer(), options()) :: binary() | error()
  def getrange(key, first, last, options \\ []),
    do: Embedded.execute(["GETRANGE", key, first, last], options)

  @doc """
  Overwrites the value starting at byte `offset`, padding with zero bytes if needed. Returns the new
  length.

      iex> FerricStore.set("text", "Hello World")
      iex> FerricStore.setrange("text", 6, "Redis")
      11
      iex> FerricStore.get("text")
      "Hello Redis"
  """
  @spec setrange(key(), non_neg_integer(), value(), options()) :: non_neg_integer() | error()
  def setrange(key, offset, value, options \\ []),
    do: Embedded.execute(["SETRANGE", key, offset, value], options)

  @doc """
  Adds one to an integer, which is 0 if the key does not exist, and returns the result.

      iex> FerricStore.incr("visits")
      1
      iex> FerricStore.set("name", "Ada")
      iex> FerricStore.incr("name")
      {:error, "ERR value is not an integer or out of range"}
  """
  @spec incr(key(), options()) :: integer() | error()
  def incr(key, options \\ []), do: Embedded.execute(["INCR", key], options)

  @doc """
  Subtracts one from an integer and returns the result.

      iex> FerricStore.decr("left")
      -1
  """
  @spec decr(key(), options()) :: integer() | error()
  def decr(key, options \\ []), do: Embedded.execute(["DECR", key], options)

  @doc """
  Adds `amount` to an integer and returns the result.

      iex> FerricStore.incrby("visits", 10)
      10
  """
  @spec incrby(key(), integer(), options()) :: integer() | error()
  def incrby(key, amount, options \\ []), do: Embedded.execute(["INCRBY", key, amount], options)

  @doc """
  Subtracts `amount` from an integer and returns the result.

      iex> FerricStore.decrby("stock", 3)
      -3
  """
  @spec decrby(key(), integer(), options()) :: integer() | error()
  def decrby(key, amount, options \\ []), do: Embedded.execute(["DECRBY", key, amount], options)

  @doc """
  Adds `amount` to a number and returns the result as a float.

      iex> FerricStore.set("temperature", "20.5")
      iex> FerricStore.incrbyfloat("temperature", 0.25)
      20.75
  """
  @spec incrbyfloat(key(), number(), options()) :: float() | error()
  def incrbyfloat(key, amount, options \\ []) do
    with sum when is_binary(sum) <- Embedded.execute(["INCRBYFLOAT", key, amount], options) do
      {number, ""} = Float.parse(sum)
      number
    end
  end

  @doc """
  Adds to a number within bounds, and returns `{value, increment}`. The increment is what was
  applied: 0 if the result would have been out of bounds, in which case nothing changes.

  The options are:

    * `:byint` (default 1) or `:byfloat` - the increment. With `:byfloat`, the results are floats
    * `:lbound`, `:ubound` - the least and the greatest result
    * `saturate: true` - stop at a bound instead of rejecting the increment
    * `:ex`, `:px`, `:exat`, `:pxat`, `persist: true` - change the expiry, as in `getex/2`
    * `enx: true` - set the expiry only if the key has none

  This allows two requests a minute:

      iex> for _ <- 1..3, do: FerricStore.increx("requests", ubound: 2, ex: 60, enx: true)
      [{1, 1}, {2, 1}, {2, 0}]
      iex> FerricStore.increx("level", byfloat: 2.5, ubound: 1.5, saturate: true)
      {1.5, 1.5}
  """
  @spec increx(key(), keyword()) :: {number(), number()} | error()
  def increx(key, options \\ []) do
    allowed = [
      :byint,
      :byfloat,
      :lbound,
      :ubound,
      :saturate,
      :ex,
      :px,
      :exat,
      :pxat,
      :persist,
      :enx
    ]

    {words, target} = Argument.options(options, allowed)

    with [value, increment] <- Embedded.execute(["INCREX", key | words], target),
         do: {value, increment}
  end

  @doc """
  Returns the longest common subsequence of two values.

  `len: true` returns only its length. `idx: true` returns a map with the length and the matching
  byte ranges, last first. `:minmatchlen` omits shorter matches, and `withmatchlen: true` adds the
  length of each.

      iex> FerricStore.mset(%{"a" => "ohmytext", "b" => "mynewtext"})
      iex> FerricStore.lcs("a", "b")
      "mytext"
      iex> FerricStore.lcs("a", "b", len: true)
      6
      iex> FerricStore.lcs("a", "b", idx: true)
      %{len: 6, matches: [{4..7, 5..8}, {2..3, 0..1}]}
      iex> FerricStore.lcs("a", "b", idx: true, minmatchlen: 4, withmatchlen: true)
      %{len: 6, matches: [{4..7, 5..8, 4}]}
  """
  @spec lcs(key(), key(), keyword()) :: binary() | non_neg_integer() | map() | error()
  def lcs(first, second, options \\ []) do
    {words, target} = Argument.options(options, [:len, :idx, :minmatchlen, :withmatchlen])

    case Embedded.execute(["LCS", first, second | words], target) do
      ["matches", matches, "len", length] -> lcs_map(matches, length)
      %{"matches" => matches, "len" => length} -> lcs_map(matches, length)
      reply -> reply
    end
  end

  defp lcs_map(matches, length), do: %{len: length, matches: Enum.map(matches, &lcs_match/1)}

  defp lcs_match([[first, last], [other_first, other_last] | length]) do
    List.to_tuple([first..last, other_first..other_last | length])
  end

  # Here `false` is a value to compare with, and `nil` must raise: dropping either, as other options
  # do, would make the write unconditional.
  defp as_operands([store: _store] = target), do: target

  defp as_operands(options) do
    Enum.map(options, fn
      {name, value} when name in @comparisons -> {name, Argument.to_binary(value)}
      option -> option
    end)
  end

  defp flatten(pairs) do
    Enum.flat_map(pairs, fn {key, value} -> [Argument.key(key), value] end)
  end
end
