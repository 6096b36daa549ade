defmodule FerricStore.Notices do
  @moduledoc false
  # Collects the licences and notices of what a release or the NIF contains. See README.md.

  @type component :: %{
          name: String.t(),
          version: String.t(),
          texts: [{label :: String.t(), text :: binary()}]
        }

  @root Path.expand("../../..", __DIR__)
  @targets ~w(x86_64-unknown-linux-gnu aarch64-unknown-linux-gnu)

  # These have no licence file, and offer Apache-2.0, whose text names no copyright holder.
  @apache_crates ~w(fxhash i_overlay rstar rustler rustler_codegen)
  # The standard library contains these, but its notices omit them. All offer Apache-2.0.
  @backtrace_crates ~w(addr2line adler2 miniz_oxide object)
  @elixir_applications ~w(eex elixir iex logger)
  # Each library's name, and how it states its version.
  @shared_libraries %{"libcrypto" => "OpenSSL ", "libgcc_s" => "GCC: \\([^)]*\\) "}

  @doc "The files that accompany the NIF, by name."
  @spec for_library() :: [{String.t(), binary()}]
  def for_library, do: files(rust() ++ crates(@root, ["ferric-nif"]))

  @doc "Writes the same files into a release that the running Erlang has built."
  @spec add_to_release(Path.t()) :: :ok
  def add_to_release(release) do
    components = applications(release) ++ shared_libraries(release) ++ dashboard(release)
    native = rust() ++ crates(@root, ["ferric-nif", "ferric-tools"])

    Enum.each(files(components ++ native), fn {name, text} ->
      File.write!(Path.join(release, name), text)
    end)
  end

  @doc "The crates that `packages` are built from, except those in `workspace` itself."
  @spec crates(Path.t(), [String.t()]) :: [component()]
  def crates(workspace, packages) do
    folders = crate_folders(workspace)

    tree =
      ~w(tree --locked --features s3 --edges normal,build --prefix none --format {p}) ++
        Enum.flat_map(packages, &["-p", &1]) ++ Enum.flat_map(@targets, &["--target", &1])

    listed =
      Regex.scan(~r/^(\S+) v(\S+)/m, run("cargo", tree, workspace), capture: :all_but_first)

    for [name, version] <- listed |> Enum.uniq() |> Enum.sort(),
        folder = Map.fetch!(folders, {name, version}),
        not String.starts_with?(folder, Path.join(workspace, "native") <> "/") do
      # The diskann crates share one repository.
      kept = kept(if String.starts_with?(name, "diskann-"), do: "diskann", else: name)
      chosen = if name in @apache_crates, do: apache(), else: []
      component(name, version, chosen ++ licence_files(folder) ++ kept)
    end
  end

  # Erlang/OTP 25 has no JSON decoder.
  defp crate_folders(workspace) do
    arguments =
      ~w(metadata --locked --all-features --format-version 1) ++
        Enum.flat_map(@targets, &["--filter-platform", &1])

    package = ~r/\{"name":"([^"]+)","version":"([^"]+)","id":.*?"manifest_path":"([^"]+)"/

    for [_all, name, version, manifest] <-
          Regex.scan(package, run("cargo", arguments, workspace)),
        into: %{},
        do: {{name, version}, Path.dirname(manifest)}
  end

  defp rust do
    ["rustc", version | _build] = String.split(run("rustc", ["--version"], @root))
    sysroot = String.trim(run("rustc", ~w(--print sysroot), @root))
    file = Path.join(sysroot, "share/doc/rust/COPYRIGHT-library.html")
    File.regular?(file) || Mix.raise("#{file} is missing. Use a Rust toolchain from rustup.rs")
    texts = apache() ++ [{"COPYRIGHT", plain_text(File.read!(file))}]
    backtraces = for name <- @backtrace_crates, do: component(name, "(in rust-std)", apache())
    [component("rust-std", version, texts) | backtraces]
  end

  defp plain_text(html) do
    html
    |> String.replace(~r/<[^>]*>/, "")
    |> then(&Regex.replace(~r/&#(\d+);/, &1, fn _all, n -> <<String.to_integer(n)::utf8>> end))
    |> String.replace(~r/\n\s*\n/, "\n\n")
  end

  defp applications(release) do
    for folder <- find(release, "erts-*") ++ find(release, "lib/*"),
        [name, version] = String.split(Path.basename(folder), "-", parts: 2),
        name != "ferricstore" do
      component(name, version, application_texts(name, version) ++ kept(name))
    end
  end

  defp application_texts("erts", _version) do
    # Debian's is older than the kept texts, and bundles other code.
    debian = "/usr/share/doc/erlang-base/copyright"
    debian? = :code.root_dir() == ~c"/usr/lib/erlang" and File.regular?(debian)
    apache() ++ if(debian?, do: [{"Debian's copyright file", File.read!(debian)}], else: [])
  end

  defp application_texts(name, version) do
    otp? = File.dir?(Path.join([:code.root_dir(), "lib", "#{name}-#{version}"]))
    dependency = Path.join(Path.expand(System.get_env("FERRIC_DEPS", "deps"), @root), name)

    cond do
      File.dir?(dependency) -> licence_files(dependency)
      otp? or name in @elixir_applications -> apache()
      true -> []
    end
  end

  defp shared_libraries(release) do
    for file <- find(release, "libexec/**/*.so*") do
      [name | _suffixes] = String.split(Path.basename(file), ".")
      prefix = Map.get(@shared_libraries, name, "^")
      found = Regex.run(~r/#{prefix}(\d+\.\d+\.\d+)/, File.read!(file)) || ["unknown"]
      chosen = if name == "libcrypto", do: apache(), else: []
      component(name, List.last(found), chosen ++ kept(name))
    end
  end

  defp dashboard(release) do
    for _bundle <- find(release, "lib/ferricstore-*/priv/dashboard/app.js"),
        listed = run("npm", ~w(ls --omit=dev --all --parseable --long), "#{@root}/dashboard"),
        [_all, folder, name, version] <-
          Regex.scan(~r/^(.*\/node_modules\/.*):(@?[^@:]+)@([^:\n]+)/m, listed),
        # The bundler's program, of which nothing is shipped.
        not String.starts_with?(name, "@esbuild/"),
        do: component(name, version, licence_files(folder))
  end

  defp component(name, version, []) do
    Mix.raise("#{name} #{version} has no licence text. See scripts/lib/notices/README.md")
  end

  defp component(name, version, texts), do: %{name: name, version: version, texts: texts}

  # Files in subfolders belong to bundled code, and do not replace the package's own.
  defp licence_files(folder) do
    name = "((un)?licen[cs]e|copying|copyright|notice)"

    paths =
      for file <- find(folder, "**"),
          path = Path.relative_to(file, folder),
          path =~ ~r/(^|\/)#{name}[^\/]*$|^licenses\//i and Path.extname(path) != ".rs",
          File.regular?(file),
          do: path

    if Enum.any?(paths, &(&1 =~ ~r/^#{name}/i)),
      do: for(path <- paths, do: {path, File.read!(Path.join(folder, path))}),
      else: []
  end

  defp kept(name) do
    for file <- find(Path.join([__DIR__, "texts", name]), "*"),
        do: {Path.basename(file), File.read!(file)}
  end

  defp apache, do: [{"Apache-2.0", licence()}]
  defp licence, do: File.read!(Path.join(@root, "LICENSE"))

  # The folder's own name is no pattern.
  defp find(folder, pattern) do
    for path <- :filelib.wildcard(to_charlist(pattern), to_charlist(folder)),
        do: Path.join(folder, path)
  end

  defp run(program, arguments, folder) do
    case System.cmd(program, arguments, cd: folder) do
      {output, 0} -> output
      {_output, status} -> Mix.raise("#{program} #{hd(arguments)} failed with status #{status}")
    end
  end

  defp files(components) do
    introduction = """
    FerricStore is licensed under Apache-2.0: see the file LICENSE. It contains, or was built with,
    the software below. A text that several components share is printed once.
    """

    {sections, _printed} = Enum.map_reduce(components, %{}, &section/2)

    [
      {"LICENSE", licence()},
      {"THIRD-PARTY-NOTICES", IO.iodata_to_binary([introduction | sections])}
    ]
  end

  defp section(%{name: name, version: version, texts: texts}, printed) do
    {parts, printed} =
      Enum.map_reduce(texts, printed, fn {label, text}, printed ->
        words = String.split(text)

        case printed do
          %{^words => place} -> {"\n#### #{label}: the same as #{place}\n", printed}
          _new -> {"\n#### #{label}\n\n#{text}\n", Map.put(printed, words, "#{label} of #{name}")}
        end
      end)

    {["\n======== #{name} #{version}\n" | parts], printed}
  end
end
