defmodule FerricStore.Store.Supervisor do
  @moduledoc """
  What an open store consists of:

      FerricStore.Store.Supervisor
      ├── FerricStore.Store.Messenger   tells processes what they have waited for
      ├── FerricStore.Store             opens and closes the store, and watches over its log
      ├── FerricStore.Store.BeforeClose releases the locks of processes that have ended
      └── FerricStore.Store.Audit       only with the option `:audit`

  They start in this order, stop in the reverse one, and end together: a store that was opened anew is another one. Whether it is, is
  up to the supervisor above.

  This process has the store's name, so a second start returns `{:error, {:already_started, pid}}`.
  """

  alias FerricStore.Embedded.{Locks, Tables}
  alias FerricStore.Store
  alias FerricStore.Store.{Audit, BeforeClose, Messenger, Names}

  @behaviour :supervisor

  # Recovery of a large log and the last sync may both take long; neither must be cut short.
  @shutdown_timeout 60_000

  # A node without a leader cannot release its locks. They then expire.
  @release_timeout_ms 4_000

  @doc "How long a store may take to stop, in milliseconds."
  @spec shutdown_timeout() :: pos_integer()
  def shutdown_timeout, do: @shutdown_timeout

  @doc "Starts the processes of a store."
  @spec start_link(map()) :: Supervisor.on_start()
  def start_link(state) do
    case Supervisor.start_link(__MODULE__, {state, self()}, name: Names.supervisor(state.name)) do
      {:error, {:shutdown, {:failed_to_start_child, _child, reason}}} -> {:error, reason}
      started -> started
    end
  end

  @impl :supervisor
  def init({%{name: name, audit: audit} = state, parent}) do
    # For a cluster node, the supervisor that matters is the application's.
    if parent != Process.whereis(FerricStore.Cluster.Member), do: Names.put_parent(name, parent)
    :ok = Tables.prepare()
    Names.await_exits([Store.whereis(name), Messenger.of(name)])

    children = [
      %{id: Messenger, start: {Messenger, :start_link, [name]}},
      %{
        id: Store,
        start: {Store, :start_owner, [state]},
        restart: :temporary,
        significant: true,
        shutdown: @shutdown_timeout
      },
      BeforeClose.child_spec({{Locks, :release_abandoned, [name]}, @release_timeout_ms})
    ]

    auditor = if audit, do: [%{id: Audit, start: {Audit, :start_link, [name, audit]}}], else: []
    flags = %{strategy: :one_for_all, intensity: 0, auto_shutdown: :any_significant}
    {:ok, {flags, children ++ auditor}}
  end
end
