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
  @reading_timeout 1_000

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
  @spec describe(integer() | nil, String.t()) :: String.t() | nil
  def describe(offset, other \\ "leader")
  def describe(offset, _other) when offset == nil or abs(offset) < @tolerance, do: nil

  def describe(offset, other) when offset > 0,
    do: "#{div(offset, 1000)} s ahead of the #{other}'s"

  def describe(offset, other), do: "#{div(-offset, 1000)} s behind the #{other}'s"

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

  @doc """
  On the leader with this status: reads the other voters' clocks, and applies `choose/3`. It asks
  them now, because what they have measured may refer to an earlier leader.
  """
  @spec successor(map(), String.t() | nil) :: {:ok, String.t() | nil} | {:error, String.t()}
  def successor(leader, wanted) do
    voters = for %{voter: true, name: name} <- leader.members, do: name
    options = [timeout: @reading_timeout, on_timeout: :kill_task, max_concurrency: 4]

    readings =
      leader.peers
      |> Enum.filter(&(&1.name in voters and &1.replica[:silent] == false))
      |> Enum.sort_by(&{&1.replica.impaired or &1.replica.recovering, &1.replica.lag})
      |> Task.async_stream(&{&1.name, offset_from(&1)}, options)

    offsets = for {:ok, {name, offset}} when is_integer(offset) <- readings, do: {name, -offset}
    choose(offsets, length(voters), wanted)
  end

  @doc """
  Checks the `wanted` successor, or picks one, given the followers' offsets in order of preference.
  Its clock must agree with the leader's or with a majority's. `nil` stands for any follower.
  """
  @spec choose([{String.t(), integer()}], non_neg_integer(), String.t() | nil) ::
          {:ok, String.t() | nil} | {:error, String.t()}
  def choose(offsets, voters, wanted) do
    all = Enum.map(offsets, &elem(&1, 1))

    offsets
    |> Enum.filter(fn {name, _offset} -> wanted in [nil, name] end)
    |> Enum.split_with(fn {_name, it} -> describe(it) == nil or majority?(it, all, voters) end)
    |> case do
      {_right, []} ->
        {:ok, wanted}

      {[{name, _offset} | _], _wrong} ->
        {:ok, name}

      {[], [{name, offset} | _]} ->
        {:error,
         "the clock of #{name} is #{describe(offset)}, which would shift every TTL; correct " <>
           "it, or if it is the right one, run `cluster transfer-leader #{name} --force`"}
    end
  end

  @doc "The offset on which a majority of the voters agree against their leader, if there is one."
  @spec against_leader([integer()], non_neg_integer()) :: integer() | nil
  def against_leader(offsets, voters) do
    differing = Enum.filter(offsets, &describe/1)
    Enum.find(differing, &majority?(&1, differing, voters))
  end

  defp majority?(offset, offsets, voters),
    do: 2 * Enum.count(offsets, &(abs(&1 - offset) < @tolerance)) > voters

  @impl GenServer
  def init(nil) do
    :persistent_term.put(__MODULE__, 0)
    Process.send_after(self(), :compare, @interval)
    {:ok, nil}
  end

  @impl GenServer
  def handle_info(:compare, state) do
    status = Cluster.status()

    with offset when is_integer(offset) <- measure(status) do
      if status.leader == status.name,
        do: log_leading(describe(offset_ms(), "previous leader")),
        else: log(describe(offset_ms()), describe(offset))

      :persistent_term.put(__MODULE__, offset)
    end

    Process.send_after(self(), :compare, @interval)
    {:noreply, state}
  end

  def handle_info(_other, state), do: {:noreply, state}

  defp measure(%{name: name, leader: name}), do: 0

  defp measure(%{peers: peers, leader: name}),
    do: with(%{} = leader <- Enum.find(peers, &(&1.name == name)), do: offset_from(leader))

  defp measure(nil), do: nil

  defp offset_from(peer) do
    asked = System.os_time(:millisecond)

    # Nodes of earlier releases do not report their clocks.
    with {:ok, %{clock_ms: reading}} <- Peers.call(peer, :status),
         do: offset(asked, reading, System.os_time(:millisecond))
  end

  defp log_leading(nil), do: :ok

  defp log_leading(skew),
    do: Logger.warning("this node now leads, and its clock was #{skew}; TTLs shift by that much")

  defp log(nil, skew) when skew != nil,
    do: Logger.warning("this node's clock is #{skew}; synchronize the clocks of all nodes")

  defp log(skew, nil) when skew != nil,
    do: Logger.info("this node's clock agrees with the leader's again")

  defp log(_before, _now), do: :ok
end
