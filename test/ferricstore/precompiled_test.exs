Code.require_file("compilers/precompiled/archive.exs")
Code.require_file("compilers/precompiled/download.exs")
Code.require_file("compilers/target.exs")

defmodule Mix.Tasks.Compile.Cargo.PrecompiledTest do
  use ExUnit.Case, async: true
  import FerricStore.Test.NifArchives
  import FerricStore.Test.Stores, only: [free_port: 0, temporary_directory: 0]
  alias Mix.Tasks.Compile.Cargo.{Precompiled, Target}
  alias Precompiled.Download

  @target "aarch64-unknown-linux-gnu"
  @name "libferric_nif-v1.2.3-nif-2.16-#{@target}.so.tar.gz"
  @library "\0GLIBC_2.9\0GLIBC_2.34\0GLIBC_2.2.5\0"

  setup do
    root = temporary_directory()
    File.mkdir_p!(root)
    %{root: root, bytes: register(root, @name, @library), cached: "#{root}/cache/#{@name}"}
  end

  describe "selection" do
    test "the archive's name has the NIF version that Cargo builds for" do
      [_all, minor] = Regex.run(~r/nif_version_2_(\d+)/, File.read!("Cargo.toml"))
      assert Precompiled.archive_name("1.2.3", @target) =~ "-nif-2.#{minor}-"
    end

    test "any vendor's glibc has an archive, and other systems have none", %{root: root} do
      select = &Precompiled.select(root, "1.2.3", %{}, Target.host("aarch64-" <> &1))

      for system <- ~w(unknown-linux-gnu conda-linux-gnu redhat-linux linux-gnu),
          do: assert({:ok, %{name: @name}} = select.(system))

      assert select.("alpine-linux-musl") ==
               {:unavailable, "version 1.2.3 has no archive for aarch64-unknown-linux-musl"}

      assert {:unavailable, _reason} = select.("apple-darwin23.1.0")
    end

    test "each TARGET variable replaces its part of the host's name" do
      cross = &Target.cross(&1, "x86_64-unknown-linux-gnu")
      assert cross.(%{"TARGET_ARCH" => "aarch64"}) == @target
      assert cross.(%{"TARGET_ARCH" => "arm64", "TARGET_OS" => "linux"}) == @target
      assert cross.(%{"TARGET_ABI" => "musl"}) == "x86_64-unknown-linux-musl"
      assert cross.(%{"TARGET_OS" => "darwin"}) == "x86_64-apple-darwin"
      assert Target.cross(%{"TARGET_OS" => "linux"}, "aarch64-apple-darwin") == @target
    end

    test "variables that are empty or name the host make no cross build" do
      for host <- ~w(x86_64-pc-linux-gnu x86_64-suse-linux x86_64-apple-darwin23.1.0),
          environment <- [%{}, %{"TARGET_ARCH" => "amd64", "TARGET_OS" => ""}],
          do: assert(Target.cross(environment, Target.host(host)) == nil)
    end

    test "switches select the sources", %{root: root} do
      for name <- ~w(FERRIC_BUILD FERRIC_PORTABLE RUSTLER_PRECOMPILED_FORCE_BUILD_ALL) do
        assert select(root, %{name => "1"}) == :source
        assert {:ok, _archive} = select(root, %{name => "0"})
      end

      assert {:error, "FERRIC_BUILD must be" <> _} = select(root, %{"FERRIC_BUILD" => "yes"})
    end

    test "the variable replaces the package's URL unless it is empty", %{root: root} do
      File.write!("#{root}/NIF_URL", "packaged\n")
      assert {:ok, %{base_url: "packaged"}} = select(root, %{"FERRIC_NIF_URL" => ""})
      assert {:ok, %{base_url: "mirror"}} = select(root, %{"FERRIC_NIF_URL" => "mirror"})
    end

    test "no archive is used without a valid checksum file", %{root: root} do
      file = Path.join(root, Precompiled.checksum_file())

      for text <- ["", "%{", <<255>>, inspect(%{@name => "sha256:00"}), "exit(1)"] do
        File.write!(file, text)
        assert_failure(select(root, %{}), :error, "corrupt")
      end

      File.rm!(file)
      assert select(root, %{}) == :source
      assert_failure(select(root, %{"FERRIC_NIF_URL" => "mirror"}), :unavailable, "is missing")
    end
  end

  describe "fetching" do
    test "a download fills the cache, which then needs no server", %{root: root, bytes: bytes} do
      assert_failure(fetch(root, ""), :unavailable, "Set FERRIC_NIF_URL")
      assert fetch(root, file_server(bytes) <> "/v1/?key=a") == {:ok, @library}
      assert_received {:request, "GET /v1/" <> @name <> "?key=a " <> _}
      assert fetch(root, "") == {:ok, @library}
    end

    test "a wrong checksum is an error, and is not cached", %{root: root, cached: cached} do
      assert_failure(fetch(root, file_server("other")), :error, "does not match the checksum")
      refute File.exists?(cached)
    end

    test "a corrupt cache is replaced, or else an error", %{root: root, cached: cached} = test do
      File.mkdir!(Path.dirname(cached))
      File.write!(cached, binary_part(test.bytes, 0, 20))
      assert_failure(fetch(root, ""), :error, "#{cached} does not match")
      assert fetch(root, file_server(test.bytes)) == {:ok, @library}
      assert File.read!(cached) == test.bytes
    end

    test "a cache that cannot be written is not needed", %{root: root, bytes: bytes} do
      # Unlike a mode, a file in the directory's place also stops root.
      File.write!("#{root}/cache", "")
      assert fetch(root, file_server(bytes)) == {:ok, @library}
    end

    test "an older glibc makes the library unavailable", %{root: root, bytes: bytes} do
      url = file_server(bytes)
      assert_failure(fetch(root, url, "2.31"), :unavailable, "needs glibc 2.34, and this system")
      assert fetch(root, url, "2.34") == {:ok, @library}
    end

    test "an unreachable server is named without its credentials", %{root: root} do
      address = "127.0.0.1:#{free_port()}"
      assert {:unavailable, reason} = fetch(root, "http://user:secret@#{address}?secret")
      assert reason =~ "http://#{address}/#{@name}: connection refused"
      refute reason =~ "secret"
    end

    test "an invalid URL is reported", %{root: root} do
      for url <- ["localhost", "/srv", "ftp://localhost", "http://", "http://localhost:99999"],
          do: assert_failure(fetch(root, url), :unavailable, "not an http:// or https:// URL")
    end
  end

  describe "downloading" do
    test "a truncated, oversized or stalled response fails" do
      truncated = serve(fn _head -> String.trim_trailing(response("body"), "y") end)
      assert_failure(Download.get(truncated, %{}), :error, "closed before the end")
      assert_failure(Download.get(file_server("body"), %{}, bytes: 3), :error, "exceeds 3 bytes")

      {:ok, silent} = :gen_tcp.listen(0, ip: {127, 0, 0, 1})
      {:ok, port} = :inet.port(silent)
      assert_failure(Download.get("http://127.0.0.1:#{port}", %{}, idle_ms: 1), :error, "no data")
    end

    test "redirects are followed up to a limit, without the credentials" do
      url = String.replace(redirector(file_server("body") <> "/moved"), "//", "//a:b@")
      assert Download.get(url, %{}) == {:ok, "body"}
      assert_received {:request, "GET / " <> first}
      assert_received {:request, "GET /moved " <> second}
      assert first =~ Base.encode64("a:b")
      refute second =~ Base.encode64("a:b")
      assert Download.get(redirector("/again"), %{}) == {:error, "too many redirects"}
    end

    test "the proxy is used, except for the hosts in NO_PROXY" do
      url = file_server("direct")
      proxy = String.replace(file_server("proxied"), "http://", "a:b%40@")
      get = &Download.get(url, %{"HTTP_PROXY" => proxy, "NO_PROXY" => &1})
      assert get.("host") == {:ok, "proxied"}
      assert_received {:request, "GET http://localhost" <> head}
      assert head =~ Base.encode64("a:b@")
      assert get.("other, .localhost") == {:ok, "direct"}
      assert_failure(Download.get(url, %{"http_proxy" => "socks5://"}), :error, "HTTP_PROXY")
    end

    test "HTTPS needs a trusted certificate, and cannot redirect to HTTP", %{root: root} do
      {tls, trust} = certificate(root, "localhost")
      url = file_server("body", tls: tls)
      assert Download.get(url, trust) == {:ok, "body"}
      assert_failure(Download.get(url, %{}), :error, "HEX_CACERTS_PATH")
      assert_failure(Download.get(url, %{"HEX_CACERTS_PATH" => root}), :error, "no readable")

      downgrade = redirector(file_server("body"), tls: tls)
      assert Download.get(downgrade, trust) == {:error, "redirected to plain HTTP"}
    end

    test "HTTPS verifies the host's name, also through a proxy", %{root: root} do
      tunnel = fn {tls, trust} ->
        proxy = file_server("body", tls: tls, tunnel: true)
        Download.get("https://localhost:#{free_port()}", Map.put(trust, "https_proxy", proxy))
      end

      assert tunnel.(certificate(root, "localhost")) == {:ok, "body"}
      assert_received {:request, "CONNECT localhost:" <> _}

      {tls, trust} = other = certificate(root, "other")
      assert_failure(tunnel.(other), :error, "for another host (through the proxy")
      assert_failure(Download.get(file_server("", tls: tls), trust), :error, "for another host")
    end
  end

  defp select(root, environment), do: Precompiled.select(root, "1.2.3", environment, @target)

  defp fetch(root, url, glibc \\ "2.36") do
    {:ok, archive} = select(root, %{"FERRIC_NIF_URL" => url})
    environment = %{"RUSTLER_PRECOMPILED_GLOBAL_CACHE_PATH" => "#{root}/cache"}
    Precompiled.fetch(archive, environment, glibc)
  end

  defp file_server(body, options \\ []), do: serve(fn _head -> response(body) end, options)

  defp redirector(to, options \\ []),
    do: serve(fn _head -> response("", 302, "location: #{to}\r\n") end, options)

  defp certificate(root, host) do
    key = [key: {:namedCurve, :secp256r1}, digest: :sha256]
    name = {:Extension, {2, 5, 29, 17}, false, [dNSName: to_charlist(host)]}
    tls = :public_key.pkix_test_data(%{root: key, peer: [extensions: [name]] ++ key})

    pem =
      :public_key.pem_encode(for der <- tls[:cacerts], do: {:Certificate, der, :not_encrypted})

    File.write!("#{root}/#{host}.pem", pem)
    {tls, %{"HEX_CACERTS_PATH" => "#{root}/#{host}.pem"}}
  end

  defp assert_failure(result, kind, text) do
    assert {^kind, message} = result
    assert message =~ text
  end
end
