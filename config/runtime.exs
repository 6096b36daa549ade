# For Mix in a checkout. The release calls FerricStore.Config.Provider itself.
#
# MIX_ENV=prod serves; under `mix test` and `iex -S mix` nothing listens, and no store is opened,
# unless FERRICSTORE_PORT asks for it. An application that depends on FerricStore never gets here.
import Config

# Kubernetes sets this variable to a URL beside a Service named ferricstore.
port = System.get_env("FERRICSTORE_PORT")
asked? = config_env() == :dev and port != nil and not String.contains?(port, "://")

if config_env() == :prod or asked? do
  for {application, values} <- FerricStore.Config.Provider.read(), do: config(application, values)
end
