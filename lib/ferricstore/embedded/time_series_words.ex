defmodule FerricStore.Embedded.TimeSeriesWords do
  @moduledoc false
  # Converts the times, filters and options of `FerricStore.Embedded.TimeSeries` to arguments.

  alias FerricStore.Embedded
  alias FerricStore.Embedded.{Argument, TimeSeries}
  alias FerricStore.Interval

  @flags %{latest: "LATEST", empty: "EMPTY", exclude_empty: "EXCLUDEEMPTY", debug: "DEBUG"}
  @plain ~w(encoding chunk_size duplicate_policy on_duplicate count max_count values)a

  # As Redis does, the store finds a missing option among the labels. These two would lose samples.
  @read_from_labels [:retention, :timestamp]

  # The other aggregators have the names of their atoms.
  @aggregators %{
    count_nan: "countNaN",
    count_all: "countAll",
    std_p: "std.p",
    std_s: "std.s",
    var_p: "var.p",
    var_s: "var.s"
  }

  @doc """
  Returns the arguments for the options in `order`, and the options that every function accepts.
  `given` has those that the function takes as parameters, which a caller cannot pass as options.
  """
  @spec options(keyword(), [atom()], keyword()) :: {[Argument.t()], Embedded.target()}
  def options(options, order, given \\ []) do
    allowed = order -- Keyword.keys(given)
    {own, others} = Keyword.split(options, allowed)
    # It raises for an unknown option.
    {[], target} = Argument.options(others, allowed)
    present = Map.new(given ++ Enum.filter(Enum.reverse(own), &elem(&1, 1)))
    names = Enum.filter(order, &is_map_key(present, &1))
    words = Enum.flat_map(names, &words(&1, present[&1]))
    if labels = present[:labels], do: check_labels!(labels, order -- names)
    {words, target}
  end

  defp check_labels!(labels, missing) do
    for option <- @read_from_labels,
        option in missing,
        {name, value} <- labels,
        String.downcase(Argument.to_binary(name), :ascii) == Atom.to_string(option),
        Argument.to_binary(value) =~ ~r/\A\d+\z/ do
      raise ArgumentError,
            "the label #{inspect(name)} would also set the option #{inspect(option)}. " <>
              "Rename the label, or give that option too"
    end
  end

  @doc "The argument for a timestamp, or for an end of a range."
  @spec time(TimeSeries.time() | TimeSeries.bound()) :: Argument.t()
  def time(%DateTime{} = time), do: DateTime.to_unix(time, :millisecond)
  def time(:now), do: "*"
  def time(time), do: time

  @doc "The clause `AGGREGATION`, with an aggregator or a list of them for each series."
  @spec aggregation([TimeSeries.aggregator() | [TimeSeries.aggregator()]], term()) :: [term()]
  def aggregation(of_each_series, bucket_length) do
    lists = for list <- of_each_series, do: Enum.map_join(List.wrap(list), ",", &aggregator/1)
    ["AGGREGATION" | lists] ++ [milliseconds(bucket_length)]
  end

  @doc "One argument for each filter."
  @spec filters(TimeSeries.filters()) :: [binary()]
  def filters(text) when is_binary(text), do: [text]
  def filters(filters) when is_list(filters) or is_map(filters), do: Enum.map(filters, &filter/1)
  def filters(other), do: raise(ArgumentError, "invalid filters: #{inspect(other)}")

  defp words(name, true) when is_map_key(@flags, name), do: [@flags[name]]
  defp words(name, value) when name in @plain, do: [String.upcase(Atom.to_string(name)), value]
  defp words(:retention, length), do: ["RETENTION", milliseconds(length)]
  defp words(:ignore, {length, difference}), do: ["IGNORE", milliseconds(length), difference]
  defp words(:timestamp, time), do: ["TIMESTAMP", time(time)]
  defp words(:filter_by_ts, [_ | _] = times), do: ["FILTER_BY_TS" | Enum.map(times, &time/1)]
  defp words(:filter_by_value, {min, max}), do: ["FILTER_BY_VALUE", min, max]
  defp words(:align, time), do: ["ALIGN", time(time)]
  defp words(:aggregation, {aggregators, length}), do: aggregation([aggregators], length)
  defp words(:aggregation, {:each, lists, length}), do: aggregation(lists, length)
  defp words(:bucket_timestamp, place), do: ["BUCKETTIMESTAMP", place]
  defp words(:with_labels, true), do: ["WITHLABELS"]
  defp words(:with_labels, []), do: []
  defp words(:with_labels, names), do: ["SELECTED_LABELS" | Argument.names(names)]
  defp words(:filter, filters), do: ["FILTER" | filters(filters)]
  defp words(:group_by, {label, reducer}), do: ["GROUPBY", label, "REDUCE", aggregator(reducer)]
  defp words(:block, length), do: ["BLOCK", milliseconds(length)]
  defp words(:min_count, count), do: [count]

  defp words(:labels, labels) when is_list(labels) or is_map(labels),
    do: ["LABELS" | Enum.flat_map(labels, fn {name, value} -> [name, value] end)]

  defp words(name, value),
    do: raise(ArgumentError, "invalid value for the option #{inspect(name)}: #{inspect(value)}")

  defp milliseconds(length), do: Interval.to(length, :millisecond)

  defp aggregator(name), do: Map.get_lazy(@aggregators, name, fn -> Argument.to_binary(name) end)

  defp filter(text) when is_binary(text), do: text
  defp filter({label, {:not, values}}), do: label(label) <> "!=" <> values(values)
  defp filter({label, values}), do: label(label) <> "=" <> values(values)
  defp filter(other), do: raise(ArgumentError, "invalid filter: #{inspect(other)}")

  defp values(nil), do: ""
  defp values([]), do: raise(ArgumentError, "a filter cannot have an empty list of values")
  defp values(values) when is_list(values), do: "(#{Enum.map_join(values, ",", &value/1)})"

  # The store skips every `=` between a label and its value, but not those in a list.
  defp values(value), do: with("=" <> _ = text <- value(value), do: "(#{text})")

  # Filters have no escapes, so these would change the meaning of one.
  defp label(label), do: literal(label, ~r/\A\z|=|!\z/, "label")
  defp value(value), do: literal(value, ~r/\A\z|[(),]/, "value")

  defp literal(term, syntax, what) do
    text = Argument.to_binary(term)

    if text =~ syntax,
      do: raise(ArgumentError, "a filter cannot have the #{what} #{inspect(text)}")

    text
  end
end
