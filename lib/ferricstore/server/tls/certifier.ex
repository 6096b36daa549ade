defmodule FerricStore.Server.Tls.Certifier do
  @moduledoc """
  The process that holds a private key and the trusted authorities. The native threads ask it to
  sign their handshakes, to check the certificates of clients, and to exchange keys in rare groups.

  It is a plain process, so that no crash report or `:sys` call can show the key. It ends with the
  process that has started it.
  """

  alias FerricStore.{Native, Resident}
  alias FerricStore.Server.Tls
  alias FerricStore.Server.Tls.{Authorities, KeyExchange, Signatures}

  @behaviour Resident

  # How long a replaced certifier still answers the handshakes that began with it, in milliseconds.
  @grace 60_000

  @doc "Starts a certifier, and returns the settings of a native port that uses it."
  @spec start(Tls.credentials()) :: Native.tls_settings()
  def start(%{chain: [certificate | _] = chain, key: key} = credentials) do
    owner = self()
    authorities = Authorities.new(credentials.authorities)

    client_auth = %{
      required: credentials.auth_clients == :yes,
      authorities: Authorities.subjects(authorities),
      schemes: Signatures.all()
    }

    %{
      chain: chain,
      rsa: Signatures.rsa?(certificate),
      schemes: Signatures.of(certificate),
      tls12: :"tlsv1.2" in credentials.protocols,
      tls13: :"tlsv1.3" in credentials.protocols,
      client_auth: if(credentials.auth_clients != :no, do: client_auth),
      certifier: spawn(fn -> run(owner, Resident.conceal({key, authorities})) end)
    }
  end

  @doc "Ends a certifier that no new handshake uses, when those in progress are over."
  @spec retire(pid()) :: :ok
  def retire(certifier) do
    Process.send_after(certifier, :stop, @grace)
    :ok
  end

  # Each handshake thread has one request at a time, which bounds the processes.
  @impl Resident
  def handle_message({:ferric_tls, request, question}, secrets) do
    {key, authorities} = secrets.()
    spawn(fn -> Native.tls_answer(request, answer(question, key, authorities)) end)
    :continue
  end

  def handle_message({:DOWN, _monitor, :process, _owner, _reason}, _secrets), do: :stop
  def handle_message(:stop, _secrets), do: :stop
  def handle_message(_unknown, _secrets), do: :continue

  defp run(owner, secrets) do
    Process.monitor(owner)
    Resident.loop(__MODULE__, secrets)
  end

  defp answer({:sign, scheme, message}, key, _authorities) do
    {:ok, Signatures.sign(key, scheme, message)}
  rescue
    _error -> {:error, "the private key cannot sign with a scheme that the client accepts"}
  end

  defp answer({:generate_key, group}, _key, _authorities) do
    {public, private} = KeyExchange.generate_key(group)
    {:ok, <<byte_size(public), public::binary, private::binary>>}
  catch
    _kind, _reason -> {:error, "this system's OpenSSL lacks the client's key exchange group"}
  end

  defp answer({:shared_secret, group, private, peer}, _key, _authorities) do
    {:ok, KeyExchange.shared_secret(group, private, peer)}
  catch
    _kind, _reason -> {:error, "the client's key share is not valid"}
  end

  defp answer({:verify_chain, chain}, _key, authorities) do
    case Authorities.verify(authorities, chain) do
      :ok -> {:ok, ""}
      {:error, reason} -> {:error, "the client's certificate is rejected: #{inspect(reason)}"}
    end
  catch
    _kind, _reason -> {:error, "the client's certificate is malformed"}
  end

  defp answer({:verify_signature, certificate, scheme, message, signature}, _key, _authorities) do
    true = Signatures.verify?(certificate, scheme, message, signature)
    {:ok, ""}
  catch
    _kind, _reason -> {:error, "the client's signature does not match its certificate"}
  end
end
