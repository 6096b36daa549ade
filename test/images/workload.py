"""A short redis-py workload: workload.py standalone|cluster|sentinel HOST PORT.

REDISCLI_AUTH has the password. Leaves 1000 in the key {MODE}:count.
"""

import os
import sys

import redis

KEYS = 1000


def connect(mode, host, port):
    options = {"password": os.environ["REDISCLI_AUTH"], "decode_responses": True}
    if mode == "sentinel":
        # Without a password, which the Sentinel port must not ask for unless one is set.
        return redis.Sentinel([(host, port)], sentinel_kwargs={}, **options).master_for("mymaster")
    client = redis.RedisCluster if mode == "cluster" else redis.Redis
    return client(host=host, port=port, **options)


def main(mode, host, port):
    client = connect(mode, host, int(port))
    prefix = f"{{{mode}}}"
    names = [f"{prefix}:{number}" for number in range(KEYS)]

    pipeline = client.pipeline()
    for number, name in enumerate(names):
        pipeline.set(name, name, ex=3600)
        pipeline.incr(f"{prefix}:count")
        pipeline.hset(f"{prefix}:hash", name, number)
        pipeline.rpush(f"{prefix}:list", name)
        pipeline.zadd(f"{prefix}:ranking", {name: number})
    pipeline.execute()

    assert client.mget(names) == names
    assert 0 < client.ttl(names[0]) <= 3600
    assert client.hlen(f"{prefix}:hash") == KEYS
    assert client.lrange(f"{prefix}:list", 0, -1) == names
    assert client.zrange(f"{prefix}:ranking", 0, -1) == names
    assert client.eval("return redis.call('GET', KEYS[1])", 1, f"{prefix}:count") == str(KEYS)


if __name__ == "__main__":
    main(*sys.argv[1:])
