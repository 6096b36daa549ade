"""A Redis or Valkey server that follows FerricStore."""

import functools
from pathlib import Path

from migration.servers import Source
from support import HOST, Server, free_port, wait_until


@functools.cache
def announced_port() -> int:
    """The source asks this port for INFO, so no other server may listen on it."""
    return int(free_port())


class Replica(Source):
    def __init__(self, directory: str, program: str, source: Server, *options: object) -> None:
        strict = ["--propagation-error-behavior", "panic", "--enable-debug-command", "yes"]
        # As behind one NAT, only the announced name tells the replicas apart.
        self.name = Path(directory).name
        strict += ["--replica-announce-ip", self.name, "--replica-announce-port", announced_port()]
        super().__init__(directory, program, ["--replicaof", HOST, source.port, *strict, *options])
        self.source = source

    def status(self) -> dict[str, str]:
        """Its line in the source's INFO."""
        if self.process.poll() is not None:
            raise SystemExit(f"the replica has exited; see {self.log}")
        lines = self.source.client().info("replication").values()
        own = [it for it in lines if it.startswith(f"addr={self.name}:{announced_port()},")]
        return dict(field.split("=") for line in own for field in line.split(","))

    def catch_up(self) -> None:
        def is_current() -> bool:
            status = self.status()
            return (status.get("state"), status.get("lag_bytes")) == ("online", "0")

        wait_until(f"{self.directory} has caught up", is_current)


def count(server: Server, name: str) -> int:
    """A metric about replicas."""
    return int(server.client().info("ferricstore")[f"replicas_{name}"])
