defmodule FerricStore.Embedded.Changes do
  @moduledoc """
  The change feed as a stream. See the [guide](change-feed.md). Call these functions through
  `FerricStore`.
  """

  use FerricStore.Embedded.Family, group: "Change feed"
  alias FerricStore.{Embedded, Error}
  alias FerricStore.Embedded.{Argument, Scope}

  @typedoc "A place in the feed. It is valid on every node, and after restarts."
  @type cursor :: String.t()

  @type db :: non_neg_integer()

  @typedoc "`expires_at` is in Unix milliseconds, and `type` is the reply of `TYPE`."
  @type event ::
          %{
            event: :set,
            db: db(),
            key: binary(),
            type: String.t(),
            expires_at: pos_integer() | nil,
            value: binary()
          }
          | %{
              event: :changed,
              db: db(),
              key: binary(),
              type: String.t(),
              expires_at: pos_integer() | nil
            }
          | %{event: :delete, db: db(), key: binary()}
          | %{event: :flush, db: db()}
          | %{event: :flush, db: db(), slots: String.t()}
          | %{event: :split, group: non_neg_integer(), slots: String.t(), first_cursor: cursor()}
          | %{event: :swap, db: db(), other_db: db()}
          | %{event: :commit | :progress, cursor: cursor()}

  @block_ms 10_000
  @retry_ms 100
  @temporary ["CLUSTERDOWN", "TRYAGAIN", "LOADING"]
  @atoms Map.new(
           ~w(event db other_db key type expires_at value cursor set changed delete flush swap
              commit split group slots first_cursor)a,
           &{Atom.to_string(&1), &1}
         )

  @doc """
  Returns the cursor of the change feed that is after every write acknowledged so far.

      iex> FerricStore.set("a", 1)
      iex> FerricStore.changes_cursor() |> FerricStore.changes() |> Enum.to_list()
      []
  """
  @spec changes_cursor(Embedded.target()) :: cursor() | Embedded.error()
  def changes_cursor(options \\ []) do
    with [cursor, _events] <- execute(["$"], options), do: cursor
  end

  @doc """
  Returns a lazy stream of the committed changes after a cursor, or after now for `"$"`.

  The feed carries states, not every operation: writes to one key that are committed together may
  appear as one event, and an event may repeat a key's current state. To resume later, keep the
  cursor of the last `:commit` event, which ends an atomic group of changes, or of a `:progress`
  event, which reports that only filtered-out changes have passed.

      iex> cursor = FerricStore.changes_cursor()
      iex> FerricStore.set("user:1", "Ada")
      iex> [set, %{event: :commit, cursor: cursor}] = Enum.to_list(FerricStore.changes(cursor))
      iex> set
      %{event: :set, db: 0, key: "user:1", type: "string", expires_at: nil, value: "Ada"}
      iex> FerricStore.hset("user:2", %{"name" => "Grace"})
      iex> FerricStore.changes(cursor, follow: true, match: "user:*") |> Enum.take(1)
      [%{event: :changed, db: 0, key: "user:2", type: "hash", expires_at: nil}]

  ## Options

    * `:follow` - waits for further changes instead of ending at the last one. Defaults to `false`
    * `:match` - a glob pattern for keys
    * `:db` - only the changes of this database. Defaults to all, or to a sandbox's own
    * `:count` - how many changes to read at a time. Defaults to 100
    * `:timeout` - milliseconds to wait for a leader or the archive. Defaults to `:infinity`
    * `:group` - the ID of the group to read, which a sharded cluster requires. A `:split` event
      names a new group, and the cursor at which its feed begins
    * `:store` - the store's name

  The stream continues across a failover. It raises `FerricStore.Error` if it cannot go on, with the
  code `"NOCURSOR"` if the cursor has expired or belongs to another store or history.
  """
  @spec changes(cursor(), keyword()) :: Enumerable.t(event())
  def changes(cursor, options \\ []) when is_binary(cursor) do
    {follow?, options} = Keyword.pop(options, :follow, false)
    {group, options} = Keyword.pop(options, :group)
    {words, target} = Argument.options(options, [:match, :count])
    {store, db, timeout} = Embedded.resolve(target)
    if follow?, do: Scope.refuse_in_transaction!("changes with follow: true")
    database = store |> Scope.at(db, & &1.database) |> FerricStore.Error.unwrap()

    feed = %{
      store: store,
      group: group,
      timeout: timeout,
      follow?: follow?,
      words: words,
      only: if(Keyword.has_key?(target, :db) or database != db, do: {database, db})
    }

    Stream.resource(fn -> start(feed, cursor) end, &step(feed, &1), fn _state -> :ok end)
  end

  # The state is the next cursor, and the last one that the caller has been given.
  defp start(feed, "$"), do: start(feed, hd(call(feed, ["$"], 0)))
  defp start(_feed, cursor), do: {cursor, cursor}

  defp step(_feed, :done), do: {:halt, :done}

  defp step(feed, {cursor, given}) do
    {block, block_ms} = if feed.follow?, do: {["BLOCK", @block_ms], @block_ms}, else: {[], 0}

    case call(feed, [cursor | feed.words] ++ block, block_ms) do
      [next, []] when feed.follow? ->
        {progress(next, given), {next, next}}

      [^cursor, []] ->
        {if("MATCH" in feed.words, do: progress(cursor, given), else: []), :done}

      [next, events] ->
        events = Enum.map(events, &decode/1)
        given = Enum.reduce(events, given, &Map.get(&1, :cursor, &2))
        {Enum.flat_map(events, &select(&1, feed.only)), {next, given}}
    end
  end

  defp progress(cursor, cursor), do: []
  defp progress(cursor, _given), do: [%{event: :progress, cursor: cursor}]

  defp decode(event) do
    event = Map.new(event, fn {field, value} -> {Map.fetch!(@atoms, field), value} end)
    %{event | event: Map.fetch!(@atoms, event.event)}
  end

  # In a sandbox, the caller knows its database by another number.
  defp select(%{db: database} = event, {database, db}), do: [%{event | db: db}]
  defp select(%{other_db: database} = event, {database, db}), do: [%{event | other_db: db}]
  defp select(%{db: _other}, {_database, _db}), do: []
  defp select(event, _only), do: [event]

  defp call(%{timeout: :infinity} = feed, words, _block_ms), do: attempt(feed, words, :infinity)
  defp call(feed, words, block_ms), do: attempt(feed, words, now() + feed.timeout + block_ms)

  # Reading has no effect, so it is repeated after any error that a new leader may end.
  defp attempt(feed, words, deadline) do
    timeout = if deadline == :infinity, do: :infinity, else: max(deadline - now(), 0)
    reply = execute(words, store: feed.store, timeout: timeout, group: feed.group)

    if temporary?(reply) and timeout != 0 do
      Process.sleep(@retry_ms)
      attempt(feed, words, deadline)
    else
      Error.unwrap(reply)
    end
  end

  defp execute(words, options) do
    case Keyword.pop(options, :group) do
      {nil, options} -> Embedded.execute(["FERRICSTORE.CHANGES" | words], options)
      _group -> Embedded.command(["FERRICSTORE.CHANGES" | words], options)
    end
  end

  defp temporary?({:error, message}),
    do: String.starts_with?(message, @temporary) or Error.unknown_outcome?(message)

  defp temporary?(_reply), do: false

  defp now, do: System.monotonic_time(:millisecond)
end
