defmodule FerricStore.Embedded.Scripts do
  @moduledoc "Lua scripts and functions."

  use FerricStore.Embedded.Family, group: "Scripts"
  alias FerricStore.Embedded
  alias FerricStore.Embedded.Argument

  @type key :: Argument.key()
  @type error :: Embedded.error()
  @type options :: Embedded.target()

  @doc """
  Runs a Lua script atomically. The script receives its keys in `KEYS` and its other arguments in
  `ARGV`.

      iex> FerricStore.eval("return redis.call('INCRBY', KEYS[1], ARGV[1])", ["visits"], [5])
      5
      iex> FerricStore.eval("return {1, 'two'}")
      [1, "two"]

  Inside `transaction/2`, a script's writes take effect at the commit.
  """
  @spec eval(String.t(), [key()], [Argument.t()], options()) :: term() | error()
  def eval(script, keys \\ [], arguments \\ [], options \\ []),
    do: Embedded.execute(["EVAL", script, length(keys) | keys ++ arguments], options)

  @doc """
  Runs a script cached by `script_load/2` or `eval/4`, given its SHA-1 digest.

      iex> digest = FerricStore.script_load("return ARGV[1]")
      iex> FerricStore.evalsha(digest, [], ["hello"])
      "hello"
  """
  @spec evalsha(String.t(), [key()], [Argument.t()], options()) :: term() | error()
  def evalsha(digest, keys \\ [], arguments \\ [], options \\ []),
    do: Embedded.execute(["EVALSHA", digest, length(keys) | keys ++ arguments], options)

  @doc """
  Caches a script until the store closes, and returns its digest.

      iex> FerricStore.script_load("return 1")
      "e0e1f9fabfc9d4800c877a703b823ac0578ff8db"
  """
  @spec script_load(String.t(), options()) :: String.t() | error()
  def script_load(script, options \\ []),
    do: Embedded.execute(["SCRIPT", "LOAD", script], options)

  @doc """
  Stores a function library durably and returns its name. `replace: true` overwrites a library with
  the same name.

      iex> FerricStore.function_load(\"\"\"
      ...> #!lua name=greetings
      ...> redis.register_function('hello', function(keys, args) return 'hello ' .. args[1] end)
      ...> \"\"\", replace: true)
      "greetings"
      iex> FerricStore.fcall("hello", [], ["Ada"])
      "hello Ada"
  """
  @spec function_load(String.t(), keyword()) :: String.t() | error()
  def function_load(library, options \\ []) do
    {words, target} = Argument.options(options, [:replace])
    Embedded.execute(["FUNCTION", "LOAD"] ++ words ++ [library], target)
  end

  @doc """
  Calls a library function.

      iex> FerricStore.fcall("nothing")
      {:error, "ERR Function not found"}
  """
  @spec fcall(String.t(), [key()], [Argument.t()], options()) :: term() | error()
  def fcall(function, keys \\ [], arguments \\ [], options \\ []),
    do: Embedded.execute(["FCALL", function, length(keys) | keys ++ arguments], options)
end
