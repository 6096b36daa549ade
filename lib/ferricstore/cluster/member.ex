defmodule FerricStore.Cluster.Member do
  @moduledoc """
  Runs an embedded store as a node of a cluster, given the store option `:cluster`:

      {FerricStore,
       data_dir: "/var/lib/shop",
       cluster: [
         name: "shop@10.0.0.1",
         nodes: ["shop@10.0.0.1:6381", "shop@10.0.0.2:6381", "shop@10.0.0.3:6381"],
         secret: System.fetch_env!("STORE_SECRET")
       ]}

  Every `FerricStore` function then works on every node. The options are:

    * `:name` (required) - this node's name, `"name@host"`
    * `:nodes` (required) - all nodes, each as `"name@host:port"`, where they reach each other
    * `:secret` (required) - a random string that all nodes share. It authenticates their TLS
      connections, and gives full access to the data
    * `:previous_secret` - the secret that is being replaced. To rotate it, deploy both to every
      node, one node at a time, and then deploy again without this option
    * `:listen` - the address to listen on, `"host:port"`. Defaults to this node's in `:nodes`
    * `:clients` - where Redis clients reach this node, if it runs `FerricStore.Server`
    * `:election_ms` - the election timeout. Defaults to 1,000
    * `:read_index` - whether the leader has a majority confirm each read. Defaults to `false`
    * `:bootstrap` - whether nodes that are all empty form a new cluster by themselves, and not only
      on `FerricStore.Cluster.bootstrap/1`. Defaults to `true`. Turn it off with several groups
    * `:reminder_dir` - a directory outside the data's volume, where a node of one of several groups
      notes its group, so that it notices when its data is missing

  The nodes need no Erlang distribution. A new cluster starts once all of its nodes are running.
  `start_link` waits five seconds for that, and then returns while the node keeps trying. Until it
  has joined, calls return an error that says why, and `FerricStore.Store.await/2` waits. A VM can run
  one node, and its store has the default name. When it is stopped, it transfers its leadership first.
  """

  use Supervisor
  alias FerricStore.{Cluster, Options, Resident, Store}
  alias FerricStore.Store.Names

  @defaults [clients: "", election_ms: 1_000, read_index: false, bootstrap: true]

  @leave_timeout_ms 15_000

  @types [
    name: :string,
    nodes: {:list, :string},
    secret: {:secret, :string},
    previous_secret: {:secret, {:optional, :string}},
    listen: {:optional, {:either, [:string, {:list, :string}]}},
    clients: {:optional, :string},
    election_ms: {:optional, {:time, :millisecond, 100..60_000}},
    read_index: {:one_of, [true, false, nil]},
    bootstrap: {:one_of, [true, false, nil]},
    reminder_dir: {:optional, :path}
  ]

  @doc "Starts the node and its store. Raises `ArgumentError` if an option is invalid."
  @spec start_link(keyword(), keyword()) :: Supervisor.on_start()
  def start_link(cluster, store) do
    check!(
      Keyword.get(store, :name, FerricStore) == FerricStore,
      "needs the default store name; with `use FerricStore`, add `name: FerricStore` there"
    )

    check!(store[:data_dir] not in [nil, :memory], "needs a :data_dir on disk")
    node = node_options(cluster)

    # The store's options are checked first, because a node creates files and joins its cluster.
    with {:ok, _state} <- Store.Options.parse(store),
         :ok <- check_unused() do
      node = [data_dir: to_string(store[:data_dir])] ++ node
      node = node ++ Keyword.take(store, [:durability, :shards])
      node = node ++ Store.CloudTier.cluster_options(store)
      store = Keyword.put(store, :clustered, true)
      # Supervisors report their arguments, which include secrets.
      arguments = {Resident.conceal(node), Resident.conceal(store), self()}

      with {:error, {:shutdown, {:failed_to_start_child, _child, reason}}} <-
             Supervisor.start_link(__MODULE__, arguments, name: __MODULE__),
           do: {:error, reason}
    end
  end

  # A store that an earlier node has started is about to end, because that node was killed.
  defp check_unused do
    store =
      with pid when pid != nil <- GenServer.whereis(Names.supervisor(FerricStore)),
           {:dictionary, entries} <- Process.info(pid, :dictionary),
           do: if(List.first(entries[:"$ancestors"] || []) != __MODULE__, do: pid)

    case Process.whereis(__MODULE__) || store do
      nil -> :ok
      pid -> {:error, {:already_started, pid}}
    end
  end

  @impl Supervisor
  def init({node, store, parent}) do
    Names.put_parent(FerricStore, parent)
    leftovers = [Names.supervisor(FerricStore), Cluster.Supervisor, Cluster]
    Names.await_exits(Enum.map(leftovers, &GenServer.whereis/1))

    children = [
      {Cluster, node.()},
      {Cluster.Supervisor, []},
      {Store, store.()},
      {Store.BeforeClose, {{__MODULE__, :leave, []}, @leave_timeout_ms}}
    ]

    Supervisor.init(children, strategy: :rest_for_one)
  end

  @doc false
  @spec leave() :: boolean()
  def leave, do: Store.open?(FerricStore) and Cluster.hand_over()

  defp node_options(options) do
    check!(Keyword.keyword?(options), "must be a keyword list")

    %{cluster: options} = Options.validate!([cluster: options], [], cluster: {:nested, @types})
    options = Keyword.merge(@defaults, Enum.reject(options, &is_nil(elem(&1, 1))))

    for name <- [:name, :secret],
        do: check!(options[name] != "", "needs a #{name}: that is not empty")

    nodes = Enum.map(options[:nodes], &parse_node/1)
    own = List.keyfind(nodes, options[:name], 0)
    check!(own != nil, "needs its name #{options[:name]} among the nodes")
    Keyword.merge(options, nodes: nodes, listen: options[:listen] || elem(own, 1))
  end

  defp parse_node(node) do
    case Regex.run(~r/^([^@]+@(.+)):(\d+)$/, node) do
      [_all, name, host, port] -> {name, "#{host}:#{port}"}
      _other -> invalid!("needs each node as \"name@host:port\", got: #{inspect(node)}")
    end
  end

  defp check!(true, _problem), do: :ok
  defp check!(false, problem), do: invalid!(problem)

  @spec invalid!(String.t()) :: no_return()
  defp invalid!(problem), do: raise(ArgumentError, "cluster: #{problem}")
end
