defmodule FerricStore.Embedded.Hashes do
  @moduledoc """
  Hash commands. A hash maps fields to values, and fields can expire individually. A hash is deleted
  with its last field.

  Call these functions through `FerricStore`. Each accepts the options `:store` and `:db` and can
  return `{:error, message}`.
  """

  use FerricStore.Embedded.Family, group: "Hashes"
  alias FerricStore.{Embedded, HotCache}
  alias FerricStore.Embedded.Argument

  @type key :: Argument.key()
  @type field :: Argument.t()
  @type value :: Argument.t()
  @type error :: Embedded.error()
  @type options :: Embedded.target()

  @typedoc """
  The result of setting a field's expiry: `true` if it changed, `false` if a condition failed,
  `:deleted` if the time is in the past, or `nil` if the field does not exist.
  """
  @type changed :: boolean() | :deleted | nil

  @typedoc "A time, `:infinity` if the field does not expire, or `nil` if it does not exist."
  @type time :: non_neg_integer() | :infinity | nil

  @doc """
  Sets fields from a map or a list of `{field, value}`. Returns the number of new fields.

      iex> FerricStore.hset("user:1", %{"name" => "Ada", "born" => 1815})
      2
      iex> FerricStore.hset("user:1", [{"name", "Ada Lovelace"}])
      0
  """
  @spec hset(key(), Enumerable.t({field(), value()}), options()) :: non_neg_integer() | error()
  def hset(key, fields, options \\ []),
    do: Embedded.execute_each(["HSET", key], pairs(fields), 0, options)

  @doc """
  Sets a field unless it exists. Returns whether it was set.

      iex> FerricStore.hsetnx("user:1", "name", "Ada")
      true
      iex> FerricStore.hsetnx("user:1", "name", "Grace")
      false
  """
  @spec hsetnx(key(), field(), value(), options()) :: boolean() | error()
  def hsetnx(key, field, value, options \\ []),
    do: ["HSETNX", key, field, value] |> Embedded.execute(options) |> Embedded.truth()

  @doc """
  Returns the value of a field, or `nil`.

      iex> FerricStore.hset("user:1", %{"name" => "Ada"})
      iex> FerricStore.hget("user:1", "name")
      "Ada"
      iex> FerricStore.hget("user:1", "age")
      nil
  """
  @spec hget(key(), field(), options()) :: binary() | nil | error()
  def hget(key, field, options \\ []), do: Embedded.execute(["HGET", key, field], options)

  @doc """
  Returns the values of several fields in order, with `nil` for missing ones.

      iex> FerricStore.hset("user:1", %{"name" => "Ada"})
      iex> FerricStore.hmget("user:1", ["age", "name"])
      [nil, "Ada"]
  """
  @spec hmget(key(), [field()], options()) :: [binary() | nil] | error()
  def hmget(key, fields, options \\ []),
    do: Embedded.execute_each(["HMGET", key], List.wrap(fields), [], options)

  @doc """
  Returns all fields and values. Supports `cache: true`; see `get/2`.

      iex> FerricStore.hset("user:1", %{"name" => "Ada", "born" => 1815})
      iex> FerricStore.hgetall("user:1")
      %{"name" => "Ada", "born" => "1815"}
      iex> FerricStore.hgetall("nobody")
      %{}
  """
  @spec hgetall(key(), keyword()) :: %{binary() => binary()} | error()
  def hgetall(key, options \\ []) do
    # A field that expires leaves without a trace that a copy of the hash could go by.
    stays? = fn fields ->
      times = httl(key, Map.keys(fields), Keyword.delete(options, :cache))
      is_list(times) and Enum.all?(times, &(&1 == :infinity))
    end

    HotCache.read(:hgetall, key, options, nil, stays?)
  end

  @doc """
  Returns all fields.

      iex> FerricStore.hset("user:1", %{"name" => "Ada"})
      iex> FerricStore.hkeys("user:1")
      ["name"]
  """
  @spec hkeys(key(), options()) :: [binary()] | error()
  def hkeys(key, options \\ []), do: Embedded.execute(["HKEYS", key], options)

  @doc """
  Returns all values.

      iex> FerricStore.hset("user:1", %{"name" => "Ada"})
      iex> FerricStore.hvals("user:1")
      ["Ada"]
  """
  @spec hvals(key(), options()) :: [binary()] | error()
  def hvals(key, options \\ []), do: Embedded.execute(["HVALS", key], options)

  @doc """
  Returns the number of fields.

      iex> FerricStore.hlen("nobody")
      0
  """
  @spec hlen(key(), options()) :: non_neg_integer() | error()
  def hlen(key, options \\ []), do: Embedded.execute(["HLEN", key], options)

  @doc """
  Returns the length of a field's value in bytes, or 0 if the field does not exist.

      iex> FerricStore.hset("user:1", %{"name" => "Ada"})
      iex> FerricStore.hstrlen("user:1", "name")
      3
  """
  @spec hstrlen(key(), field(), options()) :: non_neg_integer() | error()
  def hstrlen(key, field, options \\ []), do: Embedded.execute(["HSTRLEN", key, field], options)

  @doc """
  Returns whether a field exists.

      iex> FerricStore.hset("user:1", %{"name" => "Ada"})
      iex> FerricStore.hexists("user:1", "name")
      true
  """
  @spec hexists(key(), field(), options()) :: boolean() | error()
  def hexists(key, field, options \\ []),
    do: ["HEXISTS", key, field] |> Embedded.execute(options) |> Embedded.truth()

  @doc """
  Deletes one or more fields and returns how many existed.

      iex> FerricStore.hset("user:1", %{"name" => "Ada"})
      iex> FerricStore.hdel("user:1", ["name", "age"])
      1
  """
  @spec hdel(key(), field() | [field()], options()) :: non_neg_integer() | error()
  def hdel(key, fields, options \\ []),
    do: Embedded.execute_each(["HDEL", key], List.wrap(fields), 0, options)

  @doc """
  Increments an integer field, which defaults to 0, and returns the new value.

      iex> FerricStore.hincrby("page:1", "views", 5)
      5
  """
  @spec hincrby(key(), field(), integer(), options()) :: integer() | error()
  def hincrby(key, field, amount, options \\ []),
    do: Embedded.execute(["HINCRBY", key, field, amount], options)

  @doc """
  Same as `hincrby/4`, for floats. Returns the new value as stored.

      iex> FerricStore.hincrbyfloat("page:1", "seconds", 1.5)
      "1.5"
  """
  @spec hincrbyfloat(key(), field(), number(), options()) :: binary() | error()
  def hincrbyfloat(key, field, amount, options \\ []),
    do: Embedded.execute(["HINCRBYFLOAT", key, field, amount], options)

  @doc """
  Returns up to `count` distinct random fields. A negative count returns exactly that many and
  allows repeats. `withvalues: true` returns `{field, value}` pairs.

      iex> FerricStore.hset("user:1", %{"name" => "Ada"})
      iex> FerricStore.hrandfield("user:1", 5, withvalues: true)
      [{"name", "Ada"}]
  """
  @spec hrandfield(key(), integer(), keyword()) :: [binary() | {binary(), binary()}] | error()
  def hrandfield(key, count \\ 1, options \\ []) do
    {words, target} = Argument.options(options, [:withvalues])
    reply = Embedded.execute(["HRANDFIELD", key, count | words], target)
    if options[:withvalues], do: tuples(reply), else: reply
  end

  @doc """
  Returns the next cursor and a page of fields and values. Start with cursor 0 and stop when 0 is
  returned. The options are `:match` (a pattern) and `:count` (the approximate page size).

      iex> FerricStore.hset("user:1", %{"name" => "Ada"})
      iex> FerricStore.hscan("user:1", 0, match: "n*")
      {0, [{"name", "Ada"}]}
  """
  @spec hscan(key(), non_neg_integer(), keyword()) ::
          {non_neg_integer(), [{binary(), binary()}]} | error()
  def hscan(key, cursor, options \\ []) do
    {words, target} = Argument.options(options, [:match, :count])

    with [next, flat] <- Embedded.execute(["HSCAN", key, cursor | words], target) do
      {String.to_integer(next), flat |> Enum.chunk_every(2) |> Enum.map(&List.to_tuple/1)}
    end
  end

  @doc """
  Sets fields and their expiry, and returns whether it did. The expiry is `:ex` or `:px` (seconds or
  milliseconds from now), `:exat` or `:pxat` (Unix time), or `keepttl: true` to keep the current
  one. `fnx: true` requires that none of the fields exist, and `fxx: true` that all do. `:nx` and
  `:xx` require the same of the key.

      iex> FerricStore.hsetex("session:7", %{"token" => "x1"}, ex: 60)
      true
      iex> [seconds] = FerricStore.httl("session:7", "token")
      iex> seconds in 50..60
      true
  """
  @spec hsetex(key(), Enumerable.t({field(), value()}), keyword()) :: boolean() | error()
  def hsetex(key, fields, options \\ []) do
    {words, target} =
      Argument.options(options, [:ex, :px, :exat, :pxat, :keepttl, :fnx, :fxx, :nx, :xx])

    pairs = pairs(fields)
    command = ["HSETEX", key] ++ words ++ ["FIELDS", div(length(pairs), 2) | pairs]
    command |> Embedded.execute(target) |> Embedded.truth()
  end

  @doc """
  Returns the values of fields and changes their expiry. Takes `:ex`, `:px`, `:exat` or `:pxat` as
  in `hsetex/3`, or `persist: true` to remove it.

      iex> FerricStore.hset("session:7", %{"token" => "x1"})
      iex> FerricStore.hgetex("session:7", ["token", "user"], ex: 60)
      ["x1", nil]
  """
  @spec hgetex(key(), field() | [field()], keyword()) :: [binary() | nil] | error()
  def hgetex(key, fields, options \\ [])
  def hgetex(_key, [], _options), do: []

  def hgetex(key, fields, options) do
    {words, target} = Argument.options(options, [:ex, :px, :exat, :pxat, :persist])
    Embedded.execute(["HGETEX", key] ++ words ++ fields(fields), target)
  end

  @doc """
  Returns the values of fields and deletes them.

      iex> FerricStore.hset("session:7", %{"token" => "x1"})
      iex> FerricStore.hgetdel("session:7", "token")
      ["x1"]
      iex> FerricStore.exists("session:7")
      0
  """
  @spec hgetdel(key(), field() | [field()], options()) :: [binary() | nil] | error()
  def hgetdel(key, fields, options \\ []),
    do: Embedded.execute(["HGETDEL", key | fields(fields)], options)

  @doc """
  Sets fields to expire after `seconds`. The conditions are `nx: true` (the field has no expiry),
  `xx: true` (it has one), `gt: true` (the new one is later) and `lt: true` (it is earlier).

      iex> FerricStore.hset("user:1", %{"name" => "Ada"})
      iex> FerricStore.hexpire("user:1", 60, ["name", "age"])
      [true, nil]
      iex> FerricStore.hexpire("user:1", 30, "name", gt: true)
      [false]
  """
  @spec hexpire(key(), integer() | FerricStore.Interval.t(), field() | [field()], keyword()) ::
          [changed()] | error()
  def hexpire(key, seconds, fields, options \\ []),
    do: expire("HEXPIRE", key, seconds, fields, options)

  @doc """
  Same as `hexpire/4`, in milliseconds.

      iex> FerricStore.hset("user:1", %{"name" => "Ada"})
      iex> FerricStore.hpexpire("user:1", 0, "name")
      [:deleted]
  """
  @spec hpexpire(key(), integer() | FerricStore.Interval.t(), field() | [field()], keyword()) ::
          [changed()] | error()
  def hpexpire(key, milliseconds, fields, options \\ []),
    do: expire("HPEXPIRE", key, milliseconds, fields, options)

  @doc """
  Same as `hexpire/4`, with a Unix time in seconds.

      iex> FerricStore.hset("user:1", %{"name" => "Ada"})
      iex> FerricStore.hexpireat("user:1", 4_102_444_800, "name")
      [true]
  """
  @spec hexpireat(key(), integer() | DateTime.t(), field() | [field()], keyword()) ::
          [changed()] | error()
  def hexpireat(key, time, fields, options \\ []),
    do: expire("HEXPIREAT", key, time, fields, options)

  @doc """
  Same as `hexpire/4`, with a Unix time in milliseconds.

      iex> FerricStore.hset("user:1", %{"name" => "Ada"})
      iex> FerricStore.hpexpireat("user:1", 4_102_444_800_000, "name")
      [true]
  """
  @spec hpexpireat(key(), integer() | DateTime.t(), field() | [field()], keyword()) ::
          [changed()] | error()
  def hpexpireat(key, time, fields, options \\ []),
    do: expire("HPEXPIREAT", key, time, fields, options)

  @doc """
  Removes the expiry of fields. Returns for each whether it had one, or `nil` if it does not exist.

      iex> FerricStore.hsetex("user:1", %{"name" => "Ada"}, ex: 60)
      iex> FerricStore.hpersist("user:1", ["name", "age"])
      [true, nil]
  """
  @spec hpersist(key(), field() | [field()], options()) :: [boolean() | nil] | error()
  def hpersist(key, fields, options \\ []) do
    ["HPERSIST", key | fields(fields)]
    |> Embedded.execute(options)
    |> each(fn
      -2 -> nil
      number -> number == 1
    end)
  end

  @doc """
  Returns the seconds until each field expires.

      iex> FerricStore.hset("user:1", %{"name" => "Ada"})
      iex> FerricStore.httl("user:1", ["name", "age"])
      [:infinity, nil]
  """
  @spec httl(key(), field() | [field()], options()) :: [time()] | error()
  def httl(key, fields, options \\ []), do: times("HTTL", key, fields, options)

  @doc """
  Returns the milliseconds until each field expires.

      iex> FerricStore.hset("user:1", %{"name" => "Ada"})
      iex> FerricStore.hpttl("user:1", "name")
      [:infinity]
  """
  @spec hpttl(key(), field() | [field()], options()) :: [time()] | error()
  def hpttl(key, fields, options \\ []), do: times("HPTTL", key, fields, options)

  @doc """
  Returns the Unix time in seconds at which each field expires.

      iex> FerricStore.hset("user:1", %{"name" => "Ada"})
      iex> FerricStore.hexpireat("user:1", 4_102_444_800, "name")
      iex> FerricStore.hexpiretime("user:1", "name")
      [4_102_444_800]
  """
  @spec hexpiretime(key(), field() | [field()], options()) :: [time()] | error()
  def hexpiretime(key, fields, options \\ []), do: times("HEXPIRETIME", key, fields, options)

  @doc """
  Returns the Unix time in milliseconds at which each field expires.

      iex> FerricStore.hset("user:1", %{"name" => "Ada"})
      iex> FerricStore.hexpireat("user:1", 4_102_444_800, "name")
      iex> FerricStore.hpexpiretime("user:1", "name")
      [4_102_444_800_000]
  """
  @spec hpexpiretime(key(), field() | [field()], options()) :: [time()] | error()
  def hpexpiretime(key, fields, options \\ []), do: times("HPEXPIRETIME", key, fields, options)

  defp pairs(fields), do: Enum.flat_map(fields, fn {field, value} -> [field, value] end)

  defp fields(fields) do
    fields = List.wrap(fields)
    ["FIELDS", length(fields) | fields]
  end

  defp expire(_command, _key, _time, [], _options), do: []

  defp expire(command, key, time, fields, options) do
    {command, time} = Argument.expiry(command, time)
    {words, target} = Argument.options(options, [:nx, :xx, :gt, :lt])

    ([command, key, time] ++ words ++ fields(fields))
    |> Embedded.execute(target)
    |> each(fn
      -2 -> nil
      0 -> false
      1 -> true
      2 -> :deleted
    end)
  end

  defp times(_command, _key, [], _options), do: []

  defp times(command, key, fields, options) do
    [command, key | fields(fields)]
    |> Embedded.execute(options)
    |> each(fn
      -2 -> nil
      -1 -> :infinity
      time -> time
    end)
  end

  defp each(replies, translate) when is_list(replies), do: Enum.map(replies, translate)
  defp each(reply, _translate), do: reply

  defp tuples(pairs) when is_list(pairs), do: Enum.map(pairs, &List.to_tuple/1)
  defp tuples(reply), do: reply
end
