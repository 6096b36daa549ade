defmodule FerricStore.Adapters.LibraryTest do
  use ExUnit.Case, async: true
  alias FerricStore.Adapters.Library

  test "an installed library's version is compared" do
    assert Library.matches?(:elixir, "~> 1.14")
    refute Library.matches?(:elixir, "~> 0.9")
  end

  test "an unsupported version gets an adapter that names both versions" do
    adapter = Module.concat(__MODULE__, Refused)
    Library.refuse(adapter, :elixir, "~> 0.9", behaviour: Nebulex.Adapter)

    message =
      "#{inspect(adapter)} needs elixir ~> 0.9, but this application has #{System.version()}"

    assert_raise ArgumentError, message, fn -> adapter.init([]) end

    assert_raise ArgumentError, message, fn ->
      Code.compile_string(
        "defmodule #{inspect(adapter)}.User, do: @before_compile #{inspect(adapter)}"
      )
    end
  end
end
