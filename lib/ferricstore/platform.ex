defmodule FerricStore.Platform do
  @moduledoc "What differs between Linux and macOS."

  @ipproto_tcp 6

  @doc """
  Socket options that drop a silent peer: the seconds before the first probe, the seconds between
  probes, and their number. Systems whose option numbers are unknown keep their defaults.
  """
  @spec keepalive_options(pos_integer(), pos_integer(), pos_integer(), {atom(), atom()}) ::
          [{:raw, {integer(), integer(), binary()}}]
  def keepalive_options(idle, interval, count, system \\ :os.type()) do
    for {option, value} <- Enum.zip(keepalive_numbers(system), [idle, interval, count]),
        do: {:raw, {@ipproto_tcp, option, <<value::32-native>>}}
  end

  # TCP_KEEPIDLE (TCP_KEEPALIVE on macOS), TCP_KEEPINTVL and TCP_KEEPCNT.
  defp keepalive_numbers({:unix, :linux}), do: [4, 5, 6]
  defp keepalive_numbers({:unix, :darwin}), do: [0x10, 0x101, 0x102]
  defp keepalive_numbers(_other), do: []

  @doc "Socket options that set `TCP_NOTSENT_LOWAT`, on systems whose number for it is known."
  @spec unsent_limit_options(pos_integer()) :: [{:raw, {integer(), integer(), binary()}}]
  def unsent_limit_options(bytes) do
    case :os.type() do
      {:unix, :linux} -> [{:raw, {@ipproto_tcp, 25, <<bytes::32-native>>}}]
      {:unix, :darwin} -> [{:raw, {@ipproto_tcp, 0x201, <<bytes::32-native>>}}]
      _other -> []
    end
  end

  @doc "The numeric user and group of this process, as `chown` takes them."
  @spec owner({atom(), atom()}) :: String.t()
  def owner(system \\ :os.type()) do
    # A minimal image may have no `id`, and a chroot no /proc.
    with {:unix, :linux} <- system,
         {:ok, status} <- File.read("/proc/self/status") do
      Enum.map_join(Regex.scan(~r/^[UG]id:\s+(\d+)/m, status), ":", &List.last/1)
    else
      _no_proc -> Enum.map_join(["-u", "-g"], ":", &id/1)
    end
  end

  defp id(flag), do: "id" |> System.cmd([flag]) |> elem(0) |> String.trim()
end
