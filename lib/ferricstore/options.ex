defmodule FerricStore.Options do
  @moduledoc false
  # Validates the options of the children that an application starts. `Keyword.validate!/2` and a
  # failed match print whole option lists, which hold passwords. These messages show at most the
  # value of the wrong option, and only if it is a plain one that is not marked as a secret.

  require Logger
  alias FerricStore.Interval

  @type type ::
          :atom
          | :boolean
          | :flag
          | :ip_address
          | :name
          | :path
          | :port
          | :ratio
          | :string
          | {:integer, Range.t()}
          | {:one_of, [term()]}
          | {:function, arity()}
          | {:time, Interval.base_unit(), Range.t()}
          | {:list | :optional | :secret, type()}
          | {:either | :tuple, [type()]}
          | {:nested, schema()}

  @typedoc "The type of each option. One that is not `:optional` needs a value or a default."
  @type schema :: [{atom(), type()}]

  @min_similarity 0.77

  @doc "Returns the options with their defaults, or raises `ArgumentError`."
  @spec validate!(term(), defaults :: keyword(), schema()) :: map()
  def validate!(options, defaults, schema) do
    case cast(known!(options, defaults, Keyword.keys(schema)), schema) do
      {:ok, options} -> options
      {:error, message} -> raise ArgumentError, message
    end
  end

  @doc "Checks only the names, which are those of `defaults` and `others`, and adds the defaults."
  @spec known!(term(), defaults :: keyword(), others :: [atom()]) :: map()
  def known!(options, defaults, others \\ []) do
    case check_names(keyword!(options), Enum.uniq(Keyword.keys(defaults) ++ others)) do
      :ok -> Map.new(defaults ++ options)
      {:error, message} -> raise ArgumentError, message
    end
  end

  @doc "Returns its argument if it is a keyword list, and raises otherwise."
  @spec keyword!(term()) :: keyword()
  def keyword!(options) do
    if Keyword.keyword?(options),
      do: options,
      else: raise(ArgumentError, "the options must be a keyword list, got: #{outline(options)}")
  end

  @doc "Checks the values that `schema` names, and converts those that have several forms."
  @spec cast(map(), schema()) :: {:ok, map()} | {:error, String.t()}
  def cast(options, schema) do
    Enum.reduce_while(schema, {:ok, options}, fn {name, type}, {:ok, options} ->
      case convert(type, options[name]) do
        {:ok, value} ->
          {:cont, {:ok, Map.replace(options, name, value)}}

        {:error, message} ->
          {:halt, {:error, "#{name}: #{message}"}}

        :error ->
          {:halt, {:error, "#{name}: must be #{describe(type)}#{got(type, options[name])}"}}
      end
    end)
  end

  @doc """
  Warns of names that are probably misspellings of `own`. For options that are shared with another
  library, whose own names we do not know.
  """
  @spec warn_of_misspellings(keyword(), [atom()], module()) :: :ok
  def warn_of_misspellings(options, own, owner) do
    for {name, _value} <- options, name not in own, meant = nearest(name, own) do
      Logger.warning(
        "#{inspect(owner)} ignores the option #{inspect(name)}; did you mean #{inspect(meant)}?"
      )
    end

    :ok
  end

  defp check_names(options, known) do
    names = Keyword.keys(options)

    case {Enum.reject(names, &(&1 in known)), names -- known} do
      {[], []} ->
        :ok

      {[], [repeated | _]} ->
        {:error, "the option #{inspect(repeated)} is given twice"}

      {unknown, _} ->
        {:error, "unknown options: #{inspect(unknown)}; #{hint(hd(unknown), known)}"}
    end
  end

  defp hint(name, known) do
    case nearest(name, known) do
      nil -> "the valid ones are #{inspect(Enum.sort(known), limit: :infinity)}"
      meant -> "did you mean #{inspect(meant)}?"
    end
  end

  defp nearest(name, known) do
    similarity = &String.jaro_distance(Atom.to_string(&1), Atom.to_string(name))
    best = Enum.max_by(known, similarity)
    if similarity.(best) >= @min_similarity, do: best
  end

  defp convert({:secret, type}, value), do: convert(type, value)
  defp convert({:optional, _type}, absent) when absent in [nil, false], do: {:ok, nil}
  defp convert({:optional, type}, value), do: convert(type, value)
  defp convert(:flag, nil), do: {:ok, false}

  defp convert({:either, types}, value),
    do: Enum.find_value(types, :error, &with(:error <- convert(&1, value), do: nil))

  defp convert({:list, type}, list) when length(list) >= 0,
    do: convert_each(Enum.map(list, &{type, &1}))

  defp convert({:tuple, types}, tuple) when tuple_size(tuple) == length(types) do
    with {:ok, values} <- convert_each(Enum.zip(types, Tuple.to_list(tuple))),
         do: {:ok, List.to_tuple(values)}
  end

  defp convert({:nested, schema}, options) when is_map(options) or is_list(options) do
    options = if is_map(options), do: Map.to_list(options), else: options

    with true <- Keyword.keyword?(options) or :error,
         :ok <- check_names(options, Keyword.keys(schema)),
         do: cast(Map.new(options), schema)
  end

  defp convert({:time, unit, range}, time) do
    with {:ok, count} <- Interval.convert(time, unit), do: convert({:integer, range}, count)
  end

  defp convert(:path, [_ | _] = chardata) do
    convert(:path, IO.chardata_to_string(chardata))
  rescue
    _not_chardata -> :error
  end

  defp convert(type, value), do: if(valid?(type, value), do: {:ok, value}, else: :error)

  defp convert_each(pairs) do
    results = Enum.map(pairs, fn {type, value} -> convert(type, value) end)
    Enum.find(results, &(not match?({:ok, _}, &1))) || {:ok, Enum.map(results, &elem(&1, 1))}
  end

  defp valid?(:atom, value), do: is_atom(value) and value != nil
  defp valid?(type, value) when type in [:boolean, :flag], do: is_boolean(value)
  defp valid?(:ip_address, value), do: is_tuple(value) and is_list(:inet.ntoa(value))
  defp valid?(:name, {:global, _term}), do: true
  defp valid?(:name, {:via, module, _term}), do: is_atom(module)
  defp valid?(:name, value), do: valid?(:atom, value)
  defp valid?(:path, value), do: valid?(:string, value) and value != "" and not (value =~ <<0>>)
  defp valid?(:port, value), do: valid?({:integer, 0..65_535}, value)
  defp valid?(:ratio, value), do: is_number(value) and value >= 0 and value <= 1
  defp valid?(:string, value), do: is_binary(value) and String.valid?(value)
  defp valid?({:integer, range}, value), do: is_integer(value) and value in range
  defp valid?({:one_of, values}, value), do: value in values
  defp valid?({:function, arity}, value), do: is_function(value, arity)
  defp valid?(_compound_type, _value), do: false

  defp describe(:atom), do: "an atom"
  defp describe(type) when type in [:boolean, :flag], do: "true or false"
  defp describe(:ip_address), do: "an IP address such as {127, 0, 0, 1}"
  defp describe(:name), do: "an atom, {:global, term} or {:via, module, term}"
  defp describe(:path), do: "a path"
  defp describe(:port), do: "a port number from 0 to 65535"
  defp describe(:ratio), do: "a number from 0 to 1"
  defp describe(:string), do: "a string"
  defp describe({:integer, range}), do: "an integer from #{range.first} to #{range.last}"
  defp describe({:one_of, values}), do: Enum.map_join(values, " or ", &inspect/1)
  defp describe({:function, arity}), do: "a function of arity #{arity}"
  defp describe({:list, type}), do: "a list whose elements are each #{describe(type)}"
  defp describe({:either, types}), do: Enum.map_join(types, " or ", &describe/1)
  defp describe({:tuple, types}), do: "{#{Enum.map_join(types, ", ", &describe/1)}}"
  defp describe({wrapper, type}) when wrapper in [:optional, :secret], do: describe(type)

  defp describe({:nested, schema}),
    do: "a keyword list or map with #{Enum.map_join(schema, ", ", &inspect(elem(&1, 0)))}"

  defp describe({:time, unit, range}),
    do: "#{range.first} to #{range.last} #{unit}s, or a time with its unit"

  # A string in place of a list or of nested options may be meant as their secret.
  defp got(_type, nil), do: ", but it is not set"
  defp got({:optional, type}, value), do: got(type, value)
  defp got({kind, _type}, value) when kind in [:secret, :nested], do: ", got: #{outline(value)}"

  defp got(_type, value) when is_atom(value) or is_number(value) or is_binary(value),
    do: ", got: #{inspect(value, printable_limit: 100)}"

  defp got(_type, value), do: ", got: #{outline(value)}"

  defp outline(value) when is_binary(value), do: "a binary"
  defp outline(value) when is_list(value), do: "a list with other contents"
  defp outline(value) when is_map(value), do: "a map"
  defp outline(value) when is_tuple(value), do: "a tuple"
  defp outline(value) when is_number(value), do: "a number"
  defp outline(value) when is_atom(value), do: "an atom"
  defp outline(_value), do: "another kind of term"
end
