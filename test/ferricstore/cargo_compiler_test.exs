Code.require_file("compilers/cargo/command.exs")
Code.require_file("compilers/precompiled/archive.exs")
Code.require_file("compilers/target.exs")

defmodule Mix.Tasks.Compile.CargoTest do
  # Real Mix and cargo, on a crate of one line that puts a mark into its library.
  use ExUnit.Case, async: true
  import FerricStore.Test.Stores, only: [temporary_directory: 0]
  alias FerricStore.Test.NifArchives
  alias Mix.Tasks.Compile.Cargo

  @long_ago 1_000_000_000

  # All tests use the same paths, because the compiler's modules contain their own, and compiling
  # them for each run of Mix would take most of the time.
  setup_all do
    %{directory: temporary_directory()}
  end

  setup %{directory: directory} do
    # Cargo's messages escape this name.
    top = Path.join(directory, ~S(a "b" #{c}))
    on_exit(fn -> File.rm_rf!(top) end)
    %{top: top, app: project(top, "app")}
  end

  test "follows cargo's target directory and target", %{top: top, app: app} do
    write(top, ".cargo/config.toml", ~s([build]\ntarget-dir = "shared"\n))
    {host, 0} = System.cmd("rustc", ~w(--print host-tuple))
    assert compile(app, CARGO_BUILD_TARGET: String.trim(host)) == "first"
    assert File.dir?(Path.join([top, "shared", String.trim(host)]))
  end

  test "two checkouts that share a target directory get their own libraries", context do
    other = project(context.top, "other")
    write(other, "native/mark.txt", "<<other>>", @long_ago)
    shared = [CARGO_TARGET_DIR: Path.join(context.top, "shared")]
    assert compile(context.app, shared) == "first"
    assert compile(other, shared) == "other"
  end

  test "notices a source with an older timestamp, and a deleted one", %{app: app} do
    assert compile(app) == "first"
    write(app, "native/mark.txt", "<<older>>", @long_ago)
    assert compile(app) == "older"

    File.rm!(Path.join(app, "native/mark.txt"))
    assert {output, 1} = mix(app, [])
    assert output =~ "mark.txt"
  end

  test "runs cargo again only for another toolchain or setting", %{top: top, app: app} do
    version = write(top, "version", "")
    script = ~s(#!/bin/sh\nrustc "$@" || exit\n[ "$1" != -vV ] || cat '#{version}'\n)
    rustc = write(top, "rustc", script)
    File.chmod!(rustc, 0o755)
    ran_cargo? = fn -> elem({_output, 0} = mix(app, RUSTC: rustc), 0) =~ "Finished" end

    assert ran_cargo?.()
    refute ran_cargo?.()
    File.write!(version, "patch: 2\n")
    assert ran_cargo?.()
    write(top, ".cargo/config.toml", ~s([build]\nrustflags = ["--cfg", 'feature="portable"']\n))
    assert compile(app, RUSTC: rustc) == "portable"
  end

  test "FERRIC_PORTABLE selects the feature", %{app: app} do
    assert compile(app, FERRIC_PORTABLE: "1") == "portable"
    assert compile(app) == "first"
    assert {"FERRIC_PORTABLE must be 1 or 0" <> _, 1} = mix(app, FERRIC_PORTABLE: "yes")
  end

  test "the quick and the dev build share a folder, but not their library", %{app: app} do
    write(app, ".cargo/quick.toml", "[profile.dev]\ndebug-assertions = false\n")

    write(app, "native/lib.rs", """
    #[no_mangle]
    pub static MARK: &str = if cfg!(debug_assertions) { "<<dev>>" } else { "<<quick>>" };
    """)

    for profile <- ~w(quick dev quick),
        do: assert(compile(app, FERRIC_PROFILE: profile) == profile)

    assert {"FERRIC_PROFILE must be release, quick" <> _, 1} = mix(app, FERRIC_PROFILE: "fast")
  end

  test "a prebuilt library does not outlast its variable", %{top: top, app: app} do
    library = write(top, "prebuilt.so", "<<prebuilt>>")
    digest = Base.encode16(:crypto.hash(:sha256, "<<prebuilt>>"), case: :lower)
    write(top, "prebuilt.so.sha256", digest)

    assert compile(app) == "first"
    assert compile(app, FERRICSTORE_LIBRARY: library) == "prebuilt"
    assert compile(app) == "first"
  end

  test "names the Rust version that it needs before it starts", %{top: top, app: app} do
    rustc = write(top, "rustc", "#!/bin/sh\necho 'rustc 1.9.0 (e4e8b6668 2016-05-18)'\n")
    File.chmod!(rustc, 0o755)
    assert {output, 1} = mix(app, RUSTC: rustc)
    assert output =~ "needs Rust 1.78 or later, but rustc is 1.9.0"
  end

  test "says how to install a missing C compiler", %{top: top, app: app} do
    bin = Path.join(top, "bin")
    File.mkdir!(bin)

    for name <- ~w(basename cargo dirname elixir erl readlink rustc sed sh),
        do: File.ln_s!(System.find_executable(name), Path.join(bin, name))

    assert {output, 1} = mix(app, PATH: bin)
    assert output =~ "needs a C compiler (Debian: apt-get install gcc"
  end

  test "downloads a precompiled library once, and builds on request", %{top: top, app: app} do
    environment = publish(top, app, &NifArchives.response/1)
    assert compile(app, environment) == "precompiled"
    assert_received {:request, _head}

    File.rm_rf!(Path.join(top, "cache"))
    assert compile(app, environment) == "precompiled"
    assert compile(app, [FERRIC_BUILD: "1"] ++ environment) == "first"
    refute_received {:request, _head}
  end

  test "builds if the archive is unavailable, and keeps that build", %{top: top, app: app} do
    environment = publish(top, app, fn _archive -> NifArchives.response("", 404) end)
    assert {output, 0} = mix(app, environment)
    assert output =~ ~r/status 404.*needs Rust 1.78 or later.*Compiling/s
    assert_received {:request, _head}

    assert compile(app, environment) == "first"
    refute_received {:request, _head}
  end

  test "a cross build downloads its target's library, not the one built before", context do
    %{top: top, app: app} = context
    assert compile(app) == "first"
    environment = publish(top, app, &NifArchives.response/1, "riscv64gc-unknown-linux-gnu")
    assert compile(app, [TARGET_ARCH: "riscv64"] ++ environment) == "precompiled"
  end

  test "a cross build from source says what it lacks, and passes its target on", context do
    %{top: top, app: app} = context
    assert compile(app) == "first"
    assert {output, 1} = mix(app, TARGET_ARCH: "arm", TARGET_ABI: "gnueabihf")
    assert output =~ "select arm-unknown-linux-gnueabihf, but FerricStore needs"

    # A toolchain for another system is too large for a test, so these only answer.
    target = "aarch64-unknown-linux-musl"
    rustc = ~s(#!/bin/sh\n[ "$1" = --print ] || exec rustc "$@"\necho '#{top}/'"$4"\n)
    real = System.find_executable("cargo")
    cargo = ~s(#!/bin/sh\n[ "$1" = build ] || exec '#{real}' "$@"\necho "$@"; exit 1\n)
    File.chmod!(write(top, "rustc", rustc), 0o755)
    File.chmod!(write(top, "bin/cargo", cargo), 0o755)
    tools = [RUSTC: "#{top}/rustc", PATH: "#{top}/bin:#{System.get_env("PATH")}", CARGO_HOME: top]
    cross = [TARGET_ARCH: "aarch64", TARGET_OS: "linux", TARGET_ABI: "musl"] ++ tools

    assert {output, 1} = mix(app, cross)
    assert output =~ "rustup target add #{target}"
    File.mkdir!(Path.join(top, target))
    assert {output, 1} = mix(app, cross)
    assert output =~ "in CARGO_TARGET_AARCH64_UNKNOWN_LINUX_MUSL_LINKER"
    assert {output, 1} = mix(app, [CARGO_TARGET_AARCH64_UNKNOWN_LINUX_MUSL_LINKER: "cc"] ++ cross)
    assert output =~ "--target #{target}"
  end

  test "a wrong checksum fails, though cargo could build", %{top: top, app: app} do
    assert {output, 1} = mix(app, publish(top, app, &NifArchives.response(&1 <> "x")))
    assert output =~ "does not match the checksum"
    refute File.exists?(Path.join(app, "_build/dev/lib/tiny/priv/native"))
  end

  test "leaves read-only sources alone, though the lock file is outdated", %{top: top, app: app} do
    File.rm_rf!(Path.join(app, "native/testing"))
    absent = ~s([[package]]\nname = "absent"\nversion = "0.1.0"\n)
    File.write!(Path.join(app, "Cargo.lock"), absent, [:append])
    {"", 0} = System.cmd("chmod", ["-R", "a-w", app])
    on_exit(fn -> System.cmd("chmod", ["-R", "u+w", app]) end)
    files = fn -> for file <- tree(app), do: {file, File.read(file)} end
    before = files.()

    assert {_output, 0} = mix(app, MIX_BUILD_ROOT: Path.join(top, "_build"))
    assert mark(top) == "first"
    assert files.() == before
  end

  test "installs a .dylib under the name that Erlang expects", %{top: top, app: app} do
    # Linux cannot link one, so this cargo only reports it.
    dylib = write(top, "libferric_nif.dylib", "<<macos>>")
    message = ~s({"reason":"compiler-artifact","filenames":[#{inspect(dylib)}],"fresh":false}\n)
    report = write(top, "report", message)
    real = System.find_executable("cargo")
    script = ~s(#!/bin/sh\n[ "$1" = build ] || exec '#{real}' "$@"\ncat '#{report}'\n)
    File.chmod!(write(top, "bin/cargo", script), 0o755)

    assert compile(app, PATH: "#{top}/bin:#{System.get_env("PATH")}") == "macos"
  end

  test "settings are what changes a release" do
    environment = %{"PATH" => "/bin", "CARGO_PROFILE_RELEASE_LTO" => "off", "CFLAGS" => "-O1"}
    assert Cargo.settings(environment) == "CARGO_PROFILE_RELEASE_LTO=off\nCFLAGS=-O1\n"
    assert Cargo.settings(%{"FERRIC_PROFILE" => "quick"}) == "FERRIC_PROFILE=quick\n"
    assert Cargo.settings(%{"CARGO_PROFILE_DEV_DEBUG" => "true"}) == ""
  end

  test "on musl, a user's flags do not switch static linking back on" do
    flags = %{"RUSTFLAGS" => "-g", "CARGO_ENCODED_RUSTFLAGS" => ""}

    assert Cargo.Command.musl_flags("x86_64-alpine-linux-musl", flags) == [
             {"RUSTFLAGS", "-g -Ctarget-feature=-crt-static"},
             {"CARGO_ENCODED_RUSTFLAGS", "-Ctarget-feature=-crt-static"}
           ]

    assert Cargo.Command.musl_flags("x86_64-alpine-linux-musl", %{}) == []
    assert Cargo.Command.musl_flags("x86_64-pc-linux-gnu", flags) == []
  end

  test "installing replaces the file instead of writing into it", %{top: top} do
    installed = write(top, "installed.so", "old")
    mapped = File.open!(installed, [:read])

    assert Cargo.install(write(top, "built.so", "new"), installed) == :installed
    assert File.read!(installed) == "new"
    assert IO.binread(mapped, :eof) == "old"
    assert Enum.sort(File.ls!(top)) == ~w(app built.so installed.so)
  end

  test "installing the same bytes changes nothing", %{top: top} do
    installed = write(top, "installed.so", "same", @long_ago)
    assert Cargo.install(write(top, "built.so", "same"), installed) == :unchanged
    assert File.stat!(installed, time: :posix).mtime == @long_ago
  end

  defp publish(top, app, respond, target \\ Cargo.Target.host()) do
    name = Cargo.Precompiled.archive_name("0.1.0", target)
    archive = NifArchives.register(app, name, "<<precompiled>>")
    write(app, "NIF_URL", NifArchives.serve(fn _head -> respond.(archive) end) <> "\n")
    [RUSTLER_PRECOMPILED_GLOBAL_CACHE_PATH: Path.join(top, "cache"), no_proxy: "*"]
  end

  defp project(top, name) do
    app = Path.join(top, name)
    File.mkdir_p!(app)
    File.cp_r!("compilers", Path.join(app, "compilers"))

    write(app, "mix.exs", """
    cache = Path.expand("../../#{name}.modules", __DIR__)

    if File.exists?(cache) do
      for {module, code} <- :erlang.binary_to_term(File.read!(cache)),
          do: :code.load_binary(module, [], code)
    else
      parts = ~w(cargo/command cargo/sources cargo/build precompiled/download precompiled/archive)
      files = Enum.map(["cargo", "target" | parts], &("compilers/" <> &1 <> ".exs"))
      File.write!(cache, :erlang.term_to_binary(Enum.flat_map(files, &Code.require_file/1)))
    end

    defmodule Tiny.MixProject do
      use Mix.Project

      def project,
        do: [app: :tiny, version: "0.1.0", compilers: [:cargo], cargo_packages: ["ferric-nif"]]
    end
    """)

    package = ~s(name = "ferric-nif"\nversion = "0.1.0"\n)
    write(app, "Cargo.lock", "version = 4\n[[package]]\n#{package}")

    write(app, "Cargo.toml", """
    [package]
    #{package}edition = "2021"
    rust-version = "1.78"
    [lib]
    path = "native/lib.rs"
    crate-type = ["cdylib"]
    [features]
    portable = []
    [workspace]
    """)

    write(app, "native/lib.rs", """
    #[no_mangle]
    pub static MARK: &str =
        if cfg!(feature = "portable") { "<<portable>>" } else { include_str!("mark.txt") };
    """)

    # What tells a checkout from the package.
    write(app, "native/testing/harness/Cargo.toml", "")
    write(app, "native/mark.txt", "<<first>>")
    app
  end

  defp compile(app, environment \\ []) do
    assert {_output, 0} = mix(app, environment)
    mark(app)
  end

  defp mark(folder) do
    library = File.read!(Path.join(folder, "_build/dev/lib/tiny/priv/native/libferric_nif.so"))
    [_all, mark] = Regex.run(~r/<<([a-z]+)>>/, library)
    mark
  end

  defp mix(app, environment) do
    inherited =
      ~w(FERRIC CARGO_TARGET CARGO_BUILD CARGO_TERM MIX_ RUSTFLAGS RUSTC RUSTLER_ TARGET_)

    unset =
      for {name, _} <- System.get_env(), String.starts_with?(name, inherited), do: {name, nil}

    set = for {name, value} <- environment, do: {to_string(name), value}
    env = Map.to_list(Map.new(unset ++ set))
    System.cmd("mix", ["compile"], cd: app, env: env, stderr_to_stdout: true)
  end

  defp tree(path) do
    case File.ls(path) do
      {:ok, names} -> [path | Enum.flat_map(Enum.sort(names), &tree(Path.join(path, &1)))]
      {:error, :enotdir} -> [path]
    end
  end

  defp write(root, name, content, time \\ nil) do
    path = Path.join(root, name)
    File.mkdir_p!(Path.dirname(path))
    File.write!(path, content)
    if time, do: File.touch!(path, time)
    path
  end
end
