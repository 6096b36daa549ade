defmodule FerricStore.Cluster.MapKeeper do
  @moduledoc """
  Keeps the node's map of groups: saves it, acts on its news, and asks for the groups that it lacks.
  """

  use GenServer
  require Logger
  alias FerricStore.{Cluster, Native}
  alias FerricStore.Cluster.{Groups, Meeting}

  # In milliseconds.
  @interval 100
  # Between two attempts to find the groups of slots that have no known owner.
  @search_interval 2_000

  @doc false
  @spec start_link(term()) :: GenServer.on_start()
  def start_link(_options), do: GenServer.start_link(__MODULE__, nil)

  @impl GenServer
  def init(nil), do: {:ok, %{logged: nil, searched_at: now()}, @interval}

  @impl GenServer
  def handle_info(_timeout, state), do: {:noreply, state |> tend() |> search(), @interval}

  defp tend(state) do
    case Native.group_tend(Cluster.node()) do
      {:error, reason} when reason != state.logged ->
        Logger.warning(reason)
        %{state | logged: reason}

      {:error, _reason} ->
        state

      {:ok, :ok} ->
        %{state | logged: nil}
    end
  end

  # If all nodes of a group have lost their maps, the listed nodes may still know the others.
  defp search(state) do
    if now() - state.searched_at >= @search_interval do
      if Enum.sum(Enum.map(Groups.list(), & &1.slot_count)) < 16_384 do
        for {name, address} <- Application.get_env(:ferricstore, :cluster)[:nodes] || [],
            do: Task.start(fn -> Meeting.exchange(%{name: name, address: address}) end)
      end

      %{state | searched_at: now()}
    else
      state
    end
  end

  defp now, do: System.monotonic_time(:millisecond)
end
