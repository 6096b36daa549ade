# Stand-ins for the optional libraries, which `mix test` does not fetch. They let the adapters
# compile, so that their use of the store can be tested. They prove nothing about the libraries:
# `scripts/check adapters` runs the real ones.

defmodule Plug.Session.Store do
  @moduledoc false
  @callback init(term()) :: term()
  @callback get(term(), binary(), term()) :: {binary() | nil, term()}
  @callback put(term(), binary() | nil, term(), term()) :: binary()
  @callback delete(term(), binary(), term()) :: :ok
end

defmodule Hammer do
  @moduledoc false
  @callback hit(term(), integer(), integer(), integer()) :: {:allow | :deny, integer()}
  @callback inc(term(), integer(), integer()) :: integer()
  @callback set(term(), integer(), integer()) :: integer()
  @callback get(term(), integer()) :: integer()

  defmacro __using__(options) do
    quote do
      @behaviour Hammer
      @hammer_opts unquote(options)
      @before_compile unquote(options[:backend])
    end
  end
end

defmodule Phoenix.PubSub.Adapter do
  @moduledoc false
  @callback node_name(atom()) :: term()
  @callback child_spec(keyword()) :: Supervisor.child_spec()
  @callback broadcast(atom(), binary(), term(), module()) :: :ok | {:error, term()}
  @callback direct_broadcast(atom(), term(), binary(), term(), module()) :: :ok | {:error, term()}
end

defmodule Phoenix.PubSub.PG2 do
  @moduledoc false
  use Agent
  def start_link(options), do: Agent.start_link(fn -> options end, name: options[:adapter_name])
  def node_name(_adapter), do: node()
  def broadcast(adapter, _topic, _message, _dispatcher), do: Agent.get(adapter, fn _ -> :ok end)

  def direct_broadcast(adapter, _node, topic, message, dispatcher),
    do: broadcast(adapter, topic, message, dispatcher)
end

defmodule Nebulex.Adapter do
  @moduledoc false
  @macrocallback __before_compile__(Macro.Env.t()) :: Macro.t()
  @callback init(keyword()) :: {:ok, Supervisor.child_spec(), map()}
  defmacro defspan(head, body), do: quote(do: def(unquote(head), unquote(body)))
end

defmodule Nebulex.Adapter.Entry do
  @moduledoc false
  @callback get(map(), term(), keyword()) :: term()
  @callback get_all(map(), [term()], keyword()) :: map()
  @callback put(map(), term(), term(), timeout(), atom(), keyword()) :: boolean()
  @callback put_all(map(), Enumerable.t(), timeout(), atom(), keyword()) :: boolean()
  @callback delete(map(), term(), keyword()) :: :ok
  @callback take(map(), term(), keyword()) :: term()
  @callback has_key?(map(), term()) :: boolean()
  @callback ttl(map(), term()) :: timeout() | nil
  @callback expire(map(), term(), timeout()) :: boolean()
  @callback touch(map(), term()) :: boolean()
  @callback update_counter(map(), term(), integer(), timeout(), integer(), keyword()) :: integer()
end

defmodule Nebulex.Adapter.Queryable do
  @moduledoc false
  @callback execute(map(), atom(), term(), keyword()) :: term()
  @callback stream(map(), term(), keyword()) :: Enumerable.t()
end

for module <- [Nebulex.Adapter.Persistence, Nebulex.Adapter.Transaction] do
  defmodule module do
    @moduledoc false
    defmacro __using__(_options), do: nil
  end
end

defmodule Nebulex.Adapter.Stats do
  @moduledoc false
  defmacro __using__(_options), do: nil
  def init(options), do: options[:stats_counter]
end

defmodule Nebulex.Telemetry do
  @moduledoc false
  def attach_many(_id, _events, _handler, _config), do: :ok
  def detach(_id), do: :ok
end

defmodule Nebulex.Telemetry.StatsHandler do
  @moduledoc false
  def handle_event(_event, _measurements, _metadata, _config), do: :ok
end

defmodule Nebulex.Entry do
  @moduledoc false
  defstruct [:key, :value, :touched, :ttl, :time_unit]
end

defmodule Nebulex.QueryError do
  @moduledoc false
  defexception [:message, :query]
end

defmodule :telemetry do
  @moduledoc false
  # Each event is sent to the process that has asked for it.
  def attach(pid), do: :persistent_term.put(__MODULE__, pid)

  def execute(event, measurements, metadata) do
    with pid when is_pid(pid) <- :persistent_term.get(__MODULE__, nil),
         do: send(pid, {:telemetry, event, measurements, metadata})

    :ok
  end

  def span(event, metadata, fun) do
    execute(event ++ [:start], %{}, metadata)
    {result, metadata} = fun.()
    execute(event ++ [:stop], %{}, metadata)
    result
  end
end
