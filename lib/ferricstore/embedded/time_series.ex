defmodule FerricStore.Embedded.TimeSeries do
  @moduledoc """
  Time series commands. See the [guide](time-series.md). A sample is `{timestamp, value}`.

  Timestamps are returned as Unix milliseconds, and can also be given as a `DateTime`. Lengths of
  time are milliseconds, or a `t:FerricStore.Interval.t/0`. Values are floats, except for `"NaN"`,
  `"inf"` and `"-inf"`, which Erlang's floats cannot hold. You can store `"NaN"` to mark a missing
  measurement. An infinity cannot be stored directly, but results from a sum that overflows.

  Call these functions through `FerricStore`. Each accepts the options `:store` and `:db` and can
  return `{:error, message}`.
  """

  use FerricStore.Embedded.Family, group: "Time series"
  alias FerricStore.Embedded
  alias FerricStore.Embedded.{Argument, Scope, TimeSeriesWords}
  alias FerricStore.Interval

  @type key :: Argument.key()
  @type error :: Embedded.error()
  @type options :: Embedded.target()

  @typedoc "Unix time in milliseconds."
  @type timestamp :: non_neg_integer()

  @typedoc "The time of a new sample. `:now` is that of the store's clock."
  @type time :: timestamp() | DateTime.t() | :now

  @typedoc "An inclusive end of a range. `\"-\"` is the earliest time, and `\"+\"` the latest."
  @type bound :: timestamp() | DateTime.t() | String.t()

  @typedoc "A float, or one of `\"NaN\"`, `\"inf\"` and `\"-inf\"`."
  @type value :: float() | String.t()

  @type sample :: {timestamp(), value()}

  @typedoc "The values of several aggregators or series at one time."
  @type row :: {timestamp(), [value()]}

  @type aggregator ::
          :avg
          | :sum
          | :min
          | :max
          | :range
          | :count
          | :count_nan
          | :count_all
          | :first
          | :last
          | :std_p
          | :std_s
          | :var_p
          | :var_s
          | :twa

  @typedoc "Conditions on labels, all of which a series must meet. See `FerricStore.ts_queryindex/2`."
  @type filters :: String.t() | [String.t() | {Argument.t(), condition()}] | map()
  @type condition :: Argument.t() | [Argument.t()] | {:not, Argument.t() | [Argument.t()]}

  @typedoc "A selected label that a series lacks is `nil`."
  @type labels :: %{binary() => binary() | nil}

  @typedoc "The result for one series, or for a group of the series in `:sources`."
  @type series :: %{
          required(:labels) => labels(),
          required(:samples) => [sample() | row()],
          optional(:sources) => [binary()]
        }

  # The store expects options in this order.
  @settings ~w(retention encoding chunk_size duplicate_policy ignore labels)a
  @add_options ~w(retention encoding chunk_size duplicate_policy on_duplicate ignore labels)a
  @range_options ~w(latest filter_by_ts filter_by_value count align aggregation bucket_timestamp
                    empty)a
  @mrange_options [:with_labels | @range_options] ++ ~w(filter group_by exclude_empty)a

  @doc """
  Creates an empty series.

      iex> FerricStore.ts_create("temperature", retention: {7, :day}, labels: [room: "kitchen"])
      :ok

  ## Options

    * `:retention` - samples expire when they are this much older than the newest. Defaults to 0,
      which keeps them all
    * `:labels` - a map or keyword list, by which `ts_queryindex/2` and others find the series. A
      label `retention` or `timestamp` with a whole number raises if it would be read as that option
    * `:duplicate_policy` - what happens to a second sample with the same timestamp: `:block`, the
      default, refuses it; `:first`, `:last`, `:min` and `:max` keep that value; `:sum` adds them
    * `:ignore` - `{time, difference}`. With the policy `:last`, a sample is dropped if it follows
      the newest within this time, and differs from it by no more than this
    * `:encoding`, `:chunk_size` - as in `TS.CREATE`. They matter only after an export to Redis
  """
  @spec ts_create(key(), keyword()) :: :ok | error()
  def ts_create(key, options \\ []), do: execute(["TS.CREATE", key], options, @settings)

  @doc """
  Changes the options of `ts_create/2`, except for `:encoding`. `:labels` replaces all labels.

      iex> FerricStore.ts_create("temperature", labels: [room: "kitchen"])
      iex> FerricStore.ts_alter("temperature", labels: [floor: 1])
      :ok
      iex> FerricStore.ts_info("temperature")["labels"]
      %{"floor" => "1"}
  """
  @spec ts_alter(key(), keyword()) :: :ok | error()
  def ts_alter(key, options), do: execute(["TS.ALTER", key], options, @settings -- [:encoding])

  @doc """
  Adds a sample and returns its timestamp. A missing series is created with the options of
  `ts_create/2`. `:on_duplicate` overrides the series' duplicate policy for this sample.

      iex> FerricStore.ts_add("temperature", ~U[2030-01-01 00:00:00Z], 21.5)
      1_893_456_000_000
      iex> FerricStore.ts_add("temperature", 1_893_456_000_000, 22, on_duplicate: :max)
      iex> FerricStore.ts_get("temperature")
      {1_893_456_000_000, 22.0}
  """
  @spec ts_add(key(), time(), number() | value(), keyword()) :: timestamp() | error()
  def ts_add(key, time, value, options \\ []),
    do: execute(["TS.ADD", key, TimeSeriesWords.time(time), value], options, @add_options)

  @doc """
  Adds samples to existing series, from a list of `{key, {time, value}}`. Returns a timestamp or an
  error for each. A refused sample does not stop the others, end a transaction, or make
  `ts_madd!/2` raise.

      iex> FerricStore.ts_create("temperature")
      iex> FerricStore.ts_madd([{"temperature", {1000, 21.5}}, {"missing", {1000, 0}}])
      [1000, {:error, "ERR TSDB: the key is not a TSDB key"}]
  """
  @spec ts_madd(Enumerable.t({key(), {time(), number() | value()}}), options()) ::
          [timestamp() | error()] | error()
  def ts_madd(samples, options \\ []) do
    words =
      Enum.flat_map(samples, fn {key, {time, value}} ->
        [Argument.key(key), TimeSeriesWords.time(time), value]
      end)

    Embedded.execute_each(["TS.MADD"], words, [], options)
  end

  @doc """
  Adds a sample that is `amount` above the newest one, and returns its timestamp. That is
  `:timestamp`, which defaults to `:now` and must not be before the newest. A missing series is
  created with the options of `ts_create/2`.

      iex> FerricStore.ts_incrby("visitors", 5, timestamp: 1000)
      iex> FerricStore.ts_incrby("visitors", 2, timestamp: 2000)
      iex> FerricStore.ts_range("visitors", "-", "+")
      [{1000, 5.0}, {2000, 7.0}]
  """
  @spec ts_incrby(key(), number(), keyword()) :: timestamp() | error()
  def ts_incrby(key, amount, options \\ []),
    do: execute(["TS.INCRBY", key, amount], options, [:timestamp | @settings])

  @doc """
  Same as `ts_incrby/3`, but subtracts.

      iex> FerricStore.ts_decrby("visitors", 2, timestamp: 1000)
      iex> FerricStore.ts_get("visitors")
      {1000, -2.0}
  """
  @spec ts_decrby(key(), number(), keyword()) :: timestamp() | error()
  def ts_decrby(key, amount, options \\ []),
    do: execute(["TS.DECRBY", key, amount], options, [:timestamp | @settings])

  @doc """
  Deletes the samples in a range, and returns their number.

      iex> for time <- 1..5, do: FerricStore.ts_add("temperature", time, 20)
      iex> FerricStore.ts_del("temperature", 2, 4)
      3
  """
  @spec ts_del(key(), bound(), bound(), options()) :: non_neg_integer() | error()
  def ts_del(key, from, to, options \\ []),
    do: Embedded.execute(["TS.DEL", key | bounds(from, to)], options)

  @doc """
  Returns the newest sample, or `nil` if the series is empty. For the destination of a rule,
  `latest: true` returns the bucket that is still open.

      iex> FerricStore.ts_create("temperature")
      iex> FerricStore.ts_get("temperature")
      nil
      iex> FerricStore.ts_add("temperature", 1000, "NaN")
      iex> FerricStore.ts_get("temperature")
      {1000, "NaN"}
  """
  @spec ts_get(key(), keyword()) :: sample() | nil | error()
  def ts_get(key, options \\ []) do
    with reply when is_list(reply) <- execute(["TS.GET", key], options, [:latest]),
         do: sample(reply)
  end

  @doc """
  Returns the newest sample of each series that matches the filters of `ts_queryindex/2`. It takes
  `:latest` as in `ts_get/2`, and `:with_labels`, which is `true` for all labels, or a list of names.

      iex> FerricStore.ts_add("t:1", 1000, 21.5, labels: [unit: "celsius", room: "hall"])
      iex> FerricStore.ts_mget([unit: "celsius"], with_labels: [:room])
      %{"t:1" => %{labels: %{"room" => "hall"}, sample: {1000, 21.5}}}
  """
  @spec ts_mget(filters(), keyword()) ::
          %{binary() => %{labels: labels(), sample: sample() | nil}} | error()
  def ts_mget(filters, options \\ []) do
    with %{} = reply <-
           execute(["TS.MGET"], options, [:latest, :with_labels, :filter], filter: filters) do
      Map.new(reply, fn {key, [labels, newest]} ->
        {key, %{labels: labels, sample: sample(newest)}}
      end)
    end
  end

  @doc """
  Returns the samples in a range, oldest first. The result is built whole, so limit a long range
  with `:count` or `:aggregation`.

      iex> for {time, value} <- [{0, 1}, {500, 3}, {1000, 8}], do: FerricStore.ts_add("load", time, value)
      iex> FerricStore.ts_range("load", 500, "+")
      [{500, 3.0}, {1000, 8.0}]
      iex> FerricStore.ts_range("load", "-", "+", aggregation: {:avg, {1, :second}})
      [{0, 2.0}, {1000, 8.0}]
      iex> FerricStore.ts_range("load", "-", "+", aggregation: {[:min, :max], 1000})
      [{0, [1.0, 3.0]}, {1000, [8.0, 8.0]}]

  ## Options

    * `:count` - the most samples or buckets to return
    * `:filter_by_ts` - a list of the only timestamps to use
    * `:filter_by_value` - `{min, max}`, the only values to use
    * `:latest` - for the destination of a rule, includes the bucket that is still open
    * `:aggregation` - `{aggregator, bucket_length}` returns one sample for each bucket. With a list
      of `t:FerricStore.Embedded.TimeSeries.aggregator/0`, each has a list of values
    * `:align` - a time at which a bucket begins, or the range's `:start` or `:end`. Defaults to 0
    * `:bucket_timestamp` - whether a bucket is reported at its `:start`, the default, `:mid` or `:end`
    * `:empty` - also returns the empty buckets between samples
  """
  @spec ts_range(key(), bound(), bound(), keyword()) :: [sample() | row()] | error()
  def ts_range(key, from, to, options \\ []), do: range("TS.RANGE", key, from, to, options)

  @doc """
  Same as `ts_range/4`, but newest first. `from` is still the earlier time.

      iex> for time <- 1..5, do: FerricStore.ts_add("load", time, time * 10)
      iex> FerricStore.ts_revrange("load", "-", "+", count: 2)
      [{5, 50.0}, {4, 40.0}]
  """
  @spec ts_revrange(key(), bound(), bound(), keyword()) :: [sample() | row()] | error()
  def ts_revrange(key, from, to, options \\ []), do: range("TS.REVRANGE", key, from, to, options)

  @doc """
  Returns a range of each series that matches the filters of `ts_queryindex/2`.

      iex> FerricStore.ts_add("t:1", 1000, 20, labels: [unit: "celsius", floor: 1])
      iex> FerricStore.ts_add("t:2", 1000, 23, labels: [unit: "celsius", floor: 1])
      iex> FerricStore.ts_mrange("-", "+", unit: "celsius")["t:2"]
      %{labels: %{}, samples: [{1000, 23.0}]}
      iex> FerricStore.ts_mrange("-", "+", [unit: "celsius"], group_by: {:floor, :avg})
      %{"floor=1" => %{labels: %{}, samples: [{1000, 21.5}], sources: ["t:1", "t:2"]}}

  It takes the options of `ts_range/4`, and these:

    * `:with_labels` - `true` returns all labels, and a list those that it names
    * `:group_by` - `{label, reducer}` combines the series that have the same value of a label. The
      reducer is an aggregator other than `:first`, `:last` and `:twa`
    * `:exclude_empty` - leaves out the series without samples in the range
  """
  @spec ts_mrange(bound(), bound(), filters(), keyword()) :: %{binary() => series()} | error()
  def ts_mrange(from, to, filters, options \\ []),
    do: mrange("TS.MRANGE", from, to, filters, options)

  @doc """
  Same as `ts_mrange/4`, but newest first.

      iex> for time <- 1..2, do: FerricStore.ts_add("t:1", time, 20, labels: [unit: "celsius"])
      iex> FerricStore.ts_mrevrange("-", "+", unit: "celsius")
      %{"t:1" => %{labels: %{}, samples: [{2, 20.0}, {1, 20.0}]}}
  """
  @spec ts_mrevrange(bound(), bound(), filters(), keyword()) :: %{binary() => series()} | error()
  def ts_mrevrange(from, to, filters, options \\ []),
    do: mrange("TS.MREVRANGE", from, to, filters, options)

  @doc """
  Joins a range of several series by time. Each row has their values in the order of the keys, with
  `"NaN"` where a series has no sample.

  It takes the options of `ts_range/4`, but `:aggregation` has a list with an aggregator, or a list
  of them, for each key.

      iex> FerricStore.ts_add("inside", 1000, 21)
      iex> FerricStore.ts_add("outside", 1500, 4)
      iex> FerricStore.ts_nrange(["inside", "outside"], "-", "+")
      [{1000, [21.0, "NaN"]}, {1500, ["NaN", 4.0]}]
      iex> FerricStore.ts_nrange(["inside", "outside"], "-", "+", aggregation: {[:avg, [:min, :count]], 1000})
      [{1000, [21.0, 4.0, 1.0]}]
  """
  @spec ts_nrange([key()], bound(), bound(), keyword()) :: [row()] | error()
  def ts_nrange(keys, from, to, options \\ []), do: nrange("TS.NRANGE", keys, from, to, options)

  @doc """
  Same as `ts_nrange/4`, but newest first.

      iex> for time <- 1..2, key <- ["inside", "outside"], do: FerricStore.ts_add(key, time, time)
      iex> FerricStore.ts_nrevrange(["inside", "outside"], "-", "+", count: 1)
      [{2, [2.0, 2.0]}]
  """
  @spec ts_nrevrange([key()], bound(), bound(), keyword()) :: [row()] | error()
  def ts_nrevrange(keys, from, to, options \\ []),
    do: nrange("TS.NREVRANGE", keys, from, to, options)

  @doc """
  Returns the samples from a time on, and can wait for them. `"+"` begins with the newest sample,
  and `"$"` after it. To follow a series, call it again with the last timestamp plus 1.

      iex> for time <- 1..3, do: FerricStore.ts_add("load", time, 0.5)
      iex> FerricStore.ts_read("load", 2, max_count: 1)
      [{2, 0.5}]
      iex> FerricStore.ts_read("load", "$", block: 10)
      []

  ## Options

    * `:max_count` - the most samples to return
    * `:block` - waits this many milliseconds, or indefinitely if 0, and then returns what there
      is. It cannot be used inside a transaction
    * `:min_count` - how many samples end the wait of `:block`. Defaults to 1
  """
  @spec ts_read(key(), bound(), keyword()) :: [sample()] | error()
  def ts_read(key, from, options \\ []) do
    # The sample that ends the wait would be a conflict.
    if options[:block], do: Scope.refuse_in_transaction!("a blocking ts_read")

    if options[:min_count] && !options[:block],
      do: raise(ArgumentError, "the option :min_count needs :block")

    head = ["TS.READ", key, TimeSeriesWords.time(from)]
    count = [min_count: options[:block] && (options[:min_count] || 1)]

    with reply when is_list(reply) <-
           execute(head, Keyword.merge(options, count), [:block, :min_count, :max_count]),
         do: Enum.map(reply, &sample/1)
  end

  @doc """
  Creates a rule that downsamples the later samples of `source` into `destination`. Both series must
  exist. A bucket is written when the source gets a sample beyond it. `:align` is a time at which a
  bucket begins, and defaults to 0.

      iex> for key <- ["load", "load:minutes"], do: FerricStore.ts_create(key)
      iex> FerricStore.ts_createrule("load", "load:minutes", :max, {1, :minute})
      :ok
      iex> for {time, value} <- [{0, 1}, {30_000, 3}, {60_000, 2}], do: FerricStore.ts_add("load", time, value)
      iex> FerricStore.ts_range("load:minutes", "-", "+")
      [{0, 3.0}]
  """
  @spec ts_createrule(key(), key(), aggregator(), pos_integer() | Interval.t(), keyword()) ::
          :ok | error()
  def ts_createrule(source, destination, aggregator, bucket_length, options \\ []) do
    {words, target} = TimeSeriesWords.options(options, [:align])
    aggregation = TimeSeriesWords.aggregation([aggregator], bucket_length)
    # This command takes the time without the word ALIGN.
    alignment = Enum.drop(words, 1)
    Embedded.execute(["TS.CREATERULE", source, destination | aggregation] ++ alignment, target)
  end

  @doc """
  Deletes a rule. Its destination keeps its samples.

      iex> for key <- ["load", "load:minutes"], do: FerricStore.ts_create(key)
      iex> FerricStore.ts_createrule("load", "load:minutes", :max, 60_000)
      iex> FerricStore.ts_deleterule("load", "load:minutes")
      :ok
  """
  @spec ts_deleterule(key(), key(), options()) :: :ok | error()
  def ts_deleterule(source, destination, options \\ []),
    do: Embedded.execute(["TS.DELETERULE", source, destination], options)

  @doc """
  Returns the size, settings, labels and rules of a series. `debug: true` adds its chunks.

      iex> FerricStore.ts_add("temperature", 1000, 21.5)
      iex> FerricStore.ts_info("temperature")["totalSamples"]
      1
  """
  @spec ts_info(key(), keyword()) :: map() | error()
  def ts_info(key, options \\ []), do: execute(["TS.INFO", key], options, [:debug])

  @doc """
  Returns the keys of the series whose labels meet all filters.

      iex> FerricStore.ts_create("t:1", labels: [unit: "celsius", room: "hall"])
      iex> FerricStore.ts_create("t:2", labels: [unit: "celsius", room: "attic"])
      iex> FerricStore.ts_queryindex(unit: "celsius", room: {:not, "hall"})
      ["t:2"]
      iex> FerricStore.ts_queryindex("room=(hall,cellar)")
      ["t:1"]

  | Filter | As text | The label |
  |---|---|---|
  | `room: "hall"` | `"room=hall"` | has this value |
  | `room: ["hall", "attic"]` | `"room=(hall,attic)"` | has one of these values |
  | `room: {:not, "hall"}` | `"room!=hall"` | is missing or has another value. A list works too |
  | `room: nil` | `"room="` | is missing |
  | `room: {:not, nil}` | `"room!="` | has any value |

  At least one filter must be of the first two kinds. Pass users' input in pairs, where it is never
  read as syntax. A value that no label can have, because it is empty or contains a comma or a
  parenthesis, raises `ArgumentError` there.
  """
  @spec ts_queryindex(filters(), options()) :: [binary()] | error()
  def ts_queryindex(filters, options \\ []),
    do: Embedded.execute(["TS.QUERYINDEX" | TimeSeriesWords.filters(filters)], options)

  @doc """
  Returns the names of the labels of the series that match the filters of `ts_queryindex/2`, or of
  all series with `[]`. With `values: label`, it returns the values of that label instead.

      iex> FerricStore.ts_create("t:1", labels: [room: "hall"])
      iex> FerricStore.ts_querylabels([])
      ["room"]
      iex> FerricStore.ts_querylabels([room: ["hall", "attic"]], values: :room)
      ["hall"]
  """
  @spec ts_querylabels(filters(), keyword()) :: [binary()] | error()
  def ts_querylabels(filters, options \\ []) do
    {words, target} = TimeSeriesWords.options(options, [:values])
    subject = if words == [], do: ["LABELS"], else: words
    filters = with [_ | _] = some <- TimeSeriesWords.filters(filters), do: ["FILTER" | some]
    Embedded.execute(["TS.QUERYLABELS" | subject] ++ filters, target)
  end

  defp execute(head, options, order, given \\ []) do
    {words, target} = TimeSeriesWords.options(options, order, given)
    Embedded.execute(head ++ words, target)
  end

  defp range(name, key, from, to, options) do
    with reply when is_list(reply) <-
           execute([name, key | bounds(from, to)], options, @range_options),
         do: samples(reply, options[:aggregation])
  end

  defp mrange(name, from, to, filters, options) do
    with %{} = reply <-
           execute([name | bounds(from, to)], options, @mrange_options, filter: filters),
         do: Map.new(reply, fn {key, parts} -> {key, series(parts, options[:aggregation])} end)
  end

  defp nrange(name, keys, from, to, options) do
    keys = Argument.names(keys)
    head = [name, length(keys) | keys] ++ bounds(from, to)

    options =
      Enum.map(options, fn
        {:aggregation, {lists, length}} when is_list(lists) ->
          {:aggregation, {:each, lists, length}}

        other ->
          other
      end)

    with reply when is_list(reply) <- execute(head, options, @range_options),
         do: Enum.map(reply, &List.to_tuple/1)
  end

  defp bounds(from, to), do: [TimeSeriesWords.time(from), TimeSeriesWords.time(to)]

  defp series([labels, _reducers, %{"sources" => sources}, samples], aggregation),
    do: %{labels: labels, samples: samples(samples, aggregation), sources: sources}

  defp series([labels, _aggregators, samples], aggregation),
    do: %{labels: labels, samples: samples(samples, aggregation)}

  defp samples(reply, {aggregators, _bucket_length}) when is_list(aggregators),
    do: Enum.map(reply, fn [timestamp | values] -> {timestamp, values} end)

  defp samples(reply, _aggregation), do: Enum.map(reply, &sample/1)

  defp sample([timestamp, value]), do: {timestamp, value}
  defp sample([]), do: nil
end
