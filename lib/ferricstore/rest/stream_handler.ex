defmodule FerricStore.REST.StreamHandler do
  @moduledoc """
  Serves commands and requests for one key in the process of their connection, so that they cost
  neither a process nor a login of their own. The exception is a blocking command over HTTP/2, which
  would hold up the other streams.

  A Cowboy stream handler (see `:cowboy_stream`) that leaves all other routes to the next one.
  """

  alias FerricStore.REST.{Answer, Client, Idempotency, JSON, KeyHandler, Overhead, Request}
  alias FerricStore.REST.{Runner, Upload}

  # Without a message now and then, Cowboy would close the connection of a waiting stream.
  @tick_ms 60_000

  defstruct [
    :stream,
    :request,
    :route,
    :store,
    :upload,
    :worker,
    :tick,
    used_bytes: 0,
    held_bytes: 0
  ]

  @typep state :: %__MODULE__{} | {:next, term()} | {:upgrading, map(), map()}

  @doc false
  @spec init(term(), map(), map()) :: {list(), state()}
  def init(
        stream,
        %{version: :"HTTP/1.1", headers: %{"http2-settings" => _, "upgrade" => "h2c"}} = request,
        %{ferric_forces_upgrades?: true} = options
      ) do
    # Cowboy is switching to HTTP/2, and sends the 101 only after this returns.
    send(self(), {{self(), stream}, :upgraded})
    {[], {:upgrading, %{request | version: :"HTTP/2"}, options}}
  end

  def init(stream, request, options) do
    case Request.route(request.path) do
      :other ->
        next(:cowboy_stream.init(stream, request, options))

      route ->
        store = options.ferric_store
        start(%__MODULE__{stream: stream, request: request, route: route, store: store}, options)
    end
  end

  @doc false
  @spec data(term(), :fin | :nofin, binary(), state()) :: {list(), state()}
  def data(stream, fin, data, {:next, next}),
    do: next(:cowboy_stream.data(stream, fin, data, next))

  def data(_stream, fin, data, %{upload: %Upload{}, request: %{}} = state) do
    state = %{state | used_bytes: state.used_bytes + byte_size(data)}
    # A client sends the beginning of a long body while that still waits for its memory.
    admitted =
      if Upload.granted?(state.upload),
        do: :ok,
        else: Overhead.admit_body(data, state.used_bytes)

    state = take_held(state)

    case admitted do
      :ok -> continue(Upload.data(state.upload, fin, data), state)
      refusal -> respond(refusal, state)
    end
  end

  def data(_stream, _fin, _data, state), do: {[], state}

  @doc false
  @spec info(term(), term(), state()) :: {list(), state()}
  def info(stream, message, {:next, next}), do: next(:cowboy_stream.info(stream, message, next))
  def info(stream, :upgraded, {:upgrading, request, options}), do: init(stream, request, options)

  def info(_stream, {Upload, event}, %{request: %{}} = state),
    do: continue(Upload.event(state.upload, event), state)

  def info(_stream, :tick, state), do: {[], tick(state)}

  def info(_stream, {:EXIT, worker, reason}, %{worker: worker} = state) do
    case reason do
      {:shutdown, {:answer, answer}} ->
        respond(answer, state)

      {:shutdown, :disconnected} ->
        respond(FerricStore.Error.Table.error(:disconnected), state)

      _crash ->
        respond(Answer.error(500, "ERR internal error; see the server's log"), state)
    end
  end

  # Cowboy sends its own responses by way of the handlers.
  def info(_stream, {:switch_protocol, _, _, _} = command, state), do: {[command], state}
  def info(_stream, _message, state), do: {[], state}

  @doc false
  @spec terminate(term(), term(), state()) :: term()
  def terminate(stream, reason, {:next, next}), do: :cowboy_stream.terminate(stream, reason, next)
  def terminate(_stream, _reason, {:upgrading, _request, _options}), do: :ok

  def terminate(_stream, _reason, state) do
    if state.tick, do: Process.cancel_timer(state.tick)
    Overhead.discard(state.used_bytes, state.held_bytes)

    if state.upload do
      Upload.finish(state.upload)
      Overhead.discard_body(state.used_bytes)
    end
  end

  @doc false
  @spec early_error(term(), term(), map(), tuple(), map()) :: tuple()
  defdelegate early_error(stream, reason, request, response, options), to: :cowboy_stream

  defp next({commands, next}), do: {commands, {:next, next}}

  # No body is read for a client that cannot log in.
  defp start(%{request: request} = state, options) do
    with :ok <- check_method(state.route, request.method),
         {:ok, place} <- Client.place(state.store, request),
         :ok <- Request.check_headers(request) do
      if request.has_body,
        do: continue(Upload.start(state.stream, request, options.ferric_body_budget), state),
        else: run(place, "", state)
    else
      refusal -> respond(refusal, state)
    end
  end

  defp check_method({:key, _key}, _method), do: :ok
  defp check_method(_route, method) when method in ~w(GET POST PUT), do: :ok
  defp check_method(_route, _method), do: Answer.only("GET, POST, PUT")

  defp continue({step, upload}, state) do
    state = %{state | upload: upload}

    with {:done, body} <- step,
         {:ok, place} <- Client.place(state.store, state.request) do
      run(place, body, state)
    else
      {:more, commands} -> {commands, state}
      {:refused, answer} -> respond(answer, state)
      {:error, message} -> respond({:error, message}, state)
    end
  end

  defp run(place, body, %{route: {:key, key}} = state),
    do: respond(KeyHandler.answer(place, key, body, state.request), state)

  defp run(place, body, %{request: request} = state) do
    case decode(state.route, body, request) do
      {:ok, work} ->
        if request.version == :"HTTP/2" and may_block?(work),
          do: run_apart(work, body, state),
          else: respond(execute(place, work, body, request), state)

      error ->
        respond(error, state)
    end
  end

  defp decode({:path, segments}, body, request) do
    with {:ok, command} <- Request.command(segments, body, request), do: {:ok, {:one, command}}
  end

  defp decode(:command, "", _request),
    do: {:error, "ERR POST a command as a JSON array, or write it as the path: /get/key"}

  defp decode(:command, body, request) do
    with {:ok, _none} <- Request.options(request, []),
         {:ok, command} <- JSON.command(body),
         do: {:ok, {:one, command}}
  end

  defp decode(several, body, request) do
    with {:ok, _none} <- Request.options(request, []),
         {:ok, commands} <- JSON.stream_commands(body),
         do: {:ok, {several, commands}}
  end

  defp may_block?({:one, command}), do: Runner.may_block?(command)
  defp may_block?({:pipeline, commands}), do: Enum.any?(commands, &Runner.may_block?/1)
  defp may_block?({:transaction, _commands}), do: false

  defp execute(place, work, body, request) do
    base64? = Request.base64?(request)

    outcome =
      case {Idempotency.of(request), work} do
        {{:ok, nil}, {:one, command}} -> Runner.one(place, command, base64?)
        {{:ok, nil}, {:pipeline, commands}} -> Runner.pipeline(place, commands, base64?)
        {{:ok, nil}, {:transaction, commands}} -> Runner.transaction(place, commands, base64?)
        {{:ok, once}, work} -> Idempotency.run(place, once, work, body, base64?)
        {error, _work} -> error
      end

    with {:ok, result} <- outcome, do: {200, %{}, result}
  end

  # In a process with a session of its own. Cowboy ends it if the client cancels the stream, and it
  # then takes nothing from a list any more.
  defp run_apart(work, body, %{store: store, request: request} = state) do
    worker =
      spawn_link(fn ->
        answer =
          with :ok <- Overhead.reserve(store, :blocked_command),
               {:ok, place} <- Client.place(store, request),
               do: execute(place, work, body, request)

        Client.close()
        exit({:shutdown, {:answer, answer}})
      end)

    {[{:spawn, worker, 5_000}], tick(%{state | worker: worker})}
  end

  defp tick(state),
    do: %{state | tick: Process.send_after(self(), {{self(), state.stream}, :tick}, @tick_ms)}

  # Without its request the stream ignores the rest of the body, which HTTP/2 may still deliver.
  defp respond(answer, %{request: request} = state) do
    {status, headers, body} = Answer.complete(answer)
    bytes = IO.iodata_length(body)
    length = Integer.to_string(bytes)

    headers =
      if status in [204, 304], do: headers, else: Map.put(headers, "content-length", length)

    body = if request.method == "HEAD", do: "", else: body
    response = {:response, status, Answer.for_version(headers, request), body}
    Overhead.note_response(bytes)
    {[response, :stop], take_held(%{state | request: nil, used_bytes: state.used_bytes + bytes})}
  end

  defp take_held(state), do: %{state | held_bytes: state.held_bytes + Overhead.take_held()}
end
