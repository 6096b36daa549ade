defmodule FerricStore.Embedded.TermKey do
  @moduledoc """
  Turns a term into a key that is the same on every OTP version.

  `:erlang.term_to_binary/2` promises that only within one major version: OTP 26 changed how atoms
  are written and how maps are ordered. This module writes the external term format itself, with
  UTF-8 atoms and sorted maps, so `:erlang.binary_to_term/2` still decodes a key.

  Process identifiers, ports, references and anonymous functions have no meaning in a later VM, and
  are written as the running VM writes them. A struct is written with its fields, which for opaque
  ones such as `Regex` can differ between versions. Only `MapSet` is given a fixed form.
  """

  # Tags of the external term format.
  @version 131
  @float 70
  @bitstring 77
  @small_integer 97
  @integer 98
  @latin1_atom 100
  @small_tuple 104
  @large_tuple 105
  @empty_list 106
  @byte_list 107
  @list 108
  @binary 109
  @small_big 110
  @large_big 111
  @export 113
  @map 116
  @utf8_atom 118
  @small_utf8_atom 119

  @doc """
  Returns the key of a term.

      iex> FerricStore.Embedded.TermKey.encode({:id, 7})
      <<131, 104, 2, 119, 2, "id", 97, 7>>
  """
  @spec encode(term()) :: binary()
  def encode(term) do
    if is_tuple(term) and flat?(term, tuple_size(term)),
      do: encode(term, :utf8),
      else: term |> map_sets(&set/1) |> encode(:utf8)
  end

  defp flat?(_tuple, 0), do: true

  defp flat?(tuple, count) do
    last = elem(tuple, count - 1)
    (is_atom(last) or is_number(last) or is_binary(last)) and flat?(tuple, count - 1)
  end

  @doc "Turns a decoded key into the term that this version of Elixir would have encoded."
  @spec restore(term()) :: term()
  def restore(term), do: map_sets(term, &MapSet.new(Map.keys(&1)))

  @doc """
  Returns the other keys under which earlier releases, which used `:erlang.term_to_binary/2`, may
  have stored a term on any OTP version. The list is empty for most terms without atoms.

      iex> FerricStore.Embedded.TermKey.legacy({:id, 7})
      [<<131, 104, 2, 100, 0, 2, "id", 97, 7>>]
      iex> FerricStore.Embedded.TermKey.legacy("text")
      []
  """
  @spec legacy(term()) :: [binary()]
  def legacy(term) when is_binary(term) or is_number(term), do: []

  def legacy(term) do
    # Elixir 1.14 has a version field in a MapSet, and later versions do not.
    forms = Enum.uniq([map_sets(term, &set/1), map_sets(term, &Map.put(set(&1), :version, 2))])
    forms |> Enum.flat_map(&encodings/1) |> Enum.uniq() |> tl()
  end

  defp encodings(term) do
    # Minor version 1 is the default up to OTP 25, and 2 from OTP 26 on.
    native =
      for minor <- 1..2, do: :erlang.term_to_binary(term, [:deterministic, minor_version: minor])

    [encode(term, :utf8), encode(term, :latin1) | native]
  end

  defp set(members), do: %{__struct__: MapSet, map: members}

  # Replaces each MapSet in a term by what `fun` makes of the map that holds its members.
  defp map_sets(%{__struct__: MapSet, map: %{} = members}, fun), do: fun.(map_sets(members, fun))
  defp map_sets([head | tail], fun), do: [map_sets(head, fun) | map_sets(tail, fun)]

  defp map_sets(term, fun) when is_map(term),
    do: term |> Map.to_list() |> map_sets(fun) |> Map.new()

  defp map_sets(term, fun) when is_tuple(term),
    do: term |> Tuple.to_list() |> map_sets(fun) |> List.to_tuple()

  defp map_sets(term, _fun), do: term

  defp encode(term, atoms), do: IO.iodata_to_binary([@version | write(term, atoms)])

  defp write(term, _atoms) when is_binary(term), do: [<<@binary, byte_size(term)::32>>, term]
  defp write(term, _atoms) when term in 0..255, do: [@small_integer, term]
  defp write(term, _atoms) when term in -0x80000000..0x7FFFFFFF, do: <<@integer, term::32>>
  defp write(term, _atoms) when is_float(term), do: <<@float, term::float-64>>
  defp write(term, atoms) when is_atom(term), do: atom(Atom.to_string(term), atoms)
  defp write([], _atoms), do: <<@empty_list>>

  defp write(term, _atoms) when is_integer(term) do
    digits = :binary.encode_unsigned(abs(term), :little)
    sign = if term < 0, do: 1, else: 0
    [header(byte_size(digits), @small_big, @large_big), sign, digits]
  end

  defp write(term, _atoms) when is_bitstring(term) do
    bits = rem(bit_size(term), 8)
    <<@bitstring, byte_size(term)::32, bits, term::bitstring, 0::size(8 - bits)>>
  end

  defp write(term, atoms) when is_tuple(term) do
    elements = write_all(Tuple.to_list(term), atoms)
    [header(tuple_size(term), @small_tuple, @large_tuple) | elements]
  end

  defp write(term, atoms) when is_list(term) do
    if bytes?(term, 0),
      do: [<<@byte_list, length(term)::16>> | term],
      else: list(term, atoms, 0, [])
  end

  defp write(term, atoms) when is_map(term) do
    # Keys such as 1 and 1.0 compare as equal; their encodings break the tie.
    pairs =
      for {key, value} <- Map.to_list(term),
          do: {key, IO.iodata_to_binary(write(key, atoms)), write(value, atoms)}

    [<<@map, map_size(term)::32>> | for({_, key, value} <- Enum.sort(pairs), do: [key, value])]
  end

  defp write(term, atoms) do
    if is_function(term) and Function.info(term, :type) == {:type, :external} do
      info = Function.info(term)
      [@export | for(part <- [:module, :name, :arity], do: write(info[part], atoms))]
    else
      <<@version, bytes::binary>> = :erlang.term_to_binary(term, minor_version: 2)
      bytes
    end
  end

  defp write_all([], _atoms), do: []
  defp write_all([term | rest], atoms), do: [write(term, atoms) | write_all(rest, atoms)]

  defp header(size, small, _large) when size < 256, do: [small, size]
  defp header(size, _small, large), do: <<large, size::32>>

  defp atom(name, :latin1) do
    case :unicode.characters_to_binary(name, :utf8, :latin1) do
      latin1 when is_binary(latin1) -> [<<@latin1_atom, byte_size(latin1)::16>>, latin1]
      _not_latin1 -> atom(name, :utf8)
    end
  end

  defp atom(name, :utf8) when byte_size(name) < 256,
    do: [@small_utf8_atom, byte_size(name), name]

  defp atom(name, :utf8), do: [<<@utf8_atom, byte_size(name)::16>>, name]

  defp bytes?([], count), do: count <= 0xFFFF
  defp bytes?([byte | rest], count) when byte in 0..255, do: bytes?(rest, count + 1)
  defp bytes?(_other, _count), do: false

  defp list([head | tail], atoms, count, written),
    do: list(tail, atoms, count + 1, [written, write(head, atoms)])

  defp list(tail, atoms, count, written), do: [<<@list, count::32>>, written, write(tail, atoms)]
end
