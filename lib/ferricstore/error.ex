defmodule FerricStore.Error do
  @moduledoc """
  Raised by the functions that end in `!` when a command fails. The message is the Redis error.

  `code` is the first word of the message, such as `"WRONGTYPE"`, or `"ERR"` for generic errors.
  If `FerricStore.Term` cannot decode a value, `reply` is the command's whole reply, so that what a
  pop has removed is not lost.
  """

  alias FerricStore.Error.Table

  defexception [:message, :code, :reply]

  @type t :: %__MODULE__{message: String.t(), code: String.t(), reply: term()}

  @impl Exception
  def exception(message) when is_binary(message) do
    [code | _rest] = String.split(message, " ", parts: 2)
    code = if code =~ ~r/^[A-Z]+$/, do: code, else: "ERR"
    %__MODULE__{message: message, code: code}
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
