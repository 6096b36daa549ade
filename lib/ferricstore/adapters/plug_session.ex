alias FerricStore.Adapters.Library

cond do
  not Library.has?(Plug.Session.Store) ->
    :ok

  not Library.matches?(:plug, "~> 1.0") ->
    Library.refuse(FerricStore.PlugSession, :plug, "~> 1.0", behaviour: Plug.Session.Store)

  true ->
    defmodule FerricStore.PlugSession do
      @moduledoc """
      A `Plug.Session` store whose sessions survive restarts and can be revoked. The cookie holds
      only a session ID.

          plug Plug.Session, store: FerricStore.PlugSession, key: "_shop", ttl: 14 * 24 * 3600

      The options are:

        * `:ttl` - seconds after its last write until a session expires. Defaults to 30 days
        * `:prefix` - the key prefix. Defaults to `"session:"`
        * `:target` - the store and database

      A session that this VM cannot decode, such as one with an atom that a deploy removed, is
      replaced by a new one.

      To list or delete sessions, use their keys: `FerricStore.scan_stream(match: "session:*")`.
      """

      @behaviour Plug.Session.Store

      alias FerricStore.Adapters.Commands
      alias FerricStore.Embedded.Terms

      # Other options are not rejected: Phoenix generates some that only its cookie store reads.
      @impl Plug.Session.Store
      def init(options) do
        options = Enum.to_list(options)
        # Here `:store` is Plug's name for this module.
        Commands.warn_of_ignored(Keyword.delete(options, :store), [:ttl, :prefix], __MODULE__)
        ttl = FerricStore.Interval.to(Keyword.get(options, :ttl, {30, :day}), :second)
        prefix = Keyword.get(options, :prefix, "session:")

        if not (is_integer(ttl) and ttl > 0),
          do: raise(ArgumentError, ":ttl must be a positive integer, got: #{inspect(ttl)}")

        if not is_binary(prefix),
          do: raise(ArgumentError, ":prefix must be a string, got: #{inspect(prefix)}")

        %{ttl: ttl, prefix: prefix, target: Commands.target!(options)}
      end

      @impl Plug.Session.Store
      def get(_conn, id, options) do
        case Terms.lookup(options.prefix <> id, [cache: true] ++ options.target) do
          {:ok, session} when is_map(session) -> {id, session}
          {:error, message} -> raise FerricStore.Error, message
          _none -> {nil, %{}}
        end
      end

      @impl Plug.Session.Store
      def put(_conn, nil, session, options),
        do: store(Base.url_encode64(:crypto.strong_rand_bytes(36)), session, [], options)

      # A request that began before a logout must not bring the session back.
      def put(_conn, id, session, options), do: store(id, session, [xx: true], options)

      defp store(id, session, condition, options) do
        set_options = [ex: options.ttl] ++ condition ++ options.target
        FerricStore.put!(options.prefix <> id, session, set_options)
        id
      end

      @impl Plug.Session.Store
      def delete(_conn, id, options) do
        FerricStore.del!(options.prefix <> id, options.target)
        :ok
      end
    end
end
