"""The program behind `scripts/check cloud-tier`.

It starts the release itself, with the bucket that the environment names.
"""

import argparse
import hashlib
import os
import random
import signal
import subprocess
import sys
import time
from contextlib import contextmanager

import support
from support import Client, Refused, seed, wait_until

MIB = 1 << 20
NOISE = random.Random(seed()).randbytes(4 * MIB)

parser = argparse.ArgumentParser()
for option in ("program", "work", "data-dir"):
    parser.add_argument("--" + option)
for option in ("health-port", "data", "limit", "value"):
    parser.add_argument("--" + option, type=int)
parser.add_argument("--bucket", default="s3://test/store")
args = parser.parse_args()
KEYS = args.data * MIB // args.value


def info(client):
    fields = client.info("ferricstore").items()
    return {k.removeprefix("cloud_tier_"): int(v) if v.isdigit() else v for k, v in fields}


def expect(what, found, wanted):
    if found != wanted:
        sys.exit(f"{what}: expected {wanted!r:.200}, found {found!r:.200}")


class Server(support.Server):
    def __init__(self, name):
        super().__init__(args.program, f"{args.work}/{name}", health_port=args.health_port)
        self.configure(max_memory="16mb", cloud_tier_delete_delay=1)

    def client(self):
        return Client(self.port, is_binary=True)

    def start(self, **settings):
        limits = {"cloud_tier_local_limit": f"{args.limit}mb", "cloud_tier_timeout": ""}
        self.configure(data_dir=args.data_dir, cloud_tier=args.bucket, **limits)
        self.configure(**settings)
        return self.launch().connect()

    def tool(self, *words):
        command = [args.program, *words]
        done = subprocess.run(command, env=self.env, capture_output=True, timeout=900, check=False)
        return done.returncode, (done.stdout + done.stderr).decode()


def value(number, size=args.value):
    """Incompressible, and different for each number."""
    tag = hashlib.md5(b"%d" % number).digest()
    start = int.from_bytes(tag[:4], "little") % (len(NOISE) - size)
    return tag + NOISE[start : start + size - len(tag)]


