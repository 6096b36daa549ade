"""What the scenarios of `scripts/check trial`, `standby` and `switchover` share."""

import os
import subprocess
from contextlib import ExitStack
from pathlib import Path

from support import HOST, TIMEOUT_S, Process, wait_until

BULLMQ = Path(__file__).resolve().parents[1] / "cluster/bullmq.js"


def launch(cleanup: ExitStack, servers: list[Process]) -> None:
    for server in servers:
        cleanup.callback(server.kill)
        server.launch()
    for server in servers:
        server.connect()


def start_bullmq(cleanup: ExitStack, name: str, port: int, script: Path = BULLMQ) -> Process:
    """By default a queue and its worker, which add and run jobs until they are stopped."""
    client = Process(name)
    client.command = ["bench/servers/workloads/node/run", script]
    client.env = {**os.environ, "SERVER_PORT": str(port), "RECONNECT_MS": "50"}
    cleanup.callback(client.kill)
    return client.launch()


def stop_bullmq(client: Process) -> str:
    """Lets the worker finish all jobs, and returns its report."""
    client.stop()
    subprocess.run(["grep", "-Ev", "^(begun|pause)", client.log], check=True)
    assert client.process.returncode == 0, client.log
    return Path(client.log).read_text()


def longest_pause(report: str, begin: float, end: float) -> float:
    """The longest time without a reply that overlaps this period, as BullMQ saw it."""
    lines = [line.split() for line in report.splitlines() if line.startswith("pause ")]
    pauses = [(float(since), float(until)) for _, since, until in lines]
    # BullMQ reports only pauses of over 20 ms.
    lengths = (until - since for since, until in pauses if since < end and until > begin)
    return max(lengths, default=0)


def expect_smooth_moves(
    bullmq: Process, periods: dict[str, tuple[float, float]], max_pause_s: float
) -> None:
    """Stops BullMQ, and checks its jobs and its pause in each period."""
    report = stop_bullmq(bullmq)
    assert " 0 more added without a reply" in report, "a job was added twice"
    assert " 0 jobs were lost by the worker" in report, "a job was run twice"
    for step, period in periods.items():
        pause_s = longest_pause(report, *period)
        print(f"  {step} paused the writers for {pause_s:.3f} s", flush=True)
        assert pause_s <= max_pause_s


def await_jobs(server: Process, count: int) -> None:
    """Waits until the server has so many more completed jobs."""

    def completed() -> list[int]:
        return [server.client()("ZCARD", "bull:mail:completed")]

    [before] = wait_until("the queue can be read", completed)
    wait_until("more jobs are completed", lambda: completed()[0] >= before + count, interval=0.1)


def tool(program: str, *words: object) -> None:
    command = [program, *map(str, words)]
    ended = subprocess.run(command, capture_output=True, text=True, timeout=TIMEOUT_S, check=False)
    assert ended.returncode == 0, f"{command}:\n{ended.stdout}{ended.stderr}"


def follow(program: str, server: Process, port: int, *options: str) -> None:
    source = f"{HOST}:{port}"
    tool(program, "import", "-p", server.port, "--follow", source, "--until-synced", *options)


def verify(program: str, one: Process, other: Process) -> None:
    tool(program, "verify", f"{HOST}:{one.port}", f"{HOST}:{other.port}")
