defmodule FerricStore.Cluster.Commands do
  @moduledoc "The commands of `bin/ferricstore cluster`."

  @doc "Runs a command. What is passed to `print` appears on its standard output at once."
  @spec run([String.t()], (iodata() -> any())) :: :ok | {:error, String.t()}
  def run(["status"], print) do
    print.(FerricStore.Cluster.describe())
    :ok
  end

  def run(_arguments, _print), do: {:error, "unknown cluster command; see cluster --help"}
end
