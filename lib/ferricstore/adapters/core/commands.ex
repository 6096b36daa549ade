defmodule FerricStore.Adapters.Commands do
  @moduledoc false
  # How the adapters run commands.

  alias FerricStore.Embedded
  alias FerricStore.Embedded.{Argument, Scope}

  @doc "Returns the `:target` option with its defaults, so that no enclosing call supplies others."
  @spec target!(keyword()) :: Embedded.target()
  def target!(options) do
    target = options[:target] || []

    if not Keyword.keyword?(target) or Keyword.keys(target) -- [:store, :db] != [] do
      raise ArgumentError,
            ":target must be a keyword list with :store and :db, got: #{inspect(target)}"
    end

    Keyword.merge([store: FerricStore, db: 0], target)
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
      if String.starts_with?(error.message, "no open FerricStore"),
        do: {:error, error},
        else: reraise(error, __STACKTRACE__)
  end
end
