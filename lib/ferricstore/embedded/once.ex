defmodule FerricStore.Embedded.Once do
  @moduledoc """
  Expresses the `:once` option, and HTTP's `Idempotency-Key`, with the `ONCE` command.
  """

  alias FerricStore.Embedded.{Argument, Attempt, Optimistic, Sandbox, Scope, Terms}
  alias FerricStore.Interval

  @typedoc "An id, or an id and for how many seconds it is remembered."
  @type option :: Argument.t() | {Argument.t(), pos_integer() | Interval.t()}

  @typedoc "An id and its seconds, as arguments of `ONCE`."
  @type t :: {id :: binary(), seconds :: binary()}

  @type command :: [binary(), ...]

  @default_seconds 3600

  # What a transaction writes depends on what it has read, so its commands cannot identify it.
  @transaction "FerricStore.transaction/2"

  @doc "Returns an id with its seconds."
  @spec new(option()) :: t()
  def new({id, seconds}),
    do: {Argument.to_binary(id), Argument.to_binary(Interval.to(seconds, :second))}

  def new(id), do: new({id, @default_seconds})

  @doc "Same as `new/1`, but in a sandbox each test has ids of its own."
  @spec new(option(), Scope.site()) :: t()
  def new(option, site) do
    {id, seconds} = new(option)

    case Sandbox.lease(site.parts.sandbox, site.database) do
      nil -> {id, seconds}
      lease -> {digest([lease, id]), seconds}
    end
  end

  @doc "Returns the command that runs `command` once."
  @spec wrap(t(), command()) :: command()
  def wrap({id, seconds}, command), do: ["ONCE", id, seconds | command]

  @doc "Returns the first command of a transaction that is to run once."
  @spec mark(t()) :: command()
  def mark({id, seconds}), do: ["ONCE", id, seconds]

  @doc "Same as `mark/1`, for a transaction that is identified by `request`, not by its commands."
  @spec mark(t(), binary()) :: command()
  def mark(once, request), do: mark(once) ++ ["FOR", request]

  @doc "Returns the command that looks up the replies of such a transaction."
  @spec lookup(t(), binary()) :: command()
  def lookup({id, _seconds}, request), do: ["FERRICSTORE.ONCE", "GET", id, request]

  @doc """
  Returns the command that precedes a pipeline. It fails if the id has been used for another
  `request`, and the pipeline must not run then.
  """
  @spec claim(t(), term()) :: command()
  def claim(once, request), do: wrap(once, ["ECHO", digest(request)])

  @doc "Returns the id of a pipeline's command, so that a retry runs those that are left."
  @spec step(t(), non_neg_integer()) :: t()
  def step({id, seconds}, index), do: {digest([id, index]), seconds}

  @doc "Hashes nested lists of binaries and small terms, with the same result on every node."
  @spec digest(term()) :: binary()
  def digest(term), do: :crypto.hash(:sha256, frame(term))

  @doc "Runs a command that has the `:once` option."
  @spec run(Scope.site(), option(), command()) :: term()
  def run(site, option, command), do: Scope.run(site, wrap(new(option, site), command))

  @doc """
  Same as `FerricStore.Embedded.Optimistic.run/3`, but a retry returns the first result. An update
  gives its `key`, which then identifies the request and chooses the group.
  """
  @spec transaction(Scope.site(), Attempt.mode(), option(), (() -> term()), binary() | nil) ::
          term()
  def transaction(site, mode, option, fun, key \\ nil) do
    once = new(option, site)

    marked = fn ->
      Attempt.enqueue(site, identified(&mark/2, once, key))
      tap(fun.(), &Attempt.enqueue(site, ["ECHO", Terms.encode(&1)]))
    end

    with nil <- stored(site, once, key) do
      # A concurrent attempt may have committed first, or have caused this one's rollback.
      case Optimistic.run(site, mode, marked) do
        {:error, _message} = error -> error
        outcome -> stored(site, once, key) || outcome
      end
    end
  end

  defp identified(command, once, nil), do: command.(once, @transaction)
  defp identified(command, once, key), do: command.(once, digest(key)) ++ ["KEY", key]

  defp stored(site, once, key) do
    with replies when is_list(replies) <- Scope.run(site, identified(&lookup/2, once, key)),
         do:
           Enum.find(replies, &match?({:error, _}, &1)) ||
             Terms.decode(List.last(replies), store: site.store)
  end

  defp frame(bytes) when is_binary(bytes), do: [<<?$, byte_size(bytes)::64>>, bytes]
  defp frame(list) when is_list(list), do: [<<?*, length(list)::64>> | Enum.map(list, &frame/1)]
  defp frame(other), do: [??, frame(inspect(other, limit: :infinity))]
end
