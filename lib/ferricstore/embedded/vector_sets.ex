defmodule FerricStore.Embedded.VectorSets do
  @moduledoc """
  Vector set commands. See the [guide](vector-sets.md). An element has a name, a vector, and
  optionally attributes, which are the text of a JSON object.

  Call these functions through `FerricStore`. Each accepts the options `:store` and `:db` and can
  return `{:error, message}`.
  """

  use FerricStore.Embedded.Family, group: "Vector sets"
  alias FerricStore.Embedded
  alias FerricStore.Embedded.Argument

  @type key :: Argument.key()
  @type error :: Embedded.error()
  @type options :: Embedded.target()
  @type element :: Argument.t()

  @typedoc "Numbers, or a binary of little-endian 32-bit floats, such as that of an `Nx` tensor."
  @type vector :: [number()] | binary()

  @typedoc "The similarity of two directions: 1 if they are equal, and 0 if they are opposite."
  @type score :: float()

  @typedoc "A name, or a tuple of it with the score, the attributes, or both."
  @type hit ::
          binary() | {binary(), score() | binary() | nil} | {binary(), score(), binary() | nil}

  @typedoc """
  A vector as it is stored: normalized, and then quantized. `:norm` was its length, and with
  `"int8"`, `:range` is the value for which 127 stands.
  """
  @type raw :: %{
          quantization: String.t(),
          bytes: binary(),
          norm: float() | String.t(),
          range: float() | String.t() | nil
        }

  @add_options ~w(quantization m reduce ef attributes)a
  @query_options ~w(withscores withattribs count filter filter_ef ef epsilon truth)a
  @quantizations %{int8: "Q8", f32: "NOQUANT", bin: "BIN"}

  @doc """
  Adds an element or replaces its vector, and returns whether it is new.

      iex> FerricStore.vadd("films", [0.9, 0.1], "Alien", attributes: ~s({"year": 1979}))
      true
      iex> FerricStore.vadd("films", [0.8, 0.1], "Alien")
      false

  ## Options

    * `:attributes` - replaces the attributes, which otherwise stay
    * `:ef` - how many candidates are considered for the element's links. Defaults to 200

  The first call fixes these for the set, and each later one must repeat them:

    * `:quantization` - a dimension takes a byte with `:int8`, the default, four with `:f32`, and a
      bit with `:bin`
    * `:reduce` - projects the vectors onto this many dimensions
    * `:m` - the links of an element in each layer of the graph. Defaults to 16
  """
  @spec vadd(key(), vector(), element(), keyword()) :: boolean() | error()
  def vadd(key, vector, element, options \\ []) do
    {words, target} = words(options, @add_options)
    reduce = if options[:reduce], do: ["REDUCE", options[:reduce]], else: []
    Embedded.execute(["VADD", key | reduce] ++ ["FP32", floats(vector), element | words], target)
  end

  @doc """
  Returns the elements that are most similar to a vector or to `{:element, name}`, the nearest first.

      iex> FerricStore.vadd("films", [1, 0], "Alien", attributes: ~s({"year": 1979}))
      iex> FerricStore.vadd("films", [0, 1], "Amadeus", attributes: ~s({"year": 1984}))
      iex> FerricStore.vsim("films", [0.1, 0.9])
      ["Amadeus", "Alien"]
      iex> FerricStore.vsim("films", {:element, "Alien"}, filter: ".year > 1980", withscores: true)
      [{"Amadeus", 0.5}]

  ## Options

    * `:count` - the most elements to return. Defaults to 10
    * `:withscores`, `:withattribs` - returns tuples that also have the score, the attributes or both
    * `:filter` - an [expression](vector-sets.md#filter-by-attributes) that the attributes must meet
    * `:filter_ef` - the most candidates that the filter examines
    * `:epsilon` - leaves out the elements whose score is more than this below 1
    * `:ef` - the width of the search. A wider one misses less, and takes longer
    * `:truth` - compares every element, and so misses none
  """
  @spec vsim(key(), vector() | {:element, element()}, keyword()) :: [hit()] | error()
  def vsim(key, query, options \\ []) do
    # With attributes the reply is a map, whose order only the scores can restore.
    asked = if options[:withattribs], do: Keyword.put(options, :withscores, true), else: options
    {words, target} = words(asked, @query_options)

    with %{} = reply <- Embedded.execute(["VSIM", key | query(query)] ++ words, target) do
      for hit <- nearest_first(reply),
          do: if(options[:withscores], do: hit, else: Tuple.delete_at(hit, 1))
    end
  end

  @doc """
  Removes an element, and returns whether it existed. The key is deleted with its last element.

      iex> FerricStore.vadd("films", [1, 0], "Alien")
      iex> FerricStore.vrem("films", "Alien")
      true
  """
  @spec vrem(key(), element(), options()) :: boolean() | error()
  def vrem(key, element, options \\ []), do: Embedded.execute(["VREM", key, element], options)

  @doc """
  Returns whether an element exists.

      iex> FerricStore.vismember("films", "Alien")
      false
  """
  @spec vismember(key(), element(), options()) :: boolean() | error()
  def vismember(key, element, options \\ []),
    do: Embedded.execute(["VISMEMBER", key, element], options)

  @doc """
  Returns the number of elements.

      iex> FerricStore.vadd("films", [1, 0], "Alien")
      iex> FerricStore.vcard("films")
      1
  """
  @spec vcard(key(), options()) :: non_neg_integer() | error()
  def vcard(key, options \\ []), do: Embedded.execute(["VCARD", key], options)

  @doc """
  Returns the number of dimensions of the stored vectors. A missing key is an error.

      iex> FerricStore.vadd("films", [1, 0, 2], "Alien", reduce: 2)
      iex> FerricStore.vdim("films")
      2
  """
  @spec vdim(key(), options()) :: pos_integer() | error()
  def vdim(key, options \\ []), do: Embedded.execute(["VDIM", key], options)

  @doc """
  Returns an element's vector, as far as quantization has preserved it, or `nil`. `raw: true`
  returns its stored form.

  As in Redis, `vadd/4` accepts a vector whose length overflows a 32-bit float when it is squared,
  such as `[1.0e20, 1]`. Its numbers then come back as `"NaN"` or `"inf"`, which Erlang's floats
  cannot hold.

      iex> FerricStore.vadd("films", [2, 0], "Alien")
      iex> FerricStore.vemb("films", "Alien")
      [2.0, 0.0]
      iex> FerricStore.vemb("films", "Alien", raw: true)
      %{quantization: "int8", bytes: <<127, 0>>, norm: 2.0, range: 1.0}
  """
  @spec vemb(key(), element(), keyword()) :: [float() | String.t()] | raw() | nil | error()
  def vemb(key, element, options \\ []) do
    {words, target} = Argument.options(options, [:raw])

    case Embedded.execute(["VEMB", key, element | words], target) do
      [quantization, bytes, norm | range] when words != [] ->
        %{quantization: quantization, bytes: bytes, norm: norm, range: List.first(range)}

      reply ->
        reply
    end
  end

  @doc """
  Returns an element's attributes, or `nil`.

      iex> FerricStore.vadd("films", [1, 0], "Alien", attributes: ~s({"year": 1979}))
      iex> FerricStore.vgetattr("films", "Alien")
      ~s({"year": 1979})
  """
  @spec vgetattr(key(), element(), options()) :: binary() | nil | error()
  def vgetattr(key, element, options \\ []),
    do: Embedded.execute(["VGETATTR", key, element], options)

  @doc """
  Replaces an element's attributes, and returns whether the element exists. `""` removes them.

      iex> FerricStore.vadd("films", [1, 0], "Alien")
      iex> FerricStore.vsetattr("films", "Alien", ~s({"year": 1979}))
      true
  """
  @spec vsetattr(key(), element(), iodata(), options()) :: boolean() | error()
  def vsetattr(key, element, attributes, options \\ []),
    do: Embedded.execute(["VSETATTR", key, element, attributes], options)

  @doc """
  Returns the names in a range, in the order of their bytes. A bound is `"-"`, `"+"`, or a name
  after `"["` to include it or `"("` to exclude it. `:count` limits their number.

      iex> for name <- ["Brazil", "Alien", "Amadeus"], do: FerricStore.vadd("films", [1, 0], name)
      iex> FerricStore.vrange("films", "(Alien", "+", count: 1)
      ["Amadeus"]
  """
  @spec vrange(key(), iodata(), iodata(), keyword()) :: [binary()] | error()
  def vrange(key, from, to, options \\ []) do
    {words, target} = Argument.options(options, [:count])
    # This command takes the number without the word COUNT.
    Embedded.execute(["VRANGE", key, from, to | Enum.drop(words, 1)], target)
  end

  @doc """
  Returns up to `count` distinct random names. A negative count returns exactly that many and allows
  repeats.

      iex> FerricStore.vadd("films", [1, 0], "Alien")
      iex> FerricStore.vrandmember("films", -2)
      ["Alien", "Alien"]
  """
  @spec vrandmember(key(), integer(), options()) :: [binary()] | error()
  def vrandmember(key, count \\ 1, options \\ []),
    do: Embedded.execute(["VRANDMEMBER", key, count], options)

  @doc """
  Returns an element's neighbors in each layer of the graph, the lowest layer last, or `nil`. With
  `withscores: true` they are `{name, score}`, the nearest first.

      iex> FerricStore.vadd("films", [1, 0], "Alien")
      iex> FerricStore.vadd("films", [0, 1], "Amadeus")
      iex> List.last(FerricStore.vlinks("films", "Alien", withscores: true))
      [{"Amadeus", 0.5}]
  """
  @spec vlinks(key(), element(), keyword()) :: [[binary() | {binary(), score()}]] | nil | error()
  def vlinks(key, element, options \\ []) do
    {words, target} = Argument.options(options, [:withscores])

    with [%{} | _] = layers <- Embedded.execute(["VLINKS", key, element | words], target),
         do: Enum.map(layers, &nearest_first/1)
  end

  @doc """
  Returns the size and the settings of a set, or `nil`.

      iex> FerricStore.vadd("films", [1, 0], "Alien", quantization: :bin)
      iex> Map.take(FerricStore.vinfo("films"), ["quant-type", "size"])
      %{"quant-type" => "bin", "size" => 1}
  """
  @spec vinfo(key(), options()) :: map() | nil | error()
  def vinfo(key, options \\ []), do: Embedded.execute(["VINFO", key], options)

  defp words(options, allowed) do
    {target, own} = Argument.split(options)
    {Enum.flat_map(own, &option(&1, allowed)), target}
  end

  defp option({name, value} = option, allowed) do
    case {name in allowed and value not in [nil, false], name} do
      # It precedes the vector.
      {true, :reduce} -> []
      {true, :quantization} -> [quantization(value)]
      {true, :attributes} -> ["SETATTR", value]
      {true, :filter_ef} -> ["FILTER-EF", value]
      _regular_or_unknown -> elem(Argument.options([option], allowed), 0)
    end
  end

  defp quantization(name) do
    @quantizations[name] ||
      raise ArgumentError, "the :quantization must be :int8, :f32 or :bin, got: #{inspect(name)}"
  end

  defp query({:element, name}), do: ["ELE", name]
  defp query(vector), do: ["FP32", floats(vector)]

  defp floats(bytes) when is_binary(bytes), do: bytes

  defp floats(vector) do
    if not (is_list(vector) and Enum.all?(vector, &is_number/1)) do
      raise ArgumentError,
            "a vector must be a list of numbers or a binary, got: #{inspect(vector)}"
    end

    for number <- vector, into: "", do: <<number::float-32-little>>
  end

  defp nearest_first(reply) do
    reply
    |> Enum.map(fn {name, details} -> List.to_tuple([name | List.wrap(details)]) end)
    # The store orders equal scores by name.
    |> Enum.sort()
    |> Enum.sort_by(&elem(&1, 1), :desc)
  end
end
