defmodule FerricStore.Store.DataDirectory do
  @moduledoc """
  Looks at a directory in which a store is about to be made, and says what is odd about it.

  The usual mistake is a backup that was copied *into* the data directory, `cp -a /backups/today /data`: it lies one level
  down then, and a server would begin with an empty store beside it.
  """

  alias FerricStore.Error.Table
  alias FerricStore.{Platform, Store}

  # What belongs to a server, or to the file system.
  @own ~w(LOCK MEMBER MEMBER.new ORIGIN.archive ORIGIN.node ORIGIN.stamp ORIGIN.tier RESTORING
          LAST_SAVE STOPPED STORE.new TIMELINE users.acl settings.conf search lost+found)
  @parts ~w(SEGMENTS segment- merged- checkpoint- spare)
  # Where a cluster node keeps its store, beside its MEMBER file.
  @node_stores ~w(store store-2)
  # So many names are shown.
  @shown 5

  @doc """
  `{:error, reason}` for a cluster node's directory or store, and for one that has nothing but a store one level down which is not open; a warning if there are
  files that have nothing to do with the store.
  """
  @spec look(Path.t()) :: :ok | {:warning, String.t()} | {:error, {:config, String.t()}}
  def look(directory) do
    if node?(directory) or
         (Path.basename(directory) in @node_stores and node?(Path.dirname(directory))) do
      {:error,
       {:config,
        "#{directory} belongs to a cluster node: set FERRICSTORE_CLUSTER_NODES. " <>
          "To run a single server on its data, use a backup or a copy of its store"}}
    else
      look_for_strays(directory)
    end
  end

  @doc "Refuses the directory of a new cluster node if it has nothing but stores one level down."
  @spec look_as_node(Path.t()) :: :ok | {:error, {:config, String.t()}}
  def look_as_node(directory) do
    # The node itself judges what an earlier one has left.
    with false <- Enum.any?(["MEMBER" | @node_stores], &File.exists?(Path.join(directory, &1))),
         {:error, _reason} = error <- look_for_strays(directory) do
      error
    else
      _nothing_to_refuse -> :ok
    end
  end

  @doc "Appends the remedy to an error that says that `directory` is not writable."
  @spec with_remedy(String.t(), Path.t()) :: String.t()
  def with_remedy(message, directory) do
    elsewhere = "set FERRICSTORE_DATA_DIR to a writable directory"

    # The numbers are the operating system's codes EACCES and EROFS, as Rust prints them.
    cond do
      # Binding a privileged port fails with the same error, and has another remedy.
      message =~ "(os error 13)" and Table.name(message) != :listen_failed ->
        "#{message}; #{elsewhere}, or run as root: #{chown(directory)} " <>
          "(for a container, on the host's directory that is mounted there)"

      message =~ "(os error 30)" ->
        "#{message}; #{elsewhere}"

      true ->
        message
    end
  end

  defp chown(directory) do
    path = shell_word(directory)
    create = if not File.dir?(directory), do: "mkdir -p #{path} && "
    "#{create}chown -R #{Platform.owner()} #{path}"
  end

  defp shell_word(text) do
    if text =~ ~r{\A[\w/.-]+\z}, do: text, else: "'#{String.replace(text, "'", "'\\''")}'"
  end

  defp node?(directory) do
    File.regular?(Path.join(directory, "MEMBER")) and
      Enum.any?(@node_stores, &store?(directory, &1))
  end

  defp look_for_strays(directory) do
    with {:ok, names} <- File.ls(directory),
         false <- "STORE" in names or Enum.any?(names, &String.starts_with?(&1, @parts)),
         [_ | _] = others <- names |> Enum.reject(&own?/1) |> Enum.sort() do
      judge(directory, others, Enum.filter(others, &store?(directory, &1)))
    else
      _a_store_or_nothing_to_say -> :ok
    end
  end

  defp own?(name), do: name in @own or String.starts_with?(name, ".")

  defp store?(directory, name), do: File.regular?(Path.join([directory, name, "STORE"]))

  defp judge(directory, [only], [only]) do
    path = Path.join(directory, only)

    if open?(path) do
      :ok
    else
      {:error,
       {:config,
        "#{directory} contains only the store #{path}: was a backup copied into it? " <>
          "If so, move its files up to #{directory}. " <>
          "To create a new store here anyway, add any other file"}}
    end
  end

  defp judge(directory, others, []),
    do: {:warning, "creating a new store in #{directory}, which has other files: #{list(others)}"}

  defp judge(directory, others, stores) do
    if others == stores and Enum.all?(stores, &(&1 =~ ~r/\Agroup-\d+\z/)) do
      {:error,
       {:config,
        "#{directory} contains the stores of several groups: #{list(stores)}. " <>
          "Start a cluster on each of them, and join those with `cluster meet`"}}
    else
      {:warning,
       "creating a new store in #{directory}; ignoring the stores one level down: #{list(stores)}"}
    end
  end

  defp list(names) do
    more = length(names) - @shown
    shown = names |> Enum.take(@shown) |> Enum.join(", ")
    if more > 0, do: "#{shown} and #{more} more", else: shown
  end

  # By this virtual machine: an application may have one store below another.
  defp open?(path) do
    Enum.any?(:persistent_term.get(), fn
      {{Store, name}, _store} -> match?(%{data_dir: ^path}, Store.figures(name))
      _other -> false
    end)
  end
end
