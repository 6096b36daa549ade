defmodule FerricStore.Embedded.Streams do
  @moduledoc """
  Stream commands. A stream is an append-only log of entries with increasing IDs. Consumer groups
  divide its entries among workers.

  An ID is a string of the form `"milliseconds-sequence"`. An entry is `{id, fields}`, where
  `fields` is a list of `{name, value}`. Call these functions through `FerricStore`. Each accepts
  the options `:store` and `:db` and can return `{:error, message}`.
  """

  use FerricStore.Embedded.Family, group: "Streams"
  alias FerricStore.{Embedded, Interval}
  alias FerricStore.Embedded.{Argument, Scope}

  @type key :: Argument.key()
  @type id :: Argument.t()
  @type error :: Embedded.error()
  @type options :: Embedded.target()

  @typedoc "An entry's ID and its field names and values."
  @type entry :: {id :: binary(), fields :: [{name :: binary(), value :: binary()}]}

  @typedoc "A pending entry, with its consumer, milliseconds since delivery and delivery count."
  @type pending ::
          {id :: binary(), consumer :: binary(), idle :: integer(),
           deliveries :: non_neg_integer()}

  @typedoc "An entry read with `:claim`, with its idle time and delivery count before this delivery."
  @type claimed ::
          {id :: binary(), fields :: [{binary(), binary()}], idle :: non_neg_integer(),
           deliveries :: non_neg_integer()}

  @typedoc "What became of an entry. `:referenced` means that a group still needs it."
  @type deletion :: :deleted | :not_found | :referenced

  @references [:keepref, :delref, :acked]

  @doc """
  Appends an entry and returns its ID. Takes the fields as a map or a list of `{name, value}`.

  `:id` sets an explicit ID, or `"ms-*"` for the next one in a given millisecond. `:maxlen` or
  `:minid` trims the stream as in `xtrim/2`, with `:approximate` and `:limit`. `nomkstream: true`
  returns `nil` instead of creating the stream.

  With `idmp: {producer, name}`, a retry returns the first ID instead of adding the entry again, for
  as long as `xcfgset/2` says. `idmpauto: producer` recognizes a retry by its fields.

      iex> FerricStore.xadd("log", [{"event", "start"}, {"by", "Ada"}], id: "1-1")
      "1-1"
      iex> FerricStore.xadd("log", %{"event" => "stop"}, id: "1-*", maxlen: 1000)
      "1-2"
      iex> FerricStore.xadd("nothing", %{"a" => 1}, nomkstream: true)
      nil
      iex> id = FerricStore.xadd("log", %{"n" => 1}, idmp: {"shop", "order 7"})
      iex> FerricStore.xadd("log", %{"n" => 1}, idmp: {"shop", "order 7"}) == id
      true
  """
  @spec xadd(key(), Enumerable.t({Argument.t(), Argument.t()}), keyword()) ::
          binary() | nil | error()
  def xadd(key, fields, options \\ []) do
    {id, options} = Keyword.pop(options, :id, "*")
    {idmp, options} = Keyword.pop(options, :idmp)
    {create, options} = Keyword.split(options, [:nomkstream, :idmpauto])
    {trim, target} = trim(options)
    {create, []} = Argument.options(create, [:nomkstream, :idmpauto])
    fields = Enum.flat_map(fields, fn {name, value} -> [name, value] end)
    Embedded.execute(["XADD", key] ++ create ++ idmp(idmp) ++ trim ++ [id | fields], target)
  end

  @doc """
  Removes the oldest entries and returns their number.

  `:maxlen` is the number of entries to keep, and `:minid` the lowest ID to keep.
  `approximate: true` keeps a few more if that is cheaper, and `:limit` then caps the number
  removed. `delref: true` and `acked: true` work as in `xdelex/3`.

      iex> for n <- 1..5, do: FerricStore.xadd("log", %{"n" => n}, id: "\#{n}-0")
      iex> FerricStore.xtrim("log", maxlen: 3)
      2
      iex> FerricStore.xtrim("log", minid: "4")
      1
  """
  @spec xtrim(key(), keyword()) :: non_neg_integer() | error()
  def xtrim(key, options) do
    {words, target} = trim(options)
    Embedded.execute(["XTRIM", key | words], target)
  end

  @doc """
  Returns the number of entries.

      iex> FerricStore.xlen("nothing")
      0
  """
  @spec xlen(key(), options()) :: non_neg_integer() | error()
  def xlen(key, options \\ []), do: Embedded.execute(["XLEN", key], options)

  @doc """
  Returns the entries in an inclusive range of IDs. `"-"` and `"+"` are the ends of the stream, and
  a `(` before an ID excludes it. `:count` limits the results.

      iex> for n <- 1..3, do: FerricStore.xadd("log", %{"n" => n}, id: "\#{n}-0")
      iex> FerricStore.xrange("log", "(1-0", "+", count: 1)
      [{"2-0", [{"n", "2"}]}]
      iex> FerricStore.xrange("nothing")
      []
  """
  @spec xrange(key(), id(), id(), keyword()) :: [entry()] | error()
  def xrange(key, first \\ "-", last \\ "+", options \\ []),
    do: range(["XRANGE", key, first, last], options)

  @doc """
  Same as `xrange/4` in reverse order, with the higher bound first.

      iex> for n <- 1..3, do: FerricStore.xadd("log", %{"n" => n}, id: "\#{n}-0")
      iex> FerricStore.xrevrange("log", "+", "-", count: 1)
      [{"3-0", [{"n", "3"}]}]
  """
  @spec xrevrange(key(), id(), id(), keyword()) :: [entry()] | error()
  def xrevrange(key, last \\ "+", first \\ "-", options \\ []),
    do: range(["XREVRANGE", key, last, first], options)

  @doc """
  Deletes one or more entries and returns how many existed.

      iex> FerricStore.xadd("log", %{"n" => 1}, id: "1-0")
      iex> FerricStore.xdel("log", ["1-0", "2-0"])
      1
  """
  @spec xdel(key(), id() | [id()], options()) :: non_neg_integer() | error()
  def xdel(key, ids, options \\ []),
    do: Embedded.execute_each(["XDEL", key], Argument.names(ids), 0, options)

  @doc """
  Deletes one or more entries, and returns what became of each.

  By default, a deleted entry stays pending in the groups that have not acknowledged it.
  `delref: true` removes it from those too. `acked: true` deletes it only if every group has read
  and acknowledged it.

      iex> FerricStore.xadd("jobs", %{"n" => 1}, id: "1-0")
      iex> FerricStore.xgroup_create("jobs", "workers", 0)
      iex> FerricStore.xdelex("jobs", "1-0", acked: true)
      [:referenced]
      iex> FerricStore.xdelex("jobs", ["1-0", "2-0"])
      [:deleted, :not_found]
  """
  @spec xdelex(key(), id() | [id()], keyword()) :: [deletion()] | error()
  def xdelex(key, ids, options \\ []), do: delete(["XDELEX", key], ids, options)

  @doc """
  Acknowledges entries that are pending in a group and deletes them, as `xdelex/3` does.

      iex> FerricStore.xadd("jobs", %{"n" => 1}, id: "1-0")
      iex> FerricStore.xgroup_create("jobs", "workers", 0)
      iex> FerricStore.xreadgroup("workers", "ada", %{"jobs" => ">"})
      iex> FerricStore.xackdel("jobs", "workers", "1-0", acked: true)
      [:deleted]
  """
  @spec xackdel(key(), Argument.t(), id() | [id()], keyword()) :: [deletion()] | error()
  def xackdel(key, group, ids, options \\ []), do: delete(["XACKDEL", key, group], ids, options)

  @doc """
  Releases pending entries, so that any consumer can claim them at once, and returns their number.

  The mode decides their delivery count: `:fail` keeps it, `:silent` takes back the last delivery,
  and `:fatal` sets it to 2^63 - 1. `:retrycount` sets it directly. `force: true` also releases
  entries that are not pending.

      iex> FerricStore.xadd("jobs", %{"n" => 1}, id: "1-0")
      iex> FerricStore.xgroup_create("jobs", "workers", 0)
      iex> FerricStore.xreadgroup("workers", "ada", %{"jobs" => ">"})
      iex> FerricStore.xnack("jobs", "workers", :fail, "1-0")
      1
      iex> claimed = FerricStore.xreadgroup("workers", "grace", %{"jobs" => ">"}, claim: 60_000)
      iex> for {id, fields, _idle, deliveries} <- claimed["jobs"], do: {id, fields, deliveries}
      [{"1-0", [{"n", "1"}], 1}]
  """
  @spec xnack(key(), Argument.t(), :silent | :fail | :fatal, id() | [id()], keyword()) ::
          non_neg_integer() | error()
  def xnack(key, group, mode, ids, options \\ []) when mode in [:silent, :fail, :fatal] do
    {words, target} = Argument.options(options, [:retrycount, :force])
    ids = Argument.names(ids)

    Embedded.execute_each(
      ["XNACK", key, group, mode | words] ++ ["IDS", length(ids)],
      ids,
      0,
      target
    )
  end

  @doc """
  Sets for how many seconds (`:duration`) a stream recognizes a retried `xadd/3`, and for how many
  entries of each producer (`:maxsize`). A change makes it forget the entries so far.

      iex> FerricStore.xadd("log", %{"n" => 1})
      iex> FerricStore.xcfgset("log", duration: 600, maxsize: 1000)
      :ok
  """
  @spec xcfgset(key(), keyword()) :: :ok | error()
  def xcfgset(key, options) do
    {words, target} = Argument.options(options, [:duration, :maxsize])

    words =
      for [name, value] <- Enum.chunk_every(words, 2), word <- ["IDMP-" <> name, value], do: word

    Embedded.execute(["XCFGSET", key | words], target)
  end

  @doc """
  Reads the entries after an ID from each of several streams, given as a map or a list of
  `{key, id}`. Returns a map of the streams that have such entries. `:count` limits the entries per
  stream, `:maxcount` those of all streams, and `:maxsize` roughly their bytes. `:block` waits that
  many milliseconds for entries, or indefinitely if 0.

      iex> for n <- 1..3, do: FerricStore.xadd("log", %{"n" => n}, id: "\#{n}-0")
      iex> FerricStore.xread(%{"log" => "1-0", "other" => 0}, count: 1)
      %{"log" => [{"2-0", [{"n", "2"}]}]}
      iex> FerricStore.xread(%{"log" => "3-0"})
      %{}
  """
  @spec xread(Enumerable.t({key(), id()}), keyword()) :: %{binary() => [entry()]} | error()
  def xread(streams, options \\ []) do
    {words, target} = Argument.options(options, [:count, :maxcount, :maxsize, :block])

    # The entry that ends the wait would be a conflict, and each retry would wait for another one.
    if options[:block] && Enum.any?(streams, &(Argument.to_binary(elem(&1, 1)) == "$")),
      do: Scope.refuse_in_transaction!(~s(a blocking xread from "$"))

    read(["XREAD" | words], streams, target)
  end

  @doc """
  Creates a consumer group that receives the entries after an ID, or only new entries with `"$"`.

  `mkstream: true` creates the stream if needed. `:entriesread` is the number of entries up to that
  ID.

      iex> FerricStore.xgroup_create("jobs", "workers", 0, mkstream: true)
      :ok
      iex> FerricStore.xgroup_create("jobs", "workers")
      {:error, "BUSYGROUP Consumer Group name already exists"}
  """
  @spec xgroup_create(key(), Argument.t(), id(), keyword()) :: :ok | error()
  def xgroup_create(key, group, id \\ "$", options \\ []) do
    {words, target} = Argument.options(options, [:mkstream, :entriesread])
    Embedded.execute(["XGROUP", "CREATE", key, group, id | words], target)
  end

  @doc """
  Sets a group's last delivered ID. Takes `:entriesread` as in `xgroup_create/4`.

      iex> FerricStore.xgroup_create("jobs", "workers", "$", mkstream: true)
      iex> FerricStore.xgroup_setid("jobs", "workers", 0)
      :ok
  """
  @spec xgroup_setid(key(), Argument.t(), id(), keyword()) :: :ok | error()
  def xgroup_setid(key, group, id, options \\ []) do
    {words, target} = Argument.options(options, [:entriesread])
    Embedded.execute(["XGROUP", "SETID", key, group, id | words], target)
  end

  @doc """
  Deletes a group and returns whether it existed.

      iex> FerricStore.xgroup_create("jobs", "workers", 0, mkstream: true)
      iex> FerricStore.xgroup_destroy("jobs", "workers")
      true
  """
  @spec xgroup_destroy(key(), Argument.t(), options()) :: boolean() | error()
  def xgroup_destroy(key, group, options \\ []),
    do: ["XGROUP", "DESTROY", key, group] |> Embedded.execute(options) |> Embedded.truth()

  @doc """
  Creates a consumer and returns whether it was new. Reading also creates one.

      iex> FerricStore.xgroup_create("jobs", "workers", 0, mkstream: true)
      iex> FerricStore.xgroup_createconsumer("jobs", "workers", "ada")
      true
  """
  @spec xgroup_createconsumer(key(), Argument.t(), Argument.t(), options()) :: boolean() | error()
  def xgroup_createconsumer(key, group, consumer, options \\ []) do
    ["XGROUP", "CREATECONSUMER", key, group, consumer]
    |> Embedded.execute(options)
    |> Embedded.truth()
  end

  @doc """
  Deletes a consumer and returns its number of pending entries, which will not be redelivered.

      iex> FerricStore.xgroup_create("jobs", "workers", 0, mkstream: true)
      iex> FerricStore.xgroup_delconsumer("jobs", "workers", "nobody")
      0
  """
  @spec xgroup_delconsumer(key(), Argument.t(), Argument.t(), options()) ::
          non_neg_integer() | error()
  def xgroup_delconsumer(key, group, consumer, options \\ []),
    do: Embedded.execute(["XGROUP", "DELCONSUMER", key, group, consumer], options)

  @doc """
  Reads several streams as a consumer in a group. The ID `">"` delivers entries that are new to the
  group. Any other ID returns the consumer's own pending entries after it, with `nil` fields for
  those that have been deleted.

  `:count` limits the entries per stream. `:block` waits that many milliseconds for new entries, or
  indefinitely if 0. `noack: true` does not mark entries as pending. `:maxcount` and `:maxsize` work
  as in `xread/2`. With `:claim`, `">"` first delivers pending entries that were released or have
  been idle for that many milliseconds, and returns every entry as `{id, fields, idle, deliveries}`.

      iex> for n <- 1..3, do: FerricStore.xadd("jobs", %{"n" => n}, id: "\#{n}-0")
      iex> FerricStore.xgroup_create("jobs", "workers", 0)
      iex> FerricStore.xreadgroup("workers", "ada", %{"jobs" => ">"}, count: 1)
      %{"jobs" => [{"1-0", [{"n", "1"}]}]}
      iex> FerricStore.xreadgroup("workers", "ada", %{"jobs" => 0})
      %{"jobs" => [{"1-0", [{"n", "1"}]}]}
      iex> FerricStore.xack("jobs", "workers", "1-0")
      1
      iex> FerricStore.xreadgroup("workers", "ada", %{"jobs" => 0})
      %{"jobs" => []}
  """
  @spec xreadgroup(Argument.t(), Argument.t(), Enumerable.t({key(), id()}), keyword()) ::
          %{binary() => [entry() | claimed() | {binary(), nil}]} | error()
  def xreadgroup(group, consumer, streams, options \\ []) do
    {words, target} =
      Argument.options(options, [:count, :maxcount, :maxsize, :block, :claim, :noack])

    read(["XREADGROUP", "GROUP", group, consumer | words], streams, target)
  end

  @doc """
  Acknowledges one or more entries and returns how many were pending.

      iex> FerricStore.xack("jobs", "nobody", ["1-0", "2-0"])
      0
  """
  @spec xack(key(), Argument.t(), id() | [id()], options()) :: non_neg_integer() | error()
  def xack(key, group, ids, options \\ []),
    do: Embedded.execute_each(["XACK", key, group], Argument.names(ids), 0, options)

  @doc """
  Summarizes a group's pending entries: their number, the first and last IDs, and the number per
  consumer.

      iex> for n <- 1..3, do: FerricStore.xadd("jobs", %{"n" => n}, id: "\#{n}-0")
      iex> FerricStore.xgroup_create("jobs", "workers", 0)
      iex> FerricStore.xreadgroup("workers", "ada", %{"jobs" => ">"}, count: 2)
      iex> FerricStore.xpending("jobs", "workers")
      %{count: 2, first: "1-0", last: "2-0", consumers: %{"ada" => 2}}
  """
  @spec xpending(key(), Argument.t(), options()) :: map() | error()
  def xpending(key, group, options \\ []) do
    with [count, first, last, consumers] <- Embedded.execute(["XPENDING", key, group], options) do
      consumers = Map.new(consumers || [], fn [name, n] -> {name, String.to_integer(n)} end)
      %{count: count, first: first, last: last, consumers: consumers}
    end
  end

  @doc """
  Returns up to `count` pending entries in a range of IDs, as in `xrange/4`.

  `:idle` selects entries delivered at least that many milliseconds ago, and `:consumer` those of
  one consumer.

      iex> FerricStore.xadd("jobs", %{"n" => 1}, id: "1-0")
      iex> FerricStore.xgroup_create("jobs", "workers", 0)
      iex> FerricStore.xreadgroup("workers", "ada", %{"jobs" => ">"})
      iex> [{"1-0", "ada", idle, 1}] = FerricStore.xpending_range("jobs", "workers", "-", "+", 10)
      iex> idle < 60_000
      true
  """
  @spec xpending_range(key(), Argument.t(), id(), id(), non_neg_integer(), keyword()) ::
          [pending()] | error()
  def xpending_range(key, group, first, last, count, options \\ []) do
    {consumer, options} = Keyword.pop(options, :consumer)
    {idle, target} = Argument.options(options, [:idle])

    words =
      ["XPENDING", key, group] ++
        idle ++ [first, last, count] ++ if(consumer, do: [consumer], else: [])

    with entries when is_list(entries) <- Embedded.execute(words, target),
         do: Enum.map(entries, &List.to_tuple/1)
  end

  @doc """
  Transfers pending entries that have been idle for at least `min_idle` milliseconds to a consumer,
  and returns them.

  The options are:

    * `:idle` or `:time` - set the last delivery, as milliseconds ago or as Unix milliseconds
    * `:retrycount` - set the delivery count
    * `force: true` - also claim entries that are not pending
    * `justid: true` - return only IDs, without counting a delivery
    * `:lastid` - advance the group's last delivered ID to at least this

      iex> FerricStore.xadd("jobs", %{"n" => 1}, id: "1-0")
      iex> FerricStore.xgroup_create("jobs", "workers", 0)
      iex> FerricStore.xreadgroup("workers", "ada", %{"jobs" => ">"})
      iex> FerricStore.xclaim("jobs", "workers", "grace", 0, "1-0")
      [{"1-0", [{"n", "1"}]}]
      iex> FerricStore.xclaim("jobs", "workers", "ada", 0, ["1-0", "2-0"], justid: true)
      ["1-0"]
  """
  @spec xclaim(
          key(),
          Argument.t(),
          Argument.t(),
          non_neg_integer() | Interval.t(),
          id() | [id()],
          keyword()
        ) ::
          [entry() | binary()] | error()
  def xclaim(key, group, consumer, min_idle, ids, options \\ [])
  def xclaim(_key, _group, _consumer, _min_idle, [], _options), do: []

  def xclaim(key, group, consumer, min_idle, ids, options) do
    allowed = [:idle, :time, :retrycount, :force, :justid, :lastid]
    {words, target} = Argument.options(options, allowed)
    min_idle = Interval.to(min_idle, :millisecond)

    ["XCLAIM", key, group, consumer, min_idle | Argument.names(ids) ++ words]
    |> Embedded.execute(target)
    |> entries()
  end

  @doc """
  Same as `xclaim/6`, for pending entries from a given ID on. Returns `{next, entries, deleted}`:
  the ID to continue from (`"0-0"` at the end), the claimed entries, and the IDs dropped because
  their entries were deleted.

  `:count` limits the results (default 100). `justid: true` works as in `xclaim/6`.

      iex> FerricStore.xadd("jobs", %{"n" => 1}, id: "1-0")
      iex> FerricStore.xgroup_create("jobs", "workers", 0)
      iex> FerricStore.xreadgroup("workers", "ada", %{"jobs" => ">"})
      iex> FerricStore.xautoclaim("jobs", "workers", "grace", 0)
      {"0-0", [{"1-0", [{"n", "1"}]}], []}
  """
  @spec xautoclaim(
          key(),
          Argument.t(),
          Argument.t(),
          non_neg_integer() | Interval.t(),
          id(),
          keyword()
        ) ::
          {binary(), [entry() | binary()], [binary()]} | error()
  def xautoclaim(key, group, consumer, min_idle, start \\ "0-0", options \\ []) do
    {words, target} = Argument.options(options, [:count, :justid])
    min_idle = Interval.to(min_idle, :millisecond)
    words = ["XAUTOCLAIM", key, group, consumer, min_idle, start | words]

    with [next, claimed, deleted] <- Embedded.execute(words, target),
         do: {next, entries(claimed), deleted}
  end

  @doc """
  Returns information about a stream, with the field names of `XINFO STREAM`.

      iex> FerricStore.xadd("log", %{"n" => 1}, id: "1-0")
      iex> %{"length" => 1, "last-generated-id" => "1-0"} = FerricStore.xinfo_stream("log")
      iex> FerricStore.xinfo_stream("nothing")
      {:error, "ERR no such key"}
  """
  @spec xinfo_stream(key(), options()) :: map() | error()
  def xinfo_stream(key, options \\ []) do
    with %{} = info <- Embedded.execute(["XINFO", "STREAM", key], options) do
      Enum.reduce(["first-entry", "last-entry"], info, fn name, info ->
        Map.update!(info, name, &entry/1)
      end)
    end
  end

  @doc """
  Returns information about a stream's groups, as a list of maps.

      iex> FerricStore.xgroup_create("jobs", "workers", 0, mkstream: true)
      iex> [%{"name" => "workers", "pending" => 0, "lag" => lag}] = FerricStore.xinfo_groups("jobs")
      iex> lag
      0
  """
  @spec xinfo_groups(key(), options()) :: [map()] | error()
  def xinfo_groups(key, options \\ []), do: Embedded.execute(["XINFO", "GROUPS", key], options)

  @doc """
  Returns information about a group's consumers, as a list of maps.

      iex> FerricStore.xgroup_create("jobs", "workers", 0, mkstream: true)
      iex> FerricStore.xinfo_consumers("jobs", "workers")
      []
  """
  @spec xinfo_consumers(key(), Argument.t(), options()) :: [map()] | error()
  def xinfo_consumers(key, group, options \\ []),
    do: Embedded.execute(["XINFO", "CONSUMERS", key, group], options)

  # MAXLEN or MINID with what belongs to it, in the order that the command wants.
  defp trim(options) do
    {bound, rest} = Keyword.split(options, [:maxlen, :minid])
    {approximate, rest} = Keyword.pop(rest, :approximate, false)
    {limit, target} = Argument.options(rest, [:limit | @references])
    sign = if approximate, do: ["~"], else: []

    words =
      Enum.flat_map(bound, fn {name, value} ->
        [String.upcase(Atom.to_string(name), :ascii)] ++ sign ++ [value]
      end)

    {words ++ limit, target}
  end

  defp idmp(nil), do: []
  defp idmp({producer, name}), do: ["IDMP", producer, name]

  defp delete(command, ids, options) do
    {words, target} = Argument.options(options, @references)
    ids = Argument.names(ids)

    with codes when is_list(codes) <-
           Embedded.execute_each(command ++ words ++ ["IDS", length(ids)], ids, [], target),
         do:
           Enum.map(codes, &Map.fetch!(%{1 => :deleted, -1 => :not_found, 2 => :referenced}, &1))
  end

  defp range(words, options) do
    {count, target} = Argument.options(options, [:count])
    (words ++ count) |> Embedded.execute(target) |> entries()
  end

  defp read(words, streams, target) do
    {keys, ids} = streams |> Enum.to_list() |> Enum.unzip()

    case Embedded.execute_each(words ++ ["STREAMS"], Argument.keys(keys) ++ ids, %{}, target) do
      nil -> %{}
      %{} = read -> Map.new(read, fn {key, entries} -> {key, entries(entries)} end)
      pairs when is_list(pairs) -> Map.new(pairs, fn [key, found] -> {key, entries(found)} end)
      error -> error
    end
  end

  # `count: 0` is answered with nothing instead of an empty list.
  defp entries(nil), do: []
  defp entries(entries) when is_list(entries), do: Enum.map(entries, &entry/1)
  defp entries(error), do: error

  defp entry([id, nil]), do: {id, nil}
  defp entry([id, fields]), do: {id, pairs(fields)}
  defp entry([id, fields, idle, deliveries]), do: {id, pairs(fields), idle, deliveries}
  defp entry(id), do: id

  defp pairs([name, value | rest]), do: [{name, value} | pairs(rest)]
  defp pairs([]), do: []
end
