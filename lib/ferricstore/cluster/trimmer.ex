defmodule FerricStore.Cluster.Trimmer do
  @moduledoc """
  While this node leads, deletes the keys that a split or a move has given to another group, at a
  limited rate. The position is in the group's record, so any later leader continues from there.
  """

  use GenServer
  require Logger
  alias FerricStore.{Cluster, Native}
  alias FerricStore.Cluster.Groups

  # In milliseconds.
  @interval 250

  @doc false
  @spec start_link(term()) :: GenServer.on_start()
  def start_link(_options), do: GenServer.start_link(__MODULE__, nil)

  @impl GenServer
  def init(nil), do: {:ok, %{logged: nil, last: nil}, @interval}

  @impl GenServer
  def handle_info(_timeout, state) do
    case Cluster.standing() == :leader and Groups.record() do
      {:ok, %{trim: %{keys_per_second: rate}, inherited: false}} ->
        # The rate may change during a long pause.
        case pause(state.last, rate) do
          0 -> trim(state)
          pause -> {:noreply, state, min(pause, @interval)}
        end

      _nothing_to_trim ->
        {:noreply, %{logged: nil, last: nil}, @interval}
    end
  end

  defp pause(last, rate) when last == nil or rate == 0, do: 0
  defp pause({began, deleted}, rate), do: max(began + div(deleted * 1000, rate) - now(), 0)

  defp trim(state) do
    began = now()

    case Native.group_trim(Cluster.node()) do
      {:ok, deleted} ->
        {:noreply, %{logged: nil, last: {began, deleted}}, 0}

      {:error, reason} ->
        if reason != state.logged,
          do: Logger.warning("cannot delete the moved keys yet: #{reason}")

        {:noreply, %{state | logged: reason}, @interval}
    end
  end

  defp now, do: System.monotonic_time(:millisecond)
end
