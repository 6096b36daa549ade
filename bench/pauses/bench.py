"""The program of `scripts/bench pauses`."""

import argparse
import multiprocessing
import random
import shutil
import subprocess
import time
from multiprocessing.connection import Connection

from support import HOST, Client, Server, cpu_seconds, encode, wait_until

BATCH = 1000
# Several times as long as a sync, so that one connection keeps up.
SET_INTERVAL_S = 0.005
# Changes between the conversion to pages and the crash.
LATE_CHANGES = 10_000
TIMED_REQUESTS = 300_000
# The commands that change and that read an element. `%b` stands for its name.
COMMANDS = {
    "hash": ("HSET k %b 1", "HGET k %b"),
    "set": ("SADD k %b", "SISMEMBER k %b"),
    "zset": ("ZADD k __rand_int__ %b", "ZSCORE k %b"),
}
NAME = "user:__rand_int__"


def fill(client: Client, command: str, key: str, count: int, padding: int = 0) -> None:
    """Adds elements with the names that redis-benchmark makes of `NAME`, and random padding."""
    name = b"$%d\r\nuser:%%012d%%b\r\n" % (len(NAME) + padding)
    score = b"$7\r\n%07d\r\n"
    element = {"HSET": name + score, "ZADD": score + name}.get(command, name)
    for first in range(0, count, BATCH):
        numbers = range(first, min(count, first + BATCH))
        tails = [random.randbytes(padding) for _ in numbers] if padding else [b""] * len(numbers)
        values: list[tuple[object, ...]] = list(zip(numbers, tails))
        if command in ("HSET", "ZADD"):
            scores = (number * 7919 % 9_999_991 for number in numbers)
            is_hash = command == "HSET"
            values = list(zip(numbers, tails, scores) if is_hash else zip(scores, numbers, tails))
        words = len(numbers) * element.count(b"$") + 2
        head = b"*%d\r\n" % words + encode([command, key])[4:]
        client.socket.sendall(head + b"".join(element % it for it in values))
        if not isinstance(reply := client.read(), int):
            raise SystemExit(f"{command}: {reply}")


def wait_until_idle(client: Client) -> None:
    pid = int(client.info("server")["process_id"])

    def is_idle() -> bool:
        before = cpu_seconds(pid)
        time.sleep(1)
        return bool(cpu_seconds(pid) - before < 0.1)

    wait_until("the background work is done", is_idle)


def print_row(*cells: str) -> None:
    print("| " + " | ".join(cells) + " |", flush=True)


def print_heading(*cells: str) -> None:
    print_row(*cells)
    print("|---" + "|--:" * (len(cells) - 1) + "|")


def bystander(port: int, control: Connection) -> None:
    """Sets a key at a fixed rate until told to stop. A latency counts from when its SET was due."""
    client = Client(port)
    while control.recv():
        latencies, due = [], time.monotonic()
        while not latencies or not control.poll() or due < time.monotonic():
            time.sleep(max(0, due - time.monotonic()))
            client("SET", "{a}other", 1)
            latencies.append(time.monotonic() - due)
            due += SET_INTERVAL_S
        control.recv()
        control.send(sorted(latencies))


