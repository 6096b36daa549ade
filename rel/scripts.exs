defmodule FerricStore.ReleaseScripts do
  @moduledoc """
  What Mix leaves to be done in a release: the program that looks after stores has its place beside the start script, no
  cookie is shipped, OpenSSL and the dashboard come along, and the scripts that Mix has generated are changed where rel/env.sh.eex cannot
  reach.
  """

  @tool "ferricstore-tool"

  # Every user could see an argument. The tool puts the cookie into a file.
  @cookie ~S(--cookie "$RELEASE_COOKIE")

  # Only the log of a daemon needs the umask that env.sh sets for it.
  @restore_umask ~S([ -z "$RELEASE_UMASK" ] || umask "$RELEASE_UMASK") <> "\n  "

  @run ~S(exec "$BINDIR/erlexec")
  @run_prefixed ~S(exec $RELEASE_ERL_PREFIX "$BINDIR/erlexec")

  # A shell that is about to become another program runs no traps any more: a signal that came then would be lost.
  @untrap "[ $$ -eq 1 ] || trap - TERM\n  "
  @run_start ~S(exec "$REL_VSN_DIR/$REL_EXEC")
  @run_elixir ~S(exec "$@")

  # Process 1 of a container would not hear of the signal otherwise.
  @first_line "#!/bin/sh\n"
  @stoppable @first_line <> "trap 'exit 143' TERM\n"

  @doc "The last step of a release."
  @spec adapt(Mix.Release.t()) :: Mix.Release.t()
  def adapt(release) do
    bin = Path.join(release.path, "bin")
    version = release.applications[:ferricstore][:vsn]
    built = Path.join([release.path, "lib", "ferricstore-#{version}", "priv", "native", @tool])
    File.rename!(built, Path.join(bin, @tool))
    File.rm!(Path.join([release.path, "releases", "COOKIE"]))
    add_openssl(release)
    add_dashboard(Path.join([release.path, "lib", "ferricstore-#{version}", "priv", "dashboard"]))

    change(Path.join(bin, "#{release.name}"), [
      {@cookie, ""},
      {@first_line, @stoppable},
      {@run_start, @untrap <> @run_start}
    ])

    change(Path.join(release.version_path, "elixir"), [
      {@first_line, @stoppable},
      {@run_elixir, @untrap <> @run_elixir}
    ])

    erl = Path.join([release.path, "erts-#{release.erts_version}", "bin", "erl"])
    change(erl, [{@first_line, @stoppable}, {@run, @restore_umask <> @untrap <> @run_prefixed}])
    release
  end

  # Of the libraries that Erlang needs, the only one that a minimal Debian lacks. env.sh decides whether it is used.
  defp add_openssl(release) do
    folder = Path.join([release.path, "libexec", "openssl"])
    # The original, because it may find its OpenSSL by a relative path.
    crypto = Path.join(:code.priv_dir(:crypto), "lib/crypto.so")

    # macOS has no ldd, and its releases use the OpenSSL that they were built with. musl's ldd fails
    # on the symbols that only the VM defines, but lists the libraries.
    {libraries, _status} =
      if System.find_executable("ldd"),
        do: System.cmd("ldd", [crypto], stderr_to_stdout: true),
        else: {"", 0}

    # There is none if Erlang was linked with it statically.
    for [_all, name, file] <- Regex.scan(~r/(libcrypto\S*) => (\/\S+)/, libraries) do
      File.mkdir_p!(folder)
      File.cp!(file, Path.join(folder, name))

      # Debian's licence file describes only Debian's library.
      for copyright <- Path.wildcard("/usr/share/doc/libssl3*/copyright"),
          String.starts_with?(file, ["/lib/", "/usr/lib/"]),
          do: File.cp!(copyright, Path.join(folder, "COPYRIGHT"))
    end
  end

  # A release could always be built without Node.js, and serves data all the same.
  defp add_dashboard(folder) do
    case System.cmd(Path.expand("../dashboard/build", __DIR__), [folder], stderr_to_stdout: true) do
      {_output, 0} -> :ok
      {output, _status} -> Mix.shell().error("The release has no dashboard: #{output}")
    end
  end

  defp change(file, changes) do
    changed =
      Enum.reduce(changes, File.read!(file), fn {old, new}, text ->
        text =~ old || Mix.raise("#{file} has no #{inspect(old)}: another Mix has made it")
        String.replace(text, old, new)
      end)

    File.write!(file, changed)
  end
end
