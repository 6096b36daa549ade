defmodule FerricStore.Embedded.Turns do
  @moduledoc """
  Gives a transaction that keeps conflicting precedence over this VM's other transactions.

  Backing off is not enough: a process that has just committed starts again without a pause, and can
  beat the others every time. A loser therefore claims the keys that it has read, and others wait
  before they read them. A claim is only a hint and expires, so it affects neither correctness nor,
  for long, progress.
  """

  alias FerricStore.Embedded.{Deadline, Scope}

  # Keys are hashed to this many slots, which bounds the table whatever happens to its users.
  @slots 16_384

  # Milliseconds for which a claim is honoured.
  @lifetime 1_000

  # Milliseconds. The range of a random pause doubles up to this.
  @longest_pause 128

  # In the process dictionary: the entries that this process has claimed.
  @claimed :ferric_claims

  @doc "Creates the table, which lives as long as the calling process."
  @spec prepare() :: :ok
  def prepare do
    :ets.new(__MODULE__, [:set, :named_table, :public, read_concurrency: true])
    :ok
  end

  @doc "Waits until the keys are free and claims them all at once, or until the deadline."
  @spec claim(Scope.site(), [binary()]) :: :ok
  def claim(site, keys) do
    release()
    slots = slots(site, keys)

    poll(fn ->
      entries = for slot <- slots, do: {slot, self(), now()}
      free? = not Enum.any?(slots, &taken?/1)
      if free? and :ets.insert_new(__MODULE__, entries), do: Process.put(@claimed, entries)
      Process.get(@claimed) != nil or (free? and Enum.any?(slots, &of_caller?/1))
    end)
  end

  @doc "Waits while another process has claimed one of the keys. One that has claims never waits."
  @spec yield(Scope.site(), [binary()]) :: :ok
  def yield(site, keys) do
    slots = slots(site, keys)
    poll(fn -> Process.get(@claimed) != nil or not Enum.any?(slots, &taken?/1) end)
  end

  @doc "Gives up the calling process's claims."
  @spec release() :: :ok
  def release, do: Enum.each(Process.delete(@claimed) || [], &:ets.delete_object(__MODULE__, &1))

  @doc "Sleeps for a random time that grows with the number of failures, but not past the deadline."
  @spec back_off(pos_integer()) :: :ok
  def back_off(failures) do
    range = min(2 ** min(failures - 1, 16), @longest_pause)
    Process.sleep(Deadline.limit(:rand.uniform(range) - 1))
  end

  defp poll(done?, failures \\ 1) do
    if done?.() or Deadline.passed?() do
      :ok
    else
      back_off(failures)
      poll(done?, failures + 1)
    end
  end

  defp taken?(slot) do
    case :ets.lookup(__MODULE__, slot) do
      [] ->
        false

      [{_slot, pid, since} = entry] ->
        valid? = Process.alive?(pid) and now() - since < @lifetime
        unless valid?, do: :ets.delete_object(__MODULE__, entry)
        valid? and not caller?(pid)
    end
  end

  defp of_caller?(slot), do: Enum.any?(:ets.lookup(__MODULE__, slot), &caller?(elem(&1, 1)))

  # A process may be waiting for the task that it has started.
  defp caller?(pid), do: pid in Process.get(:"$callers", [])

  defp slots(site, keys),
    do: Enum.uniq(for key <- keys, do: :erlang.phash2({site.store, site.database, key}, @slots))

  defp now, do: System.monotonic_time(:millisecond)
end
