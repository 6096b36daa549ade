defmodule AdapterCheck.PlugTest do
  use ExUnit.Case, async: true
  import Plug.Conn

  defmodule Endpoint do
    use Plug.Builder

    plug(Plug.Session, store: FerricStore.PlugSession, key: "_shop", ttl: 3_600, signing_salt: "x")

    plug(:fetch_session)
  end

  setup do: FerricStore.Sandbox.checkout()

  test "a session is kept between requests, and only if it is written" do
    assert request(nil, & &1) == {%{}, nil}
    assert FerricStore.dbsize() == 0
    {_session, id} = request(nil, &put_session(&1, :user, {:id, 7}))
    assert request(id, & &1) == {%{"user" => {:id, 7}}, nil}
    assert FerricStore.ttl("session:" <> id) in 1..3_600
  end

  test "renewing, dropping and deleting the key each end the old ID" do
    for finish <- [
          &request(&1, fn conn -> configure_session(conn, renew: true) end),
          &request(&1, fn conn -> configure_session(conn, drop: true) end),
          &FerricStore.del("session:" <> &1)
        ] do
      {_session, id} = request(nil, &put_session(&1, :user, 7))
      assert {%{"user" => 7}, nil} = request(id, & &1)
      finish.(id)
      assert request(id, & &1) == {%{}, nil}
    end
  end

  test "an unknown or undecodable session gets a new ID" do
    FerricStore.set("session:old", AdapterCheck.undecodable())

    for id <- ["old", "unknown"] do
      {session, new} = request(id, &put_session(&1, :user, 7))
      assert session == %{"user" => 7}
      assert is_binary(new) and new != id
    end
  end

  test "a session survives a restart of a store without scripting" do
    store = AdapterCheck.start_store(scripting: false)

    options =
      Plug.Session.init(store: FerricStore.PlugSession, key: "_shop", target: [store: store])

    plug = &(&1 |> Plug.Session.call(options) |> fetch_session())
    {_session, id} = request(nil, &put_session(&1, :user, 7), plug)
    AdapterCheck.restart_store(store)
    assert request(id, & &1, plug) == {%{"user" => 7}, nil}
  end

  # Returns the session, and the ID if the response sets the cookie.
  defp request(id, action, plug \\ &Endpoint.call(&1, [])) do
    conn = Plug.Test.conn(:get, "/")
    conn = if id, do: Plug.Test.put_req_cookie(conn, "_shop", id), else: conn
    conn = conn |> plug.() |> action.() |> send_resp(200, "")
    {get_session(conn), conn.resp_cookies["_shop"][:value]}
  end
end
