defmodule FerricStore.Embedded.OnceId do
  @moduledoc """
  Reads the value of the `:once` option.

  Earlier releases made one id of different terms: `{:payment, 17}` is `"payment"` for 17 seconds,
  and a list is iodata. Those terms keep their ids, so that a retry finds what such a release has
  stored. They also get a qualifier, by which the store refuses another term with the same id.
  """

  alias FerricStore.Embedded.{Argument, TermKey}
  alias FerricStore.Interval
  require Interval

  @type seconds :: pos_integer() | Interval.t()

  @typedoc "`[id: term]` with an optional `:ttl`, or one of the short forms."
  @type option :: [id: term(), ttl: seconds()] | {term(), seconds()} | term()

  @typedoc "An id, its seconds and its qualifier, which may be empty."
  @type t :: {id :: binary(), seconds :: binary(), qualifier :: binary()}

  @default_seconds 3600

  # The store's limit.
  @max_bytes 256
  @max_tag_bytes 128

  @doc "Returns the id that an option stands for."
  @spec parse(option()) :: t()
  def parse([{name, _value} | _rest] = options) when is_atom(name) do
    options = Keyword.validate!(options, [:id, ttl: @default_seconds])
    id = with nil <- options[:id], do: raise(ArgumentError, "once: needs an :id that is not nil")
    {of_term(id), seconds(options[:ttl]), ""}
  end

  def parse({id, time} = pair) do
    unless time?(time) do
      raise ArgumentError,
            "once: reads a pair as {id, seconds}. If all of it is the id, write " <>
              "once: [id: #{inspect(pair)}]"
    end

    {id, spelling} = of_short(id)
    seconds = seconds(time)
    {id, seconds, qualifier([seconds, ?/, spelling])}
  end

  def parse(id) do
    {id, spelling} = of_short(id)
    {id, seconds(@default_seconds), if(spelling == "", do: "", else: qualifier(spelling))}
  end

  @doc "Returns an id that a client has sent as text."
  @spec of_text(binary(), binary() | nil) :: t()
  def of_text(id, seconds), do: {id, seconds || seconds(@default_seconds), ""}

  defp time?(time) when is_binary(time), do: match?({_count, ""}, Integer.parse(time))
  defp time?(time) when Interval.is_interval(time), do: Interval.convert(time, :second) != :error
  defp time?(time), do: is_number(time)

  defp seconds(time), do: Argument.to_binary(Interval.to(time, :second))

  # Returns the id, and what tells this term from others with that id.
  defp of_short(id) when is_binary(id) or is_atom(id) or is_number(id),
    do: {Argument.to_binary(id), ""}

  defp of_short(id) when is_list(id) do
    {IO.iodata_to_binary(id), TermKey.encode(id)}
  rescue
    ArgumentError -> {of_term(id), ""}
  end

  defp of_short(id), do: {of_term(id), ""}

  # An encoded term begins with the byte 131.
  defp of_term(<<first, _rest::binary>> = text)
       when first != 131 and byte_size(text) <= @max_bytes,
       do: text

  defp of_term(term) do
    with bytes when byte_size(bytes) > @max_bytes <- TermKey.encode(term),
         do: <<131>> <> hash_tag(bytes) <> Base.encode64(:crypto.hash(:sha256, bytes))
  end

  # With several groups, the tag chooses the id's slot.
  defp hash_tag(bytes) do
    with [_before, rest] <- :binary.split(bytes, "{"),
         [tag, _after] when byte_size(tag) <= @max_tag_bytes <- :binary.split(rest, "}") do
      "{" <> tag <> "}"
    else
      _none -> ""
    end
  end

  defp qualifier(spelling),
    do: "/" <> Base.encode64(binary_part(:crypto.hash(:sha256, spelling), 0, 12))
end
