defmodule FerricStore.Test.NifArchives do
  @moduledoc "Archives of precompiled NIFs, and loopback servers for them that end with the test."

  @socket [:binary, ip: {127, 0, 0, 1}, active: false]

  @doc "Returns an archive of `library`, and writes its checksum file to `root`."
  @spec register(Path.t(), String.t(), binary()) :: binary()
  def register(root, name, library) do
    path = Path.join(root, name)
    member = to_charlist(Path.basename(name, ".tar.gz"))
    :ok = :erl_tar.create(to_charlist(path), [{member, library}], [:compressed])
    bytes = File.read!(path)
    digest = Base.encode16(:crypto.hash(:sha256, bytes), case: :lower)
    text = inspect(%{name => "sha256:" <> digest})
    File.write!(Path.join(root, "checksum-Elixir.FerricStore.Native.exs"), text)
    bytes
  end

  @spec response(binary(), pos_integer(), String.t()) :: binary()
  def response(body, status \\ 200, headers \\ ""),
    do: "HTTP/1.1 #{status} X\r\n#{headers}content-length: #{byte_size(body)}\r\n\r\n#{body}"

  @doc """
  Answers each request with the bytes from `respond`, sends `{:request, head}` to the caller, and
  returns the URL. `tls:` has a server's `:ssl` options. With `tunnel: true` it is also the proxy in
  front of that server.
  """
  @spec serve((String.t() -> binary()), keyword()) :: String.t()
  def serve(respond, options \\ []) do
    {:ok, listener} = :gen_tcp.listen(0, @socket)
    {:ok, port} = :inet.port(listener)
    test = self()
    spawn_link(fn -> accept(listener, test, respond, options) end)
    "#{if options[:tls] && !options[:tunnel], do: "https", else: "http"}://localhost:#{port}"
  end

  defp accept(listener, test, respond, options) do
    with {:ok, socket} <- :gen_tcp.accept(listener) do
      if options[:tunnel], do: answer(:gen_tcp, socket, test, fn _head -> response("") end, "")

      {transport, connection} =
        if options[:tls],
          do: {:ssl, :ssl.handshake(socket, [log_level: :none] ++ options[:tls])},
          else: {:gen_tcp, {:ok, socket}}

      with {:ok, socket} <- connection do
        answer(transport, socket, test, respond, "")
        transport.close(socket)
      end

      accept(listener, test, respond, options)
    end
  end

  defp answer(transport, socket, test, respond, head) do
    if head =~ "\r\n\r\n" do
      send(test, {:request, head})
      transport.send(socket, respond.(head))
    else
      with {:ok, part} <- transport.recv(socket, 0),
           do: answer(transport, socket, test, respond, head <> part)
    end
  end
end
