defmodule FerricStore.Error do
  @moduledoc """
  A command has failed. The functions that end in `!` raise this, and those of a module with
  `use FerricStore` return it as `{:error, exception}`. The message is the Redis error.

  Match on `reason`:

  | Reason | Meaning |
  |---|---|
  | `:wrong_type` | The key has another type |
  | `:not_a_number` | A value or an argument is not the number that the command needs |
  | `:overflow` | An increment would leave the range of its number |
  | `:no_such_key`, `:no_script`, `:no_group` | What the command names does not exist |
  | `:out_of_range` | A list has no such position |
  | `:exists` | A key or consumer group that the command would create exists |
  | `:syntax` | The command or its arguments are invalid |
  | `:undecodable` | A stored term cannot be decoded |
  | `:locked` | A lock did not become free in time |
  | `:conflict` | A transaction has given up |
  | `:id_reused` | The id of `once:` belongs to another call, or was given in another form |
  | `:cross_slot` | The keys have different slots, in a cluster of several groups |
  | `:timeout` | The `:timeout` has passed, and the call has had no effect |
  | `:out_of_memory` | A memory or data limit is reached |
  | `:stopped` | The store is not running |
  | `:unavailable` | The call has had no effect, and may succeed later: for example, there is no leader |
  | `:unknown_outcome` | A write may or may not have taken effect. See `unknown_outcome?/1` |
  | `:other` | Any other error |

  `code` is the first word of the message, such as `"WRONGTYPE"`, or `"ERR"` for generic errors.
  If `FerricStore.Term` cannot decode a value, `reply` is the command's whole reply, so that what a
  pop has removed is not lost.
  """

  alias FerricStore.Error.Table

  defexception [:message, :code, :reason, :reply]

  @type t :: %__MODULE__{message: String.t(), code: String.t(), reason: atom(), reply: term()}

  # By the beginning of the message. Redis's texts do not change.
  @reasons [
    wrong_type: ["WRONGTYPE ", "ERR WRONGTYPE "],
    not_a_number: ["ERR value is not a", "ERR hash value is not a"],
    overflow: ["ERR increment or decrement would overflow", "ERR increment would produce NaN"],
    no_such_key: ["ERR no such key", "ERR key does not exist", "ERR TSDB: the key does not exist"],
    no_script: ["NOSCRIPT ", "ERR Function not found"],
    no_group: ["NOGROUP "],
    out_of_range: ["ERR index out of range"],
    exists: ["BUSYKEY ", "BUSYGROUP ", "ERR TSDB: key already exists"],
    syntax: ["ERR syntax error", "ERR wrong number of arg", "ERR unknown ", "ERR invalid expire"],
    undecodable: ["ERR the value is not an Erlang term"],
    locked: ["LOCKED "],
    cross_slot: ["CROSSSLOT "],
    timeout: ["TIMEOUT "],
    out_of_memory: ["OOM "]
  ]

  @impl Exception
  def exception(message) when is_binary(message) do
    [code | _rest] = String.split(message, " ", parts: 2)
    code = if code =~ ~r/^[A-Z]+$/, do: code, else: "ERR"
    %__MODULE__{message: message, code: code, reason: reason(message)}
  end

  defp reason("EXECABORT Transaction discarded because of: " <> cause), do: reason(cause)

  defp reason(message) do
    known = Enum.find(@reasons, &String.starts_with?(message, elem(&1, 1)))

    case {Table.class(message), Table.name(message), known} do
      {:unknown_outcome, _name, _known} -> :unknown_outcome
      {_class, name, _known} when name in [:turn_overrun, :slow_listing] -> :conflict
      {_class, name, _known} when name in [:stopped, :conflict, :id_reused] -> name
      {_class, _name, {reason, _beginnings}} -> reason
      {:unavailable, _name, nil} -> :unavailable
      {:refused, _name, nil} -> :other
    end
  end

  @doc """
  Raises if the result is an error tuple, and returns it unchanged otherwise.

      iex> FerricStore.Error.unwrap("value")
      "value"
      iex> FerricStore.Error.unwrap({:error, "NOSCRIPT No matching script."})
      ** (FerricStore.Error) NOSCRIPT No matching script.
  """
  @spec unwrap({:error, String.t()} | result) :: result when result: term()
  def unwrap({:error, message}) when is_binary(message), do: raise(__MODULE__, message)
  def unwrap(result), do: result

  @doc """
  Whether an error, or its message, leaves open if a write has taken effect. That happens when the
  leader of a cluster fails during the call, when the disk fails, and after some timeouts. Such a
  call is safe to repeat if it has the `:once` option.

      iex> FerricStore.Error.unknown_outcome?("TIMEOUT the log was not synced in time; a write may still take effect")
      true
      iex> FerricStore.Error.unknown_outcome?({:error, "CLUSTERDOWN This node cannot reach a leader"})
      false
  """
  @spec unknown_outcome?(term()) :: boolean()
  def unknown_outcome?(%__MODULE__{message: message}), do: unknown_outcome?(message)
  def unknown_outcome?({:error, message}), do: unknown_outcome?(message)

  def unknown_outcome?(message) when is_binary(message),
    do: Table.class(message) == :unknown_outcome

  def unknown_outcome?(_other), do: false

  # The result of a caller's function is tagged `:returned` on its way out, because it may look like
  # an error of the store. These two remove the tag.
  @doc false
  @spec untag(term()) :: term()
  def untag({:returned, result}), do: result
  def untag(outcome), do: outcome

  @doc false
  @spec untag!(term()) :: term()
  def untag!(outcome), do: outcome |> unwrap() |> untag()
end
