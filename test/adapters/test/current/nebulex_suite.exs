defmodule AdapterCheck.Cache do
  use Nebulex.Cache, otp_app: :adapter_check, adapter: FerricStore.NebulexAdapter

  # Nebulex's suite expects these.
  def get_and_update_fun(nil), do: {nil, 1}
  def get_and_update_fun(number), do: {number, number * 2}
  def get_and_update_bad_fun(_value), do: :other
end

defmodule AdapterCheck.NebulexSharedTest do
  use ExUnit.Case
  use Nebulex.CacheTestCase
  import Nebulex.CacheCase, only: [setup_with_dynamic_cache: 2]

  setup do: FerricStore.Sandbox.checkout()
  setup_with_dynamic_cache(AdapterCheck.Cache, __MODULE__)
end

defmodule AdapterCheck.NebulexTest do
  use ExUnit.Case
  use Nebulex.Caching, cache: AdapterCheck.Cache
  alias AdapterCheck.Cache

  setup do
    store = AdapterCheck.start_store(scripting: false)
    start_supervised!({Cache, target: [store: store]})
    %{store: store}
  end

  @decorate cacheable(key: {:user, id})
  def user(id), do: {id, System.unique_integer()}

  @decorate cache_evict(key: {:user, id})
  def forget(id), do: id

  test "an outage is an error tuple, and entries survive it", %{store: store} do
    :ok = Cache.put({:user, 1}, %{name: "Ada"}, ttl: :timer.hours(1))
    assert Cache.incr(:hits, 2, default: 5) == {:ok, 7}

    AdapterCheck.restart_store(store, fn ->
      assert {:error, %Nebulex.Error{} = error} = Cache.fetch(:hits)
      assert Exception.message(error) =~ "the store has been stopped"
      assert {:error, %Nebulex.Error{}} = Cache.put(:hits, 0)
      assert {:error, %Nebulex.Error{}} = Cache.get_all()
    end)

    assert Map.new(Cache.get_all!()) == %{{:user, 1} => %{name: "Ada"}, :hits => 7}
    assert [%{key: {:user, 1}, ttl: ttl}] = Cache.get_all!(in: [{:user, 1}], select: :entry)
    assert ttl in 1..:timer.hours(1)
  end

  test "a cached error tuple is a value, and a failed command is an error" do
    :ok = Cache.put(:result, {:error, "ERR text"})
    assert Cache.fetch(:result) == {:ok, {:error, "ERR text"}}
    assert {:error, %Nebulex.Error{reason: %FerricStore.Error{}}} = Cache.incr(:result)
  end

  test "a command that has to wait gives up after its timeout", %{store: store} do
    :ok = FerricStore.command(store, ["CLIENT", "PAUSE", 600_000, "WRITE"])
    assert {:error, %Nebulex.Error{reason: :timeout}} = Cache.put(:a, 1, timeout: 1)
    :ok = FerricStore.command(store, ["CLIENT", "UNPAUSE"])
  end

  test "decorators cache and evict" do
    first = user(1)
    assert user(1) == first
    forget(1)
    assert user(1) != first
  end

  test "statistics count, and their handler ends with the cache" do
    :ok = Cache.put(:a, 1)
    {1, nil} = {Cache.get!(:a), Cache.get!(:b)}
    assert %{hits: 1, misses: 1, writes: 1} = Cache.info!(:stats)
    stop_supervised!(Cache)
    assert :telemetry.list_handlers([:adapter_check, :cache]) == []
  end

  test "a cache without an atom as its name needs a prefix" do
    start_supervised!({Registry, keys: :unique, name: Tenants})
    name = {:via, Registry, {Tenants, 1}}
    assert {:error, reason} = start_supervised({Cache, name: name}, id: :tenant)
    assert inspect(reason) =~ "needs the :prefix option"
    assert {:ok, _pid} = start_supervised({Cache, name: name, prefix: "1:"}, id: :tenant)
  end

  test "a transaction excludes others from its keys" do
    try_lock = fn keys ->
      Task.await(Task.async(fn -> Cache.transaction(fn -> :in end, keys: keys, retries: 0) end))
    end

    assert {:ok, [{:error, %Nebulex.Error{reason: :transaction_aborted}}, {:ok, :in}]} =
             Cache.transaction(fn -> [try_lock.([:a, :b]), try_lock.([:a])] end, keys: [:b])
  end
end
