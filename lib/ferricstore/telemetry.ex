defmodule FerricStore.Telemetry do
  @moduledoc """
  Events for the optional `telemetry` library.

  | Event | Measurements | Metadata |
  |---|---|---|
  | `[:ferricstore, :command, :start]` | `system_time`, `monotonic_time` | `store`, `db`, `command` |
  | `[:ferricstore, :command, :stop]` | `duration`, `monotonic_time` | as for `:start`, plus `error`: a message or `nil` |
  | `[:ferricstore, :command, :exception]` | `duration`, `monotonic_time` | as for `:start`, plus `kind`, `reason`, `stacktrace` |
  | `[:ferricstore, :transaction, …]` | as for commands | as for commands, without `command` |
  | `[:ferricstore, :pipeline, …]` | as for commands | as for commands, without `command` |
  | `[:ferricstore, :store, :figures]` | the numbers in `FerricStore.stats/1` | `store` |

  Stores started with `telemetry: true` emit these events. Command events cover this application's
  calls, but not those of Redis clients or hits in the ETS cache. Statistics are emitted once per
  second. Times are in native units.

  Commands inside a transaction or pipeline have their own events, once per attempt. The events of
  the outermost transaction or pipeline include the commit, the retries and the wait for the disk.
  After `FerricStore.rollback/1`, `error` is its reason. Of the commands that a pipeline sends to
  another node together, the first has the duration of all.
  """

  alias FerricStore.Embedded.Scope

  @doc "Whether the library is installed, in a version that has spans."
  @spec available?() :: boolean()
  def available?, do: Code.ensure_loaded?(:telemetry) and function_exported?(:telemetry, :span, 3)

  @doc "Runs `fun`, which executes this command, and emits its events."
  @spec command(Scope.site(), [binary(), ...], (() -> result)) :: result when result: term()
  def command(%{parts: %{telemetry: false}}, _arguments, fun), do: fun.()

  def command(site, [name | _rest], fun),
    do: span(site, :command, %{command: String.upcase(name, :ascii)}, fun)

  @doc "Runs `fun`, which executes a transaction or pipeline, and emits its events."
  @spec batch(Scope.site(), :transaction | :pipeline, (() -> result)) :: result
        when result: term()
  def batch(%{parts: %{telemetry: false}}, _kind, fun), do: fun.()
  def batch(site, kind, fun), do: span(site, kind, %{}, fun)

  defp span(site, kind, metadata, fun) do
    metadata = Map.merge(metadata, %{store: site.store, db: site.db})

    :telemetry.span([:ferricstore, kind], metadata, fn ->
      reply = fun.()
      {reply, Map.put(metadata, :error, refusal(reply))}
    end)
  end

  @doc "Emits a store's statistics."
  @spec figures(atom(), map()) :: :ok
  def figures(store, figures) do
    numbers = for {name, number} when is_number(number) <- figures, into: %{}, do: {name, number}
    :telemetry.execute([:ferricstore, :store, :figures], numbers, %{store: store})
  end

  defp refusal({:returned, result}), do: refusal(result)
  defp refusal({:replies, [own | _later]}), do: refusal(own)
  defp refusal({:error, message}), do: message
  defp refusal(_reply), do: nil
end
