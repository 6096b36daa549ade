defmodule FerricStore.Embedded do
  @moduledoc """
  Executes commands in the calling process, without a socket.

  This is the shared implementation of the functions in `FerricStore`.
  `FerricStore.Embedded.Scope` routes a command to the enclosing transaction, pipeline or sandbox,
  and `FerricStore.Embedded.Session` handles commands that have to wait.
  """

  alias FerricStore.Embedded.{Argument, Attempt, Deadline, Once, Raw, Scope}
  alias FerricStore.{Store, Transaction}

  @typedoc """
  The options that every function accepts: the name of a store or a transaction, the zero-based number
  of one of its databases, and how many milliseconds the call may wait. Those that run one command
  also accept `:once`, an id under which the call can be retried. `command/2`, the change feed,
  exports and migrations accept `:group`, the ID of one group of a sharded cluster.
  """
  @type target :: [
          store: Store.name() | Transaction.t(),
          db: non_neg_integer(),
          timeout: timeout() | FerricStore.Interval.t(),
          once: Once.option() | nil,
          group: non_neg_integer() | nil
        ]

  @typedoc "A failed command, with its Redis error message."
  @type error :: {:error, message :: String.t()}

  @doc """
  Executes one command, a list of its name and arguments, and returns its reply as a term.

  A write returns once it has reached the store's configured durability.
  """
  @spec command([Argument.t()], target()) :: term() | error()
  def command(arguments, target) do
    {group, target} = Keyword.pop(target, :group)

    case {Once.pop(target), group} do
      {{nil, target}, nil} -> at(target, &Raw.run(&1, binaries(arguments)))
      {{nil, target}, group} -> at(target, &Raw.run_on(&1, group, binaries(arguments)))
      {{once, target}, nil} -> at(target, &Once.run(&1, once, binaries(arguments)))
      _both -> raise ArgumentError, ":once cannot be combined with :group"
    end
  end

  @doc "Same as `command/2`, for a command that is known to be a data command."
  @spec execute([Argument.t()], target()) :: term() | error()
  def execute(arguments, target) do
    case :lists.keytake(:once, 1, target) do
      false -> execute_plain(arguments, target)
      {:value, {:once, none}, target} when none in [nil, false] -> execute(arguments, target)
      {:value, _once, _others} -> command(arguments, target)
    end
  end

  defp execute_plain(arguments, target) do
    case resolve(target) do
      {store, db, :infinity} ->
        case Store.lookup(store) do
          :unavailable -> Store.unavailable(store)
          entry -> Scope.run(store, entry, db, binaries(arguments))
        end

      _with_timeout ->
        at(target, &Scope.run(&1, binaries(arguments)))
    end
  end

  @doc "Calls `fun` with the database that the options select, under their timeout."
  @spec at(target(), (Scope.site() -> result)) :: result | error() when result: term()
  def at(target, fun) do
    {store, db, timeout} = resolve(target)
    Deadline.within(timeout, fn -> Scope.at(store, db, fun) end)
  end

  @doc """
  Same as `execute/2`, with a list of items appended to the arguments. If the list is empty, returns
  `nothing` without running the command.
  """
  @spec execute_each([Argument.t()], [Argument.t()], nothing, target()) ::
          term() | nothing | error()
        when nothing: term()
  def execute_each(_words, [], nothing, _target), do: nothing
  def execute_each(words, things, _nothing, target), do: execute(words ++ things, target)

  @doc "Converts a reply of 1 or 0 to a boolean, and returns any other reply unchanged."
  @spec truth(term()) :: term()
  def truth(1), do: true
  def truth(0), do: false
  def truth(reply), do: reply

  @doc "Returns the store name and database number that the options select."
  @spec place(target()) :: {Store.name(), non_neg_integer()}
  def place(target) do
    {store, db, _timeout} = resolve(target)
    {store, db}
  end

  @doc """
  Returns the store name, database number and timeout that the options select. The store and
  database default to those of the enclosing transaction or pipeline.
  """
  @spec resolve(target()) :: {Store.name(), non_neg_integer(), timeout()}
  def resolve([]), do: Scope.defaults()
  def resolve(store: store) when is_atom(store), do: put_elem(Scope.defaults(), 0, store)
  def resolve(db: db), do: put_elem(Scope.defaults(), 1, db)
  def resolve(store: store, db: db) when is_atom(store), do: {store, db, :infinity}
  def resolve(db: db, store: store) when is_atom(store), do: {store, db, :infinity}

  def resolve(target) do
    target = name_store(target, target[:store])
    {store, db, timeout} = Scope.defaults()
    defaults = [store: store, db: db, timeout: timeout]

    target =
      case Keyword.validate(target, defaults) do
        {:ok, target} -> target
        # It raises, without showing the values.
        {:error, _unknown} -> FerricStore.Options.known!(target, defaults)
      end

    {target[:store], target[:db], Deadline.validate!(target[:timeout], :timeout)}
  end

  defp name_store(target, %Transaction{store: store, db: db} = transaction) do
    Attempt.check_open!(transaction)

    if Keyword.get(target, :db, db) != db,
      do: raise(ArgumentError, "this transaction can use only database #{db}")

    Keyword.merge(target, store: store, db: db)
  end

  defp name_store(target, _name), do: target

  @doc "Converts the arguments of a command to binaries."
  @spec binaries([Argument.t()]) :: [binary()]
  def binaries([argument | rest]) when is_binary(argument), do: [argument | binaries(rest)]
  def binaries([argument | rest]), do: [Argument.to_binary(argument) | binaries(rest)]
  def binaries([]), do: []
end
