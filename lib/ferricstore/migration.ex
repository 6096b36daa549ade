defmodule FerricStore.Migration do
  @moduledoc """
  Moves the data of a running Redis or Valkey server into a store, without downtime. With a
  FerricStore server as its source, the store is that server's standby.

      :ok = FerricStore.Migration.follow("redis.internal", 6379, password: "secret")
      %{state: :streaming, lag_bytes: 0} = FerricStore.Migration.status()
      :ok = FerricStore.Migration.take_over()

  The store can be read meanwhile, and continues by itself after a restart. Writes return a
  `READONLY` error until `take_over/1`. [Live migration](live-migration.md) describes the cutover.
  Every function also takes the options `:store` and `:timeout`. In a sharded cluster it needs
  `:group`, except that `take_over/1` covers all groups without it.
  """

  alias FerricStore.Embedded

  @typedoc "The fields of `FERRICSTORE.FOLLOW STATUS`."
  @type status :: %{
          state: :connecting | :syncing | :streaming | :waiting | :stopped,
          source: String.t(),
          complete: boolean(),
          offset: non_neg_integer(),
          lag_bytes: non_neg_integer(),
          lag_ms: non_neg_integer(),
          sync_bytes: non_neg_integer(),
          sync_total_bytes: non_neg_integer(),
          sync_keys: non_neg_integer(),
          sync_total_keys: non_neg_integer(),
          full_syncs: non_neg_integer(),
          partial_syncs: non_neg_integer(),
          skipped: non_neg_integer(),
          exceeds_maxmemory: boolean(),
          blocked_by: String.t() | nil,
          error: String.t() | nil,
          standby: boolean(),
          lag_seconds: non_neg_integer(),
          warning: String.t() | nil,
          partial: boolean()
        }

  @states Map.new(~w(connecting syncing streaming waiting stopped)a, &{Atom.to_string(&1), &1})

  @doc """
  Starts to follow a server. It returns before the first connection; see `status/1`.

    * `:user`, `:password` - the login at the source
    * `:tls` - `true` to connect with TLS, which each of the next options implies
    * `:cacert`, `:cert`, `:key` - PEM texts: the authorities, and the client's certificate and key
    * `:sni` - the name in the source's certificate, if it is not `host`
    * `:skip` - names of types and commands that may be left out; they may contain `*`
    * `:replace` - `true` to delete the store's own data. Otherwise it must be empty
  """
  @spec follow(String.t(), :inet.port_number(), keyword()) :: :ok | Embedded.error()
  def follow(host, port, options \\ []) do
    known = [:user, :password, :tls, :cacert, :cert, :key, :sni, :skip, :replace]
    run(["START", host, port], known, options)
  end

  @doc "Returns the state, progress and lag, or `nil` if the store follows no server."
  @spec status(Embedded.target()) :: status() | nil | Embedded.error()
  def status(options \\ []) do
    with %{} = fields <- run(["STATUS"], [], options), do: Map.new(fields, &field/1)
  end

  @doc """
  Continues a migration that has stopped. `:skip` is as for `follow/3`, and `resync: true` copies
  the source again, whatever it contains.
  """
  @spec resume(keyword()) :: :ok | Embedded.error()
  def resume(options \\ []), do: run(["RESUME"], [:skip, :resync], options)

  @doc """
  Applies what has been received, ends the migration and accepts writes. During a full sync it
  fails, unless `force: true` accepts the incomplete data.
  """
  @spec take_over(keyword()) :: :ok | Embedded.error()
  def take_over(options \\ []), do: run(["STOP"], [:force], options)

  defp run(words, known, options) do
    Embedded.Scope.refuse_in_transaction!("FerricStore.Migration")
    {own, target} = Keyword.split(options, known)
    # A message about an unknown option would show all of them, the password included.
    unknown = Keyword.keys(target) -- [:store, :timeout, :group]
    if unknown != [], do: raise(ArgumentError, "unknown options #{inspect(unknown)}")
    Embedded.command(["FERRICSTORE.FOLLOW" | words] ++ Enum.flat_map(own, &option/1), target)
  end

  defp option({_name, off}) when off in [nil, false], do: []
  defp option({name, true}), do: [Atom.to_string(name)]
  defp option({:skip, names}), do: Enum.flat_map(List.wrap(names), &["SKIP", &1])
  defp option({name, value}), do: [Atom.to_string(name), value]

  defp field({"state", state}), do: {:state, Map.fetch!(@states, state)}

  defp field({name, flag}) when name in ~w(complete exceeds_maxmemory standby partial),
    do: {String.to_atom(name), flag == 1}

  defp field({name, value}), do: {String.to_atom(name), if(value != "", do: value)}
end
