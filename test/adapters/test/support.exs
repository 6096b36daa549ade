defmodule AdapterCheck do
  @moduledoc "What the sets of tests share."

  @doc "Starts ExUnit, the libraries and a sandboxed default store."
  def start(options \\ []) do
    {:ok, _apps} = Application.ensure_all_started(:adapter_check)
    {:ok, _store} = FerricStore.start_link(data_dir: :memory, sandbox: true, durability: :async)

    for {app, _description, version} <- Enum.sort(Application.started_applications()),
        app in [:elixir, :hammer, :nebulex, :phoenix_pubsub, :plug, :telemetry],
        do: IO.puts("#{app} #{version}")

    ExUnit.start([capture_log: true, assert_receive_timeout: 20_000, timeout: 300_000] ++ options)
  end

  @doc "Loads files from a library's source."
  def require_files(app, pattern) do
    [_ | _] = files = Mix.Project.deps_paths()[app] |> Path.join(pattern) |> Path.wildcard()
    Enum.each(files, &Code.require_file/1)
  end

  @doc "Starts a durable store for the current test, and returns its name."
  def start_store(options \\ []) do
    id = System.unique_integer([:positive])
    name = :"store_#{id}"
    directory = Path.join(System.tmp_dir!(), "ferricstore-adapters-#{System.pid()}-#{id}")
    ExUnit.Callbacks.on_exit(fn -> File.rm_rf!(directory) end)
    defaults = [name: name, data_dir: directory, segment_size: 16 * 1024 * 1024]
    options = Keyword.merge(defaults, options)
    child = Supervisor.child_spec({FerricStore, options}, id: options[:name])
    ExUnit.Callbacks.start_supervised!(child)
    Process.put({__MODULE__, options[:name]}, child)
    options[:name]
  end

  @doc "Stops a store, calls `fun`, and opens the store again."
  def restart_store(name, fun \\ fn -> :ok end) do
    ExUnit.Callbacks.stop_supervised!(name)
    fun.()
    ExUnit.Callbacks.start_supervised!(Process.get({__MODULE__, name}))
  end

  @doc "An encoded map with an atom that this VM does not have, as after a deploy."
  def undecodable, do: <<131, 116, 1::32, 119, 20, "atom_of_last_release", 97, 1>>

  @doc "Sends these telemetry events to the current test."
  def forward_events(events) do
    id = make_ref()
    :ok = :telemetry.attach_many(id, events, &__MODULE__.forward/4, self())
    ExUnit.Callbacks.on_exit(fn -> :telemetry.detach(id) end)
  end

  @doc false
  def forward(event, measurements, metadata, pid), do: send(pid, {event, measurements, metadata})
end
