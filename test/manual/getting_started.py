"""Scenarios for docs/getting-started."""

import pathlib
import re

from machines import CHECKOUT, Machine, Network, Terminal
from pages import Example, Page


def quickstart(network: Network, pages: dict[str, Page]) -> None:
    page, machine = pages["quickstart"], network.add_machine()
    server, shell = machine.terminal(CHECKOUT), machine.terminal(CHECKOUT)
    [start] = page.section("Start a server")
    server.serve(start)
    shell.run(*page.section("Write some data"))

    kill, *read = page.section("Recover from a crash")
    shell.run(kill)
    server.wait()
    server.serve(start)
    shell.run(*read)
    shell.expect("curl -fsSL --noproxy '*' http://localhost:6380/", "<html")
    server.interrupt()

    server.serve(*page.section("Next steps"))
    shell.expect("redis-cli GET greeting", "NOAUTH")
    shell.expect("redis-cli -a secret GET greeting", '"hello"')


def first_cluster(network: Network, pages: dict[str, Page]) -> None:
    page, machine = pages["first-cluster"], network.add_machine()
    server, shell = machine.terminal(CHECKOUT), machine.terminal(CHECKOUT)
    start, set_path, *session = page.section("Start three nodes")
    server.serve(start)
    shell.run(set_path)
    for port in (7001, 7002, 7003):
        shell.poll(f"FERRICSTORE_PORT={port} ferricstore health")
    # Any node can win the first election, and the page shows the first.
    shell.run("FERRICSTORE_PORT=7001 ferricstore cluster transfer-leader node1@127.0.0.1")
    shell.poll("redis-cli -e -p 7000 PING")
    shell.run(*session)

    kill, *read = page.section("Fail over")
    shell.run(kill)
    # A reader types more slowly than HAProxy notices the failure.
    shell.poll("redis-cli -p 7000 INFO server | grep 'tcp_port:700[23]'")
    shell.run(*read)
    server.interrupt()


def new_application(machine: Machine) -> tuple[Terminal, pathlib.Path]:
    """Runs `mix new shop` next to the checkout. Returns a terminal in it, and its directory."""
    shell = machine.terminal("/tmp")
    shell.run(
        f"ln -s '{CHECKOUT}' ferricstore",
        # The step `dependency` tests the build with Cargo, which takes minutes.
        "cp ferricstore/_build/prod/lib/ferricstore/priv/native/*.so library.so",
        "sha256sum library.so >library.so.sha256",
        "export FERRICSTORE_LIBRARY=/tmp/library.so MIX_HOME=/tmp/mix",
        "mix new shop --sup",
        "cd shop",
    )
    return shell, machine.root / "tmp/shop"


def with_assertions(code: str) -> str:
    """Turns each `EXPRESSION #=> VALUE` into an assertion."""
    return re.sub(r"(?m)^(.+)#=>(.+)$", r"assert (\1) === (\2)", code)


def elixir(network: Network, pages: dict[str, Page]) -> None:
    dependency, children, session = pages["elixir"].section("Using FerricStore from Elixir")
    shell, project = new_application(network.add_machine())

    def edit(file: str, pattern: str, example: Example) -> None:
        source = (project / file).read_text()
        source, count = re.subn(pattern, lambda _: example.text, source, flags=re.DOTALL)
        assert count == 1, f"{file} has no {pattern}"
        (project / file).write_text(source)
        example.has_run = True

    edit("mix.exs", r"defp deps do.*?\n  end\n", dependency)
    edit("lib/shop/application.ex", r"children = \[.*?\]\n", children)
    assertions = with_assertions(session.text)
    (project / "session.exs").write_text(f"import ExUnit.Assertions\n{assertions}")
    shell.run("mix run session.exs")
    session.has_run = True
    shell.run("""mix run -e '"hello" = FerricStore.get("greeting")'""")
