defmodule FerricStore.Dashboard.API do
  @moduledoc """
  What the dashboard asks. Logins are those of `FerricStore.REST`.

  | Request | Answer |
  |---|---|
  | `GET /dashboard/figures` | what `/metrics` has, as JSON, and the nodes |
  | `POST /dashboard/commands?db=0` | as `/pipeline`, with all words and texts in base64. Only for administrators, who are those that may run `ACL USERS`, and only commands that change nothing |
  """

  alias FerricStore.{Cluster, Store}
  alias FerricStore.Embedded.Session
  alias FerricStore.REST.{Answer, Client, JSON, Runner}
  alias FerricStore.Server.Address

  # The largest body, in bytes.
  @most 4 * 1024 * 1024

  @commands ~w(INFO SCAN TYPE PTTL STRLEN GETRANGE LLEN LRANGE HLEN HSCAN SCARD SSCAN ZCARD ZRANGE XLEN XREVRANGE XINFO JSON.GET) ++
              ~w(BF.INFO CF.INFO CMS.INFO TOPK.LIST TDIGEST.INFO FERRICSTORE.HOTKEYS)
  @subcommands [~w(ACL LIST), ~w(ACL WHOAMI), ~w(CLIENT LIST), ~w(MEMORY USAGE), ~w(SLOWLOG GET)]

  @doc false
  @spec init(map(), state) :: {:ok, map(), state} when state: {:figures | :commands, Store.name()}
  def init(request, {question, store} = state) do
    answer =
      with {:ok, place} <- Client.place(store, request, &admit_own_machine/1),
           do: answer(question, place, request)

    {:ok, answer |> name_leader() |> Answer.reply(request), state}
  end

  # Whatever protected mode says. A page of somebody else's can have its own name point to 127.0.0.1, so the name counts as well.
  defp admit_own_machine(request) do
    if Address.loopback?(request.peer) and request.host in ["localhost", "127.0.0.1", "[::1]"],
      do: :ok,
      else:
        {:error,
         "DENIED Until the server has a password, the dashboard is only at localhost. Set FERRICSTORE_PASSWORD."}
  end

  defp answer(:figures, {store, _database, _handle, _session} = place, _request) do
    with text when is_binary(text) <- Session.reply(place, ["INFO", "cluster"]),
         %{} = figures <- Store.figures(store) || {:error, "LOADING the store is not open"} do
      {200, %{},
       figures
       |> Map.merge(%{cluster: Cluster.status(), node: node()})
       |> plain()
       |> JSON.encode()}
    end
  end

  defp answer(:commands, place, request) do
    with users when is_list(users) <- Session.reply(place, ["ACL", "USERS"]),
         :ok <- select(place, URI.decode_query(request.qs)["db"]),
         {:ok, body, _request} <- Answer.body(request, @most),
         {:ok, commands} <- JSON.commands(body),
         commands = Enum.map(commands, fn words -> Enum.map(words, &decode/1) end),
         true <-
           Enum.all?(commands, &allowed?/1) or
             {:error, "NOPERM the dashboard does not run this command"},
         {:ok, results} <- Runner.pipeline(place, commands, true),
         do: {200, %{}, results}
  end

  defp select(_place, database) when database in [nil, "0"], do: :ok
  defp select(place, database), do: Session.reply(place, ["SELECT", database])

  defp decode(word), do: with({:ok, bytes} <- Base.decode64(word), do: bytes)

  defp allowed?(words),
    do:
      :error not in words and
        (List.first(words) in @commands or Enum.take(words, 2) in @subcommands)

  defp name_leader({:error, "CLUSTERDOWN" <> _} = error) do
    case Cluster.status() do
      %{leader: leader} when leader != nil ->
        {:error, "CLUSTERDOWN This node follows #{leader}: open the dashboard there."}

      _nobody ->
        error
    end
  end

  defp name_leader(answer), do: answer

  # Made of what JSON has.
  defp plain(%{} = map), do: Map.new(map, fn {key, value} -> {to_string(key), plain(value)} end)
  defp plain(list) when is_list(list), do: Enum.map(list, &plain/1)
  defp plain(tuple) when is_tuple(tuple), do: tuple |> Tuple.to_list() |> plain()
  defp plain(atom) when is_atom(atom) and atom != nil, do: to_string(atom)
  defp plain(other), do: other
end
