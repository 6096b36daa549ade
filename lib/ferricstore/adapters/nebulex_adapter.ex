alias FerricStore.Adapters.Library

moduledoc = """
A `Nebulex` 2 and 3 adapter for caches that survive restarts and can be larger than memory.

    defmodule Shop.Cache do
      use Nebulex.Cache, otp_app: :shop, adapter: FerricStore.NebulexAdapter
    end

    config :shop, Shop.Cache, target: [store: Shop.Data, db: 1]

The options are:

  * `:target` - the store and database
  * `:prefix` - the key prefix. Defaults to the cache's name. In Nebulex 3, a cache whose name is
    `nil` or a `:via` tuple must set it
  * `:stats` - whether to count hits, misses and writes, which needs `telemetry`. As in Nebulex's
    own adapters, it defaults to `false` in Nebulex 2 and to `true` in Nebulex 3

Integers are stored as text, so that other clients can increment them. Everything else is stored as
Erlang terms, alike for both versions of Nebulex. An entry that this VM cannot decode, such as one
with an atom that a deploy removed, is a miss for reads and `has_key?`, and `put_new` replaces it.

A query selects all entries or a list of keys. In Nebulex 3, `select: :entry` returns maps with
`:key`, `:value` and the remaining `:ttl`. A cache's `transaction` locks keys and has no rollback.
"""

