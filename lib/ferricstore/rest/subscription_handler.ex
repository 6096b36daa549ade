defmodule FerricStore.REST.SubscriptionHandler do
  @moduledoc """
  What is published to a channel, as server-sent events: `data: message,news,hello`. They go on until the client leaves.
  """

  alias FerricStore.Embedded.Session
  alias FerricStore.{Native, Store}
  alias FerricStore.REST.{Answer, Client}

  @doc false
  @spec init(map(), {atom(), String.t()}) :: {:cowboy_loop | :ok, map(), Native.session() | nil}
  def init(request, {store, command}) do
    with {:ok, place} <- Client.place(store, request),
         [_subscribe, channel, count] <-
           Session.reply(place, [command, :cowboy_req.binding(:channel, request)]) do
      {_store, _database, _handle, session} = place
      Process.monitor(Store.owner(store))
      # Nothing more is expected from the client.
      :cowboy_req.cast({:set_options, %{idle_timeout: :infinity}}, request)
      headers = %{"content-type" => "text/event-stream", "cache-control" => "no-store"}
      request = :cowboy_req.stream_reply(200, headers, request)
      event(request, [String.downcase(command), channel, Integer.to_string(count)])
      {:cowboy_loop, request, session}
    else
      {:error, message} -> {:ok, Answer.reply({:error, message}, request), nil}
    end
  end

  @doc false
  @spec info(term(), map(), Native.session()) :: {:ok | :stop, map(), Native.session()}
  def info(:ferric_mail, request, session) do
    pass_on(request, session)
    {:ok, request, session}
  end

  def info({:DOWN, _monitor, :process, _store, _reason}, request, session),
    do: {:stop, request, session}

  def info(_other, request, session), do: {:ok, request, session}

  defp pass_on(request, session) do
    case Native.messages(session) do
      [] ->
        :ok

      messages ->
        Enum.each(messages, &event(request, &1))
        pass_on(request, session)
    end
  end

  # A line break would end the event: the rest of a text is another line of it.
  defp event(request, parts) do
    lines = parts |> Enum.join(",") |> String.split(~r/\r\n|\r|\n/)
    :cowboy_req.stream_body([Enum.map(lines, &["data: ", &1, "\n"]), "\n"], :nofin, request)
  end
end
