defmodule FerricStore.Embedded.Keys do
  @moduledoc """
  Commands on keys of any type, and on whole databases.

  Call these functions through `FerricStore`. Each accepts the options `:store` and `:db` and can
  return `{:error, message}`.
  """

  use FerricStore.Embedded.Family, group: "Keys"
  alias FerricStore.Embedded
  alias FerricStore.Embedded.Argument

  @type key :: Argument.key()
  @type error :: Embedded.error()
  @type options :: Embedded.target()

  @doc """
  Deletes one or more keys and returns how many existed.

      iex> FerricStore.set("a", 1)
      iex> FerricStore.del(["a", "b"])
      1
      iex> FerricStore.del("a")
      0
  """
  @spec del(key() | [key()], options()) :: non_neg_integer() | error()
  def del(keys, options \\ []),
    do: Embedded.execute_each(["DEL"], Argument.names(keys), 0, options)

  @doc """
  Same as `del/2`, but frees the memory of large values in the background.

      iex> FerricStore.set("a", 1)
      iex> FerricStore.unlink("a")
      1
  """
  @spec unlink(key() | [key()], options()) :: non_neg_integer() | error()
  def unlink(keys, options \\ []),
    do: Embedded.execute_each(["UNLINK"], Argument.names(keys), 0, options)

  @doc """
  Returns how many of the keys exist. A repeated key is counted each time.

      iex> FerricStore.set("a", 1)
      iex> FerricStore.exists("a")
      1
      iex> FerricStore.exists(["a", "b"])
      1
  """
  @spec exists(key() | [key()], options()) :: non_neg_integer() | error()
  def exists(keys, options \\ []),
    do: Embedded.execute_each(["EXISTS"], Argument.names(keys), 0, options)

  @doc """
  Marks keys as recently used and returns how many exist.

      iex> FerricStore.set("a", 1)
      iex> FerricStore.touch(["a", "b"])
      1
  """
  @spec touch(key() | [key()], options()) :: non_neg_integer() | error()
  def touch(keys, options \\ []),
    do: Embedded.execute_each(["TOUCH"], Argument.names(keys), 0, options)

  @doc """
  Returns the Redis type of `key`, or `nil` if it does not exist.

      iex> FerricStore.set("a", 1)
      iex> FerricStore.type("a")
      "string"
      iex> FerricStore.type("b")
      nil
  """
  @spec type(key(), options()) :: String.t() | nil | error()
  def type(key, options \\ []) do
    with "none" <- Embedded.execute(["TYPE", key], options), do: nil
  end

  @doc """
  Renames a key, overwriting `new`.

      iex> FerricStore.set("draft", "text")
      iex> FerricStore.rename("draft", "final")
      :ok
      iex> FerricStore.rename("draft", "final")
      {:error, "ERR no such key"}
  """
  @spec rename(key(), key(), options()) :: :ok | error()
  def rename(key, new, options \\ []), do: Embedded.execute(["RENAME", key, new], options)

  @doc """
  Renames a key unless `new` exists. Returns whether it was renamed.

      iex> FerricStore.mset(%{"a" => 1, "b" => 2})
      iex> FerricStore.renamenx("a", "b")
      false
      iex> FerricStore.renamenx("a", "c")
      true
  """
  @spec renamenx(key(), key(), options()) :: boolean() | error()
  def renamenx(key, new, options \\ []),
    do: ["RENAMENX", key, new] |> Embedded.execute(options) |> Embedded.truth()

  @doc """
  Copies a key with its expiry and returns whether it did. `:to_db` selects the destination
  database, and `replace: true` overwrites an existing key.

      iex> FerricStore.set("a", 1)
      iex> FerricStore.copy("a", "b")
      true
      iex> FerricStore.copy("a", "b")
      false
      iex> FerricStore.copy("a", "b", replace: true)
      true
      iex> FerricStore.copy("a", "a", to_db: 1)
      true
      iex> FerricStore.get("a", db: 1)
      "1"
  """
  @spec copy(key(), key(), keyword()) :: boolean() | error()
  def copy(key, destination, options \\ []) do
    {database, options} = Keyword.pop(options, :to_db)
    {words, target} = Argument.options(options, [:replace])
    words = if database, do: ["DB", database | words], else: words
    ["COPY", key, destination | words] |> Embedded.execute(target) |> Embedded.truth()
  end

  @doc """
  Moves a key to another database unless it exists there, or regardless with `replace: true`.
  Returns whether it was moved.

      iex> FerricStore.set("a", 1)
      iex> FerricStore.move("a", 2)
      true
      iex> FerricStore.get("a", db: 2)
      "1"
  """
  @spec move(key(), non_neg_integer(), keyword()) :: boolean() | error()
  def move(key, database, options \\ []) do
    {words, target} = Argument.options(options, [:replace])
    ["MOVE", key, database | words] |> Embedded.execute(target) |> Embedded.truth()
  end

  @doc """
  Returns all keys that match a glob pattern: `*` matches any text, `?` any character and `[ab]` one
  of the listed characters, and a backslash escapes the next character. This visits every key, so
  prefer `scan_stream/1` in a large store.

      iex> FerricStore.mset(%{"user:1" => "a", "user:2" => "b", "job:1" => "c"})
      iex> FerricStore.keys("user:*") |> Enum.sort()
      ["user:1", "user:2"]
  """
  @spec keys(Argument.t(), options()) :: [binary()] | error()
  def keys(pattern \\ "*", options \\ []), do: Embedded.execute(["KEYS", pattern], options)

  @doc """
  Returns the next cursor and a page of keys. Start with cursor 0 and stop when 0 is returned. A key
  that exists throughout the scan is returned at least once.

  The options are `:match` (a pattern as in `keys/2`), `:count` (roughly how many keys to visit) and
  `:type` (only keys of this type).

      iex> FerricStore.set("a", 1)
      iex> {cursor, keys} = FerricStore.scan(0, match: "a*")
      iex> is_integer(cursor) and is_list(keys)
      true
  """
  @spec scan(non_neg_integer(), keyword()) :: {non_neg_integer(), [binary()]} | error()
  def scan(cursor, options \\ []) do
    {words, target} = Argument.options(options, [:match, :count, :type])

    with [next, keys] <- Embedded.execute(["SCAN", cursor | words], target) do
      {String.to_integer(next), keys}
    end
  end

  @doc """
  Returns a lazy stream of keys. Takes the options of `scan/2` and raises if a step fails.

      iex> FerricStore.mset(for n <- 1..100, do: {"key:\#{n}", n})
      iex> FerricStore.scan_stream(match: "key:*7", count: 20) |> Enum.uniq() |> Enum.count()
      10
  """
  @spec scan_stream(keyword()) :: Enumerable.t(binary())
  def scan_stream(options \\ []) do
    Stream.resource(
      fn -> 0 end,
      fn
        :done -> {:halt, :done}
        cursor -> scan_step(scan(cursor, options))
      end,
      fn _cursor -> :ok end
    )
  end

  @doc """
  Returns a random key, or `nil` if the database is empty.

      iex> FerricStore.randomkey()
      nil
      iex> FerricStore.set("only", 1)
      iex> FerricStore.randomkey()
      "only"
  """
  @spec randomkey(options()) :: binary() | nil | error()
  def randomkey(options \\ []), do: Embedded.execute(["RANDOMKEY"], options)

  @doc """
  Returns a value's encoding as `OBJECT ENCODING` reports it, or `nil` if the key does not exist.

      iex> FerricStore.set("number", 12)
      iex> FerricStore.object_encoding("number")
      "int"
      iex> FerricStore.object_encoding("nothing")
      nil
  """
  @spec object_encoding(key(), options()) :: String.t() | nil | error()
  def object_encoding(key, options \\ []),
    do: Embedded.execute(["OBJECT", "ENCODING", key], options)

  @doc """
  Returns the seconds since a key was last used, or `nil` if it does not exist.

      iex> FerricStore.set("a", 1)
      iex> FerricStore.object_idletime("a") < 10
      true
  """
  @spec object_idletime(key(), options()) :: non_neg_integer() | nil | error()
  def object_idletime(key, options \\ []),
    do: Embedded.execute(["OBJECT", "IDLETIME", key], options)

  @doc """
  Estimates the size of a key and its value in bytes, or returns `nil` if it does not exist.

      iex> FerricStore.set("a", "value")
      iex> FerricStore.memory_usage("a") > 0
      true
  """
  @spec memory_usage(key(), options()) :: pos_integer() | nil | error()
  def memory_usage(key, options \\ []), do: Embedded.execute(["MEMORY", "USAGE", key], options)

  @doc """
  Returns the number of keys in the database.

      iex> FerricStore.mset(%{"a" => 1, "b" => 2})
      iex> FerricStore.dbsize()
      2
      iex> FerricStore.dbsize(db: 1)
      0
  """
  @spec dbsize(options()) :: non_neg_integer() | error()
  def dbsize(options \\ []), do: Embedded.execute(["DBSIZE"], options)

  @doc """
  Deletes all keys of the database.

      iex> FerricStore.set("a", 1, db: 3)
      iex> FerricStore.flushdb(db: 3)
      :ok
      iex> FerricStore.dbsize(db: 3)
      0
  """
  @spec flushdb(options()) :: :ok | error()
  def flushdb(options \\ []), do: Embedded.execute(["FLUSHDB"], options)

  @doc """
  Deletes all keys of all databases.

      iex> FerricStore.set("a", 1)
      iex> FerricStore.flushall()
      :ok
      iex> FerricStore.dbsize()
      0
  """
  @spec flushall(options()) :: :ok | error()
  def flushall(options \\ []), do: Embedded.execute(["FLUSHALL"], options)

  @doc """
  Swaps the contents of two databases.

      iex> FerricStore.set("a", 1, db: 4)
      iex> FerricStore.swapdb(4, 5)
      :ok
      iex> FerricStore.get("a", db: 5)
      "1"
  """
  @spec swapdb(non_neg_integer(), non_neg_integer(), options()) :: :ok | error()
  def swapdb(first, second, options \\ []),
    do: Embedded.execute(["SWAPDB", first, second], options)

  defp scan_step({0, keys}), do: {keys, :done}
  defp scan_step({cursor, keys}) when is_integer(cursor), do: {keys, cursor}

  defp scan_step({:error, message}) do
    if FerricStore.Error.Table.name(message) == :stopped,
      do: raise(FerricStore.Error, message),
      else: raise(ArgumentError, message)
  end
end
