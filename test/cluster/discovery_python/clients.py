"""redis-py in Cluster and Sentinel mode. ../README.md describes the rounds and stages."""

import os
import sys
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import redis
from redis.cluster import ClusterNode, LoadBalancingStrategy, RedisCluster
from redis.sentinel import Sentinel

HOST = "127.0.0.1"
PASSWORD = os.environ["STORE_PASSWORD"]
STAGE = Path(os.environ["STAGE_FILE"])
SCRIPT = "return redis.call('GET', KEYS[1])"


def ports(name):
    return [int(port) for port in os.environ[name].split()]


def say(line):
    sys.stdout.write(line + "\n")
    sys.stdout.flush()


def cluster():
    def connect(**options):
        nodes = [ClusterNode(HOST, port) for port in ports("CLUSTER_PORTS")]
        return RedisCluster(startup_nodes=nodes, password=PASSWORD, **options)

    client = connect()
    reader = connect(load_balancing_strategy=LoadBalancingStrategy.ROUND_ROBIN)
    messages = client.pubsub()
    messages.ssubscribe("py-cluster")
    return client, reader, client.spublish, messages.get_sharded_message


def sentinel():
    sentinels = Sentinel([(HOST, port) for port in ports("SENTINEL_PORTS")], password=PASSWORD)
    client = sentinels.master_for("mymaster")
    messages = client.pubsub()
    messages.subscribe("py-sentinel")
    return client, sentinels.slave_for("mymaster"), client.publish, messages.get_message


def expect(name, what, found, expected):
    if found != expected:
        say(f"wrong {name}: {what} is {found!r}, not {expected!r}")
        os._exit(1)


def has_heard(receive, text):
    while message := receive(timeout=0.05):
        if message["data"] == text:
            return True
    return False


def work(name, connect):
    client, reader, publish, receive = connect()
    script = client.register_script(SCRIPT)
    errors, acknowledged, done = Counter(), 0, None
    while (stage := STAGE.read_text()) != "end":
        number = acknowledged + 1
        key, value = f"{name}:{number}", str(number).encode()
        try:
            count = client.execute_command("ONCE", key, 600, "INCR", name)
            expect(name, "the counter", count, number)
            transaction = client.pipeline(transaction=True)
            replies = transaction.set(key, value).get(key).execute()
            expect(name, "the transaction", replies[1], value)
            acknowledged = number
            expect(name, "a replica's value", reader.get(key), value)
            expect(name, "the script's value", script([key]), value)
            publish(name, value)
            if has_heard(receive, value) and done != stage:
                done = stage
                say(f"done {name} {stage}")
        except (redis.RedisError, redis.exceptions.RedisClusterException) as error:
            errors[type(error).__name__] += 1
        time.sleep(0.05)
    for number in range(1, acknowledged + 1):
        expect(name, f"key {number}", client.get(f"{name}:{number}"), str(number).encode())
    say(f"{name} {redis.__version__}: {acknowledged} rounds, errors: {dict(errors)}")


def guarded(name, connect):
    try:
        work(name, connect)
    except Exception as error:  # noqa: BLE001 - the other thread would hide it
        say(f"wrong {name}: {error!r}")
        os._exit(1)


with ThreadPoolExecutor() as pool:
    pool.map(guarded, ["py-cluster", "py-sentinel"], [cluster, sentinel])
