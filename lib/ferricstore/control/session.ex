defmodule FerricStore.Control.Session do
  @moduledoc """
  Runs one command for a client of the control socket.

  Every frame is preceded by its length in four bytes. The client's first frame is the token, the
  command and its arguments, separated by zero bytes. Later frames begin with a letter:

  | Frame | Sender | Meaning |
  |---|---|---|
  | `o` text | server | standard output |
  | `r` | server | a request for standard input |
  | `i` text | client | the input; empty at its end |
  | `x` status text | server | the last frame: one byte of exit status, and an error message |
  """

  alias FerricStore.Control.Terminal
  alias FerricStore.Embedded
  alias FerricStore.HTTP.{HealthHandler, MetricsHandler}
  alias FerricStore.Store.Operation

  @request_timeout_ms 10_000
  @max_message_bytes 65_536
  # Linux's SO_PEERCRED.
  @peer_credentials {:raw, 1, 17, 12}
  # The code that `rpc` and `remote` run may contain secrets, so only their names are recorded.
  @audited ~w(stop restart rpc remote)

  @doc "Serves a connection that the calling process owns. `options` are `FerricStore.Control`'s."
  @spec serve(:gen_tcp.socket(), map()) :: :ok
  def serve(socket, options) do
    with {:ok, request} <- :gen_tcp.recv(socket, 0, @request_timeout_ms) do
      [token | command] = :binary.split(request, <<0>>, [:global])
      allowed? = command == ["health"] or same_token?(token, options.token)

      case if(allowed?, do: admit(command, socket, options), else: deny(socket)) do
        :ok -> :gen_tcp.send(socket, <<?x, 0>>)
        {:error, message} -> :gen_tcp.send(socket, [?x, 1, truncate(message)])
        :closed -> :ok
      end
    end

    :gen_tcp.close(socket)
  end

  defp admit(command, socket, options) do
    {user, address} = peer(socket)
    Operation.act_as(user, address)
    name = List.first(command)
    if name in @audited, do: Operation.started("control " <> name, [])
    run(command, socket, options)
  end

  defp deny(socket) do
    {user, _address} = peer(socket)
    Operation.denied(user)
    {:error, "access denied"}
  end

  defp peer(socket) do
    case :os.type() == {:unix, :linux} and :inet.getopts(socket, [@peer_credentials]) do
      {:ok, [{:raw, _level, _option, <<pid::native-32, uid::native-32, _gid::32>>}]} ->
        {"uid:#{uid}", "control:#{pid}"}

      _unavailable ->
        {"(unknown)", "control:0"}
    end
  end

  # The time reveals only the token's length. `:crypto` would load OpenSSL, which takes 5 MB.
  defp same_token?(given, token) when byte_size(given) == byte_size(token) do
    differences =
      Enum.zip_with(:binary.bin_to_list(given), :binary.bin_to_list(token), &Bitwise.bxor/2)

    Enum.sum(differences) == 0
  end

  defp same_token?(_given, _token), do: false

  defp truncate(message), do: binary_part(message, 0, min(byte_size(message), @max_message_bytes))

  defp run(["health"], socket, options) do
    {status, _content_type, body} = options.health.()
    Terminal.write(socket, body)
    if status == 200, do: :ok, else: {:error, ""}
  end

  defp run(["stop"], _socket, _options), do: FerricStore.Signals.stop()

  # The files that the settings name are read again, and may have changed since the start.
  defp run(["restart"], _socket, _options) do
    case FerricStore.Config.Environment.parse(System.get_env()) do
      {:ok, _settings} -> FerricStore.Application.restart()
      {:error, message} -> {:error, "not restarted, because the start would fail: #{message}"}
    end
  end

  defp run(["cluster" | arguments], socket, options) do
    session = self()

    command = fn ->
      # A split asks before it begins.
      Process.group_leader(self(), session)
      options.cluster.(arguments, &Terminal.write(socket, &1))
    end

    {worker, result} = await(socket, command)
    if result == :closed, do: Process.exit(worker, :kill)
    result
  end

  # As over Erlang distribution, the expression runs to its end even if the client goes away.
  defp run(["rpc", expression | _ignored], socket, _options),
    do: interact(socket, fn -> Code.eval_string(expression) end)

  defp run(["access"], socket, _options) do
    interact(socket, fn ->
      settings = FerricStore |> FerricStore.Store.handle() |> FerricStore.Native.access_settings()
      settings |> Tuple.to_list() |> Enum.join(" ") |> IO.puts()
    end)
  end

  # These two serve `doctor --report`, which has no password, and may find no health port.
  defp run(["info" | sections], socket, _options) do
    interact(socket, fn -> IO.write(Embedded.command(["INFO" | sections], [])) end)
  end

  defp run(["get", path], socket, options) do
    interact(socket, fn ->
      {status, _content_type, body} = endpoint(path, options)
      IO.write([Integer.to_string(status), ?\n, body])
    end)
  end

  defp run(["remote"], socket, _options), do: interact(socket, &shell/0)
  defp run(_command, _socket, _options), do: {:error, "the server does not know this command"}

  defp endpoint("/health/live", _options), do: HealthHandler.check(:live, FerricStore, nil)
  defp endpoint("/health/ready", options), do: options.health.()
  defp endpoint("/health/leader", _options), do: HealthHandler.check(:leader, FerricStore, nil)
  defp endpoint("/metrics", _options), do: MetricsHandler.answer(FerricStore)

  defp interact(socket, function) do
    session = self()

    {_worker, result} =
      await(socket, fn ->
        Process.group_leader(self(), session)
        function.()
        :ok
      end)

    result
  end

  # IEx is part of every release, but not a dependency of this application.
  defp shell do
    {:ok, _started} = Application.ensure_all_started(:iex)
    apply(IEx.Server, :run, [[dot_iex_path: "", dot_iex: "", register: false]])
  end

  defp await(socket, function) do
    session = self()
    {user, address} = peer(socket)

    {worker, monitor} =
      spawn_monitor(fn ->
        Operation.act_as(user, address)
        send(session, {self(), guard(function)})
      end)

    :inet.setopts(socket, active: :once)
    {worker, relay(Terminal.new(socket), worker, monitor)}
  end

  defp guard(function) do
    function.()
  catch
    kind, reason -> {:error, Exception.format(kind, reason, __STACKTRACE__)}
  end

  defp relay(terminal, worker, monitor) do
    receive do
      {^worker, result} ->
        result

      {:DOWN, ^monitor, :process, _worker, reason} ->
        {:error, Exception.format(:exit, reason)}

      {:io_request, from, tag, request} ->
        terminal |> Terminal.request({from, tag}, request) |> relay(worker, monitor)

      {:tcp, socket, <<?i, input::binary>>} ->
        :inet.setopts(socket, active: :once)
        terminal |> Terminal.input(input) |> relay(worker, monitor)

      {:tcp, _socket, _frame} ->
        :closed

      {:tcp_closed, _socket} ->
        :closed

      {:tcp_error, _socket, _reason} ->
        :closed

      _other ->
        relay(terminal, worker, monitor)
    end
  end
end
