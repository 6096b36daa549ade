defmodule FerricStore.HotCache do
  @moduledoc """
  An ETS cache of recently read, decoded values.

  Each entry holds the engine's version of its value (`FerricStore.Native.version_of/3`), which is
  never reused for that key. A read looks up the current version in the engine's index and uses the
  entry only if it matches, so the cache is never stale.

  On a cluster node that may lag behind the leader, a match counts only after the node has caught up
  with every acknowledged write. That takes a round trip, which concurrent readers share, but spares
  transferring and decoding the value.

  There are two tables, and new entries go to the young one. When it reaches half of the size limit,
  the old one is emptied and the two swap roles. A hit in the old table moves the entry to the young
  one. Entries in use therefore stay cached, and most reads write nothing.

  Readers do this work themselves and can be killed at any step. An entry's bytes are therefore
  counted before it is inserted, a full table takes no more, and an interrupted swap is taken over
  by the next reader.
  """

  alias FerricStore.Embedded.{Argument, Deadline, Scope, Session}
  alias FerricStore.{Embedded, Native, Store}

  @enforce_keys [:tables, :lock, :state, :reads, :adapts?, :prefixes]
  defstruct @enforce_keys

  @opaque t :: %__MODULE__{
            tables: {:ets.table(), :ets.table()},
            lock: :ets.table(),
            state: :atomics.atomics_ref(),
            reads: :counters.counters_ref(),
            adapts?: boolean(),
            prefixes: [binary()]
          }

  @typedoc "The `FerricStore` functions that can use the cache."
  @type kind :: :get | :fetch | :hgetall

  @type decode :: (reply :: term(), options :: keyword() -> term())

  @typedoc "The store option `:cache`."
  @type options :: [max_bytes: non_neg_integer(), prefixes: [binary()]]

  @typedoc "Cache statistics: hits, misses, entries and approximate size in bytes."
  @type figures :: %{
          hits: non_neg_integer(),
          misses: non_neg_integer(),
          entries: non_neg_integer(),
          bytes: non_neg_integer()
        }

  # Places in `state`: which table is young, the bytes of each, and their limit.
  @young 1
  @bytes {2, 3}
  @half 4

  # Places in `reads`.
  @hits 1
  @misses 2

  # About what an entry takes beside its value and key.
  @overhead 120

  @defaults [max_bytes: 64 * 1024 * 1024, prefixes: []]

  @doc """
  Creates an empty cache that lives as long as the calling process. The options are `:max_bytes`
  (default 64 MiB) and `:prefixes` of keys that are always read through it.
  """
  @spec new(options()) :: t()
  def new(options) do
    adapts? = not Keyword.has_key?(options, :max_bytes)
    options = Keyword.validate!(options, @defaults)
    state = :atomics.new(4, signed: true)
    :atomics.put(state, @half, div(options[:max_bytes], 2))

    table = fn ->
      :ets.new(__MODULE__, [:set, :public, read_concurrency: true, write_concurrency: true])
    end

    %__MODULE__{
      tables: {table.(), table.()},
      lock: :ets.new(__MODULE__, [:set, :public]),
      state: state,
      reads: :counters.new(2, [:write_concurrency]),
      adapts?: adapts?,
      prefixes: options[:prefixes]
    }
  end

  @doc "Keeps a cache of the default size within half of the store's current memory budget."
  @spec fit(t() | nil, non_neg_integer()) :: :ok
  def fit(nil, _budget), do: :ok
  def fit(%{adapts?: false}, _budget), do: :ok

  def fit(%{state: state} = cache, budget) do
    limit = min(div(budget, 2), @defaults[:max_bytes])
    :atomics.put(state, @half, div(limit, 2))

    for _table <- 1..2,
        :atomics.get(state, elem(@bytes, 0)) + :atomics.get(state, elem(@bytes, 1)) > limit,
        do: swap(cache, :atomics.get(state, @young))

    :ok
  end

  @doc """
  Reads a key and returns the reply as converted by `decode`, which also gets the options. Uses the
  cache if `cache: true` is set or the key has a cached prefix. Also accepts the options common to
  all commands. A value is cached only if `stays?` confirms that nothing but a command can change it.
  """
  @spec read(kind(), Argument.t(), keyword(), decode() | nil, (term() -> boolean()) | nil) ::
          term()
  def read(kind, key, options, decode \\ nil, stays? \\ nil) do
    request = {kind, Argument.to_binary(key), options, decode, stays?}
    {store, database, :infinity} = Scope.defaults()
    with_options(options, request, store, database, nil)
  end

  # Most calls have only these options. They are spared the general validation.
  defp with_options([], request, store, database, wanted?),
    do: read_at(request, store, database, wanted?)

  defp with_options([{:store, store} | rest], request, FerricStore, database, wanted?)
       when is_atom(store),
       do: with_options(rest, request, store, database, wanted?)

  defp with_options([{:cache, wanted?} | rest], request, store, database, nil),
    do: with_options(rest, request, store, database, wanted?)

  defp with_options(_others, {kind, _key, options, _decode, _stays?} = request, _, _, _) do
    options = if kind == :fetch, do: Embedded.Terms.without_trust(options), else: options
    {wanted?, target} = Keyword.pop(options, :cache)
    {store, database, timeout} = Embedded.resolve(target)
    Deadline.within(timeout, fn -> read_at(request, store, database, wanted?) end)
  end

  defp read_at({kind, key, _options, _decode, stays?} = request, store, database, wanted?) do
    case Store.lookup(store) do
      # A transaction has to watch what it reads.
      {handle, _owner, %{cache: cache}} = entry ->
        if cache != nil and wanted?(wanted?, cache, key) and not Scope.any?() do
          id = {key, kind, database}

          with :miss <- find(cache, store, handle, id) do
            :counters.add(cache.reads, @misses, 1)

            fill(
              cache,
              {store, handle},
              id,
              fn -> load(request, store, entry, database) end,
              stays?
            )
          end
        else
          load(request, store, entry, database)
        end

      :unavailable ->
        Store.unavailable(store)
    end
  end

  defp load({kind, key, options, decode, _stays?}, store, entry, database) do
    reply = Scope.run(store, entry, database, [command(kind), key])
    if decode, do: decode.(reply, options), else: reply
  end

  defp wanted?(nil, %{prefixes: []}, _key), do: false
  defp wanted?(nil, %{prefixes: prefixes}, key), do: String.starts_with?(key, prefixes)
  defp wanted?(wanted?, _cache, _key), do: wanted?

  defp command(:hgetall), do: "HGETALL"
  defp command(_get_or_fetch), do: "GET"

  @doc "Returns a store's cache statistics."
  @spec figures(Store.name()) :: figures()
  def figures(store) do
    {_handle, _owner, %{cache: cache}} = Store.entry(store)
    tables = if cache, do: Tuple.to_list(cache.tables), else: []
    # The process of a store may have ended.
    sizes = for table <- tables, size = :ets.info(table, :size), is_integer(size), do: size

    %{
      hits: if(cache, do: :counters.get(cache.reads, @hits), else: 0),
      misses: if(cache, do: :counters.get(cache.reads, @misses), else: 0),
      entries: Enum.sum(sizes),
      bytes:
        if(cache,
          do: Enum.sum(for(at <- Tuple.to_list(@bytes), do: :atomics.get(cache.state, at))),
          else: 0
        )
    }
  end

  defp find(%{tables: tables} = cache, store, handle, id) do
    young = :atomics.get(cache.state, @young)

    case :ets.lookup(elem(tables, young), id) do
      [{_id, version, value, _bytes}] ->
        if current?(store, handle, id, version), do: hit(cache, value), else: :miss

      [] ->
        with [{_id, version, value, _bytes} = entry] <- :ets.lookup(elem(tables, 1 - young), id),
             true <- current?(store, handle, id, version) do
          insert(cache, young, entry)
          hit(cache, value)
        else
          _none_or_of_before -> :miss
        end
    end
  rescue
    # The store's process has ended, and its tables with it.
    ArgumentError -> :miss
  end

  defp hit(cache, value) do
    :counters.add(cache.reads, @hits, 1)
    value
  end

  defp current?(store, handle, {key, _kind, database} = id, version) do
    case Native.version_of(handle, database, key) do
      ^version -> true
      {:unconfirmed, ^version} -> Session.catch_up(store, handle) and local(handle, id) == version
      _other -> false
    end
  end

  defp local(handle, {key, _kind, database}),
    do: with({:unconfirmed, version} <- Native.version_of(handle, database, key), do: version)

  # Of the version that the value had before and after it was read.
  defp fill(cache, {store, handle}, {key, _kind, _database} = id, load, stays?) do
    version = local(handle, id)
    value = load.()

    if version != nil and keeps?(value) and (stays? == nil or stays?.(value)) and
         current?(store, handle, id, version) do
      bytes = bytes(value) + byte_size(key) + @overhead
      young = :atomics.get(cache.state, @young)
      # A key that is part of a larger binary would keep all of that in memory.
      id = put_elem(id, 0, :binary.copy(key))

      if bytes < div(:atomics.get(cache.state, @half), 4),
        do: insert(cache, young, {id, version, value, bytes})
    end

    value
  end

  defp keeps?({:error, _message}), do: false
  defp keeps?(value), do: value != nil

  defp bytes(value) when is_binary(value), do: byte_size(value)
  # Its words, and long binaries, which are not among them.
  defp bytes(value), do: :erts_debug.flat_size(value) * 8 + :erlang.external_size(value)

  defp insert(cache, young, {_id, _version, _value, bytes} = entry) do
    cond do
      reserve(cache, young, bytes) ->
        :ets.insert(elem(cache.tables, young), entry)

      swap(cache, young) and reserve(cache, 1 - young, bytes) ->
        :ets.insert(elem(cache.tables, 1 - young), entry)

      true ->
        false
    end
  rescue
    ArgumentError -> false
  end

  defp reserve(%{state: state} = cache, table, bytes) do
    used = :atomics.get(state, elem(@bytes, table))

    used + bytes <= :atomics.get(state, @half) and
      (:atomics.compare_exchange(state, elem(@bytes, table), used, used + bytes) == :ok or
         reserve(cache, table, bytes))
  end

  # Each step can be repeated, so whoever takes the lock from a dead process starts over.
  defp swap(%{state: state} = cache, young) do
    with true <- lock(cache.lock) do
      # Another reader may have been quicker.
      if :atomics.get(state, @young) == young do
        :ets.delete_all_objects(elem(cache.tables, 1 - young))
        :atomics.put(state, elem(@bytes, 1 - young), 0)
        :atomics.put(state, @young, 1 - young)
      end

      :ets.delete(cache.lock, :holder)
    end
  end

  defp lock(table) do
    for {:holder, pid} = held <- :ets.lookup(table, :holder),
        not Process.alive?(pid),
        do: :ets.delete_object(table, held)

    :ets.insert_new(table, {:holder, self()})
  end
end
