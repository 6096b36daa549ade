defmodule FerricStore.Server.TlsExpiryTest do
  # Not async: it reads the whole log.
  use ExUnit.Case, async: false
  import ExUnit.CaptureLog
  import FerricStore.Test.Stores
  alias FerricStore.Server.Tls.Expiry
  alias FerricStore.Test.Certificates

  @day 86_400
  @issued {2001, 1, 1}

  defp server_dates(store),
    do: for(%{kind: :server, at: at} <- Expiry.in_use(store), do: date(at))

  defp date(time), do: time |> DateTime.from_unix!() |> DateTime.to_date()

  test "the log has one line a day from 30 days before the expiry" do
    level = Logger.level()
    Logger.configure(level: :warning)
    on_exit(fn -> Logger.configure(level: level) end)

    log_at = fn now ->
      capture_log(fn ->
        Expiry.report(__MODULE__, [%{kind: :server, file: "a.pem", at: 100 * @day}], now)
        Expiry.in_use(__MODULE__)
      end)
    end

    refute log_at.(70 * @day) =~ "a.pem"
    assert log_at.(70 * @day + 1) =~ "a.pem expires on 1970-04-11"
    refute log_at.(71 * @day) =~ "a.pem"
    assert log_at.(71 * @day + 1) =~ "a.pem expires on"
    assert log_at.(100 * @day + 1) =~ "[error] a TLS certificate in a.pem has expired"
  end

  for module <- [FerricStore.Server, FerricStore.REST] do
    test "the date of #{inspect(module)} follows a renewal, and ends with the port" do
      directory = temporary_directory()
      {tls, _client} = Certificates.write(directory, server_validity: {@issued, {2020, 2, 3}})
      store = start_store(data_dir: :memory)
      start_supervised!({unquote(module), store: store, port: nil, tls: tls}, id: :port)
      wait_until(fn -> server_dates(store) == [~D[2020-02-03]] end)
      Certificates.write(directory, server_validity: {@issued, {2070, 4, 5}})
      wait_until(fn -> server_dates(store) == [~D[2070-04-05]] end)
      stop_supervised!(:port)
      wait_until(fn -> Expiry.in_use(store) == [] end)
    end
  end

  test "a chain ends with its first certificate, and an authority with its latest renewal" do
    [old, renewed, other] =
      for {name, year} <- [{~c"one", 2020}, {~c"one", 2040}, {~c"other", 2045}] do
        options = [key: {:namedCurve, :secp256r1}, validity: {@issued, {year, 1, 1}}]
        :public_key.pkix_test_root_cert(name, options).cert
      end

    read = %{chain: [other, old], authorities: [old, renewed, other]}
    expiries = Expiry.of(read, %{cert_file: "server.pem", ca_file: "ca.pem"})

    assert Enum.map(expiries, &{&1.file, date(&1.at).year}) == [
             {"server.pem", 2020},
             {"ca.pem", 2040}
           ]
  end
end
