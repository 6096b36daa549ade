defmodule FerricStore.Bound.Generator do
  @moduledoc false
  # Writes the module of `use FerricStore`, from the notes of `FerricStore.Embedded.Family`.

  alias FerricStore.{Bound, Error, Term}
  alias FerricStore.Embedded.{Family, Terms, Transactions}

  # These return what a caller's function has returned, which may look like an error of the store.
  @tagging %{
    {"fetch", 3} => {Terms, :read_through},
    {"fetch", 4} => {Terms, :read_through},
    {"transaction", 2} => {Bound, :transact},
    {"pipeline", 2} => {Transactions, :pipe}
  }

  @returning_keys [:get_many, :blpop, :brpop, :bzpopmin, :bzpopmax]

  @doc "The body of the module."
  @spec generate(module(), [module()], keyword()) :: Macro.t()
  def generate(module, families, options) do
    options = Keyword.validate!(options, [:otp_app, name: module])

    otp_app =
      options[:otp_app] || raise(ArgumentError, "use FerricStore needs the option :otp_app")

    store = options[:name]

    quote generated: true do
      unquote(lifecycle(otp_app, store))
      unquote(raw_commands(store))
      unquote(for family <- families, do: functions(FerricStore, family, store))

      defmodule unquote(Module.concat(module, "Term")) do
        @moduledoc unquote("The functions of `FerricStore.Term`, for `#{inspect(module)}`.")
        unquote(functions(Term, Term, store))
      end
    end
  end

  defp lifecycle(otp_app, store) do
    quote do
      @doc "Returns the store's options: its configuration, overridden by `options`."
      @spec config(keyword()) :: keyword()
      def config(options \\ []),
        do: Bound.config(__MODULE__, unquote(otp_app), unquote(store), options)

      @doc "Returns a child specification. See `FerricStore.Store.child_spec/1` for the options."
      @spec child_spec(keyword()) :: Supervisor.child_spec()
      def child_spec(options), do: %{FerricStore.child_spec(config(options)) | id: __MODULE__}

      @doc "Opens the store, linked to the caller."
      @spec start_link(keyword()) :: Supervisor.on_start()
      def start_link(options \\ []), do: FerricStore.start_link(config(options))

      @doc "See `FerricStore.stats/1`."
      @spec stats() :: map()
      def stats, do: FerricStore.stats(unquote(store))

      defoverridable child_spec: 1
    end
  end

  defp raw_commands(store) do
    for {name, result} <- [command: :result, command!: :result!] do
      quote do
        @doc "See `FerricStore.command/1`."
        @spec unquote(name)(list(), keyword()) :: term()
        def unquote(name)(arguments, options \\ []) do
          options = Bound.options(options, unquote(store))
          Bound.unquote(result)(FerricStore.command(arguments, options))
        end
      end
    end
  end

  defp functions(api, family, store) do
    {_group, notes} = family.__family__()

    for {name, parameters, _text, specs} = note <- notes do
      arguments = Enum.with_index(parameters, &argument(Family.variable(&1), &2, specs, store))
      call = call(api, name, arguments, store)
      plain = define(api, name, parameters, specs, result(api, name, parameters, call))

      if Family.raising_variant?(notes, note) do
        specs = Enum.map(specs, &Family.sure(&1, :"#{name}!"))

        [
          plain,
          define(api, :"#{name}!", parameters, specs, quote(do: Bound.result!(unquote(call))))
        ]
      else
        plain
      end
    end
  end

  defp define(api, name, parameters, specs, body) do
    quote generated: true do
      @doc unquote("See `#{inspect(api)}.#{name}/#{length(parameters)}`.")
      unquote_splicing(for spec <- specs, do: quote(do: @spec(unquote(with_exceptions(spec)))))
      def unquote(name)(unquote_splicing(parameters)), do: unquote(body)
    end
  end

  defp with_exceptions(spec) do
    Macro.postwalk(spec, fn
      {{:., _, [_module, :error]}, _, []} -> quote(do: {:error, Error.t()})
      other -> other
    end)
  end

  defp argument({:options, _, _} = options, _index, _specs, store),
    do: quote(do: Bound.options(unquote(options), unquote(store)))

  defp argument({name, _, _} = variable, index, specs, _store) do
    case if(name in [:channels, :patterns], do: :keys, else: Family.keys_in(specs, index)) do
      nil -> variable
      check -> quote(do: Bound.unquote(check)(unquote(variable)))
    end
  end

  defp call(FerricStore, :unsubscribe, [either], store) do
    quote do
      if Keyword.keyword?(unquote(either)),
        do: FerricStore.unsubscribe(Bound.options(unquote(either), unquote(store))),
        else: unsubscribe(unquote(either), [])
    end
  end

  defp call(FerricStore, :sort, [key, options], _store),
    do: quote(do: FerricStore.sort(unquote(key), tap(unquote(options), &Bound.key(&1[:into]))))

  defp call(api, name, arguments, store) do
    case {tagging(name, arguments), arguments} do
      {{Terms, function}, [key, ttl, fun | options]} ->
        key = quote(do: FerricStore.Embedded.Argument.key(unquote(key)))
        arguments = [key, ttl, fun, List.first(options, store: store)]
        quote(do: Terms.unquote(function)(unquote_splicing(arguments)))

      {target, arguments} ->
        {module, function} = target || {api, name}
        quote(do: unquote(module).unquote(function)(unquote_splicing(arguments)))
    end
  end

  defp result(Term, name, [keys | _others], call) when name in @returning_keys,
    do: quote(do: Bound.as_given(unquote(call), unquote(keys)))

  defp result(api, name, parameters, call) do
    raises? = String.ends_with?(Atom.to_string(name), "!")

    cond do
      api == Term or name == :rollback -> call
      not raises? -> quote(do: Bound.result(unquote(call)))
      tagging(name, parameters) -> quote(do: Bound.result!(unquote(call)))
      true -> call
    end
  end

  defp tagging(name, arguments),
    do: @tagging[{String.trim_trailing(Atom.to_string(name), "!"), length(arguments)}]
end
