defmodule FerricStore.Embedded.Sketches do
  @moduledoc """
  Sketch commands. Sketches summarize many events in little memory: count-min sketches estimate
  frequencies, Top-K tracks the most frequent items, and t-digests estimate quantiles. Numbers are
  floats, except for `"inf"`, `"-inf"` and `"NaN"`.

  Call these functions through `FerricStore`. Each accepts the options `:store` and `:db` and can
  return `{:error, message}`.
  """

  use FerricStore.Embedded.Family, group: "Sketches"
  alias FerricStore.Embedded
  alias FerricStore.Embedded.Argument

  @type key :: Argument.key()
  @type item :: Argument.t()
  @type error :: Embedded.error()
  @type options :: Embedded.target()

  @doc """
  Creates a count-min sketch with `depth` rows of `width` counters.

      iex> FerricStore.cms_initbydim("words", 2000, 5)
      :ok
  """
  @spec cms_initbydim(key(), pos_integer(), pos_integer(), options()) :: :ok | error()
  def cms_initbydim(key, width, depth, options \\ []),
    do: Embedded.execute(["CMS.INITBYDIM", key, width, depth], options)

  @doc """
  Creates a count-min sketch whose estimates exceed the true count by more than the fraction `error`
  of the total only with the given `probability`.

      iex> FerricStore.cms_initbyprob("words", 0.001, 0.01)
      :ok
  """
  @spec cms_initbyprob(key(), float(), float(), options()) :: :ok | error()
  def cms_initbyprob(key, error, probability, options \\ []),
    do: Embedded.execute(["CMS.INITBYPROB", key, error, probability], options)

  @doc """
  Increments counts from a map or a list of `{item, amount}`. Returns the new estimates.

      iex> FerricStore.cms_initbydim("words", 2000, 5)
      iex> FerricStore.cms_incrby("words", [{"the", 7}, {"a", 3}])
      [7, 3]
  """
  @spec cms_incrby(key(), Enumerable.t({item(), pos_integer()}), options()) ::
          [non_neg_integer()] | error()
  def cms_incrby(key, counts, options \\ []),
    do: Embedded.execute_each(["CMS.INCRBY", key], pairs(counts), [], options)

  @doc """
  Returns the estimated counts of items, which are never too low.

      iex> FerricStore.cms_initbydim("words", 2000, 5)
      iex> FerricStore.cms_incrby("words", %{"the" => 7})
      iex> FerricStore.cms_query("words", ["the", "ferric"])
      [7, 0]
  """
  @spec cms_query(key(), item() | [item()], options()) :: [non_neg_integer()] | error()
  def cms_query(key, items, options \\ []),
    do: Embedded.execute_each(["CMS.QUERY", key], List.wrap(items), [], options)

  @doc """
  Stores the sum of count-min sketches of the same size, each multiplied by its entry in `:weights`
  (default 1).

      iex> FerricStore.cms_initbydim("monday", 2000, 5)
      iex> FerricStore.cms_initbydim("week", 2000, 5)
      iex> FerricStore.cms_merge("week", ["monday"], weights: [2])
      :ok
  """
  @spec cms_merge(key(), [key()], keyword()) :: :ok | error()
  def cms_merge(destination, sources, options \\ []) do
    {weights, target} = Keyword.pop(options, :weights)
    weights = if weights, do: ["WEIGHTS" | weights], else: []
    Embedded.execute(["CMS.MERGE", destination, length(sources) | sources] ++ weights, target)
  end

  @doc """
  Returns information about a count-min sketch.

      iex> FerricStore.cms_initbydim("words", 2000, 5)
      iex> FerricStore.cms_info("words")["width"]
      2000
  """
  @spec cms_info(key(), options()) :: map() | error()
  def cms_info(key, options \\ []), do: Embedded.execute(["CMS.INFO", key], options)

  @doc """
  Creates a Top-K sketch that tracks the `k` most frequent items. `size: {width, depth, decay}` sets
  its dimensions.

      iex> FerricStore.topk_reserve("hits", 10)
      :ok
  """
  @spec topk_reserve(key(), pos_integer(), keyword()) :: :ok | error()
  def topk_reserve(key, k, options \\ []) do
    {size, target} = Keyword.pop(options, :size)
    size = if size, do: Tuple.to_list(size), else: []
    Embedded.execute(["TOPK.RESERVE", key, k | size], target)
  end

  @doc """
  Counts one or more items. Returns for each the item that it displaced, or `nil`.

      iex> FerricStore.topk_reserve("hits", 10)
      iex> FerricStore.topk_add("hits", ["/", "/about"])
      [nil, nil]
  """
  @spec topk_add(key(), item() | [item()], options()) :: [binary() | nil] | error()
  def topk_add(key, items, options \\ []),
    do: Embedded.execute_each(["TOPK.ADD", key], List.wrap(items), [], options)

  @doc """
  Same as `topk_add/3`, with a map or a list of `{item, amount}`.

      iex> FerricStore.topk_reserve("hits", 10)
      iex> FerricStore.topk_incrby("hits", %{"/" => 5})
      [nil]
  """
  @spec topk_incrby(key(), Enumerable.t({item(), pos_integer()}), options()) ::
          [binary() | nil] | error()
  def topk_incrby(key, counts, options \\ []),
    do: Embedded.execute_each(["TOPK.INCRBY", key], pairs(counts), [], options)

  @doc """
  Returns whether each item is in the top k.

      iex> FerricStore.topk_reserve("hits", 10)
      iex> FerricStore.topk_add("hits", "/")
      iex> FerricStore.topk_query("hits", ["/", "/about"])
      [true, false]
  """
  @spec topk_query(key(), item() | [item()], options()) :: [boolean()] | error()
  def topk_query(key, items, options \\ []) do
    case Embedded.execute_each(["TOPK.QUERY", key], List.wrap(items), [], options) do
      answers when is_list(answers) -> Enum.map(answers, &Embedded.truth/1)
      error -> error
    end
  end

  @doc """
  Returns the top items, most frequent first. `withcount: true` returns `{item, count}` pairs.

      iex> FerricStore.topk_reserve("hits", 10)
      iex> FerricStore.topk_incrby("hits", [{"/", 5}, {"/about", 2}])
      iex> FerricStore.topk_list("hits", withcount: true)
      [{"/", 5}, {"/about", 2}]
  """
  @spec topk_list(key(), keyword()) :: [binary() | {binary(), non_neg_integer()}] | error()
  def topk_list(key, options \\ []) do
    {words, target} = Argument.options(options, [:withcount])

    case Embedded.execute(["TOPK.LIST", key | words], target) do
      flat when is_list(flat) and words != [] ->
        flat |> Enum.chunk_every(2) |> Enum.map(&List.to_tuple/1)

      reply ->
        reply
    end
  end

  @doc """
  Returns information about a Top-K sketch.

      iex> FerricStore.topk_reserve("hits", 10)
      iex> FerricStore.topk_info("hits")["k"]
      10
  """
  @spec topk_info(key(), options()) :: map() | error()
  def topk_info(key, options \\ []), do: Embedded.execute(["TOPK.INFO", key], options)

  @doc """
  Creates a t-digest. A higher `:compression` (default 100) makes it larger and more accurate.

      iex> FerricStore.tdigest_create("latency", compression: 200)
      :ok
  """
  @spec tdigest_create(key(), keyword()) :: :ok | error()
  def tdigest_create(key, options \\ []) do
    {words, target} = Argument.options(options, [:compression])
    Embedded.execute(["TDIGEST.CREATE", key | words], target)
  end

  @doc """
  Adds one or more values to a t-digest.

      iex> FerricStore.tdigest_create("latency")
      iex> FerricStore.tdigest_add("latency", [1, 2.5, 4])
      :ok
  """
  @spec tdigest_add(key(), number() | [number()], options()) :: :ok | error()
  def tdigest_add(key, numbers, options \\ []),
    do: Embedded.execute_each(["TDIGEST.ADD", key], List.wrap(numbers), :ok, options)

  @doc """
  Estimates the value at each quantile.

      iex> FerricStore.tdigest_create("latency")
      iex> FerricStore.tdigest_add("latency", [1, 2, 3, 4, 5])
      iex> FerricStore.tdigest_quantile("latency", [0.5, 1])
      [3.0, 5.0]
  """
  @spec tdigest_quantile(key(), number() | [number()], options()) ::
          [float() | String.t()] | error()
  def tdigest_quantile(key, shares, options \\ []),
    do: Embedded.execute_each(["TDIGEST.QUANTILE", key], List.wrap(shares), [], options)

  @doc """
  Estimates the fraction of observations below each value.

      iex> FerricStore.tdigest_create("latency")
      iex> FerricStore.tdigest_add("latency", [1, 2, 3, 4])
      iex> FerricStore.tdigest_cdf("latency", 10)
      [1.0]
  """
  @spec tdigest_cdf(key(), number() | [number()], options()) :: [float() | String.t()] | error()
  def tdigest_cdf(key, numbers, options \\ []),
    do: Embedded.execute_each(["TDIGEST.CDF", key], List.wrap(numbers), [], options)

  @doc """
  Returns the smallest value.

      iex> FerricStore.tdigest_create("latency")
      iex> FerricStore.tdigest_add("latency", [1, 2])
      iex> FerricStore.tdigest_min("latency")
      1.0
  """
  @spec tdigest_min(key(), options()) :: float() | String.t() | error()
  def tdigest_min(key, options \\ []), do: Embedded.execute(["TDIGEST.MIN", key], options)

  @doc """
  Returns the largest value.

      iex> FerricStore.tdigest_create("latency")
      iex> FerricStore.tdigest_add("latency", [1, 2])
      iex> FerricStore.tdigest_max("latency")
      2.0
  """
  @spec tdigest_max(key(), options()) :: float() | String.t() | error()
  def tdigest_max(key, options \\ []), do: Embedded.execute(["TDIGEST.MAX", key], options)

  @doc """
  Returns the mean of the values between two quantiles.

      iex> FerricStore.tdigest_create("latency")
      iex> FerricStore.tdigest_add("latency", [1, 2, 3])
      iex> FerricStore.tdigest_trimmed_mean("latency", 0, 1)
      2.0
  """
  @spec tdigest_trimmed_mean(key(), number(), number(), options()) ::
          float() | String.t() | error()
  def tdigest_trimmed_mean(key, low, high, options \\ []),
    do: Embedded.execute(["TDIGEST.TRIMMED_MEAN", key, low, high], options)

  @doc """
  Merges t-digests into the destination. The options are `:compression`, and `override: true` to
  discard the destination's contents.

      iex> FerricStore.tdigest_create("monday")
      iex> FerricStore.tdigest_merge("week", ["monday"])
      :ok
  """
  @spec tdigest_merge(key(), [key()], keyword()) :: :ok | error()
  def tdigest_merge(destination, sources, options \\ []) do
    {words, target} = Argument.options(options, [:compression, :override])
    Embedded.execute(["TDIGEST.MERGE", destination, length(sources) | sources] ++ words, target)
  end

  @doc """
  Removes all values from a t-digest.

      iex> FerricStore.tdigest_create("latency")
      iex> FerricStore.tdigest_reset("latency")
      :ok
  """
  @spec tdigest_reset(key(), options()) :: :ok | error()
  def tdigest_reset(key, options \\ []), do: Embedded.execute(["TDIGEST.RESET", key], options)

  @doc """
  Returns information about a t-digest.

      iex> FerricStore.tdigest_create("latency")
      iex> FerricStore.tdigest_info("latency")["Compression"]
      100
  """
  @spec tdigest_info(key(), options()) :: map() | error()
  def tdigest_info(key, options \\ []), do: Embedded.execute(["TDIGEST.INFO", key], options)

  defp pairs(counts), do: Enum.flat_map(counts, fn {item, amount} -> [item, amount] end)
end
