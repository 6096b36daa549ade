defmodule FerricStore.Config.EnvironmentTest do
  use ExUnit.Case, async: true
  import FerricStore.Test.Stores, only: [temporary_directory: 0]
  alias FerricStore.Config.Environment
  alias FerricStore.Server.Address

  # {variable, wrong value, what the message must say is allowed}
  @wrong [
    {"PORT", "abc", "a whole number from 0 to 65535"},
    {"PORT", "0", "a port number unless"},
    {"PORT", "65536", "a whole number from 0 to 65535"},
    {"PORT", "-1", "a whole number from 0 to 65535"},
    {"TLS_PORT", "0", "a whole number from 1 to 65535"},
    {"TLS_PROTOCOLS", "TLSv1.1", "TLSv1.2, TLSv1.3 or both"},
    {"HEALTH_PORT", "1e3", "a whole number from 0 to 65535"},
    {"SHARD_COUNT", "auto", "a whole number from 0 to 1024"},
    {"SHARD_COUNT", "1025", "a whole number from 0 to 1024"},
    {"DATABASES", "15", "a whole number from 16 to 10000"},
    {"DURABILITY", "often", "quorum or async"},
    {"PROTECTED_MODE", "maybe", "true or false"},
    {"TLS_AUTH_CLIENTS", "some", "yes, optional or no"},
    {"SOCKET_BUFFERS", "0", "auto, or a number of bytes from 4kb to 1gb"},
    {"AUDIT", "audit.log", "off, log, or the absolute path of a file"},
    {"NODE_NAME", "two words", "an Erlang node name"},
    {"NODE_NAME", "@host", "an Erlang node name"},
    {"NODE_NAME", "a@b@c", "an Erlang node name"},
    {"CLUSTER_NODES", "a@b,c@@d", "Erlang node names"},
    {"BIND", "store.example", "IPv4 or IPv6 addresses"},
    {"BIND", "127.0.0.1:6379", "IPv4 or IPv6 addresses"},
    {"BIND", "127.1", "IPv4 or IPv6 addresses"},
    {"UNIX_SOCKET", "/" <> String.duplicate("x", 107), "at most 107 bytes"},
    {"UNIX_SOCKET_PERM", "780", "permissions in octal"},
    {"MAXCLIENTS", "0", "a whole number from 1 to 1000000"},
    {"IO", "aio", "auto, uring or posix"},
    {"MAX_MEMORY", "15mb", "0 or a number of bytes of at least 16mb"},
    {"MAX_MEMORY", "-1", "0 or a number of bytes of at least 16mb"},
    {"MAX_MEMORY", "1,5gb", "0 or a number of bytes of at least 16mb"},
    {"MAX_MEMORY", "60%", "0 or a number of bytes of at least 16mb"},
    {"MAX_MEMORY", "1e999999999", "0 or a number of bytes of at least 16mb"},
    {"MAX_MEMORY", "9223372036854775808", "0 or a number of bytes of at least 16mb"},
    {"MAX_DATA", "100kb", "0 or a number of bytes of at least 1mb"},
    {"EVICTION_POLICY", "lru", "allkeys-random or noeviction"},
    {"EVICTION_SAMPLES", "0", "a whole number from 1 to 64"},
    {"COMPRESSION", "gzip", "none, lz4 or zstd"},
    {"MERGE_RATE", "1000k", "0 or a number of bytes of at least 1mb"},
    {"MERGE_RATE", "fast", "0 or a number of bytes of at least 1mb"}
  ]

  for {variable, value, allowed} <- @wrong do
    test "FERRICSTORE_#{variable}=#{inspect(value)} is refused" do
      name = "FERRICSTORE_" <> unquote(variable)
      assert {:error, message} = Environment.parse(%{name => unquote(value)})
      assert message =~ name
      assert message =~ inspect(unquote(value))
      assert message =~ unquote(allowed)
      refute message =~ "\n"
    end
  end

  test "an empty environment gives the documented defaults" do
    assert {:ok, settings} = Environment.parse(%{})

    assert settings[:store] == [
             data_dir: "/data",
             shards: 0,
             databases: 16,
             durability: :quorum,
             io: :auto,
             max_memory: 0,
             compression: :lz4,
             merge_rate: 134_217_728,
             scrub_interval: 86_400,
             s3: [
               addressing: :auto,
               encryption: :bucket,
               instance_credentials: false,
               region: "us-east-1"
             ],
             gcs: [instance_credentials: false],
             azure: [instance_credentials: false],
             cloud_tier: nil,
             password: nil,
             acl_file: nil,
             disabled_commands: [],
             audit: nil,
             max_clients: 10_000,
             protected_mode: true,
             scripting: true,
             port: 6379,
             unix_socket: nil,
             parameters: [
               {"bind", Enum.map_join(everywhere(), " ", &:inet.ntoa/1)},
               {"once-max-ids", "1000000"},
               {"feed-retention", "1073741824"},
               {"archive-retention", "604800"},
               {"archive-interval-ms", "1000"},
               {"archive-snapshot-interval", "86400"},
               {"archive-max-backlog", "8589934592"},
               {"archive-refuse-writes", "no"},
               {"archive-verify-rate", "16777216"},
               {"archive-shutdown-timeout", "5"},
               {"archive-restore", "no"},
               {"page-size", "0"},
               {"max-whole-elements", "2000000"},
               {"maxmemory", "0"},
               {"maxmemory-policy", "noeviction"},
               {"maxmemory-samples", "5"},
               {"cluster-read-staleness-ms", "0"},
               {"redis-cluster-tls", "no"},
               {"sentinel-tls", "no"},
               {"sentinel-masters", "mymaster"},
               {"tls-replication", "no"},
               {"serve-replicas", "no"},
               {"serve-replicas-target", "auto"},
               {"serve-replicas-modules", "no"},
               {"serve-replicas-databases", "16"},
               {"serve-replicas-max-lag", "1073741824"},
               {"spread-clients", "auto"},
               {"save-rdb", "no"},
               {"dbfilename", "dump.rdb"}
             ]
           ]

    assert settings[:server] == [
             bind: everywhere(),
             port: 6379,
             unix_socket: nil,
             tls: nil,
             discovery: [],
             socket_buffers: :auto
           ]

    assert settings[:http] == [bind: everywhere(), port: 6380, dashboard: true]
    assert settings[:warnings] == []
  end

  defp everywhere do
    has_ipv6? = match?({:ok, _socket}, :gen_tcp.listen(0, [:inet6]))
    [{0, 0, 0, 0} | if(has_ipv6?, do: [{0, 0, 0, 0, 0, 0, 0, 0}], else: [])]
  end

  test "the HTTP port may have addresses of its own, or not be there" do
    assert {:ok, settings} =
             Environment.parse(%{
               "FERRICSTORE_BIND" => "*",
               "FERRICSTORE_HEALTH_BIND" => "127.0.0.1"
             })

    assert settings[:http] == [bind: [{127, 0, 0, 1}], port: 6380, dashboard: true]
    assert settings[:server][:bind] == [{0, 0, 0, 0}]

    # Two ports that are none do not clash.
    assert {:ok, settings} =
             Environment.parse(%{
               "FERRICSTORE_HEALTH_PORT" => "0",
               "FERRICSTORE_PORT" => "0",
               "FERRICSTORE_UNIX_SOCKET" => "/run/fs.sock"
             })

    assert settings[:http][:port] == nil
  end

  test "every variable arrives where it is used" do
    assert {:ok, settings} =
             Environment.parse(%{
               "FERRICSTORE_PORT" => "7000",
               "FERRICSTORE_HEALTH_PORT" => "7001",
               "FERRICSTORE_DATA_DIR" => "/srv/../srv/data",
               "FERRICSTORE_SHARD_COUNT" => "8",
               "FERRICSTORE_DATABASES" => "20",
               "FERRICSTORE_DURABILITY" => "async",
               "FERRICSTORE_PROTECTED_MODE" => "false",
               "FERRICSTORE_SCRIPTING" => "off",
               "FERRICSTORE_BIND" => "127.0.0.1, ::1,127.0.0.1",
               "FERRICSTORE_UNIX_SOCKET" => "/run/fs.sock",
               "FERRICSTORE_PASSWORD" => "secret word",
               "FERRICSTORE_ACL_FILE" => "/run/users.acl",
               "FERRICSTORE_DISABLED_COMMANDS" => "keys, config|set",
               "FERRICSTORE_AUDIT" => "/var/log/audit",
               "FERRICSTORE_MAXCLIENTS" => "12",
               "FERRICSTORE_IO" => "posix",
               "FERRICSTORE_MAX_MEMORY" => "2gb",
               "FERRICSTORE_MAX_DATA" => "1gb",
               "FERRICSTORE_EVICTION_POLICY" => "allkeys-lfu",
               "FERRICSTORE_EVICTION_SAMPLES" => "10",
               "FERRICSTORE_COMPRESSION" => "zstd",
               "FERRICSTORE_MERGE_RATE" => "5M",
               "FERRICSTORE_SCRUB_INTERVAL" => "3600",
               "FERRICSTORE_S3_REGION" => "eu-west-1",
               "FERRICSTORE_NODE_NAME" => "store-0@10.0.0.1",
               "FERRICSTORE_COOKIE" => "crumbs"
             })

    assert settings[:store] == [
             data_dir: "/srv/data",
             shards: 8,
             databases: 20,
             durability: :async,
             io: :posix,
             max_memory: 2_147_483_648,
             compression: :zstd,
             merge_rate: 5_000_000,
             scrub_interval: 3600,
             s3: [
               addressing: :auto,
               encryption: :bucket,
               instance_credentials: false,
               region: "eu-west-1"
             ],
             gcs: [instance_credentials: false],
             azure: [instance_credentials: false],
             cloud_tier: nil,
             password: "secret word",
             acl_file: "/run/users.acl",
             disabled_commands: ["keys", "config|set"],
             audit: "/var/log/audit",
             max_clients: 12,
             protected_mode: false,
             scripting: false,
             port: 7000,
             unix_socket: "/run/fs.sock",
             parameters: [
               {"bind", "127.0.0.1 ::1"},
               {"once-max-ids", "1000000"},
               {"feed-retention", "1073741824"},
               {"archive-retention", "604800"},
               {"archive-interval-ms", "1000"},
               {"archive-snapshot-interval", "86400"},
               {"archive-max-backlog", "8589934592"},
               {"archive-refuse-writes", "no"},
               {"archive-verify-rate", "16777216"},
               {"archive-shutdown-timeout", "5"},
               {"archive-restore", "no"},
               {"page-size", "0"},
               {"max-whole-elements", "2000000"},
               {"maxmemory", "1073741824"},
               {"maxmemory-policy", "allkeys-lfu"},
               {"maxmemory-samples", "10"},
               {"cluster-read-staleness-ms", "0"},
               {"redis-cluster-tls", "no"},
               {"sentinel-tls", "no"},
               {"sentinel-masters", "mymaster"},
               {"tls-replication", "no"},
               {"serve-replicas", "no"},
               {"serve-replicas-target", "auto"},
               {"serve-replicas-modules", "no"},
               {"serve-replicas-databases", "16"},
               {"serve-replicas-max-lag", "1073741824"},
               {"spread-clients", "auto"},
               {"save-rdb", "no"},
               {"dbfilename", "dump.rdb"}
             ]
           ]

    assert settings[:server][:bind] == [{127, 0, 0, 1}, {0, 0, 0, 0, 0, 0, 0, 1}]
    assert settings[:http][:port] == 7001
    assert settings[:warnings] == []
  end

  test "a variable that is set to nothing counts as not set" do
    assert Environment.parse(%{"FERRICSTORE_PORT" => "", "FERRICSTORE_PASSWORD" => ""}) ==
             Environment.parse(%{})
  end

  test "the ports must differ" do
    for {name, port, other} <- [
          {"HEALTH_PORT", "6379", "PORT"},
          {"TLS_PORT", "6379", "PORT"},
          {"TLS_PORT", "6380", "TLS_PORT"}
        ] do
      assert {:error, message} = Environment.parse(%{("FERRICSTORE_" <> name) => port})
      assert message =~ "must be different from FERRICSTORE_#{other},"
    end
  end

  describe "TLS" do
    setup do
      {files, _client} = FerricStore.Test.Certificates.write(temporary_directory())

      environment = %{
        "FERRICSTORE_TLS_PORT" => "7002",
        "FERRICSTORE_TLS_CERT_FILE" => files.cert_file,
        "FERRICSTORE_TLS_KEY_FILE" => files.key_file,
        "FERRICSTORE_TLS_CA_FILE" => files.ca_file
      }

      %{environment: environment, files: files}
    end

    test "may be the only way in", %{environment: environment, files: files} do
      assert {:ok, settings} =
               environment
               |> Map.merge(%{"FERRICSTORE_PORT" => "0", "FERRICSTORE_TLS_PROTOCOLS" => "TLSv1.3"})
               |> Environment.parse()

      assert settings[:server][:port] == nil
      tls = settings[:server][:tls]
      assert {tls.port, tls.auth_clients, tls.protocols} == {7002, :yes, [:"tlsv1.3"]}
      assert {"tls-cert-file", files.cert_file} in settings[:store][:parameters]
      assert {"tls-protocols", "TLSv1.3"} in settings[:store][:parameters]
    end

    test "may be used by the port for cluster clients alone", %{environment: environment} do
      ports = %{"FERRICSTORE_REDIS_CLUSTER_PORT" => "7379", "FERRICSTORE_SENTINEL_PORT" => "7380"}
      ports = Map.put(ports, "FERRICSTORE_REDIS_CLUSTER_TLS", "on")
      assert {:error, "FERRICSTORE_TLS_CERT_FILE is not set" <> _} = Environment.parse(ports)
      files = Map.delete(environment, "FERRICSTORE_TLS_PORT")
      assert {:ok, settings} = Environment.parse(Map.merge(files, ports))

      assert [
               {:cluster, 7379, %{cert_file: _}},
               {:sentinel, 7380, nil},
               {:sentinel_data, 6383, nil}
             ] = settings[:server][:discovery]
    end

    test "names the variable that is missing or wrong", %{environment: environment} do
      for {change, start} <- [
            {%{"CERT_FILE" => ""}, "CERT_FILE is not set, but it must be a PEM file"},
            {%{"CERT_FILE" => "/none"}, "CERT_FILE is \"/none\", but it must be a PEM file"},
            {%{"KEY_FILE" => ""}, "KEY_FILE is not set, but it must be a PEM file"},
            {%{"CA_FILE" => ""}, "CA_FILE is not set, but it must be a PEM file"}
          ] do
        change = Map.new(change, fn {name, value} -> {"FERRICSTORE_TLS_" <> name, value} end)
        assert {:error, message} = environment |> Map.merge(change) |> Environment.parse()
        assert String.starts_with?(message, "FERRICSTORE_TLS_" <> start)
      end
    end
  end

  describe "a cluster" do
    @nodes %{
      "FERRICSTORE_CLUSTER_NODES" => "b@10.0.0.2, a@10.0.0.1,c@10.0.0.3:7000",
      "FERRICSTORE_NODE_NAME" => "a@10.0.0.1",
      "FERRICSTORE_COOKIE" => "crumbs"
    }

    test "has the same nodes on each of them" do
      assert {:ok, settings} = Environment.parse(@nodes)

      assert settings[:cluster][:nodes] == [
               {"a@10.0.0.1", "10.0.0.1:6381"},
               {"b@10.0.0.2", "10.0.0.2:6381"},
               {"c@10.0.0.3", "10.0.0.3:7000"}
             ]

      assert settings[:cluster][:clients] == "10.0.0.1:6379"

      # One that is not in the list, and one that is called by the first half of its name.
      others = %{"FERRICSTORE_CLUSTER_NODES" => "b@10.0.0.2,c@10.0.0.3:7000"}
      assert {:ok, same} = @nodes |> Map.merge(others) |> Environment.parse()
      assert same[:cluster][:nodes] == settings[:cluster][:nodes]
      assert {:ok, same} = Environment.parse(%{@nodes | "FERRICSTORE_NODE_NAME" => "c"})
      assert same[:cluster][:listen] == Enum.map(everywhere(), &Address.to_text({&1, 7000}))
      assert {:ok, alone} = Environment.parse(%{})
      assert alone[:cluster] == nil
    end

    test "says what is missing" do
      for {change, expected} <- [
            {%{"FERRICSTORE_NODE_NAME" => ""}, "FERRICSTORE_NODE_NAME is not"},
            {%{"FERRICSTORE_NODE_NAME" => "d"}, "none of FERRICSTORE_CLUSTER_NODES"},
            {%{"FERRICSTORE_COOKIE" => ""}, "FERRICSTORE_COOKIE is \"ferricstore\""}
          ] do
        assert {:error, message} = @nodes |> Map.merge(change) |> Environment.parse()
        assert message =~ expected
      end
    end

    test "may have the known cookie on one machine" do
      nodes = %{
        "FERRICSTORE_CLUSTER_NODES" => "a@127.0.0.1:7001,b@localhost:7002",
        "FERRICSTORE_NODE_NAME" => "a"
      }

      assert {:ok, settings} = Environment.parse(nodes)
      assert settings[:cluster][:secret] == "ferricstore"
    end
  end

  test "a private key in place of its path is not shown" do
    key = "-----BEGIN PRIVATE KEY----- hush"
    variables = %{"FERRICSTORE_TLS_PORT" => "7000", "FERRICSTORE_TLS_CERT_FILE" => key}
    assert {:error, "FERRICSTORE_TLS_CERT_FILE is " <> rest} = Environment.parse(variables)
    refute rest =~ "hush"
  end

  test "a wrong cookie is not shown" do
    assert {:error, message} = Environment.parse(%{"FERRICSTORE_COOKIE" => "se cret"})
    assert message =~ "FERRICSTORE_COOKIE"
    refute message =~ "se cret"
  end

  test "a node name without a cookie is warned about" do
    assert {:ok, settings} = Environment.parse(%{"FERRICSTORE_NODE_NAME" => "store-0"})
    assert [warning] = settings[:warnings]
    assert warning =~ "FERRICSTORE_COOKIE"
  end

  test "a node with a routable name is not distributed unless that is asked for" do
    named = %{"FERRICSTORE_NODE_NAME" => "store@10.0.0.1"}
    assert {:ok, settings} = Environment.parse(named)
    assert settings[:warnings] == []
    assert {:ok, settings} = Environment.parse(Map.put(named, "FERRICSTORE_DISTRIBUTION", "on"))
    assert [_public_cookie] = settings[:warnings]
  end

  test "without distribution the cookie of a single server does not matter" do
    variables = %{"FERRICSTORE_NODE_NAME" => "store-0", "FERRICSTORE_DISTRIBUTION" => "off"}
    assert {:ok, settings} = Environment.parse(variables)
    assert settings[:warnings] == []
  end

  test "only a named node without peers says that it is a single server" do
    notices = fn variables -> elem(Environment.parse(variables), 1)[:notices] end
    named = %{"FERRICSTORE_NODE_NAME" => "a@localhost"}
    assert [notice] = notices.(named)
    assert notice =~ ~r/single server.*FERRICSTORE_CLUSTER_NODES/
    assert notices.(%{}) == []
    assert notices.(Map.put(named, "FERRICSTORE_CLUSTER_NODES", "b@localhost:7000")) == []
  end

  test "a variable that does not exist is warned about" do
    assert {:ok, settings} = Environment.parse(%{"FERRICSTORE_SHARDS" => "2", "HOME" => "/root"})
    assert ["FERRICSTORE_SHARDS is set" <> _rest] = settings[:warnings]
  end

  test "a misspelled password stops the start" do
    assert {:error, "FERRICSTORE_PASWORD is set" <> _rest} =
             Environment.parse(%{"FERRICSTORE_PASWORD" => "x"})
  end

  test "the password may be in a file, whose path may begin with ~" do
    home = temporary_directory()
    File.mkdir_p!(home)
    File.write!(Path.join(home, "password"), "secret\n")
    environment = %{"FERRICSTORE_PASSWORD_FILE" => "~/password", "HOME" => home}
    assert {:ok, settings} = Environment.parse(environment)
    assert settings[:store][:password] == "secret"
  end

  test "a cloud tier does not follow the archive to another location" do
    dir = temporary_directory()
    File.mkdir_p!(dir)
    File.write!(Path.join(dir, "TIER.location"), "/old")
    moved = %{"FERRICSTORE_DATA_DIR" => dir, "FERRICSTORE_ARCHIVE" => "/new"}
    assert {:error, message} = Environment.parse(moved)
    assert message =~ "Set FERRICSTORE_CLOUD_TIER=/old,"
    assert {:ok, _settings} = Environment.parse(Map.put(moved, "FERRICSTORE_CLOUD_TIER", "/old"))
    assert {:ok, _settings} = Environment.parse(%{moved | "FERRICSTORE_ARCHIVE" => "/old"})
  end

  test "the settings of tracing arrive" do
    environment = %{
      "FERRICSTORE_OTLP_ENDPOINT" => "http://collector:4318",
      "FERRICSTORE_OTLP_HEADERS" => "a=b",
      "FERRICSTORE_TRACE_RATIO" => "1"
    }

    assert {:ok, settings} = Environment.parse(environment)

    assert settings[:tracing] ===
             [endpoint: "http://collector:4318", headers: [{"a", "b"}], ratio: 1.0]
  end
end
