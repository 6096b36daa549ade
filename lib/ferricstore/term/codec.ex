defmodule FerricStore.Term.Codec do
  @moduledoc false
  # Encodes the arguments of `FerricStore.Term`, and decodes its replies.

  alias FerricStore.Embedded.{TermKey, Terms}
  alias FerricStore.Error

  @typedoc """
  Where a reply has terms. `{:each, shape}` stands for a list or map of such elements, or for one.
  """
  @type shape :: :raw | :term | {:each, shape()} | {:tuple, [shape()]}

  @doc "Encodes a term as `FerricStore.put/3` does."
  @spec value(term()) :: binary()
  defdelegate value(term), to: Terms, as: :encode

  @doc "Encodes a term that the store compares, so equal terms need equal bytes on every OTP."
  @spec member(term()) :: binary()
  def member(<<first, _rest::binary>> = text) when first != 131, do: text
  def member(""), do: ""
  def member(term), do: TermKey.encode(term)

  @doc "Encodes each element of a list with `member/1`."
  @spec members([term()]) :: [binary()]
  def members(terms) when is_list(terms), do: Enum.map(terms, &member/1)

  def members(other),
    do: raise(ArgumentError, "expected a list of terms, got: #{inspect(other)}")

  @doc "Encodes the fields and values of a hash or a stream's entry."
  @spec fields(Enumerable.t({term(), term()})) :: [{binary(), binary()}]
  def fields(pairs), do: Enum.map(pairs, fn {field, term} -> {member(field), value(term)} end)

  @doc "Encodes the members of a sorted set."
  @spec scored(Enumerable.t({term(), score})) :: [{binary(), score}] when score: term()
  def scored(entries), do: Enum.map(entries, fn {term, score} -> {member(term), score} end)

  @doc "Calls `command` with the options that it knows, raises its error and decodes its reply."
  @spec run(keyword(), shape(), (keyword() -> term())) :: term()
  def run(options, shape \\ :raw, command),
    do: options |> Terms.without_trust() |> command.() |> Error.unwrap() |> decode(shape, options)

  @doc "Decodes a reply. If that fails, the error has the reply, which may be the only copy."
  @spec decode(term(), shape(), keyword()) :: term()
  def decode(reply, shape, options) do
    walk(reply, shape, options)
  rescue
    error in Error ->
      message =
        error.message <> ". This exception's :reply has the bytes, which a pop has removed"

      reraise %{error | message: message, reply: reply}, __STACKTRACE__
  end

  defp walk(bytes, :term, options) when is_binary(bytes) do
    {:ok, term} = Error.unwrap(Terms.decode(bytes, options))
    TermKey.restore(term)
  end

  defp walk(list, {:each, shape}, options) when is_list(list),
    do: Enum.map(list, &walk(&1, shape, options))

  defp walk(map, {:each, shape}, options) when is_map(map),
    do: Map.new(map, &walk(&1, shape, options))

  defp walk(one, {:each, shape}, options), do: walk(one, shape, options)

  defp walk(tuple, {:tuple, shapes}, options) when is_tuple(tuple) do
    tuple
    |> Tuple.to_list()
    |> Enum.with_index(&walk(&1, Enum.at(shapes, &2, :raw), options))
    |> List.to_tuple()
  end

  # Such as nil, or :queued in a transaction.
  defp walk(other, _shape, _options), do: other
end
