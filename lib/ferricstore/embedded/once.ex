defmodule FerricStore.Embedded.Once do
  @moduledoc """
  Expresses the `:once` option, and HTTP's `Idempotency-Key`, with the `ONCE` command.
  """

  alias FerricStore.Embedded.{Attempt, OnceId, Optimistic, Sandbox, Scope, Session, Terms}
  alias FerricStore.Error.Table

  @type option :: OnceId.option()
  @type t :: OnceId.t()
  @type command :: [binary(), ...]

  # What a transaction writes depends on what it has read, so its commands cannot identify it.
  @transaction "FerricStore.transaction/2"

  @doc "Removes the `:once` option. `false` stands for none, as in `once: retry? && id`."
  @spec pop(keyword()) :: {option() | nil, keyword()}
  def pop(options) do
    case Keyword.pop(options, :once) do
      {true, _others} -> raise ArgumentError, "once: needs an id, as in once: [id: order.id]"
      {once, others} -> {once || nil, others}
    end
  end

  @doc "Calls `fun` with the id of an option, without its qualifier if the leader knows none."
  @spec with_id(Scope.site(), option(), (t() -> result)) :: result when result: term()
  def with_id(site, option, fun) do
    {id, seconds, qualifier} = OnceId.parse(option)
    # In a sandbox, each test has ids of its own.
    lease = Sandbox.lease(site.parts.sandbox, site.database)
    id = if lease, do: digest([lease, id]), else: id
    {once, unqualified} = {{id, seconds, qualifier}, {id, seconds, ""}}

    cond do
      qualifier == "" or not site.parts.clustered ->
        fun.(once)

      # A refusal would end the transaction.
      Scope.transaction?(site) ->
        fun.(if qualifier_refused?(call_aside(site, mark(once))), do: unqualified, else: once)

      true ->
        outcome = fun.(once)
        if qualifier_refused?(outcome), do: fun.(unqualified), else: outcome
    end
  end

  defp qualifier_refused?({:error, message}),
    do: String.starts_with?(message, ["ERR the seconds of ONCE", "ERR syntax error", "EXECABORT"])

  defp qualifier_refused?(_outcome), do: false

  defp call_aside(site, command) do
    place = Session.connect(site.store, site.handle, site.database)

    try do
      elem(Session.call(place, command), 0)
    after
      Session.close(place)
    end
  end

  @doc "Returns the command that runs `command` once."
  @spec wrap(t(), command()) :: command()
  def wrap(once, command), do: mark(once) ++ command

  @doc "Returns the first command of a transaction that is to run once."
  @spec mark(t()) :: command()
  def mark({id, seconds, qualifier}), do: ["ONCE", id, seconds <> qualifier]

  @doc "Same as `mark/1`, for a transaction that is identified by `request`, not by its commands."
  @spec mark(t(), binary()) :: command()
  def mark(once, request), do: mark(once) ++ ["FOR", request]

  @doc "Returns the command that looks up the replies of such a transaction."
  @spec lookup(t(), binary()) :: command()
  def lookup({id, _seconds, _qualifier}, request), do: ["FERRICSTORE.ONCE", "GET", id, request]

  @doc """
  Returns the command that precedes a pipeline. It fails if the id has been used for another
  `request`, and the pipeline must not run then.
  """
  @spec claim(t(), term()) :: command()
  def claim(once, request), do: wrap(once, ["ECHO", digest(request)])

  @doc "Returns the id of a pipeline's command, so that a retry runs those that are left."
  @spec step(t(), non_neg_integer()) :: t()
  def step({id, seconds, _qualifier}, index), do: {digest([id, index]), seconds, ""}

  @doc "Hashes nested lists of binaries and small terms, with the same result on every node."
  @spec digest(term()) :: binary()
  def digest(term), do: :crypto.hash(:sha256, frame(term))

  @doc "Runs a command that has the `:once` option."
  @spec run(Scope.site(), option(), command()) :: term()
  def run(site, option, command), do: with_id(site, option, &Scope.run(site, wrap(&1, command)))

  @doc """
  Same as `FerricStore.Embedded.Optimistic.run/2`, but a retry returns the first result. An update
  gives its `key`, which then identifies the request and chooses the group.
  """
  @spec transaction(Scope.site(), option(), Optimistic.plan(), binary() | nil) ::
          Optimistic.outcome()
  def transaction(site, option, plan, key \\ nil) do
    with_id(site, option, fn once ->
      if Scope.transaction?(site),
        do: Attempt.previewed(site, "once:", fn -> nested(site, once, plan, key) end),
        else: outermost(site, once, plan, key)
    end)
  end

  defp outermost(site, once, plan, key) do
    body = fn level ->
      Attempt.enqueue(site, identified(&mark/2, once, key))
      with_result(plan, level, &Attempt.enqueue(site, ["ECHO", &1]))
    end

    # The replies are those of a concurrent attempt if that has committed first.
    committed = fn {result, bytes}, replies ->
      if List.last(replies) == bytes, do: {:ok, result}, else: result(site, replies)
    end

    qualifier = List.delete([elem(once, 2)], "")

    unless_stored(site, identified(&lookup/2, once, key) ++ qualifier, fn ->
      Optimistic.run(site, Map.merge(plan, %{body: body, committed: committed}))
    end)
  end

  # The lookup is a step of the enclosing transaction, whose commit therefore repeats it.
  defp nested(site, {id, _seconds, _qualifier} = once, plan, key) do
    lookup = mark(once, request(key)) ++ ["KEY", key || id, "RESULT"]
    Attempt.note_keys(site, [key || id])
    body = fn level -> with_result(plan, level, &Scope.run(site, lookup ++ [&1])) end

    unless_stored(site, lookup, fn ->
      with {:ok, {result, _bytes}} <- Optimistic.run(site, %{plan | body: body}),
           do: {:ok, result}
    end)
  end

  defp with_result(plan, level, store) do
    result = plan.body.(level)
    {result, tap(Terms.encode(result), store)}
  end

  # A concurrent attempt may have committed meanwhile, and so have made this one give up.
  defp unless_stored(site, lookup, run) do
    stored = fn -> result(site, Scope.run(site, lookup)) end

    with nil <- stored.() do
      try do
        run.()
      catch
        :error, reason ->
          with other when not is_tuple(other) or elem(other, 0) != :ok <- stored.(),
               do: :erlang.raise(:error, reason, __STACKTRACE__)
      else
        {:returned, _rollback} = outcome -> stored.() || outcome
        {:error, message} = error -> if(Table.class(message) == :refused, do: stored.()) || error
        {:ok, result} -> {:ok, result}
      end
    end
  end

  defp identified(command, once, nil), do: command.(once, request(nil))
  defp identified(command, once, key), do: command.(once, request(key)) ++ ["KEY", key]

  defp request(nil), do: @transaction
  defp request(key), do: digest(key)

  defp result(site, replies) when is_list(replies) do
    Enum.find(replies, &match?({:error, _}, &1)) ||
      Terms.decode(List.last(replies), store: site.store)
  end

  defp result(_site, nothing_or_error), do: nothing_or_error

  defp frame(bytes) when is_binary(bytes), do: [<<?$, byte_size(bytes)::64>>, bytes]
  defp frame(list) when is_list(list), do: [<<?*, length(list)::64>> | Enum.map(list, &frame/1)]
  defp frame(other), do: [??, frame(inspect(other, limit: :infinity))]
end
