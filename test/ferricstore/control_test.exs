defmodule FerricStore.ControlTest do
  use ExUnit.Case, async: true
  import FerricStore.Test.Stores, only: [max_wait: 0]
  alias FerricStore.Control

  setup context do
    name = if context[:in_file] || :os.type() != {:unix, :linux}, do: path(), else: unique_name()
    test = self()

    cluster = fn
      ["wait"], print ->
        send(test, {:running, self()})
        print.(["half", ?\s, "way"])
        receive do: (:ping -> send(test, :pong))
        Process.sleep(:infinity)

      ["crash"], _print ->
        Process.exit(self(), :kill)

      arguments, _print ->
        {:error, inspect(arguments)}
    end

    health = fn -> {503, "application/json", "recovering"} end
    start_supervised!({Control, name: name, token: "secret", health: health, cluster: cluster})
    %{name: name}
  end

  defp unique_name, do: "ferricstore-test-#{System.pid()}-#{System.unique_integer([:positive])}"

  defp path do
    path = "/tmp/" <> unique_name()
    on_exit(fn -> File.rm(path) end)
    path
  end

  defp address("/" <> _ = path), do: {:local, path}
  defp address(name), do: {:local, <<0>> <> name}

  defp request(name, words) do
    options = [:binary, packet: 4, active: false]
    {:ok, socket} = :gen_tcp.connect(address(name), 0, options)
    :ok = :gen_tcp.send(socket, Enum.join(words, <<0>>))
    socket
  end

  defp run(name, words, input \\ []), do: finish(request(name, words), input, "")

  defp finish(socket, input, output) do
    case :gen_tcp.recv(socket, 0, max_wait()) do
      {:ok, "o" <> text} ->
        finish(socket, input, output <> text)

      {:ok, "r"} ->
        :ok = :gen_tcp.send(socket, ["i" | Enum.take(input, 1)])
        finish(socket, Enum.drop(input, 1), output)

      {:ok, <<?x, status, message::binary>>} ->
        {status, output, message}
    end
  end

  test "only health works without the token", %{name: name} do
    assert run(name, ["", "health"]) == {1, "recovering", ""}

    for token <- ["", "secre", "secrets", "Secret", "secreT", "secrte"],
        command <- [~w(rpc 1), ~w(remote), ~w(cluster a), []] do
      assert run(name, [token | command]) == {1, "", "access denied"}
    end

    assert {1, "", "the server does not know" <> _} = run(name, ~w(secret other))
  end

  test "a cluster command prints at once, and is killed when its client leaves", %{name: name} do
    socket = request(name, ~w(secret cluster wait))
    assert :gen_tcp.recv(socket, 0, max_wait()) == {:ok, "ohalf way"}
    assert_receive {:running, worker}
    monitor = Process.monitor(worker)
    # The runtime may delay a monitor until the next signal from this process to the worker.
    send(worker, :ping)
    assert_receive :pong
    assert run(name, ["secret", "cluster", "a b", ""]) == {1, "", ~S(["a b", ""])}
    :gen_tcp.close(socket)
    assert_receive {:DOWN, ^monitor, :process, _worker, :killed}
  end

  test "a command that fails reports why", %{name: name} do
    assert run(name, ~w(secret cluster crash)) == {1, "", "** (exit) killed"}
    assert {1, "", "** (RuntimeError) no" <> _} = run(name, ["secret", "rpc", ~S(raise "no")])
    assert {1, "", "** (" <> _} = run(name, ["secret", "rpc", "IO.write([:no_text])"])
  end

  test "an expression reads and writes the client's standard streams", %{name: name} do
    code = ~S|IO.inspect({IO.gets("? "), IO.getn("", 2), IO.read(:stdio, :eof), IO.gets("")})|
    input = ["fir", <<"st\nx", 0xC3>>, <<0xA4, "rest\nend">>]

    assert run(name, ["secret", "rpc", code], input) ==
             {0, ~s|? {"first\\n", "xä", "rest\\nend", :eof}\n|, ""}

    {0, output, ""} = run(name, ["secret", "rpc", ~S|IO.write(String.duplicate("a", 2_000_000))|])
    assert byte_size(output) == 2_000_000
  end

  for in_file <- [false, true] do
    @tag in_file: in_file
    test "a second server of one name is refused (in a file: #{in_file})", %{name: name} do
      {module, function, arguments} = Control.child_spec(name: name, token: "other").start
      Process.flag(:trap_exit, true)
      assert {:error, {:shutdown, message}} = apply(module, function, arguments)
      assert message =~ "address already in use"
      assert run(name, ["", "health"]) == {1, "recovering", ""}
    end
  end

  test "the socket file of a killed server is replaced" do
    path = path()
    {:ok, stale} = :gen_tcp.listen(0, ifaddr: {:local, path})
    :ok = :gen_tcp.close(stale)
    options = [name: path, token: "secret", health: fn -> {200, "text/plain", "ready"} end]
    start_supervised!({Control, options}, id: :second)
    assert run(path, ["", "health"]) == {0, "ready", ""}
  end
end
