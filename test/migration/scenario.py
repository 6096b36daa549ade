"""What the scenarios of `scripts/check trial`, `standby` and `switchover` share."""

from support import HOST, Process, clients, run, wait_until


def start_bullmq(name: object, port: int, script: str = "bullmq.js") -> Process:
    """By default a queue and its worker, which add and run jobs until they are stopped."""
    program = clients.PROGRAMS / script
    return clients.start(name, clients.NODE, program, SERVER_PORT=port, RECONNECT_MS=50)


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
    report = clients.finish(bullmq)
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


def follow(program: str, server: Process, port: int, *options: str) -> None:
    source = f"{HOST}:{port}"
    run(program, "import", "-p", server.port, "--follow", source, "--until-synced", *options)


def verify(program: str, one: Process, other: Process) -> None:
    run(program, "verify", f"{HOST}:{one.port}", f"{HOST}:{other.port}")
