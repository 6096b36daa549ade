defmodule FerricStore.REST.KeysHandler do
  @moduledoc """
  The names of keys, in pages: `GET /v1/keys?match=user:*&count=100&cursor=0` answers `{"keys":[…],"cursor":"…"}`. The last page has the cursor
  `"0"`, and may have no keys, as others may.
  """

  alias FerricStore.Embedded.Session
  alias FerricStore.Native
  alias FerricStore.REST.{Answer, Client}

  @words %{"match" => "MATCH", "count" => "COUNT", "type" => "TYPE"}

  @doc false
  @spec init(map(), atom()) :: {:ok, map(), atom()}
  def init(request, store) do
    answer =
      if :cowboy_req.method(request) in ["GET", "HEAD"],
        do:
          with(
            {:ok, place} <- Client.place(store, request),
            do: page(place, :cowboy_req.parse_qs(request))
          ),
        else: Answer.only("GET, HEAD")

    {:ok, Answer.reply(answer, request), store}
  end

  defp page(place, parameters) do
    parameters =
      for {name, value} when is_binary(value) <- parameters, into: %{}, do: {name, value}

    words = for {name, word} <- @words, value = parameters[name], into: [], do: [word, value]

    with [cursor, keys] <-
           Session.reply(place, ["SCAN", parameters["cursor"] || "0" | Enum.concat(words)]),
         do: {200, %{}, Native.json_reply_dirty(%{"cursor" => cursor, "keys" => keys}, false)}
  end
end
