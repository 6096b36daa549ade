"""The clients of `scripts/check upgrade`: one writer for each port on the command line.

Each request on standard input is answered with one line. A wrong reply ends the program.

    write [PORT]   wait until every writer, or this one, has had more writes acknowledged
    verify         read back all acknowledged writes, each through the port that took it
    stop
"""

import os
import sys
import threading
import time

from support import Client, Refused, wait_until

ROUNDS_PER_STEP = 50
ROUNDS_PER_READ = 100
# The year 2100, in milliseconds.
FAR_FUTURE = 4_102_444_800_000
SHORT_TTL_MS = 20


def fail(message):
    print(message, file=sys.stderr, flush=True)
    os._exit(1)


def run(client, commands):
    replies = client.pipeline([command.split() for command in commands])
    return [None if reply is None else str(reply) for reply in replies]


def value_of(name):
    # Some are long enough to be compressed.
    return name * (400 if name.endswith("0") else 2)


def writes_of(name):
    value = value_of(name)
    return [
        f"SET plain:{name} {value}",
        f"SET lasting:{name} {value} PXAT {FAR_FUTURE}",
        f"SET expired:{name} {value} PX {SHORT_TTL_MS}",
        f"SET persisted:{name} {value} EX 3600",
        f"PERSIST persisted:{name}",
        f"SET deleted:{name} {value} EX 3600",
        f"DEL deleted:{name}",
        f"HSET hash {name} {name}",
        f"ZADD sorted 1 {name}",
    ]


def expectations_of(name):
    value = value_of(name)
    return {
        f"GET plain:{name}": value,
        f"GET lasting:{name}": value,
        f"PEXPIRETIME lasting:{name}": str(FAR_FUTURE),
        f"GET expired:{name}": None,
        f"GET persisted:{name}": value,
        f"TTL persisted:{name}": "-1",
        f"GET deleted:{name}": None,
        f"HGET hash {name}": name,
        f"ZSCORE sorted {name}": "1",
    }


class Writer(threading.Thread):
    def __init__(self, port, pause_s=0.02):
        super().__init__(daemon=True)
        self.port, self.pause_s = port, pause_s
        self.acknowledged = []

    def run(self):
        connection, number = None, 0
        while True:
            number += 1
            name = f"{self.port}.{number}"
            try:
                connection = connection or Client(self.port)
                run(connection, writes_of(name))
                self.acknowledged.append(name)
            except (OSError, Refused):
                connection = None
            time.sleep(self.pause_s)

    def await_rounds(self, count=ROUNDS_PER_STEP):
        wanted = len(self.acknowledged) + count
        wait_until(f"port {self.port} takes writes", lambda: len(self.acknowledged) >= wanted)

    def verify(self):
        names = list(self.acknowledged)
        time.sleep(2 * SHORT_TTL_MS / 1000)
        for start in range(0, len(names), ROUNDS_PER_READ):
            expected = {}
            for name in names[start : start + ROUNDS_PER_READ]:
                expected |= expectations_of(name)
            for command, reply in zip(expected, self.read(list(expected)), strict=True):
                if reply != expected[command]:
                    fail(f"{command} returned {reply!r:.60}, not {expected[command]!r:.60}")
        return len(names) * len(writes_of(""))

    def read(self, commands):
        # The leader may change at any time.
        return wait_until(f"port {self.port} answers", lambda: run(Client(self.port), commands))


def main():
    writers = {port: Writer(int(port)) for port in sys.argv[1:]}
    for writer in writers.values():
        writer.start()
    for line in sys.stdin:
        request, *ports = line.split()
        if request == "write":
            for port in ports or writers:
                writers[port].await_rounds()
            print("written", flush=True)
        elif request == "verify":
            count = sum(writer.verify() for writer in writers.values())
            print(f"{count} writes verified", flush=True)
        else:
            return


if __name__ == "__main__":
    main()
