"""The data of `scripts/check export`, as commands for `redis-cli --pipe`: export_load.py MEGABYTES.

Every type that all targets hold, and strings, a list and a stream of a third of that size each.
"""

import random
import sys

from support import encode, seed

out = sys.stdout.buffer
noise = random.Random(seed()).randbytes(1 << 20)
LIBRARY = "#!lua name=lib\nredis.register_function('seven', function() return 7 end)"


def send(*words):
    out.write(encode(words))


def fill(megabytes):
    for name, count in (("small", 3), ("large", 700)):
        for i in range(count):
            send("RPUSH", f"{name}:list", i, noise[i : 2 * i])
            send("SADD", f"{name}:set", f"member {i}")
            send("SADD", f"{name}:integers", i - 2)
            send("HSET", f"{name}:hash", i, noise[i : i + 9])
            send("ZADD", f"{name}:zset", i / 7 if i else "-inf", i)
            send("XADD", f"{name}:stream", f"{i + 1}-1", f"field{i % 2}", i)
            send("PFADD", f"{name}:hll", i)
        send("XGROUP", "CREATE", f"{name}:stream", "group", 0)
        send("XREADGROUP", "GROUP", "group", "worker", "COUNT", 300, "STREAMS", f"{name}:stream", ">")
        send("XDEL", f"{name}:stream", "2-1")
    send("XGROUP", "CREATE", "empty stream", "group", "$", "MKSTREAM")
    send("SET", b"\0\xff\r\n", b"", "PXAT", 4102444800123)
    send("SET", "", -12345)
    send("SETBIT", "bitmap", 40_000_000, 1)
    send("FUNCTION", "LOAD", LIBRARY)
    for i in range(megabytes * 1024 // 3):
        value = noise[i % 1_000_000 : i % 1_000_000 + 1024]
        send("SET", f"key:{i}", value)
        send("RPUSH", "paged:list", value)
        send("XADD", "paged:stream", f"{i + 1}-0", "field", value)
    send("SELECT", 15)
    send("SET", "last", "database")


fill(int(sys.argv[1]))
