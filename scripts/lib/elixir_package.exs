# Builds the Elixir package, and an archive of each precompiled library that it may download.
#
#   mix run --no-start --no-compile scripts/lib/elixir_package.exs OUTPUT BASE_URL LIBRARY...
#
# With an empty BASE_URL, the package's users have to set FERRIC_NIF_URL.
Code.require_file("compilers/precompiled/archive.exs")
Code.require_file("notices/notices.exs", __DIR__)

defmodule FerricStore.ElixirPackage do
  @moduledoc false

  alias Mix.Tasks.Compile.{Cargo.Precompiled, FerricstoreStamp}

  @elf_machines %{62 => "x86_64", 183 => "aarch64"}

  @spec main([String.t()]) :: :ok
  def main([output, base_url | [_ | _] = libraries]) do
    %{version: version, package: package} = Map.new(Mix.Project.config())
    File.mkdir_p!(output)
    notices = FerricStore.Notices.for_library()
    checksums = Map.new(libraries, &pack_library(&1, notices, version, output))
    commit = FerricstoreStamp.commit(".", System.get_env("FERRIC_COMMIT", ""))

    generated = [
      {Precompiled.checksum_file(), inspect(checksums, pretty: true)},
      {"COMMIT", commit},
      {"NIF_URL", base_url}
    ]

    files =
      Enum.flat_map(package[:files], &read/1) ++
        for {path, text} <- generated, text != "", do: {path, text <> "\n"}

    name = "#{package[:name]}-#{version}"
    pack("#{output}/#{name}.tar.gz", for({path, bytes} <- files, do: {"#{name}/#{path}", bytes}))
  end

  def main(_arguments), do: Mix.raise("usage: elixir_package.exs OUTPUT BASE_URL LIBRARY...")

  defp pack_library(path, notices, version, output) do
    library = File.read!(path)
    name = Precompiled.archive_name(version, target(library, path))
    pack("#{output}/#{name}", [{Path.basename(name, ".tar.gz"), library} | notices])
    {name, Precompiled.checksum(File.read!("#{output}/#{name}"))}
  end

  # From the file itself, so that an archive cannot be mislabelled.
  defp target(library, path) do
    with <<0x7F, "ELF", _::binary-14, machine::little-16, _::binary>> <- library,
         %{^machine => processor} <- @elf_machines,
         true <- String.contains?(library, "libc.so.6") do
      "#{processor}-unknown-linux-gnu"
    else
      _other -> Mix.raise("#{path} is not a library for x86-64 or aarch64 with glibc")
    end
  end

  defp read(path) do
    if File.dir?(path),
      do: Enum.flat_map(File.ls!(path), &read(Path.join(path, &1))),
      else: [{path, File.read!(path)}]
  end

  defp pack(path, files) do
    members = for {name, bytes} <- Enum.sort(files), do: {to_charlist(name), bytes}
    :ok = :erl_tar.create(to_charlist(path), members, [:compressed])
  end
end

FerricStore.ElixirPackage.main(System.argv())
