defmodule FerricStore.Store.Operation do
  @moduledoc false
  # Audits the operations that are no commands: those of a cluster and of the control socket. Both
  # belong to the store with the default name.

  alias FerricStore.Store.Audit

  @embedded ~s(user="default" client=0 addr=embedded:0)
  # As in native/state/src/audit/arguments.rs.
  @max_word_bytes 1024

  @doc "Attributes the calling process's operations to this actor instead of the application."
  @spec act_as(String.t(), String.t()) :: :ok
  def act_as(user, address) do
    Process.put(__MODULE__, "user=#{quoted(user)} client=0 addr=#{address}")
    :ok
  end

  @doc "Records the start of an operation, which may outlast its caller or stop the server."
  @spec started(String.t(), [term()]) :: :ok
  def started(name, arguments), do: record("started", name, arguments, "")

  @doc "Runs an operation, and records its start and its outcome."
  @spec run(String.t(), [term()], (() -> result)) :: result when result: term()
  def run(name, arguments, operation) do
    started(name, arguments)
    result = operation.()

    case result do
      {:error, why} -> record("failed", name, arguments, " outcome=error error=#{quoted(why)}")
      _success -> record("ran", name, arguments, " outcome=ok")
    end

    result
  end

  @doc "Records a request with a wrong token on the control socket."
  @spec denied(String.t()) :: :ok
  def denied(user) do
    text = ~s(denied auth "control" user=#{quoted(user)} client=0 addr=control:0)
    Audit.count(FerricStore, text)
  end

  defp record(verb, name, arguments, outcome) do
    words = [verb, name | Enum.map(arguments, &quoted/1)] ++ [Process.get(__MODULE__, @embedded)]
    Audit.record(FerricStore, Enum.join(words, " ") <> outcome)
  end

  defp quoted(<<start::binary-size(@max_word_bytes), _more, _rest::binary>>),
    do: quoted(start) <> "…"

  defp quoted(text) when is_binary(text), do: inspect(text, binaries: :as_strings)

  defp quoted({name, value}) when is_atom(name) and is_binary(value),
    do: quoted("#{name}=#{value}")

  defp quoted({name, value}) when is_atom(name), do: quoted({name, inspect(value)})
  defp quoted(other), do: other |> inspect() |> quoted()
end
