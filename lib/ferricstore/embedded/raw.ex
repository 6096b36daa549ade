defmodule FerricStore.Embedded.Raw do
  @moduledoc """
  Runs the commands that an application spells out itself, as in `FerricStore.command/1`.

  Some of them, such as `MULTI` and `WATCH`, leave state in their session. They get a second
  session, which only raw commands use, so that this state never affects another function.
  """

  alias FerricStore.Embedded.{Group, Sandbox, Scope, Session}

  @type error :: {:error, String.t()}

  # These choose a connection's database, user or protocol, which callers choose per call or never.
  @of_connections ~w(AUTH HELLO QUIT RESET SELECT)
  @of_subscribers ~w(SUBSCRIBE PSUBSCRIBE SSUBSCRIBE MONITOR)

  @of_transactions ~w(MULTI EXEC DISCARD WATCH UNWATCH)
  @client_settings ~w(SETNAME SETINFO NO-EVICT NO-TOUCH TRACKING CACHING)

  # In the process dictionary: the session in which the enclosing pipeline has opened a MULTI.
  @opened :ferric_multi

  @doc "Runs one command."
  @spec run(Scope.site(), [binary(), ...]) :: term() | error()
  def run(site, arguments) do
    case classify(arguments) do
      {:error, _message} = refusal -> refusal
      :stateless -> Scope.run(site, arguments, kind(site))
      {:stateful, name} -> run_stateful(site, name, arguments)
    end
  end

  @doc "Runs the commands of a pipeline."
  @spec run_all(Scope.site(), [[binary()]]) :: [term()]
  def run_all(site, commands) do
    {stateless, rest} = Enum.split_while(commands, &(classify(&1) == :stateless))
    replies = Scope.run_all(site, stateless, fn -> kind(site) end)

    case rest do
      [] -> replies
      [other | rest] -> replies ++ [run(site, other) | run_all(site, rest)]
    end
  end

  @doc "Runs one command on one group of a sharded cluster."
  @spec run_on(Scope.site(), non_neg_integer(), [binary(), ...]) :: term() | error()
  def run_on(site, group, arguments) do
    case classify(arguments) do
      {:error, _message} = refusal -> refusal
      :stateless -> Group.run(site, group, arguments)
      {:stateful, name} -> {:error, "ERR #{name} cannot be combined with the group: option"}
    end
  end

  @doc "The kind of session for raw commands: the second one, once it exists."
  @spec kind(Scope.site()) :: Session.kind()
  def kind(site),
    do: if(Session.cached?(site.handle, site.database, :raw), do: :raw, else: :shared)

  @doc "Prepares commands to be run between `MULTI` and `EXEC`, or names one that cannot be."
  @spec atomic(Scope.site(), [[binary(), ...]]) :: {:ok, [[binary()]]} | error()
  def atomic(site, commands) do
    refusal =
      Enum.find_value(commands, fn command ->
        case classify(command) do
          :stateless -> nil
          {:stateful, name} -> {:error, "ERR #{name} is not allowed in an atomic pipeline"}
          refusal -> refusal
        end
      end)

    refusal || {:ok, Enum.map(commands, &Sandbox.confine(site, &1))}
  end

  @doc "Runs the body of a pipeline, and discards a `MULTI` that it has left open."
  @spec enclose((() -> result)) :: result when result: term()
  def enclose(fun) do
    result = fun.()

    if discard(),
      do: raise(ArgumentError, "the pipeline has MULTI without EXEC; its commands were discarded")

    result
  after
    discard()
  end

  defp discard do
    place = Process.delete(@opened)
    place != nil and Session.cached?(place) and match?({:ok, _}, Session.call(place, ["DISCARD"]))
  end

  defp run_stateful(site, name, arguments) do
    if name != "WATCH", do: Scope.refuse_in_transaction!(name)
    reply = Scope.run(site, arguments, :raw)

    if name == "MULTI" and reply == :ok and Scope.pipeline?(),
      do: Process.put(@opened, Session.cached(site.store, site.handle, site.database, :raw))

    reply
  end

  defp classify([]), do: {:error, "ERR empty command"}

  defp classify([name | rest]) do
    case upcase(name) do
      upper when upper in @of_connections ->
        {:error, "ERR #{name} is for connections; use the store: and db: options instead"}

      upper when upper in @of_subscribers ->
        {:error,
         "ERR #{name} is for connections; use FerricStore.subscribe/2 to receive messages"}

      upper when upper in @of_transactions ->
        {:stateful, upper}

      upper when upper in ~w(READONLY READWRITE) ->
        {:stateful, upper}

      "CLIENT" when rest != [] ->
        classify_client(upcase(hd(rest)), tl(rest))

      # It would also apply to the process's later calls of other functions.
      "FERRICSTORE.GROUP" when rest != [] ->
        if upcase(hd(rest)) == "USE",
          do: {:error, "ERR #{name} USE is for connections; use the group: option instead"},
          else: :stateless

      _other ->
        :stateless
    end
  end

  defp classify_client("REPLY", _rest), do: {:error, "ERR CLIENT REPLY is for connections"}

  # Nothing would pass the invalidations on to the application.
  defp classify_client("TRACKING", [state | _options]) when state in ~w(on On oN ON),
    do: {:error, "ERR CLIENT TRACKING needs a connection"}

  defp classify_client(name, _rest) when name in @client_settings,
    do: {:stateful, "CLIENT " <> name}

  defp classify_client(_name, _rest), do: :stateless

  defp upcase(name), do: String.upcase(name, :ascii)
end
