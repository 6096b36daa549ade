defmodule FerricStore.Embedded.Sets do
  @moduledoc """
  Set commands. A set is an unordered collection of distinct members.

  Call these functions through `FerricStore`. Each accepts the options `:store` and `:db` and can
  return `{:error, message}`.
  """

  use FerricStore.Embedded.Family, group: "Sets"
  alias FerricStore.Embedded
  alias FerricStore.Embedded.Argument

  @type key :: Argument.key()
  @type member :: Argument.t()
  @type error :: Embedded.error()
  @type options :: Embedded.target()

  @doc """
  Adds one or more members and returns how many were new.

      iex> FerricStore.sadd("tags", ["red", "blue", "red"])
      2
  """
  @spec sadd(key(), member() | [member()], options()) :: non_neg_integer() | error()
  def sadd(key, members, options \\ []),
    do: Embedded.execute_each(["SADD", key], List.wrap(members), 0, options)

  @doc """
  Removes one or more members and returns how many existed.

      iex> FerricStore.sadd("tags", ["red", "blue"])
      iex> FerricStore.srem("tags", ["red", "green"])
      1
  """
  @spec srem(key(), member() | [member()], options()) :: non_neg_integer() | error()
  def srem(key, members, options \\ []),
    do: Embedded.execute_each(["SREM", key], List.wrap(members), 0, options)

  @doc """
  Returns the number of members.

      iex> FerricStore.scard("nothing")
      0
  """
  @spec scard(key(), options()) :: non_neg_integer() | error()
  def scard(key, options \\ []), do: Embedded.execute(["SCARD", key], options)

  @doc """
  Returns whether a value is a member.

      iex> FerricStore.sadd("tags", "red")
      iex> FerricStore.sismember("tags", "red")
      true
  """
  @spec sismember(key(), member(), options()) :: boolean() | error()
  def sismember(key, member, options \\ []),
    do: ["SISMEMBER", key, member] |> Embedded.execute(options) |> Embedded.truth()

  @doc """
  Returns whether each of several values is a member.

      iex> FerricStore.sadd("tags", "red")
      iex> FerricStore.smismember("tags", ["blue", "red"])
      [false, true]
  """
  @spec smismember(key(), [member()], options()) :: [boolean()] | error()
  def smismember(key, members, options \\ []) do
    case Embedded.execute_each(["SMISMEMBER", key], List.wrap(members), [], options) do
      answers when is_list(answers) -> Enum.map(answers, &Embedded.truth/1)
      error -> error
    end
  end

  @doc """
  Returns all members.

      iex> FerricStore.sadd("tags", ["red", "blue"])
      iex> FerricStore.smembers("tags") |> Enum.sort()
      ["blue", "red"]
  """
  @spec smembers(key(), options()) :: [binary()] | error()
  def smembers(key, options \\ []), do: Embedded.execute(["SMEMBERS", key], options)

  @doc """
  Returns up to `count` distinct random members. A negative count returns exactly that many and
  allows repeats.

      iex> FerricStore.sadd("tags", "red")
      iex> FerricStore.srandmember("tags", -2)
      ["red", "red"]
  """
  @spec srandmember(key(), integer(), options()) :: [binary()] | error()
  def srandmember(key, count \\ 1, options \\ []),
    do: Embedded.execute(["SRANDMEMBER", key, count], options)

  @doc """
  Removes and returns up to `count` random members.

      iex> FerricStore.sadd("tags", "red")
      iex> FerricStore.spop("tags")
      ["red"]
      iex> FerricStore.spop("tags", 3)
      []
  """
  @spec spop(key(), non_neg_integer(), options()) :: [binary()] | error()
  def spop(key, count \\ 1, options \\ []), do: Embedded.execute(["SPOP", key, count], options)

  @doc """
  Moves a member to another set and returns whether it existed.

      iex> FerricStore.sadd("todo", "write")
      iex> FerricStore.smove("todo", "done", "write")
      true
  """
  @spec smove(key(), key(), member(), options()) :: boolean() | error()
  def smove(source, destination, member, options \\ []),
    do: ["SMOVE", source, destination, member] |> Embedded.execute(options) |> Embedded.truth()

  @doc """
  Returns the intersection of sets.

      iex> FerricStore.sadd("a", [1, 2])
      iex> FerricStore.sadd("b", [2, 3])
      iex> FerricStore.sinter(["a", "b"])
      ["2"]
  """
  @spec sinter([key()], options()) :: [binary()] | error()
  def sinter(keys, options \\ []),
    do: Embedded.execute_each(["SINTER"], List.wrap(keys), [], options)

  @doc """
  Returns the size of the intersection of sets. Counting stops at `:limit`.

      iex> FerricStore.sadd("a", [1, 2])
      iex> FerricStore.sadd("b", [2, 3])
      iex> FerricStore.sintercard(["a", "b"])
      1
  """
  @spec sintercard([key()], keyword()) :: non_neg_integer() | error()
  def sintercard(keys, options \\ []) do
    {words, target} = Argument.options(options, [:limit])

    case List.wrap(keys) do
      [] -> 0
      keys -> Embedded.execute(["SINTERCARD", length(keys) | keys] ++ words, target)
    end
  end

  @doc """
  Stores the result of `sinter/2` and returns its size.

      iex> FerricStore.sinterstore("both", ["a", "b"])
      0
  """
  @spec sinterstore(key(), [key()], options()) :: non_neg_integer() | error()
  def sinterstore(destination, keys, options \\ []),
    do: store("SINTERSTORE", destination, List.wrap(keys), options)

  @doc """
  Returns the union of sets.

      iex> FerricStore.sadd("a", [1, 2])
      iex> FerricStore.sadd("b", [2, 3])
      iex> FerricStore.sunion(["a", "b"]) |> Enum.sort()
      ["1", "2", "3"]
  """
  @spec sunion([key()], options()) :: [binary()] | error()
  def sunion(keys, options \\ []),
    do: Embedded.execute_each(["SUNION"], List.wrap(keys), [], options)

  @doc """
  Stores the result of `sunion/2` and returns its size.

      iex> FerricStore.sadd("a", [1, 2])
      iex> FerricStore.sunionstore("all", ["a", "b"])
      2
  """
  @spec sunionstore(key(), [key()], options()) :: non_neg_integer() | error()
  def sunionstore(destination, keys, options \\ []),
    do: store("SUNIONSTORE", destination, List.wrap(keys), options)

  @doc """
  Returns the members of the first set that are in none of the others.

      iex> FerricStore.sadd("a", [1, 2])
      iex> FerricStore.sadd("b", [2, 3])
      iex> FerricStore.sdiff(["a", "b"])
      ["1"]
  """
  @spec sdiff([key()], options()) :: [binary()] | error()
  def sdiff(keys, options \\ []),
    do: Embedded.execute_each(["SDIFF"], List.wrap(keys), [], options)

  @doc """
  Stores the result of `sdiff/2` and returns its size.

      iex> FerricStore.sadd("a", [1, 2])
      iex> FerricStore.sdiffstore("rest", ["a", "b"])
      2
  """
  @spec sdiffstore(key(), [key()], options()) :: non_neg_integer() | error()
  def sdiffstore(destination, keys, options \\ []),
    do: store("SDIFFSTORE", destination, List.wrap(keys), options)

  @doc """
  Returns the next cursor and a page of members. Start with cursor 0 and stop when 0 is returned.
  The options are `:match` (a pattern) and `:count` (the approximate page size).

      iex> FerricStore.sadd("tags", ["red", "blue"])
      iex> FerricStore.sscan("tags", 0, match: "r*")
      {0, ["red"]}
  """
  @spec sscan(key(), non_neg_integer(), keyword()) :: {non_neg_integer(), [binary()]} | error()
  def sscan(key, cursor, options \\ []) do
    {words, target} = Argument.options(options, [:match, :count])

    with [next, members] <- Embedded.execute(["SSCAN", key, cursor | words], target) do
      {String.to_integer(next), members}
    end
  end

  # Of no sets nothing is left, and nothing is what is stored.
  defp store(_command, destination, [], options) do
    with deleted when is_integer(deleted) <- Embedded.execute(["DEL", destination], options),
         do: 0
  end

  defp store(command, destination, keys, options),
    do: Embedded.execute([command, destination | keys], options)
end
