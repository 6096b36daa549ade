defmodule Tickets do
  @moduledoc "Sells numbered seats. Any node can sell, and no seat is sold twice."

  @doc """
  Sells the next seat of an event. If the leader fails meanwhile, the sale may or may not have been
  made. `once:` makes it safe to ask again: an order gets one seat, however often it is sent.
  """
  @spec sell(String.t(), String.t()) :: {:ok, pos_integer()} | {:error, term()}
  def sell(event, order) do
    sale = fn tx ->
      seat = FerricStore.hlen!("seats:#{event}", store: tx) + 1
      FerricStore.hset("seats:#{event}", %{seat => order}, store: tx)
      FerricStore.publish("sales", order, store: tx)
      seat
    end

    result = FerricStore.transaction(sale, once: "order:#{order}")
    if FerricStore.Error.unknown_outcome?(result), do: sell(event, order), else: result
  end

  @doc "Returns the order of each seat."
  @spec seats(String.t()) :: %{pos_integer() => String.t()}
  def seats(event) do
    for {seat, order} <- FerricStore.hgetall!("seats:#{event}"),
        into: %{},
        do: {String.to_integer(seat), order}
  end

  @doc "Sets the price of an event's seats."
  @spec set_price(String.t(), pos_integer()) :: :ok
  def set_price(event, cents), do: FerricStore.put!("price:#{event}", %{cents: cents})

  @doc "Returns the price from this node's ETS cache, which never has an old one."
  @spec price(String.t()) :: pos_integer()
  def price(event) do
    {:ok, %{cents: cents}} = FerricStore.fetch("price:#{event}", cache: true)
    cents
  end

  @doc "Returns an event's seating plan. It is costly, so one process in the cluster draws it."
  @spec plan(String.t()) :: String.t()
  def plan(event) do
    FerricStore.fetch!("plan:#{event}", 3600, fn ->
      "plan #{FerricStore.incr!("plans-drawn:#{event}")} of #{event}"
    end)
  end

  @doc "Runs `report` while no other process in the cluster does."
  @spec close_books(String.t(), (() -> result)) :: {:ok, result} | {:error, term()}
        when result: term()
  def close_books(event, report), do: FerricStore.lock("books:#{event}", report)
end
