"""Programs that use a server through a client library. test/cluster/README.md describes them."""

import os
from pathlib import Path

from support import TIMEOUT_S, Process, wait_until
from support.machine import prepare

PROGRAMS = Path(__file__).resolve().parents[1] / "cluster"
# Each installs its libraries, and runs a program with them.
NODE = "bench/servers/workloads/node/run"
RUBY = "bench/servers/workloads/ruby/run"


def install(*runners: str) -> None:
    for runner in runners:
        prepare(f"INSTALL_ONLY=1 {runner} -")


def start(name: object, *command: object, **variables: object) -> Process:
    client = Process(name)
    client.command = command
    client.env = os.environ | {name: str(it) for name, it in variables.items()}
    return client.launch()


def report(client: Process) -> str:
    """Prints what a client that has ended has found, and returns all its output."""
    progress = ("begun", "pause", "done", "error")
    findings = [it for it in client.output().splitlines() if not it.startswith(progress)]
    assert findings, f"{client.log} has no report"
    print(*findings, sep="\n")
    return client.output()


def finish(client: Process) -> str:
    """Has a client stop writing and verify the data, and returns its output."""
    client.stop()
    assert client.process.returncode == 0, client.log
    return report(client)


class Stages:
    """Programs whose clients repeat rounds, and say in which stage each round began."""

    def __init__(self, directory: Path, clients: list[str], *runners: str, **variables: object):
        self.file = directory / "stage"
        self.clients = clients
        self.announce("connect")
        self.programs = [
            start(directory / Path(it).parent.name, it, STAGE_FILE=self.file, **variables)
            for it in runners
        ]

    def announce(self, stage: str) -> None:
        self.file.with_suffix(".new").write_text(stage)
        self.file.with_suffix(".new").rename(self.file)

    def has_printed(self, line: str) -> bool:
        for program in self.programs:
            assert program.process.poll() is None, f"a client has ended; see {program.log}"
        return any(line in it.output().splitlines() for it in self.programs)

    def complete(self, stage: str) -> None:
        """Waits until every client has completed a round that began in this stage."""
        self.announce(stage)
        for line in (f"done {client} {stage}" for client in self.clients):
            wait_until(f"a client says '{line}'", lambda it=line: self.has_printed(it), 0.05)
        print(f"{stage}: all clients work")

    def finish(self) -> None:
        """The clients read back all that was acknowledged."""
        self.announce("end")
        for program in self.programs:
            assert program.process.wait(TIMEOUT_S) == 0, program.log
            report(program)
