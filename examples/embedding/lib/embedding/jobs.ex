defmodule Embedding.Jobs do
  @moduledoc """
  Jobs that are done at least once, whatever happens in between.

  They are entries of a stream, which workers read as a group: each job is given to one of them. One that fails, or whose worker
  dies, stays with the group and is given to somebody again after a while. What has failed too often is put aside.

  A job can be added in one transaction with the change that asks for it, so neither is there without the other:

      Store.transaction(fn tx ->
        Store.set("order:7", "paid", store: tx)
        Embedding.Jobs.add({:send_receipt, 7})
      end)
  """

  use GenServer
  alias Embedding.Store

  @stream "jobs"
  @group "workers"
  @failed "jobs:failed"

  # Milliseconds until a job that is not done is given to somebody again, and for how long a worker waits for new ones at a time.
  @retry_after 60_000
  @wait 500
  @attempts 5

  @doc "Adds a job, any term, and returns its ID."
  @spec add(term()) :: String.t()
  def add(job), do: Store.xadd!(@stream, %{"job" => :erlang.term_to_binary(job)})

  @doc "Starts a worker, which runs `run` with each job. Options: `:run`, and `:retry_after` in milliseconds."
  @spec start_link(keyword()) :: GenServer.on_start()
  def start_link(options), do: GenServer.start_link(__MODULE__, Map.new(options))

  @doc "The jobs that were put aside."
  @spec failed() :: [term()]
  def failed,
    do: for(bytes <- Store.lrange!(@failed, 0, -1), do: :erlang.binary_to_term(bytes))

  @impl GenServer
  def init(options) do
    case Store.xgroup_create(@stream, @group, 0, mkstream: true) do
      :ok -> :ok
      {:error, %FerricStore.Error{reason: :exists}} -> :ok
    end

    name = "worker-#{System.unique_integer([:positive])}"
    {:ok, Map.merge(%{name: name, retry_after: @retry_after}, options), {:continue, :next}}
  end

  @impl GenServer
  def handle_continue(:next, worker) do
    with {id, fields} <- waiting(worker) || new(worker), do: work(worker, id, Map.new(fields))
    # Others may have something to say to this process.
    send(self(), :next)
    {:noreply, worker}
  end

  @impl GenServer
  def handle_info(:next, worker), do: {:noreply, worker, {:continue, :next}}

  # A job that nobody has finished in time.
  defp waiting(worker) do
    {_next, entries, _deleted} =
      Store.xautoclaim!(@stream, @group, worker.name, worker.retry_after, "0-0", count: 1)

    List.first(entries)
  end

  defp new(worker) do
    case Store.xreadgroup!(@group, worker.name, %{@stream => ">"}, count: 1, block: @wait) do
      %{@stream => [job]} -> job
      _none -> nil
    end
  end

  defp work(worker, id, %{"job" => bytes}) do
    worker.run.(:erlang.binary_to_term(bytes))
    done(id)
  rescue
    _error -> put_aside_if_hopeless(id, bytes)
  end

  defp done(id) do
    Store.pipeline(fn ->
      Store.xack!(@stream, @group, id)
      Store.xdel!(@stream, id)
    end)
  end

  # A slow worker's job is given to another one too, which may have finished it or put it aside.
  defp put_aside_if_hopeless(id, bytes) do
    {:ok, _result} =
      Store.transaction(fn tx ->
        with [{_id, _worker, _idle, attempts}] when attempts >= @attempts <-
               Store.xpending_range!(@stream, @group, id, id, 1, store: tx) do
          Store.rpush!(@failed, bytes, store: tx)
          Store.xack!(@stream, @group, id, store: tx)
          Store.xdel!(@stream, id, store: tx)
        end
      end)
  end
end
