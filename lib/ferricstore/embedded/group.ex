defmodule FerricStore.Embedded.Group do
  @moduledoc """
  Runs a command on one group of a sharded cluster, for the `:group` option. The choice is the state
  of a session, so each call has a session of its own.
  """

  alias FerricStore.Embedded.{Sandbox, Scope, Session}

  @doc "Runs one command, after `FERRICSTORE.GROUP USE`."
  @spec run(Scope.site(), non_neg_integer(), [binary(), ...]) :: term()
  def run(site, group, arguments) when is_integer(group) and group >= 0 do
    Scope.refuse_in_transaction!("the :group option")
    place = Session.connect(site.store, site.handle, site.database)

    try do
      with :ok <- Session.reply(place, ["FERRICSTORE.GROUP", "USE", Integer.to_string(group)]),
           do: Session.reply(place, Sandbox.confine(site, arguments))
    after
      Session.close(place)
    end
  end

  def run(_site, group, _arguments),
    do: raise(ArgumentError, "expected :group to be a group's ID, got: #{inspect(group)}")
end
