defmodule FerricStore.Cluster.ClockSkew do
  @moduledoc """
  Compares this node's wall clock with the leader's. Only the leader's clock expires keys, so a
  difference harms nothing until this node takes over: then it shifts the remaining TTLs.
  """

  use GenServer
  require Logger
  alias FerricStore.Cluster
  alias FerricStore.Cluster.Peers

  # In milliseconds.
  @interval 5_000
  @tolerance 2_000

  @doc false
  @spec start_link(term()) :: GenServer.on_start()
  def start_link(_options), do: GenServer.start_link(__MODULE__, nil)

  @doc "Milliseconds by which this node's clock was last seen ahead of the leader's; 0 if unknown."
  @spec offset_ms() :: integer()
  def offset_ms, do: :persistent_term.get(__MODULE__, 0)

  @doc """
  The smallest offset that explains a reading of the leader's clock between two of this node's.

      iex> FerricStore.Cluster.ClockSkew.offset(1_000, 1_020, 1_050)
      0
      iex> FerricStore.Cluster.ClockSkew.offset(9_000, 1_020, 9_050)
      7_980
      iex> FerricStore.Cluster.ClockSkew.offset(1_000, 9_000, 1_050)
      -7_950
  """
  @spec offset(integer(), integer(), integer()) :: integer()
  def offset(asked, leader, _answered) when leader < asked, do: asked - leader
  def offset(_asked, leader, answered), do: min(answered - leader, 0)

  @doc """
  Describes an offset that is large enough to matter.

      iex> FerricStore.Cluster.ClockSkew.describe(-61_500)
      "61 s behind the leader's"
      iex> FerricStore.Cluster.ClockSkew.describe(300)
      nil
  """
  @spec describe(integer() | nil) :: String.t() | nil
  def describe(offset) when offset == nil or abs(offset) < @tolerance, do: nil
  def describe(offset) when offset > 0, do: "#{div(offset, 1000)} s ahead of the leader's"
  def describe(offset), do: "#{div(-offset, 1000)} s behind the leader's"

  @doc """
  On a leader: refuses a node that is about to lead if its clock differs, given its status and when
  that was asked for.

      iex> FerricStore.Cluster.ClockSkew.check(%{name: "d", clock_ms: 9_000}, 70_000, 70_010)
      {:error, "the clock of d is 61 s behind the leader's; correct it"}
      iex> FerricStore.Cluster.ClockSkew.check(%{name: "d", clock_ms: 75_000}, 70_000, 79_000)
      :ok
  """
  @spec check(map(), integer(), integer()) :: :ok | {:error, String.t()}
  def check(node, asked, answered \\ System.os_time(:millisecond)) do
    case describe(-offset(asked, node.clock_ms, answered)) do
      nil -> :ok
      skew -> {:error, "the clock of #{node.name} is #{skew}; correct it"}
    end
  end

  @impl GenServer
  def init(nil) do
    :persistent_term.put(__MODULE__, 0)
    Process.send_after(self(), :compare, @interval)
    {:ok, nil}
  end

  @impl GenServer
  def handle_info(:compare, state) do
    with offset when is_integer(offset) <- measure(Cluster.status()) do
      log(describe(offset_ms()), describe(offset))
      :persistent_term.put(__MODULE__, offset)
    end

    Process.send_after(self(), :compare, @interval)
    {:noreply, state}
  end

  def handle_info(_other, state), do: {:noreply, state}

  defp measure(%{name: name, leader: name}), do: 0

  defp measure(%{peers: peers, leader: name}) do
    asked = System.os_time(:millisecond)

    # Nodes of earlier releases do not report their clocks.
    with %{} = leader <- Enum.find(peers, &(&1.name == name)),
         {:ok, %{clock_ms: reading}} <- Peers.call(leader, :status),
         do: offset(asked, reading, System.os_time(:millisecond))
  end

  defp measure(nil), do: nil

  defp log(nil, skew) when skew != nil,
    do: Logger.warning("this node's clock is #{skew}; synchronize the clocks of all nodes")

  defp log(skew, nil) when skew != nil,
    do: Logger.info("this node's clock agrees with the leader's again")

  defp log(_before, _now), do: :ok
end
