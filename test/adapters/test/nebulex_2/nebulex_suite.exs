defmodule AdapterCheck.Cache do
  use Nebulex.Cache, otp_app: :adapter_check, adapter: FerricStore.NebulexAdapter

  # Nebulex's suite expects these.
  def get_and_update_fun(nil), do: {nil, 1}
  def get_and_update_fun(number), do: {number, number * 2}
  def get_and_update_bad_fun(_value), do: :other
end

defmodule AdapterCheck.NebulexSharedTest do
  use ExUnit.Case
  use Nebulex.CacheTest
  import Nebulex.CacheCase, only: [setup_with_dynamic_cache: 2]

  setup do: FerricStore.Sandbox.checkout()
  setup_with_dynamic_cache(AdapterCheck.Cache, __MODULE__)
end

defmodule AdapterCheck.NebulexTest do
  use ExUnit.Case
  use Nebulex.Caching
  alias AdapterCheck.Cache

  @hour :timer.hours(1)

  setup do
    store = AdapterCheck.start_store(scripting: false)
    start_supervised!({Cache, target: [store: store], stats: true})
    %{store: store}
  end

  @decorate cacheable(cache: Cache, key: {:user, id})
  def user(id), do: {id, System.unique_integer()}

  @decorate cache_evict(cache: Cache, keys: [{:user, id}])
  def forget(id), do: id

  test "dump and load keep the unexpired entries" do
    path = Path.join(System.tmp_dir!(), "ferricstore-dump-#{System.pid()}")
    on_exit(fn -> File.rm(path) end)
    lasting = Map.new(1..100, &{{:n, &1}, &1})
    :ok = Cache.put_all(lasting)
    :ok = Cache.put(:expiring, "kept", ttl: @hour)
    :ok = Cache.put(:expired, "gone", ttl: 0)

    assert Cache.dump(path) == :ok
    assert Cache.delete_all() == 101
    assert Cache.load(path) == :ok
    assert Map.new(Cache.all(nil, return: {:key, :value})) == Map.put(lasting, :expiring, "kept")
  end

  test "entries survive a restart with their TTL", %{store: store} do
    :ok = Cache.put(:a, 1, ttl: @hour)
    AdapterCheck.restart_store(store)
    assert [%Nebulex.Entry{key: :a, value: 1} = entry] = Cache.all(nil, return: :entry)
    assert Nebulex.Entry.ttl(entry) in 1..@hour
  end

  test "replace keeps the TTL unless it is given one" do
    :ok = Cache.put(:a, 1, ttl: @hour)
    assert Cache.replace(:a, 2)
    assert Cache.ttl(:a) in 1..@hour
    assert Cache.replace(:a, 3, ttl: :infinity)
    assert Cache.ttl(:a) == :infinity
  end

  test "put_all skips nil, and queries select keys" do
    :ok = Cache.put_all(a: 1, b: nil, c: 3)
    assert Enum.sort(Cache.all(:unexpired)) == [:a, :c]
    assert Cache.delete_all(:expired) == 0
    assert Cache.delete_all({:in, [:a, :b]}) == 1
    assert_raise Nebulex.QueryError, fn -> Cache.all([{:_, [], [true]}]) end
  end

  test "decorators cache and evict" do
    first = user(1)
    assert user(1) == first
    forget(1)
    assert user(1) != first
  end

  test "commands emit Nebulex's events and are counted" do
    event = [:adapter_check, :cache, :command, :stop]
    AdapterCheck.forward_events([event])
    :ok = Cache.put(:a, 1)
    {1, nil} = {Cache.get(:a), Cache.get(:b)}
    assert_received {^event, %{duration: _}, %{function_name: :get, args: [:a, _], result: 1}}
    assert %{hits: 1, misses: 1, writes: 1} = Cache.stats().measurements
  end
end
