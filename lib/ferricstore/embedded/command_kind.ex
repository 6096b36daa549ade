defmodule FerricStore.Embedded.CommandKind do
  @moduledoc """
  Decides what a transaction does with a command, by its flags in the store's command table.

  A command runs at once only if it is known to have no effect. Any other waits for the commit, so
  a new command can neither survive a rollback nor be repeated by a retry.
  """

  alias FerricStore.Embedded.Session

  @typedoc """
  A `:read` runs at once and its keys are watched. A `:query` runs at once and names no keys. A
  `:write` is queued, and so is a `:script` once it is known that the store can run it.
  """
  @type t :: :read | :query | :write | :script

  # The table has no flag for these. SCRIPT LOAD only fills a cache, and callers need its digest.
  @queries ~w(ping echo time info lastsave role lolwut watch command pubsub config|get script|load
              script|exists function|list function|dump function|stats slowlog|get slowlog|len
              memory|stats memory|doctor latency|latest latency|history acl|whoami acl|users
              acl|list acl|getuser acl|cat acl|dryrun acl|genpass client|id client|info client|list
              client|getname cluster|info cluster|keyslot)

  @scripts ~w(eval evalsha fcall function|load function|restore)

  @doc "Returns the kind of a command."
  @spec of(Session.place(), [binary(), ...]) :: t() | {:error, String.t()}
  def of(place, [name | rest]) do
    name = String.downcase(name, :ascii)

    case {:persistent_term.get({__MODULE__, name}, nil) || look_up(place, name), rest} do
      {%{} = kinds, [sub | _]} ->
        Map.get(kinds, "#{name}|#{String.downcase(sub, :ascii)}", :write)

      {%{}, []} ->
        :write

      {kind, _rest} ->
        kind
    end
  end

  # Only known commands are remembered, so the command table bounds the number of entries.
  defp look_up(place, name) do
    case Session.call(place, ["COMMAND", "INFO", name]) do
      {[[_name | _details] = info], _position} ->
        tap(kind(info), &:persistent_term.put({__MODULE__, name}, &1))

      # The commit refuses an unknown or disabled command, before anything is written.
      {[nil], _position} ->
        :write

      {{:error, _message} = error, _position} ->
        error
    end
  end

  defp kind([name, _arity, flags | rest]) do
    subcommands = List.last(rest)

    cond do
      name in @queries -> :query
      name in @scripts -> :script
      subcommands != [] -> Map.new(subcommands, &{hd(&1), kind(&1)})
      "readonly" in flags -> :read
      true -> :write
    end
  end
end
