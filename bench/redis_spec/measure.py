"""Runs one workload on one server."""

import re
import shutil
import subprocess
import time
from pathlib import Path

from support import HOST, TIMEOUT_S, Client, Process, cpu_seconds, encode
from workloads import Workload

# With more error replies per request, a run does not measure what its name says.
MAX_ERRORS = 0.05
# A server counts as idle once it has used no clock tick for this long.
IDLE_S = 0.15
MAX_IDLE_WAITS = 20


class NotComparable(Exception):
    """The server or the client cannot run the workload."""


class Peer(Process):
    """Redis or Valkey. It never rewrites its log, which would cost it a child process."""

    def __init__(self, program: str, directory: str, is_synced: bool) -> None:
        super().__init__(directory)
        self.command = [program, "--bind", HOST, "--port", self.port, "--dir", directory]
        self.command += ["--save", "", "--appendonly", "yes", "--auto-aof-rewrite-percentage", 0]
        self.command += ["--appendfsync", "always" if is_synced else "everysec"]


def send(memtier: str, server: Process, arguments: list[str]) -> int:
    """Returns the number of requests."""
    report = Path(f"{server.directory}.json")
    own = [f"--server={HOST}", f"--port={server.port}", f"--json-out-file={report}"]
    status = subprocess.call(
        ["setpriv", "--pdeathsig", "KILL", memtier, *arguments, *own],
        stdout=subprocess.DEVNULL,
        stderr=subprocess.DEVNULL,
        timeout=TIMEOUT_S,
    )
    if status != 0:
        raise NotComparable(f"memtier_benchmark has exited with status {status}")
    # The report is not always valid JSON.
    total = re.search(rb'"Totals":\s*{\s*"Count":\s*([1-9]\d*)', report.read_bytes())
    if not total:
        raise NotComparable("no request was answered")
    return int(total[1])


def error_replies(client: Client) -> int:
    return int(client.info()["total_error_replies"])


def set_up(client: Client, commands: list[list[str]]) -> None:
    """Runs the commands without their replies, some of which would take minutes to parse."""
    errors_before = error_replies(client)
    client.socket.sendall(b"".join(map(encode, [["CLIENT", "REPLY", "OFF"], *commands])))
    client("CLIENT", "REPLY", "ON")
    if error_replies(client) > errors_before:
        raise NotComparable(f"its setup was refused: {client.info('errorstats')}")


def settled_cpu_seconds(pid: int) -> float:
    """Lets background work finish, so that it counts for the requests that have caused it."""
    seconds: float = cpu_seconds(pid)
    for _ in range(MAX_IDLE_WAITS):
        before = seconds
        time.sleep(IDLE_S)
        seconds = cpu_seconds(pid)
        if seconds == before:
            break
    return seconds


def cpu_per_request(memtier: str, server: Process, workload: Workload) -> float:
    """Microseconds, on a new process with an empty store."""
    Path(server.directory).mkdir()
    try:
        client = server.launch().connect()
        if workload.preload:
            send(memtier, server, workload.preload)
        set_up(client, workload.setup)
        errors_before = error_replies(client)
        pid = int(client.info()["process_id"])
        began = settled_cpu_seconds(pid)
        requests = send(memtier, server, workload.load)
        seconds = settled_cpu_seconds(pid) - began
        errors = error_replies(client) - errors_before
    except subprocess.TimeoutExpired as error:
        raise NotComparable("memtier_benchmark has timed out") from error
    finally:
        server.kill()
        shutil.rmtree(server.directory)
    if errors > MAX_ERRORS * requests:
        raise NotComparable(f"{errors / requests:.0%} of the replies are errors")
    if seconds == 0:
        raise NotComparable("the run took less than a clock tick")
    return seconds * 1e6 / requests
