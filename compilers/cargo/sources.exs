defmodule Mix.Tasks.Compile.Cargo.Sources do
  @moduledoc false
  # The files that cargo builds from. They are compared by content, because archives, caches and
  # package managers all put old timestamps on new files.

  @typedoc "The digest of each file, by its path relative to the workspace."
  @type t :: %{Path.t() => binary()}

  @inputs ~w(Cargo.toml Cargo.lock native bench)
  # Not part of the workspace, and their tools fill them.
  @excluded ~w(bench/results bench/compare native/testing/fuzz)
  @history ".ferricstore-sources"

  @spec read(Path.t()) :: t()
  def read(root), do: @inputs |> Enum.flat_map(&digests(root, &1)) |> Map.new()

  defp digests(_root, path) when path in @excluded, do: []

  # A loop of links ends with :eloop. Cargo reports an unreadable file if it needs it.
  defp digests(root, path) do
    case File.read(Path.join(root, path)) do
      {:ok, bytes} ->
        [{path, :erlang.md5(bytes)}]

      {:error, :eisdir} ->
        names = File.ls!(Path.join(root, path))
        names = if "Cargo.toml" in names, do: names -- ["target"], else: names
        names = if "CACHEDIR.TAG" in names, do: [], else: names
        Enum.flat_map(names, &digests(root, Path.join(path, &1)))

      {:error, _reason} ->
        []
    end
  end

  @doc "Makes `copy` a writable copy of the sources. Unchanged files keep their timestamps."
  @spec mirror(t(), Path.t(), Path.t()) :: :ok
  def mirror(sources, root, copy) do
    present = read(copy)

    for {path, _digest} <- present, not is_map_key(sources, path) do
      File.rm!(Path.join(copy, path))
      remove_empty(Path.dirname(Path.join(copy, path)))
    end

    for {path, digest} <- sources, present[path] != digest do
      File.mkdir_p!(Path.dirname(Path.join(copy, path)))
      File.write!(Path.join(copy, path), File.read!(Path.join(root, path)))
    end

    :ok
  end

  # Cargo would take an empty folder for a crate without a manifest.
  defp remove_empty(folder), do: File.rmdir(folder) == :ok and remove_empty(Path.dirname(folder))

  @doc """
  Runs `build` after touching the files in `workspace` whose change cargo would miss.

  Cargo rebuilds only for a file that is newer than the last build, and does not tell apart two
  checkouts that share a directory. So its directory, `cache`, gets a history: for each file the
  digest, and the last time at which a build may have used other content.
  """
  @spec reveal_changes(t(), Path.t(), Path.t(), (() -> result)) :: result | {:error, String.t()}
        when result: term()
  def reveal_changes(sources, workspace, cache, build) do
    file = Path.join(cache, @history)
    {last_build, known} = read_history(file)

    history =
      Map.new(sources, fn {path, digest} ->
        case known do
          %{^path => {^digest, since}} -> {path, {digest, since}}
          _changed -> {path, {digest, last_build}}
        end
      end)

    hidden =
      for {path, {_digest, since}} <- history,
          {:ok, %{mtime: mtime}} <- [File.stat(Path.join(workspace, path), time: :posix)],
          since != nil and mtime <= since,
          do: path

    with :ok <- touch(hidden, workspace) do
      # Also before the build, which may be interrupted.
      write_history(file, history)
      result = build.()
      write_history(file, history)
      result
    end
  end

  defp read_history(file) do
    {File.stat!(file, time: :posix).mtime, %{} = :erlang.binary_to_term(File.read!(file))}
  rescue
    File.Error -> {nil, %{}}
    _damaged in [ArgumentError, MatchError] -> {System.os_time(:second), %{}}
  end

  # Cargo creates the directory itself, to exclude it from backups.
  defp write_history(file, history) do
    if File.dir?(Path.dirname(file)), do: File.write!(file, :erlang.term_to_binary(history))
  end

  # File.touch/1 rounds down to a second, which may be before the last build.
  defp touch([], _workspace), do: :ok

  defp touch(paths, workspace) do
    case System.cmd("touch", ["-c" | paths], cd: workspace, stderr_to_stdout: true) do
      {_output, 0} -> :ok
      {output, _status} -> {:error, "cannot mark changed sources in #{workspace}: #{output}"}
    end
  end
end
