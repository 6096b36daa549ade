defmodule FerricStore.Embedded.Export do
  @moduledoc "Exports of the whole store."

  use FerricStore.Embedded.Family, group: "Export"
  require Logger
  alias FerricStore.Embedded

  @type error :: Embedded.error()
  @type target :: :redis7 | :redis7_4 | :redis8 | :valkey
  @type summary :: %{
          keys: non_neg_integer(),
          libraries: non_neg_integer(),
          left_out: [String.t()]
        }

  @doc """
  Writes all databases and function libraries, as they were at one moment, to an RDB file that the
  `target` loads. Writers are not paused, and the file gets its name only when it is complete.

  If the target cannot hold something, no file is written and the error, which starts with
  `UNSUPPORTED`, names it. Options, besides `:store` and `:timeout`:

    * `modules: true` - the target has the modules for JSON, sketches and time series
    * `skip_unsupported: true` - leave out what the target cannot hold, and list it in `:left_out`
    * `:group` - in a sharded cluster, the ID of this node's group, and only its keys are written.
      `bin/ferricstore export` writes all groups

  ```elixir
  {:ok, %{keys: 1200, left_out: []}} = FerricStore.export("/backups/dump.rdb", :redis8)
  ```

  It cannot be used inside `transaction/2`. In a sandbox, it includes other tests' databases.
  """
  @spec export(Path.t(), target(), keyword()) :: {:ok, summary()} | error()
  def export(path, target, options \\ []) when is_atom(target) do
    Embedded.Scope.refuse_in_transaction!("export")
    {modules?, options} = Keyword.pop(options, :modules, false)
    {skip?, options} = Keyword.pop(options, :skip_unsupported, false)
    flags = for {flag, true} <- [{"MODULES", modules?}, {"SKIP", skip?}], do: flag
    name = target |> Atom.to_string() |> String.replace("_", ".")

    case Embedded.command(
           ["FERRICSTORE.EXPORT", name, "FILE", Path.expand(path) | flags],
           options
         ) do
      {:error, message} -> {:error, message}
      reply -> {:ok, summary(reply)}
    end
  end

  defp summary(%{"keys" => keys, "libraries" => libraries, "left-out" => left_out} = reply) do
    for warning <- Map.get(reply, "warnings", []), do: Logger.warning("export: " <> warning)
    %{keys: keys, libraries: libraries, left_out: left_out}
  end
end
