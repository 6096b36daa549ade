defmodule FerricStore.Transaction do
  @moduledoc """
  An open transaction, as the function of `FerricStore.transaction/2` gets it.

  Pass it as the `:store` option of the calls that belong to it. It is valid only in the process of
  that function, and only until the function returns.
  """

  @enforce_keys [:store, :db, :id]
  defstruct @enforce_keys ++ [:level]

  @type t :: %__MODULE__{
          store: FerricStore.Store.name(),
          db: non_neg_integer(),
          id: reference(),
          level: reference()
        }
end
