defmodule FerricStore.Interval do
  @moduledoc """
  A length of time with its unit.

  Wherever a function takes a number of seconds or milliseconds, it also takes `{count, unit}`, and
  a `Duration` from Elixir 1.17 on:

      iex> FerricStore.set("code", "1234", ex: {5, :minute})
      iex> FerricStore.ttl("code") in 290..300
      true

  The units are `:millisecond`, `:second`, `:minute`, `:hour`, `:day` and `:week`, and their
  plurals. A `Duration` with months or years is refused, because their length varies. Times are
  rounded up to whole milliseconds, or to whole seconds where the store keeps only those.
  """

  @type unit ::
          :millisecond
          | :second
          | :minute
          | :hour
          | :day
          | :week
          | :milliseconds
          | :seconds
          | :minutes
          | :hours
          | :days
          | :weeks

  @typedoc "`{count, unit}` or a `Duration`."
  @type t :: {number(), unit()} | %{:__struct__ => Duration, optional(atom()) => term()}

  @typedoc "The unit in which a function takes a plain number."
  @type base_unit :: :millisecond | :second

  @singular [
    millisecond: 1,
    second: 1_000,
    minute: 60_000,
    hour: 3_600_000,
    day: 86_400_000,
    week: 604_800_000
  ]
  @unit_ms Map.new(@singular ++ for({unit, ms} <- @singular, do: {:"#{unit}s", ms}))

  @doc "Whether a term has the form of a time with a unit, as opposed to a plain number."
  defguard is_interval(term) when is_tuple(term) or is_map(term)

  @doc """
  Converts a time with a unit to a count of `unit`. Any other term is returned unchanged.

      iex> FerricStore.Interval.to({1.5, :second}, :millisecond)
      1500
      iex> FerricStore.Interval.to(60, :second)
      60
  """
  @spec to(t() | other, base_unit()) :: integer() | other when other: term()
  def to(time, unit) do
    case convert(time, unit) do
      {:ok, count} ->
        count

      :error ->
        raise ArgumentError,
              "a time must be {count, unit} with one of #{inspect(Keyword.keys(@singular))}, " <>
                "or a Duration without months and years, got: #{inspect(time)}"
    end
  end

  @doc false
  @spec convert(term(), base_unit()) :: {:ok, term()} | :error
  def convert(time, _unit) when not is_interval(time), do: {:ok, time}

  def convert(time, unit) do
    with {:ok, microseconds} <- microseconds(time),
         do: {:ok, -Integer.floor_div(-microseconds, @unit_ms[unit] * 1_000)}
  end

  defp microseconds({count, unit}) when is_number(count) and is_map_key(@unit_ms, unit),
    do: {:ok, round(count * @unit_ms[unit] * 1_000)}

  # Matched as a map, because older versions of Elixir lack the struct.
  defp microseconds(%{__struct__: Duration, year: 0, month: 0, microsecond: {rest, _}} = duration) do
    parts =
      for {unit, count} <- Map.take(duration, Map.keys(@unit_ms)), do: count * @unit_ms[unit]

    {:ok, Enum.sum(parts) * 1_000 + rest}
  end

  defp microseconds(_other), do: :error
end
