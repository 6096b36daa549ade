defmodule FerricStore.REST.Idempotency do
  @moduledoc """
  The `Idempotency-Key` header: a request that has one takes effect at most once, and its retries
  get the first response. The key is the id of a `ONCE` command.
  """

  alias FerricStore.Cluster
  alias FerricStore.Embedded.{Once, OnceId, Session}
  alias FerricStore.REST.{Results, Runner}

  @doc "Returns the id and lifetime that a request's headers give it, or `nil` if it has none."
  @spec of(map()) :: {:ok, Once.t() | nil} | {:error, String.t()}
  def of(%{headers: %{"idempotency-key" => key} = headers}) do
    # The IETF draft quotes the key, and most clients do not.
    id = with [_all, bare] <- Regex.run(~r/\A"(.*)"\z/s, key) || key, do: bare

    case headers do
      %{"idempotency-seconds" => seconds} -> {:ok, OnceId.of_text(id, seconds)}
      _default -> {:ok, OnceId.of_text(id, nil)}
    end
  end

  def of(%{headers: %{"idempotency-seconds" => _}}),
    do: {:error, "ERR idempotency-seconds needs an idempotency-key"}

  def of(_request), do: {:ok, nil}

  @doc """
  Returns the arguments that keep the attempts of a request in the slot of `key`, whatever its id.
  """
  @spec in_slot_of(binary()) :: [binary()]
  def in_slot_of(key) do
    # A leader of release 8adf7f8a does not know the option, and has no groups.
    if match?(%{cluster_version: version} when version < 3, Cluster.status()),
      do: [],
      else: ["KEY", key]
  end

  @doc "Runs the commands of a request under an id. `body` identifies a pipeline."
  @spec run(Session.place(), Once.t(), {atom(), term()}, binary(), boolean()) :: Runner.outcome()
  def run(place, once, {:one, command}, _body, encoded?),
    do: Results.one(place, reply(place, once, command), encoded?)

  def run(place, once, {:transaction, commands}, _body, encoded?),
    do: Runner.transaction(place, commands, encoded?, [Once.mark(once)])

  def run(place, once, {:pipeline, commands}, body, encoded?) do
    with {claimed, _position} when is_binary(claimed) <-
           Session.call(place, Once.claim(once, body)) do
      Runner.pipeline(place, commands, encoded?, &call(place, Once.step(once, &2), &1))
    else
      {error, _position} -> error
    end
  end

  defp call(place, once, command) when is_list(command),
    do: Runner.call(place, Once.wrap(once, command))

  defp call(place, once, command), do: {alone(place, once, command), 0}

  defp reply(place, once, command) do
    with :ok <- Runner.admit(command) do
      if is_list(command),
        do: Runner.reply(place, Once.wrap(once, command)),
        else: alone(place, once, command)
    end
  end

  # A command with very many arguments is still JSON, so nothing can be put in front of it.
  defp alone(place, once, command) do
    with [:ok, reply] <- Runner.together(place, [Once.mark(once), command]), do: reply
  end
end
