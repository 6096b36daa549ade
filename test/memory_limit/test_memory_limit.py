"""Serves far more data than a memory limit allows, with default settings. The server runs in a
control group that this check creates, and must not be killed: not while the data are written,
overwritten and read, nor when it recovers from a crash. Needs root and the memory controller:
ends with status 77, having tested nothing, without them.

  scripts/check memory-limit                           2560 MiB of 1 KiB values under 256 MiB
  scripts/check memory-limit --data 400 --limit 256    both in MiB
  scripts/check memory-limit --durability async
  scripts/check memory-limit --neighbor 250            another process takes 250 MiB of the limit
  scripts/check memory-limit --collections 300         small, medium and paged collections
                                                       instead, used by 32 clients for 300 s
  scripts/check memory-limit --mix 600                 every command family instead, plainly,
                                                       pipelined, in transactions, in scripts and
                                                       over HTTP, on ten budgets of data for 600 s,
                                                       with an archive, a cloud tier, eight
                                                       replicas, and libraries and scripts
  scripts/check memory-limit --time-series             a history of ten budgets instead, whose first
                                                       range after a crash must take under 2 s
  scripts/check memory-limit --slow-readers 40         this many clients instead, which ask for
                                                       almost 4 MiB each while 24 MiB are free, or
                                                       write while 12 MiB are free; and many more
                                                       subscribers that do not read
  scripts/check memory-limit --limit 512 --threads 64  with the threads of a host of 64 cores, and
                                                       clients forced across them
"""

import json
import random
import re
import resource
import select
import signal
import socket
import sys
from collections import Counter
from contextlib import closing, suppress
from http.client import HTTPConnection
from itertools import takewhile
from pathlib import Path

import background
import history
import large_collections
import pytest
from control_group import memory_limit
from support import (
    TIMEOUT_S,
    Client,
    Process,
    encode,
    free_port,
    incompressible,
    seed,
    wait_until,
)
from support.machine import harness_program, positive

DEFAULT_DATA_MIB = 2560
VALUE_BYTES = 1024
PIPELINE = 1024
# Every key of the first tenth is written twice, so that compaction runs too.
OVERWRITTEN_PART = 10
MAX_READS = 100_000
# It grows by at most 50 MiB a second.
NEIGHBOR = """
import signal, sys, time
kept = []
for _ in range(int(sys.argv[1])):
    kept.append(b'x' * (1 << 20))
    time.sleep(0.02)
signal.pause()"""


def pytest_addoption(parser):
    for name in ("--data", "--neighbor", "--threads", "--collections", "--mix", "--slow-readers"):
        parser.addoption(name, type=positive)
    parser.addoption("--time-series", action="store_true")
    parser.addoption("--limit", type=positive, default=256)
    parser.addoption("--durability", choices=("quorum", "async"), default="quorum")


@pytest.fixture
def group(options):
    with memory_limit(options.limit) as group:
        yield group


@pytest.fixture
def node(server, group, options):
    """A server in the group. The test starts it."""
    node = server(max_memory="", distribution="", durability=options.durability)
    node.command = group.command(*node.command)
    node.env["ERL_EPMD_PORT"] = str(free_port())
    if threads := options.threads:
        node.configure(threads=threads, spread_clients="always")
        # The VM would start no more dirty schedulers than this machine has cores.
        node.env["ERL_ZFLAGS"] = f"+SDcpu {threads}:{threads} {node.env.get('ERL_ZFLAGS', '')}"
    yield node
    if threads:
        assert network_threads(node) >= threads


@pytest.fixture
def start(node, group, options):
    """Starts the server and its neighbor, and returns the budget in MiB that it has chosen."""

    def start():
        node.launch().connect()
        if options.neighbor:
            neighbor = Process(f"{node.directory}.neighbor")
            neighbor.command = group.command(sys.executable, "-c", NEIGHBOR, options.neighbor)
            neighbor.launch()
        pattern = re.compile(r"memory budget (\d+) MiB")
        return int(wait_until("the log names the budget", lambda: pattern.search(node.output()))[1])

    return start


def network_threads(node):
    names = []
    for task in Path(f"/proc/{node.process.pid}/task").iterdir():
        # A thread may have ended meanwhile.
        with suppress(OSError):
            names.append((task / "comm").read_text())
    return names.count("ferric-net\n")


def value(number):
    return incompressible(number, VALUE_BYTES)


