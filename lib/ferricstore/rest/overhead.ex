defmodule FerricStore.REST.Overhead do
  @moduledoc """
  The memory that the processes of HTTP clients take. A client is refused if it would not fit in the
  machine or container. So is a request, while the bodies and replies of the others fill it.
  """

  alias FerricStore.{Native, Store}
  alias FerricStore.REST.Client

  @typedoc "A subscriber or a blocked command also has a connection."
  @type kind :: :connection | :tls_connection | :subscriber | :tls_subscriber | :blocked_command

  # As measured, in KiB. These are the sizes in a burst of requests or messages, in which all
  # processes grow at once, too fast for the checks of the free memory.
  @kib %{
    connection: 72,
    tls_connection: 256,
    subscriber: 16,
    tls_subscriber: 32,
    blocked_command: 32
  }

  # What a connection may keep of its requests and responses until it collects its garbage.
  @max_garbage_bytes 8 * 1024

  @out_of_memory "OOM no memory is left for another HTTP client; " <>
                   "close connections or subscriptions, or add memory"

  @crowded "OOM other requests over HTTP fill the memory, so this command was not run; " <>
             "try again, or add memory"

  @doc "Counts the memory until the calling process ends, if there is enough."
  @spec reserve(Store.name(), kind()) :: :ok | {:error, String.t()}
  def reserve(store, kind) do
    subscriber? = kind in [:subscriber, :tls_subscriber]

    case Store.entry_or_nil(store) do
      {handle, _owner, _parts} ->
        keep(Native.reserve_overhead(handle, @kib[kind] * 1024, subscriber?))

      # The client's requests are told that the store is not open.
      nil ->
        :ok
    end
  end

  @doc "Whether another long reply would fit."
  @spec room?() :: boolean()
  def room?, do: hold(0)

  @doc """
  Counts a reply from when it arrives, unless it is short. If memory is running out and `droppable?`
  returns true, it is replaced by an error.
  """
  @spec admit_reply(term(), (() -> boolean())) :: term()
  def admit_reply(reply, droppable?) do
    bytes = :erlang.external_size(reply)

    if bytes <= @max_garbage_bytes or hold(bytes) or not droppable?.() do
      reply
    else
      Native.release_payload(Process.get({__MODULE__, :reservation}), bytes)
      Process.put({__MODULE__, :held}, Process.get({__MODULE__, :held}) - bytes)
      # The reply must not stay in memory until the refusal has been sent.
      :erlang.garbage_collect()
      refuse()
    end
  end

  @doc "Counts a refusal for lack of room, and returns its error."
  @spec refuse() :: {:error, String.t()}
  def refuse do
    Client.count_refusal()
    {:error, @crowded}
  end

  @doc "Whether a reply is that error."
  @spec refusal?(term()) :: boolean()
  def refusal?(reply), do: reply == {:error, @crowded}

  @doc "Counts a part of a body that has `size` bytes with it, unless that is short."
  @spec admit_body(binary(), non_neg_integer()) :: :ok | {:error, String.t()}
  def admit_body(part, size) do
    # A binary that is appended to takes up to twice its size.
    if size <= @max_garbage_bytes or hold(2 * byte_size(part)), do: :ok, else: refuse()
  end

  @doc "Counts a response that is about to be sent, as far as its replies have not been."
  @spec note_response(non_neg_integer()) :: :ok
  def note_response(bytes) when bytes <= @max_garbage_bytes, do: :ok

  def note_response(bytes) do
    hold(max(bytes - Process.get({__MODULE__, :held}, 0), 0))
    :ok
  end

  @doc "The bytes that were counted since the last call. Pass them to `discard/2` in the end."
  @spec take_held() :: non_neg_integer()
  def take_held, do: Process.delete({__MODULE__, :held}) || 0

  @doc "Notes bytes that the calling process no longer needs. An idle one would keep them."
  @spec discard(non_neg_integer(), held :: non_neg_integer()) :: :ok
  def discard(bytes, held) do
    if held > 0, do: Native.release_payload(Process.get({__MODULE__, :reservation}), held)
    garbage = Process.get({__MODULE__, :garbage}, 0) + max(bytes, held)
    due? = garbage > @max_garbage_bytes
    Process.put({__MODULE__, :garbage}, if(due?, do: 0, else: garbage))
    if due?, do: :erlang.garbage_collect()
    :ok
  end

  @doc "Frees a request's body when the caller next waits. Until then Cowboy still refers to it."
  @spec discard_body(non_neg_integer()) :: :ok
  def discard_body(bytes) when bytes <= @max_garbage_bytes, do: :ok

  def discard_body(_bytes) do
    spawn(:erlang, :garbage_collect, [self()])
    :ok
  end

  defp hold(bytes) do
    case Process.get({__MODULE__, :reservation}) do
      nil ->
        true

      reservation ->
        own = Process.get({__MODULE__, :held}, 0)
        if bytes > 0, do: Process.put({__MODULE__, :held}, own + bytes)
        Native.hold_payload(reservation, bytes, own)
    end
  end

  defp keep(nil), do: {:error, @out_of_memory}

  defp keep(reservation) do
    Process.put({__MODULE__, :reservation}, reservation)
    :ok
  end
end
