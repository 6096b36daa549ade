defmodule FerricStore.DamageTest do
  # The log is captured.
  use ExUnit.Case, async: false
  import ExUnit.CaptureLog
  import FerricStore.Test.Stores
  require Logger
  alias FerricStore.Cluster.Repair
  alias FerricStore.HTTP.{HealthHandler, Metrics}
  alias FerricStore.Store

  @value String.duplicate("a value that can be found in its file, ", 30)

  setup do
    level = Logger.level()
    Logger.configure(level: :notice)
    on_exit(fn -> Logger.configure(level: level) end)
  end

  # A store with a damaged value in a segment that others have followed.
  defp damaged_directory do
    directory = temporary_directory()
    store = start_store(data_dir: directory, segment_size: 65_536)
    :ok = FerricStore.set("broken", @value <> "!", store: store)
    for n <- 1..200, do: :ok = FerricStore.set("k#{n}", @value, store: store)
    stop_supervised!(store)

    # It may have been merged.
    [{file, at}] =
      for path <- Path.wildcard(Path.join(directory, "{segment,merged}-*")),
          {at, _length} <- [:binary.match(File.read!(path), @value <> "!")],
          do: {path, at}

    {:ok, io} = :file.open(file, [:read, :write, :binary, :raw])
    :ok = :file.pwrite(io, at + 100, "XX")
    :ok = :file.close(io)
    {directory, file}
  end

  defp report_when_logged(text) do
    test = self()

    filter = fn event, _ ->
      with {:string, message} <- event.msg,
           true <- IO.chardata_to_string(message) =~ text,
           do: send(test, :logged)

      :ignore
    end

    :ok = :logger.add_primary_filter(__MODULE__, {filter, nil})
    on_exit(fn -> :logger.remove_primary_filter(__MODULE__) end)
  end

  test "a scrub on request names the corrupt file, and passes an intact store" do
    print = &send(self(), {:line, &1})
    assert {:error, "the store is not open" <> _} = Repair.scrub(print, :no_such_store)
    assert Repair.scrub(print, start_store(data_dir: temporary_directory())) == :ok

    {directory, file} = damaged_directory()

    capture_log(fn ->
      store = start_store(data_dir: directory, segment_size: 65_536)
      assert {:error, "corrupt files: 1. " <> _} = Repair.scrub(print, store)
      assert_received {:line, "corrupt data in " <> place}
      assert place =~ file
      metrics = IO.iodata_to_binary(Metrics.render(Store.stats(store)))
      assert metrics =~ "\nferricstore_corrupt_files 1\n"
      stop_supervised!(store)
    end)
  end

  test "a damaged value is told once, in the log, by health and metrics, until it is mended" do
    {directory, file} = damaged_directory()
    line = "damaged data in #{file} at offset "
    report_when_logged("cannot be read")

    log =
      capture_log(fn ->
        store = start_store(data_dir: directory, segment_size: 65_536)

        assert {:error, "ERR the key's record on disk is damaged" <> _} =
                 FerricStore.command(store, ["GET", "broken"])

        assert Store.health(store) == {:running, 1}
        assert Store.status(store) == :running

        assert {200, _type, body} = HealthHandler.answer(:ready, :running, 1)
        port = start_http(store)
        url = ~c"http://127.0.0.1:#{port}/health/ready"
        assert {:ok, {{_, 200, _}, _, served}} = :httpc.request(url)
        assert to_string(served) == body
        assert body =~ ~s("status":"ready","degraded":"damaged keys: 1;)

        metrics = IO.iodata_to_binary(Metrics.render(Store.stats(store)))
        assert metrics =~ "\nferricstore_damaged_keys 1\n"

        assert [%{"db" => 0, "file" => ^file, "key" => "broken"}] =
                 FerricStore.command(store, ["FERRICSTORE.DAMAGED"])

        # It is logged in the background, and only while the key is damaged.
        assert_receive :logged, max_wait()

        assert length(FerricStore.command(store, ["KEYS", "*"])) == 201

        backup = Path.join(temporary_directory(), "copy")

        assert FerricStore.command(store, ["FERRICSTORE.BACKUP", backup]) =~
                 ~r/^OK, but 1 damaged/

        :ok = FerricStore.set("broken", "mended", store: store)
        assert Store.health(store) == {:running, 0}
        stop_supervised!(store)
      end)

    assert length(String.split(log, line)) == 2, log
    assert log =~ ~s(the value of key "broken" in database 0 cannot be read)
    assert log =~ ~r/backup written to .* 1 damaged keys are in it/
  end
end
