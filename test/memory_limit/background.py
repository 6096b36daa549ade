"""The background work of `scripts/check memory-limit --mix`.

It fills the server with function libraries and scripts, and follows it with eight replicas. While
the mix runs, it calls the functions and scripts and asks for snapshots. Then it checks that none of
the background work has starved.
"""

import itertools
import sys
import threading
import time
from collections.abc import Callable

from support import Client, Process, Refused, encode, free_port, wait_until

REPLICAS = 8
TEXT = "0.25;" * 50_000
# More texts than any budget allows.
MAX_TEXTS = 2_000
# A command may wait for the long transactions of the mix.
TIMEOUT_S = 900
# The pause between two calls, and the calls between two snapshots of the archive.
CALL_INTERVAL_S = 0.5
CALLS_PER_SNAPSHOT = 120


class Replica(threading.Thread):
    """Acknowledges and discards what it receives, so that it needs no memory for the data."""

    def __init__(self, port: int) -> None:
        super().__init__(daemon=True)
        self.client = Client(port, timeout_s=TIMEOUT_S)
        # The server asks a new replica for INFO there, and takes it for empty if nobody answers.
        self.client("REPLCONF", "listening-port", free_port())
        self.offset = 0
        self.start()

    def line(self) -> bytes:
        """The next line that is not a keepalive."""
        while (line := self.client.input.readline()) == b"\n":
            pass
        return line

    def run(self) -> None:
        self.client.socket.sendall(encode(["PSYNC", "?", "-1"]))
        if not (reply := self.line()).startswith(b"+FULLRESYNC"):
            print(f"a replica was refused: {reply!r}", file=sys.stderr)
            return
        # The offset counts the bytes after the snapshot.
        self.offset = -int(self.line()[1:])
        while received := self.client.input.read1(1 << 20):
            self.offset += len(received)
            if self.offset >= 0:
                self.client.socket.sendall(encode(["REPLCONF", "ACK", self.offset]))


def fill(load: Callable[[int], str], refusal: str) -> list[str]:
    """The replies of `load` before it is refused."""
    replies = []
    for number in range(MAX_TEXTS):
        try:
            replies.append(load(number))
        except Refused as error:
            if not str(error).startswith(refusal):
                raise
            return replies
    raise AssertionError(f"{MAX_TEXTS} texts were accepted without '{refusal}'")


def library(number: int) -> str:
    function = f"redis.register_function('f{number}', function() return #text end)"
    return f"#!lua name=l{number}\nlocal text = '{number % 10}{TEXT}'\n{function}"


def script(number: int) -> str:
    return f"return #'{number % 10}{TEXT}' -- {number}"


def online(client: Client) -> int:
    return str(client("INFO", "replication")).count("state=online")


def call(client: Client, *words: object) -> None:
    [reply] = client.exchange([words])
    assert reply == len(TEXT) + 1 or str(reply).startswith("OOM other requests"), (words[0], reply)


def accompany(port: int, mix: Process) -> None:
    client = Client(port, timeout_s=TIMEOUT_S)
    libraries = fill(lambda it: client("FUNCTION", "LOAD", library(it)), "OOM function libraries")
    digests = fill(lambda it: client("SCRIPT", "LOAD", script(it)), "OOM the script cache is full")
    replicas = []
    for _ in range(REPLICAS):
        replicas.append(Replica(port))
        wait_until("the replica is online", lambda: online(client) == len(replicas))
    print(f"{len(libraries)} libraries, {len(digests)} scripts, {REPLICAS} replicas", flush=True)

    mix.launch()
    for number in itertools.count(1):
        time.sleep(CALL_INTERVAL_S)
        if mix.process.poll() is not None:
            break
        call(client, "FCALL", f"f{number % len(libraries)}", 0)
        call(client, "EVALSHA", digests[number % len(digests)], 0)
        if number % CALLS_PER_SNAPSHOT == 0:
            client.exchange([["BGSAVE"]])
    print(mix.output())
    assert mix.process.returncode == 0, "the mix has failed"
    check(client)


def check(client: Client) -> None:
    info = client.info("everything")
    expected = {"archive_damaged_objects": "0", "archive_gaps": "0", "archive_restorable": "1"}
    found = {name: info[name] for name in expected}
    assert found == expected, f"the archive has not kept up: {found}"
    assert int(info["cloud_tier_remote_segments"]) > 0, "no segment has moved to the cloud tier"
    assert online(client) == REPLICAS, f"a replica was lost:\n{client('INFO', 'replication')}"
