defmodule FerricStore.Embedded.SortedSets do
  @moduledoc """
  Sorted set and geospatial commands. A sorted set holds distinct members ordered by score, and a
  geospatial index is a sorted set too.

  Scores are floats, except for `"inf"` and `"-inf"`. Call these functions through `FerricStore`.
  Each accepts the options `:store` and `:db` and can return `{:error, message}`.
  """

  use FerricStore.Embedded.Family, group: "Sorted sets"
  alias FerricStore.Embedded
  alias FerricStore.Embedded.Argument

  @type key :: Argument.key()
  @type member :: Argument.t()
  @type score :: number() | String.t()
  @type origin :: {number(), number()} | member() | {:polygon, [{number(), number()}]}
  @type error :: Embedded.error()
  @type options :: Embedded.target()

  @typedoc "A member with its score."
  @type entry :: {binary(), score()}

  @doc """
  Adds members or updates their scores, from a map or a list of `{member, score}`. Returns the
  number added.

  `nx: true` only adds, and `xx: true` only updates. `gt: true` and `lt: true` update a score only
  if the new one is greater or less. `ch: true` also counts updated members.

      iex> FerricStore.zadd("board", %{"Ada" => 10, "Grace" => 7.5})
      2
      iex> FerricStore.zadd("board", [{"Ada", 12}, {"Linus", 3}], ch: true)
      2
  """
  @spec zadd(key(), Enumerable.t({member(), score()}), keyword()) :: non_neg_integer() | error()
  def zadd(key, entries, options \\ []) do
    {words, target} = Argument.options(options, [:nx, :xx, :gt, :lt, :ch])
    pairs = Enum.flat_map(entries, fn {member, score} -> [score, member] end)
    Embedded.execute_each(["ZADD", key | words], pairs, 0, target)
  end

  @doc """
  Increments a member's score, which defaults to 0, and returns the new score.

      iex> FerricStore.zincrby("board", 2.5, "Ada")
      2.5
  """
  @spec zincrby(key(), score(), member(), options()) :: score() | error()
  def zincrby(key, amount, member, options \\ []),
    do: Embedded.execute(["ZINCRBY", key, amount, member], options)

  @doc """
  Removes one or more members and returns how many existed.

      iex> FerricStore.zadd("board", %{"Ada" => 1})
      iex> FerricStore.zrem("board", ["Ada", "nobody"])
      1
  """
  @spec zrem(key(), member() | [member()], options()) :: non_neg_integer() | error()
  def zrem(key, members, options \\ []),
    do: Embedded.execute_each(["ZREM", key], List.wrap(members), 0, options)

  @doc """
  Returns the number of members.

      iex> FerricStore.zcard("nothing")
      0
  """
  @spec zcard(key(), options()) :: non_neg_integer() | error()
  def zcard(key, options \\ []), do: Embedded.execute(["ZCARD", key], options)

  @doc """
  Returns the score of a member, or `nil`.

      iex> FerricStore.zadd("board", %{"Ada" => 10})
      iex> FerricStore.zscore("board", "Ada")
      10.0
  """
  @spec zscore(key(), member(), options()) :: score() | nil | error()
  def zscore(key, member, options \\ []), do: Embedded.execute(["ZSCORE", key, member], options)

  @doc """
  Returns the scores of several members in order, with `nil` for missing ones.

      iex> FerricStore.zadd("board", %{"Ada" => 10})
      iex> FerricStore.zmscore("board", ["nobody", "Ada"])
      [nil, 10.0]
  """
  @spec zmscore(key(), [member()], options()) :: [score() | nil] | error()
  def zmscore(key, members, options \\ []),
    do: Embedded.execute_each(["ZMSCORE", key], List.wrap(members), [], options)

  @doc """
  Returns a member's zero-based rank by ascending score, or `nil`.

      iex> FerricStore.zadd("board", %{"Ada" => 10, "Grace" => 7})
      iex> FerricStore.zrank("board", "Ada")
      1
  """
  @spec zrank(key(), member(), options()) :: non_neg_integer() | nil | error()
  def zrank(key, member, options \\ []), do: Embedded.execute(["ZRANK", key, member], options)

  @doc """
  Returns a member's zero-based rank by descending score, or `nil`.

      iex> FerricStore.zadd("board", %{"Ada" => 10, "Grace" => 7})
      iex> FerricStore.zrevrank("board", "Ada")
      0
  """
  @spec zrevrank(key(), member(), options()) :: non_neg_integer() | nil | error()
  def zrevrank(key, member, options \\ []),
    do: Embedded.execute(["ZREVRANK", key, member], options)

  @doc """
  Returns the members in an inclusive range of ranks. Negative ranks count from the end.

  `byscore: true` or `bylex: true` selects a range of scores or members instead, in Redis's syntax.
  `rev: true` reverses the order, `limit: {offset, count}` returns part of the range, and
  `withscores: true` returns `{member, score}` pairs.

      iex> FerricStore.zadd("board", %{"Ada" => 10, "Grace" => 7, "Linus" => 3})
      iex> FerricStore.zrange("board", 0, 1, rev: true, withscores: true)
      [{"Ada", 10.0}, {"Grace", 7.0}]
      iex> FerricStore.zrange("board", "(3", "inf", byscore: true)
      ["Grace", "Ada"]
  """
  @spec zrange(key(), Argument.t(), Argument.t(), keyword()) :: [binary() | entry()] | error()
  def zrange(key, first, last, options \\ []) do
    {limit, options} = Keyword.pop(options, :limit)
    {words, target} = Argument.options(options, [:byscore, :bylex, :rev, :withscores])
    range = ["ZRANGE", key, first, last] ++ limit(limit) ++ words
    range |> Embedded.execute(target) |> entries(options[:withscores])
  end

  @doc """
  Returns the number of members with scores in a range.

      iex> FerricStore.zadd("board", %{"Ada" => 10, "Grace" => 7, "Linus" => 3})
      iex> FerricStore.zcount("board", 5, "inf")
      2
  """
  @spec zcount(key(), Argument.t(), Argument.t(), options()) :: non_neg_integer() | error()
  def zcount(key, min, max, options \\ []),
    do: Embedded.execute(["ZCOUNT", key, min, max], options)

  @doc """
  Removes the members with scores in a range and returns their number.

      iex> FerricStore.zadd("board", %{"Ada" => 10, "Grace" => 7, "Linus" => 3})
      iex> FerricStore.zremrangebyscore("board", "-inf", 7)
      2
  """
  @spec zremrangebyscore(key(), Argument.t(), Argument.t(), options()) ::
          non_neg_integer() | error()
  def zremrangebyscore(key, min, max, options \\ []),
    do: Embedded.execute(["ZREMRANGEBYSCORE", key, min, max], options)

  @doc """
  Removes and returns up to `count` members with the lowest scores.

      iex> FerricStore.zadd("jobs", %{"first" => 1, "second" => 2})
      iex> FerricStore.zpopmin("jobs", 1)
      [{"first", 1.0}]
  """
  @spec zpopmin(key(), non_neg_integer(), options()) :: [entry()] | error()
  def zpopmin(key, count \\ 1, options \\ []),
    do: ["ZPOPMIN", key, count] |> Embedded.execute(options) |> entries(true)

  @doc """
  Removes and returns up to `count` members with the highest scores.

      iex> FerricStore.zadd("jobs", %{"first" => 1, "second" => 2})
      iex> FerricStore.zpopmax("jobs", 1)
      [{"second", 2.0}]
  """
  @spec zpopmax(key(), non_neg_integer(), options()) :: [entry()] | error()
  def zpopmax(key, count \\ 1, options \\ []),
    do: ["ZPOPMAX", key, count] |> Embedded.execute(options) |> entries(true)

  @doc """
  Pops the lowest-scoring member of the first non-empty sorted set and returns it with its key.
  Blocks for up to `timeout` seconds, which can be `:infinity`. Returns `nil` on timeout.

      iex> FerricStore.zadd("jobs", %{"first" => 1, "second" => 2})
      iex> FerricStore.bzpopmin("jobs", 5)
      {"jobs", "first", 1.0}
      iex> FerricStore.bzpopmin("nothing", 0.01)
      nil
  """
  @spec bzpopmin(key() | [key()], timeout() | float() | FerricStore.Interval.t(), options()) ::
          {binary(), binary(), score()} | nil | error()
  def bzpopmin(keys, timeout, options \\ []), do: wait_for("BZPOPMIN", keys, timeout, options)

  @doc """
  Same as `bzpopmin/3`, but pops the highest-scoring member.

      iex> FerricStore.zadd("jobs", %{"first" => 1, "second" => 2})
      iex> FerricStore.bzpopmax("jobs", 5)
      {"jobs", "second", 2.0}
  """
  @spec bzpopmax(key() | [key()], timeout() | float() | FerricStore.Interval.t(), options()) ::
          {binary(), binary(), score()} | nil | error()
  def bzpopmax(keys, timeout, options \\ []), do: wait_for("BZPOPMAX", keys, timeout, options)

  defp wait_for(command, keys, timeout, options) do
    words = [command | Argument.names(keys)] ++ [Argument.timeout(timeout)]
    with [key, member, score] <- Embedded.execute(words, options), do: {key, member, score}
  end

  @doc """
  Adds or moves locations, given as `{member, longitude, latitude}` in degrees. Returns the number
  added.

      iex> FerricStore.geoadd("sicily", [{"Palermo", 13.361389, 38.115556}])
      1
  """
  @spec geoadd(key(), [{member(), number(), number()}], options()) :: non_neg_integer() | error()
  def geoadd(key, places, options \\ []) do
    words =
      Enum.flat_map(places, fn {member, longitude, latitude} -> [longitude, latitude, member] end)

    Embedded.execute_each(["GEOADD", key], words, 0, options)
  end

  @doc """
  Returns the longitude and latitude of each member, accurate to within a meter, or `nil` for
  missing ones.

      iex> FerricStore.geoadd("sicily", [{"Palermo", 13.361389, 38.115556}])
      iex> [{longitude, _latitude}, nil] = FerricStore.geopos("sicily", ["Palermo", "Rome"])
      iex> Float.round(longitude, 4)
      13.3614
  """
  @spec geopos(key(), [member()], options()) :: [{float(), float()} | nil] | error()
  def geopos(key, members, options \\ []) do
    case Embedded.execute_each(["GEOPOS", key], List.wrap(members), [], options) do
      places when is_list(places) ->
        Enum.map(places, fn place -> place && List.to_tuple(place) end)

      other ->
        other
    end
  end

  @doc """
  Returns the distance between two members in meters or in `:unit` (`"km"`, `"mi"` or `"ft"`), or
  `nil` if either is missing.

      iex> FerricStore.geoadd("sicily", [{"Palermo", 13.361389, 38.115556}, {"Catania", 15.087269, 37.502669}])
      iex> FerricStore.geodist("sicily", "Palermo", "Catania", unit: "km")
      166.2742
  """
  @spec geodist(key(), member(), member(), keyword()) :: float() | nil | error()
  def geodist(key, first, second, options \\ []) do
    {unit, target} = Keyword.pop(options, :unit, "m")

    case Embedded.execute(["GEODIST", key, first, second, unit], target) do
      distance when is_binary(distance) -> String.to_float(distance)
      other -> other
    end
  end

  @doc """
  Returns the members near a `{longitude, latitude}` or another member, nearest first. The area is a
  `:radius` or a `box: {width, height}`, in meters or in `:unit`. `:count` limits the results.
  `{:polygon, vertices}` in place of the origin searches within those `{longitude, latitude}`.

      iex> FerricStore.geoadd("sicily", [{"Palermo", 13.361389, 38.115556}, {"Catania", 15.087269, 37.502669}])
      iex> FerricStore.geosearch("sicily", {:polygon, [{12, 36}, {16, 36}, {16, 39}]}, [])
      ["Catania"]
      iex> FerricStore.geosearch("sicily", {15, 37}, radius: 200, unit: "km")
      ["Catania", "Palermo"]
      iex> FerricStore.geosearch("sicily", "Palermo", radius: 100, unit: "km")
      ["Palermo"]
  """
  @spec geosearch(key(), origin(), keyword()) :: [binary()] | error()
  def geosearch(key, origin, options) do
    {words, target} = search(origin, options, [])
    Embedded.execute(["GEOSEARCH", key | words], target)
  end

  @doc """
  Stores the result of `geosearch/3` as a sorted set and returns its size. Takes the same options.
  Scores encode positions or, with `storedist: true`, distances in the search's unit.

      iex> FerricStore.geoadd("sicily", [{"Palermo", 13.361389, 38.115556}, {"Catania", 15.087269, 37.502669}])
      iex> FerricStore.geosearchstore("near", "sicily", {15, 37}, radius: 100, unit: "km", storedist: true)
      1
      iex> FerricStore.zrange("near", 0, -1)
      ["Catania"]
  """
  @spec geosearchstore(key(), key(), origin(), keyword()) ::
          non_neg_integer() | error()
  def geosearchstore(destination, source, origin, options) do
    {words, target} = search(origin, options, [:storedist])
    Embedded.execute(["GEOSEARCHSTORE", destination, source | words], target)
  end

  @doc """
  Returns the 11-character geohash of each member, or `nil` for missing ones.

      iex> FerricStore.geoadd("sicily", [{"Palermo", 13.361389, 38.115556}])
      iex> FerricStore.geohash("sicily", ["Palermo", "Rome"])
      ["sqc8b49rny0", nil]
  """
  @spec geohash(key(), member() | [member()], options()) :: [binary() | nil] | error()
  def geohash(key, members, options \\ []),
    do: Embedded.execute_each(["GEOHASH", key], List.wrap(members), [], options)

  defp search({:polygon, vertices}, options, more) do
    {words, target} = Argument.options(options, [:count | more])
    coordinates = Enum.flat_map(vertices, fn {longitude, latitude} -> [longitude, latitude] end)
    {["BYPOLYGON", length(vertices) | coordinates] ++ ["ASC" | words], target}
  end

  defp search(origin, options, more) do
    {shape, options} = Keyword.split(options, [:radius, :box, :unit])
    {words, target} = Argument.options(options, [:count | more])
    {from(origin) ++ by(Map.new(shape)) ++ ["ASC" | words], target}
  end

  defp from({longitude, latitude}), do: ["FROMLONLAT", longitude, latitude]
  defp from(member), do: ["FROMMEMBER", member]

  defp by(%{radius: radius} = shape), do: ["BYRADIUS", radius, Map.get(shape, :unit, "m")]

  defp by(%{box: {width, height}} = shape),
    do: ["BYBOX", width, height, Map.get(shape, :unit, "m")]

  defp by(_shape), do: raise(ArgumentError, "geosearch needs radius: or box:")

  defp limit(nil), do: []
  defp limit({offset, count}), do: ["LIMIT", offset, count]

  defp entries(pairs, true) when is_list(pairs), do: Enum.map(pairs, &List.to_tuple/1)
  defp entries(reply, _without_scores), do: reply
end
