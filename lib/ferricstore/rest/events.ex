defmodule FerricStore.REST.Events do
  @moduledoc """
  Writes messages to a response as server-sent events.

  Upstash's clients, which subscribe with POST, take every `data: ` line for an event. They get each
  message on one line. With GET, which `EventSource` uses, a message keeps its lines.

  A long message is sent in pieces, so that a subscriber's memory does not depend on its length.
  Short ones share a piece.
  """

  alias FerricStore.Native

  @piece_bytes 16 * 1024
  # By itself, each process would keep several hundred KiB of the pieces that it has sent.
  @max_garbage_bytes 8 * 1024
  # What a piece or a message takes beyond its bytes.
  @overhead_bytes 512

  @enforce_keys [:request, :line_breaks]
  defstruct [:request, :line_breaks, garbage_bytes: 0]

  @opaque t :: %__MODULE__{
            request: map(),
            line_breaks: :binary.cp(),
            garbage_bytes: non_neg_integer()
          }

  @doc "The events of a request whose response has begun."
  @spec new(map()) :: t()
  def new(request),
    do: %__MODULE__{request: request, line_breaks: :binary.compile_pattern(["\r", "\n"])}

  @doc "Sends the parts of each message as one event. Waits while the client does not read."
  @spec write(t(), [[binary(), ...], ...]) :: t()
  def write(events, messages) do
    {events, piece} = Enum.reduce(messages, {events, ""}, &append_event/2)

    # The messages are freed first, because all subscribers of a channel may wait at once.
    events |> collect_garbage() |> send_piece(piece) |> collect_garbage()
  end

  defp append_event(parts, {events, piece}) do
    {events, piece} =
      parts
      |> Enum.intersperse(",")
      |> Enum.reduce({events, piece <> "data: "}, fn text, {events, piece} ->
        append(events, piece, text, style(events, text))
      end)

    {add_garbage(events, parts), piece <> "\n\n"}
  end

  # Frees what has been sent if that is much, also in the process of the connection.
  defp collect_garbage(%{garbage_bytes: bytes} = events) when bytes < @max_garbage_bytes,
    do: events

  defp collect_garbage(events) do
    :erlang.garbage_collect()
    :erlang.garbage_collect(events.request.pid)
    %{events | garbage_bytes: 0}
  end

  # In JSON a raw line break is only whitespace, so a space keeps the meaning.
  defp style(%{request: %{method: "GET"}}, _text), do: :lines

  defp style(events, text) do
    if :binary.match(text, events.line_breaks) != :nomatch and Native.json_error(text) == nil,
      do: :spaces,
      else: :escapes
  end

  defp append(events, piece, "", _style), do: {events, piece}

  defp append(events, piece, text, style) when byte_size(piece) >= @piece_bytes,
    do: events |> send_piece(piece) |> collect_garbage() |> append("", text, style)

  defp append(events, piece, text, style) do
    window = min(byte_size(text), @piece_bytes - byte_size(piece))

    case :binary.match(text, events.line_breaks, scope: {0, window}) do
      :nomatch ->
        <<line::binary-size(window), rest::binary>> = text
        append(events, piece <> line, rest, style)

      {at, _length} ->
        <<line::binary-size(at), rest::binary>> = text
        {replacement, rest} = line_break(style, rest)
        append(events, piece <> line <> replacement, rest, style)
    end
  end

  defp line_break(:escapes, "\r" <> rest), do: {"\\r", rest}
  defp line_break(:escapes, "\n" <> rest), do: {"\\n", rest}
  defp line_break(style, "\r\n" <> rest), do: {separator(style, rest), rest}
  defp line_break(style, <<_break, rest::binary>>), do: {separator(style, rest), rest}

  # The space after the colon is optional. Without it, a client that looks for lines starting with
  # "data: message" cannot take a part of this message for another one.
  defp separator(:lines, " " <> _), do: "\ndata: "
  defp separator(:lines, _rest), do: "\ndata:"
  defp separator(:spaces, _rest), do: " "

  defp send_piece(events, piece) do
    :cowboy_req.stream_body(piece, :nofin, events.request)
    add_garbage(events, piece)
  end

  defp add_garbage(events, data),
    do: %{events | garbage_bytes: events.garbage_bytes + IO.iodata_length(data) + @overhead_bytes}
end
