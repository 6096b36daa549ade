"""Runs the consumer of docs/guides/change-feed.md, as it is printed there."""

import os
import pathlib
import subprocess
import sys

GUIDE = pathlib.Path(__file__).parents[3] / "docs/guides/change-feed.md"
FUTURE_MS = 4_102_444_800_000


class Consumer:
    """The guide's program in a process of its own, and the copy that its output describes."""

    def __init__(self, port, copy):
        program = GUIDE.read_text().split("```python\n")[1].split("```")[0]
        environment = {**os.environ, "REDIS_URL": f"redis://127.0.0.1:{port}"}
        # Ends the program, and so the test, if an event never comes.
        command = ["timeout", "120", sys.executable, "-c", program]
        self.process = subprocess.Popen(command, env=environment, stdout=subprocess.PIPE, text=True)
        self.copy = copy

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.process.terminate()
        self.process.wait()

    def wait_for(self, expected):
        """A value is given as it is printed if it is text."""
        wanted = {repr(key): it if isinstance(it, str) else repr(it) for key, it in expected.items()}
        while self.copy != wanted:
            line = self.process.stdout.readline().strip()
            assert line, f"the consumer ended with {self.copy}, not {wanted}"
            key, _, value = line.partition(" ")
            if line == "clear":
                self.copy.clear()
            elif value == "None":
                self.copy.pop(key, None)
            elif key != "retrying:":
                self.copy[key] = value


def check(client, port):
    client.flushall()
    client.mset({"user:1": "Ada", "other": "x"})
    copy = {}
    with Consumer(port, copy) as consumer:
        consumer.wait_for({b"user:1": b"Ada"})
        client.hset("user:2", "name", "Grace")
        client.delete("user:1")
        consumer.wait_for({b"user:2": {b"name": b"Grace"}})
    client.rename("user:2", "user:3")
    with Consumer(port, copy) as consumer:
        consumer.wait_for({b"user:3": {b"name": b"Grace"}})
        client.swapdb(0, 1)
        client.set("user:4", "Edsger")
        consumer.wait_for({b"user:4": b"Edsger"})
        client.set("user:4", "Barbara", pxat=FUTURE_MS)
        client.hset("user:5", "name", "Alan")
        client.pexpireat("user:5", FUTURE_MS)
        until = f" until {FUTURE_MS}"
        consumer.wait_for({b"user:4": f"b'Barbara'{until}", b"user:5": f"{{b'name': b'Alan'}}{until}"})
    assert client.execute_command("FERRICSTORE.CONSUMER", "DEL", "search-index") == 1
    client.flushall()
