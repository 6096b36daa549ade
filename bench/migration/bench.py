"""The program of `scripts/bench migration`, which describes its options."""

import argparse
import os
import random
import statistics
import threading
import time

from migration.servers import Node, Source, cut_over
from support import encode, wait_until

VALUE_BYTES = 200
TICKS_A_SECOND = 200


def writes(keys, count, generator):
    """Half of them overwrite a value, and the others have to read what is there."""
    value, commands = generator.randbytes(VALUE_BYTES), []
    for _ in range(count):
        number, kind = generator.randrange(keys), generator.randrange(10)
        choices = [
            ("SETRANGE", f"key:{number}", 0, "changed"),
            ("INCR", f"counter:{number % 10_000}"),
            ("HSET", f"hash:{number % 10_000}", number % 7, number),
            ("ZINCRBY", "ranking", 1, number % 10_000),
            ("RPUSH", "queue", number) if number % 2 else ("LPOP", "queue"),
        ]
        commands.append(choices[kind] if kind < 5 else ("SET", f"key:{number}", value))
    return b"".join(map(encode, commands))


def send(client, ticks, is_stopped):
    """Sends the prepared commands on schedule, over and over."""
    client.socket.sendall(encode(["CLIENT", "REPLY", "OFF"]))
    began, tick = time.monotonic(), 0
    while not is_stopped.wait(max(0, began + tick / TICKS_A_SECOND - time.monotonic())):
        try:
            client.socket.sendall(ticks[tick % len(ticks)])
        except OSError:
            return
        tick += 1


def measure(options, name, memory, ticks):
    directory = f"{options.directory}/{memory}"
    source = Source(directory, options.source, ["--enable-debug-command", "yes"])
    node, is_stopped = Node(directory, options.server, memory), threading.Event()
    try:
        client, target = source.launch().connect(), node.launch().connect()
        client("DEBUG", "POPULATE", options.keys, "key", VALUE_BYTES)
        began = time.monotonic()
        target("REPLICAOF", "127.0.0.1", source.port)
        wait_until("it has synced", lambda: node.status()["state"] == "streaming")
        sync_s = time.monotonic() - began

        threading.Thread(
            target=send, args=(source.client(), ticks, is_stopped), daemon=True
        ).start()
        processed = lambda: int(client.info("stats")["total_commands_processed"])
        began, before, lags = time.monotonic(), processed(), []
        while time.monotonic() < began + options.seconds:
            client("INCR", "marker")
            asked = time.monotonic()
            if client("WAIT", 1, 60_000) != 1:
                raise SystemExit("the migration is more than a minute behind")
            lags.append((time.monotonic() - asked) * 1000)
            time.sleep(0.05)
        rate = (processed() - before) / (time.monotonic() - began)

        began = time.monotonic()
        cut_over(client, target)
        target("INCR", "marker")
        pause_ms = (time.monotonic() - began) * 1000
        lag = f"{statistics.median(lags):.0f} / {max(lags):.0f}"
        print(f"| {name} | {sync_s:.1f} | {rate:,.0f} | {lag} | {pause_ms:.0f} |", flush=True)
    finally:
        is_stopped.set()
        source.kill()
        node.kill()


def main():
    parser = argparse.ArgumentParser(prog="scripts/bench migration")
    for name in ("--server", "--directory"):
        parser.add_argument(name, required=True, type=os.path.abspath)
    parser.add_argument("--source", default="redis-server")
    parser.add_argument("--keys", type=int, default=2_000_000)
    parser.add_argument("--rate", type=int, default=100_000)
    parser.add_argument("--seconds", type=int, default=30)
    parser.add_argument("--cold-memory", default="128mb")
    options = parser.parse_args()
    generator, count = random.Random(1), TICKS_A_SECOND * min(options.seconds, 10)
    ticks = [writes(options.keys, options.rate // TICKS_A_SECOND, generator) for _ in range(count)]
    print("| memory budget | full sync, s | writes/s | lag, ms: median / highest | cutover, ms |")
    print("|---|---:|---:|---:|---:|", flush=True)
    measure(options, "2 GiB", "2gb", ticks)
    measure(options, options.cold_memory, options.cold_memory, ticks)


main()
