defmodule FerricStore.Store do
  @moduledoc """
  The process that owns an open store. It opens the store, publishes its handle under a name,
  monitors the log for failures and closes the store on shutdown.

  Commands do not pass through this process. They run in the connection or the calling process.
  """

  use GenServer
  require Logger
  alias FerricStore.{Advice, Cluster, HotCache, Native, Options, Resident, Store, Telemetry}
  alias FerricStore.Store.{Audit, DataDirectory, Messenger, Names}

  @typedoc "The name of a store, as given in the `:name` option."
  @type name :: atom() | {:global, term()} | {:via, module(), term()}

  @typedoc """
  A store's per-VM state: its cache, its test sandbox and whether it emits telemetry events.
  """
  @type parts :: %{
          cache: HotCache.t() | nil,
          clustered: boolean(),
          sandbox: FerricStore.Embedded.Sandbox.t() | nil,
          telemetry: boolean(),
          trust_stored_terms: boolean()
        }

  @typedoc """
  The state of a store. A `:paused` store refuses writes until a condition such as a full disk
  clears, and then resumes. A `:failed` store refuses them until it is reopened. Both serve reads.
  An `:incomplete` store is in the middle of a full sync, or is empty and waits for its first.
  """
  @type status ::
          :running
          | :recovering
          | :incomplete
          | :stopping
          | {:paused, reason :: String.t()}
          | {:failed, reason :: String.t()}

  # How often to look whether the log has failed, in milliseconds: async writers hear of it from nobody else.
  @watch_interval 1_000

  # How long the start of an embedded node, and then each call, waits for it to join its cluster.
  @join_timeout_ms 5_000
  @join_poll_ms 20

  @doc """
  Returns a child specification with the ID `{FerricStore.Store, name}`.

  ## Options

    * `:data_dir` (required) - the data directory, which is created if needed. Use `:memory` for a
      test store whose data is discarded when it stops
    * `:name` - an atom, `{:via, module, term}` or `{:global, term}`. Defaults to `FerricStore`.
      Calls name the store in the same way, and only on its own node
    * `:durability` - `:quorum` (default) syncs each write before acknowledging it, and `:async`
      afterwards
    * `:shards` - the number of index shards. Defaults to 0, which follows the number of threads
    * `:io` - `:auto` (default), `:uring` or `:posix`
    * `:segment_size` - the size of each log file in bytes. Defaults to 64 MiB
    * `:databases` - the number of databases. Defaults to 16. A store that has used more may not
      open with fewer
    * `:max_memory` - the memory budget for the index, log buffers and cached data, in bytes or as a
      size such as `"1gb"`, at least 16 MiB. Defaults to 0: up to 60 % of the machine's memory or
      cgroup limit. The store takes less while the application needs the memory. Data beyond the
      budget is read from disk on demand, and is never deleted
    * `:compression` - how compaction compresses values: `:lz4` (default), `:zstd` or `:none`
    * `:merge_rate` - the rate limit of compaction in bytes per second, or 0 for none. Defaults to
      128 MiB
    * `:scrub_interval` - seconds between the starts of two scrubs, which verify all files on disk,
      or 0 for none. Defaults to one day
    * `:acl_file` - an existing file from which users are loaded and to which `ACL SAVE` writes.
      Defaults to `users.acl` in the data directory
    * `:disabled_commands` - commands, or subcommands such as `config|set`, to disable for all
      callers, including this application
    * `:audit` - where to record denied and administrative commands: `:log` or a file path
    * `:cache` - options of the ETS cache (see `FerricStore.get/2`): `:max_bytes`, which defaults to
      half of the memory budget and at most 64 MiB, and `:prefixes` of keys that are always read
      through it
    * `:telemetry` - whether to emit events for this application's commands. See
      `FerricStore.Telemetry`
    * `:sandbox` - whether tests can check out private databases. See `FerricStore.Sandbox`
    * `:trust_stored_terms` - whether everyone who can write to the store is trusted. Reading a term
      then creates the atoms that it names, so it stays readable after a deploy has removed a
      struct's field or a module. Defaults to `false`, because a client could fill the atom table
    * `:scripting` - whether Lua scripts are allowed
    * `:password`, `:max_clients`, `:protected_mode`, `:port`, `:unix_socket` - settings that apply
      to clients of `FerricStore.Server` and appear in `INFO`
    * `:parameters` - settings of the server that have no option here, as a keyword list, a map or
      pairs, such as `[max_data: "1gb", eviction_policy: "allkeys-lru"]`. A name can be Redis's or
      FerricStore's, in any case, with hyphens or underscores. An unknown name or an invalid value
      fails the start. One that has no effect here, such as `tls-port`, is named in a warning
    * `:archive` - where the store is backed up continuously: a directory, `s3://bucket/prefix`,
      `gs://bucket/prefix` or `az://container/prefix`.
      The other settings of an archive, such as `archive-retention`, go into `:parameters`
    * `:cloud_tier` - keeps the least-read data only in a bucket, such as
      `[location: "s3://bucket/prefix", local_limit: "100gb"]`. `:timeout` (milliseconds) and
      `:delete_delay` (seconds) are as in the `FERRICSTORE_CLOUD_TIER_*` settings
    * `:s3` - how to reach `s3://` locations: the `FERRICSTORE_S3_*` settings as a keyword list, such
      as `[region: "eu-west-1", access_key_id: id, secret_access_key: key]`. Needs a build with
      `FERRIC_S3=1`
    * `:gcs` - the same for `gs://` and `FERRICSTORE_GCS_*`, such as `[service_account_key: json]`
    * `:azure` - the same for `az://` and `FERRICSTORE_AZURE_*`, such as
      `[account: "shop", account_key: key]`
    * `:cluster` - makes the store a node of a cluster. See `FerricStore.Cluster.Member`
    * `:clustered` - whether the store belongs to this server's `FerricStore.Cluster`
    * `:background` - whether to return before recovery finishes. The store is usable once `await/2`
      returns
    * `:on_open_error` - a function that is called with a message if opening in the background fails
  """
  @spec child_spec(keyword()) :: Supervisor.child_spec()
  def child_spec(options) do
    %{
      id: {__MODULE__, Keyword.get(Options.keyword!(options), :name, FerricStore)},
      # Supervisors report what they have started, and the options may have a password among them.
      start: {__MODULE__, :start_link, [Resident.conceal(options)]},
      type: :supervisor,
      modules: [__MODULE__],
      shutdown: Store.Supervisor.shutdown_timeout() + 5_000
    }
  end

  @doc """
  Starts and opens a store. See `child_spec/1` for the options.

  Raises `ArgumentError` if an option is unknown. A wrong value raises too, or returns
  `{:error, {:config, message}}` if it is one of the engine's. Returns `{:error, {kind, message}}` if
  the directory cannot be opened, and `{:error, {:already_started, pid}}` if a store has this name.
  No error shows a secret.
  """
  @spec start_link(keyword() | (() -> keyword())) :: Supervisor.on_start()
  def start_link(options) when is_function(options, 0), do: start_link(options.())

  def start_link(options) do
    {cluster, options} = options |> Options.keyword!() |> Keyword.pop(:cluster)

    if cluster != nil do
      Cluster.Member.start_link(cluster, options)
    else
      with {:ok, state} <- Store.Options.parse(options), do: Store.Supervisor.start_link(state)
    end
  end

  @doc false
  @spec start_owner(map()) :: GenServer.on_start()
  def start_owner(state), do: GenServer.start_link(__MODULE__, state)

  @doc """
  Returns the handle of an open store, for use with `FerricStore.Native`.

  Raises `ArgumentError` if no store of this name has been started, and `FerricStore.Error` if it is
  starting or has stopped.
  """
  @spec handle(name()) :: Native.store()
  def handle(name) do
    {handle, _owner, _parts} = entry(name)
    handle
  end

  @doc "Returns the store's owner process. No notifications arrive after it exits."
  @spec owner(name()) :: pid()
  def owner(name) do
    {_handle, owner, _parts} = entry(name)
    owner
  end

  @doc """
  Returns the owner of `handle`, to monitor before waiting for a notification. If the store has
  closed, returns a name whose monitor fires immediately.
  """
  @spec owner_of(name(), Native.store()) :: pid() | atom()
  def owner_of(name, handle) do
    case :persistent_term.get({__MODULE__, name}, nil) do
      {^handle, owner, _parts} -> owner
      _another_or_none -> :"no such store"
    end
  end

  @doc "Whether a store of this name is open."
  @spec open?(name()) :: boolean()
  def open?(name), do: :persistent_term.get({__MODULE__, name}, nil) != nil

  @doc "Same as `entry/1`, but returns `nil` if the store is not open."
  @spec entry_or_nil(name()) :: {Native.store(), pid(), parts()} | nil
  def entry_or_nil(name), do: :persistent_term.get({__MODULE__, name}, nil)

  @doc "Returns the store's handle, owner and per-VM state. Raises like `handle/1`."
  @spec entry(name()) :: {Native.store(), pid(), parts()}
  def entry(name) do
    with :unavailable <- lookup(name),
         do:
           FerricStore.Error.unwrap(FerricStore.Error.Table.error(:stopped, ": #{inspect(name)}"))
  end

  @unknown_name "no open FerricStore is called"

  @doc "Same as `entry/1`, but returns `:unavailable` for a store that is starting or has stopped."
  @spec lookup(name()) :: {Native.store(), pid(), parts()} | :unavailable
  def lookup(name) do
    :persistent_term.get({__MODULE__, name}, nil) || await_joining(name) ||
      (Names.started?(name) && :unavailable) ||
      raise ArgumentError, "#{@unknown_name} #{inspect(name)}: has it been started?"
  end

  defp await_joining(name) do
    polls = div(FerricStore.Embedded.Deadline.limit(@join_timeout_ms), @join_poll_ms)

    Enum.all?(1..polls//1, fn _ -> joining?(name) and Process.sleep(@join_poll_ms) end)
    entry_or_nil(name)
  end

  @doc "Whether this is an embedded node whose start has returned before it had joined its cluster."
  @spec joining?(name()) :: boolean()
  def joining?(name) do
    owner = :persistent_term.get({__MODULE__, name, :joining}, nil)
    owner != nil and Process.alive?(owner)
  end

  @doc "The error for a call after `lookup/1` has returned `:unavailable`."
  @spec unavailable(name()) :: {:error, String.t()}
  def unavailable(name) do
    if joining?(name),
      do: {:error, "CLUSTERDOWN This node has not joined its cluster: #{Cluster.obstacle()}"},
      else: FerricStore.Error.Table.error(:stopped)
  end

  # For a child that may be started before its store, so that a misspelled name is not an error.
  @doc false
  @spec warn_unless_started(name(), term()) :: :ok
  def warn_unless_started(name, user) do
    if open?(name) or Names.parent(name) != nil do
      :ok
    else
      Logger.warning(
        "#{inspect(user)} uses the store #{inspect(name)}, which has not been started: " <>
          "check the name, or start the store first"
      )
    end
  end

  @doc "Whether `lookup/1` has raised this error."
  @spec unknown_name?(Exception.t()) :: boolean()
  def unknown_name?(error), do: String.starts_with?(Exception.message(error), @unknown_name)

  @doc "Waits until a store that opens in the background is open. Exits if it cannot be opened."
  @spec await(name(), timeout()) :: :ok
  def await(name, timeout \\ :infinity), do: GenServer.call(process(name), :await, timeout)

  @doc false
  @spec whereis(name()) :: pid() | nil
  def whereis(name), do: Names.whereis(name, __MODULE__)

  @doc "Returns the current state of the store."
  @spec status(name()) :: status()
  def status(name), do: name |> health() |> elem(0)

  @doc "Returns the store's `status/1` and its number of known damaged keys."
  @spec health(name()) :: {status(), damaged_keys :: non_neg_integer()}
  def health(name) do
    case :persistent_term.get({__MODULE__, name, :status}, :recovering) do
      :open ->
        case figures(name) do
          nil -> {:recovering, 0}
          stats -> {engine_status(stats), stats.damaged_keys}
        end

      status ->
        {status, 0}
    end
  end

  @doc "Closes the store; its supervisor opens it again."
  @spec reopen(name(), timeout()) :: :ok
  def reopen(name, timeout) do
    GenServer.stop(process(name), {:shutdown, :reopen}, timeout)
  catch
    # It is closing, or being opened, and will know what there is to know.
    :exit, _reason -> :ok
  end

  @doc """
  Has a cluster node's store close its engine and open it again. Its handle, sessions and listeners
  stay, and their commands go to the leader meanwhile. Returns at once.
  """
  @spec reopen_engine(name()) :: :ok
  def reopen_engine(name), do: GenServer.cast(process(name), :reopen_engine)

  @doc "Sets the store's `status/1` to `:stopping`."
  @spec announce_stop(name()) :: :ok
  def announce_stop(name), do: :persistent_term.put({__MODULE__, name, :status}, :stopping)

  @doc "Undoes `announce_stop/1`, for a server that has been restarted without its store."
  @spec announce_start(name()) :: :ok
  def announce_start(name) do
    change_status(name, :stopping, :open)
    :ok
  end

  @doc "Returns the store's statistics, or `nil` if it is not open."
  @spec figures(name()) :: map() | nil
  def figures(name) do
    with {handle, _owner, _parts} <- :persistent_term.get({__MODULE__, name}, nil),
         false <- :persistent_term.get({__MODULE__, name, :status}, nil) == :recovering do
      Native.stats(handle)
    else
      _closed_or_reopening -> nil
    end
  end

  @doc "Returns the store's statistics. See `FerricStore.Native.stats/1`."
  @spec stats(name()) :: map()
  def stats(name), do: Native.stats(handle(name))

  @impl GenServer
  def init(state) do
    Names.register(state.name, __MODULE__, self())
    Resident.await_reloads()
    # So that terminate/2 runs, and closes the store, when the supervisor stops this process.
    Process.flag(:trap_exit, true)

    messenger = Messenger.of(state.name)
    start(Map.merge(state, %{handle: nil, messenger: messenger, paused: false, failed: false}))
  end

  defp start(state) do
    if state.background or joins_later?(state) do
      {:ok, %{state | background: true}, {:continue, :open}}
    else
      case open(state) do
        {:ok, state} -> {:ok, state}
        {:error, {:again, _message}} -> start(state)
        {:error, {kind, message}} -> {:stop, {kind, Advice.localize(message)}}
        {:exit, reason} -> {:stop, reason}
      end
    end
  end

  defp joins_later?(%{clustered: clustered?, name: name}) do
    later? = clustered? and Native.cluster_wait(Cluster.node(), @join_timeout_ms) != {:ok, :ok}

    if later? do
      :persistent_term.put({__MODULE__, name, :joining}, self())
      Logger.warning("the application starts without its store, which has not joined its cluster")
    end

    later?
  end

  @impl GenServer
  def handle_continue(:open, state), do: state |> open() |> after_opening(state)

  @impl GenServer
  def handle_cast(:reopen_engine, %{name: name, handle: handle} = state) do
    change_status(name, :open, :recovering)

    outcome =
      with :ok <- Native.close_engine(handle),
           :ok <- drop_reopen_requests(),
           {:ok, _handle, opener} <-
             open_engine(%{cluster: Cluster.node(), store: handle, background: true}, name) do
        send(opener, :taken)
        change_status(name, :recovering, :open)
        {:ok, state}
      end

    after_opening(outcome, state)
  end

  # A store that is stopping stays so.
  defp change_status(name, from, to) do
    key = {__MODULE__, name, :status}
    if :persistent_term.get(key, nil) == from, do: :persistent_term.put(key, to)
  end

  # The opening that follows does what these ask for.
  defp drop_reopen_requests do
    receive do
      {:"$gen_cast", :reopen_engine} -> drop_reopen_requests()
    after
      0 -> :ok
    end
  end

  defp after_opening(outcome, state) do
    case outcome do
      {:ok, state} ->
        {:noreply, state}

      {:error, {_kind, message} = reason} ->
        if state.on_open_error, do: state.on_open_error.(message)
        {:stop, {:shutdown, reason}, state}

      {:exit, reason} ->
        {:stop, reason, state}
    end
  end

  @impl GenServer
  def handle_call(:await, _from, state), do: {:reply, :ok, state}

  @impl GenServer
  def handle_info(:watch, state) do
    watch()
    Native.review_access(state.handle)

    figures = Native.stats(state.handle)
    if state.telemetry, do: Telemetry.figures(state.name, figures)
    {_handle, _owner, %{cache: cache}} = entry(state.name)
    HotCache.fit(cache, figures.max_memory)

    case engine_status(figures) do
      {:failed, _reason} when state.failed ->
        {:noreply, state}

      # The node logs why it has given up its store, and reopens it by itself.
      {:failed, _reason} when state.clustered ->
        {:noreply, state}

      {:failed, reason} ->
        Logger.critical(
          "the log of #{state.engine.data_dir} could not be synced (#{reason}): " <>
            "writes are refused and reads continue. Repair the disk, then restart. " <>
            "If files were deleted, put them back or take a backup before you stop the server"
        )

        {:noreply, %{state | failed: true}}

      status ->
        # Idle clients, and the largest when all take too much memory.
        Native.dismiss(state.handle)
        {:noreply, note_pause(status, state)}
    end
  end

  def handle_info({:EXIT, _from, reason}, state), do: {:stop, reason, state}
  def handle_info(_other, state), do: {:noreply, state}

  @impl GenServer
  def terminate(_reason, %{handle: nil}), do: :ok

  def terminate(_reason, %{handle: handle, name: name, engine: engine} = state) do
    :persistent_term.erase({__MODULE__, name, :opening})
    :persistent_term.erase({__MODULE__, name, :status})
    :persistent_term.erase({__MODULE__, name})

    case Native.close(handle) do
      :ok -> :ok
      {:error, message} -> Logger.error("closing #{engine.data_dir}: #{message}")
    end

    Messenger.flush(state.messenger)
    # A script may halt the VM next, without stopping the application.
    FerricStore.NativeLog.flush()
  end

  defp open(%{engine: engine, name: name} = state) do
    close_leftover(name)

    # A node's store has its place below the data directory.
    with :ok <-
           if(state.clustered or engine.io == :memory, do: :ok, else: look_at(engine.data_dir)),
         cluster = if(state.clustered, do: Cluster.node()),
         own = %{messenger: state.messenger, audit: state.audit != nil, cluster: cluster},
         options = engine |> Map.merge(own) |> Map.merge(state.secrets.()),
         {:ok, handle, opener} <-
           open_engine(Map.put(options, :background, state.background), name),
         :ok <- check_audit(state.audit, opener) do
      Native.own(handle)
      :persistent_term.put({__MODULE__, name}, {handle, self(), parts(state)})
      :persistent_term.put({__MODULE__, name, :status}, :open)
      :persistent_term.erase({__MODULE__, name, :joining})
      send(opener, :taken)
      watch()

      {:ok, %{state | handle: handle}}
    end
  end

  defp parts(state) do
    %{
      # Tests that share a store would share it, too.
      cache: if(state.sandbox, do: nil, else: HotCache.new(state.cache)),
      clustered: state.clustered,
      sandbox: if(state.sandbox, do: state.name),
      telemetry: state.telemetry,
      trust_stored_terms: state.trust_stored_terms
    }
  end

  # In another process, so that this one hears of it when it is to stop, and need not wait until a large store has been
  # recovered. What that process has opened it closes again, unless somebody takes it.
  defp open_engine(options, name) do
    {opening, owner} = {Native.opening(), self()}

    {opener, monitor} = spawn_monitor(fn -> open_for(owner, options, opening) end)
    :persistent_term.put({__MODULE__, name, :opening}, {opening, opener})

    receive do
      {:opened, ^opener, result} ->
        Process.demonitor(monitor, [:flush])
        with {:ok, handle} <- result, do: {:ok, handle, opener}

      {:DOWN, ^monitor, :process, ^opener, reason} ->
        {:exit, reason}

      {:EXIT, _from, reason} ->
        Native.cancel(opening)
        send(opener, :unwanted)

        receive do
          {:DOWN, ^monitor, :process, ^opener, _reason} -> {:exit, reason}
        end
    end
  end

  defp open_for(owner, options, opening) do
    if options.cluster == nil or Cluster.await(options.cluster) == :ok do
      case open_natively(options, opening) do
        # The node sets its corrupt store aside once a leader can restore it. A start does not
        # wait for that here.
        {:error, {:again, _message}} when options.background -> open_for(owner, options, opening)
        result -> hand_over(result, owner)
      end
    end
  end

  defp open_natively(%{store: handle}, opening), do: Native.open_engine(handle, opening)

  # An option of the wrong type would be reported with all others, and there may be a password among them.
  defp open_natively(options, opening) do
    Native.open(options, opening)
  rescue
    error in ErlangError ->
      {:error, {:config, "an option is of the wrong type: #{inspect(error.original)}"}}
  end

  defp hand_over({:error, _reason} = result, owner), do: send(owner, {:opened, self(), result})

  defp hand_over({:ok, handle} = result, owner) do
    monitor = Process.monitor(owner)
    send(owner, {:opened, self(), result})

    receive do
      :taken -> :ok
      :unwanted -> Native.close(handle)
      {:DOWN, ^monitor, :process, ^owner, _reason} -> Native.close(handle)
    end
  end

  # Not before the store is open: the file may be meant to be in its directory, which may be new.
  defp check_audit(sink, opener) do
    with {:error, _reason} = error <- Audit.check(sink) do
      monitor = Process.monitor(opener)
      send(opener, :unwanted)

      receive do
        {:DOWN, ^monitor, :process, ^opener, _reason} -> error
      end
    end
  end

  defp look_at(directory) do
    with {:warning, text} <- DataDirectory.look(directory), do: Logger.warning(text)
  end

  # The store of a predecessor that was killed may still be closing, and holds the directory's lock.
  defp close_leftover(name) do
    with {opening, opener} <- :persistent_term.get({__MODULE__, name, :opening}, nil) do
      monitor = Process.monitor(opener)
      Native.cancel(opening)

      receive do
        {:DOWN, ^monitor, :process, ^opener, _reason} -> :ok
      end
    end

    case :persistent_term.get({__MODULE__, name}, nil) do
      nil ->
        :ok

      {handle, _owner, _parts} ->
        :persistent_term.erase({__MODULE__, name})
        Native.close(handle)
    end

    :persistent_term.erase({__MODULE__, name, :status})
  end

  defp watch, do: Process.send_after(self(), :watch, @watch_interval)

  # One line when writing stops, and one when it goes on.
  defp note_pause({:paused, reason}, %{paused: false} = state) do
    Logger.error(
      "writes to #{state.engine.data_dir} are refused: #{reason}. Reads go on, and writes will when there is room"
    )

    %{state | paused: true}
  end

  defp note_pause(:running, %{paused: true} = state) do
    Logger.notice("writes to #{state.engine.data_dir} are accepted again")
    %{state | paused: false}
  end

  defp note_pause(_same, state), do: state

  defp engine_status(%{state: :failed, failure: failure}), do: {:failed, failure || "unknown"}

  defp engine_status(stats) do
    cond do
      {"partial", 1} in stats.migration -> :incomplete
      {"complete", 0} in stats.migration and stats.keys == 0 -> :incomplete
      stats.state == :paused -> {:paused, stats.paused}
      true -> :running
    end
  end

  # A call to a name that is not registered exits as one to a dead process does.
  defp process(name), do: whereis(name) || :"no such store"
end
