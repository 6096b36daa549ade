defmodule FerricStore.Test.RandomNesting do
  @moduledoc """
  Nests transactions, updates, `fetch`, `once:`, locks and tasks on two stores at random, and compares
  each program's result and the data with `FerricStore.Test.NestingModel`. Returns the first
  difference, or else how many programs ended in which way.
  """

  alias FerricStore.{Error, Term}
  alias FerricStore.Test.NestingModel

  @counters ~w(counter1 counter2)
  @depth 4

  def compare(first, seed, count) do
    :rand.seed(:exsss, seed)
    second = :"nesting_#{System.unique_integer([:positive])}"
    {:ok, supervisor} = FerricStore.start_link(name: second, data_dir: :memory)
    stores = %{a: first, b: second}
    for {_label, store} <- stores, do: 1 = FerricStore.rpush("list", 1, store: store)
    # The store's own draws must not change the programs.
    programs = for number <- 1..count, do: program(number)

    try do
      {endings, _model} = Enum.map_reduce(programs, NestingModel.new(), &check(&1, &2, stores))
      Enum.frequencies(endings)
    catch
      {:difference, _program, _seen, _expected} = difference -> difference
    after
      Supervisor.stop(supervisor)
    end
  end

  defp check({steps, timeout} = program, model, stores) do
    {expected, next} = NestingModel.run(steps, model)
    seen = outcome(fn -> Enum.map(steps, &step(&1, Map.put(stores, :timeout, timeout))) end)

    {ending, next} =
      cond do
        seen == expected -> {elem(seen, 0), next}
        timeout != :infinity and seen in timeouts() -> {:timeout, model}
        true -> throw({:difference, program, seen, expected})
      end

    keys = for {_label, data} <- next.data, {key, _value} <- data, is_binary(key), do: key
    keys = Enum.uniq(keys ++ for({_label, store} <- stores, key <- keys(store), do: key))
    wanted = for {label, data} <- next.data, do: {label, Enum.map(keys, &data[&1])}
    stored = for {label, store} <- stores, do: {label, Enum.map(values(keys, store), &decode/1)}
    if stored != wanted, do: throw({:difference, program, {seen, keys, stored}, wanted})
    {ending, next}
  end

  # Each means that the program has had no effect.
  defp timeouts, do: [{:raised, :timeout}, {:ok, [{:error, :timeout}]}]

  defp keys(store), do: FerricStore.keys!("*", store: store) -- ~w(list conflict)
  defp values([], _store), do: []
  defp values(keys, store), do: FerricStore.mget!(keys, store: store)

  defp decode(nil), do: nil
  defp decode(<<131, _rest::binary>> = bytes), do: Term.decode(bytes)
  defp decode(digits), do: String.to_integer(digits)

  defp program(number) do
    context = %{depth: 1, round: div(number, 10), stores: [:a, :b], modes: %{}}

    case Enum.random([:once, :once, :failing, :timed]) do
      :timed ->
        context = Map.merge(context, %{flavor: :timed, stores: [:a]})
        steps = steps(%{context | depth: 2, modes: %{a: :previewed}})
        {[{:transaction, :a, id(:transaction, context), false, steps, :ok}], Enum.random(0..12)}

      flavor ->
        {steps(Map.put(context, :flavor, flavor)), :infinity}
    end
  end

  defp steps(context), do: for(_step <- 1..Enum.random(1..3), do: draw(context))

  # The function of an update sees results only in a transaction of its own.
  defp draw(context) do
    store = Enum.random(context.stores)

    case {context.modes[store], Enum.random(1..4)} do
      {:updating, 1} ->
        {:queue, store, Enum.random(@counters)}

      {:updating, 2} when context.flavor != :timed ->
        {:rollback, store}

      {:updating, _other} ->
        step = draw(put_in(context.modes[store], :previewed), store)
        {:transaction, store, nil, false, [step], :ok}

      _none_or_previewed ->
        draw(context, store)
    end
  end

  defp draw(%{depth: depth, flavor: flavor} = context, store) do
    key = Enum.random(@counters)
    inner = fn -> steps(%{context | depth: depth + 1}) end
    inside = &steps(%{context | depth: depth + 1, modes: Map.put_new(context.modes, store, &1)})
    nesting = if depth < @depth, do: ~w(transaction transaction transaction update update fetch)a
    control = if depth < @depth and flavor != :timed, do: ~w(rescue rescue lock special)a
    others = if flavor != :timed, do: ~w(task_reads task_writes rollback raise special)a

    case Enum.random(
           ~w(incr incr get list delete inside?)a ++
             Enum.concat([nesting || [], control || [], others || []])
         ) do
      :transaction ->
        conflict? = flavor == :once and Enum.random(1..4) == 1
        ending = Enum.random([:ok, :ok, :error])
        {:transaction, store, id(:transaction, context), conflict?, inside.(:previewed), ending}

      :update ->
        {:update, store, "updated#{depth}", id(:update, context), inside.(:updating)}

      :fetch ->
        {:fetch, store, "fetched#{depth}:#{context.round}", inner.()}

      :lock ->
        {:lock, store, "lock#{depth}", inner.()}

      :rescue ->
        {:rescue, inner.()}

      :incr ->
        {:incr, store, key, id(key, context)}

      :rollback ->
        {:rollback, Enum.random([nil | context.stores])}

      :raise ->
        :raise

      :special when flavor == :failing ->
        {:fail, store}

      :special ->
        {:catch, [{:incr, store, key, nil}, {:rollback, Enum.random(context.stores)}]}

      kind when kind in [:get, :delete, :task_reads] ->
        {kind, store, key}

      kind ->
        {kind, store}
    end
  end

  defp id(_kind, %{flavor: :failing}), do: nil
  defp id(kind, context), do: Enum.random([nil, nil, {kind, context.depth, context.round}])

  defp outcome(fun) do
    {:ok, fun.()}
  rescue
    error in Error -> {:raised, error.reason}
    ArgumentError -> {:raised, :argument}
    RuntimeError -> {:raised, :by_the_program}
  end

  defp run(steps, stores), do: Enum.map(steps, &step(&1, Map.put(stores, :timeout, :infinity)))
  defp elsewhere(fun), do: fun |> Task.async() |> Task.await(:infinity)

  defp at(stores, label, id \\ nil),
    do: [store: stores[label]] ++ if(id, do: [once: [id: id]], else: [])

  defp step(:raise, _stores), do: raise("by the program")
  defp step({:inside?, store}, stores), do: FerricStore.in_transaction?(at(stores, store))
  defp step({:get, store, key}, stores), do: decode(FerricStore.get!(key, at(stores, store)))
  defp step({:delete, store, key}, stores), do: FerricStore.del!(key, at(stores, store))
  defp step({:incr, store, key, id}, stores), do: FerricStore.incr!(key, at(stores, store, id))
  defp step({:queue, store, key}, stores), do: FerricStore.incr!(key, at(stores, store))
  defp step({:fail, store}, stores), do: reason(FerricStore.incr("list", at(stores, store)))
  defp step({:rollback, nil}, _stores), do: FerricStore.rollback(:undone)
  defp step({:rollback, store}, stores), do: FerricStore.rollback(:undone, at(stores, store))
  defp step({:rescue, steps}, stores), do: elem(outcome(fn -> run(steps, stores) end), 1)

  defp step({:list, store}, stores),
    do: Enum.sort(FerricStore.keys!("counter*", at(stores, store)))

  defp step({:catch, steps}, stores) do
    run(steps, stores)
  catch
    :throw, _rollback -> :caught
  end

  defp step({:task_reads, store, key}, stores) do
    read = &decode(FerricStore.get!(key, store: &1))
    {:ok, value} = elsewhere(fn -> FerricStore.transaction(read, at(stores, store)) end)
    value
  end

  defp step({:task_writes, store}, stores) do
    elsewhere(fn -> Term.update("task", 1, &(&1 + 1), at(stores, store)) end)
    :done
  end

  defp step({:lock, store, key, steps}, stores) do
    {:ok, results} = FerricStore.lock!(key, fn -> run(steps, stores) end, at(stores, store))
    results
  end

  defp step({:fetch, store, key, steps}, stores),
    do: FerricStore.fetch!(key, nil, fn -> run(steps, stores) end, at(stores, store))

  defp step({:update, store, key, id, steps}, stores) do
    update = fn old -> {[old | run(steps, stores)], (old || 0) + 1} end
    Term.get_and_update(key, update, at(stores, store, id))
  end

  defp step({:transaction, store, id, conflict?, steps, ending}, stores) do
    conflicts = :counters.new(1, [])
    conflict? = conflict? and not FerricStore.in_transaction?(at(stores, store))

    body = fn tx ->
      if conflict? and :counters.get(conflicts, 1) == 0 do
        :counters.add(conflicts, 1, 1)
        FerricStore.incr!("counter1", store: tx)
        FerricStore.get!("conflict", store: tx)
        elsewhere(fn -> FerricStore.incr!("conflict", at(stores, store)) end)
        FerricStore.get!("conflict", store: tx)
      end

      results = run(steps, stores)
      if ending == :error, do: {:error, :undone}, else: results
    end

    reason(FerricStore.transaction(body, [timeout: stores.timeout] ++ at(stores, store, id)))
  end

  defp reason({:error, text}) when is_binary(text), do: {:error, Error.exception(text).reason}
  defp reason(result), do: result
end
