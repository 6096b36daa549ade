defmodule FerricStore.Server.ListeningSocket do
  @moduledoc "Opening sockets on which clients arrive, with the options that every connection has."

  alias FerricStore.Platform
  alias FerricStore.Server.{Address, UnixSocket}

  # An HTTP client that reads nothing for this long, while a reply waits for it, is disconnected. Milliseconds.
  @send_timeout 30_000

  # How often it is tried to listen where somebody does, and the milliseconds between: the emulator closes a socket
  # some time after the process that had it has ended, so a server that is started again may meet its own.
  @tries 20
  @pause 50

  # Bounds the kernel's memory for a client that does not read, but not the data in flight.
  @max_unsent_bytes 131_072

  @socket_options [
    nodelay: true,
    # Clients that wait to be accepted. The kernel takes its own limit if that is lower, and has those try again after a
    # second for whom there is no room.
    backlog: 65_535,
    keepalive: true,
    # One message to a process that has a connection holds at most this much. Follows recbuf otherwise, which Linux
    # doubles.
    buffer: 65_536,
    # A client that has sent its last command, and said so by closing its half, still gets the replies.
    exit_on_close: false,
    send_timeout: @send_timeout,
    send_timeout_close: true
  ]

  @typedoc "Bytes that the kernel keeps for each direction of a connection, or `:auto` if it is to decide."
  @type buffers :: pos_integer() | :auto

  @doc "Listens at `place`. The socket belongs to the calling process."
  @spec open(Address.t(), buffers()) :: {:ok, :gen_tcp.socket()} | {:error, message :: String.t()}
  def open(place, buffers) do
    with {:error, reason} <-
           listen(place, [{:reuseaddr, true} | options(place, buffers)], @tries),
         do: {:error, explain(place, reason)}
  end

  @doc "The options of a socket that listens at `place`."
  @spec options(Address.t(), buffers()) :: list()
  def options(place, buffers), do: buffer_options(place, buffers) ++ socket_options(place)

  @doc "Why nobody can listen at `place`, as a sentence."
  @spec explain(Address.t(), term()) :: String.t()
  def explain(place, reason), do: "cannot listen on #{Address.to_text(place)}: #{text(reason)}"

  defp listen(place, options, tries) do
    with :ok <- clear(place),
         {:error, :eaddrinuse} when tries > 1 <- create(place, options) do
      Process.sleep(@pause)
      listen(place, options, tries - 1)
    end
  end

  defp create({:local, _path}, options),
    do: UnixSocket.private(fn -> :gen_tcp.listen(0, options) end)

  defp create(_place, options), do: :gen_tcp.listen(0, options)

  defp clear({:local, path}), do: UnixSocket.clear(path)
  defp clear({_address, _port}), do: :ok

  defp text(message) when is_binary(message), do: message

  defp text(reason) do
    case :inet.format_error(reason) do
      ~c"unknown POSIX error" -> inspect(reason)
      text -> to_string(text)
    end
  end

  # A fixed size turns the kernel's tuning off, and allows only that much per round trip.
  defp buffer_options({:local, _path}, :auto), do: []
  defp buffer_options(_place, :auto), do: Platform.unsent_limit_options(@max_unsent_bytes)
  defp buffer_options(_place, bytes), do: [recbuf: bytes, sndbuf: bytes]

  # Options of TCP mean nothing to a Unix socket.
  defp socket_options({:local, path}) do
    [{:ip, {:local, path}} | Keyword.drop(@socket_options, [:nodelay, :keepalive])]
  end

  # Without the option the IPv6 wildcard address would take the IPv4 port as well, and 0.0.0.0 beside :: would fail.
  defp socket_options({address, port}) when tuple_size(address) == 8 do
    [:inet6, {:ip, address}, {:port, port}, {:ipv6_v6only, true} | tcp_options()]
  end

  defp socket_options({address, port}), do: [{:ip, address}, {:port, port} | tcp_options()]

  defp tcp_options, do: @socket_options ++ Platform.keepalive_options(300, 100, 3)
end
