defmodule FerricStore.Store.AuditTest do
  use ExUnit.Case, async: true
  import FerricStore.Test.Stores
  alias FerricStore.Store
  alias FerricStore.Test.HTTP

  test "what administrators do is written to a file, without passwords" do
    path = Path.join(temporary_directory(), "audit")
    store = start_store(audit: path)
    assert FerricStore.command(store, ["CONFIG", "SET", "requirepass", "secret"]) == :ok
    assert FerricStore.command(store, ["SET", "a", "1"]) == :ok
    # The rest is written when the store is closed.
    stop_supervised!(store)
    assert [line, ""] = path |> File.read!() |> String.split("\n")

    assert line =~
             ~r/\A\d{4}-\d\d-\d\dT\S+Z ran config set "requirepass" \(redacted\) user="default" /
  end

  test "events are written at a stop that comes before the store has answered the auditor" do
    path = Path.join(temporary_directory(), "audit")
    store = __MODULE__.Brief
    supervisor = start_supervised!({FerricStore, name: store, data_dir: :memory, audit: path})
    :ok = Supervisor.terminate_child(supervisor, Store.Audit)
    :ok = :sys.suspend(Store.owner(store), max_wait())
    {:ok, _auditor} = Supervisor.restart_child(supervisor, Store.Audit)
    :ok = FerricStore.command(store, ~w(CONFIG SET timeout 77))
    stop_supervised!({Store, store})
    assert File.read!(path) =~ ~s(ran config set "timeout")
  end

  test "the first part of a wrong bearer value is not logged as a user's name" do
    path = Path.join(temporary_directory(), "audit")
    store = start_store(audit: path, password: "hunter:2")
    port = start_rest(store)
    assert {401, _, _} = HTTP.request(port, :post, "/ping", "", HTTP.bearer("hunter:2"))
    assert [%{"username" => "(unknown)"}] = FerricStore.command(store, ~w(ACL LOG))
    wait_until(fn -> File.read!(path) =~ ~S|denied auth "AUTH" user="(unknown)"| end)
  end

  test "a new file is private, also after a rotation, and an existing one keeps its mode" do
    path = Path.join(temporary_directory(), "audit")
    store = start_store(audit: path)

    for {prepare, mode} <- [
          {&File.stat!/1, 0o600},
          {&File.chmod!(&1, 0o644), 0o644},
          {&File.rm!/1, 0o600}
        ] do
      prepare.(path)
      :ok = Store.Audit.record(store, "event")
      assert Bitwise.band(File.stat!(path).mode, 0o777) == mode
    end
  end

  test "a store that opens in the background is audited" do
    path = Path.join(temporary_directory(), "audit")
    store = start_store(audit: path, background: true)
    :ok = Store.await(store)
    :ok = FerricStore.command(store, ~w(CONFIG SET timeout 77))
    wait_until(fn -> File.read!(path) =~ ~s(ran config set "timeout") end)
  end

  test "events go to the server's log while the file cannot be written, and the gap is marked" do
    Logger.put_module_level(Store.Audit, :error)
    on_exit(fn -> Logger.delete_module_level(Store.Audit) end)
    path = Path.join(temporary_directory(), "audit")
    store = start_store(audit: path)
    File.rm!(path)
    File.mkdir!(path)

    assert ExUnit.CaptureLog.capture_log(fn ->
             :ok = FerricStore.command(store, ["FLUSHALL"])
             Store.Audit.record(store, "during")
           end) =~ "illegal operation on a directory; audit: ran flushall"

    File.rmdir!(path)
    Store.Audit.record(store, "afterwards")
    assert File.read!(path) =~ ~r/\A\S+ diverted events count=2\n\S+ afterwards\n\z/
  end

  test "a store does not open when its audit file cannot be written" do
    Process.flag(:trap_exit, true)
    directory = temporary_directory()
    options = [name: __MODULE__.Unwritten, data_dir: Path.join(directory, "data")]
    path = Path.join(directory, "missing/audit")

    assert {:error, {:config, message}} = FerricStore.start_link([audit: path] ++ options)
    assert message == "the audit file #{path} cannot be written: no such file or directory"
    # In the data directory, which does not exist before, it can.
    assert {:ok, store} =
             FerricStore.start_link([audit: Path.join(options[:data_dir], "audit")] ++ options)

    GenServer.stop(store)
  end

  test "commands that are disabled do not exist, for the application either" do
    store = start_store(disabled_commands: ["flushall", "config|set"])

    assert {:error, "ERR unknown command 'FLUSHALL'" <> _} =
             FerricStore.command(store, ["FLUSHALL"])

    assert {:error, "ERR unknown subcommand 'SET'. Try CONFIG HELP."} =
             FerricStore.command(store, ["CONFIG", "SET", "maxclients", "5"])

    assert FerricStore.command(store, ["FLUSHDB"]) == :ok
  end

  test "a store does not open when a command to be disabled is unknown" do
    Process.flag(:trap_exit, true)
    options = [name: __MODULE__, data_dir: temporary_directory(), disabled_commands: ["flushal"]]
    assert {:error, {:config, message}} = FerricStore.start_link(options)
    assert message == ~s(cannot disable "flushal": there is no such command)
  end
end
