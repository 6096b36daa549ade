defmodule FerricStore.Adapters.Library do
  @moduledoc false
  # Decides at compile time what to build for an optional library. A version that an adapter does
  # not support must not break the build of an application that never uses the adapter, so it gets
  # a module that raises when it is used.

  @doc "Whether a module of an optional library is available."
  @spec has?(module()) :: boolean()
  def has?(module), do: match?({:module, _}, Code.ensure_compiled(module))

  @doc "Whether a library's version meets a requirement. An unknown version is assumed to."
  @spec matches?(atom(), String.t()) :: boolean()
  def matches?(app, requirement) do
    case version(app) do
      nil -> true
      version -> Version.match?(%{version | pre: []}, requirement)
    end
  end

  @doc """
  Defines `adapter` as a module whose entry points raise an error that names both versions.

  `:callbacks` lists them as `behaviour_info/1` does. With `:behaviour`, the module also declares
  that behaviour and has all of its callbacks, for a library that checks before it calls.
  """
  @spec refuse(module(), atom(), String.t(), keyword()) :: :ok
  def refuse(adapter, app, requirement, options) do
    message =
      "#{inspect(adapter)} needs #{app} #{requirement}, " <>
        "but this application has #{version(app) || "another version"}"

    behaviours = List.wrap(options[:behaviour])
    required = Enum.flat_map(behaviours, & &1.behaviour_info(:callbacks))
    callbacks = Enum.uniq(Keyword.get(options, :callbacks, []) ++ required)

    body =
      quote do
        @moduledoc false
        unquote_splicing(for name <- behaviours, do: quote(do: @behaviour(unquote(name))))
        unquote_splicing(for callback <- callbacks, do: raising(callback, message))
      end

    Module.create(adapter, body, Macro.Env.location(__ENV__))
    :ok
  end

  defp raising({name, arity}, message) do
    # A macro is listed with the caller's environment as an additional argument.
    {kind, name, arity} =
      case String.split(Atom.to_string(name), "MACRO-") do
        ["", macro] -> {:defmacro, String.to_atom(macro), arity - 1}
        _function -> {:def, name, arity}
      end

    head = {name, [], List.duplicate(Macro.var(:_, nil), arity)}
    quote do: Kernel.unquote(kind)(unquote(head), do: raise(ArgumentError, unquote(message)))
  end

  # Read from the file, because loading the application would outlast the compilation.
  defp version(app) do
    with path when is_list(path) <- :code.where_is_file(~c"#{app}.app"),
         {:ok, [{:application, ^app, properties}]} <- :file.consult(path),
         {:ok, version} <- Version.parse(to_string(properties[:vsn])) do
      version
    else
      _unknown -> nil
    end
  end
end
