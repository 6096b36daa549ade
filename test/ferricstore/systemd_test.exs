defmodule FerricStore.SystemdTest do
  use ExUnit.Case, async: true
  import FerricStore.Test.Stores, only: [max_wait: 0]
  alias FerricStore.Systemd

  test "the start timeout is extended until the server is ready" do
    name = "ferricstore-test-#{System.pid()}-notify"
    {:ok, manager} = :gen_udp.open(0, [:binary, ifaddr: {:local, <<0>> <> name}, active: false])
    start_supervised!({Systemd, socket: "@" <> name, status: fn -> "Waiting" end})
    next = fn -> with {:ok, {_, _, text}} <- :gen_udp.recv(manager, 0, max_wait()), do: text end
    extension = "EXTEND_TIMEOUT_USEC=90000000\nSTATUS=Waiting"

    assert next.() == extension
    send(Systemd, :extend)
    assert next.() == extension

    Systemd.ready()
    assert "READY=1\n" <> _status = Enum.find(Stream.repeatedly(next), &(&1 != extension))
    send(Systemd, :extend)
    :sys.get_state(Systemd)
    assert :gen_udp.recv(manager, 0, 0) == {:error, :timeout}
  end

  test "a stuck server asks to be restarted" do
    name = "ferricstore-test-#{System.pid()}-stuck"
    {:ok, manager} = :gen_udp.open(0, [:binary, ifaddr: {:local, <<0>> <> name}, active: false])
    options = [socket: "@" <> name, status: fn -> "Waiting" end, stuck: fn -> "stuck: why" end]
    start_supervised!({Systemd, options})
    send(Systemd, :check)
    next = fn -> with {:ok, {_, _, text}} <- :gen_udp.recv(manager, 0, max_wait()), do: text end

    assert Enum.find(Stream.repeatedly(next), &(not match?("EXTEND" <> _, &1))) ==
             "WATCHDOG=trigger\nSTATUS=Stuck"
  end
end
