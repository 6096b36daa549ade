defmodule FerricStore.Embedded.Session do
  @moduledoc """
  Runs commands in the calling process: until they are done, whatever they have to wait for.

  A process has one session for each store and database that it uses, made when it first needs one and kept in its process
  dictionary. The store ends it when the process ends, or when it closes. Nothing is shared between
  processes.

  What a command waits for is told by a message with a reference that was made for this wait. The emulator looks for it
  only behind the place where the mailbox ended then, so a process with 100,000 messages waits no longer than an empty one.
  The reference is that of a monitor of the store's process, and an alias: when the store ends, so does the wait, and what
  comes later is dropped.
  """

  alias FerricStore.Error.Table
  alias FerricStore.{Native, Store}
  alias FerricStore.Embedded.{Argument, CommandKind, Deadline}

  @typedoc "Where a command runs."
  @type place :: {Store.name(), database :: non_neg_integer(), Native.store(), Native.session()}

  @typedoc """
  The `:shared` session holds no state between two calls of the application. The `:raw` one holds
  what raw commands ask for; see `FerricStore.Embedded.Raw`.
  """
  @type kind :: :shared | :raw

  @typedoc "What one or more replies wait for; see `later/2`."
  @type waits :: Native.wait() | {:both, waits(), waits()}

  # Writes whose reply tells the caller nothing that it could not find out again.
  @acknowledged ~w(SET SETEX PSETEX MSET HMSET)

  # The process runs commands for the client at its socket, while there is such an entry.
  @socket :ferric_socket
  # The process is within `undoable/1`.
  @undoable :ferric_undoable

  # How often a command is asked again to stop, if it could not when its caller's time was over.
  @cancel_interval_ms 20

  # The last is CLIENT KILL, as a process sees it that traps exits.
  defguardp is_hang_up(message)
            when elem(message, 0) in [:tcp_closed, :tcp_error, :ssl_closed, :ssl_error] or
                   elem(message, 2) == {:shutdown, :disconnected}

  @doc """
  Runs a command in the store of this name, which has this handle; returns its reply when what it has written is as durable as the
  store promises.
  """
  @spec run(Store.name(), Native.store(), non_neg_integer(), [binary()]) :: term()
  def run(store, handle, database, arguments) do
    case :erlang.get(key(handle, database, :shared)) do
      {__MODULE__, place} -> reply(place, arguments)
      :undefined -> reply(cached(store, handle, database, :shared), arguments)
    end
  end

  @doc "The same in an open session."
  @spec reply(place(), Native.command()) :: term()
  def reply(place, arguments), do: confirm(call(place, arguments), place, arguments)

  @doc "The reply of `call/2`, once it is durable."
  @spec confirm({term(), Native.wait()}, place(), Native.command()) :: term()
  def confirm({reply, 0}, _place, _arguments), do: reply

  def confirm({reply, position}, place, arguments) do
    case await_reply(place, arguments, reply, position) do
      :ok -> reply
      error -> unconfirmed(error, place, arguments)
    end
  end

  @doc """
  Waits until the reply to a command is durable. The deadline ends the wait only if the caller loses
  nothing by it: for a plain acknowledgement, a read, or a reply that `ONCE` stores. Any other reply,
  such as a popped element, may be the only copy.
  """
  @spec await_reply(place(), Native.command(), term(), Native.wait()) ::
          :ok | {:error, String.t()}
  def await_reply(place, arguments, reply, position) do
    outcome = await_durable(place, position)

    if Table.name(outcome) == :sync_timeout do
      Deadline.without(fn ->
        if reply == :ok or match?(["ONCE" | _], arguments) or
             CommandKind.of(place, arguments) in [:read, :query],
           do: outcome,
           else: await_durable(place, position)
      end)
    else
      outcome
    end
  end

  # A read has no outcome that could be unknown.
  defp unconfirmed(error, place, arguments) do
    case Table.name(error) do
      :deposed -> if read?(place, arguments), do: reply(place, arguments), else: error
      :stopped_in_doubt -> if read?(place, arguments), do: stopped(), else: error
      _other -> error
    end
  end

  @doc "Runs a command. Its reply is true when the log is durable up to the position that is returned with it."
  @spec call(place(), Native.command()) :: {term(), Native.wait()}
  def call({_store, _database, _handle, session} = place, arguments),
    do: session |> Native.call(arguments) |> settle(place, arguments)

  @doc """
  Runs the first of these commands, like `call/2`. If it goes to another node, as many of the others
  as can travel with it. Returns the replies of those that have run, at least one.
  """
  @spec call_ahead(place(), [[binary()], ...]) :: {[term(), ...], Native.wait()}
  def call_ahead({_store, _database, _handle, session} = place, [first | following] = commands) do
    case Native.call_ahead(session, first, following) do
      {outcome, 0} ->
        {reply, position} = settle(outcome, place, first)
        {[reply], position}

      {{_reply, position, _next}, joined} ->
        case collect(place, Enum.take(commands, joined + 1)) do
          [] -> call_ahead(place, commands)
          replies -> {replies, position}
        end
    end
  end

  @doc """
  Combines what two replies wait for. Positions of different openings of a cluster node's engine
  cannot be compared, so both are kept.
  """
  @spec later(waits(), Native.wait()) :: waits()
  def later(first, second) when is_integer(first) and is_integer(second), do: max(first, second)
  def later(first, 0), do: first
  def later(0, second), do: second
  def later({opening, first}, {opening, second}), do: {opening, max(first, second)}
  def later({:both, first, last}, second), do: {:both, first, later(last, second)}
  def later(first, second), do: {:both, first, second}

  @doc """
  Runs `fun` for a caller that undoes a write whose reply it does not get, so the deadline may end
  any wait for another node.
  """
  @spec undoable((() -> result)) :: result when result: term()
  def undoable(fun) do
    Process.put(@undoable, true)
    fun.()
  after
    Process.delete(@undoable)
  end

  @doc "Whether this node has been confirmed to have every write acknowledged before this call."
  @spec catch_up(Store.name(), Native.store()) :: boolean()
  def catch_up(store, handle) do
    timeout = Deadline.limit(:infinity)
    reference = :erlang.monitor(:process, Store.owner_of(store, handle), alias: :demonitor)

    case Native.await_barrier(handle, reference) do
      :waiting ->
        await(reference, timeout) == :done

      {:failed, _reason} ->
        Process.demonitor(reference, [:flush])
        false
    end
  end

  @doc "Waits until the log is durable up to a position."
  @spec await_durable(place(), waits()) :: :ok | {:error, String.t()}
  def await_durable({store, _database, handle, _session}, position),
    do: await_durable(store, handle, position)

  @doc "The same without a session."
  @spec await_durable(Store.name(), Native.store(), waits()) :: :ok | {:error, String.t()}
  def await_durable(store, handle, {:both, first, second}) do
    with :ok <- await_durable(store, handle, first), do: await_durable(store, handle, second)
  end

  def await_durable(store, handle, position) do
    timeout = Deadline.limit(:infinity)
    reference = :erlang.monitor(:process, Store.owner_of(store, handle), alias: :demonitor)

    outcome =
      case Native.await_durable(handle, position, reference) do
        :waiting ->
          await(reference, timeout)

        outcome ->
          Process.demonitor(reference, [:flush])
          outcome
      end

    case outcome do
      :done ->
        :ok

      :ended ->
        Table.error(:stopped_in_doubt)

      :timeout ->
        Table.error(:sync_timeout)

      {:failed, reason} ->
        Table.error(:log_failed, reason)
    end
  end

  @doc """
  Waits for `{reference, outcome}`, where `reference` is a monitor and an alias. Returns `:ended` if
  the monitored process exits first. No message with this reference arrives afterwards.
  """
  @spec await(reference(), timeout()) :: outcome :: term() | :ended | :timeout
  def await(reference, timeout) do
    receive do
      {^reference, outcome} ->
        Process.demonitor(reference, [:flush])
        outcome

      {:DOWN, ^reference, _process, _pid, _reason} ->
        :ended
    after
      timeout ->
        Process.demonitor(reference, [:flush])

        receive do
          {^reference, outcome} -> outcome
        after
          0 -> :timeout
        end
    end
  end

  @doc "The error for a store that has stopped."
  @spec stopped() :: {:error, String.t()}
  def stopped, do: Table.error(:stopped)

  @doc "Returns the calling process's session of this kind, and opens it if there is none."
  @spec cached(Store.name(), Native.store(), non_neg_integer(), kind()) :: place()
  def cached(store, handle, database, kind) do
    case Process.get(key(handle, database, kind)) do
      {__MODULE__, place} ->
        place

      nil ->
        # A session with an earlier instance of the store is of no further use.
        for {key, {__MODULE__, {^store, _database, old, _session}}} <- Process.get(),
            old != handle,
            do: Process.delete(key)

        place = connect(store, handle, database)
        Process.put(key(handle, database, kind), {__MODULE__, place})
        place
    end
  end

  @doc "Whether the calling process has a session of this kind."
  @spec cached?(Native.store(), non_neg_integer(), kind()) :: boolean()
  def cached?(handle, database, kind), do: Process.get(key(handle, database, kind)) != nil

  @doc "Whether this is still one of the calling process's sessions."
  @spec cached?(place()) :: boolean()
  def cached?(place), do: keys_of(place) != []

  @doc "Opens a session that the process does not keep for later calls."
  @spec connect(Store.name(), Native.store(), non_neg_integer()) :: place()
  def connect(store, handle, database) do
    client = %{peer: "embedded", local: "embedded", transport: :embedded, loopback: true}

    case Native.session(handle, client) do
      {:ok, session} -> select({store, database, handle, session})
      {:refused, reply} -> raise "cannot open a session in the store: #{reply}"
    end
  end

  @doc "Closes a session, which ends its watches and whatever it waits for."
  @spec close(place()) :: :ok
  def close({_store, _database, _handle, session} = place) do
    Enum.each(keys_of(place), &Process.delete/1)
    Native.session_close(session)
  end

  @doc "Has the calling process end when its socket is closed while a command waits: what that would take from a list would be lost."
  @spec watch_socket() :: :ok
  def watch_socket do
    Process.put(@socket, true)
    :ok
  end

  # A read of what a former leader could not commit is repeated under the next one.
  defp read?(place, arguments),
    do: is_list(arguments) and CommandKind.of(place, arguments) == :read

  # The first database of a store is the one that is used most, and the shortest key to look for.
  defp key(handle, 0, :shared), do: handle
  defp key(handle, database, kind), do: {handle, database, kind}

  defp keys_of({_store, database, handle, _session} = place) do
    for kind <- [:shared, :raw],
        key = key(handle, database, kind),
        Process.get(key) == {__MODULE__, place},
        do: key
  end

  defp settle({reply, position, :read}, _place, _arguments), do: {reply, position}
  defp settle({_reply, _position, :again}, place, arguments), do: call(place, arguments)

  defp settle({_reply, _position, :dirty}, {_, _, _, session} = place, arguments) do
    case call_long(place, arguments) do
      :timeout ->
        abandon(place)

      :ended ->
        {ended(place), 0}

      {reply, position, next} ->
        if next == :dirty, do: end_if_hung_up(session)
        settle({with_maps(reply), position, next}, place, arguments)
    end
  end

  defp settle({_reply, _position, next}, place, arguments) when next in [:busy, :cold, :waiting],
    do: call_again(place, arguments, :work)

  defp settle({_reply, _position, {:block, timeout}}, place, arguments),
    do: call_again(place, arguments, timeout)

  # Without a reply, the command waits for those of other clients. A delayed login is repeated by
  # its caller, which reports the delay.
  defp settle({nil, _position, {:sleep, milliseconds}}, {_, _, _, session} = place, arguments)
       when not is_list(arguments) or hd(arguments) != "AUTH" do
    Process.sleep(Deadline.limit(milliseconds))
    end_if_hung_up(session)
    if Deadline.passed?(), do: abandon(place), else: call(place, arguments)
  end

  defp settle({reply, position, {:sleep, milliseconds}}, _place, _arguments) do
    Process.sleep(Deadline.limit(milliseconds))
    {reply, position}
  end

  defp settle({_reply, _position, {:shutdown, _save}}, _place, _arguments),
    do: {{:error, "ERR an embedded store can be stopped only by its supervisor"}, 0}

  defp settle({reply, position, :close}, place, _arguments) do
    close(place)
    # Without a reply nothing was run, which must not look like a key that is missing.
    {reply || Table.error(:disconnected), position}
  end

  defp call_long({store, _database, handle, session}, arguments) do
    timeout = Deadline.limit(:infinity)
    reference = :erlang.monitor(:process, Store.owner_of(store, handle))
    call = Native.call_long(session, arguments, reference)
    outcome = if call, do: await_worker(call, reference, timeout, :timeout), else: :ended
    Process.demonitor(reference, [:flush])
    outcome
  end

  # A command that has begun to take effect cannot be cancelled, and its reply must not be lost.
  defp await_worker(call, reference, timeout, reason) do
    receive do
      {^reference, outcome} -> outcome
      {:DOWN, ^reference, _process, _pid, _reason} -> await_worker(call, reference, 0, :ended)
    after
      timeout ->
        if Native.cancel_call(call),
          do: reason,
          else: await_worker(call, reference, @cancel_interval_ms, reason)
    end
  end

  defp with_maps({:pairs, pairs}),
    do: Map.new(pairs, fn {key, value} -> {with_maps(key), with_maps(value)} end)

  defp with_maps(list) when is_list(list),
    do: if(Enum.all?(list, &is_binary/1), do: list, else: Enum.map(list, &with_maps/1))

  defp with_maps(other), do: other

  defp ended({_store, _database, _handle, session} = place) do
    error = if Native.is_in_doubt(session), do: Table.error(:stopped_in_doubt), else: stopped()
    close(place)
    error
  end

  # `wait` is `:work` if the store has something to do first, or else how long the command blocks.
  defp call_again({store, _database, handle, session} = place, arguments, wait) do
    timeout = Deadline.limit(if wait == :work, do: :infinity, else: wait)
    # A command that blocks on the leader has to be cancelled there before it can be abandoned.
    late? = Deadline.passed?() and not (wait == :work and Native.is_in_doubt(session))
    watches? = Process.get(@socket, false)
    reference = :erlang.monitor(:process, Store.owner_of(store, handle), alias: :demonitor)

    outcome =
      case Native.await_news(session, reference) do
        # Apart from the others, which are quick only as long as they wait for nothing but the reference.
        :waiting when watches? -> await_or_hang_up(session, reference, timeout)
        :waiting when wait == :work -> await_work(session, [arguments], reference, timeout)
        :waiting -> await_unblocked(session, reference, timeout)
        outcome -> outcome
      end

    Process.demonitor(reference, [:flush])

    case outcome do
      :done ->
        resume(place, arguments, late?)

      :timeout ->
        abandon(place)

      # The store may have ended before it could say that it had handed over an element.
      _ended when wait != :work ->
        case Native.call(session, arguments) do
          {reply, position, :read} when not is_tuple(reply) -> {reply, position}
          _unanswered -> {ended(place), 0}
        end

      _ended ->
        {ended(place), 0}
    end
  end

  # The replies to commands that were sent together. Those that get none have had no effect.
  defp collect({_store, _database, _handle, session} = place, sent) do
    {replies, next} = Native.collect_round(session)
    replies ++ collect(place, Enum.drop(sent, length(replies)), next)
  end

  defp collect(_place, _unanswered, :read), do: []

  # A read is repeated only if it cannot see a later write of its pipeline.
  defp collect(_place, unanswered, nil) do
    in_doubt = unanswered |> Enum.reverse() |> Enum.drop_while(&(not Native.may_write(&1)))
    List.duplicate(Table.error(:leader_changed), length(in_doubt))
  end

  defp collect(place, unanswered, :close) do
    close(place)
    fail(unanswered, :leader_changed, :disconnected)
  end

  defp collect({store, _database, handle, session} = place, unanswered, _waiting) do
    timeout = Deadline.limit(:infinity)
    watches? = Process.get(@socket, false)
    reference = :erlang.monitor(:process, Store.owner_of(store, handle), alias: :demonitor)

    outcome =
      case Native.await_news(session, reference) do
        :waiting when watches? -> await_or_hang_up(session, reference, timeout)
        :waiting -> await_work(session, unanswered, reference, timeout)
        outcome -> outcome
      end

    Process.demonitor(reference, [:flush])

    case outcome do
      :done ->
        collect(place, unanswered)

      :timeout ->
        close(place)
        fail(unanswered, :leader_timeout, :command_timeout)

      _ended ->
        close(place)
        fail(unanswered, :stopped_in_doubt, :stopped)
    end
  end

  defp fail(commands, of_write, of_read),
    do: Enum.map(commands, &Table.error(if Native.may_write(&1), do: of_write, else: of_read))

  # A blocked command is called again even after the deadline, because it may have been handed an
  # element. It is abandoned only if it blocks again after a wait that was cancelled at once.
  defp resume({_store, _database, _handle, session} = place, arguments, late?) do
    case {Native.call(session, arguments), late?} do
      {{_reply, _position, {:block, _timeout}}, true} -> abandon(place)
      {outcome, _late?} -> settle(outcome, place, arguments)
    end
  end

  # The session remembers its unfinished command, so it cannot be used for another one.
  defp abandon({_store, _database, _handle, session} = place) do
    error = if Native.is_in_doubt(session), do: Table.error(:leader_timeout), else: timed_out()
    close(place)
    {error, 0}
  end

  # As in `await_reply/4`, the reply to a write that the leader may have run can be the only copy.
  # Forwarding ends that wait itself when the leader is lost.
  defp await_work(session, commands, reference, timeout) do
    receive do
      {^reference, outcome} -> outcome
      {:DOWN, ^reference, _process, _pid, _reason} -> :ended
    after
      timeout ->
        if Native.is_in_doubt(session) and not all_dispensable?(commands) do
          Native.cancel_script(session)
          await_work(session, commands, reference, @cancel_interval_ms)
        else
          await(reference, 0)
        end
    end
  end

  defp all_dispensable?([command]), do: dispensable?(command)

  defp all_dispensable?(commands),
    do: Enum.all?(commands, &(dispensable?(&1) or not Native.may_write(&1)))

  defp dispensable?([name | rest]) do
    name = String.upcase(name, :ascii)
    gets? = Enum.any?(Enum.drop(rest, 2), &(byte_size(&1) == 3 and String.upcase(&1) == "GET"))
    name == "ONCE" or (name in @acknowledged and not gets?) or Process.get(@undoable, false)
  end

  defp dispensable?(_json), do: false

  defp timed_out, do: Table.error(:command_timeout)

  defp await_unblocked(session, reference, timeout) do
    receive do
      {^reference, outcome} -> outcome
      {:DOWN, ^reference, _process, _pid, _reason} -> :ended
    after
      timeout ->
        # The message comes, from whoever ends the wait first.
        if Deadline.passed?(), do: Native.cancel_wait(session), else: Native.end_wait(session)
        await(reference, :infinity)
    end
  end

  defp await_or_hang_up(session, reference, timeout) do
    receive do
      {^reference, outcome} ->
        outcome

      {:DOWN, ^reference, _process, _pid, _reason} ->
        :ended

      message when is_hang_up(message) ->
        hang_up(session)
    after
      timeout ->
        Native.end_wait(session)
        await_or_hang_up(session, reference, :infinity)
    end
  end

  # A write that went on waiting could replace the one that its client sends next.
  defp end_if_hung_up(session) do
    if Process.get(@socket, false) do
      receive do
        message when is_hang_up(message) -> hang_up(session)
      after
        0 -> :ok
      end
    end
  end

  defp hang_up(session) do
    Native.session_close(session)
    # Not by exit/1, which cowboy would catch and report.
    Process.flag(:trap_exit, false)
    Process.exit(self(), {:shutdown, :disconnected})
  end

  defp select({_store, 0, _handle, _session} = place), do: place

  defp select({_store, database, _handle, _session} = place) do
    case call(place, ["SELECT", Argument.to_binary(database)]) do
      {:ok, _position} ->
        place

      {{:error, message}, _position} ->
        close(place)

        cond do
          # Each of its commands says so.
          Table.name(message) == :stopped -> place
          String.starts_with?(message, "TIMEOUT") -> raise FerricStore.Error, message
          true -> raise ArgumentError, "db: #{inspect(database)}: #{message}"
        end
    end
  end
end
