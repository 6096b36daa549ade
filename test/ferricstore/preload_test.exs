defmodule FerricStore.PreloadTest do
  @moduledoc "Checks the direct calls of our code. `scripts/check preload` watches a real server."
  use ExUnit.Case, async: true
  alias FerricStore.Preload

  # Prefixes of the modules that call another application only if a feature is configured.
  @features [
    {"FerricStore.Server.Tls.", :certificates},
    {"FerricStore.Server.Tls", :https},
    {"FerricStore.REST.Connection", :https},
    {"FerricStore.REST.KeyHandler", :http_api},
    {"FerricStore.Embedded.Once", :http_api},
    {"FerricStore.Tracing", :tracing}
  ]
  # Calls that only the compiler, an embedding application, `rpc` or `remote` makes.
  @on_demand [
    {FerricStore.Bound.Generator, :elixir_quote},
    {FerricStore.Control.Session, IEx.Server},
    {FerricStore.Embedded.Family, :elixir_quote},
    {FerricStore.Embedded.Locks, :crypto},
    {FerricStore.Native.Library, :compile},
    {FerricStore.Native.Library, :elixir_quote},
    {FerricStore.Sandbox, FerricStore},
    {FerricStore.Telemetry, :telemetry}
  ]

  test "every module that the server's code calls is loaded with its feature" do
    server = Preload.modules(:server)
    # The modules that define the last two load them from binaries.
    loaded = server ++ :erlang.pre_loaded() ++ [:ferricstore_resident, :ferricstore_nif]

    callers =
      Enum.filter(Application.spec(:ferricstore, :modules), &(&1 in server and in_release?(&1)))

    assert FerricStore.Store in callers

    missing =
      for caller <- callers,
          callee <- callees(caller) -- (loaded ++ feature_modules(caller)),
          do: {caller, callee}

    assert missing -- @on_demand == []
  end

  test "a default server loads neither OpenSSL, TLS nor a compiler" do
    large = [:crypto, :public_key, :ssl, :compile, :elixir_parser, :qlc_pt]
    assert large -- Preload.modules(:server) == large
  end

  # A release has no adapters, because it lacks their libraries.
  defp in_release?(module),
    do: not (to_string(module.module_info(:compile)[:source]) =~ ~r"test/support/|/adapters/")

  defp callees(module) do
    {:ok, {^module, imports: imports}} = :beam_lib.chunks(:code.which(module), [:imports])
    for {callee, _function, _arity} <- imports, uniq: true, do: callee
  end

  defp feature_modules(module) do
    Enum.find_value(@features, [], fn {prefix, feature} ->
      String.starts_with?(inspect(module), prefix) and Preload.modules(feature)
    end)
  end
end
