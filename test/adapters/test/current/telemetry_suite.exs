defmodule AdapterCheck.TelemetryTest do
  use ExUnit.Case

  @start [:ferricstore, :command, :start]
  @stop [:ferricstore, :command, :stop]
  @figures [:ferricstore, :store, :figures]

  setup do
    AdapterCheck.forward_events([@start, @stop, @figures])
    %{store: AdapterCheck.start_store(telemetry: true)}
  end

  test "a command is a span with the documented fields", %{store: store} do
    :ok = FerricStore.set("a", "text", store: store, db: 1)
    {:error, message} = FerricStore.incr("a", store: store, db: 1)

    assert_received {@start, %{system_time: _, monotonic_time: _},
                     %{store: ^store, db: 1, command: "SET", telemetry_span_context: span}}

    assert_received {@stop, %{duration: _, monotonic_time: _},
                     %{command: "SET", error: nil, telemetry_span_context: ^span}}

    assert_received {@stop, _, %{command: "INCR", error: ^message}}
    assert_receive {@figures, %{keys: 1}, %{store: ^store}}
  end

  test "transactions and pipelines are spans around their commands", %{store: store} do
    for kind <- [:transaction, :pipeline] do
      event = [:ferricstore, kind, :stop]
      AdapterCheck.forward_events([event])
      apply(FerricStore, kind, [fn -> FerricStore.incr("n", store: store) end, [store: store]])
      assert_received {@stop, _, %{command: "INCR"}}
      assert_received {^event, %{duration: _}, %{store: ^store, error: nil}}
    end
  end

  test "a store without the option emits nothing" do
    :ok = FerricStore.set("telemetry", "text")
    refute_received {@start, _, _}
  end

  test "a handler that raises does not fail the command", %{store: store} do
    :telemetry.attach(__MODULE__, @stop, fn _, _, _, _ -> raise "handler" end, nil)
    assert FerricStore.incr("n", store: store) == 1
    assert FerricStore.incr("n", store: store) == 2
  end
end
