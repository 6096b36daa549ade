defmodule FerricStore.Embedded.ExpiryTest do
  # The doctests read a TTL while the clock runs, so they can only give a range. These tests read
  # the clock around each call instead, which is exact however long the call takes.
  use ExUnit.Case, async: true
  import FerricStore.Test.Stores

  setup do: [store: start_store(data_dir: :memory)]

  test "`ex:` counts seconds from the call", %{store: store} do
    for {seconds, write, query} <- [
          {1800, &FerricStore.set("key", "a", &1), ~w(PEXPIRETIME key)},
          {60, &FerricStore.set("key", "b", [get: true] ++ &1), ~w(PEXPIRETIME key)},
          {600, &FerricStore.getex("key", &1), ~w(PEXPIRETIME key)},
          {60, &FerricStore.hsetex("hash", %{"f" => 1}, &1), ~w(HPEXPIRETIME hash FIELDS 1 f)}
        ] do
      {began, _reply, ended} = between_readings(fn -> write.(ex: seconds, store: store) end)
      [expires_at] = List.wrap(FerricStore.command!(store, query))
      assert (expires_at - seconds * 1000) in began..ended
    end
  end

  test "a key's TTL is rounded to the nearest second, and a field's up", %{store: store} do
    expires_at = System.os_time(:millisecond) + 3_600_300
    :ok = FerricStore.set("key", "a", pxat: expires_at, store: store)
    FerricStore.hsetex("hash", %{"f" => 1}, pxat: expires_at, store: store)

    for {read, rounding} <- [
          {fn -> FerricStore.ttl("key", store: store) end, &round/1},
          {fn -> hd(FerricStore.httl("hash", "f", store: store)) end, &ceil/1}
        ] do
      {began, ttl, ended} = between_readings(read)
      ttl_at = &rounding.((expires_at - &1) / 1000)
      assert ttl in ttl_at.(ended)..ttl_at.(began)
    end
  end

  defp between_readings(call) do
    began = System.os_time(:millisecond)
    reply = call.()
    {began, reply, System.os_time(:millisecond)}
  end
end
