defmodule FerricStore.HTTP.Listeners do
  @moduledoc "Supervises the listeners of `FerricStore.HTTP` and `FerricStore.REST`."

  use Supervisor

  alias FerricStore.{Options, Resident, Store}
  alias FerricStore.Server.Listener

  @typedoc "Builds the children for the options, or says why the port cannot be opened."
  @type children :: (map() -> {:ok, [Supervisor.child_spec()]} | {:error, String.t()})

  @types [
    store: :name,
    name: {:optional, :name},
    bind: {:list, :ip_address},
    on_error: {:optional, {:function, 1}}
  ]

  @doc "The child specification of a port that `module.start_link/1` starts."
  @spec child_spec(module(), keyword()) :: Supervisor.child_spec()
  def child_spec(module, options) do
    %{
      id: {module, Keyword.get(Options.keyword!(options), :name, module)},
      # Supervisors report what they have started, and TLS may have a passphrase.
      start: {module, :start_link, [Resident.conceal(options)]},
      type: :supervisor
    }
  end

  @doc "Starts Cowboy and the children. If that fails, `:on_error` is called with the reason."
  @spec start_link(keyword() | (() -> keyword()), keyword(), Options.schema(), children()) ::
          Supervisor.on_start()
  def start_link(options, defaults, types, children) when is_function(options, 0),
    do: start_link(options.(), defaults, types, children)

  def start_link(options, defaults, types, children) do
    options = Options.validate!(options, defaults, @types ++ types)
    if options.bind == [], do: raise(ArgumentError, "bind: must have at least one address")

    # Before the port is tried, which the first one has.
    case options.name && GenServer.whereis(options.name) do
      nil -> start(options, children)
      pid -> {:error, {:already_started, pid}}
    end
  end

  defp start(options, children) do
    Store.warn_unless_started(options.store, options.name || __MODULE__)

    with :ok <- Listener.start_library(:cowboy, "~> 2.9"),
         {:ok, children} <- children.(options) do
      Supervisor.start_link(__MODULE__, children, name: options.name)
    else
      {:error, message} ->
        if options.on_error, do: options.on_error.(message)
        {:error, {:shutdown, message}}
    end
  end

  @doc "The port of the listener that was started last."
  @spec port(Supervisor.supervisor()) :: :inet.port_number()
  def port(supervisor) do
    [{{_kind, reference}, _pid, _type, _modules} | _] = Supervisor.which_children(supervisor)
    :ranch.get_port(reference)
  end

  # Listeners depend on the children before them.
  @impl Supervisor
  def init(children), do: Supervisor.init(children, strategy: :rest_for_one)
end
