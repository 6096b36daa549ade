defmodule FerricStore do
  @moduledoc """
  A durable key-value and data-structure store that runs inside your application and can also serve
  Redis clients.

  This module has the commands of Redis, whose values are binaries. `FerricStore.Term` has those for
  Elixir terms. Neither needs a server or socket: each command runs in the calling process.
  `use FerricStore` defines both for one store of your application: see `__using__/1`.

  ## Starting a store

  Add a store to your supervision tree. It has opened and recovered its data by the time
  `start_link/1` returns:

      children = [
        {FerricStore, data_dir: "/var/lib/shop"}
      ]

      Supervisor.start_link(children, strategy: :one_for_one)

  Any process can then use it:

      iex> FerricStore.set("greeting", "hello")
      :ok
      iex> FerricStore.get("greeting")
      "hello"

  `:ok` means that the value is on disk and will survive a crash. With `durability: :async`, it
  means that the value is in memory and will be synced soon. That is faster for a single writer, but
  a crash can lose the latest writes. See `FerricStore.Store.child_spec/1` for all options.

  ## Keys and values

  Keys and values are binaries. Numbers and atoms are converted, and values can be iodata. Reads
  always return binaries.

      iex> FerricStore.set(:answer, 42)
      :ok
      iex> FerricStore.get("answer")
      "42"

  A tuple is a composite key. Its elements can be any terms, and two tuples are the same key only if
  they are equal. Functions that return keys, such as `scan_stream/1`, return it as a binary for
  `FerricStore.Term.decode/2`, and `command/1` takes it from `FerricStore.Term.encode/1`.

      iex> FerricStore.incr({:visits, "/pricing", ~D[2030-01-01]})
      1

  **A list is iodata, not a composite key:** `["user", "1"]` is the key `"user1"`, and
  `["user", 65]` is `"userA"`.

  An Erlang string is the same key as its binary. Where a function takes one key or several, such as
  `del/2`, a flat list of integers from 32 to 255 is therefore one key. Where it takes several
  elements or fields, such as `sadd/3`, a flat list is always a list of numbers: write `[~c"text"]`.

  Counters are atomic, so any number of processes can share one:

      iex> FerricStore.incr("visits")
      1
      iex> FerricStore.incrby("visits", 10)
      11

  ## Expiry

      iex> FerricStore.set("session:7", "Ada", ex: 1800)
      :ok
      iex> FerricStore.ttl("session:7") in 1790..1800
      true
      iex> FerricStore.persist("session:7")
      true
      iex> FerricStore.ttl("session:7")
      :infinity

  Every time can also be given with its unit, as in `ex: {30, :minute}`, or as a `Duration`. See
  `FerricStore.Interval`.

  ## Multiple keys

      iex> FerricStore.mset(%{"user:1" => "Ada", "user:2" => "Grace"})
      :ok
      iex> FerricStore.mget(["user:1", "user:2", "user:3"])
      ["Ada", "Grace", nil]
      iex> FerricStore.scan_stream(match: "user:*") |> Enum.sort()
      ["user:1", "user:2"]

  ## Return values

    * `:ok` or a value: a binary, an integer, a list, or a boolean for yes-or-no answers
    * `nil` if there is no value
    * `{:error, message}` if the command fails, with the message that a Redis client would get:

          iex> FerricStore.set("name", "Ada")
          iex> FerricStore.incr("name")
          {:error, "ERR value is not an integer or out of range"}

  Functions raise only if the call itself is invalid, for example with an unknown store or option.
  If a store has stopped or is being restarted, they return `{:error, "ERR the store has been stopped"}`.

  ## Databases and multiple stores

  A store has 16 databases unless you set `:databases`, and an application can run several stores.
  Every function accepts the options `:db` and `:store`:

      iex> FerricStore.set("a", "in database 3", db: 3)
      iex> FerricStore.get("a", db: 3)
      "in database 3"
      iex> FerricStore.get("a")
      nil

      children = [
        {FerricStore, data_dir: "/var/lib/shop/carts", name: Carts},
        {FerricStore, data_dir: "/var/lib/shop/views", name: Views, durability: :async}
      ]

      FerricStore.incr("page:1", store: Views)

  ## Timeouts

  A call waits for as long as the store needs. Every function accepts `timeout: milliseconds`, after
  which it returns `{:error, "TIMEOUT …"}`. A script or another long command is cancelled then,
  but a write that already waits for the disk may still take effect. A blocking command such as
  `blpop/3` ends as it does after its own timeout.

  A result that you could not get again is never dropped. Once a write that returns more than `:ok`,
  such as `lpop/2` or `incr/2`, has taken effect, the call waits for the disk even past its timeout.
  So do a pipeline and a transaction that has committed.

      iex> FerricStore.set("greeting", "hello", timeout: 60_000)
      :ok

  ## Retries

  After a timeout or a failover, a write may or may not have taken effect. Give it an id with
  `once:`, and it is safe to call again: it runs at most once, and a retry returns the first result.

      iex> FerricStore.incrby("balance", 50, once: "payment:17")
      50
      iex> FerricStore.incrby("balance", 50, once: "payment:17")
      50

  Any term can be an id, as in `once: [id: {:payment, 17}]`. It is remembered for an hour, or with
  `once: [id: id, ttl: {1, :day}]` for up to seven days. Functions that run one command accept it, and
  so do `transaction/2` and `pipeline/2` with a list. [Retries](retries.md#elixir-and-http) has the details.

  ## Elixir terms

      iex> FerricStore.put("user:1", %{name: "Ada", tags: [:admin]})
      :ok
      iex> FerricStore.fetch("user:1")
      {:ok, %{name: "Ada", tags: [:admin]}}
      iex> FerricStore.fetch_term!("user:1").name
      "Ada"

  `fetch/3` computes a missing value once, however many processes ask for it:

      iex> FerricStore.fetch("report", 3600, fn -> Enum.sum(1..100) end)
      5050

  Frequently read values can be cached in ETS, and the cache is never stale:
  `FerricStore.get("name", cache: true)`.

  ## Transactions and pipelines

      iex> FerricStore.transaction(fn tx ->
      ...>   FerricStore.rpush("orders", "order 1", store: tx)
      ...>   if FerricStore.decr("stock", store: tx) < 0, do: {:error, :sold_out}, else: :reserved
      ...> end)
      {:error, :sold_out}
      iex> FerricStore.llen("orders")
      0
      iex> FerricStore.pipeline(fn -> for n <- 1..100, do: FerricStore.sadd("numbers", n) end) |> Enum.sum()
      100

  The hundred writes in this `pipeline/2` wait for the disk only once.

  ## Pub/Sub

      iex> FerricStore.subscribe("news")
      :ok
      iex> FerricStore.publish("news", "hello")
      1
      iex> receive do: ({:ferric_message, "news", text} -> text)
      "hello"

  ## Raising on errors

  An error tuple is truthy, so `if FerricStore.setnx("lock", 1)` would let every caller in while the
  disk is full. Each function that can return an error has a variant that raises `FerricStore.Error`
  instead:

      iex> if FerricStore.setnx!("lock", 1), do: :mine
      :mine

  ## Other commands

  `command/1` runs any supported Redis command:

      iex> FerricStore.command(["SET", "color", "blue", "EX", 60])
      :ok
      iex> FerricStore.command(["STRLEN", "color"])
      4

  To serve Redis clients too, start a `FerricStore.Server` after the store. For in-memory stores in
  tests, see `FerricStore.Sandbox`.
  """

  require FerricStore.Embedded.Family
  alias FerricStore.{Embedded, Store}

  alias FerricStore.Embedded.{
    Argument,
    Bitmaps,
    Changes,
    Coordination,
    Expiry,
    Export,
    Family,
    Filters,
    Hashes,
    HyperLogLogs,
    Keys,
    Lists,
    Messages,
    Scripts,
    Search,
    Sets,
    Sketches,
    SortedSets,
    Streams,
    Strings,
    Terms,
    TimeSeries,
    Transactions,
    VectorSets
  }

  @doc """
  Defines a store's module, like an Ecto repository:

      defmodule Shop.Store do
        use FerricStore, otp_app: :shop
      end

      config :shop, Shop.Store, data_dir: "/var/lib/shop"

  `Shop.Store` is then a child for your supervisor, and has this module's functions for that store.
  `Shop.Store.Term` has those of `FerricStore.Term`. They differ in two ways:

    * An error is `{:error, %FerricStore.Error{}}`, whose `:reason` can be matched.
    * A list is never a key. Where several keys are allowed, it is a list of them.

  The configuration has the options of `FerricStore.Store.child_spec/1`. The store's name is that of
  the module, unless `use` has a `:name`. A node of a cluster needs `name: FerricStore`.
  """
  defmacro __using__(options),
    do: FerricStore.Bound.Generator.generate(__CALLER__.module, __families__(), options)

  @doc "Returns a child specification. See `FerricStore.Store.child_spec/1` for the options."
  @spec child_spec(keyword()) :: Supervisor.child_spec()
  defdelegate child_spec(options), to: Store

  @doc "Opens a store linked to the caller. See `FerricStore.Store.child_spec/1` for the options."
  @spec start_link(keyword()) :: GenServer.on_start()
  def start_link(options) do
    Embedded.Scope.refuse_in_transaction!("start_link")
    Store.start_link(options)
  end

  @doc """
  Executes a command, given as a list of its name and arguments. The first argument can name a store
  other than the default.

      iex> FerricStore.command(["ECHO", "hello"])
      "hello"
      iex> FerricStore.command(FerricStore, ["GET", "nothing"])
      nil
      iex> FerricStore.command(["DBSIZE"], db: 5)
      0

  Connection commands such as `SELECT` do not apply here. Use the `:db` option instead, and
  in a sharded cluster `:group` instead of `FERRICSTORE.GROUP USE`.

  The state that `MULTI`, `WATCH` and `CLIENT SETNAME` set up lasts between calls, but applies only to
  the process's raw commands: this function and `pipeline/2` with a list. Prefer `transaction/2`.
  """
  @spec command([Argument.t()]) :: term() | Embedded.error()
  def command(arguments) when is_list(arguments), do: Embedded.command(arguments, [])

  @spec command([Argument.t()], Embedded.target()) :: term() | Embedded.error()
  @spec command(Store.name() | FerricStore.Transaction.t(), [Argument.t()]) ::
          term() | Embedded.error()
  def command(arguments, options) when is_list(arguments),
    do: Embedded.command(arguments, options)

  def command(store, arguments) when is_atom(store) or is_tuple(store) or is_struct(store),
    do: Embedded.command(arguments, store: store)

  @doc """
  Returns the store's statistics, such as keys, bytes, commands and group commits. See
  `FerricStore.HTTP.Metrics`. In a cluster they are this node's, and so cover only its group.
  """
  @spec stats(Store.name()) :: map()
  defdelegate stats(store \\ FerricStore), to: Store

  @doc """
  Same as `command/1`, but raises `FerricStore.Error` on error.

      iex> FerricStore.command!(["INCR"])
      ** (FerricStore.Error) ERR wrong number of arguments for 'incr' command
  """
  @spec command!([Argument.t()], Embedded.target()) :: term()
  def command!(arguments, options \\ []),
    do: FerricStore.Error.unwrap(command(arguments, options))

  Family.offer([
    Terms,
    Strings,
    Keys,
    Expiry,
    Export,
    Hashes,
    Lists,
    Sets,
    SortedSets,
    Streams,
    TimeSeries,
    VectorSets,
    Messages,
    Changes,
    Search,
    Transactions,
    Coordination,
    Scripts,
    Bitmaps,
    HyperLogLogs,
    Filters,
    Sketches
  ])
end
