defmodule FerricStore.Embedded.Filters do
  @moduledoc """
  Bloom and cuckoo filter commands. These membership tests can give false positives but no false
  negatives. Cuckoo filters also support deletion.

  Call these functions through `FerricStore`. Each accepts the options `:store` and `:db` and can
  return `{:error, message}`.
  """

  use FerricStore.Embedded.Family, group: "Filters"
  alias FerricStore.Embedded
  alias FerricStore.Embedded.Argument

  @type key :: Argument.key()
  @type item :: Argument.t()
  @type error :: Embedded.error()
  @type options :: Embedded.target()

  @doc """
  Creates a Bloom filter for `capacity` items with a false positive rate of `error_rate`. When full,
  it grows by the factor `:expansion` (default 2), or refuses new items with `nonscaling: true`.

      iex> FerricStore.bf_reserve("seen", 0.001, 10_000)
      :ok
  """
  @spec bf_reserve(key(), float(), pos_integer(), keyword()) :: :ok | error()
  def bf_reserve(key, error_rate, capacity, options \\ []) do
    {words, target} = Argument.options(options, [:expansion, :nonscaling])
    Embedded.execute(["BF.RESERVE", key, error_rate, capacity | words], target)
  end

  @doc """
  Adds an item to a Bloom filter, creating the filter if needed. Returns whether the item was new.

      iex> FerricStore.bf_add("seen", "a")
      true
      iex> FerricStore.bf_add("seen", "a")
      false
  """
  @spec bf_add(key(), item(), options()) :: boolean() | error()
  def bf_add(key, item, options \\ []),
    do: ["BF.ADD", key, item] |> Embedded.execute(options) |> Embedded.truth()

  @doc """
  Adds several items to a Bloom filter.

      iex> FerricStore.bf_madd("seen", ["a", "b", "a"])
      [true, true, false]
  """
  @spec bf_madd(key(), [item()], options()) :: [boolean() | error()] | error()
  def bf_madd(key, items, options \\ []), do: truths(["BF.MADD", key], List.wrap(items), options)

  @doc """
  Returns whether an item is probably in a Bloom filter.

      iex> FerricStore.bf_add("seen", "a")
      iex> FerricStore.bf_exists("seen", "a")
      true
  """
  @spec bf_exists(key(), item(), options()) :: boolean() | error()
  def bf_exists(key, item, options \\ []),
    do: ["BF.EXISTS", key, item] |> Embedded.execute(options) |> Embedded.truth()

  @doc """
  Same as `bf_exists/3`, for several items.

      iex> FerricStore.bf_add("seen", "a")
      iex> FerricStore.bf_mexists("seen", ["a", "z"])
      [true, false]
  """
  @spec bf_mexists(key(), [item()], options()) :: [boolean()] | error()
  def bf_mexists(key, items, options \\ []),
    do: truths(["BF.MEXISTS", key], List.wrap(items), options)

  @doc """
  Returns the number of items added to a Bloom filter.

      iex> FerricStore.bf_madd("seen", ["a", "b"])
      iex> FerricStore.bf_card("seen")
      2
  """
  @spec bf_card(key(), options()) :: non_neg_integer() | error()
  def bf_card(key, options \\ []), do: Embedded.execute(["BF.CARD", key], options)

  @doc """
  Returns information about a Bloom filter.

      iex> FerricStore.bf_reserve("seen", 0.01, 500)
      iex> FerricStore.bf_info("seen")["Capacity"]
      500
  """
  @spec bf_info(key(), options()) :: map() | error()
  def bf_info(key, options \\ []), do: Embedded.execute(["BF.INFO", key], options)

  @doc """
  Creates a cuckoo filter for `capacity` items. The options are `:bucketsize`, `:maxiterations` and
  `:expansion`.

      iex> FerricStore.cf_reserve("sold", 1000)
      :ok
  """
  @spec cf_reserve(key(), pos_integer(), keyword()) :: :ok | error()
  def cf_reserve(key, capacity, options \\ []) do
    {words, target} = Argument.options(options, [:bucketsize, :maxiterations, :expansion])
    Embedded.execute(["CF.RESERVE", key, capacity | words], target)
  end

  @doc """
  Adds an item to a cuckoo filter, even if it is already present.

      iex> FerricStore.cf_add("sold", "a")
      true
  """
  @spec cf_add(key(), item(), options()) :: boolean() | error()
  def cf_add(key, item, options \\ []),
    do: ["CF.ADD", key, item] |> Embedded.execute(options) |> Embedded.truth()

  @doc """
  Adds an item to a cuckoo filter unless it is present. Returns whether it was added.

      iex> FerricStore.cf_addnx("sold", "a")
      true
      iex> FerricStore.cf_addnx("sold", "a")
      false
  """
  @spec cf_addnx(key(), item(), options()) :: boolean() | error()
  def cf_addnx(key, item, options \\ []),
    do: ["CF.ADDNX", key, item] |> Embedded.execute(options) |> Embedded.truth()

  @doc """
  Returns whether an item is probably in a cuckoo filter.

      iex> FerricStore.cf_exists("sold", "a")
      false
  """
  @spec cf_exists(key(), item(), options()) :: boolean() | error()
  def cf_exists(key, item, options \\ []),
    do: ["CF.EXISTS", key, item] |> Embedded.execute(options) |> Embedded.truth()

  @doc """
  Same as `cf_exists/3`, for several items.

      iex> FerricStore.cf_add("sold", "a")
      iex> FerricStore.cf_mexists("sold", ["a", "b"])
      [true, false]
  """
  @spec cf_mexists(key(), [item()], options()) :: [boolean()] | error()
  def cf_mexists(key, items, options \\ []),
    do: truths(["CF.MEXISTS", key], List.wrap(items), options)

  @doc """
  Removes one occurrence of an item from a cuckoo filter. Returns whether it was found.

      iex> FerricStore.cf_add("sold", "a")
      iex> FerricStore.cf_del("sold", "a")
      true
  """
  @spec cf_del(key(), item(), options()) :: boolean() | error()
  def cf_del(key, item, options \\ []),
    do: ["CF.DEL", key, item] |> Embedded.execute(options) |> Embedded.truth()

  @doc """
  Estimates how many times an item was added to a cuckoo filter.

      iex> FerricStore.cf_add("sold", "a")
      iex> FerricStore.cf_add("sold", "a")
      iex> FerricStore.cf_count("sold", "a")
      2
  """
  @spec cf_count(key(), item(), options()) :: non_neg_integer() | error()
  def cf_count(key, item, options \\ []), do: Embedded.execute(["CF.COUNT", key, item], options)

  @doc """
  Returns information about a cuckoo filter.

      iex> FerricStore.cf_add("sold", "a")
      iex> FerricStore.cf_info("sold")["Number of items inserted"]
      1
  """
  @spec cf_info(key(), options()) :: map() | error()
  def cf_info(key, options \\ []), do: Embedded.execute(["CF.INFO", key], options)

  defp truths(words, items, options) do
    case Embedded.execute_each(words, items, [], options) do
      answers when is_list(answers) -> Enum.map(answers, &Embedded.truth/1)
      error -> error
    end
  end
end
