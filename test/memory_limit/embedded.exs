# The application of `scripts/check embedded-memory`. The kernel kills it if a scene fails.

defmodule Shop do
  alias FerricStore.Term

  def run("application-first") do
    grow()
    start()
    fill(0..299)
    read(0..299)
  end

  def run("store-first") do
    start()
    fill(0..99)
    read(0..99)
    growing = Task.async(&grow/0)
    fill(100..299)
    Task.await(growing, :infinity)
    read(0..299)
  end

  def run("stops") do
    before = anonymous_mib()

    for round <- 1..5 do
      store = start()
      fill(0..49)
      Process.put({:references, round}, {FerricStore.Store.entry(FerricStore), Process.get()})
      Supervisor.stop(store)
    end

    :erlang.garbage_collect()
    kept = anonymous_mib() - before
    if kept > 40, do: raise("five stopped stores keep #{kept} MiB")
  end

  def anonymous_mib do
    [_, kilobytes] = Regex.run(~r/RssAnon:\s+(\d+)/, File.read!("/proc/self/status"))
    div(String.to_integer(kilobytes), 1024)
  end

  defp start do
    {:ok, store} = FerricStore.start_link(data_dir: System.fetch_env!("FERRICSTORE_DATA_DIR"))
    store
  end

  # At most 50 MiB a second, which is within what the manual promises.
  defp grow do
    for number <- 1..300 do
      :persistent_term.put({Shop, number}, :binary.copy(<<number>>, 1024 * 1024))
      Process.sleep(20)
    end
  end

  # About 2.5 MB for each batch.
  defp fill(batches) do
    for batch <- batches do
      FerricStore.pipeline!(fn ->
        for n <- 1..100, do: Term.put({batch, n}, {n, :crypto.strong_rand_bytes(20_000)})
        for n <- 1..500, do: Term.hset(batch, %{n => :crypto.strong_rand_bytes(1_000)})
      end)
    end
  end

  defp read(batches) do
    for batch <- batches do
      Enum.each(1..100, fn n -> {^n, _bytes} = Term.get({batch, n}, cache: true) end)
      500 = map_size(Term.hgetall(batch))
    end
  end
end

Application.put_env(:ferricstore, :serve, false)
{:ok, _started} = Application.ensure_all_started(:ferricstore)
scene = System.fetch_env!("SCENE")
Shop.run(scene)
IO.puts("#{scene}: passed, with #{Shop.anonymous_mib()} MiB at the end")
