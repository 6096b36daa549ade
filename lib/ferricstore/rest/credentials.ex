defmodule FerricStore.REST.Credentials do
  @moduledoc """
  Holds the certificate, key and authorities of the HTTPS port, and reloads them when their files
  change. No change ends a connection, and one that fails changes nothing.
  """

  use GenServer
  require Logger
  alias FerricStore.{Resident, Store}
  alias FerricStore.Server.Tls

  @reload_interval_ms 1_000

  # The settings and the options are concealed: they hold a private key, and perhaps a passphrase.
  defstruct [:settings, :stamp, :options, :expiries]

  @opaque t :: %__MODULE__{}

  @doc "The name of the process that belongs to the `FerricStore.REST` of this name."
  @spec name(term()) :: atom()
  def name(rest), do: Module.concat(__MODULE__, inspect(rest))

  @doc "Reads and checks the files."
  @spec load(Tls.settings()) :: {:ok, t()} | {:error, String.t()}
  def load(settings) do
    stamp = Tls.stamp(settings)

    case Tls.read(settings) do
      {:ok, read} ->
        {:ok,
         %__MODULE__{
           settings: Resident.conceal(settings),
           stamp: stamp,
           options: read |> Tls.ssl_options() |> limit_resumption() |> Resident.conceal(),
           expiries: Tls.Expiry.of(read, settings)
         }}

      {:error, refusal} ->
        {:error, Tls.describe(refusal)}
    end
  end

  # A resumed session would skip the check against authorities that have changed since.
  defp limit_resumption(options) do
    if options[:verify] == :verify_peer and :"tlsv1.2" in options[:versions],
      do: [{:reuse_sessions, false} | options],
      else: options
  end

  @doc "A child specification."
  @spec child_spec({atom(), Store.name(), t()}) :: Supervisor.child_spec()
  def child_spec({name, store, credentials}) do
    arguments = [__MODULE__, {store, credentials}, [name: name]]
    %{id: __MODULE__, start: {GenServer, :start_link, arguments}}
  end

  @doc "The options for the next handshake."
  @spec options(atom()) :: [:ssl.tls_server_option()]
  def options(name), do: GenServer.call(name, :get, :infinity).options.()

  @doc "Checks the parameters of a `CONFIG SET`, and returns a function that applies them."
  @spec prepare(atom(), [{String.t(), String.t()}]) :: {:ok, (() -> :ok)} | {:error, String.t()}
  def prepare(name, changes) do
    with [_ | _] = changes <- Enum.reject(changes, &match?({"tls-port", _port}, &1)),
         {:ok, settings} <- Tls.change(GenServer.call(name, :get).settings.(), changes),
         {:ok, credentials} <- load(settings) do
      {:ok, fn -> GenServer.call(name, {:put, credentials}) end}
    else
      [] -> {:ok, fn -> :ok end}
      {:error, _message} = error -> error
    end
  end

  @impl GenServer
  def init({store, credentials}) do
    :timer.send_interval(@reload_interval_ms, :reload)
    {:ok, adopt(store, credentials)}
  end

  @impl GenServer
  def handle_call(:get, _from, {_store, credentials} = state), do: {:reply, credentials, state}
  def handle_call({:put, new}, _from, {store, _previous}), do: {:reply, :ok, adopt(store, new)}

  @impl GenServer
  def handle_info(:reload, {store, current}), do: {:noreply, adopt(store, reload(current))}

  defp adopt(store, credentials) do
    Tls.Expiry.report(store, credentials.expiries)
    {store, credentials}
  end

  defp reload(credentials) do
    settings = credentials.settings.()
    stamp = Tls.stamp(settings)

    case stamp != credentials.stamp and load(settings) do
      false ->
        credentials

      {:ok, reloaded} ->
        Logger.notice("reloaded the HTTPS certificate from #{settings.cert_file}")
        reloaded

      {:error, message} ->
        Logger.warning("the TLS files have changed, but HTTPS cannot use them yet: #{message}")
        %{credentials | stamp: stamp}
    end
  end
end
