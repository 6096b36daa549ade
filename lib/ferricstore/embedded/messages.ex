defmodule FerricStore.Embedded.Messages do
  @moduledoc """
  Pub/Sub for Elixir processes, shared with the store's Redis clients.
  """

  use FerricStore.Embedded.Family, group: "Messages"
  alias FerricStore.{Embedded, Store}
  alias FerricStore.Embedded.{Argument, Deadline, Sandbox, Scope, Subscriber}

  @type error :: Embedded.error()

  @doc """
  Publishes a message to a channel and returns the number of subscribers.

      iex> FerricStore.publish("news", "nobody listens")
      0
  """
  @spec publish(Argument.t(), Argument.t(), Embedded.target()) :: non_neg_integer() | error()
  def publish(channel, text, options \\ []),
    do: Embedded.execute(["PUBLISH", channel, text], options)

  @doc """
  Subscribes the calling process to one or more channels. It receives
  `{:ferric_message, channel, text}` messages.

      iex> FerricStore.subscribe("news")
      :ok
      iex> FerricStore.publish("news", "hello")
      1
      iex> receive do: (message -> message)
      {:ferric_message, "news", "hello"}

  The subscription lasts until the process exits or calls `unsubscribe/2`. It is renewed
  automatically after two kinds of interruption, in which messages are lost:

    * The store restarts, or a cluster's leader or the link to it fails. The process then receives
      `:ferric_resubscribed`.
    * A burst exceeds `client-output-buffer-limit pubsub`, 32 MiB by default, or 16 KiB while the
      container is out of memory. The process receives `:ferric_overflow`, and then
      `:ferric_resubscribed`.

  Subscribing to a channel again has no effect. For durable messages, use a stream: see `xadd/3`.
  """
  @spec subscribe(Argument.t() | [Argument.t()], Embedded.target()) :: :ok | error()
  def subscribe(channels, options \\ []),
    do: add("subscribe", options, fn _parts, _db -> named(:channel, channels) end)

  @doc """
  Subscribes to all channels that match a glob pattern, as in `keys/2`.

      iex> FerricStore.psubscribe("order:*")
      iex> FerricStore.publish("order:7", "paid")
      iex> receive do: (message -> message)
      {:ferric_message, "order:7", "paid"}

  If key events are enabled, a pattern that matches their channels, such as `"*"`, also delivers them
  as in `subscribe_keys/2`.
  """
  @spec psubscribe(Argument.t() | [Argument.t()], Embedded.target()) :: :ok | error()
  def psubscribe(patterns, options \\ []),
    do: add("psubscribe", options, fn _parts, _db -> named(:pattern, patterns) end)

  @doc """
  Subscribes the calling process to events on keys that match a pattern. It receives
  `{:ferric_event, key, event}` messages with Redis's event names, such as `"set"`, `"del"`,
  `"expired"`, `"evicted"` and `"hset"`.

      iex> FerricStore.subscribe_keys("session:*")
      iex> FerricStore.set("session:7", "Ada")
      iex> receive do: (message -> message)
      {:ferric_event, "session:7", "set"}

  This enables `notify-keyspace-events` for the store, and does so again after a restart. See
  `subscribe/2` for interruptions. A client that changes this setting can stop the events, until
  `subscribe_keys/2` is called again.
  """
  @spec subscribe_keys(Argument.t(), Embedded.target()) :: :ok | error()
  def subscribe_keys(pattern, options \\ []) do
    add("subscribe_keys", options, fn parts, db ->
      database = Sandbox.database(parts.sandbox, db)
      [{:keys, key_channels(database, pattern), Sandbox.lease(parts.sandbox, database)}]
    end)
  end

  @doc """
  Leaves one or more channels, like `unsubscribe/2`. Given only options, or nothing, it ends all of
  the calling process's subscriptions to the store.

      iex> FerricStore.subscribe("news")
      iex> FerricStore.unsubscribe()
      iex> FerricStore.publish("news", "hello")
      0

  `[]` counts as options. For a list of channels that may be empty, use `unsubscribe/2`.
  """
  @spec unsubscribe(Argument.t() | [Argument.t()] | Embedded.target()) :: :ok
  def unsubscribe(channels_or_options \\ []) do
    if Keyword.keyword?(channels_or_options) do
      Scope.refuse_in_transaction!("unsubscribe")
      {store, _db} = Embedded.place(own(channels_or_options))
      Subscriber.stop(store)
    else
      unsubscribe(channels_or_options, [])
    end
  end

  @doc """
  Leaves one or more channels, and keeps the process's other subscriptions. Messages already
  received stay in its mailbox.

      iex> FerricStore.subscribe(["room:1", "room:2"])
      iex> FerricStore.unsubscribe("room:1")
      iex> {FerricStore.publish("room:1", "hello"), FerricStore.publish("room:2", "hello")}
      {0, 1}
  """
  @spec unsubscribe(Argument.t() | [Argument.t()], Embedded.target()) :: :ok
  def unsubscribe(channels, options),
    do: remove("unsubscribe", options, fn _store, _db -> named(:channel, channels) end)

  @doc """
  Ends what `psubscribe/2` has begun for these patterns.

      iex> FerricStore.psubscribe("order:*")
      iex> FerricStore.punsubscribe("order:*")
      iex> FerricStore.publish("order:7", "paid")
      0
  """
  @spec punsubscribe(Argument.t() | [Argument.t()], Embedded.target()) :: :ok
  def punsubscribe(patterns, options \\ []),
    do: remove("punsubscribe", options, fn _store, _db -> named(:pattern, patterns) end)

  @doc """
  Ends what `subscribe_keys/2` has begun for this pattern.

      iex> FerricStore.subscribe_keys("session:*")
      iex> FerricStore.unsubscribe_keys("session:*")
      :ok
  """
  @spec unsubscribe_keys(Argument.t(), Embedded.target()) :: :ok
  def unsubscribe_keys(pattern, options \\ []) do
    # Checkouts are known while the store is restarted, and a store without a sandbox has none.
    remove("unsubscribe_keys", options, fn store, db ->
      [{:keys, key_channels(Sandbox.database(store, db), pattern), nil}]
    end)
  end

  defp key_channels(database, pattern),
    do: "__keyspace@#{database}__:" <> Argument.to_binary(pattern)

  # Subscriptions have their own session, so a pipeline does not tie them to its database.
  defp add(function, options, subscriptions) do
    Scope.refuse_in_transaction!(function)
    {store, db, timeout} = Embedded.resolve(own(options))

    case Store.lookup(store) do
      {_handle, _owner, parts} ->
        Deadline.within(timeout, fn -> Subscriber.add(store, subscriptions.(parts, db)) end)

      :unavailable ->
        Store.unavailable(store)
    end
  end

  defp remove(function, options, subscriptions) do
    Scope.refuse_in_transaction!(function)
    {store, db, timeout} = Embedded.resolve(own(options))
    Deadline.within(timeout, fn -> Subscriber.remove(store, subscriptions.(store, db)) end)
  end

  defp own(options), do: Keyword.merge([store: FerricStore, db: 0], options)

  defp named(_kind, nil), do: raise(ArgumentError, "nil is not a valid channel")

  defp named(kind, names),
    do: for(name <- Argument.names(names), do: {kind, Argument.to_binary(name)})
end
