defmodule FerricStore.REST.Connection do
  @moduledoc """
  The process of one HTTP connection: a Ranch protocol (see `:ranch_protocol`) around Cowboy.

  It does five things that `:cowboy_clear` and `:cowboy_tls` do not:

    * It refuses a client for which there is no memory (`FerricStore.REST.Overhead`).
    * It makes the TLS handshake itself, with the current `FerricStore.REST.Credentials`. Ranch
      would keep the certificate that it was started with.
    * On a follower of a cluster that is not finalized, it forwards the connection to the leader
      (`FerricStore.REST.Relay`).
    * It declines `Upgrade: h2c`, because Cowboy loses the body of a request that it upgrades.
      Clients that start with HTTP/2 get HTTP/2.
    * It ends the session as soon as the connection closes. Cowboy lingers for a second first,
      during which the session would still count against `maxclients`.
  """

  alias FerricStore.REST.{Answer, Client, Credentials, Overhead, Relay}

  # Bytes of the first request that are read to find its headers. Cowboy enforces its own limits.
  @max_head 64 * 1024
  # How long a refused client is given to send its request. It takes memory meanwhile.
  @refusal_ms 100
  # Idle TLS processes would keep their copies of the last body and response.
  @tls_options [hibernate_after: 50]

  @doc "Whether this Cowboy upgrades to HTTP/2 even if it is told to speak HTTP/1.1 only."
  @spec forces_upgrades?() :: boolean()
  def forces_upgrades?,
    do: Version.match?(to_string(Application.spec(:cowboy, :vsn)), "< 2.14.0")

  @doc false
  @spec start_link(term(), module(), map()) :: {:ok, pid()}
  def start_link(listener, transport, options) do
    parent = self()
    {:ok, :proc_lib.spawn_link(fn -> accept(parent, listener, transport, options) end)}
  end

  # As Ranch 1 calls it.
  @doc false
  @spec start_link(term(), term(), module(), map()) :: {:ok, pid()}
  def start_link(listener, _socket, transport, options),
    do: start_link(listener, transport, options)

  defp accept(parent, listener, transport, options) do
    {:ok, socket} = :ranch.handshake(listener)
    kind = if options[:ferric_credentials], do: :tls_connection, else: :connection

    case Overhead.reserve(options.ferric_store, kind) do
      :ok -> begin({parent, listener, socket, transport}, options)
      refusal when kind == :connection -> refuse(socket, refusal)
      # A response would need the handshake, which is what takes the memory.
      _refusal -> :ok
    end
  end

  defp refuse(socket, refusal) do
    {503, headers, body} = Answer.complete(refusal)
    headers = Map.put(headers, "content-length", Integer.to_string(IO.iodata_length(body)))
    # Closing a socket with unread input resets it, and the client may then lose the response.
    _request = :gen_tcp.recv(socket, 0, @refusal_ms)
    :gen_tcp.send(socket, [:cow_http.response(503, :"HTTP/1.1", Map.to_list(headers)), body])
  end

  defp begin({parent, listener, socket, _transport} = connection, options) do
    %{ferric_leader: leader} = options

    cond do
      credentials = options[:ferric_credentials] ->
        tls = @tls_options ++ Credentials.options(credentials)

        with {:ok, secured} <- :ssl.handshake(socket, tls, options.request_timeout),
             do: serve({parent, listener, secured, :ranch_ssl}, :cowboy_http, options)

      place = leader && leader.() ->
        Relay.forward(socket, place, leader)

      true ->
        with {:ok, start} <- read_head(socket, "", deadline(options.request_timeout)) do
          {protocol, start, options} = choose_protocol(start, options)
          send(self(), {:tcp, socket, start})
          serve(connection, protocol, options)
        end
    end
  end

  defp read_head(socket, start, deadline) do
    with {:ok, bytes} <- :gen_tcp.recv(socket, 0, remaining(deadline)) do
      start = start <> bytes
      if enough?(start), do: {:ok, start}, else: read_head(socket, start, deadline)
    end
  end

  defp enough?(start) when byte_size(start) > @max_head, do: true

  defp enough?(start) do
    case :binary.split(start, "\n") do
      [_unfinished_line] ->
        false

      [line, _headers] ->
        not String.ends_with?(line, " HTTP/1.1\r") or String.contains?(start, ["\n\r\n", "\n\n"])
    end
  end

  # Cowboy's idle timeout counts only input, and would end subscriptions and blocked commands. Its
  # inactivity timeout still closes a connection on which nothing happens.
  defp choose_protocol("PRI * HTTP/2.0\r\n" <> _ = start, options) do
    timeouts = %{idle_timeout: :infinity, inactivity_timeout: options.idle_timeout}
    {:cowboy_http2, start, Map.merge(options, timeouts)}
  end

  # The offer is removed from the first request. The client would repeat it in the next one, which
  # is out of reach here, so the connection ends after one request.
  defp choose_protocol(start, %{ferric_forces_upgrades?: true} = options) do
    with [head, rest] <- :binary.split(start, "\r\n\r\n"),
         declined when declined != head <-
           String.replace(head, ~r/\r\nhttp2-settings:[^\r]*/i, "") do
      {:cowboy_http, declined <> "\r\n\r\n" <> rest, %{options | max_keepalive: 1}}
    else
      _no_offer -> {:cowboy_http, start, options}
    end
  end

  defp choose_protocol(start, options), do: {:cowboy_http, start, options}

  defp serve({parent, listener, socket, transport}, protocol, options) do
    # Cowboy supervises the processes of its requests.
    Process.flag(:trap_exit, true)
    options = Map.merge(options, %{linger_timeout: 0, protocols: [:http]})
    protocol.init(parent, listener, socket, transport, :undefined, options)
  after
    Client.close()

    # Closing a socket with unread input resets it, and the client may then lose the last response.
    transport.setopts(socket, active: false)
    discard_received()
    discard_input(socket, transport, deadline(options.ferric_linger_ms))
  end

  defp discard_input(socket, transport, deadline) do
    with milliseconds when milliseconds > 0 <- remaining(deadline),
         {:ok, bytes} <- transport.recv(socket, 0, milliseconds) do
      Overhead.discard(byte_size(bytes), 0)
      discard_input(socket, transport, deadline)
    end
  end

  # The body of a request that was refused for lack of memory must not stay while it lingers.
  defp discard_received do
    receive do
      {kind, _socket, _bytes} when kind in [:tcp, :ssl] -> discard_received()
    after
      0 -> :erlang.garbage_collect()
    end
  end

  defp deadline(milliseconds), do: System.monotonic_time(:millisecond) + milliseconds
  defp remaining(deadline), do: max(deadline - System.monotonic_time(:millisecond), 0)
end
