defmodule FerricStore.Test.Stores do
  @moduledoc """
  Stores, servers and HTTP ports for tests: each on a free port, with data below a directory of its
  own. Also the waits, ports, seed and skips of all Elixir tests, including those in `examples`.
  """

  import ExUnit.Callbacks

  @doc "Starts ExUnit with a fixed seed, or that in `FERRIC_TEST_SEED`. ExUnit prints it."
  @spec start_ex_unit() :: :ok
  def start_ex_unit do
    seed = with "" <- System.get_env("FERRIC_TEST_SEED", ""), do: "1"

    # For the VMs that tests start. Spinning schedulers are many times slower on a busy machine.
    flags = "+sbwt none +sbwtdcpu none +sbwtdio none"
    System.put_env("ERL_FLAGS", "#{flags} #{System.get_env("ERL_FLAGS")}")

    # A wait must fail before its test does, because it can say what it has waited for.
    limits = [assert_receive_timeout: max_wait(), timeout: 5 * max_wait()]
    ExUnit.start([capture_log: true, seed: String.to_integer(seed)] ++ limits)
  end

  @doc "A directory that is removed when the test ends."
  @spec temporary_directory() :: Path.t()
  def temporary_directory do
    path =
      Path.join(
        System.tmp_dir!(),
        "ferricstore-#{System.pid()}-#{System.unique_integer([:positive])}"
      )

    File.mkdir_p!(path)
    on_exit(fn -> File.rm_rf!(path) end)
    path
  end

  @doc "Starts a store and returns its name, which no other test uses. Takes the options of `FerricStore`."
  @spec start_store(keyword()) :: atom()
  def start_store(options \\ []) do
    name = Keyword.get_lazy(options, :name, fn -> unique_name("Store") end)
    defaults = [name: name, data_dir: temporary_directory(), segment_size: 16 * 1024 * 1024]
    start_supervised!({FerricStore, Keyword.merge(defaults, options)}, id: name)
    name
  end

  @doc "Starts a server on a free port before a store; returns its name. Takes the options of `FerricStore.Server`."
  @spec start_server(atom(), keyword()) :: atom()
  def start_server(store, options \\ []) do
    name = Keyword.get_lazy(options, :name, fn -> unique_name("Server") end)
    options = Keyword.merge([store: store, name: name, port: 0], options)
    start_supervised!({FerricStore.Server, options}, id: name)
    name
  end

  @doc "Starts an HTTP port for a store and returns it."
  @spec start_http(atom(), keyword()) :: :inet.port_number()
  def start_http(store, options \\ []) do
    name = unique_name("HTTP")

    start_supervised!({FerricStore.HTTP, [store: store, name: name, port: 0] ++ options}, id: name)

    FerricStore.HTTP.port(name)
  end

  @doc "The same for the data over HTTP."
  @spec start_rest(atom(), keyword()) :: :inet.port_number()
  def start_rest(store, options \\ []) do
    name = unique_name("REST")

    start_supervised!({FerricStore.REST, [store: store, name: name, port: 0] ++ options}, id: name)

    FerricStore.REST.port(name)
  end

  @doc "How many clients are connected to a store's servers."
  @spec connected(atom()) :: non_neg_integer()
  def connected(store), do: FerricStore.Store.stats(store).connections

  @doc "How many clients of a store wait in a blocking command, or for the end of a pause."
  @spec blocked(atom()) :: non_neg_integer()
  def blocked(store) do
    info = FerricStore.command(store, ["INFO", "clients"])
    [_all, number] = Regex.run(~r/^blocked_clients:(\d+)/m, info)
    String.to_integer(number)
  end

  @doc "The bound of every wait, in milliseconds. It only detects a hang."
  @spec max_wait() :: pos_integer()
  def max_wait, do: 120_000

  @doc "Returns the first truthy result of the function `condition`, or fails with its source."
  defmacro wait_until(condition) do
    what = "#{Macro.to_string(condition)} (#{Path.basename(__CALLER__.file)}:#{__CALLER__.line})"
    quote do: unquote(__MODULE__).poll(unquote(what), unquote(condition))
  end

  @doc false
  def poll(what, condition, began \\ System.monotonic_time(:millisecond)) do
    cond do
      result = condition.() ->
        result

      System.monotonic_time(:millisecond) - began > max_wait() ->
        ExUnit.Assertions.flunk("waited #{div(max_wait(), 1000)} s for #{what}")

      true ->
        Process.sleep(5)
        poll(what, condition, began)
    end
  end

  @doc "`Task.await/2` with the bound of every wait."
  @spec await(Task.t()) :: term()
  def await(task), do: Task.await(task, max_wait())

  @doc "`Task.await_many/2` with the bound of every wait."
  @spec await_many([Task.t()]) :: [term()]
  def await_many(tasks), do: Task.await_many(tasks, max_wait())

  @doc """
  Reserves a port for a server that cannot use port 0, in the same way as `free_port` in
  `test/support/__init__.py`, which explains it.
  """
  @spec free_port() :: :inet.port_number()
  def free_port do
    # Not from the test's seed, which concurrent runs share.
    {offset, _state} = :rand.uniform_s(9_999, :rand.seed_s(:exsss))
    port = 10_000 + offset

    case :gen_tcp.listen(port, ip: {127, 0, 0, 1}, active: false, reuseaddr: false) do
      {:ok, listener} ->
        :ok = :inet.setopts(listener, reuseaddr: true)
        {:ok, client} = :gen_tcp.connect({127, 0, 0, 1}, port, [active: false], max_wait())
        {:ok, accepted} = :gen_tcp.accept(listener, max_wait())
        Enum.each([accepted, client, listener], &:gen_tcp.close/1)
        port

      {:error, :eaddrinuse} ->
        free_port()
    end
  end

  @doc "Incompressible bytes from the test's seed, much faster than `:rand.bytes/1` makes them."
  @spec random_bytes(non_neg_integer()) :: binary()
  def random_bytes(size),
    do:
      :crypto.crypto_one_time(
        :aes_128_ctr,
        :rand.bytes(16),
        <<0::128>>,
        <<0::size(size)-unit(8)>>,
        true
      )

  @doc "For `@tag skip:`. Reports the skip to `scripts/test`, and returns its reason."
  @spec report_skip(String.t(), String.t()) :: String.t()
  def report_skip(id, reason) do
    IO.puts(:stderr, "skipped #{id}: #{reason}")
    file = System.get_env("FERRIC_TEST_SKIPS", "")
    if file != "", do: File.write!(file, "#{id}\t#{reason}\n", [:append])
    reason
  end

  @doc "For `@tag skip:` on a test that listens on `::1`."
  @spec without_ipv6() :: String.t() | false
  def without_ipv6 do
    case :gen_tcp.listen(0, ip: {0, 0, 0, 0, 0, 0, 0, 1}) do
      {:ok, socket} ->
        :gen_tcp.close(socket)
        false

      {:error, _reason} ->
        report_skip("elixir/ipv6", "this machine has no IPv6 loopback address")
    end
  end

  @doc "For `@tag skip:` on a test that opens thousands of connections."
  @spec without_descriptors() :: String.t() | false
  def without_descriptors do
    List.flatten(:erlang.system_info(:check_io))[:max_fds] < 8192 and
      report_skip("elixir/descriptors", "`ulimit -n` is below 8192")
  end

  defp unique_name(kind),
    do: Module.concat([__MODULE__, "#{kind}#{System.unique_integer([:positive])}"])
end
