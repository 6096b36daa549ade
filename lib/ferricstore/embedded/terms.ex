defmodule FerricStore.Embedded.Terms do
  @moduledoc """
  Stores arbitrary Elixir terms as values.

  Binaries are stored unchanged, so other clients can read them. Other terms are stored in Erlang's
  external term format, which starts with the byte 131. `FerricStore.Term` has the other functions
  on terms.
  """

  use FerricStore.Embedded.Family, group: "Elixir terms"
  alias FerricStore.{Embedded, Error, HotCache, Store, Telemetry}
  alias FerricStore.Embedded.{Argument, Attempt, Deadline, Flights, LockQueue, Locks, Optimistic}
  alias FerricStore.Embedded.{Scope, Session, Strings}

  @type key :: Argument.key()
  @type error :: Embedded.error()

  @typedoc "A TTL in seconds or with its unit, `:infinity` or `nil` for none, or options for `FerricStore.set/3`."
  @type ttl :: pos_integer() | FerricStore.Interval.t() | :infinity | nil | keyword()

  # In a cluster, whoever computes a key holds a lock with this prefix. If its node is lost, the
  # others wait for so many milliseconds, which is longer than a failover.
  @computing "ferricstore:computing:"
  @computing_ttl 5_000
  @still_computing {:error, "TIMEOUT another process is still computing this key"}

  @marked 131
  @undecodable "ERR the value is not an Erlang term, or contains atoms or functions unknown to this VM; " <>
                 "see the option :trust_stored_terms"

  @doc """
  Stores any term. Takes the options of `set/3`, such as `:ex`. Its comparisons and `get: true`
  work on the stored bytes: `FerricStore.Term.cas/4` and `FerricStore.Term.getset/3` work on terms.

      iex> FerricStore.put("user:1", %{name: "Ada", tags: [:admin]}, ex: 3600)
      :ok
      iex> FerricStore.fetch("user:1")
      {:ok, %{name: "Ada", tags: [:admin]}}
  """
  @spec put(key(), term(), keyword()) :: :ok | nil | term() | error()
  def put(key, term, options \\ []), do: Strings.set(key, encode(term), options)

  @doc """
  Returns `{:ok, term}`, or `:error` if the key does not exist.

      iex> FerricStore.put(:list, [1, 2.0, {:three}])
      iex> FerricStore.fetch(:list)
      {:ok, [1, 2.0, {:three}]}
      iex> FerricStore.fetch(:nothing)
      :error

  Plain strings written by other clients are returned as binaries. Because those clients can also
  write encoded terms, decoding rejects atoms and functions that are unknown to this VM, such as
  the name of a struct's field that a deploy has removed. If you trust every writer, pass
  `trust_stored_terms: true`, here or to the store.

  `fetch!/2` raises only the store's errors, and returns the same as this function. For the bare
  term, use `fetch_term!/2`.

  Supports `cache: true`; see `get/2`.
  """
  @spec fetch(key(), keyword()) :: {:ok, term()} | :error | error()
  def fetch(key, options \\ []) do
    case HotCache.read(:fetch, key, options, &__MODULE__.decode/2) do
      nil -> :error
      {:error, message} -> {:error, message}
      term -> term
    end
  end

  @doc """
  Returns the term stored at a key. Raises `KeyError` if there is none, and `FerricStore.Error` if
  the store returns an error. Takes the options of `fetch/2`.

      iex> FerricStore.put({:user, 1}, %{name: "Ada"})
      iex> FerricStore.fetch_term!({:user, 1})
      %{name: "Ada"}
  """
  @spec fetch_term!(key(), keyword()) :: term()
  def fetch_term!(key, options \\ []) do
    case Error.unwrap(fetch(key, options)) do
      {:ok, term} -> term
      :error -> raise KeyError, key: given(key), message: "key #{inspect(given(key))} not found"
    end
  end

  defp given(<<@marked, _rest::binary>> = key) do
    case decode(key) do
      {:ok, composite} when is_tuple(composite) -> composite
      _other -> key
    end
  end

  defp given(key), do: key

  @doc """
  Returns the term stored at a key. If there is none, calls `fun`, stores its result for `ttl`
  seconds and returns it.

  If several processes miss at the same time, one runs `fun` and the others wait for its result. If
  it raises, nothing is stored and another process tries. In a cluster, that holds across all nodes.

      iex> FerricStore.fetch("answer", 60, fn -> 6 * 7 end)
      42
      iex> FerricStore.fetch("answer", 60, fn -> raise "not called" end)
      42

  If any client writes or deletes the key while `fun` runs, the result is returned but not stored. A
  term that this VM cannot decode, such as one that an earlier version of the application stored,
  counts as missing.

  If the store refuses the write, as it does at `maxmemory` or on a full disk, its error is returned
  instead of the result. `fetch!/4` tells such an error from one that `fun` returns.

  `ttl` can also be `:infinity` or `nil` for no expiry, or options for `set/3` such as `[px: 500]`.
  The options are those of `fetch/2`, and:

    * `:cache_if` - a function that is given the result and returns whether to store it
    * `:timeout` - also limits the wait for another process's computation, but not `fun` itself

  To keep a failure out of the store:

      iex> FerricStore.fetch("rates", 60, fn -> {:error, :closed} end, cache_if: &match?({:ok, _}, &1))
      {:error, :closed}
      iex> FerricStore.fetch("rates")
      :error
  """
  @spec fetch(key(), ttl(), (() -> term()), keyword()) :: term() | error()
  def fetch(key, ttl, fun, options), do: Error.untag(read_through(key, ttl, fun, options))

  @doc "Same as `fetch/4` without options."
  @spec fetch(key(), ttl(), (() -> term())) :: term() | error()
  def fetch(key, ttl, fun), do: fetch(key, ttl, fun, [])

  @doc """
  Same as `fetch/4`, but raises `FerricStore.Error` if the store returns an error. An error tuple
  that is the computed or stored value is returned.
  """
  @spec fetch!(key(), ttl(), (() -> term()), keyword()) :: term()
  def fetch!(key, ttl, fun, options), do: Error.untag!(read_through(key, ttl, fun, options))

  @doc "Same as `fetch!/4` without options."
  @spec fetch!(key(), ttl(), (() -> term())) :: term()
  def fetch!(key, ttl, fun), do: fetch!(key, ttl, fun, [])

  # As `fetch/2`, but a term that this VM cannot decode, such as one that an earlier version of the
  # application wrote, counts as missing.
  @doc false
  @spec lookup(key(), keyword()) :: {:ok, term()} | :error | error()
  def lookup(key, options) do
    with {:error, @undecodable} <- fetch(key, options), do: :error
  end

  @doc false
  @spec encode(term()) :: binary()
  def encode(<<@marked, _rest::binary>> = bytes), do: :erlang.term_to_binary(bytes)
  def encode(text) when is_binary(text), do: text
  def encode(term), do: :erlang.term_to_binary(term)

  # The options of the call say whether the bytes are trusted, or else which store does.
  @doc false
  @spec decode(binary() | nil | error(), keyword()) :: {:ok, term()} | nil | error()
  def decode(bytes, options \\ [trust_stored_terms: false])

  def decode(<<@marked, _rest::binary>> = bytes, options) do
    {:ok, read(bytes)}
  rescue
    ArgumentError -> if trusted?(options), do: read_trusted(bytes), else: {:error, @undecodable}
  end

  def decode(text, _options) when is_binary(text), do: {:ok, text}
  def decode(nothing, _options), do: nothing

  @doc false
  @spec without_trust(keyword()) :: keyword()
  def without_trust([]), do: []
  def without_trust([store: _store] = target), do: target

  def without_trust(options) do
    case Keyword.pop(Argument.options!(options), :trust_stored_terms) do
      {trust, others} when is_boolean(trust) or trust == nil -> others
      _invalid -> raise ArgumentError, "trust_stored_terms: must be true or false"
    end
  end

  defp trusted?(options) do
    with nil <- options[:trust_stored_terms] do
      {store, _db} = Embedded.place(Keyword.take(options, [:store]))
      match?({_handle, _owner, %{trust_stored_terms: true}}, Store.entry_or_nil(store))
    end
  end

  defp read_trusted(bytes) do
    {:ok, :erlang.binary_to_term(bytes)}
  rescue
    ArgumentError -> {:error, @undecodable}
  end

  defp read(bytes) do
    :erlang.binary_to_term(bytes, [:safe])
  rescue
    # While an application is developed its modules are loaded when they are first used, and their atoms with them.
    ArgumentError ->
      load_code()
      :erlang.binary_to_term(bytes, [:safe])
  end

  defp load_code do
    unless :persistent_term.get(__MODULE__, false) do
      for {application, _description, _version} <- Application.loaded_applications(),
          {:ok, modules} <- [:application.get_key(application, :modules)],
          do: :code.ensure_modules_loaded(modules)

      :persistent_term.put(__MODULE__, true)
    end
  end

  # Same as `fetch/4`, but the term is tagged `:returned`, unlike an error of the store.
  @doc false
  @spec read_through(key(), ttl(), (() -> term()), keyword()) :: {:returned, term()} | error()
  def read_through(key, ttl, fun, options) when is_function(fun, 0) do
    {keep?, options} = Keyword.pop(options, :cache_if, fn _result -> true end)

    unless is_function(keep?, 1),
      do: raise(ArgumentError, "cache_if: must be a function of one argument")

    key = Argument.to_binary(key)

    case queued(key, options) || lookup(key, options) do
      {:ok, term} ->
        {:returned, term}

      {:error, message} ->
        {:error, message}

      :error ->
        request = %{key: key, expiry: expiry(ttl), fun: fun, keep?: keep?, options: options}
        miss(Map.put(request, :target, target(options)))
    end
  end

  defp target(options), do: Keyword.drop(options, [:cache, :trust_stored_terms])

  # What an earlier fetch in the enclosing transaction has computed, if anything.
  defp queued(key, options) do
    if Scope.transaction?() do
      last = Embedded.at(target(options), &Optimistic.unseen_write(&1, key))
      if is_integer(last), do: Optimistic.refuse_own_write!(key), else: last
    end
  end

  defp miss(request) do
    if Scope.transaction?(Embedded.place(request.target)) do
      compute_in_transaction(request)
    else
      with {:ok, site, flight} <- Embedded.at(request.target, &board(&1, request)),
           do: fly(site, flight, request)
    end
  end

  # The transaction has watched the key since it found it missing. A write of the key by the
  # function is newer than what this call has seen.
  defp compute_in_transaction(request) do
    last_write = &Attempt.last_write(Attempt.get(&1), request.key)
    before = Embedded.at(request.target, last_write)
    result = request.fun.()

    Embedded.at(request.target, fn site ->
      keep? = request.keep?.(result) && last_write.(site) === before

      case keep? && Scope.run(site, set(request, result)) do
        {:error, _message} = error ->
          error

        reply ->
          if reply == :queued, do: Attempt.remember(site, request.key, result)
          {:returned, result}
      end
    end)
  end

  # Waits until there is a result, or it is this process's turn to compute one.
  defp board(site, request) do
    case Flights.enter({site.store, site.database, request.key}) do
      {:ok, flight} -> {:ok, site, flight}
      {:result, result} -> {:returned, result}
      :timeout -> @still_computing
      :again -> Scope.at(site.store, site.db, &board_again(&1, request))
    end
  end

  defp board_again(site, request) do
    with :error <- stored(Scope.run(site, ["GET", request.key]), request),
         do: board(site, request)
  end

  defp stored(reply, request) do
    case decode(reply, request.options) do
      {:ok, term} -> {:returned, term}
      missing when missing in [nil, {:error, @undecodable}] -> :error
      error -> error
    end
  end

  defp fly(site, flight, request) do
    if site.parts.clustered,
      do: compute_for_cluster(site, flight, request),
      else: compute(site, flight, request)
  after
    Flights.leave(flight)
  end

  # One process of each node gets this far.
  defp compute_for_cluster(site, flight, request) do
    timeout = request.target[:timeout] || :infinity

    with {:ok, lock} <- Deadline.within(timeout, fn -> claim(site, request) end) do
      try do
        compute(site, flight, request)
      after
        if lock, do: Deadline.within(timeout, fn -> Locks.release(lock) end)
      end
    end
  end

  # Waits until the key has a value, or no other node computes one.
  defp claim(site, %{key: key} = request) do
    LockQueue.wait(site, @computing <> key, :infinity, fn ->
      with :error <- stored(Scope.run(site, ["GET", key]), request), do: try_to_claim(site, key)
    end) || @still_computing
  end

  defp try_to_claim(site, key) do
    case Locks.acquire(site, @computing <> key, :renewed, @computing_ttl, 0) do
      {:error, "LOCKED" <> _} ->
        nil

      # The lock only saves work, and a result that is not kept needs no space.
      {:error, message} = error ->
        refused? = String.starts_with?(message, ["OOM", "MISCONF", "NOREPLICAS"])
        if refused?, do: {:ok, nil}, else: error

      {:ok, lock} ->
        {:ok, lock}
    end
  end

  # The key is watched from before the last look at it, so no write in between is overwritten.
  defp compute(site, flight, request) do
    timeout = request.target[:timeout] || :infinity

    Optimistic.watching(site, request.key, timeout, fn place ->
      look = fn -> Session.reply(place, ["GET", request.key]) end

      with :error <- stored(Deadline.within(timeout, look), request) do
        result = request.fun.()

        keep? = request.keep?.(result)

        Deadline.within(timeout, fn ->
          if keep?,
            do: keep(site, place, set(request, result), result),
            else: decline(site, place, flight, result)
        end)
      end
    end)
  end

  # The waiters cannot find this result in the store, and would compute it one after the other. If
  # the key has been written or deleted, however, some of them may have asked for a newer one.
  defp decline(site, place, flight, result) do
    Flights.share(flight, fn ->
      if Optimistic.watches(site, place) == :intact, do: {:result, result}, else: :again
    end)

    {:returned, result}
  end

  defp keep(site, place, set, result) do
    commit = fn -> with [reply] <- Optimistic.commit(place, [set]), do: reply end

    # A restart of the store ends the watch, so there may be a newer write.
    with {:ok, _place} <- Scope.place(site, :shared),
         {:error, _message} = error <- Telemetry.command(site, set, commit) do
      # The result is right whether or not a leader that has failed had stored it.
      lost? = site.parts.clustered and Error.unknown_outcome?(error) and not Deadline.passed?()
      if lost?, do: {:returned, result}, else: error
    else
      _stored_or_overtaken -> {:returned, result}
    end
  end

  defp set(request, result), do: ["SET", request.key, encode(result) | request.expiry]

  defp expiry(:infinity), do: []
  defp expiry(seconds) when not is_list(seconds), do: expiry(ex: seconds)

  defp expiry(options) do
    case Argument.options(options, [:ex, :px, :exat, :pxat, :keepttl, :nx, :xx]) do
      {words, []} ->
        words

      {_words, [{name, _} | _]} ->
        raise ArgumentError, "#{name}: belongs in the options, not the TTL"
    end
  end
end
