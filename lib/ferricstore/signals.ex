defmodule FerricStore.Signals do
  @moduledoc """
  Shuts the server down gracefully on SIGTERM, SIGINT (Ctrl-C) and SIGHUP.

  Erlang drops a SIGTERM that arrives before it has booted, and cannot catch SIGINT. The release's
  start script therefore blocks these signals, and this process receives them. If they are not
  blocked, Erlang's default handling applies.
  """

  use GenServer
  require Logger
  alias FerricStore.{Native, Store}

  # Milliseconds.
  @pause 10
  # A stuck store cannot close, but it may still sync its log within this time.
  @stuck_stop_ms 3_000
  @log_timeout_ms 1_000

  @doc "Starts handling signals."
  @spec start_link(term()) :: GenServer.on_start()
  def start_link(_argument), do: GenServer.start_link(__MODULE__, :running, name: __MODULE__)

  @doc "Shuts the server down as a signal does."
  @spec stop() :: :ok
  def stop do
    send(__MODULE__, {:ferric_signal, "stop command"})
    :ok
  end

  @doc "Whether a shutdown was requested. This remains known after the application has stopped."
  @spec stopping?() :: boolean()
  def stopping? do
    :persistent_term.get({__MODULE__, :stopping}, false) or
      match?({:stopping, _progress}, :init.get_status())
  end

  @impl GenServer
  def init(state) do
    # So that a signal which has arrived is handled before this process is stopped.
    Process.flag(:trap_exit, true)

    with {:error, reason} <- Native.await_signals(),
         do: Logger.warning("cannot install signal handlers: #{reason}")

    {:ok, state}
  end

  @impl GenServer
  def handle_info({:ferric_signal, name}, :running) do
    if store = Store.whereis(FerricStore), do: Process.monitor(store)
    :persistent_term.put({__MODULE__, :stopping}, true)
    # Not linked, because this process may end first, or wait for a log that nobody reads.
    spawn(&halt_if_stuck/0)
    Logger.notice("#{name} received - shutting down")
    Store.Operation.act_as("(unknown)", "signal:0")
    Store.Operation.started("shutdown", [name])
    {:noreply, :stopping, {:continue, :stop}}
  end

  # It stops already.
  def handle_info({:ferric_signal, _name}, :stopping), do: {:noreply, :stopping}
  def handle_info(:stop, :stopping), do: {:noreply, :stopping, {:continue, :stop}}

  # Its supervisor has given up waiting, and the exit status must not report a graceful shutdown.
  def handle_info({:DOWN, _monitor, :process, _store, :killed}, :stopping) do
    seconds = div(Store.Supervisor.shutdown_timeout(), 1000)

    Logger.error(
      "the store did not close within #{seconds} s; its disk may be hung. " <>
        "The next start recovers as after a crash"
    )

    Logger.flush()
    System.halt(1)
  end

  def handle_info({:DOWN, _monitor, :process, _store, _reason}, state), do: {:noreply, state}

  @impl GenServer
  def handle_continue(:stop, :stopping) do
    # Applications that are just being started would not be stopped.
    case :init.get_status() do
      {:starting, _progress} -> Process.send_after(self(), :stop, @pause)
      _status -> :init.stop()
    end

    {:noreply, :stopping}
  end

  @spec halt_if_stuck() :: no_return()
  defp halt_if_stuck do
    Process.sleep(@stuck_stop_ms)

    if FerricStore.Watchdog.needs_restart() do
      spawn(&log_halt/0)
      Process.sleep(@log_timeout_ms)
      :erlang.halt(1, flush: false)
    else
      halt_if_stuck()
    end
  end

  defp log_halt do
    Logger.error(
      "a stuck server cannot close its store. The next start recovers as after a crash"
    )

    Logger.flush()
  end
end
