defmodule FerricStore.REST.KeyHandler do
  @moduledoc """
  A key as a resource, `/v1/keys/{key}`.

  | | |
  |---|---|
  | `GET`, `HEAD` | the value: a text as its bytes, everything else as JSON. `ferricstore-ttl` has the seconds that it still has, `ferricstore-type` its type |
  | `PUT` | keeps a JSON document if the body is one by its `content-type`, else the bytes; `?ttl=60` has it expire |
  | `PATCH` | merges the body into a JSON document (RFC 7396) |
  | `DELETE` | |

  `etag` stands for the value. With `if-match` a change is only made to that one, with `if-none-match: *` only if there is none; else the
  answer is 412. A document does not replace a value of another type: 409.
  """

  alias FerricStore.Embedded.Session
  alias FerricStore.Native
  alias FerricStore.REST.{Answer, Client, JSON, Runner}

  # So often a change is tried again that somebody else's has crossed.
  @attempts 10

  @doc "The answer to a request about a key."
  @spec answer(Session.place(), binary(), body :: binary(), map()) :: Answer.t()
  def answer(place, key, body, request) do
    with {:error, "WRONGTYPE" <> _ = message} <-
           handle(request.method, place, key, body, request),
         do: Answer.error(409, message)
  end

  defp handle(method, place, key, _body, request) when method in ["GET", "HEAD"] do
    case read(place, key) do
      nil ->
        Answer.error(404, "there is no such key")

      {:error, message} ->
        {:error, message}

      {headers, body} = now ->
        if names?(request.headers["if-none-match"], now),
          do: {304, Map.delete(headers, "content-type"), ""},
          else: {200, headers, body}
    end
  end

  defp handle("PUT", place, key, body, request) do
    document? =
      String.downcase(:cowboy_req.header("content-type", request, "")) =~
        ~r"^[^;]*[/+]json *(;|$)"

    with {:ok, seconds} <- ttl(URI.decode_query(request.qs)["ttl"]),
         {:ok, commands} <- putting(key, body, seconds, document?),
         do: change(place, key, commands, request, @attempts)
  end

  defp handle("PATCH", place, key, body, request),
    do: change(place, key, [["JSON.MERGE", key, "$", body]], request, @attempts)

  defp handle("DELETE", place, key, _body, request),
    do: change(place, key, [["DEL", key]], request, @attempts)

  defp handle(_method, _place, _key, _body, _request),
    do: Answer.only("GET, HEAD, PUT, PATCH, DELETE")

  # The value as it is sent, with what is to be said of it.
  defp read(place, key) do
    case Session.reply(place, ["TYPE", key]) do
      {:error, message} ->
        {:error, message}

      "none" ->
        nil

      type ->
        value = Session.reply(place, reading(type, key))

        with ttl when is_integer(ttl) and ttl >= -1 <- Session.reply(place, ["PTTL", key]),
             {kind, body} when is_binary(kind) <- represent(type, value) do
          headers = %{"content-type" => kind, "ferricstore-type" => type, "etag" => tag(body)}

          {if(ttl < 0,
             do: headers,
             else: Map.put(headers, "ferricstore-ttl", "#{ceil(ttl / 1000)}")
           ), body}
        else
          {:error, message} -> {:error, message}
          # It has gone, or become something else, meanwhile.
          _changed -> read(place, key)
        end
    end
  end

  defp reading("string", key), do: ["GET", key]
  defp reading("ReJSON-RL", key), do: ["JSON.GET", key]
  defp reading("hash", key), do: ["HGETALL", key]
  defp reading("list", key), do: ["LRANGE", key, "0", "-1"]
  defp reading("set", key), do: ["SMEMBERS", key]
  defp reading("zset", key), do: ["ZRANGE", key, "0", "-1", "WITHSCORES"]
  defp reading("stream", key), do: ["XRANGE", key, "-", "+"]
  defp reading(_other, key), do: ["DUMP", key]

  defp represent(_type, nil), do: nil
  defp represent(_type, {:error, "WRONGTYPE" <> _}), do: nil
  defp represent(_type, {:error, message}), do: {:error, message}
  defp represent("ReJSON-RL", document), do: {"application/json", document}

  defp represent(type, fields) when type in ["hash", "zset"],
    do: {"application/json", fields |> pairs() |> Map.new() |> JSON.encode()}

  defp represent(_type, value) when is_list(value), do: {"application/json", JSON.encode(value)}
  defp represent(_type, bytes), do: {"application/octet-stream", bytes}

  defp pairs([name, value | rest]), do: [{name, value} | pairs(rest)]
  defp pairs([]), do: []

  defp tag(body),
    do:
      ~s("#{:sha256 |> :crypto.hash(body) |> binary_part(0, 12) |> Base.encode16(case: :lower)}")

  defp ttl(nil), do: {:ok, nil}

  defp ttl(seconds) do
    if seconds =~ ~r/\A[1-9]\d{0,11}\z/,
      do: {:ok, seconds},
      else: {:error, "ERR ttl is a number of seconds, at least 1"}
  end

  defp putting(key, bytes, nil, false), do: {:ok, [["SET", key, bytes]]}
  defp putting(key, bytes, seconds, false), do: {:ok, [["SET", key, bytes, "EX", seconds]]}

  # A transaction goes on after an error, so what could be wrong with the document is looked for before the old one's time is changed.
  defp putting(key, document, seconds, true) do
    expiry = if seconds, do: ["EXPIRE", key, seconds], else: ["PERSIST", key]

    case Native.json_error(document) do
      nil -> {:ok, [["JSON.SET", key, "$", document], expiry]}
      message -> {:error, message}
    end
  end

  defp change(_place, _key, _commands, _request, 0),
    do: Answer.error(409, "others change the key all the time")

  defp change(place, key, [first | more] = commands, request, attempts) do
    conditions = Map.take(request.headers, ["if-match", "if-none-match"])

    with :ok <- check(place, key, conditions),
         :ok <- check_type(place, first) do
      replies =
        if conditions == %{} and more == [],
          do: [Session.reply(place, first)],
          else: Runner.together(place, commands)

      case replies do
        nil -> change(place, key, commands, request, attempts - 1)
        {:error, message} -> {:error, message}
        [reply | _] -> Enum.find(replies, done(first, reply), &match?({:error, _message}, &1))
      end
    else
      refusal ->
        # The key may be watched, which the next request must not find.
        Client.close()
        refusal
    end
  end

  defp check(_place, _key, conditions) when conditions == %{}, do: :ok

  defp check(place, key, conditions) do
    with :ok <- Session.reply(place, ["WATCH", key]),
         now when now == nil or is_map(elem(now, 0)) <- read(place, key) do
      if Enum.all?(conditions, fn {name, tags} -> names?(tags, now) == (name == "if-match") end),
        do: :ok,
        else: Answer.error(412, "the key has another value")
    end
  end

  defp check_type(place, ["JSON." <> _, key | _]) do
    case Session.reply(place, ["TYPE", key]) do
      {:error, message} -> {:error, message}
      type when type in ["none", "ReJSON-RL"] -> :ok
      _other -> {:error, "WRONGTYPE Operation against a key holding the wrong kind of value"}
    end
  end

  defp check_type(_place, _command), do: :ok

  # Whether a header's list of tags has that of the value.
  defp names?(tags, now) when tags == nil or now == nil, do: false
  defp names?(tags, {headers, _body}), do: tags == "*" or String.contains?(tags, headers["etag"])

  defp done(["DEL" | _], 0), do: Answer.error(404, "there is no such key")
  defp done(_command, _reply), do: {204, %{}, ""}
end