def test_strings_are_served_before_and_after_a_crash(node, group, start, options):
    keys = (options.data or DEFAULT_DATA_MIB) * (1 << 20) // VALUE_BYTES

    def send(phase, numbers, command, expected):
        client, peak = Client(node.port, is_binary=True), 0
        for first in range(0, len(numbers), PIPELINE):
            batch = numbers[first : first + PIPELINE]
            for number, reply in zip(batch, client.pipeline(list(map(command, batch)))):
                assert reply == expected(number), f"{phase}: wrong reply for key {number}"
            peak = max(peak, group.unreclaimable())
        print(f"{phase}: at most {peak >> 20} MiB of memory that the kernel cannot reclaim")

    def read():
        sample = random.Random(seed()).sample(range(keys), min(keys // 4, MAX_READS))
        send("read", sample, lambda n: ("GET", b"k%011d" % n), value)
        assert node.client()("DBSIZE") == keys

    start()
    for count in (keys, keys // OVERWRITTEN_PART):
        send("write", range(count), lambda n: ("SET", b"k%011d" % n, value(n)), lambda _: "OK")
    assert node.client()("SAVE") == "OK"
    read()
    group.kill()
    start()
    read()


@pytest.mark.only_with("collections")
def test_collections_are_served_to_many_clients(node, group, start, options):
    start()
    data_bytes = (options.data or DEFAULT_DATA_MIB) << 20
    large_collections.write_and_use(node.port, data_bytes, options.collections, group.unreclaimable)


@pytest.mark.only_with("time_series")
def test_a_long_history_is_served_before_and_after_a_crash(node, group, start, options):
    budget_mib = start()
    batches = history.write(node.client(), (options.data or 10 * budget_mib) << 20)
    history.read_all(node.client(), batches)
    print(f"the budget is {budget_mib} MiB, and {group.unreclaimable() >> 20} MiB are in use")
    group.kill()
    start()
    history.read_first_range(node.client(), batches)
    history.read_all(node.client(), batches)


@pytest.mark.only_with("slow_readers")
@pytest.mark.parametrize("keys", [36, 1], ids=["on-workers", "on-event-loops"])
def test_many_small_replies_do_not_exceed_the_reserve(node, group, start, options, keys):
    start()
    observer, values = node.client(), [incompressible(n, 3_600_000 // keys) for n in range(keys)]
    observer.pipeline([("SET", *it) for it in enumerate(values)])
    command, expected = (["MGET", *range(keys)], values) if keys > 1 else (["GET", 0], values[0])
    readers = [Client(node.port, is_binary=True) for _ in range(options.slow_readers)]
    group.limit.write_text(str(group.unreclaimable() + group.kernel_bytes() + (24 << 20)))
    wait_until("the budget has followed", lambda: budget_bytes(observer) <= 32 << 20)
    for reader in readers:
        reader.socket.sendall(encode(command))
    for reader in readers:
        readable, _, _ = select.select([reader.socket], [], [], TIMEOUT_S)
        assert readable, f"a client waits for others to read:\n{observer('CLIENT', 'LIST')}"
    replies = []
    for reader in readers:
        with suppress(ConnectionError):
            replies.append(reader.read())
    assert all(it == expected or str(it).startswith("OOM other requests") for it in replies)
    assert len(replies) + int(observer.info("stats")["evicted_clients"]) >= len(readers)
    # A worker can refuse its command. An event loop has run it already, and can only disconnect.
    assert keys == 1 or (len(replies) == len(readers) and expected in replies)
    assert Client(node.port, is_binary=True)(*command) == expected


@pytest.mark.only_with("slow_readers")
@pytest.mark.parametrize(
    ("is_shared", "lines", "rounds"),
    [(True, 150_000, 1), (False, 150_000, 8), (False, 1_400_000, 1)],
    ids=["one-channel", "own-channels", "long-messages"],
)
def test_http_subscribers_that_do_not_read_exhaust_no_memory(
    node, start, options, is_shared, lines, rounds
):
    http_port = free_port()
    node.configure(http_port=http_port)
    start()
    channels = [0 if is_shared else n for n in range(5 * options.slow_readers)]
    subscribers = [subscribe_over_http(http_port, channel) for channel in channels]
    assert all(subscribers)
    publisher, message = node.client(), b"a line\n" * lines
    for channel in channels * rounds:
        [reply] = publisher.exchange([("PUBLISH", channel, message)])
        assert reply in range(len(subscribers) + 1) or str(reply).startswith("OOM other requests")
    assert publisher("SET", "key", "value") == "OK"


@pytest.mark.only_with("slow_readers")
@pytest.mark.parametrize(("length", "count"), [(15, 100), (15_000, 1)], ids=["short", "copied"])
def test_the_queues_of_many_subscribers_grow_without_exhausting_memory(
    node, start, options, length, count
):
    allow_all_files()
    http_port = free_port()
    node.configure(http_port=http_port)
    start()
    publisher = node.client()
    fill_cache(publisher, options)
    attempts = (subscribe_over_http(http_port, 0) for _ in range(16 * options.limit))
    subscribers = list(takewhile(bool, attempts))
    print(f"{len(subscribers)} subscribers")
    assert 4 * options.limit < len(subscribers) < 16 * options.limit
    for _ in range(100):
        counts = publisher.pipeline([("PUBLISH", 0, "m" * length)] * count)
        assert max(counts) <= len(subscribers)
    assert publisher("SET", "key", "value") == "OK"
    for subscriber in subscribers:
        subscriber.socket.close()
    wait_until("subscribers are admitted again", lambda: subscribe_over_http(http_port, 0))


@pytest.mark.only_with("slow_readers")
@pytest.mark.parametrize("path", [b"/get/key", b"/v1/keys?count=1"], ids=["value", "no-session"])
def test_idle_http_connections_exhaust_no_memory(node, start, options, path):
    allow_all_files()
    http_port = free_port()
    node.configure(http_port=http_port)
    start()
    client = node.client()
    fill_cache(client, options)
    assert client("SET", "key", "v" * 30_000) == "OK"
    attempts = (connect_over_http(http_port, path) for _ in range(36 * options.limit))
    clients = list(takewhile(bool, attempts))
    print(f"{len(clients)} connections")
    assert 4 * options.limit < len(clients) < 36 * options.limit
    assert client("SET", "key", "value") == "OK"


@pytest.mark.only_with("slow_readers")
@pytest.mark.parametrize(
    ("path", "body"),
    [
        pytest.param(b"/get/key", b"", id="read"),
        pytest.param(b"/v1/keys/key", b"", id="key"),
        pytest.param(b"/getex/key", b"", id="write"),
        pytest.param(b"/multi-exec", b'[["GET","key"]]', id="transaction"),
        pytest.param(b"/set/other", b"v" * 60_000, id="body"),
        pytest.param(b"/set/other", b"v" * 100_000, id="body-that-waits"),
    ],
)
def test_a_burst_of_long_http_requests_exhausts_no_memory(node, start, options, path, body):
    allow_all_files()
    http_port = free_port()
    node.configure(http_port=http_port)
    start()
    client = node.client()
    fill_cache(client, options)
    assert client("SET", "key", "v" * 200_000) == "OK"
    attempts = (connect_over_http(http_port, b"/get/none") for _ in range(6 * options.limit))
    sockets = [it.socket for it in takewhile(bool, attempts)]
    assert len(sockets) > 4 * options.limit
    request = b"%s %s HTTP/1.1\r\nhost: localhost\r\ncontent-length: %d\r\n\r\n%s"
    request %= (b"POST" if body else b"GET", path, len(body), body)
    for it in sockets:
        while not it.recv(4096).endswith(b"null}"):
            pass
    # The stopped server finds all requests at once.
    node.process.send_signal(signal.SIGSTOP)
    for it in sockets:
        it.sendall(request)
    node.process.send_signal(signal.SIGCONT)
    statuses = Counter(it.recv(12) for it in sockets)
    print(statuses)
    assert b"HTTP/1.1 200" in statuses and set(statuses) <= {b"HTTP/1.1 200", b"HTTP/1.1 503"}
    for it in sockets:
        it.close()
    wait_until("long replies are sent again", lambda: connect_over_http(http_port, b"/get/key"))


@pytest.mark.only_with("slow_readers")
def test_an_http_pipeline_ends_at_a_read_that_is_refused(node, group, start, options):
    http_port = free_port()
    node.configure(http_port=http_port)
    start()
    client = node.client()
    assert client("SET", "key", "v" * 20_000) == "OK"
    writers = [connect_over_http(http_port, b"/get/none") for _ in range(200)]
    unfinished = b"POST /set/other HTTP/1.1\r\nhost: localhost\r\ncontent-length: 60001\r\n\r\n"
    before = group.unreclaimable()
    for writer in writers:
        writer.socket.sendall(unfinished + b"v" * 60_000)
    wait_until("the bodies have arrived", lambda: group.unreclaimable() > before + (9 << 20))
    group.limit.write_text(str(group.unreclaimable() + group.kernel_bytes() + (32 << 20)))

    def send_pipeline():
        with closing(HTTPConnection("127.0.0.1", http_port, timeout=TIMEOUT_S)) as connection:
            connection.request("POST", "/pipeline", '[["GET","key"],["INCR","runs"]]')
            return [next(iter(it)) for it in json.load(connection.getresponse())]

    wait_until("the memory is full", lambda: not connect_over_http(http_port, b"/get/key"))
    assert send_pipeline() == ["error", "error"] and client("GET", "runs") is None
    for writer in writers:
        writer.socket.shutdown(socket.SHUT_RDWR)
    wait_until("there is room again", lambda: send_pipeline()[0] == "result")
    group.limit.write_text(str(options.limit << 20))
    wait_until("pipelines run again", lambda: send_pipeline() == ["result", "result"])


@pytest.mark.only_with("slow_readers")
def test_http_clients_that_do_not_read_exhaust_no_memory(node, start, options):
    http_port = free_port()
    node.configure(http_port=http_port)
    start()
    client = node.client()
    fill_cache(client, options)
    assert client("SET", "key", "line\n" * 200_000) == "OK"
    attempts = (connect_over_http(http_port, b"/get/key") for _ in range(2 * options.limit))
    readers = list(takewhile(bool, attempts))
    print(f"{len(readers)} clients")
    assert 10 < len(readers) < 2 * options.limit
    readers.clear()
    wait_until("long replies are sent again", lambda: connect_over_http(http_port, b"/get/key"))


def fill_cache(client, options):
    for first in range(0, (options.limit << 20) // VALUE_BYTES, PIPELINE):
        client.pipeline([("SET", key, value(key)) for key in range(first, first + PIPELINE)])


def allow_all_files():
    _, max_files = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (max_files, max_files))


@pytest.mark.only_with("slow_readers")
@pytest.mark.parametrize("length", [300_000, 500_000, 1_000_000])
def test_one_long_message_to_many_subscribers_exhausts_no_memory(
    node, group, start, options, length
):
    start()
    publisher = node.client()
    subscribers = [Client(node.port) for _ in range(12 * options.slow_readers)]
    assert all(it("SUBSCRIBE", "news") == ["subscribe", "news", 1] for it in subscribers)
    group.limit.write_text(str(group.unreclaimable() + group.kernel_bytes() + (34 << 20)))
    wait_until("the budget has followed", lambda: budget_bytes(publisher) <= 48 << 20)
    assert publisher("PUBLISH", "news", "m" * length) == len(subscribers)
    # No client reads before the server has begun to send to all of them.
    for subscriber in subscribers:
        with suppress(ConnectionError):
            subscriber.socket.recv(1, socket.MSG_PEEK)
    assert publisher("PING") == "PONG"


def subscribe_over_http(port, channel):
    return connect_over_http(port, b"/subscribe/%d" % channel)


def connect_over_http(port, path):
    """The client, or None if the server has no memory for it."""
    client = wait_until("HTTP is served", lambda: Client(port))
    client.socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 64 << 10)
    client.socket.sendall(b"GET %s HTTP/1.1\r\nhost: localhost\r\n\r\n" % path)
    status = client.socket.recv(12)
    assert status in (b"HTTP/1.1 200", b"HTTP/1.1 503")
    return client if status.endswith(b"200") else None


@pytest.mark.only_with("slow_readers")
def test_writes_are_refused_while_the_smallest_budget_does_not_fit(node, group, start, options):
    start()
    observer, large = node.client(), incompressible(0, 1 << 20)
    assert observer("SET", "key", "value") == "OK"
    writers = [Client(node.port) for _ in range(options.slow_readers)]
    group.limit.write_text(str(group.unreclaimable() + group.kernel_bytes() + (12 << 20)))

    def is_refused(client, *command):
        return str(client.exchange([command])[0]).startswith("OOM the container has no memory")

    wait_until("writes are refused", lambda: is_refused(observer, "INCR", "n"))
    assert all(is_refused(it, "SET", "key", large) for it in writers)
    assert observer("GET", "key") == "value"
    group.limit.write_text(str(options.limit << 20))
    wait_until("writes resume", lambda: observer("SET", "key", large) == "OK")


def budget_bytes(client):
    stats = client("MEMORY", "STATS")
    return stats[stats.index("budget.total") + 1]


@pytest.mark.only_with("mix")
def test_a_mix_of_all_commands_starves_no_background_work(node, start, options, tmp_path):
    mix, http_port = Process(tmp_path / "mix"), free_port()
    mix.command = [harness_program("memory-mix"), "--port", node.port, "--http-port", http_port]
    node.configure(
        http_port=http_port,
        archive=tmp_path / "archive",
        cloud_tier_local_limit=f"{(options.data or 4 * options.limit) // 2}mb",
        serve_replicas="yes",
        serve_replicas_target="redis8",
        serve_replicas_modules="yes",
        serve_replicas_max_lag="64gb",
    )
    budget_mib = start()
    mix.command += ["--data", options.data or 10 * budget_mib, "--seconds", options.mix]
    background.accompany(node.port, mix)
    print(re.search("VmHWM.*", Path(f"/proc/{node.process.pid}/status").read_text())[0])
