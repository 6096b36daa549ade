defmodule FerricStore.REST.JSON do
  @moduledoc "Commands out of JSON and replies into it, on a dirty scheduler if they are long."

  alias FerricStore.Native

  # Bytes that are decoded or encoded on a normal scheduler.
  @quick 64 * 1024

  @doc "The words of one command."
  @spec command(binary()) :: {:ok, [binary()]} | {:error, String.t()}
  def command(text) do
    case decode(text) do
      {:ok, [word | _] = words} when is_binary(word) -> {:ok, words}
      {:ok, _several_or_none} -> {:error, "ERR a command is an array of texts and numbers"}
      error -> error
    end
  end

  @doc "Those of several."
  @spec commands(binary()) :: {:ok, [[binary()]]} | {:error, String.t()}
  def commands(text) do
    case decode(text) do
      {:ok, [words | _] = commands} when is_list(words) -> {:ok, commands}
      {:ok, _one_or_none} -> {:error, "ERR several commands are an array of arrays"}
      error -> error
    end
  end

  @doc "A reply as an object with `result` or `error`."
  @spec result(term(), encoded? :: boolean()) :: iodata()
  def result({:error, message}, _encoded?), do: ["{\"error\":", encode(message), "}"]
  def result(reply, encoded?), do: ["{\"result\":", encode(reply, encoded?), "}"]

  @doc "Texts, numbers, lists, and maps whose keys are texts. With `encoded?` texts are in base64."
  @spec encode(term(), boolean()) :: binary()
  def encode(term, encoded? \\ false) do
    if :erlang.external_size(term) <= @quick,
      do: Native.json_reply(term, encoded?),
      else: Native.json_reply_dirty(term, encoded?)
  end

  defp decode(text) when byte_size(text) <= @quick, do: Native.json_commands(text)
  defp decode(text), do: Native.json_commands_dirty(text)
end
