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
      def unquote(name)(unquote_splicing(arguments)) do
        result = unquote(@module).unquote(name)(unquote_splicing(arguments))
        FerricStore.Native.Library.keep_alive(result, unquote(arguments))
      end
    end
  end

  @doc """
  Returns `result`. Calling it after a NIF keeps the NIF's arguments on the stack meanwhile.

  Handles are shared as persistent terms. Before it frees an erased term, OTP 25 searches each
  process's stack and heap, but not its registers (fixed by erlang/otp#9724). A call that waits for
  a dirty scheduler has its arguments only there, so its handle would be destroyed before it runs.
  """
  @spec keep_alive(result, [term()]) :: result when result: term()
  def keep_alive(result, _arguments), do: result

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
            "priv/native directory, which an escript lacks, and be built from this version for this system"}}
    end
  end

  @doc "Binds the library at `path`, which has no extension, to the module from `compile/1`."
  @spec load(module(), Path.t()) :: :ok | {:error, String.t()}
  def load(module, path) do
    with {:error, message} = error <- bind(module, path) do
      # For `check/0`: the code server reports only that `on_load` has failed.
      :persistent_term.put(__MODULE__, message)
      error
    end
  end

  defp bind(module, path) do
    case with(:ok <- check_length(path <> ".so"), do: module.load_nif(to_charlist(path))) do
      :ok -> check_functions(module, path)
      # `FerricStore.Native` was reloaded, and the library has stayed.
      {:error, {:reload, _text}} -> check_functions(module, path)
      {:error, {_kind, text}} -> {:error, to_string(text)}
    end
  end

  # Loading an ELF file that is cut short kills the VM with SIGBUS. Its section table comes last.
  defp check_length(file) do
    case header_and_size(file) do
      {{:ok, <<0x7F, "ELF", 2, 1, _::binary-34, table::little-64>>}, {:ok, size}}
      when table >= size ->
        {:error, {:truncated, "#{file} is cut short"}}

      _complete_or_left_to_the_loader ->
        :ok
    end
  end

  # Raw, because a release runs `on_load` before it has a file server.
  defp header_and_size(file) do
    with {:ok, device} <- :file.open(file, [:raw, :read, :binary]) do
      tap({:file.read(device, 48), :file.position(device, :eof)}, fn _ -> :file.close(device) end)
    end
  end

  defp check_functions(module, path) do
    own = [load_nif: 1, module_info: 0, module_info: 1]

    case (module.module_info(:exports) -- own) -- module.module_info(:nifs) do
      [] -> :ok
      [{name, arity} | _] -> {:error, "#{path}.so is of another build: it lacks #{name}/#{arity}"}
    end
  end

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