def long_commands(options: argparse.Namespace) -> None:
    count = options.elements or 200_000
    server = Server(options.server, f"{options.directory}/store", max_memory="32mb").launch()
    client = server.connect()
    for command, key in [("ZADD", "{a}zset"), ("SADD", "{a}set"), ("RPUSH", "{a}list")]:
        fill(client, command, key, count, padding=100)
    for _ in range(0, count, BATCH):
        client.pipeline([("XADD", "{a}stream", "*", "f", random.randbytes(100))] * BATCH)
    third, store = count // 3, "ZUNIONSTORE {a}out 1 {a}k WEIGHTS 2"
    script = "return(redis.call('ZREMRANGEBYRANK',KEYS[1],0,ARGV[1]))"
    # Each runs on a copy of a collection, under the name {a}k. All keys are in one shard.
    cases = [
        ("`ZREMRANGEBYRANK`, all but 100", "zset", ["ZREMRANGEBYRANK {a}k 0 -101"]),
        ("`ZREMRANGEBYRANK`, a third", "zset", [f"ZREMRANGEBYRANK {{a}}k 0 {third}"]),
        ("`ZPOPMIN`, a tenth", "zset", [f"ZPOPMIN {{a}}k {count // 10}"]),
        ("`SPOP`, a tenth", "set", [f"SPOP {{a}}k {count // 10}"]),
        ("`LPOP`, a third", "list", [f"LPOP {{a}}k {third}"]),
        ("`LTRIM`, all but 100", "list", ["LTRIM {a}k 0 99"]),
        ("`LREM`, no match", "list", ["LREM {a}k 0 none"]),
        ("`XTRIM`, all but 100", "stream", ["XTRIM {a}k MAXLEN 100"]),
        ("`ZUNIONSTORE`", "zset", [store]),
        ("`ZRANGESTORE`, a third", "zset", [f"ZRANGESTORE {{a}}out {{a}}k 0 {third}"]),
        ("`SUNIONSTORE`", "set", ["SUNIONSTORE {a}out {a}k {a}none"]),
        ("`SORT … STORE`, a third", "list", [f"SORT {{a}}k ALPHA LIMIT 0 {third} STORE {{a}}out"]),
        ("`ZUNIONSTORE` in `MULTI`", "zset", ["MULTI", store, "EXEC"]),
        ("`ZREMRANGEBYRANK` in a script", "zset", [f"EVAL {script} 1 {{a}}k {third}"]),
    ]
    control, other_end = multiprocessing.Pipe()
    multiprocessing.Process(target=bystander, args=(server.port, other_end), daemon=True).start()
    wait_until_idle(client)
    print_heading("command", "takes, ms", "`SET` p99, ms", "`SET` maximum, ms")
    for name, source, commands in cases:
        client("COPY", "{a}" + source, "{a}k")
        control.send(True)
        began = time.monotonic()
        client.pipeline([command.split() for command in commands])
        took = time.monotonic() - began
        control.send(False)
        latencies = control.recv()
        p99 = latencies[len(latencies) * 99 // 100]
        print_row(name, *(f"{it * 1000:.0f}" for it in (took, p99, latencies[-1])))
        client("DEL", "{a}k", "{a}out")
    control.send(False)
    server.kill()


def benchmark(server: Server, command: str, count: int, *options: object) -> float:
    """Requests per second."""
    arguments = ["-h", HOST, "-p", server.port, "-r", count, "--csv", *options]
    words = ["redis-benchmark", *map(str, arguments), *command.replace("%b", NAME).split()]
    output = subprocess.run(words, check=True, capture_output=True, text=True).stdout
    return float(output.splitlines()[-1].split(",")[1].strip('"'))


def pipelined_rate(server: Server, command: str, count: int, seconds: float) -> float:
    """redis-benchmark ends by count, so it is repeated until it has run for `seconds`."""
    requests = 0
    elapsed = 0.0
    while elapsed <= seconds:
        rate = benchmark(server, command, count, "-n", TIMED_REQUESTS, "-c", 8, "-P", 16)
        requests += TIMED_REQUESTS
        elapsed += TIMED_REQUESTS / rate
    return requests / elapsed


def first_command(server: Server, lookup: str) -> str:
    """Starts the server, and times a lookup that is sent as soon as it answers."""
    client = server.launch().connect()
    began = time.monotonic()
    if not client(*lookup.replace("%b", "user:000000000001").split()):
        raise SystemExit("the element is missing")
    return f"{(time.monotonic() - began) * 1000:.0f}"


def restart(options: argparse.Namespace) -> None:
    count = options.elements or 5_000_000
    print_heading("value", "after a stop, ms", "after `kill -9`, ms", "reads/s", "changes/s")
    for kind in [options.only] if options.only else COMMANDS:
        change, lookup = COMMANDS[kind]
        for form, limit in [("with pages", count // 2), ("whole", 0)]:
            directory = f"{options.directory}/store"
            server = Server(options.server, directory, max_memory="4gb", max_whole_elements=limit)
            client = server.launch().connect()
            fill(client, change.split()[0], "k", count)
            wait_until_idle(client)
            # Half of the names are new, so that SADD changes something too.
            benchmark(server, change, 2 * count, "-n", LATE_CHANGES, "-c", 4)
            server.kill()
            after_crash = first_command(server, lookup)
            wait_until_idle(server.client())
            reads = pipelined_rate(server, lookup, count, options.seconds)
            writes = pipelined_rate(server, change, 2 * count, options.seconds)
            server.stop()
            after_stop = first_command(server, lookup)
            server.kill()
            shutil.rmtree(directory)
            rates = [f"{it / 1000:.0f} K" for it in (reads, writes)]
            print_row(f"{kind}, {form}", after_stop, after_crash, *rates)


def main() -> None:
    parser = argparse.ArgumentParser()
    parser.add_argument("scene", choices=["commands", "restart"])
    parser.add_argument("--server", required=True)
    parser.add_argument("--directory", required=True)
    parser.add_argument("--elements", type=int)
    parser.add_argument("--seconds", type=float, default=0)
    parser.add_argument("--only", choices=list(COMMANDS))
    options = parser.parse_args()
    (long_commands if options.scene == "commands" else restart)(options)


if __name__ == "__main__":
    main()
