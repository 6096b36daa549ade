"""The redis-py client of test_leader_failures.py, which describes its arguments and output."""

import json
import os
import sys
import threading
import time
import uuid

from redis import Redis
from redis.backoff import NoBackoff
from redis.retry import Retry

HOST, PORT, NAME = sys.argv[1:]
# Limits the load. With twenty writers, some write is still in flight at most times.
INTERVAL_S = 0.02
SCRIPT = "return {redis.call('INCR', KEYS[1]), redis.call('INCR', KEYS[1])}"
stopping = threading.Event()


def increment(batch, key, count):
    for _ in range(count):
        batch.incr(key)
    return batch.execute()


def push(client, _key):
    job = str(uuid.uuid4())
    client.rpush("jobs", job)
    return [job]


def pop(client, _key):
    source, job = client.blpop([f"{NAME}:stop", "jobs"], 0)
    if source == "jobs":
        return [job]
    stopping.set()
    return []


CALLS = {
    "incr": lambda client, key: [client.incr(key)],
    "pipeline": lambda client, key: increment(client.pipeline(transaction=False), key, 20),
    "transaction": lambda client, key: increment(client.pipeline(transaction=True), key, 3),
    "script": lambda client, key: client.eval(SCRIPT, 1, key),
    "push": push,
    "pop": pop,
}


def repeat(kind):
    client = Redis(
        HOST, int(PORT), retry=Retry(NoBackoff(), 0), socket_timeout=None, decode_responses=True
    )
    connection = client.client_id()
    while not stopping.is_set():
        began = time.monotonic()
        values = CALLS[kind](client, f"{NAME}:{kind}")
        # One write, so that the threads' lines do not mix.
        os.write(1, f"{json.dumps([kind, time.monotonic() - began, values])}\n".encode())
        if kind != "pop":
            time.sleep(INTERVAL_S)
    # Even without retries, the pool replaces a connection that was closed between two calls.
    assert client.client_id() == connection, "the connection was replaced"


def fail(failure):
    os.write(2, f"{failure.thread.name}: {failure.exc_value}\n".encode())
    os._exit(1)


threading.excepthook = fail
threads = [threading.Thread(target=repeat, args=[kind], name=kind) for kind in CALLS]
for thread in threads:
    thread.start()
for thread in threads:
    thread.join()
