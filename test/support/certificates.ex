defmodule FerricStore.Test.Certificates do
  @moduledoc "Certificates for tests, made anew each time: a server's and a client's, each with its own authority."

  @doc """
  Writes `ca.pem`, `server.pem`, `server.key`, `client.pem` and `client.key` to `directory`.

  Returns the paths as settings of `FerricStore.Server.Tls`, and the options with which `:ssl` connects as the client.
  `validity`, two dates, is that of the client's certificate, and `server_validity` the server's.
  """
  @spec write(Path.t(), keyword()) :: {map(), [:ssl.tls_client_option()]}
  def write(directory, options \\ []) do
    # With OTP's default of a week, every server would warn of the expiry.
    lasting = {{2020, 1, 1}, {Date.utc_today().year + 2, 1, 1}}
    valid = &[key: {:namedCurve, :secp256r1}, digest: :sha256, validity: &1]
    chain = &%{root: valid.(lasting), intermediates: [], peer: valid.(options[&1] || lasting)}

    %{server_config: server, client_config: client} =
      :public_key.pkix_test_data(%{
        server_chain: chain.(:server_validity),
        client_chain: chain.(:validity)
      })

    file = &Path.join(directory, &1)
    write_certificates(file.("server.pem"), [server[:cert]])
    write_certificates(file.("client.pem"), [client[:cert]])
    write_certificates(file.("ca.pem"), server[:cacerts])
    write_key(file.("server.key"), server[:key])
    write_key(file.("client.key"), client[:key])

    settings = %{
      port: 0,
      cert_file: file.("server.pem"),
      key_file: file.("server.key"),
      ca_file: file.("ca.pem")
    }

    {settings, [verify: :verify_peer, server_name_indication: :disable] ++ client}
  end

  defp write_certificates(file, certificates) do
    entries = for der <- certificates, do: {:Certificate, der, :not_encrypted}
    File.write!(file, :public_key.pem_encode(entries))
  end

  defp write_key(file, {type, der}),
    do: File.write!(file, :public_key.pem_encode([{type, der, :not_encrypted}]))
end
