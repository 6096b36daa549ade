defmodule FerricStore.Cluster.Catalog do
  @moduledoc """
  Chooses the users and settings of a cluster when its upgrade is finalized.

  Until then each node has its own. `cluster finalize` collects `freeze/0` from every node and passes
  the results to `adopt/2` on the leader. `native/executor/src/node/catalog` then replicates them.
  """

  alias FerricStore.{Native, Store}

  @typedoc """
  Users and cluster-wide settings, under names such as `"user shop"`, `"password"` and
  `"setting timeout"`. Settings that have their default are left out. Passwords are hashes.
  """
  @type t :: %{binary() => binary()}

  @type node_name :: String.t() | atom()

  # An error lists at most so many differences.
  @max_listed 20
  # In milliseconds: longer than a leader waits for its peers and for the commit.
  @frozen 60_000

  @doc "Returns the users and cluster-wide settings that are in effect on this node."
  @spec local(Store.name()) :: t()
  def local(store \\ FerricStore),
    do: store |> Store.handle() |> Native.catalog_items() |> Map.new()

  @doc """
  Returns `local/1`, and refuses changes to it, which finalizing would lose. That ends with
  `thaw/1`, when the cluster is finalized, or after a minute.
  """
  @spec freeze(Store.name()) :: t()
  def freeze(store \\ FerricStore) do
    :ok = Native.catalog_freeze(Store.handle(store), @frozen)
    local(store)
  end

  @doc "Ends `freeze/1`."
  @spec thaw(Store.name()) :: :ok
  def thaw(store \\ FerricStore), do: Native.catalog_freeze(Store.handle(store), 0)

  @doc """
  Commits the users and settings of the node `choice`, or, if that is `nil`, those that all nodes
  have in common. They take effect when the cluster is finalized.

  Runs on the leader. A repeated call replaces the earlier choice, unless that is in effect already.
  """
  @spec adopt(%{node_name() => t()}, node_name() | nil, Store.name()) ::
          :ok | {:error, String.t()}
  def adopt(catalogs, choice, store \\ FerricStore) do
    with {:ok, catalog} <- choose(catalogs, choice) do
      case Native.catalog_adopt(Store.handle(store), Map.to_list(catalog)) do
        {:ok, :ok} -> :ok
        {:error, why} -> {:error, "cannot commit the users and settings: #{why}"}
      end
    end
  end

  @doc "Returns what `adopt/2` would commit, or an error that names the differences."
  @spec choose(%{node_name() => t()}, node_name() | nil) :: {:ok, t()} | {:error, String.t()}
  def choose(catalogs, _choice) when map_size(catalogs) == 0,
    do: {:error, "no node has reported its users and settings"}

  def choose(catalogs, choice) do
    nodes = catalogs |> Enum.map(fn {node, it} -> {to_string(node), it} end) |> Enum.sort()
    if choice, do: named(nodes, to_string(choice)), else: common(nodes)
  end

  defp named(nodes, choice) do
    case List.keyfind(nodes, choice, 0) do
      {_node, catalog} ->
        {:ok, catalog}

      nil ->
        names = Enum.map_join(nodes, ", ", &elem(&1, 0))
        {:error, "cannot take the users from #{choice}: the nodes are #{names}"}
    end
  end

  defp common([{_node, first} | _] = nodes) do
    # "requirepass" only says where the password came from.
    differences =
      for name <- nodes |> Enum.flat_map(&Map.keys(elem(&1, 1))) |> Enum.uniq() |> Enum.sort(),
          name != "requirepass",
          groups = Enum.group_by(nodes, &elem(&1, 1)[name], &elem(&1, 0)),
          map_size(groups) > 1,
          do: "  #{printable(name)}: #{describe(name, groups)}\n"

    case Enum.split(differences, @max_listed) do
      {[], []} ->
        {:ok, first}

      {listed, rest} ->
        more = if rest != [], do: "  and #{length(rest)} more\n"

        {:error,
         "the nodes have different users or settings:\n#{listed}#{more}" <>
           "Choose one node's with `cluster finalize --users-from NAME`"}
    end
  end

  defp describe(name, groups) do
    groups = Enum.sort_by(groups, &elem(&1, 1))
    variants = for {value, _nodes} <- groups, value not in [nil, "nopass"], do: value

    Enum.map_join(groups, "; ", fn {value, nodes} ->
      "#{label(name, value, variants)} on #{Enum.join(nodes, ", ")}"
    end)
  end

  # Rules contain password hashes, so their variants are numbered instead of shown.
  defp label("setting " <> _, nil, _variants), do: "the default"
  defp label("setting " <> _, value, _variants), do: inspect(value)
  defp label(_name, nil, _variants), do: "missing"
  defp label("password", "nopass", _variants), do: "none"
  defp label("password", value, [value]), do: "set"
  defp label(_name, value, [value]), do: "present"
  defp label(_name, value, all), do: "variant #{Enum.find_index(all, &(&1 == value)) + 1}"

  defp printable(name),
    do: if(String.printable?(name), do: name, else: inspect(name, binaries: :as_strings))
end
