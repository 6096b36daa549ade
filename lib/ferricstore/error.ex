defmodule FerricStore.Error do
  @moduledoc """
  Raised by the functions that end in `!` when a command fails. The message is the Redis error.

  `code` is the first word of the message, such as `"WRONGTYPE"`, or `"ERR"` for generic errors.
  """

  defexception [:message, :code]

  @type t :: %__MODULE__{message: String.t(), code: String.t()}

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
