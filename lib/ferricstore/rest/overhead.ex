defmodule FerricStore.REST.Overhead do
  @moduledoc """
  The memory that the processes of HTTP clients take. A client is refused if it would not fit in the
  machine or container.
  """

  alias FerricStore.{Native, Store}

  @typedoc "A subscriber or a blocked command also has a connection."
  @type kind :: :connection | :tls_connection | :subscriber | :tls_subscriber | :blocked_command

  # As measured, in KiB. A connection's includes its socket's read buffer. A subscriber's is that in
  # a burst: all subscribers of a channel grow at once, too fast for the checks of the free memory.
  @kib %{
    connection: 64,
    tls_connection: 192,
    subscriber: 24,
    tls_subscriber: 96,
    blocked_command: 32
  }

  # What a connection may keep of its requests and responses until it collects its garbage.
  @max_garbage_bytes 8 * 1024

  @out_of_memory "OOM no memory is left for another HTTP client; " <>
                   "close connections or subscriptions, or add memory"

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

  @doc "Notes bytes that the calling process no longer needs. An idle one would keep them."
  @spec discard(non_neg_integer()) :: :ok
  def discard(bytes) do
    garbage = Process.get({__MODULE__, :garbage}, 0) + bytes
    due? = garbage > @max_garbage_bytes
    Process.put({__MODULE__, :garbage}, if(due?, do: 0, else: garbage))
    if due?, do: :erlang.garbage_collect()
    :ok
  end

  defp keep(nil), do: {:error, @out_of_memory}

  defp keep(reservation) do
    Process.put({__MODULE__, :reservation}, reservation)
    :ok
  end
end
