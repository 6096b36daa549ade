defmodule FerricStore.PlatformTest do
  use ExUnit.Case, async: true
  alias FerricStore.Platform
  alias FerricStore.Server.ListeningSocket

  test "the kernel accepts the keepalive options of a listening socket" do
    {:ok, socket} = ListeningSocket.open({{127, 0, 0, 1}, 0}, :auto)
    assert [_, _, _] = options = Platform.keepalive_options(300, 100, 3)

    for {:raw, {level, option, value}} <- options do
      assert :inet.getopts(socket, [{:raw, level, option, 4}]) ==
               {:ok, [{:raw, level, option, value}]}
    end
  end

  test "other systems do not get Linux's option numbers" do
    linux = Platform.keepalive_options(1, 1, 1, {:unix, :linux})
    assert linux -- Platform.keepalive_options(1, 1, 1, {:unix, :darwin}) == linux
    assert Platform.keepalive_options(1, 1, 1, {:unix, :openbsd}) == []
  end

  test "the owner is the same without /proc" do
    assert Platform.owner() =~ ~r/\A\d+:\d+\z/
    assert Platform.owner({:unix, :darwin}) == Platform.owner()
  end
end
