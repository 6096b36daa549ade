defmodule FerricStore.Embedded.Contention do
  @moduledoc """
  What a transaction does after its conflicts: how long it pauses, which turn it claims
  (native/state/src/transactions/turns.rs), and when it gives up.
  """

  alias FerricStore.Embedded.{Attempt, Deadline, Session}
  alias FerricStore.Error.Table

  @typedoc """
  `claim_ms` is twice the duration of the last attempt, and `furthest` the most commands that one has
  run. `exclusive` is as in `FERRICSTORE.WATCH`.
  """
  @type t :: %{
          conflicts: non_neg_integer(),
          keys: [binary()],
          claim_ms: non_neg_integer(),
          exclusive: 0..2,
          furthest: non_neg_integer(),
          overruns: non_neg_integer()
        }

  @attempts 100

  # After so many conflicts, other writes wait for a transaction. Its own writes have results, so it
  # could otherwise never add to a busy queue. If that does not help, they should not wait any more.
  @exclusive_after 2..9
  # The same for all keys of the database, if it has listed or searched them.
  @database_after 4..9

  # The range of the random pause before an attempt doubles up to this.
  @longest_pause_ms 128

  # The store's bounds of a turn. An exclusive one has the lower.
  @shortest_turn_ms 1_000
  @longest_turn_ms 30_000

  # No turn protects a longer transaction that has listed keys, so it gives up after so many runs.
  @slow_listing_attempts 10

  # A function that waits for a writer who waits for its turn takes as long as that turn, whatever
  # its length. So the attempt after an overrun has no turn, and shows how long the function takes.
  @max_overruns 3

  @doc "The state before the first attempt, which watches these keys from its beginning."
  @spec new([binary()]) :: t()
  def new(keys),
    do: %{conflicts: 0, keys: keys, claim_ms: 0, exclusive: 0, furthest: 0, overruns: 0}

  @doc "Watches the keys once it is this session's turn on them."
  @spec await_turn(Session.place(), t()) :: :ok | {:error, String.t()}
  def await_turn(place, state),
    do: Attempt.watch(place, state.keys, state.claim_ms, state.exclusive)

  @doc "Pauses after an attempt that has run for `ran_ms` and conflicted, unless it was the last."
  @spec after_conflict(t(), Attempt.t(), non_neg_integer()) :: {:ok, t()} | {:error, String.t()}
  def after_conflict(state, attempt, ran_ms) do
    conflicts = state.conflicts + 1
    overrun? = overrun?(state, attempt, ran_ms)
    overruns = state.overruns + if(overrun?, do: 1, else: 0)
    slow? = outlasts?(ran_ms, @shortest_turn_ms)
    exclusive = if slow?, do: 0, else: exclusive(conflicts, attempt)

    cond do
      conflicts == @attempts ->
        Table.error(:conflict)

      overruns == @max_overruns ->
        Table.error(:turn_overrun)

      slow? and attempt.lists? and conflicts >= @slow_listing_attempts ->
        Table.error(:slow_listing)

      true ->
        # A pause may avoid the writes of other clients.
        range = min(2 ** state.conflicts, @longest_pause_ms)
        Process.sleep(Deadline.limit(:rand.uniform(range) - 1))
        # The command needs a key.
        keys = if attempt.keys == [] and exclusive == 2, do: [""], else: Enum.uniq(attempt.keys)

        {:ok,
         %{
           conflicts: conflicts,
           keys: if(overrun?, do: [], else: keys),
           claim_ms: if(overrun?, do: 0, else: 2 * ran_ms + 1),
           exclusive: exclusive,
           furthest: max(state.furthest, attempt.steps),
           overruns: overruns
         }}
    end
  end

  defp exclusive(_conflicts, %{mode: :queued, lists?: false}), do: 0
  defp exclusive(conflicts, %{lists?: true}) when conflicts in @database_after, do: 2
  defp exclusive(conflicts, _attempt), do: if(conflicts in @exclusive_after, do: 1, else: 0)

  # An attempt that gets further than those before it has a reason to take longer.
  defp overrun?(state, attempt, ran_ms) do
    turn_ms = if state.exclusive > 0, do: 0, else: state.claim_ms

    state.claim_ms in 1..@longest_turn_ms and state.keys != [] and
      attempt.steps <= state.furthest and outlasts?(ran_ms, max(turn_ms, @shortest_turn_ms))
  end

  # A turn begins a little before its attempt.
  defp outlasts?(ran_ms, turn_ms), do: ran_ms >= 0.9 * turn_ms
end
