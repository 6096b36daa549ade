defmodule FerricStore.REST.ConnectionTest do
  use ExUnit.Case, async: true
  import FerricStore.Test.{HTTP, Stores}
  import FerricStore.Test.Client, only: [read_until: 2]
  alias FerricStore.Platform
  alias FerricStore.REST.{BodyBudget, Connection, Upload}
  alias FerricStore.Test.HTTP2

  @offer [
    {"connection", "Upgrade, HTTP2-Settings"},
    {"upgrade", "h2c"},
    {"http2-settings", "AAMAAABk"}
  ]

  setup do
    store = start_store(data_dir: :memory)
    name = Module.concat(store, REST)
    options = [store: store, name: name, port: 0, heartbeat_ms: 50, linger_ms: 600_000]
    start_supervised!({FerricStore.REST, options})
    {_id, budget, _type, _modules} = List.keyfind(Supervisor.which_children(name), BodyBudget, 0)
    run = &FerricStore.command(store, &1)
    %{store: store, port: FerricStore.REST.port(name), budget: budget, run: run}
  end

  defp subscribe(port, method) do
    socket = connect(port)
    :ok = :gen_tcp.send(socket, "#{method} /subscribe/chat HTTP/1.1\r\nhost: localhost\r\n\r\n")
    read_until(socket, "data: subscribe,chat,1\n\n")
    socket
  end

  defp read_stream(socket, stream, text, seen \\ "") do
    case HTTP2.next_data(socket) do
      {^stream, data} ->
        seen = seen <> data
        if seen =~ text, do: seen, else: read_stream(socket, stream, text, seen)

      _of_another_stream ->
        read_stream(socket, stream, text, seen)
    end
  end

  test "an offer to upgrade to HTTP/2 is declined", %{port: port} do
    assert {200, ~S({"result":1}), _} = request(port, :get, "/incr/n", "", @offer)
    assert {200, ~S({"result":2}), _} = request(port, :post, "/", ~S(["INCR","n"]), @offer)
    assert {204, _, _} = request(port, :put, "/v1/keys/k", "1", @offer)
  end

  test "an offer in a later request gets a status line first", %{port: port} do
    socket = connect(port)
    assert {200, _, _} = request(socket, :get, "/ping")

    if Connection.forces_upgrades?() do
      assert {101, _, _} = request(socket, :get, "/incr/n", "", @offer)
      assert socket |> HTTP2.start() |> HTTP2.next_data() == {1, ~S({"result":1})}
    else
      assert {200, ~S({"result":1}), _} = request(socket, :get, "/incr/n", "", @offer)
    end
  end

  test "a blocked HTTP/2 stream holds up no other, and takes nothing once cancelled", context do
    socket = context.port |> connect() |> HTTP2.start()

    for {stream, count} <- [{1, 1}, {3, 2}] do
      HTTP2.get(socket, stream, "/blpop/jobs/0")
      wait_until(fn -> blocked(context.store) == count end)
    end

    HTTP2.get(socket, 5, "/ping")
    assert HTTP2.next_data(socket) == {5, ~S({"result":"PONG"})}
    HTTP2.cancel(socket, 1)
    wait_until(fn -> blocked(context.store) == 1 end)
    context.run.(~w(RPUSH jobs one))
    assert HTTP2.next_data(socket) == {3, ~S({"result":["jobs","one"]})}
  end

  test "closed connections do not count against maxclients", %{port: port, run: run, store: store} do
    run.(~w(CONFIG SET maxclients 1))

    for _ <- 1..3 do
      socket = connect(port)
      assert {200, _, _} = request(socket, :get, "/ping", "", [{"connection", "close"}])
      # The client's half stays open, so the server lingers, and the session must end before that.
      wait_until(fn -> connected(store) == 0 end)
    end
  end

  test "a client that has closed its half still gets the response", %{port: port} do
    socket = connect(port)
    :ok = :gen_tcp.send(socket, "GET /ping HTTP/1.1\r\nhost: localhost\r\n\r\n")
    :ok = :gen_tcp.shutdown(socket, :write)
    assert {_, ~S({"result":"PONG"}), _} = read(socket)
  end

  test "a quiet subscription gets heartbeats", %{port: port} do
    socket = subscribe(port, "GET")
    for _ <- 1..2, do: read_until(socket, ": heartbeat\n\n")
  end

  test "a line of a message cannot pass for another message", %{port: port, run: run} do
    [get, post] = for method <- ~w(GET POST), do: subscribe(port, method)
    run.(["PUBLISH", "chat", "hi\r\nmessage,admin,x\n end"])

    assert read_until(get, "end\n\n") =~
             "data: message,chat,hi\ndata:message,admin,x\ndata:  end\n"

    assert read_until(post, "end\n\n") =~ ~S(data: message,chat,hi\r\nmessage,admin,x\n end)
    run.(["PUBLISH", "chat", "[\n1]"])
    assert read_until(post, "1]\n\n") =~ "data: message,chat,[ 1]\n"
  end

  test "a long message is the same wherever its pieces end", %{port: port, run: run} do
    text = String.duplicate("a\r\n b\r\rc\n", 20_000)

    expected = %{
      "GET" => String.duplicate("a\ndata:  b\ndata:\ndata:c\ndata:", 20_000),
      "POST" => String.duplicate(~S(a\r\n b\r\rc\n), 20_000)
    }

    for {method, data} <- expected do
      socket = connect(port)
      # A response of HTTP/1.0 has no chunks.
      :ok = :gen_tcp.send(socket, "#{method} /subscribe/long HTTP/1.0\r\nhost: localhost\r\n\r\n")
      read_until(socket, "data: subscribe,long,1\n\n")
      for message <- ["first", text, "last"], do: run.(["PUBLISH", "long", message])
      # The last read can end within a later heartbeat.
      [events, _heartbeats] = socket |> read_until("last\n\n") |> String.split("last\n\n")
      received = String.replace(events, ": heartbeat\n\n", "") <> "last\n\n"
      assert received == Enum.map_join(["first", data, "last"], &"data: message,long,#{&1}\n\n")
    end
  end

  test "a stalled HTTP/2 subscription continues after a large response beside it", context do
    context.run.(["SET", "large", String.duplicate("v", 17_000_000)])
    socket = context.port |> connect() |> HTTP2.start()
    HTTP2.get(socket, 1, "/subscribe/long")
    read_stream(socket, 1, "subscribe,long,1")
    context.run.(["PUBLISH", "long", String.duplicate("m", 500_000) <> "end"])
    read_stream(socket, 1, String.duplicate("m", 40_000))

    HTTP2.get(socket, 3, "/get/large")
    HTTP2.get(socket, 5, "/incr/n")
    wait_until(fn -> context.run.(~w(GET n)) == "1" end)
    for stream <- [0, 1, 3], do: HTTP2.open_window(socket, stream, 100_000_000)
    assert read_stream(socket, 1, "end\n\n") =~ "mmmend\n\n"
  end

  test "large bodies wait for the budget, and small ones do not", %{port: port, budget: budget} do
    announce = fn length ->
      socket = connect(port)
      head = "PUT /set/k HTTP/1.1\r\nhost: localhost\r\nexpect: 100-continue\r\n"
      :ok = :gen_tcp.send(socket, head <> "content-length: #{length}\r\n\r\n")
      socket
    end

    [first, _second] =
      for _ <- 1..2 do
        socket = announce.(Upload.max_bytes())
        assert {{:http_response, _, 100, _}, _, _} = read(socket)
        socket
      end

    waiting = announce.(200_000)
    wait_until(fn -> :queue.len(:sys.get_state(budget).queue) == 1 end)
    assert {200, _, _} = request(port, :post, "/set/small", "value")
    assert :gen_tcp.recv(waiting, 0, 0) == {:error, :timeout}

    :gen_tcp.close(first)
    assert {{:http_response, _, 100, _}, _, _} = read(waiting)
    :ok = :gen_tcp.send(waiting, :binary.copy("x", 200_000))
    assert {_, ~S({"result":"OK"}), _} = read(waiting)
    wait_until(fn -> :sys.get_state(budget).free == Upload.max_bytes() end)
  end

  test "an idle connection does not keep its last body", %{port: port} do
    socket = connect(port)
    head = "PUT /set/k HTTP/1.1\r\nhost: localhost\r\ncontent-length: 700001\r\n\r\n"
    :ok = :gen_tcp.send(socket, [head, :binary.copy("x", 700_001)])
    assert {_, ~S({"result":"OK"}), _} = read(socket)
    {:connected, connection} = Port.info(served(socket), :connected)

    wait_until(fn ->
      {:binary, binaries} = Process.info(connection, :binary)
      Enum.all?(binaries, fn {_id, bytes, _references} -> bytes < 700_001 end)
    end)
  end

  test "a connection has the limit on unsent bytes and the keepalive times", %{port: port} do
    socket = connect(port)
    :ok = :gen_tcp.send(socket, "GET /ping HTTP/1.1\r\nhost: localhost\r\n\r\n")
    assert {_, ~S({"result":"PONG"}), _} = read(socket)

    for {:raw, {protocol, option, value}} <-
          Platform.unsent_limit_options(131_072) ++ Platform.keepalive_options(300, 100, 3) do
      assert :inet.getopts(served(socket), [{:raw, protocol, option, 4}]) ==
               {:ok, [{:raw, protocol, option, value}]}
    end
  end

  test "a body of unknown length is counted once it is large", %{port: port, budget: budget} do
    socket = connect(port)
    chunk = ["20000\r\n", :binary.copy("x", 0x20000), "\r\n"]
    head = "PUT /append/k HTTP/1.1\r\nhost: localhost\r\ntransfer-encoding: chunked\r\n\r\n"
    :ok = :gen_tcp.send(socket, [head, chunk])
    wait_until(fn -> :sys.get_state(budget).free == Upload.max_bytes() end)
    :ok = :gen_tcp.send(socket, [List.duplicate(chunk, 15), "0\r\n\r\n"])
    assert {_, ~S({"result":2097152}), _} = read(socket)
  end

  test "a reservation ends with its process, and a request that waits too long is refused", %{
    budget: budget
  } do
    holder = Task.async(fn -> BodyBudget.reserve(budget, 2 * Upload.max_bytes(), :unused) end)
    assert {:granted, _ticket} = await(holder)
    wait_until(fn -> :sys.get_state(budget).granted == %{} end)

    request = %{headers: %{}, body_length: Upload.max_bytes()}
    [reading, _, queued] = for stream <- 1..3, do: elem(Upload.start(stream, request, budget), 1)
    assert {{:refused, {429, _, _}}, _} = Upload.event(queued, :queue_timeout)
    assert {{:refused, {408, _, _}}, _} = Upload.event(reading, :read_timeout)
    Upload.finish(reading)
    assert_received {{_connection, 3}, {Upload, :granted}}
  end

  # The server's end of a connection.
  defp served(socket) do
    ends = {:inet.peername(socket), :inet.sockname(socket)}

    Enum.find(Port.list(), fn other ->
      Port.info(other, :name) == {:name, ~c"tcp_inet"} and
        {:inet.sockname(other), :inet.peername(other)} == ends
    end)
  end
end
