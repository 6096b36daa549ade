defmodule Mix.Tasks.Compile.FerricstoreStamp do
  @moduledoc """
  Records the version and the commit in the build.

  The commit goes into the file `priv/COMMIT`, so that a new commit recompiles nothing.
  """

  use Mix.Task.Compiler

  @root Path.dirname(__DIR__)

  @impl Mix.Task.Compiler
  def run(_arguments) do
    remove_outdated_application()
    file = Path.join(Mix.Project.app_path(), "priv/COMMIT")
    text = commit(@root, System.get_env("FERRIC_COMMIT", "")) <> "\n"

    if File.read(file) != {:ok, text} do
      File.mkdir_p!(Path.dirname(file))
      File.write!(file, text)
    end

    {:noop, []}
  end

  @doc """
  The commit of the sources in `root`. It is `given`, or else comes from Git, or else from the file
  `COMMIT` that the package has. Otherwise it is `"unknown"`.
  """
  @spec commit(Path.t(), String.t()) :: String.t()
  def commit(root, "" = _given), do: from_git(root) || from_package(root) || "unknown"
  def commit(_root, given), do: validate(given, "FERRIC_COMMIT")

  # Without --git-dir, a package in deps/ would report the commit of the application around it.
  defp from_git(root) do
    options = ~w(--no-optional-locks --git-dir .git)
    git = &System.cmd("git", options ++ &1, cd: root, stderr_to_stdout: true)

    with true <- File.exists?(Path.join(root, ".git")) and System.find_executable("git") != nil,
         {output, 0} <- git.(~w(rev-parse HEAD)),
         [commit] <- Regex.run(~r/^[0-9a-f]{8}/m, output) do
      clean? = match?({"", 0}, git.(~w(status --porcelain --untracked-files=no)))
      if clean?, do: commit, else: commit <> "-dirty"
    else
      _no_repository -> nil
    end
  end

  defp from_package(root) do
    file = Path.join(root, "COMMIT")
    if File.regular?(file), do: file |> File.read!() |> String.trim() |> validate(file)
  end

  # The commit becomes part of INFO, of a metric's label and of a table.
  defp validate(commit, source) do
    if commit =~ ~r/\A[A-Za-z0-9._+-]{1,64}\z/,
      do: commit,
      else: Mix.raise("#{source} must have 1 to 64 letters, digits or ._+-: #{inspect(commit)}")
  end

  # Mix rewrites the .app file when mix.exs changes, but the version is in Cargo.toml.
  defp remove_outdated_application do
    file = Path.join(Mix.Project.compile_path(), "#{Mix.Project.config()[:app]}.app")

    with {:ok, [{:application, _name, properties}]} <- :file.consult(file),
         false <- to_string(properties[:vsn]) == Mix.Project.config()[:version],
         do: File.rm!(file)
  end
end
