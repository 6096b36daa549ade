defmodule FerricStore.Embedded.Family do
  @moduledoc """
  A family of functions that `FerricStore` offers as its own.

  `use FerricStore.Embedded.Family, group: "Lists"` in the module that has them notes each documented function. `offer/1`, in
  `FerricStore`, defines it there with the same documentation and types, and a second one that raises what the first returns
  as an error: `get!` for `get`. So a function is written, specified and documented in one place.
  A family can also define the second one itself. A parameter of the type `key()` or `[key()]` gets
  its composite keys encoded there, so that a tuple in any other place is still refused.
  """

  @typedoc "A function: name, parameters, documentation, and its types as `@spec` has them."
  @type function_note :: {atom(), [Macro.t()], String.t(), [Macro.t()]}

  @doc false
  defmacro __using__(options) do
    quote do
      @family_group unquote(Keyword.fetch!(options, :group))
      Module.register_attribute(__MODULE__, :family, accumulate: true)
      @on_definition unquote(__MODULE__)
      @before_compile unquote(__MODULE__)
    end
  end

  @doc false
  def __on_definition__(env, :def, name, parameters, _guards, _body) do
    with {_line, text} when is_binary(text) <- Module.get_attribute(env.module, :doc),
         do: Module.put_attribute(env.module, :family, {name, parameters, text})
  end

  def __on_definition__(_env, _kind, _name, _parameters, _guards, _body), do: :ok

  @doc false
  defmacro __before_compile__(env) do
    types = for {_kind, {:"::", _, [{name, _, _}, _]}, _} <- attribute(env, :type), do: name
    specs = for {:spec, spec, _} <- attribute(env, :spec), do: portable(spec, types, env)

    functions =
      for {name, parameters, text} <- Enum.reverse(attribute(env, :family)) do
        {name, parameters, text, Enum.filter(specs, &of?(&1, name, parameters))}
      end

    quote do
      @doc false
      @spec __family__() :: {String.t(), [FerricStore.Embedded.Family.function_note()]}
      def __family__, do: {@family_group, unquote(Macro.escape(functions))}
    end
  end

  @doc "Defines the functions of these families in the calling module."
  defmacro offer(families) do
    families = Enum.map(Macro.expand(families, __CALLER__), &Macro.expand(&1, __CALLER__))

    definitions =
      for family <- families, {group, functions} = family.__family__(), function <- functions do
        define(family, group, function, raising_variant?(functions, function))
      end

    quote do
      unquote(definitions)

      @doc false
      @spec __families__() :: [module()]
      def __families__, do: unquote(families)
    end
  end

  @doc "Whether a function can return an error, and its family has no variant that raises it."
  @spec raising_variant?([function_note()], function_note()) :: boolean()
  def raising_variant?(functions, {name, parameters, _text, specs}) do
    Enum.any?(specs, &may_fail?/1) and
      not Enum.any?(functions, fn {other, others, _text, _specs} ->
        other == :"#{name}!" and length(others) == length(parameters)
      end)
  end

  @doc "Whether a parameter takes a key, a list of them, pairs that begin with one, or none."
  @spec keys_in([Macro.t()], non_neg_integer()) :: :key | :keys | :pairs | nil
  def keys_in(specs, index) do
    kinds =
      for spec <- specs, type = Enum.at(parameters(spec), index), kind <- kinds(type), do: kind

    cond do
      Enum.any?(kinds, &(is_list(&1) and Enum.any?(&1, fn kind -> key?(kind) end))) -> :keys
      Enum.any?(kinds, &key?/1) -> :key
      Enum.any?(for {_type, _meta, [{first, _}]} <- kinds, do: key?(first)) -> :pairs
      true -> nil
    end
  end

  defp define(family, group, {name, parameters, text, specs}, raising?) do
    raising = :"#{name}!"
    variables = parameters |> Enum.map(&variable/1) |> Enum.with_index(&argument(&1, &2, specs))
    arity = length(parameters)
    plain = quote do: unquote(family).unquote(name)(unquote_splicing(variables))

    first =
      quote do
        @doc unquote(text)
        @doc group: unquote(group)
        unquote_splicing(for spec <- specs, do: quote(do: @spec(unquote(spec))))
        def unquote(name)(unquote_splicing(parameters)), do: unquote(plain)
      end

    if raising? do
      second =
        quote do
          @doc unquote("Same as `#{name}/#{arity}`, but raises `FerricStore.Error` on error.")
          @doc group: unquote(group)
          unquote_splicing(for spec <- specs, do: quote(do: @spec(unquote(sure(spec, raising)))))

          def unquote(raising)(unquote_splicing(parameters)),
            do: FerricStore.Error.unwrap(unquote(plain))
        end

      [first, second]
    else
      first
    end
  end

  # One with defaults has a spec for each number of parameters that it takes.
  defp of?(spec, name, parameters) do
    most = length(parameters)
    least = Enum.count(parameters, &(not match?({:\\, _, _}, &1)))
    {named, arity} = of(spec)
    named == name and arity in least..most
  end

  @doc "A parameter without its default."
  @spec variable(Macro.t()) :: Macro.t()
  def variable({:\\, _, [variable, _default]}), do: variable
  def variable(variable), do: variable

  defp argument({:options, _meta, _context} = variable, _index, _specs),
    do: quote(do: FerricStore.Embedded.Argument.options!(unquote(variable)))

  defp argument(variable, index, specs) do
    case keys_in(specs, index) do
      :keys -> quote do: FerricStore.Embedded.Argument.keys(unquote(variable))
      :key -> quote do: FerricStore.Embedded.Argument.key(unquote(variable))
      _other -> variable
    end
  end

  defp parameters({:when, _, [spec, _]}), do: parameters(spec)
  defp parameters({:"::", _, [{_name, _, parameters}, _result]}), do: parameters || []

  defp key?(kind), do: match?({{:., _, [_module, :key]}, _, []}, kind)

  defp attribute(env, name), do: Module.get_attribute(env.module, name) || []

  defp of({:when, _, [spec, _]}), do: of(spec)
  defp of({:"::", _, [{name, _, parameters}, _result]}), do: {name, length(parameters || [])}

  # Elsewhere the family's own types have another module's name before theirs, and its aliases mean nothing.
  defp portable(spec, types, env) do
    Macro.prewalk(spec, fn
      {:__aliases__, _, _} = name ->
        Macro.expand(name, env)

      {name, meta, parameters} = node when is_atom(name) and is_list(parameters) ->
        if name in types and Keyword.get(meta, :line) != nil and parameters == [],
          do: {{:., [], [env.module, name]}, [], []},
          else: node

      node ->
        node
    end)
  end

  defp may_fail?({:when, _, [spec, _]}), do: may_fail?(spec)
  defp may_fail?({:"::", _, [_head, result]}), do: Enum.any?(kinds(result), &error?/1)

  @doc "The type of the raising variant, which has this name."
  @spec sure(Macro.t(), atom()) :: Macro.t()
  def sure({:when, meta, [spec, types]}, name), do: {:when, meta, [sure(spec, name), types]}

  def sure({:"::", meta, [{_name, head, parameters}, result]}, name) do
    kinds = Enum.reject(kinds(result), &error?/1)
    {:"::", meta, [{name, head, parameters}, Enum.reduce(kinds, &{:|, [], [&2, &1]})]}
  end

  defp kinds({:|, _, [first, rest]}), do: kinds(first) ++ kinds(rest)
  defp kinds(kind), do: [kind]

  defp error?({{:., _, [_module, :error]}, _, []}), do: true
  defp error?(_kind), do: false
end
