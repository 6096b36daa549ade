defmodule FerricStore.REST.MemoryTest do
  use ExUnit.Case, async: true
  import FerricStore.Test.{HTTP, Stores}
  alias FerricStore.Embedded.Session
  alias FerricStore.Native
  alias FerricStore.REST.{BodyBudget, Client, JSON, Results}

  @mib 1024 * 1024

  # Requests may take 32 to 36 MiB.
  setup do
    store = start_store(max_memory: 16 * @mib)
    name = Module.concat(store, REST)
    start_supervised!({FerricStore.REST, store: store, name: name, port: 0})
    {_id, budget, _type, _modules} = List.keyfind(Supervisor.which_children(name), BodyBudget, 0)
    address = {{127, 0, 0, 1}, 1}
    request = %{headers: %{}, qs: "", peer: address, sock: address}
    {:ok, place} = Client.place(store, request, fn _request -> :ok end)
    %{port: FerricStore.REST.port(name), budget: budget, place: place, store: store}
  end

  defp charged(place, part) do
    stats = place |> Session.reply(["MEMORY", "STATS"]) |> Enum.chunk_every(2)
    Enum.find_value(stats, fn [name, bytes] -> name == part && bytes end)
  end

  test "bodies are charged, and wait for a small memory budget", context do
    head = "PUT /set/k HTTP/1.1\r\nhost: localhost\r\ncontent-length: #{4 * @mib}\r\n\r\n"
    half = :binary.copy("x", 2 * @mib)
    [first, second] = for _ <- 1..2, do: connect(context.port)
    :ok = :gen_tcp.send(first, [head, half])
    wait_until(fn -> charged(context.place, "budget.clients") > 3 * @mib end)
    :ok = :gen_tcp.send(second, head)
    wait_until(fn -> :queue.len(:sys.get_state(context.budget).queue) == 1 end)

    for {socket, rest} <- [{first, half}, {second, [half, half]}] do
      :ok = :gen_tcp.send(socket, rest)
      assert {_, ~S({"result":"OK"}), _} = read(socket)
    end

    wait_until(fn -> charged(context.place, "budget.clients") < @mib end)
  end

  test "the replies of all pipelines share the limit", %{port: port, place: place} do
    :ok = Session.reply(place, ["SET", "k", :binary.copy("x", 100_000)])
    pipeline = JSON.encode(List.duplicate(["GET", "k"], 50))

    for {others, stops?} <- [{30 * @mib, true}, {0, false}] do
      Native.charge_collected(elem(place, 3), others)
      assert {200, body, _} = request(port, :post, "/pipeline", pipeline)
      assert String.contains?(body, "OOM not run") == stops?
    end
  end

  test "only commands that are not run count as refused", %{place: place} = context do
    refusals = fn -> FerricStore.Store.stats(context.store).memory_refusals end
    value = :binary.copy("x", 100_000)
    :ok = Session.reply(place, ["SET", "k", value])
    Results.all(place, List.duplicate(value, 300), false)
    assert refusals.() == 0

    Native.charge_collected(elem(place, 3), 30 * @mib)
    pipeline = JSON.encode(List.duplicate(["GET", "k"], 50))
    assert {200, body, _} = request(context.port, :post, "/pipeline", pipeline)
    not_run = length(:binary.matches(body, "OOM not run"))
    assert not_run > 0 and refusals.() == not_run
  end

  test "results of any size keep their order, and count as their JSON", %{place: place} do
    replies = Enum.to_list(1..9000) ++ [:binary.copy(<<0>>, 300_000), {:error, "ERR x"}, nil]

    for encoded? <- [false, true] do
      expected = Enum.map_join(replies, ",", &IO.iodata_to_binary(JSON.result(&1, encoded?)))
      results = Enum.reduce(replies, Results.new(place, encoded?), &Results.add(&2, &1))
      assert charged(place, "budget.replies") >= byte_size(expected)
      assert IO.iodata_to_binary(Results.finish(results)) == "[#{expected}]"
      assert charged(place, "budget.replies") == 0
    end
  end

  test "a command with more arguments than fit is refused", %{port: port} do
    body = ~S(["EXISTS") <> :binary.copy(",1", 600_000) <> "]"
    assert {503, error, _} = request(port, :post, "/", body)
    assert error =~ "OOM the request needs more"
  end
end
