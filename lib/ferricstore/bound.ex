defmodule FerricStore.Bound do
  @moduledoc false
  # What the functions of a module with `use FerricStore` add to those that they call.

  require Logger
  alias FerricStore.Embedded.{Argument, Transactions}
  alias FerricStore.{Error, Options, Store, Transaction}

  @doc "The options of the store: its configuration, and those of the child."
  @spec config(module(), atom(), Store.name(), keyword()) :: keyword()
  def config(module, otp_app, store, options) do
    configured = Options.keyword!(Application.get_env(otp_app, module, []))
    options = Keyword.merge(configured, Options.keyword!(options))

    cond do
      Keyword.get(options, :name, store) != store ->
        raise ArgumentError, "#{inspect(module)} takes its :name only from `use FerricStore`"

      options[:data_dir] == nil ->
        raise ArgumentError,
              "#{inspect(module)} has no :data_dir; add " <>
                ~s(`config #{inspect(otp_app)}, #{inspect(module)}, data_dir: "data"`)

      true ->
        Keyword.put(options, :name, store)
    end
  end

  @doc "Names the store in the options of a call, unless they name one of its transactions."
  @spec options(keyword(), Store.name()) :: keyword()
  def options([], store), do: [store: store]

  def options(options, store) do
    case :lists.keyfind(:store, 1, Argument.options!(options)) do
      false -> [{:store, store} | options]
      {:store, ^store} -> options
      {:store, %Transaction{store: ^store}} -> options
      _other -> raise ArgumentError, "store: must be a transaction of #{inspect(store)}"
    end
  end

  @doc """
  Runs a transaction, and warns once for each function that selects the older form. Ecto's functions
  take no argument either, but their reads see their writes.
  """
  @spec transact(function(), keyword()) :: term()
  def transact(fun, options) do
    if is_function(fun, 0) and not Transactions.in_transaction?(Keyword.delete(options, :once)),
      do: warn_of_older_form(Function.info(fun))

    Transactions.transact(fun, options)
  end

  defp warn_of_older_form(info) do
    key = {__MODULE__, info[:module], info[:name]}

    unless :persistent_term.get(key, false) do
      :persistent_term.put(key, true)

      Logger.warning(
        "the function of a transaction takes no argument " <>
          "(#{Exception.format_mfa(info[:module], info[:name], 0)}), so its writes return " <>
          ":queued, its reads do not see them, and {:error, reason} commits. " <>
          "Write fn _tx -> ... end instead"
      )
    end
  end

  @doc "Refuses a list as a key. It would be iodata, and `[101, 102]` the same as `\"ef\"`."
  @spec key(term()) :: term()
  def key(key) when is_list(key) do
    raise ArgumentError,
          "a list is not a key, got: #{inspect(key, charlists: :as_lists)}. " <>
            "For a composite key, use a tuple"
  end

  def key(key), do: key

  @doc "Makes sure that a list is taken for several keys, even if it could be an Erlang string."
  @spec keys(term()) :: term()
  def keys(keys) when is_list(keys),
    do: Enum.map(keys, &if(is_integer(&1), do: Integer.to_string(&1), else: key(&1)))

  def keys(key), do: key

  @doc "Same as `key/1`, for the first element of each pair."
  @spec pairs(Enumerable.t({term(), term()})) :: [{term(), term()}]
  def pairs(pairs), do: Enum.map(pairs, fn {key, value} -> {key(key), value} end)

  @doc "Puts the keys into a result of `FerricStore.Term` as they were before `keys/1`."
  @spec as_given(tuple() | map() | atom(), term()) :: tuple() | map() | atom()
  def as_given(popped, given) when is_tuple(popped) and is_list(given),
    do: put_elem(popped, 0, Enum.find(given, &(keys([&1]) == [elem(popped, 0)])))

  def as_given(%{} = terms, given) do
    for {key, name} <- Enum.zip(given, keys(given)),
        is_map_key(terms, name),
        into: %{},
        do: {key, terms[name]}
  end

  def as_given(other, _given), do: other

  @doc "Turns the store's errors in a reply into exceptions, but none that a caller has returned."
  @spec result(term()) :: term()
  def result({:returned, result}), do: result
  def result({:error, message}) when is_binary(message), do: {:error, Error.exception(message)}

  def result(replies) when is_list(replies),
    do: if(List.keymember?(replies, :error, 0), do: Enum.map(replies, &result/1), else: replies)

  def result(reply), do: reply

  @doc "Same as `result/1`, but raises if the whole call has failed."
  @spec result!(term()) :: term()
  def result!(reply), do: reply |> Error.unwrap() |> result()
end
