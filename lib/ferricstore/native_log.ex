defmodule FerricStore.NativeLog do
  @moduledoc """
  Passes what Rust code logs, through the `log` crate, on to `Logger`.

  `log::info!` becomes a notice. `log::debug!` is produced only if the level `:debug` is configured
  explicitly. Lines wait in a bounded native queue; when it overflows, a warning says how many were
  dropped.
  """

  use GenServer
  require Logger
  alias FerricStore.{Advice, Native}

  @doc "Starts forwarding. There is one such process in a virtual machine."
  @spec start_link(term()) :: GenServer.on_start()
  def start_link(_argument), do: GenServer.start_link(__MODULE__, nil, name: __MODULE__)

  @doc "Returns when everything that native code has logged so far is written."
  @spec flush() :: :ok
  def flush do
    if Process.whereis(__MODULE__), do: GenServer.call(__MODULE__, :flush, :infinity)
    Logger.flush()
  end

  @impl GenServer
  def init(nil) do
    FerricStore.Resident.await_reloads()
    # So that terminate/2 writes the last lines of a store that has been closed.
    Process.flag(:trap_exit, true)

    case Native.subscribe_log(Application.get_env(:logger, :level) == :debug) do
      {:ok, :ok} -> {:ok, nil}
      {:error, reason} -> {:stop, "cannot forward the native log: #{reason}"}
    end
  end

  @impl GenServer
  def handle_call(:flush, _from, nil), do: {:reply, forward(), nil}

  @impl GenServer
  def handle_info(:ferric_log, nil) do
    forward()
    {:noreply, nil}
  end

  @impl GenServer
  def terminate(_reason, nil), do: forward()

  defp forward do
    {lines, dropped} = Native.take_log()
    for {level, line} <- lines, do: Logger.log(level, localize(line))
    if dropped > 0, do: Logger.warning("#{dropped} log lines were dropped: the log is too slow")
    :ok
  end

  defp localize("script: " <> _ = users_text), do: users_text
  defp localize(line), do: Advice.localize(line)
end
