defmodule FerricStore.Embedded.Expiry do
  @moduledoc """
  Key expiry commands. An expired key is never visible.

  Functions that set an expiry return whether they did. They return `false` if the key does not
  exist or a condition fails: `nx: true` (the key has no expiry), `xx: true` (it has one),
  `gt: true` (the new one is later) or `lt: true` (it is earlier). For `:gt` and `:lt`, no expiry
  counts as infinitely late.

  Call these functions through `FerricStore`. Each accepts the options `:store` and `:db` and can
  return `{:error, message}`.
  """

  use FerricStore.Embedded.Family, group: "Expiry"
  alias FerricStore.{Embedded, Interval}
  alias FerricStore.Embedded.Argument

  @type key :: Argument.key()
  @type error :: Embedded.error()
  @type options :: Embedded.target()

  @typedoc "A time, `:infinity` if the key does not expire, or `nil` if it does not exist."
  @type time :: non_neg_integer() | :infinity | nil

  @doc """
  Sets `key` to expire after `seconds`.

      iex> FerricStore.set("a", 1)
      iex> FerricStore.expire("a", 100)
      true
      iex> FerricStore.expire("a", 50, gt: true)
      false
      iex> FerricStore.expire("b", 100)
      false
  """
  @spec expire(key(), integer() | Interval.t(), keyword()) :: boolean() | error()
  def expire(key, seconds, options \\ []), do: set("EXPIRE", key, seconds, options)

  @doc """
  Sets `key` to expire after `milliseconds`.

      iex> FerricStore.set("a", 1)
      iex> FerricStore.pexpire("a", 1500, nx: true)
      true
  """
  @spec pexpire(key(), integer() | Interval.t(), keyword()) :: boolean() | error()
  def pexpire(key, milliseconds, options \\ []), do: set("PEXPIRE", key, milliseconds, options)

  @doc """
  Sets `key` to expire at a Unix time in seconds.

      iex> FerricStore.set("a", 1)
      iex> FerricStore.expireat("a", 4_102_444_800)
      true
      iex> FerricStore.expiretime("a")
      4_102_444_800
  """
  @spec expireat(key(), integer() | DateTime.t(), keyword()) :: boolean() | error()
  def expireat(key, time, options \\ []), do: set("EXPIREAT", key, time, options)

  @doc """
  Sets `key` to expire at a Unix time in milliseconds.

      iex> FerricStore.set("a", 1)
      iex> FerricStore.pexpireat("a", 4_102_444_800_123)
      true
      iex> FerricStore.pexpireat("a", 4_102_444_800_124, lt: true)
      false
  """
  @spec pexpireat(key(), integer() | DateTime.t(), keyword()) :: boolean() | error()
  def pexpireat(key, time, options \\ []), do: set("PEXPIREAT", key, time, options)

  @doc """
  Returns the seconds until `key` expires.

      iex> FerricStore.set("a", 1, ex: 100)
      iex> FerricStore.ttl("a") in 90..100
      true
      iex> FerricStore.set("b", 1)
      iex> FerricStore.ttl("b")
      :infinity
      iex> FerricStore.ttl("c")
      nil
  """
  @spec ttl(key(), options()) :: time() | error()
  def ttl(key, options \\ []), do: read("TTL", key, options)

  @doc """
  Returns the milliseconds until `key` expires.

      iex> FerricStore.set("a", 1, px: 90_000)
      iex> FerricStore.pttl("a") in 80_000..90_000
      true
  """
  @spec pttl(key(), options()) :: time() | error()
  def pttl(key, options \\ []), do: read("PTTL", key, options)

  @doc """
  Returns the Unix time in seconds at which `key` expires.

      iex> FerricStore.set("a", 1, exat: 4_102_444_800)
      iex> FerricStore.expiretime("a")
      4_102_444_800
  """
  @spec expiretime(key(), options()) :: time() | error()
  def expiretime(key, options \\ []), do: read("EXPIRETIME", key, options)

  @doc """
  Returns the Unix time in milliseconds at which `key` expires.

      iex> FerricStore.set("a", 1, pxat: 4_102_444_800_001)
      iex> FerricStore.pexpiretime("a")
      4_102_444_800_001
  """
  @spec pexpiretime(key(), options()) :: time() | error()
  def pexpiretime(key, options \\ []), do: read("PEXPIRETIME", key, options)

  @doc """
  Removes the expiry of `key` and returns whether it had one.

      iex> FerricStore.set("a", 1, ex: 100)
      iex> FerricStore.persist("a")
      true
      iex> FerricStore.persist("a")
      false
  """
  @spec persist(key(), options()) :: boolean() | error()
  def persist(key, options \\ []) do
    ["PERSIST", key] |> Embedded.execute(options) |> Embedded.truth()
  end

  defp set(command, key, time, options) do
    {command, time} = Argument.expiry(command, time)
    {words, target} = Argument.options(options, [:nx, :xx, :gt, :lt])
    [command, key, time | words] |> Embedded.execute(target) |> Embedded.truth()
  end

  defp read(command, key, options) do
    case Embedded.execute([command, key], options) do
      -1 -> :infinity
      -2 -> nil
      reply -> reply
    end
  end
end
