defmodule FerricStore.Server.Tls do
  @moduledoc """
  The settings of TLS, and the certificate, its key and the authorities, read from PEM files.

  The files are read when the server starts and when they change, never for a single client. A handshake uses what was
  read last.
  """

  alias FerricStore.Native
  alias FerricStore.Server.Tls.Signatures

  @typedoc """
  What an operator chooses, named as Redis does: `tls-auth-clients` is `auth_clients`, and so on.

    * `:cert_file` - the server's certificate, followed by those between it and its authority
    * `:key_file` - the certificate's private key; `:key_file_pass` is its passphrase, if it has one
    * `:ca_file` - the authorities whose clients are let in
    * `:auth_clients` - whether a client has to show a certificate; with `:optional` it must be valid if there is one
    * `:protocols` - versions of TLS

  Clients have to show a certificate, and both versions are allowed, if nothing else is said.
  """
  @type settings :: %{
          :cert_file => Path.t(),
          :key_file => Path.t(),
          optional(:key_file_pass) => String.t() | nil,
          optional(:ca_file) => Path.t() | nil,
          optional(:auth_clients) => :yes | :optional | :no,
          optional(:protocols) => [:"tlsv1.2" | :"tlsv1.3"],
          optional(:port) => :inet.port_number()
        }

  @defaults %{
    cert_file: nil,
    key_file: nil,
    key_file_pass: nil,
    ca_file: nil,
    auth_clients: :yes,
    protocols: [:"tlsv1.3", :"tlsv1.2"]
  }

  @typedoc "A setting that cannot be used, and in words (to be put after \"it must be\") what could."
  @type refusal :: {setting :: atom(), allowed :: String.t()}

  @typedoc "What the files hold, with the settings that a handshake needs."
  @type credentials :: %{
          chain: [:public_key.der_encoded(), ...],
          key: :public_key.private_key(),
          authorities: [:public_key.der_encoded()],
          auth_clients: :yes | :optional | :no,
          protocols: [:"tlsv1.2" | :"tlsv1.3"]
        }

  @ciphers [:aes_256_gcm, :aes_128_gcm, :chacha20_poly1305]

  @doc false
  @spec option_type(port_type :: FerricStore.Options.type()) :: FerricStore.Options.type()
  def option_type(port_type) do
    {:optional,
     {:nested,
      port: port_type,
      cert_file: :path,
      key_file: {:secret, :path},
      key_file_pass: {:secret, {:optional, :string}},
      ca_file: {:optional, :path},
      auth_clients: {:one_of, [:yes, :optional, :no, nil]},
      protocols: {:optional, {:list, {:one_of, @defaults.protocols}}}}}
  end

  @doc "Reads and checks the files."
  @spec read(settings()) :: {:ok, credentials()} | {:error, refusal()}
  def read(settings) do
    settings = Map.merge(@defaults, Map.reject(settings, &is_nil(elem(&1, 1))))

    with {:ok, [certificate | _] = chain} <- certificates(:cert_file, settings.cert_file),
         {:ok, key} <- private_key(settings),
         :ok <- check_pair(certificate, key),
         {:ok, authorities} <- authorities(settings) do
      files = %{chain: chain, key: key, authorities: authorities}
      {:ok, Map.merge(files, Map.take(settings, [:auth_clients, :protocols]))}
    end
  end

  @doc "Reads the files, and returns them as options of `:ssl`, which serves HTTPS."
  @spec load(settings()) :: {:ok, [:ssl.tls_server_option()]} | {:error, refusal()}
  def load(settings),
    do: with({:ok, credentials} <- read(settings), do: {:ok, ssl_options(credentials)})

  @doc "What `read/1` has returned, as options of `:ssl`."
  @spec ssl_options(credentials()) :: [:ssl.tls_server_option()]
  def ssl_options(credentials) do
    identity = [cert: credentials.chain, key: encode_key(credentials.key)]
    identity ++ authentication(credentials) ++ protocols(credentials.protocols)
  end

  # What CONFIG SET may change: the name there, and the setting.
  @parameters %{
    "tls-port" => :port,
    "tls-cert-file" => :cert_file,
    "tls-key-file" => :key_file,
    "tls-key-file-pass" => :key_file_pass,
    "tls-ca-cert-file" => :ca_file,
    "tls-auth-clients" => :auth_clients,
    "tls-protocols" => :protocols
  }

  @doc "Settings after such changes; port 0 is none."
  @spec change(settings() | nil, [{name :: String.t(), value :: String.t()}]) ::
          {:ok, map()} | {:error, String.t()}
  def change(settings, changes) do
    settings = Map.merge(Map.put(@defaults, :port, 0), settings || %{})

    Enum.reduce_while(changes, {:ok, settings}, fn {name, value}, {:ok, settings} ->
      setting = Map.fetch!(@parameters, name)

      case if(value == "",
             do: {:ok, @defaults[setting]},
             else: Native.parse_parameter(name, value)
           ) do
        {:ok, value} -> {:cont, {:ok, Map.put(settings, setting, value)}}
        {:error, allowed} -> {:halt, {:error, "#{name} must be #{allowed}"}}
      end
    end)
  end

  @doc "The settings as CONFIG GET shows them; nil for no TLS."
  @spec parameters(settings() | nil) :: [{name :: String.t(), value :: String.t()}]
  def parameters(nil), do: []

  def parameters(settings) do
    versions = %{:"tlsv1.2" => "TLSv1.2", :"tlsv1.3" => "TLSv1.3"}

    [
      {"tls-port", to_string(settings.port)},
      {"tls-cert-file", settings.cert_file},
      {"tls-key-file", settings.key_file},
      {"tls-ca-cert-file", settings.ca_file || ""},
      {"tls-auth-clients", to_string(settings.auth_clients)},
      {"tls-protocols", settings.protocols |> Enum.sort() |> Enum.map_join(" ", &versions[&1])}
    ]
  end

  @doc "A refusal as a sentence that names the parameter."
  @spec describe(refusal()) :: String.t()
  def describe({setting, allowed}) do
    {name, _setting} = List.keyfind(Map.to_list(@parameters), setting, 1)
    "#{name} must be #{allowed}"
  end

  @doc "Something that changes when the content of a file does, or when it becomes readable."
  @spec stamp(settings()) :: term()
  def stamp(settings) do
    for file <- [settings.cert_file, settings.key_file, settings[:ca_file]], is_binary(file) do
      with {:ok, text} <- File.read(file), do: :crypto.hash(:sha256, text)
    end
  end

  defp certificates(setting, file) do
    with {:ok, entries} <- read_pem(file),
         [_ | _] = found <- for({:Certificate, der, :not_encrypted} <- entries, do: der),
         true <- Enum.all?(found, &(public_key(&1) != nil)) do
      {:ok, found}
    else
      reason -> {:error, {setting, "a PEM file with a certificate" <> explain(reason)}}
    end
  end

  # nil if it is no certificate.
  defp public_key(certificate) do
    {:OTPCertificate, content, _algorithm, _signature} =
      :public_key.pkix_decode_cert(certificate, :otp)

    {:OTPSubjectPublicKeyInfo, _algorithm, key} = elem(content, 7)
    key
  rescue
    _error -> nil
  end

  defp private_key(%{key_file: file, key_file_pass: passphrase}) do
    with {:ok, entries} <- read_pem(file),
         [entry | _] <- for({type, _, _} = entry <- entries, key?(type), do: entry),
         {:ok, key} <- decode_key(entry, passphrase) do
      {:ok, key}
    else
      {:refused, allowed} -> {:error, {:key_file_pass, allowed}}
      reason -> {:error, {:key_file, "a PEM file with a private key" <> explain(reason)}}
    end
  end

  defp key?(type), do: type in [:PrivateKeyInfo, :RSAPrivateKey, :ECPrivateKey]

  defp decode_key({_type, _der, :not_encrypted} = entry, _passphrase) do
    {:ok, entry |> :public_key.pem_entry_decode() |> unwrap()}
  rescue
    _error -> []
  end

  defp decode_key(_entry, nil),
    do: {:refused, "the passphrase of the private key, which is encrypted"}

  # What a wrong passphrase makes of the key fails in one of many ways.
  defp decode_key(entry, passphrase) do
    {:ok, entry |> :public_key.pem_entry_decode(String.to_charlist(passphrase)) |> unwrap()}
  rescue
    _error -> {:refused, "the passphrase of the private key"}
  end

  @rsa_pss {1, 2, 840, 113_549, 1, 1, 10}

  # Erlang leaves a key of RSA-PSS wrapped if nothing is said of what it may be used for.
  defp unwrap({:PrivateKeyInfo, _version, {_, @rsa_pss, _parameters}, der, _attributes}),
    do: :public_key.der_decode(:RSAPrivateKey, der)

  defp unwrap(key), do: key

  # A key of RSA-PSS comes with what it may be used for, which only this form keeps.
  defp encode_key({_rsa, _parameters} = key),
    do: {:PrivateKeyInfo, :public_key.der_encode(:PrivateKeyInfo, key)}

  defp encode_key(key), do: {elem(key, 0), :public_key.der_encode(elem(key, 0), key)}

  defp check_pair(certificate, key) do
    if signs?(certificate, key),
      do: :ok,
      else: {:error, {:key_file, "the private key of the certificate"}}
  end

  # Whether the certificate confirms a signature such as a handshake needs.
  defp signs?(certificate, key) do
    {text, scheme} = {"FerricStore", hd(Signatures.of(certificate))}
    Signatures.verify?(certificate, scheme, text, Signatures.sign(key, scheme, text))
  rescue
    _error -> false
  end

  defp authorities(%{auth_clients: :no}), do: {:ok, []}

  defp authorities(%{ca_file: nil}) do
    {:error, {:ca_file, "a PEM file with CA certificates, unless tls-auth-clients is no"}}
  end

  defp authorities(%{ca_file: file}), do: certificates(:ca_file, file)

  defp authentication(%{auth_clients: :no}), do: [verify: :verify_none]

  defp authentication(%{authorities: authorities, auth_clients: wanted}),
    do: [verify: :verify_peer, fail_if_no_peer_cert: wanted == :yes, cacerts: authorities]

  # Forward secrecy and authenticated encryption only. A client must not make the server repeat the costly part.
  defp protocols(versions) do
    suites =
      for version <- versions,
          suite <- :ssl.cipher_suites(:exclusive, version),
          suite.cipher in @ciphers and suite.key_exchange in [:any, :ecdhe_ecdsa, :ecdhe_rsa],
          do: suite

    renegotiation = if :"tlsv1.2" in versions, do: [client_renegotiation: false], else: []
    [versions: versions, ciphers: suites, honor_cipher_order: true] ++ renegotiation
  end

  defp read_pem(nil), do: []

  defp read_pem(file) do
    with {:ok, text} <- File.read(file),
         do: {:ok, text |> String.replace("\uFEFF", "") |> :public_key.pem_decode()}
  rescue
    _error -> :malformed
  end

  defp explain({:error, reason}), do: " (#{:file.format_error(reason)})"
  defp explain(:malformed), do: " (it is malformed, or its encryption is not supported)"
  defp explain(_content), do: ""
end
