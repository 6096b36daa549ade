defmodule FerricStore.Embedded.Search do
  @moduledoc """
  Search indexes and their queries. See the [guide](search.md). Call these functions through
  `FerricStore`.
  """

  use FerricStore.Embedded.Family, group: "Search"
  alias FerricStore.Embedded
  alias FerricStore.Embedded.Argument

  @typedoc "A value for `$name` in a query. A vector is sent as 32-bit floats."
  @type parameter :: binary() | number() | atom() | {:vector, [number()]}

  @typedoc "A matching key. A whole JSON document is the field `\"$\"`, as text."
  @type document :: %{
          required(:key) => binary(),
          required(:fields) => %{binary() => binary()},
          optional(:score) => float()
        }

  @typedoc "`total` counts all matches, also those beyond `:limit`."
  @type result :: %{total: non_neg_integer(), documents: [document()]}

  @typedoc "The type of a field, with the options of `FT.CREATE` in lower case."
  @type field :: field_type() | {field_type(), keyword()}
  @type field_type :: :tag | :numeric | :text | :geo | :vector

  @search_options [params: [], return: nil, sort_by: nil, offset: 0, limit: 10, scores: false]
  @field_types [:tag, :numeric, :text, :geo, :vector]
  @field_options ~w(separator casesensitive weight nostem indexempty indexmissing sortable)a
  @vector_options ~w(type dim distance_metric m ef_construction ef_runtime compression)a
  @vector_defaults [algorithm: :hnsw, type: :float32, distance_metric: :cosine]

  @doc """
  Creates an index of the hashes or JSON documents whose keys have a prefix.

      iex> FerricStore.create_index("books", [title: :text, year: :numeric], prefix: "book:")
      :ok
      iex> FerricStore.create_index("books", [title: :text])
      {:error, "Index already exists"}

  A field is `:tag`, `:numeric`, `:text`, `:geo` or `:vector`, or a tuple of that and options:

    * `:path` - the hash field or JSONPath. Defaults to the name, or to `$.name` in JSON
    * `:separator`, `:casesensitive`, `:weight`, `:nostem`, `:indexempty`, `:indexmissing` and
      `:sortable` - as in `FT.CREATE`
    * for a vector, `:dim`, which is required; `:algorithm`, `:hnsw` by default or `:flat`;
      `:distance_metric`, `:cosine` by default, `:l2` or `:ip`; `:type`, `:float32` by default;
      `:m`, `:ef_construction`, `:ef_runtime`, and `compression: :sq8` for a byte per dimension

  ## Options

    * `:on` - `:hash`, the default, or `:json`
    * `:prefix` - one prefix or a list. Defaults to all keys
    * `:language` - for stemming. Defaults to `:english`
  """
  @spec create_index(Argument.t(), [{Argument.t(), field()}], keyword()) :: :ok | Embedded.error()
  def create_index(index, fields, options \\ []) do
    {on, options} = Keyword.pop(options, :on, :hash)
    {prefixes, options} = Keyword.pop(options, :prefix, "")
    {words, target} = Argument.options(options, [:language])
    head = ["FT.CREATE", index, "ON", on] ++ counted("PREFIX", Argument.names(prefixes)) ++ words
    Embedded.execute(head ++ ["SCHEMA" | Enum.flat_map(fields, &field(&1, on))], target)
  end

  @doc """
  Removes an index. With `documents: true`, its documents are deleted too.

      iex> FerricStore.create_index("books", title: :text)
      iex> FerricStore.drop_index("books")
      :ok
  """
  @spec drop_index(Argument.t(), keyword()) :: :ok | Embedded.error()
  def drop_index(index, options \\ []) do
    {documents?, target} = Keyword.pop(options, :documents, false)
    Embedded.execute(["FT.DROPINDEX", index | if(documents?, do: ["DD"], else: [])], target)
  end

  @doc """
  Returns the documents that match a query. It sees every write that was acknowledged before it.

  Never interpolate a user's input into the query. Write `$name` and pass the value in `:params`,
  where it cannot be read as query syntax.

      iex> FerricStore.create_index("books", [genre: :tag, year: :numeric], prefix: "book:")
      iex> FerricStore.hset("book:1", %{"genre" => "sci-fi", "year" => 1965})
      iex> FerricStore.search("books", "@genre:{$genre}", params: [genre: "sci-fi"], return: [:year])
      %{total: 1, documents: [%{key: "book:1", fields: %{"year" => "1965"}}]}
      iex> FerricStore.search("books", "@genre:{$genre}", params: [genre: "x} | -@genre:{x"])
      %{total: 0, documents: []}

  A hash stores a vector as little-endian floats:

      iex> FerricStore.create_index("points", at: {:vector, dim: 2, distance_metric: :l2})
      iex> FerricStore.hset("a", %{"at" => for(x <- [3, 4], into: "", do: <<x::float-32-little>>)})
      iex> query = "*=>[KNN 5 @at $origin AS distance]"
      iex> FerricStore.search("points", query, params: [origin: {:vector, [0, 0]}], return: [:distance])
      %{total: 1, documents: [%{key: "a", fields: %{"distance" => "25"}}]}

  Inside `transaction/2`, the commit repeats the query, and the function runs again if its result has
  changed.

  ## Options

    * `:params` - a keyword list or map of `t:FerricStore.Embedded.Search.parameter/0`
    * `:return` - the fields to return. Defaults to all
    * `:sort_by` - a field, or `{field, :asc | :desc}`
    * `:offset`, `:limit` - the range of matches to return. Default to 0 and 10
    * `:scores` - adds each document's relevance. Defaults to `false`
  """
  @spec search(Argument.t(), binary(), keyword()) :: result() | Embedded.error()
  def search(index, query, options \\ []) when is_binary(query) do
    {target, options} = Argument.split(options)
    options = Keyword.validate!(options, @search_options)
    head = ["FT.SEARCH", index, query, "DIALECT", 2, "LIMIT", options[:offset], options[:limit]]

    with %{"total_results" => total, "results" => results} <-
           Embedded.execute(head ++ Enum.flat_map(options, &search_option/1), target),
         do: %{total: total, documents: Enum.map(results, &document/1)}
  end

  defp field({name, {type, options}}, on) when type in @field_types do
    default_path = if on == :json, do: "$.#{name}", else: name
    {path, options} = Keyword.pop(options, :path, default_path)
    [path, "AS", name, type | field_options(type, options)]
  end

  defp field({name, type}, on) when type in @field_types, do: field({name, {type, []}}, on)

  defp field(other, _on) do
    raise ArgumentError,
          "expected a name with one of #{inspect(@field_types)}, got: #{inspect(other)}"
  end

  defp field_options(:vector, options) do
    {algorithm, options} = Keyword.pop(Keyword.merge(@vector_defaults, options), :algorithm)
    counted(algorithm, words(options, @vector_options))
  end

  defp field_options(_type, options), do: words(options, @field_options)

  # The options of a call, such as `:db`, do not apply to a field.
  defp words(options, allowed),
    do: options |> Keyword.validate!(allowed) |> Argument.options(allowed) |> elem(0)

  defp search_option({:params, params}) when params in [[], %{}], do: []

  defp search_option({:params, params}),
    do: counted("PARAMS", Enum.flat_map(params, fn {name, value} -> [name, parameter(value)] end))

  defp search_option({_name, absent}) when absent in [nil, false], do: []
  defp search_option({:return, fields}), do: counted("RETURN", Argument.names(fields))
  defp search_option({:sort_by, {field, order}}), do: ["SORTBY", field, order]
  defp search_option({:sort_by, field}), do: ["SORTBY", field]
  defp search_option({:scores, true}), do: ["WITHSCORES"]
  defp search_option({name, _value}) when name in [:offset, :limit], do: []

  defp parameter({:vector, numbers}), do: for(x <- numbers, into: "", do: <<x::float-32-little>>)

  defp parameter(list) when is_list(list),
    do: raise(ArgumentError, "a parameter cannot be a list; pass a vector as {:vector, numbers}")

  defp parameter(value), do: value

  defp counted(word, items), do: [word, length(items) | items]

  defp document(%{"id" => key} = result) do
    document = %{key: key, fields: Map.get(result, "extra_attributes", %{})}
    if score = result["score"], do: Map.put(document, :score, score), else: document
  end
end
