defmodule FerricStore.Embedded.Bitmaps do
  @moduledoc """
  Bitmap commands. Bit 0 is the most significant bit of the first byte, and bits beyond the end of
  the string are 0.

  Call these functions through `FerricStore`. Each accepts the options `:store` and `:db` and can
  return `{:error, message}`.
  """

  use FerricStore.Embedded.Family, group: "Bitmaps"
  alias FerricStore.Embedded
  alias FerricStore.Embedded.Argument

  @type key :: Argument.key()
  @type error :: Embedded.error()
  @type options :: Embedded.target()

  @typedoc """
  A bitfield operation, with a type such as `u8` or `i16` and an offset such as `0` or `#3`.
  """
  @type field_operation ::
          {:get, type :: Argument.t(), offset :: Argument.t()}
          | {:set, type :: Argument.t(), offset :: Argument.t(), integer()}
          | {:incrby, type :: Argument.t(), offset :: Argument.t(), integer()}
          | {:overflow, :wrap | :sat | :fail}

  @doc """
  Sets a bit to 0 or 1 and returns its previous value.

      iex> FerricStore.setbit("days", 7, 1)
      0
      iex> FerricStore.setbit("days", 7, 0)
      1
  """
  @spec setbit(key(), non_neg_integer(), 0 | 1, options()) :: 0 | 1 | error()
  def setbit(key, offset, bit, options \\ []),
    do: Embedded.execute(["SETBIT", key, offset, bit], options)

  @doc """
  Returns the bit at an offset.

      iex> FerricStore.setbit("days", 7, 1)
      iex> FerricStore.getbit("days", 7)
      1
  """
  @spec getbit(key(), non_neg_integer(), options()) :: 0 | 1 | error()
  def getbit(key, offset, options \\ []), do: Embedded.execute(["GETBIT", key, offset], options)

  @doc """
  Counts the bits that are 1. `range: {first, last}` limits the count to an inclusive range of
  bytes, or of bits with `unit: :bit`. Negative positions count from the end.

      iex> FerricStore.set("word", "foobar")
      iex> FerricStore.bitcount("word")
      26
      iex> FerricStore.bitcount("word", range: {5, 30}, unit: :bit)
      17
  """
  @spec bitcount(key(), keyword()) :: non_neg_integer() | error()
  def bitcount(key, options \\ []) do
    {range, target} = range(options)
    Embedded.execute(["BITCOUNT", key | range], target)
  end

  @doc """
  Returns the position of the first bit with the given value, or -1. Takes the options of
  `bitcount/2`.

      iex> FerricStore.setbit("days", 7, 1)
      iex> FerricStore.bitpos("days", 1)
      7
  """
  @spec bitpos(key(), 0 | 1, keyword()) :: integer() | error()
  def bitpos(key, bit, options \\ []) do
    {range, target} = range(options)
    Embedded.execute(["BITPOS", key, bit | range], target)
  end

  @doc """
  Stores the result of a bitwise operation and returns its length in bytes. `:not` takes one key.

  `:diff` keeps the bits of the first key that no other has, `:diff1` those of the others that the
  first lacks, `:andor` those of the first that another has too, and `:one` those of exactly one key.

      iex> FerricStore.setbit("a", 0, 1)
      iex> FerricStore.setbit("b", 1, 1)
      iex> FerricStore.bitop(:or, "both", ["a", "b"])
      1
      iex> FerricStore.bitcount("both")
      2
  """
  @spec bitop(
          :and | :or | :xor | :not | :diff | :diff1 | :andor | :one,
          key(),
          key() | [key()],
          options()
        ) ::
          non_neg_integer() | error()
  def bitop(operation, destination, keys, options \\ [])
      when operation in [:and, :or, :xor, :not, :diff, :diff1, :andor, :one],
      do: Embedded.execute(["BITOP", operation, destination | Argument.names(keys)], options)

  @doc """
  Runs operations on integers of any width in a bitmap, in order. Each returns the value read, the
  value before a set, or the result of an increment. An increment refused by `overflow: :fail`
  returns `nil`.

      iex> FerricStore.bitfield("counters", [{:incrby, "u2", "#0", 3}, {:get, "u2", 0}])
      [3, 3]
      iex> FerricStore.bitfield("counters", [{:overflow, :fail}, {:incrby, "u2", "#0", 1}])
      [nil]
  """
  @spec bitfield(key(), [field_operation()], options()) :: [integer() | nil] | error()
  def bitfield(key, operations, options \\ []) do
    words = Enum.flat_map(operations, &Tuple.to_list/1)
    Embedded.execute(["BITFIELD", key | words], options)
  end

  defp range(options) do
    {range, options} = Keyword.pop(options, :range)
    {unit, options} = Keyword.pop(options, :unit)
    {[], target} = Argument.options(options, [])

    case {range, unit} do
      {nil, nil} -> {[], target}
      {{first, last}, nil} -> {[first, last], target}
      {{first, last}, unit} when unit in [:byte, :bit] -> {[first, last, unit], target}
      _else -> raise ArgumentError, "range: {first, last} is needed, unit: is :byte or :bit"
    end
  end
end
