defmodule FerricStore.REST.Upload do
  @moduledoc """
  Collects the body of one request in the process of its connection, within the limits on its size,
  on its duration and on the bodies of all requests (`FerricStore.REST.BodyBudget`).

  Every step returns commands for Cowboy, the complete body, or the response that refuses it.
  """

  alias FerricStore.REST.{Answer, BodyBudget, Client}

  @max_bytes 32 * 1024 * 1024
  # A body up to this size needs no reservation.
  @small_bytes 64 * 1024

  # A body is in memory together with its decoded arguments.
  @copies 2

  # How long a request waits for its reservation.
  @queue_timeout_ms 20_000
  # A client must not hold a reservation for ever: it has this long, plus the time at this rate.
  @grace_ms 30_000
  @min_bytes_per_ms 128

  defstruct [:stream, :budget, :ticket, :timer, :reserved, prompt: [], body: "", charged: 0]

  @type t :: %__MODULE__{}
  @type step :: {{:more, commands :: list()} | {:done, binary()} | {:refused, Answer.t()}, t()}

  @doc "The largest body, in bytes."
  @spec max_bytes() :: pos_integer()
  def max_bytes, do: @max_bytes

  @doc "Starts to read the body of a request."
  @spec start(term(), map(), GenServer.server()) :: step()
  def start(stream, request, budget) do
    prompt = if is_map_key(request.headers, "expect"), do: [{:inform, 100, %{}}], else: []
    upload = %__MODULE__{stream: stream, budget: budget}

    case request.body_length do
      length when is_integer(length) and length > @max_bytes ->
        {too_large(), upload}

      length when is_integer(length) and length > @small_bytes ->
        reserve(%{upload | prompt: prompt}, length)

      # Enough to see a body of unknown length outgrow the small size.
      _small_or_unknown ->
        {{:more, prompt ++ [{:flow, 2 * @small_bytes}]}, upload}
    end
  end

  @doc "Whether the body has a reservation that no longer waits."
  @spec granted?(t()) :: boolean()
  def granted?(upload), do: match?({:read_timeout, _timer}, upload.timer)

  @doc "Takes the next part of the body."
  @spec data(t(), :fin | :nofin, binary()) :: step()
  def data(upload, fin, data) do
    upload = charge(upload, byte_size(upload.body) + byte_size(data))
    body = if upload.body == "", do: data, else: upload.body <> data

    cond do
      byte_size(body) > @max_bytes -> {too_large(), %{upload | body: ""}}
      fin == :fin -> {{:done, body}, stop_timer(%{upload | body: ""})}
      byte_size(body) <= @small_bytes or upload.ticket -> {{:more, []}, %{upload | body: body}}
      true -> reserve(%{upload | body: body}, @max_bytes)
    end
  end

  @doc "Handles the event of a message `{FerricStore.REST.Upload, event}` to the stream."
  @spec event(t(), :granted | :queue_timeout | :read_timeout) :: step()
  def event(%{timer: nil} = upload, _event), do: {{:more, []}, upload}
  def event(upload, :granted), do: upload |> stop_timer() |> read()

  def event(upload, :queue_timeout),
    do: {{:refused, Answer.error(429, "ERR too many large requests are in progress")}, upload}

  def event(upload, :read_timeout),
    do: {{:refused, Answer.error(408, "ERR the request body arrives too slowly")}, upload}

  @doc "Releases the memory of a request that has ended."
  @spec finish(t()) :: :ok
  def finish(%{ticket: nil}), do: :ok

  def finish(upload) do
    Client.charge_bodies(-upload.charged)
    BodyBudget.release(upload.budget, upload.ticket)
    stop_timer(upload)
    flush(upload, :granted)
  end

  defp reserve(upload, bytes) do
    granted = message(upload, :granted)
    {status, ticket} = BodyBudget.reserve(upload.budget, weight(bytes), granted)
    upload = %{upload | ticket: ticket, reserved: bytes}

    case status do
      :granted -> read(upload)
      :queued -> {{:more, []}, start_timer(upload, :queue_timeout, @queue_timeout_ms)}
    end
  end

  # With a small memory budget, a body takes more of the reservations. One alone always fits, and
  # leaves room for short ones.
  defp weight(bytes) do
    total = 2 * @max_bytes

    case Client.memory_limits() do
      {share, _value} when share < @copies * total ->
        min(div(@copies * bytes * total, share), div(3 * total, 4))

      _ample ->
        bytes
    end
  end

  # Charged as it arrives, so that a length that is merely announced evicts nothing.
  defp charge(%{ticket: nil} = upload, _size), do: upload

  defp charge(upload, size) do
    Client.charge_bodies(@copies * size - upload.charged)
    %{upload | charged: @copies * size}
  end

  defp read(upload) do
    timeout = @grace_ms + div(upload.reserved, @min_bytes_per_ms)
    commands = upload.prompt ++ [{:flow, 2 * upload.reserved}]
    {{:more, commands}, start_timer(upload, :read_timeout, timeout)}
  end

  defp too_large,
    do: {:refused, Answer.error(413, "ERR the request body is larger than #{@max_bytes} bytes")}

  defp start_timer(upload, event, milliseconds),
    do: %{
      upload
      | timer: {event, Process.send_after(self(), message(upload, event), milliseconds)}
    }

  defp stop_timer(%{timer: nil} = upload), do: upload

  defp stop_timer(%{timer: {event, timer}} = upload) do
    Process.cancel_timer(timer)
    flush(upload, event)
    %{upload | timer: nil}
  end

  # Cowboy logs a warning for a message to a stream that has ended.
  defp flush(upload, event) do
    message = message(upload, event)

    receive do
      ^message -> :ok
    after
      0 -> :ok
    end
  end

  defp message(upload, event), do: {{self(), upload.stream}, {__MODULE__, event}}
end
