defmodule Tickets.Display do
  @moduledoc "Shows the latest sale of any node. It subscribes once, and failovers do not end that."

  use GenServer

  @spec start_link(term()) :: GenServer.on_start()
  def start_link(_options), do: GenServer.start_link(__MODULE__, nil, name: __MODULE__)

  @doc "Returns the order that was sold last."
  @spec latest() :: String.t() | nil
  def latest, do: GenServer.call(__MODULE__, :latest)

  @impl GenServer
  def init(nil) do
    :ok = FerricStore.subscribe("sales")
    {:ok, nil}
  end

  @impl GenServer
  def handle_call(:latest, _from, order), do: {:reply, order, order}

  @impl GenServer
  def handle_info({:ferric_message, "sales", order}, _before), do: {:noreply, order}
  def handle_info(_other, order), do: {:noreply, order}
end
