"""The scenarios for the guides' examples in Elixir."""

from getting_started import new_application, with_assertions
from machines import Network
from pages import Example, Page

# A machine cannot reach Hex. `scripts/check adapters` tests the events with the real library.
TELEMETRY = """
defmodule :telemetry do
  def attach(_id, event, handler, config), do: :persistent_term.put(event, {handler, config})

  def execute(event, measurements, metadata) do
    with {handler, config} <- :persistent_term.get(event, nil),
         do: handler.(event, measurements, metadata, config)
  end

  def span(event, metadata, fun) do
    began = System.monotonic_time()
    {result, metadata} = with {result, own} <- fun.(), do: {result, Map.merge(metadata, own)}
    execute(event ++ [:stop], %{duration: System.monotonic_time() - began}, metadata)
    result
  end
end
"""

DEPENDENCIES = """
[{:ferricstore, path: "../ferricstore"}] ++
  for name <- [:ranch, :cowlib, :cowboy],
      do: {name, path: "../ferricstore/deps/#{name}", compile: "true", override: true}
"""

EVICTS = """
for n <- 1..400, do: :ok = FerricStore.set(n, :binary.copy("x", 100_000), store: Shop.Cache)
assert FerricStore.dbsize(store: Shop.Cache) in 1..110
"""


def time_series(network: Network, pages: dict[str, Page]) -> None:
    run_in_new_application(network, *pages["time-series"].section("From Elixir"))


def vector_sets(network: Network, pages: dict[str, Page]) -> None:
    run_in_new_application(network, *pages["vector-sets"].section("From Elixir"))


def run_in_new_application(network: Network, example: Example) -> None:
    shell, project = new_application(network.add_machine())
    mix = project / "mix.exs"
    mix.write_text(mix.read_text().replace("deps: deps()", f"deps: deps() ++ ({DEPENDENCIES})"))
    start = 'Supervisor.start_link([{FerricStore, data_dir: "/tmp/data"}], strategy: :one_for_one)'
    code = ["import ExUnit.Assertions", f"{{:ok, _}} = {start}", with_assertions(example.text)]
    (project / "example.exs").write_text("\n".join(code))
    shell.run("mix run example.exs")
    example.has_run = True


def guide(network: Network, pages: dict[str, Page]) -> None:
    page, machine = pages["embedding"], network.add_machine()
    shell, project = new_application(machine)
    mix = project / "mix.exs"
    mix.write_text(mix.read_text().replace("deps: deps()", f"deps: deps() ++ ({DEPENDENCIES})"))
    shell.run("export STORE_PASSWORD=secret")

    module, config, *terms = page.section("Storing terms")
    (project / "lib/shop/store.ex").write_text(module.text)
    (project / "config").mkdir(exist_ok=True)
    (project / "config/runtime.exs").write_text(f"import Config\n{config.text}")
    module.has_run = config.has_run = True

    def script(*parts: Example | str) -> str:
        """Writes the examples to a file, in which each list of children is started."""
        code = ["import ExUnit.Assertions"]
        for part in parts:
            text = part if isinstance(part, str) else part.text
            code.append(with_assertions(text))
            if "children = " in text:
                code.append("{:ok, _} = Supervisor.start_link(children, strategy: :one_for_one)")
            if isinstance(part, Example):
                part.has_run = True
        (project / "example.exs").write_text("\n".join(code))
        return "mix run example.exs"

    basics = ("Subscriptions", "Transactions and pipelines", "Locks")
    shell.run(script(*terms, *(it for heading in basics for it in page.section(heading))))
    stored = "Shop.Store.Term.put(:old, String.to_atom(~s(removed_field)))"
    [trusting] = page.section("Terms after a deploy")
    shell.run(script(trusting, stored))
    shell.run(script(trusting, 'to_string(Shop.Store.Term.fetch!(:old)) #=> "removed_field"'))
    shell.run(script(*page.section("A cache with a size limit"), EVICTS))
    shell.run(script(TELEMETRY, *page.section("Telemetry")))

    store, tests = page.section("Testing")
    worker = "{:ok, _} = Agent.start_link(fn -> nil end, name: Shop.Worker)"
    passes = "%{total: 2, failures: 0} = ExUnit.run()"
    shell.run(script(store, worker, "ExUnit.start(autorun: false)", tests, passes))

    listeners, *requests = page.section("Serving Redis and HTTP clients")
    shell.start(script(listeners, "Process.sleep(:infinity)"))
    client = machine.terminal("/tmp")
    client.run("export STORE_PASSWORD=secret no_proxy='*'")
    client.poll("curl -fs localhost:6380/health/ready")
    client.run(*requests)
