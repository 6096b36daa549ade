defmodule FerricStore.Adapters.Commands do
  @moduledoc false
  # How the adapters run commands.

  require Logger
  alias FerricStore.{Embedded, Options}
  alias FerricStore.Embedded.{Argument, Scope}

  @doc "Returns the `:target` option with its defaults, so that no enclosing call supplies others."
  @spec target!(keyword()) :: Embedded.target()
  def target!(options) do
    types = [store: {:optional, :name}, db: {:optional, {:integer, 0..65_535}}]
    given = [target: options[:target] || []]
    %{target: target} = Options.validate!(given, [], target: {:nested, types})
    [store: target[:store] || FerricStore, db: target[:db] || 0]
  end

  @doc """
  Warns of options that would leave an adapter with its defaults: misspellings of its `own`, and
  `:store` or `:db` outside of `:target`.
  """
  @spec warn_of_ignored(keyword(), [atom()], module()) :: :ok
  def warn_of_ignored(options, own, adapter) do
    for name <- [:store, :db], Keyword.has_key?(options, name) do
      Logger.warning(
        "#{inspect(adapter)} ignores the option :#{name}; write target: [#{name}: …]"
      )
    end

    Options.warn_of_misspellings(options, [:target | own], adapter)
  end

  @doc "Runs commands atomically and returns their replies. Needs no scripting."
  @spec atomic!([[Argument.t()]], Embedded.target()) :: [term()]
  def atomic!(commands, target) do
    commands
    |> FerricStore.pipeline([atomic: true] ++ target)
    |> FerricStore.Error.unwrap()
    |> Enum.map(&FerricStore.Error.unwrap/1)
  end

  @doc "Raises inside `FerricStore.transaction/2`, where a write has no result until the commit."
  @spec outside_transaction!(String.t()) :: :ok
  def outside_transaction!(operation) do
    if Scope.transaction?(),
      do: raise(ArgumentError, "#{operation} cannot be used inside FerricStore.transaction/2")

    :ok
  end

  @doc """
  Returns the result of `fun`, or `{:error, exception}` if a command fails or the store is not
  running. For libraries whose callers expect an outage to be an error tuple.
  """
  @spec attempt((() -> result)) :: result | {:error, Exception.t()} when result: term()
  def attempt(fun) do
    fun.()
  rescue
    error in FerricStore.Error ->
      {:error, error}

    error in ArgumentError ->
      if FerricStore.Store.unknown_name?(error),
        do: {:error, error},
        else: reraise(error, __STACKTRACE__)
  end
end
