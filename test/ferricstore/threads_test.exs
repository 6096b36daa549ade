defmodule FerricStore.ThreadsTest do
  use ExUnit.Case, async: false

  test "a store reads the number of threads itself, as it must if the application has not started" do
    before = Application.get_env(:ferricstore, :threads, 0)
    on_exit(fn -> Application.put_env(:ferricstore, :threads, before) end)
    Application.put_env(:ferricstore, :threads, :many)

    assert {:error, {:config, "threads: must be" <> _}} =
             FerricStore.Store.Options.parse(data_dir: :memory)
  end
end
