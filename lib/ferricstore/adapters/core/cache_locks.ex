defmodule FerricStore.Adapters.CacheLocks do
  @moduledoc false
  # The locks of Nebulex 3's transactions, which provide mutual exclusion but no rollback. They are
  # `:global` locks, as in Nebulex 2, so they end with their holder and write nothing to the store.

  @doc "Runs `fun` with the `:keys` of the cache `id` locked. Without keys, takes one shared lock."
  @spec run(term(), (() -> result), keyword()) :: {:ok, result} | :aborted when result: term()
  def run(id, fun, options) do
    outer = Process.get({__MODULE__, id})
    held = outer || []

    wanted =
      case Keyword.get(options, :keys, []) do
        [] when outer == nil -> [:cache]
        # One order for all callers prevents deadlocks.
        keys -> keys |> Enum.uniq() |> Enum.sort() |> Enum.map(&{:key, &1})
      end

    nodes = Keyword.get(options, :nodes, [node()])
    retries = Keyword.get(options, :retries, :infinity)
    missing = wanted -- held
    taken = Enum.take_while(missing, &:global.set_lock(lock(id, &1), nodes, retries))

    try do
      Process.put({__MODULE__, id}, taken ++ held)
      if taken == missing, do: {:ok, fun.()}, else: :aborted
    after
      if outer, do: Process.put({__MODULE__, id}, outer), else: Process.delete({__MODULE__, id})
      Enum.each(taken, &:global.del_lock(lock(id, &1), nodes))
    end
  end

  @doc "Whether the calling process is inside `run/3` for this cache."
  @spec held?(term()) :: boolean()
  def held?(id), do: Process.get({__MODULE__, id}) != nil

  defp lock(id, resource), do: {{__MODULE__, id, resource}, self()}
end
