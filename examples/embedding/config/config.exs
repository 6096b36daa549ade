import Config

config :embedding, Embedding.Store, data_dir: "data"
