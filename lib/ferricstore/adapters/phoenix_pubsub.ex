alias FerricStore.Adapters.Library

cond do
  not (Library.has?(Phoenix.PubSub) or Library.has?(Phoenix.PubSub.Adapter)) ->
    :ok

  not Library.matches?(:phoenix_pubsub, "~> 2.0") ->
    Library.refuse(FerricStore.PhoenixPubSub, :phoenix_pubsub, "~> 2.0",
      callbacks: [child_spec: 1, start_link: 1, start_link: 2, last: 2, replay: 3]
    )

  true ->
    defmodule FerricStore.PhoenixPubSub do
      @moduledoc """
      A `Phoenix.PubSub` adapter with history, so that a subscriber that was briefly disconnected,
      such as a browser, can replay what it missed.

          {Phoenix.PubSub, name: Shop.PubSub, adapter: FerricStore.PhoenixPubSub, history: 1_000}

          last = FerricStore.PhoenixPubSub.last(Shop.PubSub, "orders")
          # … away …
          missed = FerricStore.PhoenixPubSub.replay(Shop.PubSub, "orders", last)

      Messages reach other nodes as they do with `Phoenix.PubSub.PG2`. Each node stores the messages
      that were broadcast on it, so only nodes that share a clustered store can replay those of the
      others. The options are:

        * `:history` - the minimum number of messages kept per topic. Defaults to 1,000
        * `:ttl` - seconds after its last message until a topic is deleted. Defaults to one day
        * `:target` - the store and database

      If a message cannot be stored, as while the store restarts, `broadcast` returns
      `{:error, message}` and delivers nothing. Subscriptions are not affected. Local and direct
      broadcasts are not stored.
      """

      @behaviour Phoenix.PubSub.Adapter

      alias FerricStore.Adapters.Commands
      alias FerricStore.Embedded.Terms
      alias Phoenix.PubSub.PG2

      @defaults [history: 1_000, ttl: 24 * 3600, target: []]

      @typedoc "The position of a message in its topic."
      @type id :: String.t()

      @impl Phoenix.PubSub.Adapter
      def child_spec(options) do
        Commands.warn_of_ignored(options, [:history, :ttl], __MODULE__)
        {own, others} = Keyword.split(options, Keyword.keys(@defaults))
        own = @defaults |> Keyword.merge(own) |> Keyword.put(:target, Commands.target!(own))
        own = Keyword.update!(own, :ttl, &FerricStore.Interval.to(&1, :second))

        for {name, least} <- [history: 0, ttl: 1],
            not (is_integer(own[name]) and own[name] >= least) do
          raise ArgumentError,
                "#{inspect(name)} must be an integer of at least #{least}, " <>
                  "got: #{inspect(own[name])}"
        end

        spec = Supervisor.child_spec({PG2, others}, [])
        %{spec | start: {__MODULE__, :start_link, [others, Map.new(own), spec.start]}}
      end

      @doc false
      def start_link(options, own, {module, function, arguments}) do
        FerricStore.Store.warn_unless_started(own.target[:store], __MODULE__)

        # Applications pass the first name, and Phoenix.PubSub passes the second.
        for name <- [options[:name], options[:adapter_name]],
            do: :persistent_term.put({__MODULE__, name}, Map.put(own, :pubsub, options[:name]))

        apply(module, function, arguments)
      end

      @impl Phoenix.PubSub.Adapter
      defdelegate node_name(adapter), to: PG2

      @impl Phoenix.PubSub.Adapter
      def broadcast(adapter, topic, message, dispatcher) do
        with :ok <- remember(adapter, topic, message),
             do: PG2.broadcast(adapter, topic, message, dispatcher)
      end

      @impl Phoenix.PubSub.Adapter
      defdelegate direct_broadcast(adapter, node, topic, message, dispatcher), to: PG2

      @doc "Returns the position of a topic's last message."
      @spec last(atom(), String.t()) :: id()
      def last(pubsub, topic) do
        {key, own} = place(pubsub, topic)

        case FerricStore.xrevrange!(key, "+", "-", [count: 1] ++ own.target) do
          [{id, _fields}] -> id
          [] -> "0-0"
        end
      end

      @doc """
      Returns a topic's messages after the given position, oldest first. Messages that this VM
      cannot decode are skipped.
      """
      @spec replay(atom(), String.t(), id()) :: [{id(), term()}]
      def replay(pubsub, topic, last) do
        {key, own} = place(pubsub, topic)

        for {id, [{"message", bytes}]} <- FerricStore.xrange!(key, "(" <> last, "+", own.target),
            {:ok, message} <- [Terms.decode(bytes, own.target)],
            do: {id, message}
      end

      defp remember(adapter, topic, message) do
        Commands.outside_transaction!("a broadcast")
        {key, own} = place(adapter, topic)

        add = [
          "XADD",
          key,
          "MAXLEN",
          own.history,
          "*",
          "message",
          :erlang.term_to_binary(message)
        ]

        store = fn -> Commands.atomic!([add, ["EXPIRE", key, own.ttl]], own.target) end

        case Commands.attempt(store) do
          {:error, exception} -> {:error, Exception.message(exception)}
          _replies -> :ok
        end
      end

      defp place(name, topic) do
        own =
          :persistent_term.get({__MODULE__, name}, nil) ||
            raise ArgumentError, "#{inspect(name)} was not started with #{inspect(__MODULE__)}"

        {"pubsub:#{inspect(own.pubsub)}:#{topic}", own}
      end
    end
end
