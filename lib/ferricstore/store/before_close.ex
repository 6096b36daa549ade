defmodule FerricStore.Store.BeforeClose do
  @moduledoc false
  # Calls a function when its supervisor stops it. It starts after the store, and so stops while the
  # store is still open.

  use GenServer

  @doc "`timeout_ms` bounds the call."
  @spec child_spec({{module(), atom(), list()}, timeout_ms :: pos_integer()}) ::
          Supervisor.child_spec()
  def child_spec({call, timeout_ms}),
    do: %{
      id: __MODULE__,
      start: {GenServer, :start_link, [__MODULE__, call]},
      shutdown: timeout_ms
    }

  @impl GenServer
  def init(call) do
    FerricStore.Resident.await_reloads()
    Process.flag(:trap_exit, true)
    {:ok, call}
  end

  @impl GenServer
  def terminate(_reason, {module, function, arguments}), do: apply(module, function, arguments)
end
