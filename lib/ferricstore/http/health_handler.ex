defmodule FerricStore.HTTP.HealthHandler do
  @moduledoc """
  Answers health checks, in JSON: `{"status":"ready"}`, or `{"status":"unavailable","reason":"..."}` with status 503.

  *Live* says that the process is not stuck: a restart would not help. *Ready* says that it takes commands. A store that
  refuses writes for lack of disk space still serves reads and is ready; it says `{"status":"ready","writes":"..."}`. So is
  one with keys whose values are damaged on disk, while all others are served; it says how many in `"degraded":"..."`.
  A cluster node is ready only while it is caught up with its leader and can write its log.
  """

  alias FerricStore.{HTTP, Store, Watchdog}
  alias FerricStore.Cluster.{Health, Report}
  alias FerricStore.REST.JSON

  # Of the behaviour :cowboy_handler, which not every application has.
  @doc false
  def init(request, state) do
    answer = fn -> check(state.check, state.store, state.listening?) end
    {:ok, HTTP.Reply.get(request, answer), state}
  end

  @doc "Runs a check. The store is not ready until `listening?`, if given, returns true."
  @spec check(:live | :ready | :leader, Store.name(), (() -> boolean()) | nil) ::
          HTTP.Reply.answer()
  def check(:live, _store, _listening?) do
    if reason = Watchdog.needs_restart(), do: unavailable(reason), else: answer(:live, :running)
  end

  # A stuck store may not even give its status.
  def check(check, store, listening?) do
    if reason = Watchdog.stuck(),
      do: unavailable(reason),
      else: check_store(check, store, listening?)
  end

  defp check_store(check, store, listening?) do
    {status, damaged_keys} = Store.health(store)
    early? = status == :running and listening? != nil and not listening?.()
    status = if early?, do: :recovering, else: status

    case obstacle(check, Report.local()) do
      nil -> answer(check, status, damaged_keys)
      reason -> unavailable(reason)
    end
  end

  defp obstacle(_check, nil), do: nil
  defp obstacle(_check, %{standing: :blank}), do: "there is no cluster yet"
  defp obstacle(:leader, %{standing: :follower}), do: "another node leads"
  defp obstacle(:leader, %{group_removed: true}), do: "this node's group has been removed"
  # With any other problem, a leader still serves reads.
  defp obstacle(:leader, %{standing: :leader} = node), do: node.wrong_data
  defp obstacle(_check, node), do: Health.problem(node)

  @doc """
  The answer to a check, of a store that can do this and has so many damaged keys.

      iex> FerricStore.HTTP.HealthHandler.answer(:ready, :recovering)
      {503, "application/json", ~S({"status":"unavailable","reason":"recovering"}) <> "\\n"}
  """
  @spec answer(:live | :ready | :leader, Store.status(), non_neg_integer()) :: HTTP.Reply.answer()
  def answer(check, status, damaged_keys \\ 0)
  def answer(:live, _status, _damaged_keys), do: json(200, status: "live")
  def answer(:leader, status, damaged_keys), do: answer(:ready, status, damaged_keys)

  def answer(:ready, :running, damaged_keys),
    do: json(200, [status: "ready"] ++ degraded(damaged_keys))

  def answer(:ready, {:paused, reason}, damaged_keys),
    do: json(200, [status: "ready", writes: "refused: #{reason}"] ++ degraded(damaged_keys))

  def answer(:ready, {:failed, reason}, _damaged_keys),
    do: unavailable("the log failed: #{reason}")

  def answer(:ready, status, _damaged_keys), do: unavailable(Atom.to_string(status))

  defp degraded(0), do: []

  defp degraded(count),
    do: [degraded: "damaged keys: #{count}; FERRICSTORE.DAMAGED lists them"]

  defp unavailable(reason), do: json(503, status: "unavailable", reason: reason)

  defp json(status, fields) do
    members = Enum.flat_map(fields, fn {name, text} -> [Atom.to_string(name), text] end)
    {status, "application/json", JSON.encode({:object, members}) <> "\n"}
  end
end
