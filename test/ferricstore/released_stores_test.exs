defmodule FerricStore.ReleasedStoresTest do
  # Data directories that releases have written. test/upgrade/stores.py has made `server-*`,
  # `move-*` and `followed-*`.
  use ExUnit.Case, async: false
  import FerricStore.Test.ClusterNodes

  import FerricStore.Test.Stores,
    only: [
      free_port: 0,
      max_wait: 0,
      start_server: 2,
      start_store: 1,
      temporary_directory: 0,
      wait_until: 1
    ]

  # The collections `{a}…` have these elements, and pages.
  @numbers 0..199

  defp element(number),
    do: String.pad_leading("#{number}", 5, "0") <> String.duplicate("x", 34_995)

  defp command(node, arguments), do: call(node, FerricStore, :command, [arguments])

  # Of each string in the reply, which would be slow to fetch from the node.
  defp checksums(node, arguments) do
    code = "FerricStore.command(arguments) |> Enum.to_list() |> List.flatten()"
    run(node, code <> " |> Enum.map(&:erlang.crc32/1)", arguments: arguments)
  end

  defp unpack(name) do
    directory = temporary_directory()
    packed = Path.join(__DIR__, "#{name}.tar.gz")
    :ok = :erl_tar.extract(packed, [:compressed, cwd: to_charlist(directory)])
    directory
  end

  # Two groups of one node. `before_meeting` gets the nodes while they cannot reach each other.
  defp start_groups(fixture, before_meeting \\ & &1) do
    directory = unpack(fixture)
    names = ["a@127.0.0.1", "b@127.0.0.1"]
    [_first, second] = listed = for name <- names, do: "#{name}:#{free_port()}"

    [a, _b] =
      nodes = for name <- names, do: start_node(directory, name, listed, election_ms: 1_000)

    for node <- nodes do
      call(node, FerricStore.Store, :await, [FerricStore])
      wait_until(fn -> call(node, FerricStore.Cluster, :standing, []) == :leader end)
    end

    before_meeting.(nodes)
    # Their saved maps have other ports.
    assert :ok = call(a, FerricStore.Cluster, :meet, [second])
    nodes
  end

  # Disk format 6 and cluster version 3. After the split, one node was stopped and the other killed.
  test "groups of release 0.2.0 open with their slots, pages, indexes, functions and users" do
    [a, b] = start_groups("groups-34875108")
    for node <- [a, b], do: wait_until(fn -> command(node, ["DBSIZE"]) == 107 end)
    groups = call(a, FerricStore.Cluster, :groups, [])
    assert Enum.map(groups, & &1.slots) == ["0-8191", "8192-16383"]
    elements = Enum.map(@numbers, &:erlang.crc32(element(&1)))

    assert checksums(a, ~w(LRANGE {a}list 0 -1)) == elements
    assert checksums(a, ~w(ZRANGE {a}zset 0 -1)) == elements
    assert Enum.sort(checksums(a, ~w(SMEMBERS {a}set))) == Enum.sort(elements)
    assert checksums(a, ["HMGET", "{a}hash" | Enum.map(@numbers, &"#{&1}")]) == elements
    assert Enum.drop(checksums(a, ~w(XRANGE {a}stream - +)), 2) |> Enum.take_every(3) == elements
    assert command(a, ~w(HPEXPIRETIME {a}hash FIELDS 1 7)) == [4_102_444_800_000]
    assert command(a, ~w(HGET {a}hash last)) == "1"
    assert command(a, ~w(JSON.GET {a}json)) == ~s({"n":1})
    assert command(b, ~w(GET {b}last)) == "1"

    for node <- [a, b] do
      query = ["FT.SEARCH", "items", "chair @color:{red} @price:[0 9]", "LIMIT", "0", "0"]
      wait_until(fn -> match?(%{"total_results" => 5}, command(node, query)) end)
      assert command(node, ~w(FCALL one 1 a)) == 1 and command(node, ~w(FCALL one 1 b)) == 1
      assert "app" in command(node, ~w(ACL USERS))
      assert %{diverged_stores: [], copy: false} = call(node, FerricStore.Cluster, :status, [])
    end

    assert command(a, ~w(RPUSH {a}list more)) == 201
  end

  # What `write_values` and `save_catalog` have left.
  @keys 35
  @tool Application.app_dir(:ferricstore, "priv/native/ferricstore-tool")

  defp assert_values(ask) do
    elements = for number <- @numbers, do: binary_part(element(number), 0, 500)
    entries = for {text, number} <- Enum.with_index(elements), do: ["#{number}-1", ["f", text]]
    assert Enum.sort(ask.(~w(SMEMBERS {a}set))) == elements

    for {line, reply} <- [
          {"LRANGE {a}list 0 -1", elements},
          {"ZRANGE {a}zset 0 -1", elements},
          {"HMGET {a}hash last #{Enum.join(@numbers, " ")}", ["1" | elements]},
          {"HPEXPIRETIME {a}hash FIELDS 1 7", [4_102_444_800_000]},
          {"XRANGE {a}stream - +", entries},
          {"XPENDING {a}stream workers", [2, "0-1", "1-1", [["ada", "2"]]]},
          {"JSON.GET {a}json", ~s({"n":1})},
          {"MGET {a}text {a}expired", ["kept", nil]},
          {"PEXPIRETIME {a}text", 4_102_444_800_000},
          {"BITPOS {a}bits 1", 100_000},
          {"PFCOUNT {a}visitors", 2},
          {"GEOSEARCH {a}places FROMLONLAT 13 52 BYRADIUS 1 km", ["berlin"]},
          {"BF.MEXISTS {a}bloom ada bob", [true, false]},
          {"CF.COUNT {a}cuckoo ada", 1},
          {"CMS.QUERY {a}count-min ada", [3]},
          {"TOPK.LIST {a}top", ["ada"]},
          {"TDIGEST.MAX {a}digest", 3.0},
          {"FCALL answer 1 a", 42}
        ] do
      assert {line, ask.(String.split(line))} == {line, reply}
    end

    assert "shop" in ask.(~w(ACL USERS))
  end

  defp assert_values_and_index(ask) do
    assert_values(ask)
    query = ["FT.SEARCH", "shop", "chair @color:{red} @price:[0 9]", "LIMIT", "0", "0"]
    wait_until(fn -> match?(%{"total_results" => 5}, ask.(query)) end)
  end

  defp with_store(options, use) do
    store = start_store(options)
    use.(&FerricStore.command(store, &1))
    stop_supervised!(store)
  end

  defp await_info(ask, lines),
    do: wait_until(fn -> lines -- String.split(ask.(~w(INFO everything))) == [] end)

  test "a server's store of release 47817f1 opens whole, and keeps writes" do
    data = Path.join(unpack("server-47817f1"), "data")

    for added <- 0..1 do
      with_store([data_dir: data], fn ask ->
        assert_values(ask)
        assert length(ask.(~w(KEYS *))) == @keys + added
        assert ask.(~w(INCR later)) == added + 1
      end)
    end
  end

  for {version, commit} <- [{"0.5.0", "1ac1eb6a"}, {"0.4.0", "3b7a3d59"}] do
    describe "release #{version}:" do
      @describetag commit: commit

      setup context do
        directory = unpack("followed-#{context.commit}")
        parameters = [{"serve-replicas", "yes"}]
        source = start_store(data_dir: Path.join(directory, "source"), parameters: parameters)
        port = free_port()
        start_server(source, port: port)
        assert :ok = FerricStore.command(source, ~w(CONFIG SET requirepass made-up-for-upgrades))
        %{directory: directory, source: source, port: port}
      end

      test "a standby continues without a full copy, and is promoted", context do
        options = [data_dir: Path.join(context.directory, "standby")]

        with_store(options, fn ask ->
          await_info(ask, ["migration_state:stopped"])
          login = ~w(PASSWORD made-up-for-upgrades SKIP password)
          assert :ok = ask.(~w(FERRICSTORE.FOLLOW START 127.0.0.1 #{context.port}) ++ login)
          wait_until(fn -> ask.(~w(GET last)) == "1" end)
          await_info(ask, ["migration_full_syncs:1"])
          assert :ok = ask.(~w(REPLICAOF NO ONE))
          assert_values_and_index(ask)
          assert ask.(~w(INCR last)) == 2
        end)
      end

      test "a source takes its first time series, and opens again", context do
        assert FerricStore.command(context.source, ~w(TS.ADD series 1 2 LABELS room hall)) == 1
        stop_supervised!(context.source)

        with_store([data_dir: Path.join(context.directory, "source")], fn ask ->
          assert_values_and_index(ask)
          assert Enum.to_list(ask.(~w(TS.QUERYINDEX room=hall))) == ["series"]
        end)
      end

      test "a source opens whole, and recognises its Redis replica", context do
        assert_values_and_index(&FerricStore.command(context.source, &1))
        target = ~w(CONFIG SET serve-replicas-target redis8 serve-replicas-modules yes)
        assert :ok = FerricStore.command(context.source, target)
        options = [:binary, active: false, packet: :line]
        {:ok, socket} = :gen_tcp.connect({127, 0, 0, 1}, context.port, options)
        request = File.read!(Path.join(context.directory, "request"))

        :ok =
          :gen_tcp.send(socket, ["AUTH made-up-for-upgrades\nREPLCONF capa psync2\n", request])

        lines = Stream.repeatedly(fn -> :gen_tcp.recv(socket, 0, max_wait()) end)

        assert {:ok, "+FULLRESYNC" <> _} =
                 Enum.find(lines, &(&1 not in [ok: "+OK\r\n", ok: "\n"]))
      end
    end
  end

  describe "release 0.3.0:" do
    test "a store that ends in an empty segment opens whole, also without checkpoints" do
      for has_checkpoints <- [true, false] do
        data = Path.join(unpack("server-3327e68a"), "data")

        for added <- 0..1 do
          [_ | _] = checkpoints = Path.wildcard(Path.join(data, "checkpoint-*"))
          unless has_checkpoints, do: Enum.each(checkpoints, &File.rm!/1)

          with_store([data_dir: data], fn ask ->
            assert_values_and_index(ask)
            assert ask.(["DBSIZE"]) == @keys + added
            assert ask.(~w(CONFIG GET slowlog-max-len)) == %{"slowlog-max-len" => "77"}
            assert ask.(~w(INCR later)) == added + 1
          end)
        end
      end
    end

    # Only a prebuilt library comes without it, as in `scripts/check current-otp`.
    @tag skip: not File.exists?(@tool) && "this build has no ferricstore-tool"
    test "its archive is restored whole" do
      # A restore at the start would first wait for the owner, which was killed.
      directory = unpack("server-3327e68a")
      [archive, restored] = for name <- ~w(archive restored), do: Path.join(directory, name)

      assert {_output, 0} =
               System.cmd(@tool, ["restore", archive, restored], stderr_to_stdout: true)

      with_store([data_dir: restored], fn ask ->
        assert_values_and_index(ask)
        assert ask.(["DBSIZE"]) == @keys
      end)
    end

    test "its archive takes later writes" do
      directory = unpack("server-3327e68a")
      options = [data_dir: Path.join(directory, "data"), archive: Path.join(directory, "archive")]

      with_store(options, fn ask ->
        # Unpacking has made it a copy.
        await_info(ask, ["archive_role:copy"])
        refute match?({:error, _}, ask.(["FERRICSTORE.TAKEOVER"]))
        assert ask.(~w(INCR later)) == 1
        await_info(ask, ~w(archive_role:owner archive_restorable:1 archive_lag_bytes:0))
      end)

      with_store([archive: options[:archive], parameters: [{"archive-restore", "yes"}]], fn ask ->
        assert_values_and_index(ask)
        assert ask.(~w(GET later)) == "1"
      end)
    end

    test "a store that ends in an empty segment starts a cluster" do
      directory = unpack("server-3327e68a")
      name = "a@127.0.0.1"
      File.rename!(Path.join(directory, "data"), Path.join(directory, name))
      node = start_node(directory, name, ["#{name}:#{free_port()}"])
      assert :ok = call(node, FerricStore.Store, :await, [FerricStore])
      wait_until(fn -> command(node, ["DBSIZE"]) == @keys end)
      assert_values_and_index(&command(node, &1))
      assert command(node, ~w(INCR later)) == 1
    end

    test "groups that were killed in the middle of a move open whole, and finish it" do
      # The source has changed half of these strings since the target last heard from it.
      lengths = for number <- @numbers, do: elem({0, 20_001, 20_000, 20_000}, rem(number, 4))
      reads = for number <- @numbers, do: ["STRLEN", "{a}#{number}"]

      [source, target] =
        start_groups("move-3327e68a", fn [source, target] ->
          assert call(source, FerricStore, :pipeline, [reads]) == lengths
          assert call(target, FerricStore, :stats, []).keys in 1..199
        end)

      assert {:ok, _output} = cluster(source, ~w(move --rate 0))
      slots = fn -> Enum.map(call(source, FerricStore.Cluster, :groups, []), & &1.slots) end
      wait_until(fn -> slots.() == ["0-8191", "8192-16383"] end)
      keys = @keys + Enum.count(lengths, &(&1 > 0))
      stored = &call(&1, FerricStore, :stats, []).keys
      wait_until(fn -> stored.(source) + stored.(target) == keys end)

      assert command(source, ["DBSIZE"]) == keys
      assert call(target, FerricStore, :pipeline, [reads]) == lengths
      assert_values_and_index(&command(target, &1))
      assert command(source, ~w(RPUSH {a}list more)) == 201
    end
  end
end
