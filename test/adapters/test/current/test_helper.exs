Code.require_file("../support.exs", __DIR__)

# Two tests of Phoenix.PubSub 2.2.0 match Registry's private state, which Elixir 1.19 changed, so
# they fail with every adapter. They are the only ones with these tags. Later versions correct them.
suite = Path.join(Mix.Project.deps_paths().phoenix_pubsub, "test/shared/pubsub_test.exs")

outdated? =
  Version.match?(System.version(), ">= 1.19.0") and File.read!(suite) =~ "{:duplicate, 3, _}"

AdapterCheck.start(exclude: if(outdated?, do: [pool_size: 3, pool_size: 4], else: []))

AdapterCheck.require_files(:nebulex, "test/support/{test_adapter,cache_case}.exs")
AdapterCheck.require_files(:nebulex, "test/shared/cache/*.exs")
AdapterCheck.require_files(:nebulex, "test/shared/*.exs")

# The suite's own switch for stores that remove expired entries themselves.
Application.put_env(:nebulex, :observable_test_expired, false)

Application.put_env(:phoenix_pubsub, :test_adapter, {FerricStore.PhoenixPubSub, []})
Code.require_file(suite)
