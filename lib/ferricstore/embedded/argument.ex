defmodule FerricStore.Embedded.Argument do
  @moduledoc """
  Converts Elixir terms to command arguments, which are binaries.
  """

  require FerricStore.Interval
  alias FerricStore.Embedded.TermKey
  alias FerricStore.Interval

  @typedoc "A key, value or other argument: a binary, or a term with an obvious text form."
  @type t :: iodata() | integer() | float() | atom()

  @typedoc "A key. A tuple is a composite key, whose elements can be any terms."
  @type key :: t() | tuple()

  @in_milliseconds %{
    "EX" => "PX",
    "EXAT" => "PXAT",
    "EXPIRE" => "PEXPIRE",
    "EXPIREAT" => "PEXPIREAT",
    "HEXPIRE" => "HPEXPIRE",
    "HEXPIREAT" => "HPEXPIREAT",
    "SETEX" => "PSETEX"
  }

  @target [:store, :db, :timeout, :once]

  @doc """
  Converts an argument to a binary.

      iex> FerricStore.Embedded.Argument.to_binary("caf\u00e9")
      "caf\u00e9"
      iex> FerricStore.Embedded.Argument.to_binary(["a", ?b, ["c"]])
      "abc"
      iex> FerricStore.Embedded.Argument.to_binary(-17)
      "-17"
      iex> FerricStore.Embedded.Argument.to_binary(:user)
      "user"

  `nil` is rejected, because it almost always indicates a missing value.

      iex> FerricStore.Embedded.Argument.to_binary(nil)
      ** (ArgumentError) nil is not a valid command argument
  """
  @spec to_binary(t()) :: binary()
  def to_binary(argument) when is_binary(argument), do: argument
  def to_binary(argument) when is_integer(argument), do: Integer.to_string(argument)
  def to_binary([{name, _value} | _] = options) when is_atom(name), do: misplaced(options)

  def to_binary(argument) when is_list(argument) do
    IO.iodata_to_binary(argument)
  rescue
    ArgumentError -> invalid(argument)
  end

  def to_binary(nil), do: raise(ArgumentError, "nil is not a valid command argument")
  def to_binary(argument) when is_atom(argument), do: Atom.to_string(argument)
  def to_binary(argument) when is_float(argument), do: Float.to_string(argument)

  def to_binary(argument), do: invalid(argument)

  @spec invalid(term()) :: no_return()
  defp invalid(argument) do
    remedy =
      if is_tuple(argument),
        do: "A tuple can be a key, but not a pattern or a channel",
        else: "To use it as a key, wrap it in a tuple"

    raise ArgumentError,
          "an argument must be iodata, a number or an atom, got: #{inspect(argument)}. " <>
            "#{remedy}. To store it as a value, use FerricStore.Term"
  end

  @doc "Returns the last argument of a call if it is a list, as options are, and raises otherwise."
  @spec options!(term()) :: keyword()
  def options!(options) when is_list(options), do: options

  def options!(_other) do
    raise ArgumentError,
          "the last argument must be a keyword list of options. " <>
            "A store is named there, as in store: MyStore, and not in the first argument"
  end

  @doc """
  Encodes a composite key, and returns any other argument unchanged.

      iex> FerricStore.Embedded.Argument.key({:id, 7})
      <<131, 104, 2, 119, 2, "id", 97, 7>>
  """
  @spec key(key()) :: t()
  def key(key) when is_tuple(key), do: TermKey.encode(key)
  def key(key), do: key

  @doc "Same as `key/1`, for a parameter that takes one key or a list of them."
  @spec keys(key() | [key()]) :: t() | [t()]
  def keys([first | rest]), do: [key(first) | keys(rest)]
  def keys(key), do: key(key)

  @doc """
  Returns the word for an expiry in seconds, such as `"EXPIRE"` or `"EXAT"`, and its argument. A
  time with a unit, or a `DateTime`, selects the word for milliseconds, so no precision is lost.

      iex> FerricStore.Embedded.Argument.expiry("EXPIRE", {1.5, :second})
      {"PEXPIRE", 1500}
  """
  @spec expiry(String.t(), term()) :: {String.t(), term()}
  def expiry(word, time) when Interval.is_interval(time) do
    milliseconds =
      case {String.ends_with?(word, "AT"), time} do
        {false, interval} -> Interval.to(interval, :millisecond)
        {true, %DateTime{}} -> DateTime.to_unix(time, :millisecond)
        {true, _other} -> raise ArgumentError, "#{word} needs a Unix time or a DateTime"
      end

    {Map.get(@in_milliseconds, word, word), milliseconds}
  end

  def expiry(word, time), do: {word, time}

  defp misplaced(options) do
    raise ArgumentError,
          "expected an argument, got the options #{inspect(options)}; " <>
            "give all optional arguments before the options"
  end

  @doc """
  Returns the list for a parameter that takes one name or several, such as keys or channels. An
  Erlang string is one name, as it is where only one is allowed.

      iex> FerricStore.Embedded.Argument.names(~c"key")
      [~c"key"]
      iex> FerricStore.Embedded.Argument.names([~c"a", "b"])
      [~c"a", "b"]
      iex> FerricStore.Embedded.Argument.names([1, 2, 300])
      [1, 2, 300]
  """
  @spec names(t() | [t()]) :: [t()]
  def names([first | _rest] = list) when is_integer(first),
    do: if(Enum.all?(list, &(&1 in 32..255)), do: [list], else: list)

  def names(other), do: List.wrap(other)

  @doc """
  Converts the timeout of a blocking command to Redis's form, in seconds.

      iex> FerricStore.Embedded.Argument.timeout(:infinity)
      0
      iex> FerricStore.Embedded.Argument.timeout(0)
      0.001
  """
  @spec timeout(timeout() | float() | Interval.t()) :: number()
  def timeout(:infinity), do: 0

  def timeout(time) when Interval.is_interval(time),
    do: timeout(Interval.to(time, :millisecond) / 1000)

  def timeout(seconds) when seconds < 0.001, do: 0.001
  def timeout(seconds), do: seconds

  @doc """
  Converts options to command arguments. `true` becomes the option's name, `false` and `nil` are
  omitted, and any other value follows the name. Returns the arguments and the remaining options.
  Raises on an unknown option.

      iex> FerricStore.Embedded.Argument.options([ex: 10, nx: true, get: false, db: 2], [:ex, :nx, :get])
      {["EX", "10", "NX"], [db: 2]}
      iex> FerricStore.Embedded.Argument.options([exp: 10], [:ex])
      ** (ArgumentError) unknown option :exp; valid options: :ex, :store, :db, :timeout, :once
  """
  @spec options(keyword(), [atom()]) :: {[binary()], FerricStore.Embedded.target()}
  def options([], _allowed), do: {[], []}
  def options([store: _store] = target, _allowed), do: {[], target}

  def options(options, allowed) do
    {target, rest} = split(options)
    {Enum.flat_map(rest, &option(&1, allowed)), target}
  end

  @doc "Separates the options that every function accepts from the others."
  @spec split(keyword()) :: {FerricStore.Embedded.target(), keyword()}
  def split(options), do: Keyword.split(options, @target)

  defp option({name, value}, allowed) do
    if name not in allowed do
      others = Enum.map_join(allowed ++ @target, ", ", &inspect/1)
      raise ArgumentError, "unknown option #{inspect(name)}; valid options: #{others}"
    end

    words(String.upcase(Atom.to_string(name), :ascii), value)
  end

  defp words(_word, absent) when absent in [false, nil], do: []
  defp words(word, true), do: [word]

  defp words(word, time) when word in ~w(EX PX EXAT PXAT) do
    {word, count} = expiry(word, time)
    [word, to_binary(count)]
  end

  defp words(word, time) when word in ~w(BLOCK CLAIM IDLE),
    do: [word, to_binary(Interval.to(time, :millisecond))]

  defp words("DURATION", time), do: ["DURATION", to_binary(Interval.to(time, :second))]
  defp words(word, value), do: [word, to_binary(value)]
end
