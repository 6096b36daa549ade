defmodule FerricStore.Test.NestingModel do
  @moduledoc """
  What a program of `FerricStore.Test.RandomNesting` has to return, and leave in its stores.

  `data` is what each store has committed. `open` has the data as a store's transaction sees it, and
  whether one of its commands has failed. An outcome is `{:ok, value}`, `{:raised, reason}` or
  `{:rollback, level}`.
  """

  def new, do: %{data: %{a: %{}, b: %{}}, open: %{}, levels: [], marks: %{}}

  def run([], state), do: {{:ok, []}, state}

  def run([step | rest], state) do
    with {{:ok, first}, state} <- step(step, state),
         {{:ok, others}, state} <- run(rest, state),
         do: {{:ok, [first | others]}, state}
  end

  defp step(:raise, state), do: {{:raised, :by_the_program}, state}
  defp step({:inside?, store}, state), do: {{:ok, is_map_key(state.open, store)}, state}
  defp step({:get, store, key}, state), do: command(state, store, &{&1[key], &1})
  defp step({:task_reads, store, key}, state), do: {{:ok, state.data[store][key]}, state}

  defp step({:task_writes, store}, state),
    do: {{:ok, :done}, update_in(state.data[store], &elem(increment(&1, "task"), 1))}

  defp step({:list, store}, state) do
    counter? = &(is_binary(&1) and String.starts_with?(&1, "counter"))
    command(state, store, &{&1 |> Map.keys() |> Enum.filter(counter?) |> Enum.sort(), &1})
  end

  defp step({:delete, store, key}, state),
    do: command(state, store, &{if(&1[key], do: 1, else: 0), Map.delete(&1, key)})

  defp step({:incr, store, key, id}, state),
    do: once(state, store, id, &command(&1, store, fn data -> increment(data, key) end))

  defp step({:queue, store, key}, state),
    do: command(state, store, &{:queued, elem(increment(&1, key), 1)})

  defp step({:fail, store}, %{open: open} = state) when is_map_key(open, store),
    do: {{:ok, {:error, :wrong_type}}, put_in(state.open[store].failed?, true)}

  defp step({:fail, _store}, state), do: {{:ok, {:error, :wrong_type}}, state}

  defp step({:rescue, steps}, state),
    do: with({{:raised, reason}, state} <- run(steps, state), do: {{:ok, reason}, state})

  defp step({:catch, steps}, state),
    do: with({{:rollback, _level}, state} <- run(steps, state), do: {{:ok, :caught}, state})

  defp step({:lock, _store, _key, steps}, %{levels: []} = state), do: run(steps, state)
  defp step({:lock, _store, _key, _steps}, state), do: {{:raised, :argument}, state}

  defp step({:rollback, store}, state) do
    named = Enum.filter(state.levels, &(store in [nil, &1.store]))

    case Enum.find(named, &(&1.kind == :transaction)) || List.last(named) do
      nil ->
        {{:raised, :argument}, state}

      target ->
        ended = [target | Enum.take_while(state.levels, &(&1 != target))]
        marks = Map.merge(state.marks, Map.new(ended, &{&1, target}))
        {{:rollback, target}, %{state | marks: marks}}
    end
  end

  defp step({:fetch, store, key, steps}, state) do
    with {{:ok, nil}, state} <- command(state, store, &{&1[key], &1}),
         {{:ok, value}, state} <- run(steps, state),
         do: command(state, store, &{value, Map.put(&1, key, value)})
  end

  defp step({:update, store, key, id, steps}, state) do
    body = fn state ->
      with {{:ok, old}, state} <- command(state, store, &{&1[key], &1}),
           {{:ok, results}, state} <- run(steps, state),
           do: command(state, store, &{[old | results], Map.put(&1, key, (old || 0) + 1)})
    end

    case level(state, store, :update, &once(&1, store, id, body)) do
      {:undone, state} -> {{:ok, {:error, :undone}}, state}
      {:failed, state} -> {{:raised, :wrong_type}, state}
      other -> other
    end
  end

  defp step({:transaction, store, id, _conflict?, steps, ending}, state) do
    body = fn state ->
      case run(steps, state) do
        {{:ok, _results}, state} when ending == :error -> {{:rollback, hd(state.levels)}, state}
        other -> other
      end
    end

    case level(state, store, :transaction, &once(&1, store, id, body)) do
      {{:ok, value}, state} -> {{:ok, {:ok, value}}, state}
      {:undone, state} -> {{:ok, {:error, :undone}}, state}
      {:failed, state} -> {{:ok, {:error, :wrong_type}}, state}
      other -> other
    end
  end

  defp level(state, store, kind, body) do
    level = %{id: make_ref(), store: store, kind: kind}
    earlier = state.open[store]
    begun = earlier || %{data: state.data[store], failed?: false}
    {outcome, state} = body.(%{put_in(state.open[store], begun) | levels: [level | state.levels]})
    mark = state.marks[level]
    outcome = if mark && match?({:ok, _}, outcome), do: {:rollback, mark}, else: outcome
    outcome = if outcome == {:rollback, level}, do: :undone, else: outcome
    {ended, state} = pop_in(%{state | levels: tl(state.levels)}.open[store])

    case {outcome, earlier} do
      {{:ok, _value}, nil} when ended.failed? -> {:failed, state}
      {{:ok, _value}, nil} -> {outcome, update_in(state.data[store], &commit(&1, ended.data))}
      {{:ok, _value}, _outer} -> {outcome, put_in(state.open[store], ended)}
      {_undone, nil} -> {outcome, state}
      {_undone, outer} -> {outcome, put_in(state.open[store], %{ended | data: outer.data})}
    end
  end

  # Only tasks write that key.
  defp commit(stored, data), do: Map.merge(data, Map.take(stored, ["task"]))

  defp once(state, _store, nil, body), do: body.(state)

  defp once(state, store, id, body) do
    case command(state, store, &{Map.fetch(&1, id), &1}) do
      {{:ok, {:ok, first}}, state} ->
        {{:ok, first}, state}

      {{:ok, :error}, state} ->
        with {{:ok, value}, state} <- body.(state),
             do: command(state, store, &{value, Map.put(&1, id, value)})
    end
  end

  defp command(state, store, fun) do
    case state.open[store] do
      %{failed?: true} ->
        {{:raised, :wrong_type}, state}

      open ->
        path = if open, do: [:open, store, :data], else: [:data, store]
        {value, state} = get_and_update_in(state, path, fun)
        {{:ok, value}, state}
    end
  end

  defp increment(data, key) do
    count = Map.get(data, key, 0) + 1
    {count, Map.put(data, key, count)}
  end
end
