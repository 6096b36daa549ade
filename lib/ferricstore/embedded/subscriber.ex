defmodule FerricStore.Embedded.Subscriber do
  @moduledoc """
  Holds a process's subscriptions to one store, and forwards what is published to it.

  It lives as long as that process. When it loses its session, because the store has restarted or
  has dropped it after an overflow, it opens another one and subscribes again.
  """

  use GenServer, restart: :temporary
  alias FerricStore.Embedded.{Deadline, Sandbox, Session}
  alias FerricStore.{Native, Store}

  @type subscription :: {:channel | :pattern, binary()} | {:keys, binary(), Sandbox.lease()}

  # Milliseconds between two attempts to subscribe again.
  @pause 50

  @events "notify-keyspace-events"

  @doc "Adds subscriptions for the calling process."
  @spec add(Store.name(), [subscription()]) :: :ok | {:error, String.t()}
  def add(store, subscriptions) do
    request = {:add, subscriptions, Deadline.limit(:infinity)}
    GenServer.call(of_caller(store), request, :infinity)
  end

  @doc "Ends these subscriptions of the calling process, also while the store is not open."
  @spec remove(Store.name(), [subscription()]) :: :ok
  def remove(store, subscriptions) do
    pid = Process.get({__MODULE__, store})
    request = {:remove, subscriptions, Deadline.limit(:infinity)}
    if pid != nil and Process.alive?(pid), do: GenServer.call(pid, request, :infinity), else: :ok
  end

  @doc "Ends the subscriptions of the calling process."
  @spec stop(Store.name()) :: :ok
  def stop(store) do
    case Process.delete({__MODULE__, store}) do
      nil -> :ok
      pid -> GenServer.stop(pid)
    end
  catch
    :exit, _reason -> :ok
  end

  defp of_caller(store) do
    pid = Process.get({__MODULE__, store})

    if pid != nil and Process.alive?(pid) do
      pid
    else
      # Not linked: a caller that traps exits would get a message when it ends.
      {:ok, pid} = GenServer.start(__MODULE__, {store, self()})
      Process.put({__MODULE__, store}, pid)
      pid
    end
  end

  @impl GenServer
  def init({store, subscriber}) do
    # The store drops a subscriber that has overflowed with an exit signal.
    Process.flag(:trap_exit, true)
    Process.monitor(subscriber)
    FerricStore.Resident.await_reloads()

    # `wanted` maps each `{:channel | :pattern, name}` to its uses, because a pattern can serve both
    # `psubscribe` and `subscribe_keys`. The use `:keys` has the lease of its sandbox database.
    {:ok, %{store: store, subscriber: subscriber, place: nil, monitor: nil, wanted: %{}}}
  end

  @impl GenServer
  def handle_call({:add, subscriptions, timeout}, _from, state) do
    {reply, state} = Deadline.within(timeout, fn -> add_all(check(state), subscriptions) end)
    {:reply, reply, state}
  end

  def handle_call({:remove, subscriptions, timeout}, _from, state) do
    remove = fn -> Enum.reduce(subscriptions, check(state), &remove_one/2) end
    {:reply, :ok, schedule(Deadline.within(timeout, remove))}
  end

  @impl GenServer
  def handle_info(:ferric_mail, %{place: {_store, _database, _handle, session}} = state) do
    forward(session, state)
    {:noreply, state}
  end

  def handle_info({:DOWN, _, :process, pid, _reason}, %{subscriber: pid} = state),
    do: {:stop, :normal, state}

  def handle_info({:DOWN, monitor, :process, _owner, _reason}, %{monitor: monitor} = state),
    do: {:noreply, state |> disconnect() |> resume()}

  def handle_info({:EXIT, _from, {:shutdown, :disconnected}}, state),
    do: {:noreply, state |> check() |> resume()}

  def handle_info({:EXIT, _from, reason}, state), do: {:stop, reason, state}
  def handle_info(:resume, state), do: {:noreply, resume(state)}
  def handle_info(_other, state), do: {:noreply, state}

  # The store may learn of this process's end only after `stop/1` has returned.
  @impl GenServer
  def terminate(_reason, state), do: if(state.place, do: Session.close(state.place))

  # Stops at the first error. What was subscribed to before it stays.
  defp add_all(state, subscriptions) do
    with {:ok, state} <- connect(state) do
      Enum.reduce_while(subscriptions, {:ok, state}, fn subscription, {:ok, state} ->
        {topic, use} = split(subscription)

        case subscribe(state.place, topic, use) do
          :ok -> {:cont, {:ok, want(state, topic, use)}}
          # A timeout closes the session.
          {:error, "TIMEOUT" <> _} = error -> {:halt, {error, disconnect(state)}}
          error -> {:halt, {error, state}}
        end
      end)
    end
    |> then(fn {reply, state} -> {reply, schedule(state)} end)
  end

  defp split({:keys, pattern, lease}), do: {{:pattern, pattern}, %{keys: lease}}
  defp split(topic), do: {topic, %{messages: nil}}

  defp want(state, topic, use),
    do: %{state | wanted: Map.update(state.wanted, topic, use, &Map.merge(&1, use))}

  defp remove_one(subscription, state) do
    {topic, use} = split(subscription)

    case Map.drop(Map.get(state.wanted, topic, %{}), Map.keys(use)) do
      none when none == %{} -> leave(%{state | wanted: Map.delete(state.wanted, topic)}, topic)
      others -> %{state | wanted: Map.put(state.wanted, topic, others)}
    end
  end

  defp leave(%{place: nil} = state, _topic), do: state

  # If the store refuses, a new session subscribes to what is left.
  defp leave(state, {kind, name}) do
    command = if kind == :channel, do: "UNSUBSCRIBE", else: "PUNSUBSCRIBE"

    case Session.reply(state.place, [command, name]) do
      {:error, _message} -> disconnect(state)
      _confirmation -> state
    end
  end

  # Gives up a session that no longer works. The signal about an overflow can come late or twice, so
  # it is the session that is asked, with a command that a cluster node does not forward.
  defp check(%{place: nil} = state), do: state

  defp check(%{place: {store, _database, handle, session}} = state) do
    owner = Store.owner_of(store, handle)
    {reply, _position, next} = Native.call(session, ["CLIENT", "ID"])

    cond do
      not (is_pid(owner) and Process.alive?(owner)) or reply == Session.stopped() ->
        disconnect(state)

      next == :close ->
        send(state.subscriber, :ferric_overflow)
        disconnect(state)

      true ->
        state
    end
  end

  defp disconnect(state) do
    Process.demonitor(state.monitor, [:flush])
    Session.close(state.place)
    %{state | place: nil, monitor: nil}
  end

  defp resume(state), do: state |> connect() |> elem(1) |> schedule()

  defp schedule(state) do
    if state.place == nil and state.wanted != %{}, do: Process.send_after(self(), :resume, @pause)
    state
  end

  defp connect(%{place: nil} = state) do
    with {handle, owner, _parts} <- Store.entry_or_nil(state.store),
         true <- Process.alive?(owner) do
      place = Session.connect(state.store, handle, 0)
      renew(%{state | place: place, monitor: Process.monitor(owner)})
    else
      _closed -> {Session.stopped(), state}
    end
  end

  defp connect(state), do: {:ok, state}

  defp renew(state) do
    failure = fn {topic, uses} -> with :ok <- subscribe(state.place, topic, uses), do: nil end

    case Enum.find_value(state.wanted, failure) do
      nil ->
        if state.wanted != %{}, do: send(state.subscriber, :ferric_resubscribed)
        {:ok, state}

      error ->
        {error, disconnect(state)}
    end
  end

  # A store that has restarted has forgotten the setting.
  defp subscribe(place, topic, %{keys: _lease}) do
    with :ok <- enable_events(place), do: subscribe(place, topic, %{})
  end

  defp subscribe(place, {kind, name}, _uses) do
    case Session.reply(place, [if(kind == :channel, do: "SUBSCRIBE", else: "PSUBSCRIBE"), name]) do
      {:error, _message} = error -> error
      _confirmation -> :ok
    end
  end

  defp enable_events(place) do
    with %{@events => classes} <- Session.reply(place, ["CONFIG", "GET", @events]) do
      if classes =~ "K" and classes =~ "A",
        do: :ok,
        else: Session.reply(place, ["CONFIG", "SET", @events, classes <> "KA"])
    end
  end

  # A few at a time, so that a steady flow does not keep requests waiting.
  defp forward(session, state) do
    with [_ | _] = messages <- Native.messages(session) do
      for message <- messages, wanted?(message, state.wanted), do: tell(message, state.subscriber)
      send(self(), :ferric_mail)
    end
  end

  # A message may have waited while its channel was left, or its sandbox database was given back.
  defp wanted?([kind, name | _rest], wanted) do
    uses = Map.get(wanted, {if(kind == "message", do: :channel, else: :pattern), name}, %{})
    Enum.any?(uses, fn {_use, lease} -> Sandbox.current?(lease) end)
  end

  defp wanted?(["gap"], wanted), do: wanted != %{}
  defp wanted?(_other, _wanted), do: false

  defp tell(["message", channel, text], pid), do: send(pid, {:ferric_message, channel, text})

  defp tell(["pmessage", _pattern, channel, text], pid) do
    with "__keyspace@" <> rest <- channel,
         [_database, key] <- String.split(rest, "__:", parts: 2) do
      send(pid, {:ferric_event, key, text})
    else
      _other -> send(pid, {:ferric_message, channel, text})
    end
  end

  defp tell(["gap"], pid), do: send(pid, :ferric_resubscribed)
  defp tell(_other, _pid), do: :ok
end
