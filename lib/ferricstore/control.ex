defmodule FerricStore.Control do
  @moduledoc """
  The control socket, through which `bin/ferricstore` reaches the running server. It opens before
  the store does, and closes after it.

  On Linux it is a Unix socket in the abstract namespace, so any process in the network namespace
  can connect. Every command but `health` therefore needs a token. The start script puts that into
  the server's environment, which the kernel shows only to the server's user and to root. On macOS
  the socket is a file in a private directory, which the start script has created.
  """

  use GenServer
  alias FerricStore.Control.Session
  alias FerricStore.Server.UnixSocket

  @max_sessions 64
  # As in native/tools/src/instance/socket.rs.
  @max_frame_bytes 1_048_576
  # After a failure to accept, such as a lack of file descriptors.
  @retry_ms 100

  @doc """
  A child specification. Options:

    * `:name` - the socket's absolute path, or its abstract name without the leading zero byte
    * `:token` - the secret that clients must present
    * `:health` - a function that returns the answer of `/health/ready`
    * `:cluster` - runs `cluster` commands; `FerricStore.Cluster.Commands.run/2` by default
    * `:after` - a supervisor whose children must have started before commands are served
    * `:on_error` - called with a message if the socket cannot be opened
  """
  @spec child_spec(keyword()) :: Supervisor.child_spec()
  def child_spec(options) do
    # In a function, because supervisors log the arguments of their children.
    %{id: __MODULE__, start: {GenServer, :start_link, [__MODULE__, fn -> options end]}}
  end

  @impl GenServer
  def init(options) do
    defaults = %{cluster: &FerricStore.Cluster.Commands.run/2, after: nil, on_error: nil}
    options = Enum.into(options.(), defaults)
    concealed = FerricStore.Resident.conceal(options)

    case listen(options.name) do
      {:ok, listener} ->
        {:ok, sessions} = Task.Supervisor.start_link(max_children: @max_sessions)

        spawn_link(fn ->
          # A supervisor answers once it has started all of its children.
          if options.after, do: Supervisor.count_children(options.after)
          accept(listener, sessions, concealed)
        end)

        {:ok, listener}

      {:error, reason} ->
        message = "cannot open the control socket #{shown(options.name)}: #{text(reason)}"
        if options.on_error, do: options.on_error.(message)
        {:stop, {:shutdown, message}}
    end
  end

  # The file outlives its server, which may have been killed.
  defp listen("/" <> _ = path), do: with(:ok <- UnixSocket.clear(path), do: listen_at(path))
  defp listen(name), do: listen_at(<<0, name::binary>>)

  defp listen_at(address) do
    framing = [:binary, packet: 4, packet_size: @max_frame_bytes, active: false, backlog: 128]
    :gen_tcp.listen(0, [{:ifaddr, {:local, address}} | framing])
  end

  defp shown("/" <> _ = path), do: path
  defp shown(name), do: "@" <> name

  defp text(reason) when is_binary(reason), do: reason
  defp text(reason), do: :inet.format_error(reason)

  defp accept(listener, sessions, options) do
    case :gen_tcp.accept(listener) do
      {:ok, socket} -> hand_over(socket, sessions, options)
      {:error, :closed} -> exit(:shutdown)
      {:error, _reason} -> Process.sleep(@retry_ms)
    end

    accept(listener, sessions, options)
  end

  defp hand_over(socket, sessions, options) do
    serve = fn -> receive do: (:owner -> Session.serve(socket, options.())) end

    case Task.Supervisor.start_child(sessions, serve, shutdown: :brutal_kill) do
      {:ok, session} ->
        :gen_tcp.controlling_process(socket, session)
        send(session, :owner)

      {:error, :max_children} ->
        :gen_tcp.close(socket)
    end
  end
end
