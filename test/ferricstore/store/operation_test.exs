defmodule FerricStore.Store.OperationTest do
  # The store has the default name.
  use ExUnit.Case, async: false
  import FerricStore.Test.Stores
  alias FerricStore.Cluster.Commands

  @arguments %{
    "add" => ["a@127.0.0.1"],
    "meet" => ["a@127.0.0.1"],
    "replace" => ["a@127.0.0.1"],
    "remove" => ["a@127.0.0.1"],
    "remove-group" => ["1"],
    "strict" => ["on"]
  }

  setup do
    path = Path.join(temporary_directory(), "audit")
    start_supervised!({FerricStore, data_dir: :memory, audit: path})
    %{path: path}
  end

  test "every cluster command that changes something has its events", %{path: path} do
    {:error, usage} = Commands.run([], & &1)
    names = for [_line, name] <- Regex.scan(~r/^  ([a-z-]+)/m, usage), uniq: true, do: name
    assert "transfer-leader" in names

    for name <- names -- ~w(status scrub) do
      # A single server refuses them all.
      assert {:error, _why} = Commands.run([name | Map.get(@arguments, name, [])], & &1)

      assert File.read!(path) =~
               ~r/started cluster #{name} .*\n.* failed cluster #{name} .*error=/
    end
  end

  test "the control socket names its client, and neither its token nor its code", %{path: path} do
    name = "/tmp/ferricstore-audit-test-#{System.pid()}"
    on_exit(fn -> File.rm(name) end)
    start_supervised!({FerricStore.Control, name: name, token: "secret"})

    for words <- [~w(secret cluster remove gone), ~w(secret rpc :secret), ~w(secret2 access)] do
      {:ok, socket} = :gen_tcp.connect({:local, name}, 0, [:binary, packet: 4, active: false])
      :ok = :gen_tcp.send(socket, Enum.join(words, <<0>>))
      assert {:ok, "x" <> _status} = :gen_tcp.recv(socket, 0, max_wait())
    end

    wait_until(fn -> File.read!(path) =~ ~s(denied auth "control") end)
    log = File.read!(path)
    pid = if :os.type() == {:unix, :linux}, do: System.pid(), else: 0
    assert log =~ ~r/failed cluster remove "gone" user=\S+ client=0 addr=control:#{pid} /
    assert log =~ "started control rpc user="
    refute log =~ "secret"
  end
end
