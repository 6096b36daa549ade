defmodule FerricStore.Adapters.CacheProcess do
  @moduledoc false
  # Nebulex needs a process for each cache, although the store is supervised elsewhere. This one
  # only calls a function when the cache stops.

  use GenServer

  @spec start_link((() -> term())) :: GenServer.on_start()
  def start_link(on_stop), do: GenServer.start_link(__MODULE__, on_stop)

  @impl GenServer
  def init(on_stop) do
    Process.flag(:trap_exit, true)
    {:ok, on_stop}
  end

  @impl GenServer
  def terminate(_reason, on_stop), do: on_stop.()
end
