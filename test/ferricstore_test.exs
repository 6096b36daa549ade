defmodule FerricStoreTest do
  # The examples use the default store, of which there is one.
  use ExUnit.Case, async: false
  import FerricStore.Test.Stores

  setup do
    start_store(name: FerricStore, data_dir: :memory)
    :ok
  end

  doctest FerricStore
  doctest FerricStore.Error
  doctest FerricStore.Interval
  doctest FerricStore.Term

  test "each function of a family is one of FerricStore, and raises under a second name what it returns as an error" do
    for {family, function} <- [{Strings, {:get, 1}}, {Hashes, {:hget, 2}}, {Terms, {:put, 3}}] do
      assert function in Module.concat(FerricStore.Embedded, family).__info__(:functions)
      assert function in FerricStore.__info__(:functions)
    end

    FerricStore.set("text", "a")

    assert FerricStore.hget("text", "field") ==
             {:error, "WRONGTYPE Operation against a key holding the wrong kind of value"}

    error = assert_raise FerricStore.Error, fn -> FerricStore.hget!("text", "field") end
    assert error.code == "WRONGTYPE"
    assert FerricStore.get!("text") == "a"
  end
end
