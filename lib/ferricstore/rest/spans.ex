defmodule FerricStore.REST.Spans do
  @moduledoc """
  Makes a span of each request that is to be traced, from its head to its answer. It names the route, never a key or a value.

  A stream handler of cowboy, see `:cowboy_stream`, in front of those that answer.
  """

  alias FerricStore.Tracing
  alias FerricStore.Tracing.Span

  @typep state :: {next :: term(), {exporter :: atom(), Span.t()} | nil}

  @methods ~w(GET HEAD POST PUT PATCH DELETE)

  @doc false
  @spec init(term(), map(), map()) :: {list(), state()}
  def init(stream, request, %{ferric_tracing: {exporter, ratio}} = options) do
    span = Span.sample(request.headers["traceparent"], ratio)
    traced = if span, do: {exporter, describe(span, request)}
    observe(:cowboy_stream.init(stream, request, options), traced)
  end

  @doc false
  @spec data(term(), :fin | :nofin, binary(), state()) :: {list(), state()}
  def data(stream, fin, data, {next, traced}),
    do: observe(:cowboy_stream.data(stream, fin, data, next), traced)

  @doc false
  @spec info(term(), term(), state()) :: {list(), state()}
  def info(stream, message, {next, traced}),
    do: observe(:cowboy_stream.info(stream, message, next), traced)

  @doc false
  @spec terminate(term(), term(), state()) :: term()
  def terminate(stream, reason, {next, _traced}),
    do: :cowboy_stream.terminate(stream, reason, next)

  @doc false
  @spec early_error(term(), term(), map(), tuple(), map()) :: tuple()
  def early_error(stream, reason, request, response, options),
    do: :cowboy_stream.early_error(stream, reason, request, response, options)

  defp observe({commands, next}, nil), do: {commands, {next, nil}}

  defp observe({commands, next}, {exporter, span} = traced) do
    case Enum.find(
           commands,
           &(is_tuple(&1) and elem(&1, 0) in [:response, :error_response, :headers])
         ) do
      nil ->
        {commands, {next, traced}}

      answer ->
        status = elem(answer, 1)
        attributes = Map.put(span.attributes, "http.response.status_code", status)

        Tracing.record(exporter, %{
          span
          | attributes: attributes,
            failed?: status >= 500,
            end_ns: System.os_time(:nanosecond)
        })

        {commands, {next, nil}}
    end
  end

  defp describe(span, %{peer: {address, _port}} = request) do
    method = if request.method in @methods, do: request.method, else: "_OTHER"
    route = route(request.path)

    attributes = %{
      "http.request.method" => method,
      "http.route" => route,
      "client.address" => to_string(:inet.ntoa(address))
    }

    %{span | name: "#{method} #{route}", attributes: attributes}
  end

  defp route(path) when path in ~w(/ /pipeline /multi-exec /v1/keys /v1/openapi.json), do: path
  defp route("/v1/keys/" <> _), do: "/v1/keys/{key}"
  defp route("/subscribe/" <> _), do: "/subscribe/{channel}"
  defp route("/psubscribe/" <> _), do: "/psubscribe/{channel}"
  defp route(_path), do: "/{command}"
end
