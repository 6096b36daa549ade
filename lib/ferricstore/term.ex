defmodule FerricStore.Term do
  @moduledoc """
  Stores Elixir terms, alone or in hashes, lists, sets, sorted sets and streams.

      iex> alias FerricStore.Term
      iex> Term.put({:user, 1}, %{name: "Ada", logins: 0}, ex: {1, :hour})
      :ok
      iex> Term.update({:user, 1}, nil, &%{&1 | logins: &1.logins + 1})
      %{name: "Ada", logins: 1}
      iex> Term.rpush("jobs", [{:mail, 1}, {:mail, 2}])
      2
      iex> Term.lpop("jobs")
      {:mail, 1}

  A function that is named like one of `FerricStore` takes the same options and returns the same,
  with terms in place of binaries. There are two differences:

    * An error of the store raises `FerricStore.Error`, because `{:error, reason}` can be a value.
    * A function that takes several elements always takes a list, because an element can be one.

  Functions that take and return no values, such as `FerricStore.del/2`, `FerricStore.expire/3` and
  `FerricStore.llen/2`, work on the same keys. For the rest, such as scripts, Pub/Sub and the expiry
  of hash fields, there are `encode/1` and `decode/2`.

  Binaries are stored as they are, so Redis clients can read them. Numbers are terms, so
  `FerricStore.incr/2` cannot change them. Reads take `:trust_stored_terms`, as in
  `FerricStore.fetch/2`. A pop that cannot decode what it has removed raises too, and the exception's
  `:reply` has the bytes.
  """

  use FerricStore.Embedded.Family, group: "Elixir terms"
  alias FerricStore.{Embedded, Error}
  alias FerricStore.Embedded.{Argument, Once, Optimistic, Terms}
  alias FerricStore.Term.Codec

  @type key :: Argument.key()
  @type score :: Embedded.SortedSets.score()
  @type wait :: timeout() | float() | FerricStore.Interval.t()
  @type list_end :: :left | :right
  @type entry :: {id :: binary(), [{term(), term()}] | nil}

  @terms {:each, :term}
  @pairs {:each, {:tuple, [:term, :term]}}
  @scored {:each, {:tuple, [:term]}}
  @entries {:each, {:tuple, [:raw, @pairs]}}
  @streams {:each, {:tuple, [:raw, @entries]}}

  @doc """
  Returns the bytes of a term. Equal terms have equal bytes, on every version of Elixir and OTP.

      iex> FerricStore.incr({:visits, 1})
      iex> FerricStore.command(["GET", FerricStore.Term.encode({:visits, 1})])
      "1"
  """
  @spec encode(term()) :: binary()
  def encode(term), do: Codec.member(term)

  @doc """
  Returns the term of a stored value, or of a composite key. `:store` names the store whose
  `:trust_stored_terms` applies.

      iex> FerricStore.incr({:visits, 1})
      iex> Enum.map(FerricStore.scan_stream(), &FerricStore.Term.decode/1)
      [{:visits, 1}]
  """
  @spec decode(binary(), keyword()) :: term()
  def decode(bytes, options \\ []) when is_binary(bytes),
    do: Codec.decode(bytes, :term, Keyword.validate!(options, [:store, :trust_stored_terms]))

  @doc """
  Stores a term, and returns `:ok`, or `nil` if `nx: true` or `xx: true` has prevented it. Also takes
  the expiry options of `FerricStore.set/3`, and `get: true`.
  """
  @spec put(key(), term(), keyword()) :: term()
  def put(key, term, options \\ []) do
    if Keyword.has_key?(Argument.options!(options), :ifeq) or Keyword.has_key?(options, :ifne),
      do: raise(ArgumentError, ":ifeq and :ifne compare bytes; use cas/4 to compare terms")

    with reply when reply != :ok <- FerricStore.put!(key, term, Terms.without_trust(options)),
         do: Codec.decode(reply, :term, options)
  end

  @doc "Stores a term unless the key exists, and returns whether it did. Takes expiry options."
  @spec put_new(key(), term(), keyword()) :: boolean() | :queued
  def put_new(key, term, options \\ []) do
    if Argument.options!(options)[:get],
      do: raise(ArgumentError, "put_new/3 does not take :get; use put/3")

    with reply when reply != :queued <- put(key, term, [nx: true] ++ options), do: reply == :ok
  end

  @doc "Stores several terms atomically. Takes the options of `FerricStore.msetex/2`."
  @spec put_many(Enumerable.t({key(), term()}), keyword()) :: :ok | nil | :queued
  def put_many(pairs, options \\ []) do
    pairs = Enum.map(pairs, fn {key, term} -> {key, Codec.value(term)} end)

    case Codec.run(options, &FerricStore.msetex(pairs, &1)) do
      true -> :ok
      false -> nil
      :queued -> :queued
    end
  end

  @doc "Returns the term, or the option `:default` if the key does not exist. Takes `:cache`."
  @spec get(key(), keyword()) :: term()
  def get(key, options \\ []) do
    case Terms.fetch(Argument.key(key), Keyword.delete(Argument.options!(options), :default)) do
      {:ok, term} -> term
      :error -> options[:default]
      {:error, message} -> raise Error, message
    end
  end

  @doc "Returns `{:ok, term}`, or `:error` if the key does not exist. Takes `:cache`."
  @spec fetch(key(), keyword()) :: {:ok, term()} | :error
  def fetch(key, options \\ []), do: FerricStore.fetch!(key, options)

  @doc "Returns the term, and raises `KeyError` if the key does not exist. Takes `:cache`."
  @spec fetch!(key(), keyword()) :: term()
  def fetch!(key, options \\ []), do: FerricStore.fetch_term!(key, options)

  @doc """
  Reads several keys atomically, and returns a map of those that exist.

      iex> FerricStore.Term.put_many(%{{:n, 1} => 1.5, {:n, 2} => nil})
      iex> FerricStore.Term.get_many([{:n, 1}, {:n, 2}, {:n, 3}])
      %{{:n, 1} => 1.5, {:n, 2} => nil}
  """
  @spec get_many([key()], keyword()) :: %{key() => term()}
  def get_many(keys, options \\ []) when is_list(keys) do
    values = Codec.run(options, &FerricStore.mget(keys, &1))

    for {key, bytes} <- Enum.zip(keys, values),
        bytes != nil,
        into: %{},
        do: {key, Codec.decode(bytes, :term, options)}
  end

  @doc """
  Replaces the term if it is strictly equal to `expected`, and returns whether it did. A missing key
  counts as `nil`. The TTL is preserved.

      iex> FerricStore.Term.cas("order", nil, %{state: :new})
      true
      iex> FerricStore.Term.cas("order", %{state: :paid}, %{state: :sent})
      false
  """
  @spec cas(key(), term(), term(), keyword()) :: boolean()
  def cas(key, expected, new, options \\ []) do
    change(key, nil, options, fn term ->
      if term === expected, do: {true, {:put, new}}, else: {false, :keep}
    end)
  end

  @doc "Deletes the key if its term is strictly equal to `expected`, and returns whether it did."
  @spec delifeq(key(), term(), keyword()) :: boolean()
  def delifeq(key, expected, options \\ []) do
    change(key, make_ref(), options, fn term ->
      if term === expected, do: {true, :delete}, else: {false, :keep}
    end)
  end

  @doc """
  Atomically replaces the term by what `fun` makes of it, and returns the new one. If the key does
  not exist, stores `default` without calling `fun`, as `Map.update/4` does.

  The TTL is preserved, unless `:ex`, `:px`, `:exat` or `:pxat` sets a new one. With `once: id`, the
  update takes effect at most once, and a retry returns the first result.

  An update is a [transaction](`FerricStore.transaction/2`), or a part of the enclosing one. `fun` runs
  again after a conflict, and its own calls to the same store and database are committed with it.
  `FerricStore.rollback/2` in `fun` ends the enclosing transaction.

  Without one, a rollback writes nothing and returns `{:error, reason}`. The writes of `fun` then
  return `:queued` and cause no conflict, and its reads do not see them. If one of them fails, the
  update raises and writes nothing.

      iex> for _ <- 1..2, do: FerricStore.Term.update("seen", [:first], &[:next | &1])
      [[:first], [:next, :first]]
  """
  @spec update(key(), term(), (term() -> term()), keyword()) :: term()
  def update(key, default, fun, options \\ []) when is_function(fun, 1) do
    missing = make_ref()

    change(key, missing, options, fn term ->
      new = if term === missing, do: default, else: fun.(term)
      {new, {:put, new}}
    end)
  end

  @doc """
  Same as `update/4`, but `fun` gets `nil` for a missing key, and returns `{result, new_term}`, or
  `:pop` to delete the key and return its term.

      iex> FerricStore.Term.put("stock", 3)
      iex> FerricStore.Term.get_and_update("stock", &{:reserved, &1 - 1})
      :reserved
  """
  @spec get_and_update(key(), (term() -> {result, term()} | :pop), keyword()) :: result | term()
        when result: term()
  def get_and_update(key, fun, options \\ []) when is_function(fun, 1) do
    change(key, nil, options, fn term ->
      case fun.(term) do
        {result, new} ->
          {result, {:put, new}}

        :pop ->
          {term, :delete}

        other ->
          raise ArgumentError, "expected {result, new_term} or :pop, got: #{inspect(other)}"
      end
    end)
  end

  # Terms are compared after decoding, because equal ones can be stored as different bytes.
  defp change(key, missing, options, decide) do
    key = bytes(key)

    {expiry, target} = Argument.options(Terms.without_trust(options), [:ex, :px, :exat, :pxat])
    {once, target} = Once.pop(target)
    check_expiry!(expiry)

    step = fn bytes ->
      {result, action} = decide.(if bytes, do: Codec.decode(bytes, :term, options), else: missing)
      {{:returned, result}, commands(key, action, expiry)}
    end

    target |> Embedded.at(&apply_change(&1, key, step, once)) |> Error.untag!()
  end

  defp check_expiry!([]), do: :ok

  defp check_expiry!(expiry) do
    with [_unit, time] <- expiry,
         {count, ""} when count > 0 and count < 1.0e15 <- Integer.parse(time) do
      :ok
    else
      _invalid -> raise ArgumentError, "an update takes one expiry option, with a positive time"
    end
  end

  defp apply_change(site, key, step, nil), do: Optimistic.update(site, ["GET", key], step)

  defp apply_change(site, key, step, once) do
    plan = Optimistic.update_plan(site, ["GET", key], step)
    # An error must not be stored as the result.
    plan = %{plan | body: &Error.unwrap(plan.body.(&1))}
    with {:ok, result} <- Once.transaction(site, once, plan, key), do: result
  end

  defp commands(key, {:put, term}, []), do: commands(key, {:put, term}, ["KEEPTTL"])
  defp commands(key, {:put, term}, expiry), do: [["SET", key, Codec.value(term) | expiry]]
  defp commands(key, :delete, _expiry), do: [["DEL", key]]
  defp commands(_key, :keep, _expiry), do: []

  @doc "Same as `FerricStore.mget/2`, for terms."
  @spec mget([key()], keyword()) :: [term()]
  def mget(keys, options \\ []),
    do: Codec.run(options, @terms, &FerricStore.mget(keys, &1))

  @doc "Same as `FerricStore.getdel/2`, for terms."
  @spec getdel(key(), keyword()) :: term()
  def getdel(key, options \\ []),
    do: Codec.run(options, :term, &FerricStore.getdel(key, &1))

  @doc "Same as `FerricStore.getex/2`, for terms."
  @spec getex(key(), keyword()) :: term()
  def getex(key, options \\ []),
    do: Codec.run(options, :term, &FerricStore.getex(key, &1))

  @doc "Same as `FerricStore.getset/3`, for terms."
  @spec getset(key(), term(), keyword()) :: term()
  def getset(key, term, options \\ []),
    do: Codec.run(options, :term, &FerricStore.getset(key, Codec.value(term), &1))

  @doc "Same as `FerricStore.hset/3`, for terms."
  @spec hset(key(), Enumerable.t({term(), term()}), keyword()) :: non_neg_integer() | :queued
  def hset(key, fields, options \\ []),
    do: Codec.run(options, &FerricStore.hset(key, Codec.fields(fields), &1))

  @doc "Same as `FerricStore.hsetex/3`, for terms."
  @spec hsetex(key(), Enumerable.t({term(), term()}), keyword()) :: boolean() | :queued
  def hsetex(key, fields, options \\ []),
    do: Codec.run(options, &FerricStore.hsetex(key, Codec.fields(fields), &1))

  @doc "Same as `FerricStore.hsetnx/4`, for terms."
  @spec hsetnx(key(), term(), term(), keyword()) :: boolean() | :queued
  def hsetnx(key, field, term, options \\ []),
    do: Codec.run(options, &FerricStore.hsetnx(key, Codec.member(field), Codec.value(term), &1))

  @doc "Same as `FerricStore.hget/3`, for terms."
  @spec hget(key(), term(), keyword()) :: term()
  def hget(key, field, options \\ []),
    do: Codec.run(options, :term, &FerricStore.hget(key, Codec.member(field), &1))

  @doc "Same as `FerricStore.hmget/3`, for terms."
  @spec hmget(key(), [term()], keyword()) :: [term()]
  def hmget(key, fields, options \\ []),
    do: Codec.run(options, @terms, &FerricStore.hmget(key, Codec.members(fields), &1))

  @doc "Same as `FerricStore.hgetex/3`, for terms."
  @spec hgetex(key(), [term()], keyword()) :: [term()] | :queued
  def hgetex(key, fields, options \\ []),
    do: Codec.run(options, @terms, &FerricStore.hgetex(key, Codec.members(fields), &1))

  @doc "Same as `FerricStore.hgetdel/3`, for terms."
  @spec hgetdel(key(), [term()], keyword()) :: [term()] | :queued
  def hgetdel(key, fields, options \\ []),
    do: Codec.run(options, @terms, &FerricStore.hgetdel(key, Codec.members(fields), &1))

  @doc "Same as `FerricStore.hgetall/2`, for terms."
  @spec hgetall(key(), keyword()) :: map()
  def hgetall(key, options \\ []),
    do: Codec.run(options, @pairs, &FerricStore.hgetall(key, &1))

  @doc "Same as `FerricStore.hkeys/2`, for terms."
  @spec hkeys(key(), keyword()) :: [term()]
  def hkeys(key, options \\ []),
    do: Codec.run(options, @terms, &FerricStore.hkeys(key, &1))

  @doc "Same as `FerricStore.hvals/2`, for terms."
  @spec hvals(key(), keyword()) :: [term()]
  def hvals(key, options \\ []),
    do: Codec.run(options, @terms, &FerricStore.hvals(key, &1))

  @doc "Same as `FerricStore.hexists/3`, for terms."
  @spec hexists(key(), term(), keyword()) :: boolean()
  def hexists(key, field, options \\ []),
    do: Codec.run(options, &FerricStore.hexists(key, Codec.member(field), &1))

  @doc "Same as `FerricStore.hdel/3`, for terms."
  @spec hdel(key(), [term()], keyword()) :: non_neg_integer() | :queued
  def hdel(key, fields, options \\ []),
    do: Codec.run(options, &FerricStore.hdel(key, Codec.members(fields), &1))

  @doc "Same as `FerricStore.hscan/3`, for terms."
  @spec hscan(key(), non_neg_integer(), keyword()) :: {non_neg_integer(), [{term(), term()}]}
  def hscan(key, cursor, options \\ []),
    do: Codec.run(options, {:tuple, [:raw, @pairs]}, &FerricStore.hscan(key, cursor, &1))

  @doc "Same as `FerricStore.lpush/3`, for terms."
  @spec lpush(key(), [term()], keyword()) :: non_neg_integer() | :queued
  def lpush(key, terms, options \\ []),
    do: Codec.run(options, &FerricStore.lpush(key, Codec.members(terms), &1))

  @doc "Same as `FerricStore.rpush/3`, for terms."
  @spec rpush(key(), [term()], keyword()) :: non_neg_integer() | :queued
  def rpush(key, terms, options \\ []),
    do: Codec.run(options, &FerricStore.rpush(key, Codec.members(terms), &1))

  @doc "Same as `FerricStore.lpop/2`, for terms."
  @spec lpop(key(), keyword()) :: term()
  def lpop(key, options \\ []),
    do: Codec.run(options, @terms, &FerricStore.lpop(key, &1))

  @doc "Same as `FerricStore.rpop/2`, for terms."
  @spec rpop(key(), keyword()) :: term()
  def rpop(key, options \\ []),
    do: Codec.run(options, @terms, &FerricStore.rpop(key, &1))

  @doc "Same as `FerricStore.lindex/3`, for terms."
  @spec lindex(key(), integer(), keyword()) :: term()
  def lindex(key, position, options \\ []),
    do: Codec.run(options, :term, &FerricStore.lindex(key, position, &1))

  @doc "Same as `FerricStore.lrange/4`, for terms."
  @spec lrange(key(), integer(), integer(), keyword()) :: [term()]
  def lrange(key, first, last, options \\ []),
    do: Codec.run(options, @terms, &FerricStore.lrange(key, first, last, &1))

  @doc "Same as `FerricStore.lset/4`, for terms."
  @spec lset(key(), integer(), term(), keyword()) :: :ok | :queued
  def lset(key, position, term, options \\ []),
    do: Codec.run(options, &FerricStore.lset(key, position, Codec.member(term), &1))

  @doc "Same as `FerricStore.linsert/5`, for terms."
  @spec linsert(key(), :before | :after, term(), term(), keyword()) :: integer() | :queued
  def linsert(key, where, pivot, term, options \\ []),
    do:
      Codec.run(
        options,
        &FerricStore.linsert(key, where, Codec.member(pivot), Codec.member(term), &1)
      )

  @doc "Same as `FerricStore.lrem/4`, for terms."
  @spec lrem(key(), integer(), term(), keyword()) :: non_neg_integer() | :queued
  def lrem(key, count, term, options \\ []),
    do: Codec.run(options, &FerricStore.lrem(key, count, Codec.member(term), &1))

  @doc "Same as `FerricStore.lpos/3`, for terms."
  @spec lpos(key(), term(), keyword()) :: non_neg_integer() | [non_neg_integer()] | nil
  def lpos(key, term, options \\ []),
    do: Codec.run(options, &FerricStore.lpos(key, Codec.member(term), &1))

  @doc "Same as `FerricStore.lmove/5`, for terms."
  @spec lmove(key(), key(), list_end(), list_end(), keyword()) :: term()
  def lmove(source, destination, from, to, options \\ []),
    do: Codec.run(options, :term, &FerricStore.lmove(source, destination, from, to, &1))

  @doc "Same as `FerricStore.blmove/6`, for terms."
  @spec blmove(key(), key(), list_end(), list_end(), wait(), keyword()) :: term()
  def blmove(source, destination, from, to, timeout, options \\ []),
    do: Codec.run(options, :term, &FerricStore.blmove(source, destination, from, to, timeout, &1))

  @doc "Same as `FerricStore.sadd/3`, for terms."
  @spec sadd(key(), [term()], keyword()) :: non_neg_integer() | :queued
  def sadd(key, terms, options \\ []),
    do: Codec.run(options, &FerricStore.sadd(key, Codec.members(terms), &1))

  @doc "Same as `FerricStore.srem/3`, for terms."
  @spec srem(key(), [term()], keyword()) :: non_neg_integer() | :queued
  def srem(key, terms, options \\ []),
    do: Codec.run(options, &FerricStore.srem(key, Codec.members(terms), &1))

  @doc "Same as `FerricStore.sismember/3`, for terms."
  @spec sismember(key(), term(), keyword()) :: boolean()
  def sismember(key, term, options \\ []),
    do: Codec.run(options, &FerricStore.sismember(key, Codec.member(term), &1))

  @doc "Same as `FerricStore.smismember/3`, for terms."
  @spec smismember(key(), [term()], keyword()) :: [boolean()]
  def smismember(key, terms, options \\ []),
    do: Codec.run(options, &FerricStore.smismember(key, Codec.members(terms), &1))

  @doc "Same as `FerricStore.smembers/2`, for terms."
  @spec smembers(key(), keyword()) :: [term()]
  def smembers(key, options \\ []),
    do: Codec.run(options, @terms, &FerricStore.smembers(key, &1))

  @doc "Same as `FerricStore.smove/4`, for terms."
  @spec smove(key(), key(), term(), keyword()) :: boolean() | :queued
  def smove(source, destination, term, options \\ []),
    do: Codec.run(options, &FerricStore.smove(source, destination, Codec.member(term), &1))

  @doc "Same as `FerricStore.srandmember/3`, for terms."
  @spec srandmember(key(), integer(), keyword()) :: [term()]
  def srandmember(key, count \\ 1, options \\ []),
    do: Codec.run(options, @terms, &FerricStore.srandmember(key, count, &1))

  @doc "Same as `FerricStore.spop/3`, for terms."
  @spec spop(key(), non_neg_integer(), keyword()) :: [term()] | :queued
  def spop(key, count \\ 1, options \\ []),
    do: Codec.run(options, @terms, &FerricStore.spop(key, count, &1))

  @doc "Same as `FerricStore.sinter/2`, for terms."
  @spec sinter([key()], keyword()) :: [term()]
  def sinter(keys, options \\ []),
    do: Codec.run(options, @terms, &FerricStore.sinter(keys, &1))

  @doc "Same as `FerricStore.sunion/2`, for terms."
  @spec sunion([key()], keyword()) :: [term()]
  def sunion(keys, options \\ []),
    do: Codec.run(options, @terms, &FerricStore.sunion(keys, &1))

  @doc "Same as `FerricStore.sdiff/2`, for terms."
  @spec sdiff([key()], keyword()) :: [term()]
  def sdiff(keys, options \\ []),
    do: Codec.run(options, @terms, &FerricStore.sdiff(keys, &1))

  @doc "Same as `FerricStore.sscan/3`, for terms."
  @spec sscan(key(), non_neg_integer(), keyword()) :: {non_neg_integer(), [term()]}
  def sscan(key, cursor, options \\ []),
    do: Codec.run(options, {:tuple, [:raw, @terms]}, &FerricStore.sscan(key, cursor, &1))

  @doc "Same as `FerricStore.zadd/3`, for terms."
  @spec zadd(key(), Enumerable.t({term(), score()}), keyword()) :: non_neg_integer() | :queued
  def zadd(key, entries, options \\ []),
    do: Codec.run(options, &FerricStore.zadd(key, Codec.scored(entries), &1))

  @doc "Same as `FerricStore.zincrby/4`, for terms."
  @spec zincrby(key(), score(), term(), keyword()) :: score() | :queued
  def zincrby(key, amount, term, options \\ []),
    do: Codec.run(options, &FerricStore.zincrby(key, amount, Codec.member(term), &1))

  @doc "Same as `FerricStore.zrem/3`, for terms."
  @spec zrem(key(), [term()], keyword()) :: non_neg_integer() | :queued
  def zrem(key, terms, options \\ []),
    do: Codec.run(options, &FerricStore.zrem(key, Codec.members(terms), &1))

  @doc "Same as `FerricStore.zscore/3`, for terms."
  @spec zscore(key(), term(), keyword()) :: score() | nil
  def zscore(key, term, options \\ []),
    do: Codec.run(options, &FerricStore.zscore(key, Codec.member(term), &1))

  @doc "Same as `FerricStore.zrank/3`, for terms."
  @spec zrank(key(), term(), keyword()) :: non_neg_integer() | nil
  def zrank(key, term, options \\ []),
    do: Codec.run(options, &FerricStore.zrank(key, Codec.member(term), &1))

  @doc "Same as `FerricStore.zrevrank/3`, for terms."
  @spec zrevrank(key(), term(), keyword()) :: non_neg_integer() | nil
  def zrevrank(key, term, options \\ []),
    do: Codec.run(options, &FerricStore.zrevrank(key, Codec.member(term), &1))

  @doc "Same as `FerricStore.zpopmin/3`, for terms."
  @spec zpopmin(key(), non_neg_integer(), keyword()) :: [{term(), score()}] | :queued
  def zpopmin(key, count \\ 1, options \\ []),
    do: Codec.run(options, @scored, &FerricStore.zpopmin(key, count, &1))

  @doc "Same as `FerricStore.zpopmax/3`, for terms."
  @spec zpopmax(key(), non_neg_integer(), keyword()) :: [{term(), score()}] | :queued
  def zpopmax(key, count \\ 1, options \\ []),
    do: Codec.run(options, @scored, &FerricStore.zpopmax(key, count, &1))

  @doc "Same as `FerricStore.xadd/3`, for terms."
  @spec xadd(key(), Enumerable.t({term(), term()}), keyword()) :: binary() | nil | :queued
  def xadd(key, fields, options \\ []),
    do: Codec.run(options, &FerricStore.xadd(key, Codec.fields(fields), &1))

  @doc "Same as `FerricStore.xrange/4`, for terms."
  @spec xrange(key(), Argument.t(), Argument.t(), keyword()) :: [entry()]
  def xrange(key, first \\ "-", last \\ "+", options \\ []),
    do: Codec.run(options, @entries, &FerricStore.xrange(key, first, last, &1))

  @doc "Same as `FerricStore.xrevrange/4`, for terms."
  @spec xrevrange(key(), Argument.t(), Argument.t(), keyword()) :: [entry()]
  def xrevrange(key, last \\ "+", first \\ "-", options \\ []),
    do: Codec.run(options, @entries, &FerricStore.xrevrange(key, last, first, &1))

  @doc "Same as `FerricStore.xread/2`, for terms. The keys are returned as they were given."
  @spec xread(Enumerable.t({key(), Argument.t()}), keyword()) :: %{key() => [entry()]}
  def xread(streams, options \\ []),
    do: read_streams(streams, options, &FerricStore.xread(streams, &1))

  @doc "Same as `FerricStore.xreadgroup/4`, for terms. The keys are returned as they were given."
  @spec xreadgroup(Argument.t(), Argument.t(), Enumerable.t({key(), Argument.t()}), keyword()) ::
          %{key() => [tuple()]} | :queued
  def xreadgroup(group, consumer, streams, options \\ []),
    do: read_streams(streams, options, &FerricStore.xreadgroup(group, consumer, streams, &1))

  @doc "Same as `FerricStore.zrange/4`, for terms."
  @spec zrange(key(), Argument.t(), Argument.t(), keyword()) :: [term()]
  def zrange(key, first, last, options \\ []) do
    shape = if options[:withscores], do: @scored, else: @terms
    Codec.run(options, shape, &FerricStore.zrange(key, first, last, &1))
  end

  @doc "Same as `FerricStore.blpop/3`, for terms. The key is returned as it was given."
  @spec blpop(key() | [key()], wait(), keyword()) :: {key(), term()} | nil | :queued
  def blpop(keys, timeout, options \\ []),
    do: pop_any(keys, options, &FerricStore.blpop(keys, timeout, &1))

  @doc "Same as `FerricStore.brpop/3`, for terms. The key is returned as it was given."
  @spec brpop(key() | [key()], wait(), keyword()) :: {key(), term()} | nil | :queued
  def brpop(keys, timeout, options \\ []),
    do: pop_any(keys, options, &FerricStore.brpop(keys, timeout, &1))

  @doc "Same as `FerricStore.bzpopmin/3`, for terms. The key is returned as it was given."
  @spec bzpopmin(key() | [key()], wait(), keyword()) :: {key(), term(), score()} | nil | :queued
  def bzpopmin(keys, timeout, options \\ []),
    do: pop_any(keys, options, &FerricStore.bzpopmin(keys, timeout, &1))

  @doc "Same as `FerricStore.bzpopmax/3`, for terms. The key is returned as it was given."
  @spec bzpopmax(key() | [key()], wait(), keyword()) :: {key(), term(), score()} | nil | :queued
  def bzpopmax(keys, timeout, options \\ []),
    do: pop_any(keys, options, &FerricStore.bzpopmax(keys, timeout, &1))

  defp pop_any(keys, options, command) do
    with popped when is_tuple(popped) <- Codec.run(options, {:tuple, [:raw, :term]}, command) do
      put_elem(popped, 0, Enum.find(Argument.names(keys), &(bytes(&1) == elem(popped, 0))))
    end
  end

  defp read_streams(streams, options, command) do
    with %{} = read <- Codec.run(options, @streams, command) do
      given = Map.new(streams, fn {key, _id} -> {bytes(key), key} end)
      Map.new(read, fn {key, entries} -> {given[key], entries} end)
    end
  end

  defp bytes(key), do: key |> Argument.key() |> Argument.to_binary()
end
