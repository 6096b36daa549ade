defmodule FerricStore.Adapters.CacheLocks do
  @moduledoc false
  # The locks of Nebulex 3's transactions, which provide mutual exclusion but no rollback. They are
  # `:global` locks, as in Nebulex 2, so they end with their holder and write nothing to the store.
  # The nodes of a cluster share their entries but need no Erlang distribution, so there they are
  # locks in the store, unless the caller names `:nodes`.

  alias FerricStore.{Embedded, Error, Store}
  alias FerricStore.Adapters.Commands
  alias FerricStore.Embedded.{Locks, TermKey}

  # Milliseconds until the locks of a lost node are free, and that one retry stands for.
  @ttl 5_000
  @retry 250

  @doc "Runs `fun` with the `:keys` of the cache `id` locked. Without keys, takes one shared lock."
  @spec run({Embedded.target(), binary()}, (() -> result), keyword()) :: {:ok, result} | :aborted
        when result: term()
  def run(id, fun, options) do
    outer = Process.get({__MODULE__, id})
    held = outer || []

    wanted =
      case Keyword.get(options, :keys, []) do
        [] when outer == nil -> [:cache]
        # One order for all callers prevents deadlocks.
        keys -> keys |> Enum.uniq() |> Enum.sort() |> Enum.map(&{:key, &1})
      end

    try do
      take(id, wanted -- held, held, fun, options)
    after
      if outer, do: Process.put({__MODULE__, id}, outer), else: Process.delete({__MODULE__, id})
    end
  end

  defp take(id, [], held, fun, _options) do
    Process.put({__MODULE__, id}, held)
    {:ok, fun.()}
  end

  defp take(id, [resource | rest], held, fun, options) do
    with {:ok, release} <- acquire(id, resource, options) do
      try do
        take(id, rest, [resource | held], fun, options)
      after
        release.()
      end
    end
  end

  defp acquire({target, _prefix} = id, resource, options) do
    retries = Keyword.get(options, :retries, :infinity)

    case {Store.entry_or_nil(target[:store]), options[:nodes]} do
      {{_handle, _owner, %{clustered: true}}, nil} -> acquire_in_store(id, resource, retries)
      {_entry, nodes} -> acquire_globally(lock(id, resource), nodes || [node()], retries)
    end
  end

  defp acquire_globally(lock, nodes, retries) do
    if :global.set_lock(lock, nodes, retries),
      do: {:ok, fn -> :global.del_lock(lock, nodes) end},
      else: :aborted
  end

  defp acquire_in_store({target, prefix}, resource, retries) do
    Commands.outside_transaction!("a cache transaction")
    key = "ferricstore:cache-lock:" <> prefix <> TermKey.encode(resource)
    wait = if retries == :infinity, do: :infinity, else: retries * @retry

    case Embedded.at(target, &Locks.acquire(&1, key, :renewed, @ttl, wait)) do
      {:ok, lock} -> {:ok, fn -> Locks.release(lock) end}
      {:error, "LOCKED" <> _} -> :aborted
      {:error, message} -> raise Error, message
    end
  end

  @doc "Whether the calling process is inside `run/3` for this cache."
  @spec held?(term()) :: boolean()
  def held?(id), do: Process.get({__MODULE__, id}) != nil

  defp lock(id, resource), do: {{__MODULE__, id, resource}, self()}
end
