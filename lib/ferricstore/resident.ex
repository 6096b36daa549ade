defmodule FerricStore.Resident do
  @moduledoc """
  Lets a store's processes outlast `recompile` in IEx and other code reloading.

  Mix unloads the modules that it recompiles. That kills a process that waits inside one of them,
  invalidates their anonymous functions, and makes calls fail until the compiler is done. The
  remedies are in an Erlang module that Mix does not know, because it is loaded from a binary.
  """

  @on_load :load
  @module :ferricstore_resident
  @compile {:no_warn_undefined, @module}

  @source Path.join(__DIR__, "resident/ferricstore_resident.erl")
  @external_resource @source
  {:ok, _module, binary} = :compile.file(to_charlist(@source), [:binary, :report, :deterministic])
  @binary binary

  @doc "Receives the messages of `loop/2`."
  @callback handle_message(message :: term(), state :: term()) :: :continue | :stop

  @doc """
  Wraps a term in a function that stays valid. Logs and crash dumps show the arguments and states of
  processes, but not what a function has captured.
  """
  @spec conceal(term) :: (() -> term) when term: term()
  def conceal(term), do: @module.conceal(term)

  @doc "Makes this process wait, for up to ten minutes, when it calls a missing module of ours."
  @spec await_reloads() :: :ok
  def await_reloads, do: @module.await_reloads()

  @doc "Passes every message to `module`. It must be the caller's tail call."
  @spec loop(module(), term()) :: :ok
  def loop(module, state) do
    await_reloads()
    @module.loop(module, state)
  end

  @doc false
  def load do
    with false <- :erlang.module_loaded(@module),
         {:error, reason} <- :code.load_binary(@module, ~c"", @binary) do
      {:error, reason}
    else
      _loaded -> :ok
    end
  end
end
