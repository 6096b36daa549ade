defmodule FerricStore.Server.Tls.Ports do
  @moduledoc """
  The TLS ports of a server: opening, moving and closing them, and reloading their certificates.
  No change ends a connection, and one that fails changes nothing.
  """

  require Logger
  alias FerricStore.{Native, Preload, Resident}
  alias FerricStore.Server.{Acceptor, Address, ListeningSocket, Tls}
  alias FerricStore.Server.Tls.{Certifier, Expiry}

  # The settings are concealed, because they may hold a passphrase.
  @enforce_keys [:network, :bind, :buffers]
  defstruct @enforce_keys ++ [settings: nil, stamp: nil, certifier: nil, expiries: [], open: []]

  @type t :: %__MODULE__{
          network: Native.network(),
          bind: [:inet.ip_address()],
          buffers: ListeningSocket.buffers(),
          settings: (() -> Tls.settings()) | nil,
          stamp: term(),
          certifier: pid() | nil,
          expiries: [Expiry.t()],
          open: [{Address.t(), Native.tls_port()}]
        }

  @doc "Where clients can connect."
  @spec places(t()) :: [Address.t()]
  def places(ports), do: for({place, _port} <- ports.open, do: place)

  @doc "Listens as `settings` say, instead of as before. Port 0 is any free port."
  @spec open(t(), Tls.settings()) :: {:ok, t()} | {:error, String.t()}
  def open(ports, settings) do
    stamp = Tls.stamp(settings)

    with :ok <- Preload.load(:certificates),
         {:ok, credentials} <- read(settings) do
      native = Certifier.start(credentials)

      case listen(ports, settings.port, native) do
        {:ok, [{{_address, number}, _port} | _others] = open} ->
          if ports.certifier, do: Certifier.retire(ports.certifier)
          ports = %{ports | expiries: Expiry.of(credentials, settings)}
          settings = Resident.conceal(%{settings | port: number})

          {:ok,
           %{ports | settings: settings, stamp: stamp, certifier: native.certifier, open: open}}

        {:ok, []} ->
          Certifier.retire(native.certifier)
          {:ok, %{ports | settings: Resident.conceal(settings)}}

        {:error, _message} = error ->
          Certifier.retire(native.certifier)
          error
      end
    end
  end

  @doc "Applies the parameters of a `CONFIG SET`. There port 0 means none."
  @spec change(t(), [{String.t(), String.t()}]) :: {:ok, t()} | {:error, String.t()}
  def change(ports, changes) do
    case Tls.change(ports.settings && ports.settings.(), changes) do
      {:ok, %{port: 0} = settings} ->
        close(ports.open)
        if ports.certifier, do: Certifier.retire(ports.certifier)

        {:ok,
         %{ports | settings: Resident.conceal(settings), certifier: nil, expiries: [], open: []}}

      {:ok, settings} ->
        open(ports, settings)

      {:error, _message} = error ->
        error
    end
  end

  @doc "Ends the process that holds the key, after the ports have been closed with their network."
  @spec retire(t()) :: :ok
  def retire(%{certifier: nil}), do: :ok
  def retire(ports), do: Certifier.retire(ports.certifier)

  @doc "Reloads files that have changed. If they do not match, the next change may complete them."
  @spec reload(t()) :: t()
  def reload(%{open: []} = ports), do: ports

  def reload(ports) do
    settings = ports.settings.()
    stamp = Tls.stamp(settings)

    case stamp != ports.stamp and open(ports, settings) do
      false ->
        ports

      {:ok, reloaded} ->
        Logger.notice("reloaded the TLS certificate from #{settings.cert_file}")
        reloaded

      {:error, message} ->
        Logger.warning("the TLS files have changed but cannot be used yet: #{message}")
        %{ports | stamp: stamp}
    end
  end

  defp read(settings) do
    with {:error, refusal} <- Tls.read(settings), do: {:error, Tls.describe(refusal)}
  end

  defp listen(%{open: [{{_address, number}, _port} | _] = open}, number, native) do
    Enum.reduce_while(open, {:ok, open}, fn {_place, port}, result ->
      case Native.tls_configure(port, native) do
        {:ok, :ok} -> {:cont, result}
        {:error, _message} = error -> {:halt, error}
      end
    end)
  end

  defp listen(ports, number, native) do
    places = Enum.map(ports.bind, &{&1, number})
    serve = &Native.serve_tls(ports.network, &1, native)

    with {:ok, open} <- Acceptor.open_each(places, ports.buffers, serve, &close/1) do
      close(ports.open)
      {:ok, open}
    end
  end

  defp close(open), do: Enum.each(open, fn {_place, port} -> Native.tls_close(port) end)
end
