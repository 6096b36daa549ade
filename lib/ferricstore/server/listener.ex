defmodule FerricStore.Server.Listener do
  @moduledoc """
  Listeners for HTTP: Ranch accepts from a socket and starts a process for each connection.
  """

  alias FerricStore.Server.{Address, ListeningSocket}

  @socket_buffers :auto
  # In a burst, every connection reads this much before any can be refused for lack of memory.
  @read_bytes 16 * 1024

  @doc "Starts a library that only some need; says what to do if the application does not have it."
  @spec start_library(atom(), String.t()) :: :ok | {:error, message :: String.t()}
  def start_library(name, versions) do
    case Application.ensure_all_started(name) do
      {:ok, _started} ->
        :ok

      {:error, _reason} ->
        {:error,
         "the library #{name} is missing: add {#{inspect(name)}, #{inspect(versions)}} to the dependencies in mix.exs"}
    end
  end

  @doc "Specifications of listeners for HTTP at `places`, to be children of a supervisor."
  @spec child_specs(
          term(),
          [Address.t()],
          {module(), argument :: map()},
          pos_integer()
        ) :: {:ok, [Supervisor.child_spec()]} | {:error, message :: String.t()}
  def child_specs(name, places, {module, argument}, max_connections) do
    # Cowboy's connection processes supervise those of their requests, and say so to Ranch.
    kind = %{connection_type: :supervisor}
    argument = Map.merge(argument, kind)

    options =
      Map.merge(kind, %{max_connections: max_connections, shutdown: :brutal_kill, socket_opts: []})

    places
    |> Enum.with_index()
    |> Enum.reduce_while({:ok, []}, fn {place, index}, {:ok, specs} ->
      socket = place |> ListeningSocket.options(@socket_buffers) |> Enum.map(&for_ranch/1)

      options = %{
        options
        | socket_opts: List.keystore(socket, :buffer, 0, {:buffer, @read_bytes})
      }

      case try_place(place, @socket_buffers) do
        :ok ->
          spec = :ranch.child_spec({name, index}, :ranch_tcp, options, module, argument)
          {:cont, {:ok, specs ++ [spec]}}

        error ->
          {:halt, error}
      end
    end)
  end

  # Of several pairs with the same key, Ranch keeps only the last.
  defp for_ranch({:raw, {protocol, option, value}}), do: {:raw, protocol, option, value}
  defp for_ranch(option), do: option

  @doc """
  Ends a connection's process at once, even while it is blocked in sending.

  What its socket has not sent yet is dropped. Otherwise the emulator would keep the socket until a peer that may
  never read has read it, and would not halt before.
  """
  @spec disconnect(pid()) :: true
  def disconnect(pid) do
    with {:links, links} <- Process.info(pid, :links) do
      for socket <- links,
          is_port(socket),
          unsent?(socket),
          do: :inet.setopts(socket, linger: {true, 0})
    end

    Process.exit(pid, {:shutdown, :disconnected})
  end

  @doc """
  Checks that a place is free. Ranch would report one that is taken as a failure of several of its
  processes, and this leaves one sentence about it.
  """
  @spec try_place(Address.t(), ListeningSocket.buffers()) :: :ok | {:error, String.t()}
  def try_place(place, buffers) do
    with {:ok, socket} <- ListeningSocket.open(place, buffers), do: :gen_tcp.close(socket)
  end

  defp unsent?(socket),
    do: match?({:queue_size, size} when size > 0, Port.info(socket, :queue_size))
end
