defmodule FerricStore.Embedded.Flights do
  @moduledoc """
  Lets one process compute what several want at the same time, while the others wait for it.

  The first to come owns the entry `{id, pid}`. The others register behind it, check that it is
  still there, and are told by whoever removes it. This only saves work: the store decides whether a
  result is written.
  """

  alias FerricStore.Embedded.{Deadline, Session}

  @typedoc "What the calling process does for the others."
  @opaque flight :: {id :: term(), janitor :: pid()}

  @typedoc "What the waiters are told: a result, or to look in the store again."
  @type outcome :: {:result, term()} | :again

  @waiting Module.concat(__MODULE__, Waiting)

  @doc "Makes the calling process the one that computes, or waits for the one that does."
  @spec enter(term()) :: {:ok, flight()} | outcome() | :timeout
  def enter(id) do
    owner = self()

    cond do
      :ets.insert_new(__MODULE__, {id, owner}) ->
        {:ok, {id, spawn(fn -> clean_up_after(id, owner) end)}}

      # It would wait for itself.
      :ets.lookup(__MODULE__, id) == [{id, owner}] ->
        raise ArgumentError,
              "recursive fetch: the function that computes a key fetches the same key"

      true ->
        wait(id)
    end
  end

  @doc """
  Tells those who wait now what `decide` returns. It is called once they are known, so that what it
  finds out is not older than any of their calls.
  """
  @spec share(flight(), (() -> outcome())) :: :ok
  def share({id, _janitor}, decide) do
    waiters = :ets.take(@waiting, id)
    if waiters == [], do: :ok, else: tell(waiters, decide.())
  end

  @doc "Ends a computation, and has those who still wait look in the store again."
  @spec leave(flight()) :: :ok
  def leave({id, janitor}) do
    remove(id, self())
    send(janitor, :done)
    :ok
  end

  # Without this, a process that is killed while nobody waits would leave its entry for ever.
  defp clean_up_after(id, owner) do
    monitor = Process.monitor(owner)

    receive do
      :done -> :ok
      {:DOWN, ^monitor, :process, _pid, _reason} -> remove(id, owner)
    end
  end

  defp remove(id, owner) do
    :ets.delete_object(__MODULE__, {id, owner})
    tell(:ets.take(@waiting, id), :again)
  end

  defp tell(waiters, outcome),
    do: Enum.each(waiters, fn {_id, reference} -> send(reference, {reference, outcome}) end)

  defp wait(id) do
    case :ets.lookup(__MODULE__, id) do
      [entry] -> wait(id, entry, Deadline.limit(:infinity))
      [] -> :again
    end
  end

  defp wait(id, {_id, owner} = entry, timeout) do
    reference = :erlang.monitor(:process, owner, alias: :demonitor)
    :ets.insert(@waiting, {id, reference})
    running? = :ets.lookup(__MODULE__, id) == [entry]
    outcome = Session.await(reference, if(running?, do: timeout, else: 0))
    :ets.delete_object(@waiting, {id, reference})

    case outcome do
      :ended ->
        remove(id, owner)
        :again

      :timeout when not running? ->
        :again

      outcome ->
        outcome
    end
  end
end
