defmodule FerricStore.Dashboard.API do
  @moduledoc """
  The dashboard's requests. They authenticate as those of `FerricStore.REST` do.

  | Request | Response |
  |---|---|
  | `GET /dashboard/figures` | the metrics and this node's view of its cluster, as JSON |
  | `GET /dashboard/nodes` | every node's own status, as JSON |
  | `GET /dashboard/slots` | the keys, bytes and load of each slot, as JSON |
  | `POST /dashboard/commands` | like `/pipeline`, for a fixed list of read-only commands |
  | `POST /dashboard/console` | like `/pipeline`, for any command |
  | `POST /dashboard/edit` | a conditional change: `[[key, expected], read, write, …]` runs the writes as a transaction if the command `read` replies `expected` |

  All but the first two are for administrators (users who may run `ACL USERS`). The `POST` routes
  obey their ACL and take `?db=N`, and all arguments and strings are in base64. `slots` and the last
  two require the header `X-FerricStore-Dashboard`, which a page of another origin cannot send.
  """

  alias FerricStore.{Cluster, Store}
  alias FerricStore.Cluster.Report
  alias FerricStore.Embedded.Session
  alias FerricStore.REST.{Answer, Browser, Client, JSON, Runner}

  # The largest body, in bytes.
  @most 4 * 1024 * 1024

  @commands ~w(INFO SCAN TYPE PTTL STRLEN GETRANGE LLEN LRANGE HLEN HSCAN SCARD SSCAN ZCARD ZRANGE XLEN XREVRANGE XINFO JSON.GET) ++
              ~w(GET HGET HGETALL HPTTL SISMEMBER SMEMBERS ZSCAN ZSCORE XRANGE) ++
              ~w(BF.INFO CF.INFO CMS.INFO TOPK.LIST TDIGEST.INFO FERRICSTORE.HOTKEYS) ++
              ~w(FT._LIST FT.INFO FT.SEARCH TS.INFO TS.GET TS.RANGE) ++
              ~w(VCARD VINFO VRANGE VGETATTR VEMB VSIM)
  @subcommands [~w(ACL LIST), ~w(ACL WHOAMI), ~w(CLIENT LIST), ~w(MEMORY USAGE), ~w(SLOWLOG GET)]
  @edit_checks ~w(TYPE GET JSON.GET LINDEX HGET ZSCORE)

  @doc false
  @spec init(map(), state) :: {:ok, map(), state}
        when state: {:figures | :nodes | :slots | :commands | :console | :edit, Store.name()}
  def init(request, {question, store} = state) do
    answer =
      with {:ok, place} <- Client.place(store, request, &Browser.admit_own_page/1),
           do: answer(question, place, request)

    {:ok, answer |> name_leader() |> Answer.reply(request), state}
  end

  defp answer(:figures, {store, _database, _handle, _session} = place, _request) do
    with text when is_binary(text) <- Session.reply(place, ["INFO", "cluster"]),
         %{} = figures <- Store.figures(store) || {:error, "LOADING the store is not open"} do
      {200, %{},
       figures
       |> Map.merge(%{cluster: Cluster.status(), node: FerricStore.Application.node_name()})
       |> plain()
       |> JSON.encode()}
    end
  end

  defp answer(:nodes, place, _request) do
    with text when is_binary(text) <- Session.reply(place, ["INFO", "cluster"]) do
      {200, %{}, Report.overview() |> Report.summarize() |> plain() |> JSON.encode()}
    end
  end

  defp answer(route, _place, %{headers: headers})
       when route != :commands and not is_map_key(headers, "x-ferricstore-dashboard"),
       do: {:error, "DENIED this request needs the header X-FerricStore-Dashboard"}

  defp answer(:slots, place, _request) do
    with users when is_list(users) <- Session.reply(place, ["ACL", "USERS"]) do
      case Cluster.slot_stats() do
        {:ok, rows} -> {200, %{}, rows |> plain() |> JSON.encode()}
        {:error, reason} -> {:error, "ERR #{reason}"}
      end
    end
  end

  defp answer(route, place, request) do
    with users when is_list(users) <- Session.reply(place, ["ACL", "USERS"]),
         :ok <- select(place, URI.decode_query(request.qs)["db"]),
         {:ok, body, _request} <- Answer.body(request, @most),
         {:ok, commands} <- JSON.commands(body),
         commands = Enum.map(commands, fn words -> Enum.map(words, &decode/1) end),
         true <-
           Enum.all?(commands, &(:error not in &1)) or
             {:error, "ERR the arguments must be in base64"},
         {:ok, results} <- run(route, place, commands),
         do: {200, %{}, results}
  end

  defp run(:commands, place, commands) do
    if Enum.all?(commands, &read_only?/1),
      do: Runner.pipeline(place, commands, true),
      else: {:error, "NOPERM the dashboard does not run this command"}
  end

  defp run(:console, place, commands), do: Runner.pipeline(place, commands, true)

  defp run(:edit, place, [[key, expected], [name | _] = read | writes])
       when name in @edit_checks and writes != [] do
    with :ok <- Session.reply(place, ["WATCH", key]),
         ^expected <- Session.reply(place, read),
         {:ok, results} <- Runner.transaction(place, writes, true) do
      {:ok, results}
    else
      {:error, message} -> {:error, message}
      _other when name == "TYPE" -> Answer.error(409, "This key already exists.")
      _other -> Answer.error(409, "The key changed after it was loaded. Reload it and try again.")
    end
  end

  defp run(:edit, _place, _commands),
    do: {:error, "ERR an edit is [[key, expected], read, write, …]"}

  defp select(_place, database) when database in [nil, "0"], do: :ok
  defp select(place, database), do: Session.reply(place, ["SELECT", database])

  defp decode(word), do: with({:ok, bytes} <- Base.decode64(word), do: bytes)

  defp read_only?(words),
    do: List.first(words) in @commands or Enum.take(words, 2) in @subcommands

  defp name_leader({:error, "CLUSTERDOWN" <> _} = error) do
    case Cluster.status() do
      %{finalized: false, leader: leader} when leader != nil ->
        {:error, "CLUSTERDOWN This node follows #{leader}: open the dashboard on that node."}

      _forwards_or_no_leader ->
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
