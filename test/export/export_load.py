"""The data of `scripts/check export`."""

from support import noise

LIBRARY = "#!lua name=lib\nredis.register_function('seven', function() return 7 end)"


def commands(megabytes):
    """Every type that all targets hold. Strings, a list and a stream each take a third."""
    for name, count in (("small", 3), ("large", 700)):
        for i in range(count):
            yield "RPUSH", f"{name}:list", i, noise()[i : 2 * i]
            yield "SADD", f"{name}:set", f"member {i}"
            yield "SADD", f"{name}:integers", i - 2
            yield "HSET", f"{name}:hash", i, noise()[i : i + 9]
            yield "ZADD", f"{name}:zset", i / 7 if i else "-inf", i
            yield "XADD", f"{name}:stream", f"{i + 1}-1", f"field{i % 2}", i
            yield "PFADD", f"{name}:hll", i
        yield "XGROUP", "CREATE", f"{name}:stream", "group", 0
        yield (
            "XREADGROUP",
            "GROUP",
            "group",
            "worker",
            "COUNT",
            300,
            "STREAMS",
            f"{name}:stream",
            ">",
        )
        yield "XDEL", f"{name}:stream", "2-1"
    yield "XGROUP", "CREATE", "empty stream", "group", "$", "MKSTREAM"
    yield "SET", b"\0\xff\r\n", b"", "PXAT", 4102444800123
    yield "SET", "", -12345
    yield "SETBIT", "bitmap", 40_000_000, 1
    yield "FUNCTION", "LOAD", LIBRARY
    for i in range(megabytes * 1024 // 3):
        value = noise()[i % 1_000_000 : i % 1_000_000 + 1024]
        yield "SET", f"key:{i}", value
        yield "RPUSH", "paged:list", value
        yield "XADD", "paged:stream", f"{i + 1}-0", "field", value
    yield "SELECT", 15
    yield "SET", "last", "database"
