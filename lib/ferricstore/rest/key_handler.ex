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

  alias FerricStore.Embedded.{Once, Session}
  alias FerricStore.Native
  alias FerricStore.REST.{Answer, Client, Idempotency, JSON, Request, Runner}

  # So often a change is tried again that somebody else's has crossed.
  @attempts 10

  @merge_patch "application/merge-patch+json"

  @doc "The answer to a request about a key."
  @spec answer(Session.place(), binary(), body :: binary(), map()) :: Answer.t()
  def answer(place, key, body, request) do
    with {:ok, options} <-
           Request.options(request, if(request.method == "PUT", do: ["ttl"], else: [])),
         {:error, "WRONGTYPE" <> _ = message} <-
           handle(request.method, place, key, {body, options}, request),
         do: Answer.error(409, message)
  end

  defp handle(method, place, key, _input, request) when method in ["GET", "HEAD"] do
    case read(place, key) do
      nil ->
        Answer.error(404, "no such key")

      {:error, message} ->
        {:error, message}

      {headers, value} = now ->
        cond do
          not names?(request.headers["if-match"] || "*", now) ->
            Answer.error(412, "the value does not match if-match")

          names?(request.headers["if-none-match"], now) ->
            {304, Map.delete(headers, "content-type"), ""}

          true ->
            type = headers["ferricstore-type"]

            with {:ok, body} <- body(type, value, Request.base64?(request)),
                 do: {200, headers, body}
        end
    end
  end

  defp handle("PUT", place, key, {body, options}, request) do
    with {:ok, seconds} <- ttl(options["ttl"]),
         {:ok, commands} <- putting(key, body, seconds, Request.media_type(request)),
         do: change(place, key, commands, request)
  end

  defp handle("PATCH", place, key, {body, _options}, request) do
    with :ok <- check_patch(Request.media_type(request), JSON.strip_bom(body)),
         {:ok, patch} <- document(body),
         do: change(place, key, [["JSON.MERGE", key, "$", patch]], request)
  end

  defp handle("DELETE", place, key, _input, request),
    do: change(place, key, [["DEL", key]], request)

  defp handle(_method, _place, _key, _input, _request),
    do: Answer.only("GET, HEAD, PUT, PATCH, DELETE")

  # The value, with what is to be said of it.
  defp read(place, key) do
    case Session.reply(place, ["TYPE", key]) do
      {:error, message} ->
        {:error, message}

      "none" ->
        nil

      type ->
        value = Runner.reply(place, reading(type, key))

        with ttl when is_integer(ttl) and ttl >= -1 <- Session.reply(place, ["PTTL", key]),
             kind when is_binary(kind) <- represent(type, value) do
          headers = %{
            "content-type" => kind,
            "ferricstore-type" => type,
            "etag" => tag(type, value)
          }

          {if(ttl < 0,
             do: headers,
             else: Map.put(headers, "ferricstore-ttl", "#{ceil(ttl / 1000)}")
           ), value}
        else
          {:error, message} -> {:error, message}
          # It has gone, or become something else, meanwhile.
          _changed -> read(place, key)
        end
    end
  end

  @readable ~w(string ReJSON-RL hash list set zset stream)

  defp reading("string", key), do: ["GET", key]
  defp reading("ReJSON-RL", key), do: ["JSON.GET", key]
  defp reading("hash", key), do: ["HGETALL", key]
  defp reading("list", key), do: ["LRANGE", key, "0", "-1"]
  defp reading("set", key), do: ["SMEMBERS", key]
  defp reading("zset", key), do: ["ZRANGE", key, "0", "-1", "WITHSCORES"]
  defp reading("stream", key), do: ["XRANGE", key, "-", "+"]
  # Only checks the permission to read the key.
  defp reading(_sketch, key), do: ["GET", key]

  defp represent(_type, nil), do: nil

  defp represent(type, {:error, "WRONGTYPE" <> _}) when type not in @readable,
    do: {:error, "ERR a value of type #{type} can be read only with its own commands"}

  defp represent(_type, {:error, "WRONGTYPE" <> _}), do: nil

  defp represent(_type, {:error, message}), do: {:error, message}
  defp represent("string", _bytes), do: "application/octet-stream"
  defp represent(_type, _value), do: "application/json"

  defp body(type, text, _base64?) when type in ["string", "ReJSON-RL"], do: {:ok, text}
  defp body("hash", fields, base64?), do: object(sort_fields(fields), base64?)
  defp body("zset", members, base64?), do: object(members, base64?)

  defp body(_type, elements, base64?),
    do: with({:ok, exact} <- JSON.exact(elements, base64?), do: {:ok, JSON.encode(exact)})

  defp object(pairs, base64?),
    do: with({:ok, exact} <- JSON.exact(pairs, base64?), do: {:ok, JSON.encode({:object, exact})})

  defp sort_fields(fields), do: fields |> Enum.chunk_every(2) |> Enum.sort() |> Enum.concat()

  # Of the type and the stored bytes, not of the response, in which a list and a set can look the
  # same. Hashes and sets have no order of their own.
  defp tag(type, value) do
    content =
      case type do
        "hash" -> sort_fields(value)
        "set" -> Enum.sort(value)
        _ordered -> value
      end

    digest = :crypto.hash(:sha256, frame([type, content]))
    ~s("#{digest |> binary_part(0, 12) |> Base.encode16(case: :lower)}")
  end

  defp frame(list) when is_list(list), do: [<<?*, length(list)::32>> | Enum.map(list, &frame/1)]
  defp frame(bytes), do: [<<?$, byte_size(bytes)::32>>, bytes]

  defp ttl(nil), do: {:ok, nil}

  defp ttl(seconds) do
    if seconds =~ ~r/\A[1-9]\d{0,11}\z/,
      do: {:ok, seconds},
      else: {:error, "ERR ttl must be a whole number of seconds, at least 1"}
  end

  defp putting(key, body, seconds, type) do
    cond do
      String.contains?(type, "patch+") ->
        Answer.error(415, "ERR PUT replaces the whole value; send a patch with PATCH")

      # A transaction continues after an error, so check the document before the expiry changes.
      String.ends_with?(type, ["/json", "+json"]) ->
        expiry = if seconds, do: ["EXPIRE", key, seconds], else: ["PERSIST", key]
        with {:ok, text} <- document(body), do: {:ok, [["JSON.SET", key, "$", text], expiry]}

      seconds ->
        {:ok, [["SET", key, body, "EX", seconds]]}

      true ->
        {:ok, [["SET", key, body]]}
    end
  end

  defp document(body) do
    text = JSON.strip_bom(body)
    if message = Native.json_error(text), do: {:error, message}, else: {:ok, text}
  end

  # As a merge patch, the operations of a JSON Patch (RFC 6902) would replace the document. They
  # often arrive as plain application/json, so whatever looks like them needs the explicit type.
  defp check_patch(@merge_patch, _body), do: :ok

  defp check_patch(type, body) do
    if String.contains?(type, "patch") or operations?(body) do
      {status, headers, body} =
        Answer.error(
          415,
          "ERR PATCH takes only a merge patch (#{@merge_patch}), not a JSON Patch"
        )

      {status, Map.put(headers, "accept-patch", @merge_patch), body}
    else
      :ok
    end
  end

  defp operations?(body),
    do: body =~ ~r/\A\s*\[\s*\]/ or (body =~ ~r/\A\s*\[/ and body =~ ~r/"op"\s*:/)

  defp change(place, key, [first | _] = commands, request) do
    conditions = Map.take(request.headers, ["if-match", "if-none-match"])

    case Idempotency.of(request) do
      {:ok, nil} ->
        attempt(place, key, {[], commands}, conditions, @attempts)

      {:ok, once} ->
        id =
          Once.digest([commands | for({name, tags} <- Enum.sort(conditions), do: [name, tags])])

        slot = Idempotency.in_slot_of(key)

        {marked, lookup} =
          {{[Once.mark(once, id) ++ slot], commands}, Once.lookup(once, id) ++ slot}

        # The conditions no longer hold once an attempt has succeeded, even a concurrent one.
        with nil <- stored(place, lookup, first) do
          case attempt(place, key, marked, conditions, @attempts) do
            {204, _headers, _body} = done -> done
            {:error, _message} = error -> tap(error, fn _ -> Client.close() end)
            refusal -> tap(stored(place, lookup, first) || refusal, fn _ -> Client.close() end)
          end
        end

      error ->
        error
    end
  end

  defp stored(place, lookup, first) do
    with [:ok | replies] <- Session.reply(place, lookup),
         do: outcome(first, replies)
  end

  defp attempt(_place, _key, _commands, _conditions, 0),
    do: Answer.error(409, "the key keeps being changed by other clients; try again")

  defp attempt(place, key, {mark, [first | more] = commands}, conditions, attempts) do
    with :ok <- check(place, key, conditions),
         :ok <- check_type(place, first) do
      replies =
        if conditions == %{} and mark == [] and more == [],
          do: [Session.reply(place, first)],
          else: Runner.together(place, mark ++ commands)

      case replies do
        nil -> attempt(place, key, {mark, commands}, conditions, attempts - 1)
        {:error, message} -> {:error, message}
        replies -> outcome(first, Enum.drop(replies, length(mark)))
      end
    else
      refusal ->
        # The key may be watched, which the next request must not find. With a mark, the caller
        # closes the session after it has looked the id up.
        if mark == [], do: Client.close()
        refusal
    end
  end

  defp outcome(first, [reply | _] = replies),
    do: Enum.find(replies, done(first, reply), &match?({:error, _message}, &1))

  defp check(_place, _key, conditions) when conditions == %{}, do: :ok

  defp check(place, key, conditions) do
    with :ok <- Session.reply(place, ["WATCH", key]),
         now when now == nil or is_map(elem(now, 0)) <- read(place, key) do
      if Enum.all?(conditions, fn {name, tags} -> names?(tags, now) == (name == "if-match") end),
        do: :ok,
        else: Answer.error(412, "the value does not match if-match or if-none-match")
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

  defp done(["DEL" | _], 0), do: Answer.error(404, "no such key")
  defp done(_command, _reply), do: {204, %{}, ""}
end
