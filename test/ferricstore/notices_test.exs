Code.require_file("scripts/lib/notices/notices.exs")

defmodule FerricStore.NoticesTest do
  use ExUnit.Case, async: true
  import FerricStore.Test.Stores, only: [temporary_directory: 0]
  alias FerricStore.Notices

  test "every shipped crate has a licence text, also for the code that it bundles" do
    crates = Notices.crates(File.cwd!(), ["ferric-nif", "ferric-tools"])

    for {name, holder} <- [
          {"diskann-wide", "Microsoft"},
          {"frostem", "Martin Porter"},
          {"lua-src", "PUC-Rio"},
          {"object_store", "The Apache Software Foundation"},
          {"ring", "fiat-crypto"},
          {"zstd-sys", "Meta Platforms"}
        ] do
      crate = Enum.find(crates, &(&1.name == name))
      assert Enum.any?(crate.texts, fn {_label, text} -> text =~ holder end), name
    end
  end

  test "a crate without a licence file of its own is refused" do
    top = temporary_directory()
    needs = ~s([features]\ns3 = []\n[dependencies]\nother.path = "../../other"\n)
    crate("#{top}/native/own", needs)
    crate("#{top}/other", "")
    File.write!("#{top}/Cargo.toml", ~s([workspace]\nresolver = "2"\nmembers = ["native/own"]\n))
    {_output, 0} = System.cmd("cargo", ~w(generate-lockfile --offline --quiet), cd: top)
    File.write!("#{top}/other/src/COPYING", "bundled")

    assert_raise Mix.Error, ~r/^other 1.0.0 has no licence text/, fn ->
      Notices.crates(top, ["own"])
    end

    File.write!("#{top}/other/LICENSE-MIT", "terms")
    assert [%{name: "other", texts: texts}] = Notices.crates(top, ["own"])
    assert texts == [{"LICENSE-MIT", "terms"}, {"src/COPYING", "bundled"}]
  end

  test "a release with an unknown application or shared library is refused" do
    for {path, name} <- [{"lib/other-1.0/ebin", "other"}, {"libexec/x/libx.so.1", "libx"}] do
      release = temporary_directory()
      File.mkdir_p!(Path.dirname("#{release}/#{path}"))
      File.write!("#{release}/#{path}", "")

      assert_raise Mix.Error, ~r/^#{name} .* has no licence text/, fn ->
        Notices.add_to_release(release)
      end
    end
  end

  defp crate(folder, rest) do
    File.mkdir_p!("#{folder}/src")
    File.write!("#{folder}/src/lib.rs", "")
    package = ~s(name = "#{Path.basename(folder)}"\nversion = "1.0.0"\nedition = "2021"\n)
    File.write!("#{folder}/Cargo.toml", "[package]\n#{package}#{rest}")
  end
end
