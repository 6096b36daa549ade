defmodule FerricStore.RESTTest do
  use ExUnit.Case, async: true
  import FerricStore.Test.{HTTP, Stores}
  import FerricStore.Test.Client, only: [read_until: 2]
  alias FerricStore.REST

  defp start(options \\ []) do
    store = start_store([data_dir: :memory] ++ options)
    {store, start_rest(store)}
  end

  defp post(port, path, body, headers \\ []) do
    {status, body, _headers} = request(port, :post, path, body, headers)
    {status, body}
  end

  test "a command is a JSON array, or a path" do
    {_store, port} = start()
    assert post(port, "/", ~S(["SET", "a b", "5 €", "EX", 60])) == {200, ~S({"result":"OK"})}
    assert {200, ~S({"result":"5 €"}), _} = request(port, :get, "/get/a%20b")
    assert {200, ~S({"result":"OK"}), _} = request(port, :get, "/set/n/1?EX=100&NX")
    assert {200, ~S({"result":2}), _} = request(port, :get, "/incr/n")
    # The body is the last word of the path.
    assert post(port, "/set/body?PX=100000", ~S({"a":1})) == {200, ~S({"result":"OK"})}
    assert {200, ~S({"result":"{\"a\":1}"}), _} = request(port, :get, "/get/body")
    assert {200, ~S({"result":null}), _} = request(port, :get, "/get/none")
    assert post(port, "/", ~S(["HSET", "h", "f", 1.5])) == {200, ~S({"result":1})}
    assert post(port, "/", ~S(["HGETALL", "h"])) == {200, ~S({"result":["f","1.5"]})}

    assert post(port, "/", ~S(["GET", "body"]), [{"upstash-encoding", "base64"}]) ==
             {200, ~S({"result":"eyJhIjoxfQ=="})}

    assert post(port, "/", ~S(["SET", "a", "b"]), [{"upstash-encoding", "base64"}]) ==
             {200, ~S({"result":"OK"})}
  end

  test "a write with thousands of arguments runs after the transaction that it waits for" do
    {store, port} = start()
    # An exclusive turn on the key, which expires after a second.
    :ok = FerricStore.command(store, ~w(FERRICSTORE.WATCH list 1000 1))
    push = ~s(["RPUSH", "list", #{Enum.join(1..2_000, ",")}])
    assert post(port, "/", push) == {200, ~S({"result":2000})}
  end

  test "an index is created and searched" do
    {_store, port} = start()
    assert {200, _} = post(port, "/", ~S(["HSET", "a", "text", "green tea"]))
    assert {200, _} = post(port, "/", ~S(["FT.CREATE", "i", "SCHEMA", "text", "TEXT"]))

    assert post(port, "/", ~S(["FT.SEARCH", "i", "tea"])) ==
             {200, ~S({"result":[1,"a",["text","green tea"]]})}
  end

  test "bytes that are not UTF-8 are refused or encoded, and never replaced" do
    {store, port} = start()
    FerricStore.sadd("set", [<<255>>], store: store)
    FerricStore.hset("hash", %{"f" => <<255>>}, store: store)
    FerricStore.set(<<"b", 255>>, 1, store: store)

    for {path, encoded} <- [
          {"/set", ~S(["/w=="])},
          {"/hash", ~S({"Zg==":"/w=="})},
          {"?match=b*", ~S(["Yv8="])}
        ] do
      assert {400, message, _} = request(port, :get, "/v1/keys" <> path)
      assert message =~ "upstash-encoding: base64"

      assert {200, body, _} =
               request(port, :get, "/v1/keys" <> path, "", [{"upstash-encoding", "base64"}])

      assert body =~ encoded
    end

    assert {204, _, _} = request(port, :delete, "/v1/keys/set", "", [{"if-match", "*"}])
  end

  test "a write that lacks replicas is a 503, and an error in Elixir" do
    {store, port} = start()
    :ok = FerricStore.command(~w(CONFIG SET min-replicas-to-write 1), store: store)
    assert {503, ~S({"error":"NOREPLICAS) <> _} = post(port, "/", ~S(["SET", "a", "b"]))
    assert {:error, "NOREPLICAS" <> _} = FerricStore.set("a", "b", store: store)
  end

  test "the change feed is read with commands" do
    {store, port} = start()
    cursor = FerricStore.changes_cursor(store: store)
    :ok = FerricStore.set("key", "value", store: store)
    assert {200, body} = post(port, "/", ~s(["FERRICSTORE.CHANGES", "#{cursor}", "BLOCK", 0]))
    assert body =~ ~S(["event","set","db",0,"key","key","type","string","expires_at",null,)
  end

  test "several commands wait together, or are a transaction" do
    {_store, port} = start()
    commands = ~S([["SET","a","text"],["INCR","a"],["INCR","b"]])

    results =
      ~S([{"result":"OK"},{"error":"ERR value is not an integer or out of range"},{"result":)

    assert post(port, "/pipeline", commands) == {200, results <> "1}]"}
    assert post(port, "/multi-exec", commands) == {200, results <> "2}]"}

    assert {400, ~S({"error":"ERR wrong number of arguments) <> _} =
             post(port, "/multi-exec", ~S([["INCR","b"],["GET"]]))

    assert post(port, "/", ~S(["GET","b"])) == {200, ~S({"result":"2"})}
  end

  test "what is no command gets an error that says so, and the connection goes on" do
    {_store, port} = start()

    for {path, body, text} <- [
          {"/", "{", "malformed JSON"},
          {"/", "{}", "array of strings"},
          {"/", "[]", "array of strings"},
          {"/", ~S([["GET","a"]]), "array of strings"},
          {"/pipeline", ~S(["GET","a"]), "array of arrays"},
          {"/", ~S(["NOSUCH"]), "unknown command"},
          {"/", ~S(["SUBSCRIBE","a"]), "not supported over HTTP"},
          {"/", ~S(["select", 1]), "not supported over HTTP"}
        ] do
      assert {400, message} = post(port, path, body)
      assert message =~ text
    end

    assert {400, _, _} = request(port, :get, "/")
    assert post(port, "/", ~S(["PING"])) == {200, ~S({"result":"PONG"})}
  end

  test "users are those of the store" do
    {store, port} = start(password: "secret")
    FerricStore.command(store, ["ACL", "SETUSER", "reader", "on", ">word", "~*", "+@read"])
    assert {401, _} = post(port, "/", ~S(["GET","a"]))
    assert {401, _} = post(port, "/", ~S(["GET","a"]), [{"authorization", "Bearer wrong"}])
    assert {200, _} = post(port, "/", ~S(["SET","a",1]), [{"authorization", "Bearer secret"}])
    assert {200, _} = post(port, "/", ~S(["GET","a"]), [{"authorization", "Bearer reader:word"}])

    assert {403, _} =
             post(port, "/", ~S(["SET","a",1]), [{"authorization", "Bearer reader:word"}])

    assert {200, ~S({"result":"1"}), _} = request(port, :get, "/get/a?_token=secret")
    assert {401, _, _} = request(port, :get, "/v1/keys/a")
    basic = "Basic " <> Base.encode64("reader:word")

    assert {200, "1", _} = request(port, :get, "/v1/keys/a?_=1", "", [{"authorization", basic}])

    for {method, headers} <- [put: [], patch: [], delete: [], put: [{"if-match", "*"}]] do
      assert {401, _, _} = request(port, method, "/v1/keys/b", "1", headers)

      assert {403, _, _} =
               request(port, method, "/v1/keys/b", "1", headers ++ bearer("reader:word"))
    end
  end

  test "a login is that of its request, and ends on an open connection when it is taken away" do
    {store, port} = start(password: "secret")
    FerricStore.command(store, ~w(ACL SETUSER shop on >word +@all))
    token = FerricStore.command(store, ~w(FERRICSTORE.TOKEN CREATE shop))
    socket = connect(port)
    who = &post(socket, "/acl/whoami", "", &1)
    assert who.(bearer("secret")) == {200, ~S({"result":"default"})}
    for headers <- [[], bearer("wrong"), bearer("wrong")], do: assert({401, _} = who.(headers))
    assert who.(bearer(token)) == {200, ~S({"result":"shop"})}
    assert FerricStore.command(store, ["FERRICSTORE.TOKEN", "REVOKE", token]) == 1
    wait_until(fn -> match?({401, _}, who.(bearer(token))) end)
  end

  test "who guesses is told to wait, and the right password still gets in" do
    {store, _port} = start(password: "secret")
    # Addresses of the own machine are not slowed down, so this request is only made up.
    from_afar =
      &%{peer: {{192, 0, 2, 1}, 1}, sock: {{192, 0, 2, 2}, 1}, headers: Map.new(bearer(&1))}

    statuses =
      for _ <- 1..13,
          {:error, message} = REST.Client.place(store, from_afar.("wrong")),
          do: REST.Client.status(message)

    assert Enum.dedup(statuses) == [401, 429]
    assert {:ok, _place} = REST.Client.place(store, from_afar.("secret"))
  end

  test "a request leaves nothing behind for the next one" do
    {_store, port} = start()
    socket = connect(port)

    for {path, body, status} <- [
          {"/multi", "", 400},
          {"/watch/n", "", 400},
          {"/client/reply/off", "", 400},
          {"/pipeline", ~S([["MULTI"],[]]), 200},
          {"/multi-exec", ~S([["INCR","n"],["SELECT",1]]), 400},
          {"/multi-exec", ~S([["INCR","n"],["EXEC"]]), 400},
          {"/multi-exec", ~S([["INCR","n"],["NOSUCH"]]), 400},
          {"/blpop/n/0.01", "", 200}
        ] do
      assert {^status, _} = post(socket, path, body)
      assert post(socket, "/exists/n", "") == {200, ~S({"result":0})}, path <> body
    end
  end

  test "neither HEAD nor a condition that has failed disturbs the next request" do
    {_store, port} = start()
    socket = connect(port)
    assert {412, _, _} = request(socket, :put, "/v1/keys/a%2Fb", "1", [{"if-match", "*"}])
    assert {200, _} = post(port, "/set/a%2Fb/value", "")
    assert post(socket, "/multi-exec", ~S([["GET","a/b"]])) == {200, ~S([{"result":"value"}])}

    :ok =
      :gen_tcp.send(
        socket,
        "HEAD /v1/keys/a%2Fb HTTP/1.1\r\nhost: a\r\n\r\nGET /ping HTTP/1.1\r\nhost: a\r\n\r\n"
      )

    assert read_until(socket, "PONG") =~ ~r"content-length: 5\r\n.*\r\n\r\nHTTP/1.1 200"s
  end

  test "a request waits for a key, and takes nothing once its client has left" do
    {store, port} = start()
    [leaves, stays] = sockets = [connect(port), connect(port)]

    for {socket, count} <- Enum.with_index(sockets, 1) do
      :ok = :gen_tcp.send(socket, "GET /blpop/jobs/0 HTTP/1.1\r\nhost: localhost\r\n\r\n")
      wait_until(fn -> blocked(store) == count end)
    end

    :gen_tcp.close(leaves)
    wait_until(fn -> blocked(store) == 1 end)
    FerricStore.command(store, ~w(RPUSH jobs one))
    assert {_, ~S({"result":["jobs","one"]}), _} = read(stays)
  end

  test "a client that was killed is told so, and connects anew" do
    {store, port} = start()
    socket = connect(port)
    {200, ~S({"result":) <> id} = post(socket, "/client/id", "")

    assert FerricStore.command(store, ["CLIENT", "KILL", "ID", String.trim_trailing(id, "}")]) ==
             1

    assert {503, _, %{"connection" => "close"}} = request(socket, :get, "/set/a/1")
  end

  test "a body is asked for only if it is welcome" do
    {_store, port} = start(password: "secret")
    announced = &[{"content-length", &1}, {"expect", "100-continue"}]

    for path <- ["/set/a", "/v1/keys/a"] do
      assert {401, _, _} = request(port, :put, path, "", announced.(10))

      assert {413, _, _} =
               request(port, :put, path, "", announced.(40_000_000) ++ bearer("secret"))

      assert {100, _, _} = request(port, :put, path, "", announced.(10) ++ bearer("secret"))
    end

    assert {200, _} = post(port, "/set/a", :binary.copy("x", 3_000_000), bearer("secret"))
  end

  test "a PUT that is refused changes nothing, and one that is not replaces the time to live" do
    {store, port} = start()
    FerricStore.set("text", "1", store: store, ex: 1000)
    assert {204, _, _} = request(port, :put, "/v1/keys/doc?ttl=1000", "1")

    for {key, ttl, body, status} <- [
          {"doc", "soon", "2", 400},
          {"doc", 0, "2", 400},
          {"doc", 5, "{", 400},
          {"text", 5, "2", 409}
        ] do
      assert {^status, _, _} = request(port, :put, "/v1/keys/#{key}?ttl=#{ttl}", body)
      assert {200, "1", _} = request(port, :get, "/v1/keys/#{key}")
      assert FerricStore.command(store, ["TTL", key]) > 5
    end

    assert {204, _, _} = request(port, :put, "/v1/keys/doc", "2")
    assert FerricStore.command(store, ["TTL", "doc"]) == -1
  end

  test "of those who change what they have read, each counts once" do
    {_store, port} = start()
    request(port, :put, "/v1/keys/n", "0")

    add = fn _ ->
      {200, number, %{"etag" => tag}} = request(port, :get, "/v1/keys/n")
      request(port, :put, "/v1/keys/n", "#{String.to_integer(number) + 1}", [{"if-match", tag}])
    end

    done =
      1..200
      |> Task.async_stream(add, max_concurrency: 10, timeout: max_wait())
      |> Enum.count(&match?({:ok, {204, _, _}}, &1))

    assert done > 0 and elem(request(port, :get, "/v1/keys/n"), 1) == "#{done}"
  end

  test "a follower passes connections on, for as long as the other one leads" do
    {store, port} = start()
    leader = start_supervised!({Agent, fn -> {"127.0.0.1", port} end})

    follower =
      start_rest(start_store(data_dir: :memory), leader: fn -> Agent.get(leader, & &1) end)

    socket = connect(follower)
    assert {200, _} = post(socket, "/set/a/there", "")
    assert FerricStore.get("a", store: store) == "there"
    Agent.update(leader, fn _ -> nil end)
    assert :gen_tcp.recv(socket, 0, max_wait()) == {:error, :closed}
    assert post(follower, "/get/a", "") == {200, ~S({"result":null})}
  end

  @tag skip: without_ipv6()
  test "a follower reaches a leader that has only an IPv6 address" do
    port = start_rest(start_store(data_dir: :memory), bind: [{0, 0, 0, 0, 0, 0, 0, 1}])
    follower = start_rest(start_store(data_dir: :memory), leader: fn -> {"::1", port} end)
    assert post(follower, "/ping", "") == {200, ~S({"result":"PONG"})}
  end

  test "a follower returns the response to a client that has closed its sending half" do
    {_store, port} = start()
    follower = start_rest(start_store(data_dir: :memory), leader: fn -> {"127.0.0.1", port} end)
    socket = connect(follower)
    :ok = :gen_tcp.send(socket, "POST /incr/n HTTP/1.1\r\nhost: localhost\r\n\r\n")
    :ok = :gen_tcp.shutdown(socket, :write)
    assert {_, ~S({"result":1}), _} = read(socket)
  end

  test "a key is a resource: bytes and documents, with a time to live, changed only if it is what was read" do
    {store, port} = start()
    text = [{"content-type", "text/plain"}]
    assert {404, _, _} = request(port, :get, "/v1/keys/a")
    began = System.os_time(:second)
    assert {204, "", _} = request(port, :put, "/v1/keys/a?ttl=600", <<0, 255>>, text)
    assert {200, <<0, 255>>, headers} = request(port, :get, "/v1/keys/a")
    assert %{"ferricstore-ttl" => ttl, "ferricstore-type" => "string", "etag" => tag} = headers
    assert String.to_integer(ttl) in (599 - (System.os_time(:second) - began))..600
    assert {304, "", _} = request(port, :get, "/v1/keys/a", "", [{"if-none-match", tag}])

    assert {412, _, _} =
             request(port, :put, "/v1/keys/a", "x", text ++ [{"if-match", ~s("other")}])

    assert {412, _, _} = request(port, :put, "/v1/keys/a", "x", text ++ [{"if-none-match", "*"}])
    assert {204, _, _} = request(port, :put, "/v1/keys/a", "x", text ++ [{"if-match", tag}])
    assert {204, _, _} = request(port, :put, "/v1/keys/doc", ~S({"name":"Ada","born":1815}))
    assert {204, _, _} = request(port, :patch, "/v1/keys/doc", ~S({"born":null,"tags":["x"]}))

    assert {200, ~S({"name":"Ada","tags":["x"]}), %{"content-type" => "application/json"}} =
             request(port, :get, "/v1/keys/doc")

    assert {400, _, _} = request(port, :put, "/v1/keys/doc", "{")
    FerricStore.hset("hash", %{"f" => 1}, store: store)
    FerricStore.zadd("zset", %{"m" => 1.5}, store: store)
    assert {200, ~S({"f":"1"}), _} = request(port, :get, "/v1/keys/hash")
    assert {200, ~S({"m":"1.5"}), _} = request(port, :get, "/v1/keys/zset")
    assert {200, keys, _} = request(port, :get, "/v1/keys?match=*a*&count=1000")

    assert keys =~ ~S("cursor":"0") and keys =~ ~S("a") and keys =~ ~S("hash") and
             not (keys =~ "zset")

    assert {204, _, _} = request(port, :delete, "/v1/keys/a")
    assert {404, _, _} = request(port, :delete, "/v1/keys/a")
    assert {405, _, _} = request(port, :post, "/v1/keys/a", "x")
  end

  test "what is published comes as events" do
    {store, port} = start()
    socket = connect(port)
    :ok = :gen_tcp.send(socket, "GET /subscribe/news HTTP/1.1\r\nhost: localhost\r\n\r\n")
    wait_until(fn -> FerricStore.publish("news", "a\nb", store: store) == 1 end)
    assert read_until(socket, "data:b\n\n") =~ "data: subscribe,news,1\n\n"
  end

  test "a subscription ends with its token or its password" do
    {store, port} = start(password: "secret")
    FerricStore.command(store, ~w(ACL SETUSER shop on >word &* +@all))
    token = FerricStore.command(store, ~w(FERRICSTORE.TOKEN CREATE shop))

    for {login, change} <- [
          {token, ["FERRICSTORE.TOKEN", "REVOKE", token]},
          {"shop:word", ~w(ACL SETUSER shop <word >next)}
        ] do
      socket = connect(port)
      headers = "host: localhost\r\nauthorization: Bearer #{login}\r\n"
      :ok = :gen_tcp.send(socket, "GET /subscribe/news HTTP/1.1\r\n#{headers}\r\n")
      read_until(socket, "data: subscribe,news,1\n\n")
      FerricStore.command(store, change)
      wait_until(fn -> FerricStore.publish("news", "a", store: store) == 0 end)
    end
  end

  test "it speaks TLS" do
    {settings, client} = FerricStore.Test.Certificates.write(temporary_directory())
    store = start_store(data_dir: :memory)
    tls = Map.merge(settings, %{port: 0, auth_clients: :no})
    name = Module.concat(store, REST)
    start_supervised!({REST, store: store, name: name, port: nil, tls: tls}, id: name)
    url = ~c"https://localhost:#{REST.port(name)}/ping"
    options = [ssl: Keyword.take(client, [:cacerts]) ++ [verify: :verify_none]]

    assert {:ok, {{_, 200, _}, _, ~c'{"result":"PONG"}'}} =
             :httpc.request(:get, {url, []}, options, [])
  end

  test "the description has the routes that there are" do
    {_store, port} = start()
    assert {200, text, _} = request(port, :get, "/v1/openapi.json")
    assert text =~ ~s("openapi":"3.0.3")

    paths = REST.OpenAPI.document()["paths"]

    routes =
      for {path, _handler, _state} <- REST.routes(nil),
          do: String.replace(path, ~r/:(\w+)/, "{\\1}")

    assert Enum.sort(Map.keys(paths)) ==
             Enum.sort(routes ++ ~w(/ /pipeline /multi-exec /v1/keys/{key}))

    assert {404, ~S({"error":) <> _, _} = request(port, :get, "/v1/keys/a/b")

    for {path, methods} <- paths,
        method <- ~w(put patch get post delete),
        methods[method] || path =~ "/v1/" do
      body = if path == "/", do: ~S(["PING"]), else: ~S([["PING"]])

      {status, _body, _headers} =
        request(port, method, String.replace(path, ~r/{\w+}/, "a"), body)

      described =
        if methods[method],
          do: methods[method]["responses"] |> Map.keys() |> Enum.min(),
          else: "405"

      assert "#{status}" == described, "#{method} #{path}"
    end
  end
end
