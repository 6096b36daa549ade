defmodule AdapterCheck.RefusalTest do
  use ExUnit.Case

  test "a Nebulex 1 cache with our adapter does not compile" do
    assert_raise ArgumentError, ~r/needs nebulex ~> 2.4 or ~> 3.0, but .* has 1\./, fn ->
      defmodule Cache do
        use Nebulex.Cache, otp_app: :adapter_check, adapter: FerricStore.NebulexAdapter
      end
    end
  end

  # Hammer 6 and Phoenix.PubSub 1 start a configured backend through these functions.
  test "the Hammer backend does not start" do
    assert_raise ArgumentError, ~r/needs hammer ~> 7.0, but .* has 6\./, fn ->
      FerricStore.HammerBackend.start_link([])
    end
  end

  test "the PubSub adapter does not start" do
    assert_raise ArgumentError, ~r/needs phoenix_pubsub ~> 2.0, but .* has 1\./, fn ->
      FerricStore.PhoenixPubSub.start_link(Shop.PubSub, [])
    end
  end
end
