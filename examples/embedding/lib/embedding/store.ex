defmodule Embedding.Store do
  @moduledoc "The application's store. `Embedding.Store.Term` has its functions for Elixir terms."

  use FerricStore, otp_app: :embedding
end
