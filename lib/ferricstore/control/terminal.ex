defmodule FerricStore.Control.Terminal do
  @moduledoc """
  The standard input and output of a control client, as a device of Erlang's I/O protocol.

  Input is requested only while a process reads, and at most one reader waits at a time. Output
  continues meanwhile. A reader's buffer is as long as the line or expression that it asked for.
  """

  @chunk_bytes 65_536

  @enforce_keys [:socket]
  defstruct [:socket, :reader, buffer: "", eof?: false, binary?: true]

  @opaque t :: %__MODULE__{}

  @doc "A device on a connection of `FerricStore.Control.Session`."
  @spec new(:gen_tcp.socket()) :: t()
  def new(socket), do: %__MODULE__{socket: socket}

  @doc "Sends bytes to the client's standard output. Blocks while the client does not read."
  @spec write(:gen_tcp.socket(), iodata()) :: :ok | {:error, term()}
  def write(socket, output) do
    case IO.iodata_to_binary(output) do
      <<chunk::binary-size(@chunk_bytes), rest::binary>> ->
        with :ok <- :gen_tcp.send(socket, [?o, chunk]), do: write(socket, rest)

      chunk ->
        :gen_tcp.send(socket, [?o, chunk])
    end
  end

  @doc "Handles an I/O request. The reply may follow a later call of `input/2`."
  @spec request(t(), {pid(), term()}, term()) :: t()
  def request(terminal, from, request) do
    handle(terminal, from, request)
  rescue
    # Output that is not text, for example. The error is raised in the process that asked.
    _error -> reply(terminal, from, {:error, :request})
  end

  @doc "Takes input from the client. An empty binary is the end of it."
  @spec input(t(), binary()) :: t()
  def input(%{reader: nil} = terminal, _unrequested), do: terminal
  def input(terminal, ""), do: read(%{terminal | eof?: true})
  def input(terminal, bytes), do: read(%{terminal | buffer: terminal.buffer <> bytes})

  defp handle(terminal, from, {:put_chars, encoding, module, function, arguments}),
    do: handle(terminal, from, {:put_chars, encoding, apply(module, function, arguments)})

  defp handle(terminal, from, {:put_chars, encoding, text}),
    do: reply(terminal, from, write(terminal.socket, encode(text, encoding)))

  defp handle(terminal, from, {:get_line, _encoding, prompt}),
    do: start_read(terminal, from, prompt, :line)

  defp handle(terminal, from, {:get_chars, encoding, prompt, count}),
    do: start_read(terminal, from, prompt, {:chars, encoding, count})

  defp handle(terminal, from, {:get_until, _encoding, prompt, module, function, arguments}),
    do: start_read(terminal, from, prompt, {:until, {module, function, arguments}, []})

  defp handle(terminal, from, :getopts),
    do: reply(terminal, from, binary: terminal.binary?, encoding: :unicode)

  defp handle(terminal, from, {:setopts, options}) do
    binary? = Keyword.get(:proplists.unfold(options), :binary, terminal.binary?)
    reply(%{terminal | binary?: binary?}, from, :ok)
  end

  defp handle(terminal, from, _request), do: reply(terminal, from, {:error, :enotsup})

  defp encode(text, :latin1), do: text
  defp encode(text, :unicode), do: IO.chardata_to_string(text)

  # A shell abandons its read when its evaluator exits, and then starts another.
  defp start_read(terminal, from, prompt, wanted) do
    write(terminal.socket, prompt |> :io_lib.format_prompt(:unicode) |> encode(:unicode))

    case terminal.reader do
      nil ->
        read(%{terminal | reader: {from, wanted}})

      {other, _wanted} ->
        reply(%{terminal | reader: {from, wanted}}, other, {:error, :interrupted})
    end
  end

  defp read(%{reader: {from, wanted}} = terminal) do
    case take(wanted, terminal.buffer, terminal.eof?) do
      {:done, text, rest} ->
        as_list? = is_binary(text) and not terminal.binary?
        text = if as_list?, do: :unicode.characters_to_list(text), else: text
        reply(%{terminal | reader: nil, buffer: rest}, from, text)

      {:more, wanted, rest} ->
        :gen_tcp.send(terminal.socket, "r")
        %{terminal | reader: {from, wanted}, buffer: rest}
    end
  rescue
    _error -> reply(%{terminal | reader: nil, buffer: ""}, from, {:error, :request})
  end

  defp take({:until, {module, function, arguments} = parser, state} = wanted, buffer, eof?) do
    with {:done, line, rest} <- take(:line, buffer, eof?) do
      input = if line == :eof, do: :eof, else: String.to_charlist(line)

      case apply(module, function, [state, input | arguments]) do
        {:done, result, :eof} -> {:done, result, rest}
        {:done, result, unused} -> {:done, result, IO.chardata_to_string([unused, rest])}
        {:more, _state} when line == :eof -> {:done, :eof, rest}
        {:more, state} -> take({:until, parser, state}, rest, eof?)
      end
    else
      {:more, :line, rest} -> {:more, wanted, rest}
    end
  end

  defp take(_wanted, "", true), do: {:done, :eof, ""}

  defp take(wanted, buffer, eof?) do
    case length_of(wanted, buffer) do
      nil when eof? -> {:done, buffer, ""}
      nil -> {:more, wanted, buffer}
      size -> {:done, binary_part(buffer, 0, size), binary_slice(buffer, size..-1//1)}
    end
  end

  # The number of bytes that satisfy a request, or nil if the buffer is too short.
  defp length_of(:line, buffer) do
    case :binary.match(buffer, "\n") do
      {position, 1} -> position + 1
      :nomatch -> nil
    end
  end

  defp length_of({:chars, :latin1, count}, buffer), do: if(byte_size(buffer) >= count, do: count)
  defp length_of({:chars, :unicode, count}, buffer), do: characters(buffer, count, 0)

  defp characters(_rest, 0, size), do: size

  defp characters(<<first::utf8, rest::binary>>, count, size),
    do: characters(rest, count - 1, size + byte_size(<<first::utf8>>))

  defp characters(_incomplete, _count, _size), do: nil

  defp reply(terminal, {pid, tag}, result) do
    send(pid, {:io_reply, tag, result})
    terminal
  end
end
