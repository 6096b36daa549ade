defmodule FerricStore.Cluster.Trimmer do
  @moduledoc """
  While this node leads, deletes the keys that a split has given to another group, at the split's
  rate. The position is in the group's record, so any later leader continues from there.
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
  def init(nil), do: {:ok, nil, @interval}

  @impl GenServer
  def handle_info(_timeout, logged) do
    case Cluster.standing() == :leader and Groups.record() do
      {:ok, %{trim: %{keys_per_second: rate}, inherited: false}} -> trim(rate, logged)
      _nothing_to_trim -> {:noreply, nil, @interval}
    end
  end

  defp trim(rate, logged) do
    case :timer.tc(fn -> Native.group_trim(Cluster.node()) end) do
      {_took, {:ok, _deleted}} when rate == 0 ->
        {:noreply, nil, 0}

      {took_us, {:ok, deleted}} ->
        {:noreply, nil, max(div(deleted * 1000, rate) - div(took_us, 1000), 0)}

      {_took, {:error, reason}} ->
        if reason != logged, do: Logger.warning("cannot delete the moved keys yet: #{reason}")
        {:noreply, reason, @interval}
    end
  end
end
