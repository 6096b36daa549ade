defmodule FerricStore.Server.DiscoveryPorts do
  @moduledoc """
  The ports for clients in Redis Cluster or Sentinel mode. They are served like any other: the
  store tells their clients apart by the port number, which it has among its parameters.
  """

  alias FerricStore.Server.{Acceptor, Address, Tls}

  @names %{cluster: "Redis Cluster", sentinel: "Sentinel", sentinel_data: "Sentinel's clients"}

  @type kind :: :cluster | :sentinel | :sentinel_data

  @typedoc "What a port is for, its number, and its TLS settings if it uses TLS."
  @type setting :: {kind(), :inet.port_number(), Tls.settings() | nil}

  @typedoc "Ports that are open."
  @type t :: [{kind(), [Address.t()] | Tls.Ports.t()}]

  @doc "Listens on each port. `closed` says at which addresses, and for which network."
  @spec open([setting()], Tls.Ports.t()) :: {:ok, t()} | {:error, String.t()}
  def open(settings, closed) do
    map_all(settings, fn
      {kind, port, nil} ->
        places = Enum.map(closed.bind, &{&1, port})
        {kind, Acceptor.open_all(closed.network, places, closed.buffers)}

      {kind, port, tls} ->
        {kind, Tls.Ports.open(closed, Map.put(tls, :port, port))}
    end)
  end

  @doc "Reloads certificates that have changed on disk."
  @spec reload(t()) :: t()
  def reload(ports) do
    for {kind, open} <- ports,
        do: {kind, if(is_list(open), do: open, else: Tls.Ports.reload(open))}
  end

  @doc "Applies the TLS parameters of a `CONFIG SET`, except the port number."
  @spec change(t(), [{String.t(), String.t()}]) :: {:ok, t()} | {:error, String.t()}
  def change(ports, changes) do
    changes = List.keydelete(changes, "tls-port", 0)

    map_all(ports, fn
      {kind, open} when is_list(open) or changes == [] -> {kind, {:ok, open}}
      {kind, open} -> {kind, Tls.Ports.change(open, changes)}
    end)
  end

  @doc "The addresses as text, for the log."
  @spec describe(t()) :: [String.t()]
  def describe(ports) do
    for {kind, open} <- ports,
        place <- if(is_list(open), do: open, else: Tls.Ports.places(open)) do
      "#{Address.to_text(place)} (#{@names[kind]}#{unless is_list(open), do: ", TLS"})"
    end
  end

  defp map_all(items, fun) do
    Enum.reduce_while(items, {:ok, []}, fn item, {:ok, done} ->
      case fun.(item) do
        {kind, {:ok, open}} -> {:cont, {:ok, done ++ [{kind, open}]}}
        {_kind, error} -> {:halt, error}
      end
    end)
  end
end
