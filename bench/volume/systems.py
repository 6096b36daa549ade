"""The servers that are compared, each process on a disk of its own."""

import shutil
import signal
import socket
from argparse import Namespace
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing, contextmanager
from functools import partial
from http.client import HTTPConnection
from pathlib import Path

from disks import Disk, median_ms, new_disk
from support import (
    HOST,
    TIMEOUT_S,
    Client,
    Process,
    Server,
    cpu_seconds,
    free_port,
    wait_until,
)


def is_listening(process: Process) -> bool:
    if (status := process.process.poll()) is not None:
        raise SystemExit(f"a server exited with status {status}:\n{Path(process.log).read_text()}")
    with socket.socket() as probe:
        return probe.connect_ex((HOST, process.port)) == 0


def launch(cleanup: ExitStack, *processes: Process) -> None:
    for process in processes:
        cleanup.callback(process.kill)
        process.launch()
    wait_until("the servers listen", lambda: all(map(is_listening, processes)))


def start_proxy(cleanup: ExitStack, options: Namespace, target: int) -> int:
    proxy = Process(options.directory / "proxy")
    proxy.command = ["chrt", "--fifo", 1, options.directory / "delay"]
    proxy.command += [proxy.port, target, options.round_trip_us]
    launch(cleanup, proxy)
    return proxy.port


def round_trip_ms(options: Namespace, is_delayed: bool) -> float:
    with ExitStack() as cleanup:
        listener = cleanup.enter_context(socket.create_server((HOST, 0)))
        port = listener.getsockname()[1]
        if is_delayed:
            port = start_proxy(cleanup, options, port)
            # The connection that has found the proxy listening.
            listener.accept()[0].close()
        near = cleanup.enter_context(socket.create_connection((HOST, port)))
        far = cleanup.enter_context(listener.accept()[0])
        return median_ms(lambda: (near.send(b"x"), far.send(far.recv(1)), near.recv(1)))


class System:
    def __init__(self, cleanup: ExitStack, options: Namespace, nodes: int = 1) -> None:
        self.disks: list[Disk] = [cleanup.enter_context(new_disk(options)) for _ in range(nodes)]
        self.write_ms = self.disks[0].write_ms()
        self.nodes: list[Process] = []

    def node(self, is_follower: bool = False) -> Process:
        if len(self.nodes) == 1:
            return self.nodes[0]

        def find() -> Process | None:
            return next((node for node in self.nodes if leads(node) != is_follower), None)

        return wait_until("a node has the role", find)

    def send_signal(self, number: signal.Signals) -> None:
        # A cluster would hold an election after a pause.
        if len(self.nodes) == 1:
            self.nodes[0].process.send_signal(number)

    @contextmanager
    def turn(self) -> Iterator[None]:
        self.send_signal(signal.SIGCONT)
        yield
        self.pause()

    def pause(self) -> None:
        self.send_signal(signal.SIGSTOP)
        for disk in self.disks:
            disk.trim()

    def counters(self) -> Counter:
        """Summed over the nodes."""
        total = Counter(cpu_us=sum(cpu_seconds(node.process.pid) for node in self.nodes) * 1e6)
        for file in {disk.statistics_file() for disk in self.disks}:
            reads, _, read, _, writes, _, written, *_ = map(int, file.read_text().split())
            total.update(operations=reads + writes, read=read * 512, written=written * 512)
        return total

    def await_compaction(self) -> None:
        client = self.node().client()
        wait_until("compaction ends", lambda: not is_compacting(client), interval=0.1)


def is_compacting(client: Client) -> bool:
    return client.info("persistence")["aof_rewrite_in_progress"] != "0"


def is_healthy(node: Process, check: str) -> bool:
    port = int(node.env["FERRICSTORE_HEALTH_PORT"])
    with closing(HTTPConnection(HOST, port, timeout=TIMEOUT_S)) as connection:
        connection.request("GET", f"/health/{check}")
        return connection.getresponse().status == 200


def leads(node: Process) -> bool:
    return is_healthy(node, "leader")


class Release(System):
    durability = "quorum"
    io = ""

    def __init__(
        self, cleanup: ExitStack, options: Namespace, program: Path, nodes: int, is_delayed: bool
    ) -> None:
        super().__init__(cleanup, options, nodes)
        for disk in self.disks:
            # The log and temporary files go beside the mount point, not on the volume.
            settings = {"data_dir": disk.path / "data", "health_port": free_port()}
            settings |= {"durability": self.durability, "io": self.io or options.io}
            self.nodes.append(Server(program, disk.path, **settings))
        if nodes > 1:
            self.link(lambda port: start_proxy(cleanup, options, port) if is_delayed else port)
        launch(cleanup, *self.nodes)
        self.await_ready()

    def link(self, route: Callable[[int], int]) -> None:
        ports = {f"node{node.port}@{HOST}": free_port() for node in self.nodes}
        routes = {name: route(port) for name, port in ports.items()}
        for node, (name, port) in zip(self.nodes, ports.items()):
            # A node listens on the port of its own entry.
            listed = ",".join(f"{peer}:{at}" for peer, at in (routes | {name: port}).items())
            node.configure(node_name=name, cluster_nodes=listed, cluster_auto_replace="true")

    def await_ready(self) -> None:
        for node in self.nodes:
            wait_until("a node is ready", partial(is_healthy, node, "ready"), interval=0.2)

    def empty_follower(self) -> None:
        """Returns when it has booted. The leader then sends it a snapshot."""
        node = self.node(is_follower=True)
        node.kill()
        shutil.rmtree(node.env["FERRICSTORE_DATA_DIR"])
        node.launch()
        wait_until("the empty node has booted", partial(is_healthy, node, "live"))


class AsyncRelease(Release):
    durability = "async"


class UringRelease(Release):
    io = "auto"

    def await_ready(self) -> None:
        super().await_ready()
        if self.nodes[0].client().info("ferricstore")["io"] == "posix":
            raise SystemExit("--io posix compares with io_uring, which is blocked here")


class Redis(System):
    def __init__(self, cleanup: ExitStack, options: Namespace) -> None:
        super().__init__(cleanup, options)
        node = Process(self.disks[0].path)
        node.command = [options.redis, "--bind", HOST, "--port", node.port, "--dir", node.directory]
        node.command += ["--save", "", "--appendonly", "yes", "--appendfsync", "always"]
        self.nodes.append(node)
        launch(cleanup, node)
        node.connect()

    def pause(self) -> None:
        # The process that rewrites the AOF would run on into another server's turn.
        self.await_compaction()
        super().pause()


class BareLog(System):
    def __init__(self, cleanup: ExitStack, options: Namespace) -> None:
        super().__init__(cleanup, options)
        node = Process(self.disks[0].path)
        node.command = [options.directory / "bare_log", node.port, node.directory / "log"]
        self.nodes.append(node)
        launch(cleanup, node)
