defmodule FerricStore.Native.Library do
  @moduledoc """
  Generates `:ferricstore_nif`, the module that the native library is bound to.

  Unloading a NIF's module invalidates its handles, so an open store could be neither used nor
  closed. It also unmaps code that native threads are running. This module has no file, so Mix never
  unloads it, and `FerricStore.Native` only delegates to it.
  """

  # As in native/nif/src/lib.rs.
  @module :ferricstore_nif

  defmacro __using__(_options) do
    quote do
      import FerricStore.Native.Library, only: [defnif: 1]
      Module.register_attribute(__MODULE__, :declared_nifs, accumulate: true)
      @compile {:no_warn_undefined, unquote(@module)}
    end
  end

  @doc "Declares a function of the native library."
  defmacro defnif({name, _meta, arguments}) do
    quote do
      @declared_nifs {unquote(name), unquote(length(arguments))}
      def unquote(name)(unquote_splicing(arguments)),
        do: unquote(@module).unquote(name)(unquote_splicing(arguments))
    end
  end

  @doc "Loads the library unless it is loaded, and says why that fails."
  @spec check() :: :ok | {:error, {:native_library, String.t()}}
  def check do
    case Code.ensure_loaded(FerricStore.Native) do
      {:module, _module} ->
        :ok

      {:error, reason} ->
        {:error,
         {:native_library,
          "FerricStore cannot load its native library: " <>
            "#{:persistent_term.get(__MODULE__, reason)}. The file must be in the application's " <>
            "priv/native directory, which an escript lacks, and be built for this system"}}
    end
  end

  @doc "Keeps the cause for `check/0`. The code server reports only that `on_load` has failed."
  @spec note_failure(charlist()) :: :ok
  def note_failure(text), do: :persistent_term.put(__MODULE__, to_string(text))

  @doc "Compiles the module, with a stub for each function and `load_nif/1`."
  @spec compile([{atom(), arity()}]) :: {module(), binary()}
  def compile(nifs) do
    stubs =
      for {name, arity} <- nifs do
        arguments = Enum.join(List.duplicate("_", arity), ", ")
        "'#{name}'(#{arguments}) -> erlang:nif_error(nif_not_loaded)."
      end

    head = ["-module(#{@module}).", "load_nif(Path) -> erlang:load_nif(Path, 0)."]

    forms =
      for text <- head ++ stubs do
        {:ok, tokens, _end} = :erl_scan.string(to_charlist(text))
        {:ok, form} = :erl_parse.parse_form(tokens)
        form
      end

    {:ok, @module, binary} = :compile.forms(forms, [:export_all, :report_errors, :deterministic])
    {@module, binary}
  end
end
