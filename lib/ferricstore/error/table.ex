defmodule FerricStore.Error.Table do
  @moduledoc false
  # The engine's table of our own errors (native/state/src/base/errors.rs), to which
  # native/nif/src/errors.rs adds the cluster's. Code here makes and recognises them by name, and
  # never by their wording.

  alias FerricStore.Native

  @type class :: :refused | :unavailable | :unknown_outcome
  @type row :: {name :: atom(), class(), text :: String.t()}

  @doc "The error of this name, followed by its cause if it takes one."
  @spec error(atom(), String.t()) :: {:error, String.t()}
  def error(name, cause \\ "") do
    {rows, _codes} = table()
    {_name, _class, text} = List.keyfind(rows, name, 0)
    {:error, text <> cause}
  end

  @doc "The name of the error in a reply or message, or `nil` if it is none of the table's."
  @spec name(term()) :: atom()
  def name({:error, message}), do: name(message)
  def name(message) when is_binary(message), do: with({name, _, _} <- row(message), do: name)
  def name(_reply), do: nil

  @doc "What any error message means for its command."
  @spec class(String.t()) :: class()
  def class(message) do
    {_rows, codes} = table()
    [code | _rest] = String.split(message, " ", parts: 2)

    case row(message) do
      {_name, class, _text} -> class
      nil -> if code in codes, do: :unavailable, else: :refused
    end
  end

  defp row(message) do
    {rows, _codes} = table()
    {_name, _class, ending} = partly_applied = List.keyfind(rows, :partly_applied, 0)

    if String.ends_with?(message, ending) do
      partly_applied
    else
      # One text may begin with another.
      rows
      |> Enum.filter(&String.starts_with?(message, elem(&1, 2)))
      |> Enum.max_by(&byte_size(elem(&1, 2)), fn -> nil end)
    end
  end

  defp table do
    with nil <- :persistent_term.get(__MODULE__, nil) do
      tap(Native.own_errors(), &:persistent_term.put(__MODULE__, &1))
    end
  end
end
