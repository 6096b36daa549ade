defmodule FerricStore.ExportTest do
  use ExUnit.Case, async: true

  @moduletag :tmp_dir

  test "a file is written only if the target holds everything, or the rest is left out",
       context do
    start_supervised!({FerricStore, name: __MODULE__, data_dir: :memory})
    {options, path} = {[store: __MODULE__], Path.join(context.tmp_dir, "dump.rdb")}
    :ok = FerricStore.set("text", "exported", options)
    FerricStore.command!(["BF.ADD", "filter", "a"], options)

    assert {:error, "UNSUPPORTED redis7.4 cannot hold Bloom filters" <> _} =
             FerricStore.export(path, :redis7_4, options)

    assert File.ls!(context.tmp_dir) == []

    assert {:ok, %{keys: 1, libraries: 0, left_out: [~s[Bloom filters (1 key: db 0 "filter")]]}} =
             FerricStore.export(path, :redis7, [skip_unsupported: true] ++ options)

    assert "REDIS0010" <> contents = File.read!(path)
    assert contents =~ "exported"

    assert {:ok, %{keys: 2, left_out: []}} =
             FerricStore.export(path, :redis8, [modules: true] ++ options)

    assert {:error, "ERR the target must be" <> _} = FerricStore.export(path, :other, options)
  end
end
