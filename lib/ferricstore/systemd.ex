defmodule FerricStore.Systemd do
  @moduledoc """
  Reports the progress of a start to systemd, for a unit with `Type=notify`. See sd_notify(3).

  Recovery and the wait for a new cluster's other nodes have no upper bound. So this process keeps
  extending the start timeout until `ready/0` is called. A virtual machine that hangs times out.
  """

  use GenServer
  require Logger

  @interval_ms 1_000
  @extension_us 90_000_000

  @doc """
  Starts reporting. Options: `:socket`, the value of `NOTIFY_SOCKET`, and `:status`, a function that
  says what the start is waiting for.
  """
  @spec start_link(keyword()) :: GenServer.on_start()
  def start_link(options), do: GenServer.start_link(__MODULE__, options, name: __MODULE__)

  @doc "Reports that clients can connect. Does nothing if systemd did not start the server."
  @spec ready() :: :ok
  def ready, do: GenServer.cast(__MODULE__, :ready)

  @impl GenServer
  def init(options) do
    send(self(), :extend)
    {:ok, %{socket: options[:socket], status: options[:status], ready?: false}}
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

  defp notify("@" <> abstract, message), do: notify(<<0, abstract::binary>>, message)

  defp notify(path, message) do
    with {:ok, socket} <- :socket.open(:local, :dgram) do
      result = :socket.sendto(socket, message, %{family: :local, path: path}, @interval_ms)
      :socket.close(socket)
      result
    end
  end
end
