defmodule FerricStore.Embedded.Lists do
  @moduledoc """
  List commands. Operations at either end of a list are fast. Indexes start at 0, and negative ones
  count from the end: -1 is the last element.

  Call these functions through `FerricStore`. Each accepts the options `:store` and `:db` and can
  return `{:error, message}`.
  """

  use FerricStore.Embedded.Family, group: "Lists"
  alias FerricStore.Embedded
  alias FerricStore.Embedded.{Argument, Scope}

  @type key :: Argument.key()
  @type value :: Argument.t()
  @type error :: Embedded.error()
  @type options :: Embedded.target()

  @typedoc "The head or the tail of a list."
  @type list_end :: :left | :right

  @doc """
  Prepends one or more values in turn, creating the list if needed. Returns the new length.

      iex> FerricStore.lpush("todo", "first")
      1
      iex> FerricStore.lpush("todo", ["second", "third"])
      3
      iex> FerricStore.lrange("todo", 0, -1)
      ["third", "second", "first"]
  """
  @spec lpush(key(), value() | [value()], options()) :: pos_integer() | error()
  def lpush(key, values, options \\ []),
    do: push("LPUSH", key, List.wrap(values), options)

  @doc """
  Appends one or more values, creating the list if needed. Returns the new length.

      iex> FerricStore.rpush("queue", ["a", "b"])
      2
  """
  @spec rpush(key(), value() | [value()], options()) :: pos_integer() | error()
  def rpush(key, values, options \\ []),
    do: push("RPUSH", key, List.wrap(values), options)

  @doc """
  Same as `lpush/3`, but returns 0 if the list does not exist.

      iex> FerricStore.lpushx("nothing", "a")
      0
  """
  @spec lpushx(key(), value() | [value()], options()) :: non_neg_integer() | error()
  def lpushx(key, values, options \\ []),
    do: push("LPUSHX", key, List.wrap(values), options)

  @doc """
  Same as `rpush/3`, but returns 0 if the list does not exist.

      iex> FerricStore.rpushx("nothing", "a")
      0
  """
  @spec rpushx(key(), value() | [value()], options()) :: non_neg_integer() | error()
  def rpushx(key, values, options \\ []),
    do: push("RPUSHX", key, List.wrap(values), options)

  defp push(_command, key, [], options), do: llen(key, options)
  defp push(command, key, values, options), do: Embedded.execute([command, key | values], options)

  @doc """
  Removes and returns the first element, or `nil`. With `:count`, returns a list of elements.

      iex> FerricStore.rpush("queue", ["a", "b", "c"])
      iex> FerricStore.lpop("queue")
      "a"
      iex> FerricStore.lpop("queue", count: 5)
      ["b", "c"]
      iex> FerricStore.lpop("queue")
      nil
  """
  @spec lpop(key(), keyword()) :: binary() | [binary()] | nil | error()
  def lpop(key, options \\ []), do: pop("LPOP", key, options)

  @doc """
  Removes and returns the last element, or `nil`. With `:count`, returns a list of elements, last
  first.

      iex> FerricStore.rpush("stack", ["a", "b", "c"])
      iex> FerricStore.rpop("stack", count: 2)
      ["c", "b"]
  """
  @spec rpop(key(), keyword()) :: binary() | [binary()] | nil | error()
  def rpop(key, options \\ []), do: pop("RPOP", key, options)

  defp pop(command, key, options) do
    {count, target} = Keyword.pop(options, :count)
    Embedded.execute([command, key | List.wrap(count)], target)
  end

  @doc """
  Pops up to `:count` elements (default 1) from the first non-empty list. Returns its key and the
  elements, or `nil`.

      iex> FerricStore.rpush("low", ["a", "b"])
      iex> FerricStore.lmpop(["high", "low"], :left)
      ["low", ["a"]]
  """
  @spec lmpop([key()], list_end(), keyword()) :: [binary() | [binary()]] | nil | error()
  def lmpop(keys, from, options \\ []) do
    {words, target} = Argument.options(options, [:count])
    Embedded.execute(["LMPOP", length(keys) | keys ++ [from | words]], target)
  end

  @doc """
  Returns the length of a list.

      iex> FerricStore.llen("nothing")
      0
  """
  @spec llen(key(), options()) :: non_neg_integer() | error()
  def llen(key, options \\ []), do: Embedded.execute(["LLEN", key], options)

  @doc """
  Returns the element at an index, or `nil`.

      iex> FerricStore.rpush("days", ["Mon", "Tue", "Wed"])
      iex> FerricStore.lindex("days", -1)
      "Wed"
  """
  @spec lindex(key(), integer(), options()) :: binary() | nil | error()
  def lindex(key, position, options \\ []),
    do: Embedded.execute(["LINDEX", key, position], options)

  @doc """
  Returns the elements from index `first` to `last`, inclusive.

      iex> FerricStore.rpush("days", ["Mon", "Tue", "Wed"])
      iex> FerricStore.lrange("days", 1, -1)
      ["Tue", "Wed"]
  """
  @spec lrange(key(), integer(), integer(), options()) :: [binary()] | error()
  def lrange(key, first, last, options \\ []),
    do: Embedded.execute(["LRANGE", key, first, last], options)

  @doc """
  Replaces the element at an index.

      iex> FerricStore.rpush("days", ["Mon", "Tue"])
      iex> FerricStore.lset("days", 1, "Wed")
      :ok
      iex> FerricStore.lset("days", 2, "Thu")
      {:error, "ERR index out of range"}
  """
  @spec lset(key(), integer(), value(), options()) :: :ok | error()
  def lset(key, position, value, options \\ []),
    do: Embedded.execute(["LSET", key, position, value], options)

  @doc """
  Inserts a value before or after the first occurrence of `pivot`. Returns the new length, -1 if
  `pivot` is not found, or 0 if the list does not exist.

      iex> FerricStore.rpush("days", ["Mon", "Wed"])
      iex> FerricStore.linsert("days", :before, "Wed", "Tue")
      3
  """
  @spec linsert(key(), :before | :after, value(), value(), options()) :: integer() | error()
  def linsert(key, where, pivot, value, options \\ []),
    do: Embedded.execute(["LINSERT", key, where, pivot, value], options)

  @doc """
  Removes the first `count` occurrences of `value`, the last ones if `count` is negative, or all if
  it is 0. Returns the number removed.

      iex> FerricStore.rpush("log", ["ok", "failed", "ok"])
      iex> FerricStore.lrem("log", -1, "ok")
      1
      iex> FerricStore.lrange("log", 0, -1)
      ["ok", "failed"]
  """
  @spec lrem(key(), integer(), value(), options()) :: non_neg_integer() | error()
  def lrem(key, count, value, options \\ []),
    do: Embedded.execute(["LREM", key, count, value], options)

  @doc """
  Trims a list to the elements from index `first` to `last`, inclusive.

      iex> FerricStore.rpush("recent", ["a", "b", "c"])
      iex> FerricStore.ltrim("recent", -2, -1)
      :ok
      iex> FerricStore.lrange("recent", 0, -1)
      ["b", "c"]
  """
  @spec ltrim(key(), integer(), integer(), options()) :: :ok | error()
  def ltrim(key, first, last, options \\ []),
    do: Embedded.execute(["LTRIM", key, first, last], options)

  @doc """
  Returns the index of the first occurrence of `value`, or `nil`. With `:count`, returns a list of
  up to that many indexes, or of all if it is 0.

  `rank: 2` starts at the second occurrence, and `rank: -1` searches backward from the last.
  `:maxlen` limits the number of elements compared.

      iex> FerricStore.rpush("letters", ["a", "b", "a"])
      iex> FerricStore.lpos("letters", "a")
      0
      iex> FerricStore.lpos("letters", "a", rank: -1, count: 0)
      [2, 0]
  """
  @spec lpos(key(), value(), keyword()) :: non_neg_integer() | [non_neg_integer()] | nil | error()
  def lpos(key, value, options \\ []) do
    {words, target} = Argument.options(options, [:rank, :count, :maxlen])
    Embedded.execute(["LPOS", key, value | words], target)
  end

  @doc """
  Atomically moves an element from one end of a list to one end of another list, or of the same one.
  Returns the element, or `nil` if the source is empty.

      iex> FerricStore.rpush("waiting", ["a", "b"])
      iex> FerricStore.lmove("waiting", "working", :left, :right)
      "a"
      iex> FerricStore.lrange("working", 0, -1)
      ["a"]
  """
  @spec lmove(key(), key(), list_end(), list_end(), options()) :: binary() | nil | error()
  def lmove(source, destination, from, to, options \\ []),
    do: Embedded.execute(["LMOVE", source, destination, from, to], options)

  @doc """
  Pops the first element of the first non-empty list and returns it with its key. Blocks for up to
  `timeout` seconds, which can be `:infinity`. Returns `nil` on timeout. Unlike in Redis, 0 does not
  wait.

      iex> FerricStore.rpush("queue", "job")
      iex> FerricStore.blpop(["urgent", "queue"], 5)
      {"queue", "job"}
      iex> FerricStore.blpop("queue", 0.01)
      nil
  """
  @spec blpop(key() | [key()], timeout() | float() | FerricStore.Interval.t(), options()) ::
          {binary(), binary()} | nil | error()
  def blpop(keys, timeout, options \\ []), do: wait_for("BLPOP", keys, timeout, options)

  @doc """
  Same as `blpop/3`, but pops the last element.

      iex> FerricStore.rpush("stack", ["a", "b"])
      iex> FerricStore.brpop("stack", 5)
      {"stack", "b"}
  """
  @spec brpop(key() | [key()], timeout() | float() | FerricStore.Interval.t(), options()) ::
          {binary(), binary()} | nil | error()
  def brpop(keys, timeout, options \\ []), do: wait_for("BRPOP", keys, timeout, options)

  defp wait_for(command, keys, timeout, options) do
    with [key, value] <-
           Embedded.execute(
             [command | Argument.names(keys)] ++ [Argument.timeout(timeout)],
             options
           ),
         do: {key, value}
  end

  @doc """
  Same as `lmove/5`, but blocks for up to `timeout` seconds, which can be `:infinity`.

      iex> FerricStore.rpush("waiting", "a")
      iex> FerricStore.blmove("waiting", "working", :left, :right, 5)
      "a"
  """
  @spec blmove(
          key(),
          key(),
          list_end(),
          list_end(),
          timeout() | float() | FerricStore.Interval.t(),
          options()
        ) ::
          binary() | nil | error()
  def blmove(source, destination, from, to, timeout, options \\ []) do
    words = ["BLMOVE", source, destination, from, to, Argument.timeout(timeout)]
    Embedded.execute(words, options)
  end

  @doc """
  Returns the elements of a list, set or sorted set in ascending numeric order.

  The options are:

    * `alpha: true` - compare as strings
    * `desc: true` - sort in descending order
    * `:by` - sort by other keys. Each element replaces the `*` in a pattern such as `"weight_*"`,
      or `"user_*->age"` for a hash field
    * `:get` - return the values at one or more such patterns instead. `"#"` is the element itself
    * `limit: {offset, count}` - return part of the result
    * `:into` - store the result as a list under this key and return its length

      iex> FerricStore.rpush("ids", [3, 1, 2])
      iex> FerricStore.mset(%{"age_1" => 30, "age_2" => 10, "age_3" => 20})
      iex> FerricStore.sort("ids", desc: true, limit: {0, 2})
      ["3", "2"]
      iex> FerricStore.sort("ids", by: "age_*", get: ["#", "age_*"])
      ["2", "10", "3", "20", "1", "30"]
      iex> FerricStore.sort("ids", into: "sorted")
      3
  """
  @spec sort(key(), keyword()) :: [binary() | nil] | non_neg_integer() | error()
  def sort(key, options \\ []) do
    {patterns, options} = Keyword.pop(options, :get, [])
    {limit, options} = Keyword.pop(options, :limit)
    {destination, options} = Keyword.pop(options, :into)
    {words, target} = Argument.options(options, [:by, :alpha, :desc])
    gets = Enum.flat_map(Argument.names(patterns), &["GET", &1])
    # SORT counts as a write, which a transaction would queue.
    name = if destination == nil and Scope.transaction?(), do: "SORT_RO", else: "SORT"
    Embedded.execute([name, key | words ++ gets ++ limit(limit) ++ into(destination)], target)
  end

  defp limit(nil), do: []
  defp limit({offset, count}), do: ["LIMIT", offset, count]

  defp into(nil), do: []
  defp into(destination), do: ["STORE", destination]
end
