alias FerricStore.Adapters.Library

cond do
  not Library.has?(Hammer) ->
    :ok

  not Library.matches?(:hammer, "~> 7.0") ->
    Library.refuse(FerricStore.HammerBackend, :hammer, "~> 7.0",
      callbacks: [start_link: 1, child_spec: 1, "MACRO-__before_compile__": 2]
    )

  true ->
    defmodule FerricStore.HammerBackend do
      @moduledoc """
      A `Hammer` 7 backend whose limits survive restarts and are shared by all users of the store.

          defmodule Shop.RateLimit do
            use Hammer, backend: FerricStore.HammerBackend, target: [store: Shop.Limits]
          end

          {:allow, 1} = Shop.RateLimit.hit("login:ada", :timer.minutes(1), 10)

      `:target` selects the store and database. Each `:algorithm` has the functions and results of
      Hammer's ETS backend, and any other algorithm is a compile error:

      | Algorithm | Functions | Stored per key |
      |---|---|---|
      | `:fix_window` (default) | `hit`, `inc`, `set`, `get`, `expires_at` | A counter |
      | `:sliding_window` | `hit`, `get` | Every allowed hit in the window |
      | `:token_bucket`, `:leaky_bucket` | `hit`, `get` | A level. Needs scripting |

      A limiter needs no process. Add it to a supervision tree only to set `:key_older_than`, the
      milliseconds after which an unchanged bucket is deleted (one day by default). The store
      expires keys itself, so `:clean_period` has no effect and `:before_clean` is not supported.

      `FerricStore.rate_limit/4` needs no library and replenishes permits evenly.
      """

      require Logger
      alias FerricStore.Adapters.{Commands, Limiter}

      @algorithms [:fix_window, :sliding_window, :token_bucket, :leaky_bucket]
      @key_older_than :timer.hours(24)

      @doc false
      defmacro __before_compile__(env) do
        options = Module.get_attribute(env.module, :hammer_opts)
        limiter = Macro.escape(%{name: env.module, target: Commands.target!(options)})

        for name <- Keyword.keys(options) -- [:backend, :algorithm, :target],
            do: IO.warn(unsupported(name), Macro.Env.stacktrace(env))

        quote do
          @doc "Starts no process: the limits live in the store."
          def child_spec(options),
            do: %{id: __MODULE__, start: {__MODULE__, :start_link, [options]}}

          def start_link(options \\ []), do: unquote(__MODULE__).configure(__MODULE__, options)

          unquote(functions(options[:algorithm], limiter, quote(do: unquote(__MODULE__).now())))
        end
      end

      # Hammer's own backend accepts :ets as a name of its default algorithm.
      defp functions(algorithm, limiter, now) when algorithm in [nil, :ets, :fix_window] do
        quote do
          def hit(key, scale, limit, increment \\ 1),
            do: Limiter.fixed_hit(unquote(limiter), unquote(now), key, scale, limit, increment)

          def inc(key, scale, increment \\ 1),
            do: Limiter.fixed_inc(unquote(limiter), unquote(now), key, scale, increment)

          def set(key, scale, count),
            do: Limiter.fixed_set(unquote(limiter), unquote(now), key, scale, count)

          def get(key, scale), do: Limiter.fixed_get(unquote(limiter), unquote(now), key, scale)

          def expires_at(key, scale),
            do: Limiter.fixed_expires_at(unquote(limiter), unquote(now), key, scale)
        end
      end

      defp functions(:sliding_window, limiter, now) do
        quote do
          def hit(key, scale, limit),
            do: Limiter.sliding_hit(unquote(limiter), unquote(now), key, scale, limit)

          def get(key, _scale), do: Limiter.sliding_get(unquote(limiter), unquote(now), key)
        end
      end

      defp functions(kind, limiter, now) when kind in [:token_bucket, :leaky_bucket] do
        quote do
          def hit(key, rate, capacity, cost \\ 1) do
            ttl = unquote(__MODULE__).key_older_than(__MODULE__)
            bucket = {rate, capacity, cost}
            Limiter.bucket_hit(unquote(limiter), unquote(now), unquote(kind), key, bucket, ttl)
          end

          def get(key, _rate), do: Limiter.bucket_get(unquote(limiter), unquote(kind), key)
        end
      end

      defp functions(algorithm, _limiter, _now) do
        raise ArgumentError,
              "FerricStore.HammerBackend does not support algorithm: #{inspect(algorithm)}; " <>
                "use one of #{Enum.map_join(@algorithms, ", ", &inspect/1)}"
      end

      @doc false
      @spec configure(module(), keyword()) :: :ignore
      def configure(limiter, options) do
        {ttl, others} = Keyword.pop(options, :key_older_than, @key_older_than)

        if not (is_integer(ttl) and ttl > 0) do
          raise ArgumentError, ":key_older_than must be a positive integer, got: #{inspect(ttl)}"
        end

        for name <- Keyword.keys(others) -- [:clean_period],
            do: Logger.warning("#{inspect(limiter)}.start_link/1: #{unsupported(name)}")

        :persistent_term.put({__MODULE__, limiter}, ttl)
        :ignore
      end

      @doc false
      @spec key_older_than(module()) :: pos_integer()
      def key_older_than(limiter),
        do: :persistent_term.get({__MODULE__, limiter}, @key_older_than)

      @doc false
      @spec now() :: integer()
      def now, do: System.system_time(:microsecond)

      defp unsupported(name),
        do: "FerricStore.HammerBackend does not support the option #{inspect(name)} here"
    end
end
