defmodule FerricStore.Store.DataDirectoryTest do
  use ExUnit.Case, async: true
  import FerricStore.Test.Stores
  alias FerricStore.Error.Table
  alias FerricStore.Store.DataDirectory

  defp directory(names) do
    directory = temporary_directory()

    for name <- names do
      path = Path.join(directory, name)
      File.mkdir_p!(Path.dirname(path))
      File.write!(path, "")
    end

    directory
  end

  test "a permission error gives the chown that helps" do
    directory = directory(["file"])
    %{uid: user, gid: group} = File.stat!(Path.join(directory, "file"))
    denied = "MEMBER: Permission denied (os error 13)"

    assert DataDirectory.with_remedy(denied, directory) =~
             "as root: chown -R #{user}:#{group} "

    assert DataDirectory.with_remedy(denied, "/no/Ada's") =~
             "mkdir -p '/no/Ada'\\''s' && chown -R #{user}:#{group} '/no/Ada'\\''s'"
  end

  test "errors that chown does not cure do not suggest it" do
    {:error, port} = Table.error(:listen_failed, "0.0.0.0:81: Permission denied (os error 13)")
    assert DataDirectory.with_remedy(port, "/data") == port

    read_only = DataDirectory.with_remedy("Read-only file system (os error 30)", "/data")
    assert read_only =~ "FERRICSTORE_DATA_DIR"
    refute read_only =~ "chown"
  end

  test "a new directory, an empty one, a store and what belongs to a server are as they should be" do
    assert DataDirectory.look("/no/such/directory") == :ok

    for names <- [
          [],
          ["STORE", "other"],
          ["segment-000000000000", "other"],
          ["users.acl", "settings.conf", "LOCK", ".keep"],
          ["lost+found/x"]
        ] do
      assert DataDirectory.look(directory(names)) == :ok, inspect(names)
    end
  end

  test "a store that lies one level down, and nothing else, is a backup that was copied in the wrong way" do
    directory = directory(["today/STORE", "today/segment-000000000000", "lost+found/x"])
    assert {:error, {:config, text}} = DataDirectory.look(directory)
    assert text =~ "only the store #{directory}/today"
  end

  test "neither a server nor a node starts empty above the stores of groups" do
    groups = directory(["group-0/STORE", "group-8192/STORE"])

    for look <- [&DataDirectory.look/1, &DataDirectory.look_as_node/1] do
      assert {:error, {:config, text}} = look.(groups)
      assert text =~ "several groups: group-0, group-8192"
      assert {:error, {:config, _text}} = look.(directory(["group-0/STORE"]))
    end

    assert DataDirectory.look_as_node(directory(["store/STORE"])) == :ok
  end

  test "a single server opens neither a node's directory nor its store" do
    node = directory(["MEMBER", "store/STORE", "other"])

    for path <- [node, Path.join(node, "store"), Path.join(node, "store-2")] do
      assert {:error, {:config, text}} = DataDirectory.look(path)
      assert text =~ "belongs to a cluster node"
    end

    assert DataDirectory.look(Path.join(directory(["store/STORE"]), "store")) == :ok
  end

  test "a new store beside other files is made with a warning" do
    assert {:warning, text} = DataDirectory.look(directory(for n <- 1..7, do: "file#{n}"))
    assert text =~ "other files: file1, file2, file3, file4, file5 and 2 more"
    assert {:warning, text} = DataDirectory.look(directory(["a/STORE", "b/STORE", "c"]))
    assert text =~ "ignoring the stores one level down: a, b"
  end

  test "a server is not started on the directory above a backup, and on its files it is" do
    store = start_store()
    :ok = FerricStore.set("a", "1", store: store)
    data = temporary_directory()
    backup = Path.join(data, "today")
    assert FerricStore.command(store, ["FERRICSTORE.BACKUP", backup]) == :ok

    assert {:error, {{:config, text}, _child}} =
             start_supervised({FerricStore.Store, data_dir: data, name: :refused_directory})

    assert text =~ backup
    restored = temporary_directory()
    File.cp_r!(backup, restored)
    assert FerricStore.get("a", store: start_store(data_dir: restored)) == "1"
  end

  test "a store may be above one that is open" do
    data = temporary_directory()
    start_store(data_dir: Path.join(data, "cache"))
    assert FerricStore.dbsize(store: start_store(data_dir: data)) == 0
  end
end
