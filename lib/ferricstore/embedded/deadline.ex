defmodule FerricStore.Embedded.Deadline do
  @moduledoc """
  The `:timeout` option: the time at which the calling process stops waiting.

  The deadline is kept in the process dictionary and read only by code that is about to wait, so a
  command that finishes at once does not pay for it.
  """

  alias FerricStore.Interval

  @key :ferric_deadline

  # The longest `after` that the VM accepts, in milliseconds.
  @longest 4_294_967_295

  @doc "Runs `fun` with a deadline in `timeout` milliseconds, unless an earlier one is in force."
  @spec within(timeout() | Interval.t(), (() -> result)) :: result when result: term()
  def within(:infinity, fun), do: fun.()

  def within(timeout, fun) do
    outer = Process.get(@key)
    deadline = now() + Interval.to(timeout, :millisecond)
    Process.put(@key, min(outer || deadline, deadline))

    try do
      fun.()
    after
      if outer, do: Process.put(@key, outer), else: Process.delete(@key)
    end
  end

  @doc "Runs `fun` without the deadline that is in force."
  @spec without((() -> result)) :: result when result: term()
  def without(fun) do
    outer = Process.delete(@key)

    try do
      fun.()
    after
      if outer, do: Process.put(@key, outer)
    end
  end

  @doc "Shortens a wait, in milliseconds, so that it ends at the deadline."
  @spec limit(timeout()) :: timeout()
  def limit(wait) do
    case Process.get(@key) do
      nil when wait == :infinity -> :infinity
      nil -> min(wait, @longest)
      deadline -> (deadline - now()) |> max(0) |> min(wait) |> min(@longest)
    end
  end

  @doc "Whether the deadline has passed."
  @spec passed?() :: boolean()
  def passed?, do: limit(:infinity) == 0

  @doc "Returns a valid timeout in milliseconds, and raises otherwise."
  @spec validate!(term(), option :: atom()) :: timeout()
  def validate!(value, option) do
    case Interval.convert(value, :millisecond) do
      {:ok, timeout} when timeout == :infinity or (is_integer(timeout) and timeout >= 0) ->
        timeout

      _invalid ->
        raise ArgumentError,
              "#{option}: must be milliseconds, a time with its unit or :infinity, " <>
                "got: #{inspect(value)}"
    end
  end

  defp now, do: System.monotonic_time(:millisecond)
end
