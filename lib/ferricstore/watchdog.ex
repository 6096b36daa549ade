defmodule FerricStore.Watchdog do
  @moduledoc """
  The verdict of the native watchdog, which notices a command, lock or background thread that makes
  no progress. There is one for all stores of a virtual machine.

  `config :ferricstore, watchdog_timeout: seconds` sets how long it waits. The default is 60, and 0
  turns it off.
  """

  alias FerricStore.{Cluster, Native}

  @default_timeout_s 60
  @max_timeout_s 86_400

  # The time that the log gets to say why, before a supervisor may kill the process.
  @logging_ms 2_500
  # A leader without a healthy majority cannot hand over, and must be restarted all the same.
  @max_hand_over_ms 10_000

  @doc false
  @spec configure() :: :ok | {:error, {:config, String.t()}}
  def configure do
    case Application.get_env(:ferricstore, :watchdog_timeout, @default_timeout_s) do
      seconds when seconds in 0..@max_timeout_s ->
        case Native.configure_watchdog(seconds) do
          {:ok, :ok} -> :ok
          {:error, reason} -> {:error, {:config, "cannot start the watchdog: #{reason}"}}
        end

      other ->
        expected = "an integer from 0 to #{@max_timeout_s}"
        {:error, {:config, "watchdog_timeout: must be #{expected}, got: #{inspect(other)}"}}
    end
  end

  @doc "Says what waits for what if a store of this virtual machine is stuck. Otherwise `nil`."
  @spec stuck() :: String.t() | nil
  def stuck, do: if(alarm = Native.watchdog_alarm(), do: describe(alarm))

  @doc """
  Same as `stuck/0`, but only once the cause is in the log, and this node has handed over its
  leadership. Use it for a liveness check.
  """
  @spec needs_restart() :: String.t() | nil
  def needs_restart do
    with %{} = alarm <- Native.watchdog_alarm() do
      delay_ms = if Cluster.standing() == :leader, do: @max_hand_over_ms, else: @logging_ms
      if alarm.age_ms >= delay_ms, do: describe(alarm)
    end
  end

  defp describe(alarm), do: "stuck: " <> Enum.join(alarm.threads, "; ")
end
