defmodule FerricStore.Embedded.Terms do
  @moduledoc """
  Stores arbitrary Elixir terms as values.

  Binaries are stored unchanged, so other clients can read them. Other terms are stored in Erlang's
  external term format, which starts with the byte 131.
  """

  use FerricStore.Embedded.Family, group: "Elixir terms"
  alias FerricStore.{Embedded, HotCache}
  alias FerricStore.Embedded.{Argument, Flights, Strings}

  @type key :: Argument.t()
  @type error :: Embedded.error()

  @typedoc "A TTL in seconds, `:infinity`, or options for `FerricStore.set/3`."
  @type ttl :: pos_integer() | :infinity | keyword()

  @marked 131
  @undecodable "ERR the value is not an Erlang term, or contains atoms or functions unknown to this VM"

  @doc """
  Stores any term. Takes the options of `set/3`, such as `:ex`.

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
  write encoded terms, decoding rejects atoms and functions that are unknown to this VM.

  Supports `cache: true`; see `get/2`.
  """
  @spec fetch(key(), keyword()) :: {:ok, term()} | :error | error()
  def fetch(key, options \\ []) do
    case HotCache.read(:fetch, key, options, &decode/1) do
      nil -> :error
      {:error, message} -> {:error, message}
      term -> term
    end
  end

  @doc """
  Returns the term stored at a key. If there is none, calls `fun`, stores its result for `ttl`
  seconds and returns it.

  If several processes miss at the same time, one runs `fun` and the others wait for its result. If
  it raises, nothing is stored and another process tries.

      iex> FerricStore.fetch("answer", 60, fn -> 6 * 7 end)
      42
      iex> FerricStore.fetch("answer", 60, fn -> raise "not called" end)
      42

  `ttl` can also be `:infinity`, or options for `set/3` such as `[px: 500]`. The remaining options
  are those of `fetch/2`.
  """
  @spec fetch(key(), ttl(), (() -> term()), keyword()) :: term() | error()
  def fetch(key, ttl, fun, options) when is_function(fun, 0) do
    case lookup(key, options) do
      {:ok, term} -> term
      {:error, message} -> {:error, message}
      :error -> compute(key, ttl, fun, options)
    end
  end

  @doc "Same as `fetch/4` without options."
  @spec fetch(key(), ttl(), (() -> term())) :: term() | error()
  def fetch(key, ttl, fun), do: fetch(key, ttl, fun, [])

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

  @doc false
  @spec decode(binary() | nil) :: {:ok, term()} | nil | error()
  def decode(<<@marked, _rest::binary>> = bytes) do
    {:ok, read(bytes)}
  rescue
    ArgumentError ->
      {:error, @undecodable}
  end

  def decode(text) when is_binary(text), do: {:ok, text}
  def decode(nothing), do: nothing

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

  defp compute(key, ttl, fun, options) do
    {store, database} = options |> Keyword.take([:store, :db]) |> Embedded.place()

    case Flights.enter({store, database, Argument.to_binary(key)}) do
      {:ok, flight} ->
        try do
          # Somebody may have been quicker.
          case fetch(key, Keyword.delete(options, :cache)) do
            {:ok, term} -> term
            _nothing -> keep(key, ttl, fun.(), options)
          end
        after
          Flights.leave(flight)
        end

      :landed ->
        fetch(key, ttl, fun, options)
    end
  end

  defp keep(key, ttl, term, options) do
    target = Keyword.take(options, [:store, :db])
    with :ok <- put(key, term, expiry(ttl) ++ target), do: term
  end

  defp expiry(:infinity), do: []
  defp expiry(options) when is_list(options), do: options
  defp expiry(seconds), do: [ex: seconds]
end
