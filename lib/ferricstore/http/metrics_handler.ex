defmodule FerricStore.HTTP.MetricsHandler do
  @moduledoc """
  Answers a Prometheus scrape. While the store is not open there is only `ferricstore_up 0`, and
  while it is stuck only that and `ferricstore_stuck 1`.
  """

  alias FerricStore.Cluster.{Monitor, Report}
  alias FerricStore.HTTP.{Metrics, Reply}
  alias FerricStore.Server.Tls.Expiry
  alias FerricStore.{HotCache, Store, Watchdog}

  # Version of the text format, as its specification wants it announced.
  @content_type "text/plain; version=0.0.4; charset=utf-8"

  # Of the behaviour :cowboy_handler, which not every application has.
  @doc false
  def init(request, %{store: store} = state) do
    {:ok, Reply.get(request, fn -> answer(store) end), state}
  end

  @doc "The answer to a scrape."
  @spec answer(Store.name()) :: Reply.answer()
  def answer(store), do: {200, @content_type, body(store)}

  # A stuck store may not even give its figures.
  defp body(store), do: if(Watchdog.stuck(), do: Metrics.stuck(), else: figures(store))

  defp figures(store) do
    case Store.figures(store) do
      nil ->
        Metrics.absent()

      figures ->
        cache = Metrics.hot_cache(HotCache.figures(store))
        cluster = [Metrics.cluster(Report.local()), Metrics.health(Monitor.group())]
        [Metrics.render(figures), cache, cluster, Metrics.certificates(Expiry.in_use(store))]
    end
  end
end
