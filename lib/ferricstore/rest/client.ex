defmodule FerricStore.REST.Client do
  @moduledoc """
  A client that comes over HTTP: who it is, and the session that its connection has for it.

  The session is kept by the process that asks, as those of the embedded API are. It logs in anew when a request has another token, and
  once a second, so that a password or token that was taken away ends on open connections, too.
  """

  alias FerricStore.Embedded.Session
  alias FerricStore.Error.Table
  alias FerricStore.{Native, Store}
  alias FerricStore.REST.Browser
  alias FerricStore.Server.Address

  @typedoc "What an error is told with."
  @type status :: 400 | 401 | 403 | 422 | 429 | 503

  # For how long a login counts, in milliseconds.
  @login_lasts 1_000

  @guessing "WRONGPASS too many failed logins from this address"

  @doc "The place where commands of this request run, or why there is none."
  @spec place(Store.name(), map()) :: {:ok, Session.place()} | {:error, String.t()}
  def place(store, request), do: place(store, request, &Browser.admit/1)

  @doc "The same with another rule for who is let in while the store has no password."
  @spec place(Store.name(), map(), (map() -> :ok | {:error, String.t()})) ::
          {:ok, Session.place()} | {:error, String.t()}
  def place(store, request, admit) do
    with {handle, _owner, _parts} <- Store.entry_or_nil(store) do
      case {Native.needs_login(handle), token(request)} do
        {true, nil} ->
          {:error, "NOAUTH Authentication required."}

        {true, token} ->
          with :ok <- Browser.admit_credentials(request),
               do: session(store, handle, token, request)

        {false, token} ->
          with :ok <- admit.(request), do: session(store, handle, token, request)
      end
    else
      nil -> {:error, "LOADING the store is not open"}
    end
  end

  @doc "Ends the session of the calling process, if it has one. Its next request gets a new one."
  @spec close() :: :ok
  def close do
    case Process.delete(__MODULE__) do
      {{_, _, _, session}, _token, _until} -> Native.session_close(session)
      nil -> :ok
    end
  end

  @doc "Changes the memory that request bodies take in the calling process, and charges its session."
  @spec charge_bodies(integer()) :: :ok
  def charge_bodies(change) do
    bytes = Process.get({__MODULE__, :body_bytes}, 0) + change
    Process.put({__MODULE__, :body_bytes}, bytes)

    case Process.get(__MODULE__) do
      {{_, _, _, session}, _token, _until} -> Native.charge_bodies(session, bytes)
      nil -> :ok
    end
  end

  @doc "Counts a command or request of the calling process that is refused for lack of memory."
  @spec count_refusal() :: :ok
  def count_refusal do
    case Process.get(__MODULE__) do
      {{_, _, _, session}, _token, _until} -> Native.count_memory_refusal(session)
      nil -> :ok
    end
  end

  @doc "The bytes for all arriving requests and for one value, if the calling process has a session."
  @spec memory_limits() :: {pos_integer(), pos_integer()} | nil
  def memory_limits do
    with {{_, _, handle, _}, _token, _until} <- Process.get(__MODULE__),
         do: Native.memory_limits(handle)
  end

  @doc "The status that goes with an error's text."
  @spec status(String.t()) :: status()
  def status(@guessing), do: 429

  def status(message) do
    case Table.name(message) || message |> String.split(" ", parts: 2) |> hd() do
      :id_reused -> 422
      :too_many_clients -> 429
      :internal -> 500
      code when code in ["NOAUTH", "WRONGPASS"] -> 401
      code when code in ["NOPERM", "DENIED"] -> 403
      _other -> if Table.class(message) == :refused, do: 400, else: 503
    end
  end

  defp session(store, handle, token, request) do
    now = System.monotonic_time(:millisecond)

    case Process.get(__MODULE__) do
      {{_, _, ^handle, _} = place, ^token, until} when now < until ->
        {:ok, place}

      {{_, _, ^handle, _} = place, _token, _until} when token != nil ->
        log_in(place, token, now)

      {{_, _, ^handle, _} = place, nil, _until} ->
        {:ok, place}

      _none_or_of_somebody_else ->
        close()

        with {:ok, session} <- open(handle, request),
             do: log_in({store, 0, handle, session}, token, now)
    end
  end

  defp open(handle, request) do
    Session.watch_socket()

    peer = %{
      peer: Address.to_text(request.peer),
      local: Address.to_text(request.sock),
      transport: :http,
      loopback: Address.loopback?(request.peer)
    }

    with {:refused, reply} <- Native.session(handle, peer),
         do: {:error, reply |> String.trim_leading("-") |> String.trim_trailing()}
  end

  defp log_in(place, token, now) do
    Process.put(__MODULE__, {place, token, now + @login_lasts})

    case authenticate(place, token) do
      :ok ->
        {:ok, place}

      {:error, "ERR AUTH <password> called without any password" <> _ = message} ->
        close()
        {:error, message <> " If the client requires a token, use default:any."}

      {:error, message} ->
        close()
        {:error, message}
    end
  end

  defp authenticate(_place, nil), do: :ok

  defp authenticate(place, token) do
    words = ["AUTH" | String.split(token, ":", parts: 2)]

    # There is no reply yet for an address that has guessed too often: it has been made to wait, and asks again.
    with nil <- Session.reply(place, words),
         {:error, "WRONGPASS" <> _} <- Session.reply(place, words),
         do: {:error, @guessing}
  end

  # As a header, or among the parameters, as Upstash has it for who cannot set headers.
  defp token(%{headers: %{"authorization" => value}}) do
    case String.split(value, " ", parts: 2) do
      [scheme, token] ->
        credentials(String.downcase(scheme, :ascii), String.trim_leading(token, " "))

      # Some clients have to be given one even if there is none.
      [_scheme] ->
        nil
    end
  end

  defp token(%{qs: ""}), do: nil

  defp token(%{qs: query}) do
    if query =~ "_token=", do: query |> URI.decode_query() |> Map.get("_token")
  end

  defp credentials("basic", encoded) do
    case Base.decode64(encoded) do
      {:ok, ":" <> password} -> "default:" <> password
      {:ok, token} -> token
      :error -> ""
    end
  end

  defp credentials(_bearer, token), do: token
end
