"""What the scenes share: the manual's commands, a store's pods, and checked writes."""

import contextlib
import http.client
import re
import threading
import time
from collections.abc import Iterator
from pathlib import Path

from cluster import CommandFailed, Object, get, is_ready, run, wait_for
from manual.pages import Page
from support import Client, Refused, wait_until

MANUAL = Page((Path(__file__).parents[2] / "docs/operations/kubernetes.md").read_text())
CHART = "deploy/kubernetes/chart"
# The image that the manual installs, which scripts/check kubernetes builds.
IMAGE = "image.repository=registry.example/ferricstore,image.tag=TAG"
NAME = "ferricstore"
PASSWORD = "secret"
PORT = 6379
HEALTH_PORT = 6380
# A client must give up on a machine that has died.
CLIENT_TIMEOUT_S = 5
WRITE_INTERVAL_S = 0.2
# Most likely some for each group.
WRITES_PER_CHECK = 10
ALL = slice(None)


def follow(heading: str, replacements: dict[str, str] | None = None, only: slice = ALL) -> None:
    """Runs the commands of a section of the manual, in the scene's namespace."""
    words = {"default": run("kubectl config view --minify --output=jsonpath={..namespace}")}
    words |= replacements or {}
    pattern = re.compile(rf"\b({'|'.join(map(re.escape, words))})\b")
    for example in MANUAL.section(heading)[only]:
        # Changes of the groups ask for confirmation.
        run(pattern.sub(lambda found: words[found[0]], example.text), "y\n")
        example.has_run = True


def expect_refusal(command: str, reason: str) -> None:
    try:
        output = run(command)
    except CommandFailed as error:
        assert reason in str(error).removeprefix(command), f"there is no {reason!r} in: {error}"
    else:
        raise AssertionError(f"{command} was not refused: {output}")


class Pod:
    def __init__(self, item: Object) -> None:
        self.name: str = item["metadata"]["name"]
        self.uid: str = item["metadata"]["uid"]
        self.machine: str = item["spec"].get("nodeName", "")
        self.address: str = item["status"].get("podIP", "")
        self.is_ready = is_ready(item)
        statuses = item["status"].get("containerStatuses", [])
        self.is_running = any("running" in it["state"] for it in statuses)
        self.restarts: int = sum(it["restartCount"] for it in statuses)

    def info(self) -> dict[str, str]:
        fields: dict[str, str] = connect(self.address).info()
        return fields

    def is_listening(self) -> bool:
        return self.is_running and bool(run(f"kubectl exec {self.name} -- {NAME} cluster status"))


def connect(address: str) -> Client:
    return Client(PORT, PASSWORD, host=address, timeout_s=CLIENT_TIMEOUT_S)


def pods(group: str | None = None) -> list[Pod]:
    """Those of one StatefulSet, or all."""
    selector = f"--selector=app.kubernetes.io/instance={group}" if group else ""
    return [Pod(it) for it in get(f"pods {selector}")["items"]]


def await_ready(count: int = 3, group: str | None = None) -> list[Pod]:
    def all_ready() -> list[Pod] | None:
        found = pods(group)
        return found if [it.is_ready for it in found] == [True] * count else None

    found = wait_for(f"{count} pods are ready", all_ready)
    assert not any(it.restarts for it in found), "a container has crashed"
    return found


def await_listening(group: str) -> list[Pod]:
    """For the pods of a group that cannot become ready yet."""

    def all_listening() -> list[Pod] | None:
        found = pods(group)
        is_complete = [it.is_running for it in found] == [True] * 3
        return found if is_complete and all(it.is_listening() for it in found) else None

    return wait_for(f"the pods of {group} listen", all_listening)


def leader(group: str = NAME) -> Pod:
    def find() -> Pod | None:
        return next((it for it in pods(group) if it.is_ready and is_leader(it)), None)

    return wait_for(f"{group} has a leader", find)


def is_leader(pod: Pod) -> bool:
    connection = http.client.HTTPConnection(pod.address, HEALTH_PORT, timeout=CLIENT_TIMEOUT_S)
    with contextlib.closing(connection):
        connection.request("GET", "/health/leader")
        return connection.getresponse().status == http.HTTPStatus.OK


class Writer:
    """Writes new keys through a Service, and remembers those that were acknowledged."""

    def __init__(self, service: str) -> None:
        self.service = service
        self.address = ""
        self.find_service()
        self.acknowledged: list[int] = []
        self.failures = 0
        self.longest_gap_s = 0.0
        self.stopping = threading.Event()

    def find_service(self) -> None:
        self.address = get(f"service {self.service}")["spec"]["clusterIP"]

    def write(self) -> None:
        client, number, last_success = None, 0, None
        while not self.stopping.wait(WRITE_INTERVAL_S):
            number += 1
            try:
                client = client or connect(self.address)
                client("SET", f"key:{number}", number)
            except (OSError, Refused):
                client = None
                self.failures += last_success is not None
                continue
            now = time.monotonic()
            self.longest_gap_s = max(self.longest_gap_s, now - (last_success or now))
            last_success = now
            self.acknowledged.append(number)

    def await_writes(self) -> None:
        target = len(self.acknowledged) + WRITES_PER_CHECK
        wait_until("writes succeed", lambda: len(self.acknowledged) >= target, interval=0.1)

    def check(self) -> None:
        """Waits for further writes, and reads all back through the Service and every ready pod."""
        self.await_writes()
        for address in [self.address] + [it.address for it in pods() if it.is_ready]:
            self.read_back(address)

    def read_back(self, address: str) -> None:
        numbers = list(self.acknowledged)
        keys = [f"key:{number}" for number in numbers]
        values = wait_for(f"{address} answers", lambda: connect(address)("MGET", *keys))
        lost = [number for number, value in zip(numbers, values) if value != str(number)]
        assert not lost, f"{address} lacks {len(lost)} acknowledged writes, such as {lost[:5]}"


@contextlib.contextmanager
def checked_writes(service: str = NAME) -> Iterator[Writer]:
    writer = Writer(service)
    thread = threading.Thread(target=writer.write)
    thread.start()
    try:
        writer.await_writes()
        yield writer
        writer.await_writes()
    finally:
        writer.stopping.set()
        thread.join()
    writer.read_back(writer.address)
    print(
        f"  {len(writer.acknowledged)} writes were read back and {writer.failures} failed;"
        f" the longest pause was {writer.longest_gap_s:.1f} s"
    )
