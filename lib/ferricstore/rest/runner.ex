defmodule FerricStore.REST.Runner do
  @moduledoc """
  Runs the commands of a request, and writes their replies as JSON: `{"result": …}` or `{"error": "…"}` for each. With `encoded?` texts
  are in base64. Nothing is returned before the log is as durable as the store promises.
  """

  alias FerricStore.Embedded.Session
  alias FerricStore.REST.{Client, JSON}

  @type outcome :: {:ok, iodata()} | {:error, String.t()}

  # Bytes of a pipeline's replies after which no more of its commands are run.
  @most_replied 256 * 1024 * 1024

  # They would change the session for the next request, which behind a proxy may be somebody else's, or have it wait for messages.
  @refused ~w(AUTH HELLO QUIT RESET SELECT MULTI EXEC DISCARD WATCH UNWATCH SUBSCRIBE PSUBSCRIBE SSUBSCRIBE MONITOR SHUTDOWN)
  @refused_of_client ~w(REPLY TRACKING CACHING NO-TOUCH)

  @doc "One command."
  @spec one(Session.place(), [binary()], boolean()) :: outcome()
  def one(place, words, encoded?) do
    with :ok <- admit(words) do
      case Session.reply(place, words) do
        {:error, message} -> {:error, message}
        reply -> {:ok, JSON.result(reply, encoded?)}
      end
    end
  end

  @doc "Several, which wait for the disk together."
  @spec pipeline(Session.place(), [[binary()]], boolean()) :: outcome()
  def pipeline(place, commands, encoded?) do
    {results, {position, _bytes}} =
      Enum.map_reduce(commands, {0, 0}, fn words, {position, bytes} ->
        {reply, wait} = call(place, words, bytes)
        result = JSON.result(reply, encoded?)
        {result, {max(position, wait), bytes + IO.iodata_length(result)}}
      end)

    with :ok <- if(position == 0, do: :ok, else: Session.await_durable(place, position)),
         do: {:ok, array(results)}
  end

  @doc "Several as a transaction."
  @spec transaction(Session.place(), [[binary()]], boolean()) :: outcome()
  def transaction(place, commands, encoded?) do
    with :ok <- commands |> Enum.map(&admit/1) |> Enum.find(:ok, &(&1 != :ok)),
         replies when is_list(replies) <- together(place, commands),
         do: {:ok, replies |> Enum.map(&JSON.result(&1, encoded?)) |> array()}
  end

  @doc "The replies of a transaction, the first refusal of one of its commands, or `nil` if a watched key has changed."
  @spec together(Session.place(), [[binary()]]) :: [term()] | {:error, String.t()} | nil
  def together(place, commands) do
    outcome =
      with :ok <- Session.reply(place, ["MULTI"]),
           nil <-
             commands
             |> Stream.map(&Session.reply(place, &1))
             |> Enum.find(&match?({:error, _}, &1)),
           do: Session.reply(place, ["EXEC"])

    # DISCARD may be refused as well, and the next request must not find a transaction open.
    if match?({:error, _message}, outcome), do: Client.close()
    outcome
  end

  defp call(_place, _words, bytes) when bytes > @most_replied,
    do: {{:error, "ERR not run: the replies before it are too large"}, 0}

  defp call(place, words, _bytes) do
    case admit(words) do
      :ok -> Session.call(place, words)
      error -> {error, 0}
    end
  end

  defp admit([]), do: {:error, "ERR a command has at least one word"}

  defp admit([name | rest]) do
    name = upper(name)

    if name in @refused or
         (name == "CLIENT" and upper(List.first(rest, "")) in @refused_of_client),
       do: {:error, "ERR #{name} is not there over HTTP"},
       else: :ok
  end

  defp upper(word) when byte_size(word) <= 16, do: String.upcase(word, :ascii)
  defp upper(word), do: word

  defp array(items), do: ["[", Enum.intersperse(items, ","), "]"]
end
