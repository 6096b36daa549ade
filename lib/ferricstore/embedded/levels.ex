defmodule FerricStore.Embedded.Levels do
  @moduledoc """
  The transactions and updates that a process is inside, on all stores, and where a rollback ends.

  A rollback is a throw that names its level. It also marks the levels that it ends, so that none
  of them commits if the application catches it.
  """

  alias FerricStore.Embedded.Scope

  @typedoc "A rollback passes through updates to their transaction, if they have one."
  @type kind :: :transaction | :update

  @typedoc "`rollback` is what has been thrown at this level or through it."
  @type t :: %{
          id: reference(),
          kind: kind(),
          store: FerricStore.Store.name(),
          db: non_neg_integer(),
          rollback: term()
        }

  @key {__MODULE__, :innermost_first}

  @doc "Calls `fun` with the ID of a new level."
  @spec run(Scope.site(), kind(), (reference() -> result)) :: {:ok, result} | {:rollback, term()}
        when result: term()
  def run(site, kind, fun) do
    id = make_ref()
    restore([%{id: id, kind: kind, store: site.store, db: site.db, rollback: nil} | all()])

    try do
      result = fun.(id)
      if rollback = hd(all()).rollback, do: throw(rollback), else: {:ok, result}
    catch
      :throw, {__MODULE__, ^id, reason} -> {:rollback, reason}
    after
      restore(tl(all()))
    end
  end

  @doc """
  Ends the innermost transaction that `named?` accepts, or without one the outermost such update,
  and all levels inside it.
  """
  @spec rollback(term(), (t() -> boolean())) :: no_return()
  def rollback(reason, named?) do
    named = Enum.filter(all(), named?)

    target =
      Enum.find(named, &(&1.kind == :transaction)) || List.last(named) ||
        raise ArgumentError, "there is no transaction to roll back"

    rollback = {__MODULE__, target.id, reason}
    {inner, [target | outer]} = Enum.split_while(all(), &(&1.id != target.id))
    restore(Enum.map(inner ++ [target], &%{&1 | rollback: rollback}) ++ outer)
    throw(rollback)
  end

  @doc "Returns the calling process's levels."
  @spec all() :: [t()]
  def all, do: Process.get(@key, [])

  @doc "Goes back to the levels that `all/0` has returned, and so forgets a later rollback."
  @spec restore([t()]) :: :ok
  def restore(levels) do
    if levels == [], do: Process.delete(@key), else: Process.put(@key, levels)
    :ok
  end
end
