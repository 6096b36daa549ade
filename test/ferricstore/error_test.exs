defmodule FerricStore.ErrorTest do
  # Not async, because it replaces the table that all processes share.
  use ExUnit.Case

  alias FerricStore.Error
  alias FerricStore.Error.Table
  alias FerricStore.Native
  alias FerricStore.REST.Client

  @moduletag :tmp_dir

  # Whether the outcome is unknown, and the HTTP status.
  @meanings %{
    leader_changed: {true, 503},
    partly_applied: {true, 503},
    log_failed: {true, 503},
    deposed: {true, 503},
    stopped_in_doubt: {true, 503},
    sync_timeout: {true, 503},
    leader_timeout: {true, 503},
    command_timeout: {false, 503},
    conflict: {false, 503},
    turn_overrun: {false, 503},
    slow_listing: {false, 503},
    stopped: {false, 503},
    disconnected: {false, 503},
    too_many_clients: {false, 429},
    script_holds_memory: {false, 503},
    scripting_off: {false, 400},
    id_reused: {false, 422},
    listen_failed: {false, 400},
    bootstrap_off: {false, 400},
    internal: {true, 500}
  }

  defp meanings do
    {rows, _codes} = Native.own_errors()

    Map.new(rows, fn {name, _class, _text} ->
      {:error, message} = error = Table.error(name)
      assert Table.name(error) == name
      {name, {Error.unknown_outcome?(error), Client.status(message)}}
    end)
  end

  defp reword_all do
    {rows, codes} = Native.own_errors()
    rows = for {name, class, _text} <- rows, do: {name, class, "ERR reworded: #{name}"}
    :persistent_term.put(Table, {rows, codes})
    on_exit(fn -> :persistent_term.erase(Table) end)
  end

  test "each of our own errors keeps its meaning when it is reworded" do
    assert meanings() == @meanings
    {:error, earlier} = Table.error(:leader_changed)
    reword_all()
    assert meanings() == @meanings
    refute Error.unknown_outcome?(earlier)
  end

  test "an error that Elixir makes follows the table", %{tmp_dir: dir} do
    start_supervised!({FerricStore, name: __MODULE__, data_dir: dir})
    :ok = FerricStore.command(~w(CLIENT PAUSE 600000 WRITE), store: __MODULE__)
    reword_all()

    assert FerricStore.set("key", "value", store: __MODULE__, timeout: 1) ==
             {:error, "ERR reworded: command_timeout"}
  end

  test "no source file but the table has the beginning of one of the texts" do
    {rows, _codes} = Native.own_errors()
    beginning = &(&1 |> String.split() |> Enum.take(5) |> Enum.join(" "))
    phrases = for {name, _class, text} <- rows, name != :internal, do: beginning.(text)
    literals = for phrase <- phrases, opening <- [~S("), ~S("-)], do: opening <> phrase

    copies =
      for file <- Enum.flat_map(["lib/**/*.ex", "native/*/src/**/*.rs"], &Path.wildcard/1),
          not (file =~ ~r"tests?[/.]|testing|base/errors\.rs"),
          [code | _tests] = file |> File.read!() |> String.split("#[cfg(test)]\nmod tests {"),
          line <- String.split(code, "\n"),
          # Documentation may quote an error.
          String.contains?(line, literals) and not String.contains?(line, ["`", "iex>"]),
          do: {file, line}

    # The cluster's crate defines the table's `:listen_failed` and `:bootstrap_off`.
    assert [{"native/cluster/src/lib.rs", _}, {"native/cluster/src/lib.rs", _}] = copies
  end

  test "Redis's codes give other errors their class" do
    assert Table.class("CLUSTERDOWN This node cannot reach a leader") == :unavailable
    assert Table.class("WRONGTYPE Operation against a key") == :refused
    {:error, partly} = Table.error(:partly_applied)
    assert Table.class("OOM command not allowed" <> partly) == :unknown_outcome
  end
end
