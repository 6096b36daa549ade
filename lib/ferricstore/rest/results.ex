defmodule FerricStore.REST.Results do
  @moduledoc """
  Collects the replies of a request as JSON, and charges them to the memory budget.

  They are kept in chunks. A list of many short results would take several times their size, and so
  would one growing binary, because the VM keeps the blocks that it has outgrown.
  """

  alias FerricStore.Embedded.Session
  alias FerricStore.Native
  alias FerricStore.REST.JSON

  @chunk_bytes 32 * 1024
  @min_charged_bytes 256 * 1024
  # Not OOM, which tells clients that they may repeat the command.
  @too_long "ERR the command has run, but its reply as JSON does not fit into the memory of " <>
              "this machine or container; send the header upstash-encoding: base64"

  defstruct [
    :place,
    :encoded?,
    chunks: [],
    last: "",
    bytes: 0,
    held: 0,
    charged?: false,
    fits?: true
  ]

  @typedoc "`bytes` is the length so far, and `fits?` says whether more may be collected."
  @type t :: %__MODULE__{bytes: non_neg_integer(), fits?: boolean()}

  @doc "The result of a request with one command."
  @spec one(Session.place(), term(), boolean()) :: {:ok, iodata()} | {:error, String.t()}
  def one(_place, {:error, message}, _encoded?), do: {:error, message}

  def one(place, reply, encoded?) do
    {outcome, results} = encode(new(place, encoded?), reply, :erlang.external_size(reply))
    release(results)
    outcome
  end

  @doc "The results of a transaction, whose replies stay in memory until all are encoded."
  @spec all(Session.place(), [term()], boolean()) :: iodata()
  def all(place, replies, encoded?) do
    results = charge(%{new(place, encoded?) | held: :erlang.external_size(replies)}, 0)
    replies |> Enum.reduce(results, &add(&2, &1)) |> finish()
  end

  @doc "No results yet. With `encoded?` texts are in base64."
  @spec new(Session.place(), boolean()) :: t()
  def new(place, encoded?), do: %__MODULE__{place: place, encoded?: encoded?}

  @doc "Adds a reply."
  @spec add(t(), term()) :: t()
  def add(results, reply) do
    {result, results} =
      case encode(results, reply, :erlang.external_size(reply)) do
        {{:ok, result}, results} -> {result, results}
        {error, results} -> {JSON.result(error, false), results}
      end

    result = if results.bytes == 0, do: result, else: [?, | result]
    size = IO.iodata_length(result)
    results = %{results | bytes: results.bytes + size, last: [results.last | result]}
    ends_chunk? = rem(results.bytes, @chunk_bytes) < size
    if ends_chunk?, do: results |> end_chunk(size) |> charge(0), else: results
  end

  @doc "The array of all results. Their charge passes to the connection."
  @spec finish(t()) :: iodata()
  def finish(results) do
    release(results)
    ["[", results.chunks, results.last, "]"]
  end

  defp end_chunk(%{last: [earlier | result]} = results, size) do
    # A long result is not worth a copy.
    chunk =
      if size >= @chunk_bytes,
        do: [IO.iodata_to_binary(earlier) | result],
        else: IO.iodata_to_binary(results.last)

    %{results | chunks: [results.chunks | chunk], last: ""}
  end

  defp encode(results, reply, bytes) when bytes < @min_charged_bytes or is_tuple(reply),
    do: {{:ok, JSON.result(reply, results.encoded?)}, results}

  defp encode(%{place: {_store, _database, handle, _session}} = results, reply, bytes) do
    # The command's own charge has ended, and measuring may have to wait for a dirty scheduler.
    results = charge(results, 2 * bytes)
    size = Native.json_reply_size(reply, results.encoded?)
    {_input, max_value} = Native.memory_limits(handle)

    if size - 2 * bytes > max_value do
      {{:error, @too_long}, results}
    else
      results = charge(results, bytes + size)
      json = Native.json_reply_sized(reply, results.encoded?, size)
      {{:ok, ["{\"result\":", json, "}"]}, results}
    end
  end

  defp charge(results, more) when results.bytes + results.held + more < @min_charged_bytes,
    do: results

  # Twice, because the replies remain as garbage until the process is collected.
  defp charge(%{place: {_store, _database, _handle, session}} = results, more) do
    bytes = 2 * max(results.bytes, results.held) + more
    %{results | charged?: true, fits?: Native.charge_collected(session, bytes)}
  end

  defp release(results),
    do: results.charged? and Native.charge_collected(elem(results.place, 3), 0)
end
