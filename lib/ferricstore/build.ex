defmodule FerricStore.Build do
  @moduledoc """
  Identifies the running build of FerricStore.
  """

  @doc "The version, such as `\"0.4.0\"`."
  @spec version() :: String.t()
  def version, do: to_string(Application.spec(:ferricstore, :vsn))

  @doc """
  The commit that it was built from, or `"unknown"`. The suffix `-dirty` means that the sources
  had uncommitted changes.
  """
  @spec commit() :: String.t()
  def commit do
    # Read once, because an upgrade replaces the file before it restarts the server.
    with nil <- :persistent_term.get(__MODULE__, nil) do
      tap(read_commit(), &:persistent_term.put(__MODULE__, &1))
    end
  end

  defp read_commit do
    case File.read(Application.app_dir(:ferricstore, "priv/COMMIT")) do
      {:ok, text} -> String.trim(text)
      {:error, _reason} -> "unknown"
    end
  end
end
