defmodule FerricStore.Embedded.HyperLogLogs do
  @moduledoc """
  HyperLogLog commands. A HyperLogLog counts distinct items to within about one percent, in at most
  12 KiB.

  Call these functions through `FerricStore`. Each accepts the options `:store` and `:db` and can
  return `{:error, message}`.
  """

  use FerricStore.Embedded.Family, group: "HyperLogLogs"
  alias FerricStore.Embedded
  alias FerricStore.Embedded.Argument

  @type key :: Argument.key()
  @type error :: Embedded.error()
  @type options :: Embedded.target()

  @doc """
  Adds items and returns whether the estimate may have changed.

      iex> FerricStore.pfadd("visitors", ["Ada", "Grace", "Ada"])
      true
      iex> FerricStore.pfadd("visitors", "Ada")
      false
  """
  @spec pfadd(key(), Argument.t() | [Argument.t()], options()) :: boolean() | error()
  def pfadd(key, elements, options \\ []),
    do: ["PFADD", key | List.wrap(elements)] |> Embedded.execute(options) |> Embedded.truth()

  @doc """
  Estimates the number of distinct items in one key, or in the union of several.

      iex> FerricStore.pfadd("visitors", ["Ada", "Grace"])
      iex> FerricStore.pfcount("visitors")
      2
  """
  @spec pfcount(key() | [key()], options()) :: non_neg_integer() | error()
  def pfcount(keys, options \\ []),
    do: Embedded.execute_each(["PFCOUNT"], Argument.names(keys), 0, options)

  @doc """
  Merges several HyperLogLogs into the destination, keeping its own items.

      iex> FerricStore.pfadd("monday", ["Ada", "Grace"])
      iex> FerricStore.pfadd("tuesday", ["Ada", "Linus"])
      iex> FerricStore.pfmerge("week", ["monday", "tuesday"])
      :ok
      iex> FerricStore.pfcount("week")
      3
  """
  @spec pfmerge(key(), key() | [key()], options()) :: :ok | error()
  def pfmerge(destination, sources, options \\ []),
    do: Embedded.execute(["PFMERGE", destination | Argument.names(sources)], options)
end
