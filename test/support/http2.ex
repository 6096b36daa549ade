defmodule FerricStore.Test.HTTP2 do
  @moduledoc "Just enough of an HTTP/2 client, for requests without a body and short responses."

  import FerricStore.Test.Stores, only: [max_wait: 0]

  @data 0
  @headers 1
  @reset 3
  @settings 4
  @window_update 8

  @doc "Sends the preface on an open socket."
  def start(socket) do
    :ok = :gen_tcp.send(socket, "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n")
    send_frame(socket, @settings, 0, 0, "")
    socket
  end

  def get(socket, stream, path) do
    fields = [
      {":method", "GET"},
      {":scheme", "http"},
      {":authority", "localhost"},
      {":path", path}
    ]

    # HPACK literals that are neither indexed nor compressed.
    block = for {name, value} <- fields, do: [0, byte_size(name), name, byte_size(value), value]
    send_frame(socket, @headers, 0b101, stream, block)
  end

  def cancel(socket, stream), do: send_frame(socket, @reset, 0, stream, <<8::32>>)

  @doc "Lets the server send more bytes on a stream, or with 0 on the connection."
  def open_window(socket, stream, bytes),
    do: send_frame(socket, @window_update, 0, stream, <<bytes::32>>)

  @doc "The stream and the payload of the next DATA frame."
  def next_data(socket) do
    {:ok, <<length::24, type, flags, stream::32>>} = :gen_tcp.recv(socket, 9, max_wait())
    {:ok, payload} = if length > 0, do: :gen_tcp.recv(socket, length, max_wait()), else: {:ok, ""}
    if type == @settings and flags == 0, do: send_frame(socket, @settings, 1, 0, "")
    if type == @data, do: {stream, payload}, else: next_data(socket)
  end

  defp send_frame(socket, type, flags, stream, payload) do
    head = <<IO.iodata_length(payload)::24, type, flags, stream::32>>
    :ok = :gen_tcp.send(socket, [head, payload])
  end
end
