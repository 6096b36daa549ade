defmodule FerricStore.REST.Relay do
  @moduledoc "Forwards the bytes of a connection, unread, to the HTTP port of the leader."

  alias FerricStore.Server.Address

  @typedoc "Says where the HTTP port of another node is that leads; `nil` if connections are to be served here."
  @type leader :: (() -> {host :: String.t(), :inet.port_number()} | nil)

  # In milliseconds: for connecting, and between two looks who leads. One that is frozen never says that it leads no more.
  @connect 1_000
  @look 250

  @socket [
    active: :once,
    exit_on_close: false,
    nodelay: true,
    send_timeout: 30_000,
    send_timeout_close: true
  ]

  @doc "Forwards `client` to `place`, until the leader closes or `leader` names another place."
  @spec forward(:gen_tcp.socket(), {String.t(), :inet.port_number()}, leader()) :: term()
  def forward(client, {host, port} = place, leader) do
    with {:ok, server} <- connect(to_charlist(host), port),
         {:ok, from} <- :inet.peername(client),
         {:ok, to} <- :inet.peername(server),
         # A client from outside must not pass for one of the leader's own machine.
         true <- Address.loopback?(from) or not Address.loopback?(to),
         :ok <- :inet.setopts(client, @socket),
         do: pass(client, server, place, leader)
  end

  # Erlang looks a name up in one address family only.
  defp connect(host, port) do
    with {:error, _reason} <- :gen_tcp.connect(host, port, [:inet, :binary | @socket], @connect),
         do: :gen_tcp.connect(host, port, [:inet6, :binary | @socket], @connect)
  end

  defp pass(client, server, place, leader) do
    receive do
      {:tcp, socket, bytes} ->
        with :ok <- :gen_tcp.send(if(socket == client, do: server, else: client), bytes),
             :ok <- :inet.setopts(socket, active: :once),
             do: pass(client, server, place, leader)

      # The client may have closed only its sending half, and still wait for the response.
      {:tcp_closed, ^client} ->
        with :ok <- :gen_tcp.shutdown(server, :write), do: pass(client, server, place, leader)

      {:tcp_closed, ^server} ->
        :gen_tcp.close(client)

      {:tcp_error, _socket, _reason} ->
        Enum.each([client, server], &:gen_tcp.close/1)
    after
      @look -> if leader.() == place, do: pass(client, server, place, leader)
    end
  end
end
