defmodule FerricStore.REST.SubscriptionHandler do
  @moduledoc """
  The messages of a channel as server-sent events, `data: message,news,hello`, until the client
  leaves. A comment line is sent at intervals, so that proxies keep a quiet subscription open.
  """

  alias FerricStore.Embedded.Session
  alias FerricStore.{Native, Store}
  alias FerricStore.REST.{Answer, Client, Events, Overhead, Request}

  @typep state :: %{session: Native.session(), events: Events.t(), heartbeat_ms: pos_integer()}

  @doc false
  @spec init(map(), {atom(), String.t(), pos_integer()}) ::
          {:cowboy_loop, map(), state()} | {:ok, map(), nil}
  def init(request, {store, command, heartbeat_ms}) do
    with true <- request.method in ["GET", "POST"] || Answer.only("GET, POST"),
         {:ok, place} <- Client.place(store, request),
         {:ok, _none} <- Request.options(request, []),
         :ok <- Overhead.reserve(store, kind(request)),
         [_subscribe, channel, count] <-
           Session.reply(place, [command, :cowboy_req.binding(:channel, request)]) do
      {_store, _database, _handle, session} = place
      Process.monitor(Store.owner(store))
      # Nothing more is expected from the client.
      :cowboy_req.cast({:set_options, %{idle_timeout: :infinity}}, request)

      headers = %{
        "content-type" => "text/event-stream",
        "cache-control" => "no-store",
        # nginx would otherwise hold events back until its buffer is full.
        "x-accel-buffering" => "no"
      }

      request = :cowboy_req.stream_reply(200, headers, request)
      confirmation = [String.downcase(command), channel, Integer.to_string(count)]
      events = request |> Events.new() |> Events.write([confirmation])
      Process.send_after(self(), :heartbeat, heartbeat_ms)
      {:cowboy_loop, request, %{session: session, events: events, heartbeat_ms: heartbeat_ms}}
    else
      refusal -> {:ok, Answer.reply(refusal, request), nil}
    end
  end

  @doc false
  @spec info(term(), map(), state()) :: {:ok | :stop, map(), state()}
  def info(:ferric_mail, request, state),
    do: {:ok, request, %{state | events: forward(state.events, state.session)}}

  def info(:heartbeat, request, state) do
    :cowboy_req.stream_body(": heartbeat\n\n", :nofin, request)
    Process.send_after(self(), :heartbeat, state.heartbeat_ms)
    {:ok, request, state}
  end

  def info({:DOWN, _monitor, :process, _store, _reason}, request, state),
    do: {:stop, request, state}

  def info(_other, request, state), do: {:ok, request, state}

  # HTTP/2 comes without TLS, whatever scheme its client names.
  defp kind(%{scheme: "https", version: version}) when version != :"HTTP/2", do: :tls_subscriber
  defp kind(_request), do: :subscriber

  defp forward(events, session) do
    case Native.messages(session) do
      [] -> events
      messages -> events |> Events.write(messages) |> forward(session)
    end
  end
end
