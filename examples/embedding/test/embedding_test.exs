defmodule EmbeddingTest do
  use ExUnit.Case, async: false
  import FerricStore.Test.Stores
  alias Embedding.{Jobs, Logins, Store, Views}

  setup do
    data_dir = temporary_directory()
    restart(data_dir)
    on_exit(fn -> Application.stop(:embedding) end)
    %{data_dir: data_dir}
  end

  test "a login lasts until it is ended" do
    {:ok, token} = Logins.create("ada")
    assert Logins.user(token) == {:ok, "ada"}
    assert Logins.delete(token)
    refute Logins.delete(token)
    assert Logins.user(token) == {:error, :logged_out}
  end

  test "a login has an end, which using it puts off" do
    {:ok, token} = Logins.create("ada")
    Store.expire("login:" <> token, 600)
    assert Logins.user(token) == {:ok, "ada"}
    assert Store.ttl("login:" <> token) > 1_700
  end

  test "all logins can be ended, and nothing else is" do
    for n <- 1..250, do: {:ok, _token} = Logins.create("user #{n}")
    Views.count("/home")
    assert Logins.delete_all() == 250
    assert Store.dbsize() == 1
  end

  test "no view is lost, however many processes count" do
    1..10
    |> Task.async_stream(fn _n -> for _k <- 1..20, do: Views.count("/home") end,
      timeout: max_wait()
    )
    |> Stream.run()

    assert Views.of(["/home", "/never"]) == %{"/home" => 200, "/never" => 0}
  end

  test "what was stored is there after a restart", %{data_dir: data_dir} do
    {:ok, token} = Logins.create("ada")
    Views.count("/home")
    restart(data_dir)
    assert Logins.user(token) == {:ok, "ada"}
    assert Views.count("/home") == 2
  end

  test "a job is there with the change that asks for it, or neither is" do
    assert_raise RuntimeError, fn ->
      Store.transaction(fn tx ->
        Store.set("order:7", "paid", store: tx)
        Jobs.add({:send_receipt, 7})
        raise "the payment was refused"
      end)
    end

    assert Store.dbsize() == 0

    {:ok, _id} =
      Store.transaction(fn tx ->
        Store.set("order:7", "paid", store: tx)
        Jobs.add({:send_receipt, 7})
      end)

    test = self()
    start_supervised!({Jobs, run: &send(test, &1)})
    assert_receive {:send_receipt, 7}
  end

  test "a job that fails is tried again, and put aside in the end", %{data_dir: data_dir} do
    test = self()

    run = fn job ->
      send(test, job)
      if job == :hopeless, do: raise("no")
    end

    for job <- [:first, :hopeless, :last], do: Jobs.add(job)
    # Nobody has worked on them yet.
    restart(data_dir)
    for id <- 1..3, do: start_supervised!({Jobs, run: run, retry_after: 50}, id: id)
    for _ <- 1..5, do: assert_receive(:hopeless)
    assert_receive :first
    assert_receive :last
    wait_until(fn -> Jobs.failed() == [:hopeless] and Store.xlen("jobs") == 0 end)
  end

  test "a job that fails on several workers at once is put aside once" do
    test = self()
    run = fn _job -> send(test, {:working, self()}) && receive(do: (:fail -> raise("no"))) end
    Jobs.add(:slow)
    workers = for id <- 1..5, do: start_supervised!({Jobs, run: run, retry_after: 0}, id: id)
    for worker <- workers, do: assert_receive({:working, ^worker})
    for worker <- workers, do: send(worker, :fail)
    for worker <- workers, do: :sys.get_state(worker, max_wait())
    assert Jobs.failed() == [:slow]
  end

  test "nothing listens, and what only servers need is not there" do
    refute Code.ensure_loaded?(:ranch)
    {:ok, _server} = start_supervised({FerricStore.Server, store: Store, port: 0})

    assert {:error, {{:shutdown, "the library cowboy is missing: add {:cowboy" <> _rest}, _child}} =
             start_supervised({FerricStore.HTTP, store: Store, port: 0})
  end

  defp restart(data_dir) do
    Application.stop(:embedding)
    Application.put_env(:embedding, Store, data_dir: data_dir)
    {:ok, _started} = Application.ensure_all_started(:embedding)
  end
end
