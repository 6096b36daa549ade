defmodule FerricStore.Cluster.Repair do
  @moduledoc """
  Scrubs this server's store on request. It works on a single server, too.

  A node that finds corruption replaces its store by itself, with a snapshot from a healthy leader.
  """

  alias FerricStore.{Native, Store}

  @poll_ms 100
  @polls_per_line 50
  @mebibyte 1024 * 1024
  @closed "the store was closed during the scrub; run it again"

  @doc """
  Reads all files of the store from disk and verifies them, and waits for the result.

  `print` is called with lines of progress. Returns an error if a file is corrupt or could not be
  read. The scrub continues if the caller exits.
  """
  @spec scrub((String.t() -> any()), Store.name()) :: :ok | {:error, String.t()}
  def scrub(print, store \\ FerricStore) do
    with {:ok, run} <- start(print, store), do: await(run)
  end

  @doc false
  @spec start((String.t() -> any()), Store.name()) :: {:ok, map()} | {:error, String.t()}
  def start(print, store) do
    with {handle, _owner, _parts} <- Store.entry_or_nil(store),
         %{rewritten: rewritten} = Native.scrub_status(handle),
         {generation, ticket} <- Native.scrub(handle) do
      run = %{store: store, handle: handle, print: print, rewritten: rewritten}
      {:ok, Map.merge(run, %{generation: generation, ticket: ticket})}
    else
      nil -> {:error, "the store is not open; try again when the server is ready"}
    end
  end

  @doc false
  @spec await(map(), pos_integer()) :: :ok | {:error, String.t()}
  def await(%{handle: handle} = run, polls \\ 1) do
    Process.sleep(@poll_ms)
    status = Native.scrub_status(handle)

    cond do
      # A leader reopens its store when it steps down, which corruption makes it do.
      status.generation != run.generation ->
        conclude(run, %{status | corruption: status.earlier_corruption, error: @closed})

      status.finished >= run.ticket ->
        conclude(run, status)

      not match?({^handle, _owner, _parts}, Store.entry_or_nil(run.store)) ->
        conclude(run, %{status | error: @closed})

      true ->
        if rem(polls, @polls_per_line) == 0,
          do: run.print.("verified #{mebibytes(status.done)} of #{mebibytes(status.total)} MiB")

        await(run, polls + 1)
    end
  end

  defp conclude(run, status) do
    Enum.each(status.corruption, run.print)

    if status.rewritten > run.rewritten,
      do: run.print.("rewrote corrupt metadata, without loss; the server's log names the files")

    case status do
      %{corruption: [_ | _] = files} ->
        {:error, "corrupt files: #{length(files)}. #{advice()}"}

      %{error: nil} ->
        run.print.("verified #{mebibytes(status.total)} MiB; the store is intact")
        :ok

      %{error: error} ->
        {:error, error}
    end
  end

  defp advice do
    "A cluster node is repaired automatically from a healthy one. " <>
      "On a single server, FERRICSTORE.DAMAGED lists the affected keys"
  end

  defp mebibytes(bytes), do: div(bytes + @mebibyte - 1, @mebibyte)
end
