defmodule FerricStore.Test.ClusterNodes do
  @moduledoc """
  Three VMs that embed one clustered store. Test modules exist only in the VM that runs them, so
  what the nodes are to execute is a function of this module, or code that `run/3` evaluates.
  """

  import FerricStore.Test.Stores, only: [free_port: 0, max_wait: 0, wait_until: 1]
  alias FerricStore.Test.FunctionTable

  # With the default, a leader that is descheduled for a second is replaced in the middle of a test.
  @election_ms 5_000
  @secret "a secret for these tests only"

  @doc "Starts the nodes, which are linked to the caller, and waits until one leads."
  @spec start(Path.t()) :: [pid()]
  def start(directory) do
    names = for name <- ~w(a b c), do: "#{name}@127.0.0.1"
    all = for name <- names, do: "#{name}:#{free_port()}"

    nodes = for name <- names, do: start_node(directory, name, all)
    for node <- nodes, do: call(node, FerricStore.Store, :await, [FerricStore])
    roles(nodes)
    nodes
  end

  @doc "Starts one node with this list of nodes, and does not wait for its store."
  @spec start_node(Path.t(), String.t(), [String.t()], keyword()) :: pid()
  def start_node(directory, name, all, more \\ []) do
    node = start_vm()
    {store, more} = Keyword.split(more, [:shards])

    cluster =
      Keyword.merge([name: name, nodes: all, secret: @secret, election_ms: @election_ms], more)

    options = [data_dir: Path.join(directory, name), max_memory: "64mb", background: true]
    call(node, __MODULE__, :open, [[cluster: cluster] ++ store ++ options])
    node
  end

  @doc "Starts the node that is listed as `name:port`, but never opens its store."
  @spec start_without_store(Path.t(), String.t()) :: pid()
  def start_without_store(directory, listed) do
    [name, port] = String.split(listed, ":")
    address = "127.0.0.1:#{port}"
    options = [name: name, nodes: [{name, address}], listen: address, clients: ""]
    options = options ++ [secret: @secret, election_ms: @election_ms]
    node = start_vm()

    code = """
    {:ok, _} = Application.ensure_all_started(:ferricstore)
    {:ok, cluster} = FerricStore.Cluster.start_link(options)
    Process.unlink(cluster)
    """

    run(node, code, options: [data_dir: Path.join(directory, name)] ++ options)
    node
  end

  @doc "Halts the node's VM. Unlike `:peer.stop/1`, it returns only when that can write no more."
  @spec stop_node(pid()) :: :ok
  def stop_node(node) do
    process = call(node, System, :pid, [])
    :peer.stop(node)
    await_exit(process)
  end

  defp start_vm do
    options = %{
      connection: :standard_io,
      args: [~c"-pa" | :code.get_path()],
      wait_boot: max_wait()
    }

    {:ok, node, _} = :peer.start_link(options)
    process = call(node, System, :pid, [])
    # The VM outlives the test for a moment, and could write while its directory is being removed.
    ExUnit.Callbacks.on_exit(fn -> await_exit(process) end)
    node
  end

  defp await_exit(process) do
    wait_until(fn -> not running?(process) end)
    :ok
  end

  defp running?(process),
    do: match?({_output, 0}, System.shell("kill -0 #{process}", stderr_to_stdout: true))

  @doc false
  @spec open(keyword()) :: true
  def open(options) do
    {:ok, _} = Application.ensure_all_started(:ferricstore)
    Logger.configure(level: :error)
    flags = [strategy: :one_for_one, max_restarts: 0, name: __MODULE__]
    {:ok, supervisor} = Supervisor.start_link([{FerricStore, options}], flags)
    Process.unlink(supervisor)
  end

  @doc """
  Kills or pauses the node's child of its supervisor, and returns the result of starting it again.
  The calling process keeps a session of the old store, as an application's processes do.
  """
  @spec restart(:kill | :pause) :: term()
  def restart(how) do
    id = {FerricStore.Store, FerricStore}
    {:ok, spec} = :supervisor.get_childspec(__MODULE__, id)
    "PONG" = FerricStore.command(["PING"])
    :ok = Supervisor.terminate_child(__MODULE__, id)

    if how == :kill do
      {module, function, arguments} = spec.start
      {:ok, node} = apply(module, function, arguments)
      :ok = FerricStore.Store.await(FerricStore)
      "PONG" = FerricStore.command(["PING"])
      Process.unlink(node)
      monitor = Process.monitor(node)
      Process.exit(node, :kill)
      receive do: ({:DOWN, ^monitor, :process, ^node, :killed} -> :ok)
    end

    with {:ok, _node} <- Supervisor.restart_child(__MODULE__, id),
         do: FerricStore.Store.await(FerricStore)
  end

  @doc "Waits until one of these nodes leads and the others follow. The leader comes first."
  @spec roles([pid()]) :: [pid()]
  def roles(nodes) do
    wait_until(fn ->
      by_role = Enum.group_by(nodes, &call(&1, FerricStore.Cluster, :standing, []))
      if Map.keys(by_role) == [:follower, :leader], do: by_role.leader ++ by_role.follower
    end)
  end

  @doc "Evaluates code on a node."
  @spec run(pid(), String.t(), keyword()) :: term()
  def run(node, code, binding \\ []),
    do: node |> call(Code, :eval_string, [code, binding]) |> elem(0)

  @doc "Returns the outcome and the output of `ferricstore cluster` on a node."
  @spec cluster(pid(), [String.t()]) :: {FerricStore.Cluster.outcome(), String.t()}
  def cluster(node, arguments) do
    code = """
    {:ok, output} = StringIO.open("")
    outcome = FerricStore.Cluster.Commands.run(arguments, &IO.write(output, &1))
    {outcome, StringIO.flush(output)}
    """

    run(node, code, arguments: arguments)
  end

  @doc "Calls a function on a node, in a new process."
  @spec call(pid(), module(), atom(), [term()]) :: term()
  def call(node, module, function, arguments),
    do: :peer.call(node, module, function, arguments, max_wait())

  @doc "Sends a signal to the VM with this process ID."
  @spec signal(String.t(), String.t()) :: :ok
  def signal(os_pid, name) do
    [] = :os.cmd(~c"kill -#{name} #{os_pid}")
    :ok
  end

  @doc """
  Calls each function of the table, and returns its result and the keys that exist afterwards.
  Each call's keys are written by one transaction, which is faster, unless `atomic?` is false.
  """
  @spec call_every_function(boolean()) :: %{term() => {term(), [binary()]}}
  def call_every_function(atomic? \\ true) do
    for {row, {kind, arguments}} <- FunctionTable.rows(),
        name = with({name, _arity} <- row, do: name),
        name not in [:start_link, :child_spec],
        into: %{} do
      scripts = if kind in [:script, :script_read], do: FunctionTable.scripts(), else: []
      setup = [["FLUSHALL"] | FunctionTable.fixture(arguments)]
      true = is_list(FerricStore.pipeline(setup, atomic: atomic?))
      FerricStore.pipeline(scripts)
      result = apply(FerricStore, name, arguments)
      FerricStore.unsubscribe()
      {row, {comparable(kind, result), Enum.sort(FerricStore.keys("*"))}}
    end
  end

  defp comparable(_kind, {:error, message}), do: {:error, message}
  defp comparable(:varies, _result), do: :varies

  defp comparable(_kind, stream) when is_function(stream, 2) do
    Enum.sort(stream)
  rescue
    error in FerricStore.Error -> {:error, error.message}
  end

  defp comparable(_kind, result), do: result
end