def batches(numbers):
    size = max(1, min(256, 2 * MIB // args.value))
    return (numbers[first : first + size] for first in range(0, len(numbers), size))


def load(client, numbers):
    for batch in batches(numbers):
        expect("SET", set(client.pipeline([("SET", f"k{n}", value(n)) for n in batch])), {"OK"})


def verify(client, numbers):
    for batch in batches(numbers):
        for number, found in zip(batch, client.pipeline([("GET", f"k{n}") for n in batch])):
            expect(f"GET k{number}", found, value(number))


def collections():
    """Commands that write one large value of each kind, and one that reads it."""
    items = [value(number, 1000) for number in range(3000)]
    return [
        ([("HSET", "hash", n, item) for n, item in enumerate(items[:300])], ("HGET", "hash", 7)),
        ([("SADD", "set", item) for item in items[:100]], ("SISMEMBER", "set", items[7])),
        ([("ZADD", "zset", n, it) for n, it in enumerate(items[:100])], ("ZRANGE", "zset", 0, -1)),
        ([("RPUSH", "list", item) for item in items], ("LRANGE", "list", 0, -1)),
        (
            [("XADD", "stream", n + 1, "f", item) for n, item in enumerate(items)],
            ("XRANGE", "stream", "-", "+"),
        ),
        ([("JSON.SET", "json", "$", '{"a":[1,2]}')], ("JSON.GET", "json")),
    ]


def check_outage(client, reads):
    def refused(what, reply):
        expect(what, str(reply).split()[0] if isinstance(reply, Refused) else reply, "TRYAGAIN")

    for command in (("GET", "k1"), ("MGET", "k2", "local"), *reads):
        refused(command[0], client.exchange([command])[0])
    transaction = [("MULTI",), ("SET", "partial", 1), ("GET", "k3"), ("EXEC",)]
    refused("EXEC", client.exchange(transaction)[-1])
    script = "redis.call('SET', KEYS[1], 1) return redis.pcall('GET', KEYS[2])"
    refused("EVAL", client.exchange([("EVAL", script, 2, "partial", "k4")])[0])
    refused("BLPOP", client.exchange([("BLPOP", "list", 1)])[0])
    expect("what they have written", client("EXISTS", "partial"), 0)
    expect("FCALL", client("FCALL", "seven", 0), 7)
    local = [("EXISTS", "k5"), ("TYPE", "hash"), ("TTL", "k6"), ("DEL", "k7"), ("SET", "k7", value(7))]
    expect("commands without values", client.pipeline(local), [1, "hash", -1, 1, "OK"])
    expect("KEYS", len(client("KEYS", "k*")), KEYS)
    expect("a local value", client("GET", "local"), b"here")
    expect("damaged keys", info(client)["damaged_keys"], 0)


@contextmanager
def restarted_in_outage(server):
    """Crashes the server once it is within its limit, and starts it while the bucket hangs."""
    client = server.client()
    wait_until("the limit holds", lambda: info(client)["local_bytes"] <= args.limit * MIB)
    expect("SET", client("SET", "local", "here"), "OK")
    print(f"loaded {args.data} MiB; {info(client)['remote_bytes'] // MIB} MiB are remote")
    server.kill()
    service = int(os.environ["BUCKET_PID"])
    os.kill(service, signal.SIGSTOP)
    try:
        yield server.start(cloud_tier_timeout=300)
    finally:
        os.kill(service, signal.SIGCONT)


def local_keys(client, reads, contents):
    """The keys that can be read during an outage. Their values have to be right."""
    strings = [(("GET", f"k{number}"), value(number)) for number in range(1, 5)]
    keys = []
    for read, content in (*strings, *zip(reads, contents)):
        reply = client.exchange([read])[0]
        if not isinstance(reply, Refused):
            expect(f"{read[0]} during the outage", reply, content)
            keys.append(read[1])
    return keys


def displace_local_values(server):
    """Writes newer data. Old values can be local, since reads and compaction affect what leaves."""
    server.kill()
    client = server.start()
    first = client("DBSIZE")
    for batch in batches(range(first, first + args.limit * MIB // args.value)):
        client.pipeline([("SET", f"newer{number}", value(number)) for number in batch])


def check(server):
    client = server.start()
    library = "#!lua name=l\nredis.register_function('seven', function() return 7 end)"
    expect("FUNCTION LOAD", client("FUNCTION", "LOAD", library), b"l")
    for writes, _ in collections():
        client.pipeline(writes)
    reads = [read for _, read in collections()]
    contents = client.pipeline(reads)
    load(client, range(KEYS))
    deadline = time.monotonic() + support.TIMEOUT_S
    while True:
        with restarted_in_outage(server) as client:
            if not (local := local_keys(client, reads, contents)):
                check_outage(client, reads)
                break
        if time.monotonic() > deadline:
            sys.exit(f"{local} never leave the local disk")
        print(f"{local} are still local")
        displace_local_values(server)
    wait_until("the outage ends", lambda: client("GET", "k1") == value(1))
    print("a restart during an outage served local keys and refused remote values")

    server.kill()
    status, report = server.tool("check", "--bucket", args.bucket, args.data_dir)
    expect("check", status, 0)
    expect("check uses its bucket throughout", report.count("cannot tell whether"), 0)
    client = server.start(cloud_tier_timeout=60_000)
    verify(client, range(KEYS))
    expect("collections", client.pipeline(reads), contents)
    expect("doctor names the misses", " misses, " in server.tool("doctor")[1], True)
    expect("the backup", client("FERRICSTORE.BACKUP", f"{args.work}/backup"), "OK")
    for batch in batches(range(KEYS // 8, KEYS)):
        client("DEL", *(f"k{number}" for number in batch))

    server.kill()
    client = server.start(cloud_tier_local_limit=0, cloud_tier_timeout=60_000)
    wait_until("the bucket is empty", lambda: info(client)["state"] == "off")
    for data_dir, keys in ((args.data_dir, KEYS // 8), (f"{args.work}/backup", KEYS)):
        server.kill()
        client = server.start(cloud_tier="", cloud_tier_local_limit="", data_dir=data_dir)
        verify(client, range(keys))
        expect("collections", client.pipeline(reads), contents)
    print("the store that came back and its backup are complete without the bucket")


signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
the_server = Server("server")
try:
    check(the_server)
except BaseException:
    subprocess.run(["tail", "-n", "20", the_server.log], stdout=sys.stderr, check=False)
    raise
finally:
    the_server.kill()
