defmodule FerricStore.REST.RequestTest do
  @moduledoc "A request is read as it was written, or refused."
  use ExUnit.Case, async: true
  import FerricStore.Test.{HTTP, Stores}
  alias FerricStore.REST.JSON

  setup do
    store = start_store(data_dir: :memory)
    %{port: start_rest(store), run: &FerricStore.command(store, &1)}
  end

  defp type(name), do: [{"content-type", name}]

  test "an argument is stored as it was written", %{port: port, run: run} do
    cases = [
      {"25000000000000000001", "25000000000000000001"},
      {"0.000001", "0.000001"},
      {"-1.50E+999", "-1.50E+999"},
      {~S("a\"\\,]\u00e9\ud83d\ude00\\"), "a\"\\,]é😀\\"},
      {~S(""), ""},
      {"null", "null"},
      {~S({ "b" : [1.0, "x ]y"], "a": {} }), ~S({"b":[1.0,"x ]y"],"a":{}})}
    ]

    # The second command has too many arguments to become terms.
    for copies <- [1, 200] do
      {json, stored} = cases |> List.duplicate(copies) |> Enum.concat() |> Enum.unzip()
      body = ~s( [ "RPUSH","list#{copies}" ,\n#{Enum.join(json, "\t, ")}\r\n] )
      assert {200, _, _} = request(port, :post, "/", body)
      assert run.(["LRANGE", "list#{copies}", 0, -1]) == stored
    end
  end

  test "an unpaired surrogate fails only its own command", %{port: port, run: run} do
    body = ~S([["SET","a","Hi \ud83d"],["INCR","n"]])

    assert {200, ~S([{"error":"ERR a string contains an unpaired) <> _, _} =
             request(port, :post, "/pipeline", body)

    assert {400, _, _} = request(port, :post, "/multi-exec", body)
    assert run.(~w(MGET a n)) == [nil, "1"]
  end

  test "a byte order mark is skipped before JSON and kept in bytes", %{port: port, run: run} do
    assert {200, _, _} = request(port, :post, "/", "\uFEFF" <> ~S(["PING"]))
    assert {200, _, _} = request(port, :post, "/pipeline", "\uFEFF" <> ~S([["PING"]]))
    assert {204, _, _} = request(port, :put, "/v1/keys/doc", "\uFEFF" <> ~S({"a":1}))
    assert {204, _, _} = request(port, :patch, "/v1/keys/doc", "\uFEFF" <> ~S({"b":2}))
    assert {204, _, _} = request(port, :put, "/v1/keys/text", "\uFEFFa", type("text/plain"))
    assert {run.(~w(JSON.GET doc)), run.(~w(GET text))} == {~S({"a":1,"b":2}), "\uFEFFa"}
    assert {400, message, _} = request(port, :post, "/", <<0xFF, 0xFE, ?[, 0>>)
    assert message =~ "not UTF-8"
  end

  test "an empty argument in a path or query keeps its place", %{port: port, run: run} do
    for path <-
          ~w(/hset/h/a//b/1 /hset/h?c=&d=2 /hset/h/e/ /set/s//NX /set/t/1?NX= /ping/ //get/t/),
        do: assert({200, _, _} = request(port, :get, path), path)

    assert run.(~w(HMGET h a b c d e)) == ["", "1", "", "2", ""]
    assert {200, _, _} = request(port, :post, "/set/u/", "body")

    for path <- ~w(/rpush/v/a/ /set/v/?NX /set/v?NX),
        do: assert({400, _, _} = request(port, :post, path), path)

    for path <- ~w(/v1/keys//t /v1/keys/t/),
        do: assert({404, _, _} = request(port, :delete, path))

    assert run.(~w(MGET s t u)) == ["", "1", "body"]
    assert run.(~w(EXISTS v)) == 0
  end

  test "a trailing slash is ignored where no value can be lost", %{port: port, run: run} do
    for path <- ~w(/set/a/1/ /set/b/2/?EX=60 /hset/h/f/1/ /scan/0/ /info/server/ /del/a/),
        do: assert({200, _, _} = request(port, :get, path), path)

    assert {200, ~S({"result":[null,"2"]}), _} = request(port, :get, "/mget/a/b/")
    assert run.(~w(HGETALL h)) == %{"f" => "1"}
  end

  test "a cache buster is neither an argument nor an error", %{port: port, run: run} do
    for path <-
          ~w(/rpush/l/a?_=1700000000000 /rpush/l?_=1 /v1/keys/l?t=1 /v1/keys?match=l&noCache),
        do: assert({200, _, _} = request(port, :get, path), path)

    assert run.(~w(LRANGE l 0 -1)) == ~w(a _ 1)
    assert {400, _, _} = request(port, :get, "/v1/keys/l?db=1")
    assert {400, _, _} = request(port, :put, "/v1/keys/a?t=60", "1")
  end

  test "content-encoding is accepted if nothing is compressed", %{port: port} do
    assert {200, _, _} = request(port, :post, "/set/a", "1", [{"content-encoding", "UTF-8"}])
    assert {200, _, _} = request(port, :get, "/get/a", "", [{"content-encoding", "gzip"}])
  end

  test "commands meant for another database do not run in database 0", %{port: port, run: run} do
    body = ~S([["SELECT",0],["SET","a",1],["select",1],["PING"],["FLUSHDB"]])
    assert {200, results, _} = request(port, :post, "/pipeline", body)
    assert [_, _, _] = String.split(results, "ERR not run")
    assert run.(~w(GET a)) == "1"
  end

  test "a read honours if-match", %{port: port, run: run} do
    run.(~w(SET a 1))
    {200, "1", %{"etag" => tag}} = request(port, :get, "/v1/keys/a")
    assert {200, "1", _} = request(port, :get, "/v1/keys/a", "", [{"if-match", tag}])
    run.(~w(SET a 2))
    assert {412, _, _} = request(port, :get, "/v1/keys/a", "", [{"if-match", tag}])
  end

  test "errors about a sketch or a needless token say what to do", %{port: port, run: run} do
    run.(~w(BF.ADD filter a))
    assert {400, message, _} = request(port, :get, "/v1/keys/filter")
    assert message =~ "its own commands"
    assert {400, message, _} = request(port, :get, "/ping", "", bearer("example"))
    assert message =~ "default:any"
  end

  test "a time series is listed and deleted as a key, and read with commands", context do
    %{port: port, run: run} = context
    run.(~w(TS.ADD load 1000 0.5))
    assert {200, keys, _} = request(port, :get, "/v1/keys?type=TSDB-TYPE")
    assert keys =~ ~s("load")
    assert {400, message, _} = request(port, :get, "/v1/keys/load")
    assert message =~ "TSDB-TYPE can be read only with its own commands"
    assert {200, ~S({"result":[1000,"5E-1"]}), _} = request(port, :get, "/ts.get/load")
    assert {204, _, _} = request(port, :delete, "/v1/keys/load")
  end

  test "an option that would be ignored is refused by name", %{port: port, run: run} do
    for {method, path, body, name} <- [
          {:put, "/v1/keys/a?EX=60", "1", "EX"},
          {:put, "/v1/keys/a?TTL=60", "1", "TTL"},
          {:put, "/v1/keys/a?ttl=1&ttl=2", "1", "ttl"},
          {:put, "/v1/keys/a?ttl", "1", "ttl"},
          {:patch, "/v1/keys/a?ttl=60", "{}", "ttl"},
          {:get, "/v1/keys?MATCH=a", "", "MATCH"},
          {:get, "/subscribe/a?channel=b", "", "channel"},
          {:post, "/?EX=60", ~S(["SET","a",1]), "EX"},
          {:post, "/pipeline?db=1", ~S([["SET","a",1]]), "db"}
        ] do
      assert {400, message, _} = request(port, method, path, body)
      assert message =~ "'#{name}'"
    end

    for {status, {name, _value} = header} <- [
          {415, {"content-encoding", "gzip"}},
          {400, {"content-range", "bytes 5-5/9"}},
          {400, {"upstash-encoding", "hex"}},
          {400, {"upstash-response-format", "resp2"}}
        ] do
      assert {^status, message, _} = request(port, :put, "/set/a", "1", [header])
      assert message =~ name
    end

    assert run.(~w(DBSIZE)) == 0
  end

  test "a document is neither replaced by a JSON Patch nor rounded", %{port: port, run: run} do
    document = ~S({"id":18446744073709551615,"text":"25000000000000000001"})
    assert {204, _, _} = request(port, :put, "/v1/keys/doc", document)
    patch = ~S([{"op":"add","path":"/age","value":36}])

    for {method, name} <- [patch: "json-patch+json", patch: "json", put: "json-patch+json"],
        do:
          assert(
            {415, _, _} =
              request(port, method, "/v1/keys/doc", patch, type("application/#{name}"))
          )

    for method <- [:put, :patch],
        do:
          assert(
            {400, _, _} = request(port, method, "/v1/keys/doc", ~S({"id":25000000000000000001}))
          )

    assert run.(~w(JSON.GET doc)) == document

    assert {204, _, _} =
             request(port, :patch, "/v1/keys/doc", patch, type("application/merge-patch+json"))
  end

  test "ETags differ whenever values do", %{port: port, run: run} do
    commands = [
      ["HSET", "k", "f", <<0xFE>>],
      ["HSET", "k", "f", <<0xFF>>],
      ~w(HSET k f 1),
      ~w(ZADD k 1 f),
      ~w(RPUSH k a),
      ~w(SADD k a),
      ~w(RPUSH k ab c),
      ~w(RPUSH k a bc),
      ~w(SET k 1),
      ~w(JSON.SET k $ 1),
      ~w(XADD k 1-1 f 1)
    ]

    tags =
      for command <- commands do
        run.(~w(DEL k))
        run.(command)
        headers = [{"upstash-encoding", "base64"}]
        assert {200, _, %{"etag" => tag}} = request(port, :get, "/v1/keys/k", "", headers)
        tag
      end

    assert tags == Enum.uniq(tags)
  end

  test "a sorted set is returned in the order of its scores", %{port: port, run: run} do
    run.(~w(ZADD ranking 1 zed 2 amy 3 max))
    assert {200, ~S({"zed":"1","amy":"2","max":"3"}), _} = request(port, :get, "/v1/keys/ranking")
  end

  test "a long body does not become terms all at once", %{port: port, run: run} do
    command = ~S(["RPUSH","list") <> String.duplicate(",1", 2_000) <> "]"
    pipeline = "[" <> Enum.map_join(1..20_000, " , ", &~s(["SADD","set",#{&1}])) <> "]"
    assert {:ok, {:json, ["RPUSH", "list"], ^command}} = JSON.command(command)
    assert {:ok, stream} = JSON.stream_commands(pipeline)
    assert :erts_debug.flat_size(stream) * 8 < 3 * byte_size(pipeline)

    assert {200, ~S({"result":2000}), _} = request(port, :post, "/", command)

    # Whitespace makes several batches out of few commands.
    pipeline =
      "[" <> Enum.map_join(1..300, ",", &String.pad_leading(~s(["SADD","set",#{&1}]), 999)) <> "]"

    assert {400, _, _} = request(port, :post, "/pipeline", pipeline <> "]")
    assert run.(~w(SCARD set)) == 0
    assert {200, results, _} = request(port, :post, "/pipeline", pipeline)
    assert results == "[" <> Enum.map_join(1..300, ",", fn _ -> ~S({"result":1}) end) <> "]"
  end

  test "a transaction with too many bytes of replies is discarded", %{port: port, run: run} do
    run.(["SET", "big", :binary.copy("x", 1024 * 1024)])
    body = ~S([["INCR","n"]) <> String.duplicate(~S(,["GET","big"]), 300) <> "]"
    assert {400, ~S({"error":"EXECABORT) <> _, _} = request(port, :post, "/multi-exec", body)
    assert run.(~w(GET n)) == nil
  end
end
