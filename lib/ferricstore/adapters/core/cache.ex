defmodule FerricStore.Adapters.Cache do
  @moduledoc false
  # The entries of a Nebulex cache, stored alike for every version of Nebulex.
  #
  # An entry is one string whose name is the cache's prefix and the encoded key. Earlier releases
  # encoded keys differently, so an entry can also have a legacy name. Reads look at all names and
  # prefer the current one. Writes remove the others, so that an old value cannot reappear.

  alias FerricStore.Adapters.Commands
  alias FerricStore.Embedded.{TermKey, Terms}

  @type t :: %{:target => keyword(), :prefix => binary(), optional(atom()) => term()}
  @type condition :: :put | :put_new | :replace

  @typedoc "All entries, or those with the given keys."
  @type selection :: :all | {:in, Enumerable.t()}

  # Keys that are scanned, read or deleted at a time.
  @page 500

  # The first byte of every encoded key. It tells this cache's entries from those of a cache whose
  # prefix merely starts with the same text.
  @term_tag <<131>>

  @spec new(term(), keyword()) :: t()
  def new(name, options) do
    prefix = Keyword.get(options, :prefix, inspect(name) <> ":")
    is_binary(prefix) || raise ArgumentError, ":prefix must be a string, got: #{inspect(prefix)}"
    target = Commands.target!(options)
    Commands.warn_of_ignored(options, [:prefix], FerricStore.NebulexAdapter)
    FerricStore.Store.warn_unless_started(target[:store], FerricStore.NebulexAdapter)
    %{target: target, prefix: prefix}
  end

  @doc "A value that this VM cannot decode, as after a deploy, is a miss."
  @spec fetch(t(), term()) :: {:ok, term()} | :error
  def fetch(cache, key), do: read(cache, names(cache, key))

  defp read(cache, names),
    do: names |> FerricStore.mget!(cache.target) |> Enum.find(& &1) |> decode(cache)

  @spec has_key?(t(), term()) :: boolean()
  def has_key?(cache, key), do: fetch(cache, key) != :error

  @spec touch(t(), term()) :: boolean()
  def touch(cache, key), do: FerricStore.touch!(names(cache, key), cache.target) > 0

  @spec ttl(t(), term()) :: timeout() | nil
  def ttl(cache, key) do
    # The current name is read last, because a concurrent write moves the entry there.
    cache
    |> names(key)
    |> List.foldr(nil, fn name, found -> FerricStore.pttl!(name, cache.target) || found end)
  end

  @doc "With `keep_ttl?`, `ttl` applies only to an entry that did not exist."
  @spec put(t(), term(), term(), condition(), timeout(), boolean()) :: boolean()
  def put(cache, key, value, :put, ttl, false) do
    [name | legacy] = names(cache, key)
    if stored?(cache, legacy), do: FerricStore.del!(legacy, cache.target)
    FerricStore.command!(["SET", name, encode(value) | expiry(ttl)], cache.target)
    true
  end

  def put(cache, key, value, condition, ttl, keep_ttl?) do
    set = ["SET", adopt(cache, key, "a conditional cache write"), encode(value)]
    create = set ++ ["NX" | expiry(ttl)]
    replace = set ++ ["XX" | if(keep_ttl?, do: ["KEEPTTL"], else: expiry(ttl))]

    case condition do
      :put_new ->
        FerricStore.command!(create, cache.target) == :ok or refill(cache, key, value, ttl)

      :replace ->
        FerricStore.command!(replace, cache.target) == :ok

      :put ->
        :ok in Commands.atomic!([replace, create], cache.target)
    end
  end

  # An entry that this VM cannot decode is a miss, so it must not block the write that follows one.
  defp refill(cache, key, value, ttl),
    do: not has_key?(cache, key) and put_all(cache, [{key, value}], :put_new, ttl)

  @spec put_all(t(), Enumerable.t(), :put | :put_new, timeout()) :: boolean()
  def put_all(cache, entries, condition, ttl) do
    if condition == :put_new, do: Commands.outside_transaction!("a conditional cache write")
    entries = for {key, value} <- entries, do: {names(cache, key), encode(value)}

    write = fn ->
      if condition == :put_new and Enum.any?(entries, &(read(cache, elem(&1, 0)) != :error)) do
        false
      else
        for {[name | legacy], bytes} <- entries do
          FerricStore.del!(legacy, cache.target)
          FerricStore.command!(["SET", name, bytes | expiry(ttl)], cache.target)
        end

        true
      end
    end

    {:ok, written?} = write |> FerricStore.transaction(cache.target) |> FerricStore.Error.unwrap()
    written?
  end

  @spec delete(t(), term()) :: :ok
  def delete(cache, key) do
    FerricStore.del!(names(cache, key), cache.target)
    :ok
  end

  @spec take(t(), term()) :: {:ok, term()} | :error
  def take(cache, key),
    do:
      cache
      |> adopt(key, "taking a cache entry")
      |> FerricStore.getdel!(cache.target)
      |> decode(cache)

  @spec expire(t(), term(), timeout()) :: boolean()
  def expire(cache, key, ttl) do
    name = adopt(cache, key, "changing a cache entry's TTL")

    if ttl == :infinity,
      do: match?([_, 1], Commands.atomic!([["PERSIST", name], ["EXISTS", name]], cache.target)),
      else: FerricStore.pexpire!(name, ttl, cache.target)
  end

  @doc "`default` and `ttl` apply only to a counter that did not exist."
  @spec increment(t(), term(), integer(), integer(), timeout()) :: integer()
  def increment(cache, key, amount, default, ttl) do
    name = adopt(cache, key, "a cache counter")

    # The counter must not expire between the two commands, or INCRBY would recreate it without a
    # TTL. So they are atomic, and the TTL is not zero.
    create = ["SET", name, default, "NX" | expiry(if ttl == 0, do: 1, else: ttl)]
    [_created, count] = Commands.atomic!([create, ["INCRBY", name, amount]], cache.target)
    count
  end

  @doc "Streams entries, `page` at a time, unless this VM cannot decode a field that is asked for."
  @spec stream(t(), selection(), :key | :value | {:key, :value} | :entry, pos_integer()) ::
          Enumerable.t()
  def stream(cache, :all, :key, page), do: keys(cache, :all, page)

  def stream(cache, selection, :key, page),
    do: cache |> keys(selection, page) |> Stream.filter(&stored?(cache, names(cache, &1)))

  def stream(cache, selection, {:key, :value}, page) do
    cache
    |> keys(selection, page)
    |> Stream.chunk_every(page)
    |> Stream.flat_map(&read_page(cache, &1))
  end

  def stream(cache, selection, :value, page),
    do: cache |> stream(selection, {:key, :value}, page) |> Stream.map(&elem(&1, 1))

  def stream(cache, selection, :entry, page) do
    cache
    |> stream(selection, {:key, :value}, page)
    |> Stream.map(fn {key, value} -> %{key: key, value: value, ttl: ttl(cache, key)} end)
    |> Stream.reject(&(&1.ttl == nil))
  end

  def stream(_cache, _selection, fields, _page) do
    raise ArgumentError,
          "expected :key, :value, {:key, :value} or :entry, got: #{inspect(fields)}"
  end

  @doc "The default page size of `stream/4`."
  @spec page() :: pos_integer()
  def page, do: @page

  @spec count(t(), selection()) :: non_neg_integer()
  def count(cache, selection), do: cache |> stream(selection, :key, @page) |> Enum.count()

  @doc "Also deletes entries whose keys this VM cannot decode."
  @spec delete_all(t(), selection()) :: non_neg_integer()
  def delete_all(cache, selection) do
    Commands.outside_transaction!("deleting several cache entries")

    names =
      case selection do
        :all -> scan(cache, @page)
        {:in, keys} -> Stream.flat_map(keys, &names(cache, &1))
      end

    names
    |> Stream.chunk_every(@page)
    |> Enum.reduce(0, &(&2 + FerricStore.unlink!(&1, cache.target)))
  end

  defp keys(_cache, {:in, keys}, _page), do: Stream.uniq(keys)

  # SCAN can repeat a key that is written meanwhile, and an entry can have several names.
  defp keys(cache, :all, page) do
    cache
    |> scan(page)
    |> Stream.flat_map(fn name ->
      size = byte_size(cache.prefix)

      case Terms.decode(binary_part(name, size, byte_size(name) - size), cache.target) do
        {:ok, key} -> [TermKey.restore(key)]
        {:error, _undecodable} -> []
      end
    end)
    |> Stream.uniq()
  end

  defp scan(cache, page) do
    literal = String.replace(cache.prefix, ["*", "?", "[", "]", "\\"], &("\\" <> &1))
    FerricStore.scan_stream([match: literal <> @term_tag <> "*", count: page] ++ cache.target)
  end

  defp read_page(cache, keys) do
    names = Enum.map(keys, &names(cache, &1))
    values = FerricStore.mget!(Enum.concat(names), cache.target)

    {entries, []} =
      keys
      |> Enum.zip(names)
      |> Enum.flat_map_reduce(values, fn {key, names}, values ->
        {own, rest} = Enum.split(values, length(names))
        {for({:ok, value} <- [decode(Enum.find(own, & &1), cache)], do: {key, value}), rest}
      end)

    entries
  end

  defp names(cache, key),
    do: for(bytes <- [TermKey.encode(key) | TermKey.legacy(key)], do: cache.prefix <> bytes)

  # Returns the current name of an entry, after moving the entry there. For writes whose result
  # depends on what is stored.
  defp adopt(cache, key, operation) do
    Commands.outside_transaction!(operation)
    [name | legacy] = names(cache, key)

    if stored?(cache, legacy) do
      # COPY keeps the TTL, and does nothing if the source is missing or the destination exists.
      copies = for old <- legacy, do: ["COPY", old, name]
      Commands.atomic!(copies ++ [["DEL" | legacy]], cache.target)
    end

    name
  end

  defp stored?(cache, names), do: FerricStore.exists!(names, cache.target) > 0

  defp encode(number) when is_integer(number), do: Integer.to_string(number)
  defp encode(term), do: :erlang.term_to_binary(term)

  defp decode(nil, _cache), do: :error

  defp decode(bytes, cache) do
    case Terms.decode(bytes, cache.target) do
      {:ok, ^bytes} -> {:ok, integer_or_text(bytes)}
      {:ok, term} -> {:ok, term}
      {:error, _undecodable} -> :error
    end
  end

  # Other clients can store any text.
  defp integer_or_text(text) do
    String.to_integer(text)
  rescue
    ArgumentError -> text
  end

  defp expiry(:infinity), do: []
  # PX rejects zero, but a time in the past is accepted.
  defp expiry(0), do: ["PXAT", 1]
  defp expiry(milliseconds), do: ["PX", milliseconds]
end