cond do
  not Library.has?(Nebulex.Adapter) ->
    :ok

  Library.has?(Nebulex.Adapter.KV) and Library.matches?(:nebulex, "~> 3.0") ->
    defmodule FerricStore.NebulexAdapter do
      @moduledoc moduledoc

      @behaviour Nebulex.Adapter
      @behaviour Nebulex.Adapter.KV
      @behaviour Nebulex.Adapter.Queryable
      @behaviour Nebulex.Adapter.Transaction
      @behaviour Nebulex.Adapter.Info
      use Nebulex.Adapter.Observable

      alias FerricStore.Adapters.{Cache, CacheLocks, CacheProcess, Commands}
      alias FerricStore.Embedded.Deadline
      alias Nebulex.Adapters.Common.Info

      @impl Nebulex.Adapter
      defmacro __before_compile__(_env), do: :ok

      @impl Nebulex.Adapter
      def init(options) do
        name = Keyword.get(options, :name, options[:cache])

        # Nebulex also passes nil for a :via name. Such caches would see each other's entries.
        if name == nil and not Keyword.has_key?(options, :prefix),
          do: raise(ArgumentError, "a cache whose :name is not an atom needs the :prefix option")

        cache = Cache.new(name, options)
        stats? = Keyword.get(options, :stats, true)
        counter = if stats?, do: Info.Stats.init(Keyword.fetch!(options, :telemetry_prefix))
        child = CacheProcess.child_spec(fn -> counter && Nebulex.Telemetry.detach(counter) end)
        {:ok, child, Map.put(cache, :stats_counter, counter)}
      end

      @impl Nebulex.Adapter.KV
      def fetch(meta, key, options), do: lookup(key, options, fn -> Cache.fetch(meta, key) end)

      @impl Nebulex.Adapter.KV
      def take(meta, key, options), do: lookup(key, options, fn -> Cache.take(meta, key) end)

      @impl Nebulex.Adapter.KV
      def ttl(meta, key, options),
        do:
          lookup(key, options, fn ->
            if ttl = Cache.ttl(meta, key), do: {:ok, ttl}, else: :error
          end)

      @impl Nebulex.Adapter.KV
      def put(meta, key, value, on_write, ttl, keep_ttl?, options),
        do: run(options, fn -> {:ok, Cache.put(meta, key, value, on_write, ttl, keep_ttl?)} end)

      @impl Nebulex.Adapter.KV
      def put_all(meta, entries, on_write, ttl, options),
        do: run(options, fn -> {:ok, Cache.put_all(meta, entries, on_write, ttl)} end)

      @impl Nebulex.Adapter.KV
      def delete(meta, key, options), do: run(options, fn -> Cache.delete(meta, key) end)

      @impl Nebulex.Adapter.KV
      def has_key?(meta, key, options),
        do: run(options, fn -> {:ok, Cache.has_key?(meta, key)} end)

      @impl Nebulex.Adapter.KV
      def expire(meta, key, ttl, options),
        do: run(options, fn -> {:ok, Cache.expire(meta, key, ttl)} end)

      @impl Nebulex.Adapter.KV
      def touch(meta, key, options), do: run(options, fn -> {:ok, Cache.touch(meta, key)} end)

      @impl Nebulex.Adapter.KV
      def update_counter(meta, key, amount, default, ttl, options),
        do: run(options, fn -> {:ok, Cache.increment(meta, key, amount, default, ttl)} end)

      @impl Nebulex.Adapter.Queryable
      def execute(meta, %{op: :count_all, query: query}, options),
        do: run(options, fn -> {:ok, Cache.count(meta, selection(query))} end)

      def execute(meta, %{op: :delete_all, query: query}, options),
        do: run(options, fn -> {:ok, Cache.delete_all(meta, selection(query))} end)

      def execute(meta, %{op: :get_all} = query, options) do
        {:ok, stream} = stream(meta, query, options)
        run(options, fn -> {:ok, Enum.to_list(stream)} end)
      end

      @impl Nebulex.Adapter.Queryable
      def stream(meta, %{query: query, select: select}, options) do
        page = Keyword.get(options, :max_entries, Cache.page())
        {:ok, Cache.stream(meta, selection(query), select, page)}
      end

      @impl Nebulex.Adapter.Transaction
      def transaction(meta, fun, options) do
        with :aborted <- CacheLocks.run({meta.target, meta.prefix}, fun, options),
             do: {:error, Nebulex.Error.exception(reason: :transaction_aborted, cache: meta.name)}
      end

      @impl Nebulex.Adapter.Transaction
      def in_transaction?(meta, _options), do: {:ok, CacheLocks.held?({meta.target, meta.prefix})}

      @impl Nebulex.Adapter.Info
      def info(meta, spec, _options), do: {:ok, Info.info(meta, spec)}

      defp selection({:q, nil}), do: :all
      defp selection({:in, keys}), do: {:in, keys}

      defp selection({:q, query}) do
        raise Nebulex.QueryError,
          message: "only query: nil and in: keys are supported, got: #{inspect(query)}",
          query: query
      end

      defp lookup(key, options, fun),
        do: with(:error <- run(options, fun), do: {:error, Nebulex.KeyError.exception(key: key)})

      defp run(options, fun) do
        timeout = Keyword.get(options, :timeout, :infinity)

        with {:error, exception} <- Commands.attempt(fn -> Deadline.within(timeout, fun) end) do
          reason = if Map.get(exception, :code) == "TIMEOUT", do: :timeout, else: exception
          {:error, Nebulex.Error.exception(reason: reason)}
        end
      end
    end

  Library.has?(Nebulex.Adapter.Entry) and Library.matches?(:nebulex, "~> 2.4") ->
    defmodule FerricStore.NebulexAdapter do
      @moduledoc moduledoc

      @behaviour Nebulex.Adapter
      @behaviour Nebulex.Adapter.Entry
      @behaviour Nebulex.Adapter.Queryable
      use Nebulex.Adapter.Persistence
      use Nebulex.Adapter.Stats
      use Nebulex.Adapter.Transaction

      import Nebulex.Adapter, only: [defspan: 2]
      alias FerricStore.Adapters.{Cache, CacheProcess}

      @impl Nebulex.Adapter
      defmacro __before_compile__(_env), do: :ok

      @impl Nebulex.Adapter
      def init(options) do
        name = options[:name] || Keyword.fetch!(options, :cache)
        counter = Nebulex.Adapter.Stats.init(options)

        meta =
          Map.merge(Cache.new(name, options), %{
            name: name,
            telemetry: Keyword.get(options, :telemetry, false),
            telemetry_prefix: options[:telemetry_prefix],
            stats_counter: counter
          })

        if counter do
          event = meta.telemetry_prefix ++ [:command, :stop]
          handler = &Nebulex.Telemetry.StatsHandler.handle_event/4
          Nebulex.Telemetry.attach_many(counter, [event], handler, counter)
        end

        child = CacheProcess.child_spec(fn -> counter && Nebulex.Telemetry.detach(counter) end)
        {:ok, child, meta}
      end

      @impl Nebulex.Adapter.Entry
      defspan get(meta, key, _options) do
        value_or_nil(Cache.fetch(meta, key))
      end

      @impl Nebulex.Adapter.Entry
      defspan get_all(meta, keys, _options) do
        meta |> Cache.stream({:in, keys}, {:key, :value}, Cache.page()) |> Map.new()
      end

      @impl Nebulex.Adapter.Entry
      defspan put(meta, key, value, ttl, on_write, options) do
        keep_ttl? = on_write == :replace and ttl == :infinity and options[:ttl] == nil
        Cache.put(meta, key, value, on_write, ttl, keep_ttl?)
      end

      @impl Nebulex.Adapter.Entry
      defspan put_all(meta, entries, ttl, on_write, _options) do
        # In Nebulex 2, nil means a miss and is never stored.
        Cache.put_all(meta, Enum.reject(entries, &(elem(&1, 1) == nil)), on_write, ttl)
      end

      @impl Nebulex.Adapter.Entry
      defspan delete(meta, key, _options) do
        Cache.delete(meta, key)
      end

      @impl Nebulex.Adapter.Entry
      defspan take(meta, key, _options) do
        value_or_nil(Cache.take(meta, key))
      end

      @impl Nebulex.Adapter.Entry
      defspan has_key?(meta, key) do
        Cache.has_key?(meta, key)
      end

      @impl Nebulex.Adapter.Entry
      defspan ttl(meta, key) do
        Cache.ttl(meta, key)
      end

      @impl Nebulex.Adapter.Entry
      defspan expire(meta, key, ttl) do
        Cache.expire(meta, key, ttl)
      end

      @impl Nebulex.Adapter.Entry
      defspan touch(meta, key) do
        Cache.touch(meta, key)
      end

      @impl Nebulex.Adapter.Entry
      defspan update_counter(meta, key, amount, ttl, default, _options) do
        Cache.increment(meta, key, amount, default, ttl)
      end

      @impl Nebulex.Adapter.Queryable
      defspan execute(meta, operation, query, options) do
        case operation do
          :all -> meta |> select(query, options) |> Enum.to_list()
          :count_all -> Cache.count(meta, selection(query))
          :delete_all -> Cache.delete_all(meta, selection(query))
        end
      end

      @impl Nebulex.Adapter.Queryable
      defspan stream(meta, query, options) do
        select(meta, query, options)
      end

      defp select(meta, query, options) do
        return = Keyword.get(options, :return, :key)
        page = Keyword.get(options, :page_size, Cache.page())
        stream = Cache.stream(meta, selection(query), return, page)
        if return == :entry, do: Stream.map(stream, &entry/1), else: stream
      end

      # An entry expires `ttl` after it was touched, and the store reports the time that remains.
      defp entry(fields) do
        now = System.system_time(:millisecond)
        struct!(Nebulex.Entry, Map.merge(fields, %{touched: now, time_unit: :millisecond}))
      end

      defp selection(query) when query in [nil, :unexpired], do: :all
      defp selection(:expired), do: {:in, []}
      defp selection({:in, keys}) when is_list(keys), do: {:in, keys}

      defp selection(query) do
        raise Nebulex.QueryError,
          message: "only nil, :unexpired, :expired and {:in, keys} are supported",
          query: query
      end

      defp value_or_nil({:ok, value}), do: value
      defp value_or_nil(:error), do: nil
    end

  true ->
    Library.refuse(FerricStore.NebulexAdapter, :nebulex, "~> 2.4 or ~> 3.0",
      behaviour: Nebulex.Adapter
    )
end
