defmodule FerricStore.BuildTest do
  use ExUnit.Case, async: true
  alias FerricStore.Build
  alias Mix.Tasks.Compile.FerricstoreStamp, as: Stamp

  test "the chart and the manifest name the version of Cargo.toml" do
    assert File.read!("Cargo.toml") =~ ~s(\nversion = "#{Build.version()}"\n)
    chart = File.read!("deploy/kubernetes/chart/Chart.yaml")
    assert chart =~ "\nversion: #{Build.version()}\nappVersion: #{Build.version()}\n"
    manifest = File.read!("deploy/kubernetes/ferricstore.yaml")
    assert manifest =~ ~s(image: "ferricstore:#{Build.version()}")
  end

  @tag :tmp_dir
  test "the commit comes from the variable, Git or the package, in that order", %{tmp_dir: dir} do
    # The directory is inside this project's repository, like a package in an application's deps/.
    assert Stamp.commit(dir, "") == "unknown"
    File.write!(Path.join(dir, "COMMIT"), "0a1b2c3d\n")
    assert Stamp.commit(dir, "") == "0a1b2c3d"

    author = ~w(-c user.name=test -c user.email=test@localhost -c commit.gpgsign=false)
    git = &({_output, 0} = System.cmd("git", author ++ &1, cd: dir, stderr_to_stdout: true))
    Enum.each([~w(init), ~w(add COMMIT), ~w(commit -m first)], git)
    {<<head::binary-8, _rest::binary>>, 0} = git.(~w(rev-parse HEAD))
    assert Stamp.commit(dir, "") == head
    File.write!(Path.join(dir, "COMMIT"), "changed")
    assert Stamp.commit(dir, "") == head <> "-dirty"

    assert Stamp.commit(dir, "v1.2") == "v1.2"
    assert_raise Mix.Error, ~r/FERRIC_COMMIT must have/, fn -> Stamp.commit(dir, "a\r\nb") end
  end
end
