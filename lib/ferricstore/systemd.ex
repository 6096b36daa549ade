defmodule FerricStore.Systemd do
  @moduledoc """
  Reports the progress of a start to systemd, for a unit with `Type=notify`. See sd_notify(3).

  Recovery and the wait for a new cluster's other nodes have no upper bound. So this process keeps
  extending the start timeout until `ready/0` is called. A virtual machine that hangs times out.

  It also tells systemd when the server is stuck, which then restarts it.
  """

  use GenServer
  require Logger

  @interval_ms 1_000
  @extension_us 90_000_000

  @doc """
  Starts reporting. Options: `:socket`, the value of `NOTIFY_SOCKET`, `:status`, a function that
  says what the start is waiting for, and `:stuck`, which defaults to
  `FerricStore.Watchdog.needs_restart/0`.
  """
  @spec start_link(keyword()) :: GenServer.on_start()
  def start_link(options), do: GenServer.start_link(__MODULE__, options, name: __MODULE__)

  @doc "Reports that clients can connect. Does nothing if systemd did not start the server."
  @spec ready() :: :ok
  def ready, do: GenServer.cast(__MODULE__, :ready)

  @impl GenServer
  def init(options) do
    send(self(), :extend)
    Process.send_after(self(), :check, @interval_ms)
    stuck = Keyword.get(options, :stuck, &FerricStore.Watchdog.needs_restart/0)
    {:ok, %{socket: options[:socket], status: options[:status], stuck: stuck, ready?: false}}
  end

  @impl GenServer
  def handle_cast(:ready, state) do
    with {:error, reason} <- notify(state.socket, "READY=1\nSTATUS=Accepting clients") do
      Logger.warning("cannot notify systemd at #{state.socket}: #{:inet.format_error(reason)}")
    end

    {:noreply, %{state | ready?: true}}
  end

  @impl GenServer
  def handle_info(:extend, %{ready?: true} = state), do: {:noreply, state}

  def handle_info(:extend, state) do
    # A failure is logged once, when the server is ready.
    notify(state.socket, "EXTEND_TIMEOUT_USEC=#{@extension_us}\nSTATUS=#{state.status.()}")
    Process.send_after(self(), :extend, @interval_ms)
    {:noreply, state}
  end

  def handle_info(:check, state) do
    if state.stuck.() do
      notify(state.socket, "WATCHDOG=trigger\nSTATUS=Stuck")
    end

    Process.send_after(self(), :check, @interval_ms)
    {:noreply, state}
  end

  defp notify("@" <> abstract, message), do: notify(<<0, abstract::binary>>, message)

  defp notify(path, message) do
    with {:ok, socket} <- :socket.open(:local, :dgram) do
      result = :socket.sendto(socket, message, %{family: :local, path: path}, @interval_ms)
      :socket.close(socket)
      result
    end
  end
end
