defmodule FerricStore.REST.StreamHandler do
  @moduledoc """
  Commands and requests about one key, answered by the process of their connection: they cost neither a process nor a login of their own.

  A stream handler of cowboy, see `:cowboy_stream`. All else it leaves to the next one.
  """

  alias FerricStore.REST.{Answer, Client, JSON, KeyHandler, Runner}

  # The largest body that is taken, in bytes.
  @most 32 * 1024 * 1024

  @others ["v1", "subscribe", "psubscribe"]

  # request: whose body is being read, of which `body` has come
  defstruct [:request, :path, :store, body: [], size: 0]

  @typep state :: %__MODULE__{} | {:next, term()}

  @doc false
  @spec init(term(), map(), map()) :: {list(), state()}
  def init(stream, request, options) do
    case :binary.split(request.path, "/", [:global, :trim_all]) do
      ["v1", "keys", key] ->
        begin(request, {:key, URI.decode(key)}, options)

      [first | _] when first in @others ->
        {commands, next} = :cowboy_stream.init(stream, request, options)
        {commands, {:next, next}}

      path ->
        begin(request, path, options)
    end
  end

  @doc false
  @spec data(term(), :fin | :nofin, binary(), state()) :: {list(), state()}
  def data(stream, fin, data, {:next, next}) do
    {commands, next} = :cowboy_stream.data(stream, fin, data, next)
    {commands, {:next, next}}
  end

  def data(_stream, fin, data, state) do
    state = %{state | body: [state.body, data], size: state.size + byte_size(data)}

    cond do
      state.size > @most -> {too_large(state.request), state}
      fin == :fin -> {answer(state), state}
      true -> {[], state}
    end
  end

  @doc false
  @spec info(term(), term(), state()) :: {list(), state()}
  def info(stream, message, {:next, next}) do
    {commands, next} = :cowboy_stream.info(stream, message, next)
    {commands, {:next, next}}
  end

  def info(_stream, _message, state), do: {[], state}

  @doc false
  @spec terminate(term(), term(), state()) :: term()
  def terminate(stream, reason, {:next, next}), do: :cowboy_stream.terminate(stream, reason, next)
  def terminate(_stream, _reason, _state), do: :ok

  @doc false
  @spec early_error(term(), term(), map(), tuple(), map()) :: tuple()
  def early_error(stream, reason, request, response, options),
    do: :cowboy_stream.early_error(stream, reason, request, response, options)

  defp begin(request, path, options) do
    state = %__MODULE__{request: request, path: path, store: options.ferric_store}
    {begin(request, state), state}
  end

  defp begin(%{method: method} = request, state)
       when is_list(state.path) and method not in ~w(GET POST PUT),
       do: respond(Answer.only("GET, POST, PUT"), request)

  defp begin(%{has_body: false}, state), do: answer(state)

  defp begin(%{body_length: length} = request, _state) when is_integer(length) and length > @most,
    do: too_large(request)

  # No body is kept for who cannot log in.
  defp begin(request, state) do
    case {Client.place(state.store, request), request.headers} do
      {{:ok, _place}, %{"expect" => _continue}} -> [{:inform, 100, %{}}, {:flow, @most}]
      {{:ok, _place}, _headers} -> [{:flow, @most}]
      {error, _headers} -> respond(error, request)
    end
  end

  defp too_large(request),
    do: respond(Answer.error(413, "ERR the body is larger than #{@most} bytes"), request)

  defp answer(%{request: request} = state) do
    encoded? = request.headers["upstash-encoding"] == "base64"

    with {:ok, place} <- Client.place(state.store, request),
         {:ok, result} <- run(place, state, IO.iodata_to_binary(state.body), encoded?) do
      respond({200, %{}, result}, request)
    else
      answer -> respond(answer, request)
    end
  end

  defp run(place, %{path: {:key, key}} = state, body, _encoded?),
    do: KeyHandler.answer(place, key, body, state.request)

  defp run(_place, %{path: []}, "", _encoded?),
    do: {:error, "ERR POST a command as a JSON array, or write it as the path: /get/key"}

  defp run(place, %{path: []}, body, encoded?) do
    with {:ok, words} <- JSON.command(body), do: Runner.one(place, words, encoded?)
  end

  defp run(place, %{path: ["pipeline"]}, body, encoded?) do
    with {:ok, commands} <- JSON.commands(body), do: Runner.pipeline(place, commands, encoded?)
  end

  defp run(place, %{path: ["multi-exec"]}, body, encoded?) do
    with {:ok, commands} <- JSON.commands(body), do: Runner.transaction(place, commands, encoded?)
  end

  # What follows the path comes behind it, as in /set/key/value?EX=60; a body is the last word before that.
  defp run(place, %{path: path, request: request}, body, encoded?) do
    words = Enum.map(path, &URI.decode/1) ++ if(body == "", do: [], else: [body])
    Runner.one(place, words ++ parameters(request.qs), encoded?)
  end

  defp parameters(""), do: []

  defp parameters(query) do
    for {name, value} <- URI.query_decoder(query),
        name != "_token",
        word <- [name, value],
        word != "",
        do: word
  end

  defp respond(answer, request) do
    {status, headers, body} = Answer.complete(answer)
    length = body |> IO.iodata_length() |> Integer.to_string()

    headers =
      if status in [204, 304], do: headers, else: Map.put(headers, "content-length", length)

    body = if request.method == "HEAD", do: "", else: body
    [{:response, status, Answer.for_version(headers, request), body}, :stop]
  end
end
