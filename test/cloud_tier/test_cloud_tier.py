"""Runs the cloud tier against MinIO: a load of all types beyond the local limit, a crash and a
restart during an outage, a backup, and the way back. Ends with status 77 without MinIO.

  scripts/check cloud-tier                        1024 MiB with a local limit of 128 MiB
  scripts/check cloud-tier --data 48 --limit 16   both in MiB
"""

import os
import signal
import time
from contextlib import contextmanager

import support
from support import Client, Refused, free_port, incompressible, wait_until
from support.machine import positive

MIB = 1 << 20
VALUE_BYTES = 16_384
BATCH = 128


def pytest_addoption(parser):
    parser.addoption("--data", type=positive, default=1024)
    parser.addoption("--limit", type=positive, default=128)


def info(client):
    fields = client.info("ferricstore").items()
    return {k.removeprefix("cloud_tier_"): int(v) if v.isdigit() else v for k, v in fields}


def expect(what, found, wanted):
    """Without pytest's comparison, which is slow for large values."""
    if found != wanted:
        raise AssertionError(f"{what}: expected {wanted!r:.200}, found {found!r:.200}")


class Server(support.Server):
    def __init__(self, program, directory, bucket, limit_mib):
        super().__init__(program, directory, health_port=free_port())
        self.bucket, self.limit_mib = bucket, limit_mib
        self.configure(max_memory="16mb", cloud_tier_delete_delay=1)

    def client(self):
        return Client(self.port, is_binary=True)

    def start(self, **settings):
        limits = {"cloud_tier_local_limit": f"{self.limit_mib}mb", "cloud_tier_timeout": ""}
        self.configure(data_dir=self.directory, cloud_tier=self.bucket, **limits)
        self.configure(**settings)
        return self.launch().connect()


def value(number, size=VALUE_BYTES):
    return incompressible(number, size)


def batches(numbers):
    return (numbers[first : first + BATCH] for first in range(0, len(numbers), BATCH))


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


def check_outage(client, reads, keys):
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
    local = [
        ("EXISTS", "k5"),
        ("TYPE", "hash"),
        ("TTL", "k6"),
        ("DEL", "k7"),
        ("SET", "k7", value(7)),
    ]
    expect("commands without values", client.pipeline(local), [1, "hash", -1, 1, "OK"])
    expect("KEYS", len(client("KEYS", "k*")), keys)
    expect("a local value", client("GET", "local"), b"here")
    expect("damaged keys", info(client)["damaged_keys"], 0)


@contextmanager
def restarted_in_outage(server):
    """Crashes the server once it is within its limit, and starts it while the bucket hangs."""
    client = server.client()
    wait_until("the limit holds", lambda: info(client)["local_bytes"] <= server.limit_mib * MIB)
    expect("SET", client("SET", "local", "here"), "OK")
    print(f"{info(client)['remote_bytes'] // MIB} MiB are remote")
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
    for batch in batches(range(first, first + server.limit_mib * MIB // VALUE_BYTES)):
        client.pipeline([("SET", f"newer{number}", value(number)) for number in batch])


def check(server, data_mib):
    keys, backup = data_mib * MIB // VALUE_BYTES, f"{server.directory}.backup"
    client = server.start()
    library = "#!lua name=l\nredis.register_function('seven', function() return 7 end)"
    expect("FUNCTION LOAD", client("FUNCTION", "LOAD", library), b"l")
    for writes, _ in collections():
        client.pipeline(writes)
    reads = [read for _, read in collections()]
    contents = client.pipeline(reads)
    load(client, range(keys))
    deadline = time.monotonic() + support.TIMEOUT_S
    while True:
        with restarted_in_outage(server) as client:
            if not (local := local_keys(client, reads, contents)):
                check_outage(client, reads, keys)
                break
        assert time.monotonic() <= deadline, f"{local} never leave the local disk"
        print(f"{local} are still local")
        displace_local_values(server)
    wait_until("the outage ends", lambda: client("GET", "k1") == value(1))
    print("a restart during an outage served local keys and refused remote values")

    server.kill()
    report = server.tool("check", "--bucket", server.bucket, server.directory, timeout_s=900)
    expect("check uses its bucket throughout", report.count("cannot tell whether"), 0)
    client = server.start(cloud_tier_timeout=60_000)
    verify(client, range(keys))
    expect("collections", client.pipeline(reads), contents)
    assert " misses, " in server.tool("doctor", status=None)
    expect("the backup", client("FERRICSTORE.BACKUP", backup), "OK")
    for batch in batches(range(keys // 8, keys)):
        client("DEL", *(f"k{number}" for number in batch))

    server.kill()
    client = server.start(cloud_tier_local_limit=0, cloud_tier_timeout=60_000)
    wait_until("the bucket is empty", lambda: info(client)["state"] == "off")
    for data_dir, count in ((server.directory, keys // 8), (backup, keys)):
        server.kill()
        client = server.start(cloud_tier="", cloud_tier_local_limit="", data_dir=data_dir)
        verify(client, range(count))
        expect("collections", client.pipeline(reads), contents)


def test_the_tier_outlasts_an_outage_and_gives_everything_back(release, minio, tmp_path, options):
    check(Server(release, tmp_path / "data", f"{minio}/store", options.limit), options.data)
