"""The source's data, and random writes to it."""

import random
import threading

from support import Refused

MAX_SHORT_TTL_MS = 300
LARGE_VALUE_BYTES = 9 << 20

# Writes about ARGV[2] bytes in keys from number ARGV[1] on, and returns the next number.
FILL = """
local n, left, noise = tonumber(ARGV[1]), tonumber(ARGV[2]), ARGV[3]
math.randomseed(n)
local function text(most)
  local len, at = math.random(most), math.random(#noise - most)
  left = left - len
  return string.sub(noise, at, at + len - 1)
end
while left > 0 do
  local key, kind, words = 'bulk:' .. n, n % 20, {}
  if kind > 4 then
    redis.call('SET', key, text(8000))
  elseif kind == 4 then
    for i = 1, math.random(10) do redis.call('XADD', key, '*', 'field', text(1000)) end
  else
    for i = 1, math.random(20) do
      if kind >= 2 then words[#words + 1] = i end
      words[#words + 1] = text(800)
    end
    redis.call(({'RPUSH', 'SADD', 'HSET', 'ZADD'})[kind + 1], key, unpack(words))
  end
  if n % 7 == 0 then redis.call('EXPIRE', key, 86400) end
  n = n + 1
end
return n
"""

LIBRARY = """#!lua name=counters
redis.register_function('bump', function(keys) return redis.call('INCR', keys[1]) end)"""


def fill(client, size, seed):
    """Stores about `size` bytes that do not compress. Returns the number of `bulk:` keys."""
    noise = random.Random(seed).randbytes(1 << 20)
    large = [("RPUSH", False), ("HSET", True), ("ZADD", True), ("SADD", False)]
    # Each is larger than what the server takes from a snapshot in one command.
    for command, is_paired in large[: max(1, size >> 28)]:
        elements = [noise[at * 64 : at * 64 + 4096] for at in range(LARGE_VALUE_BYTES // 4096)]
        words = [word for pair in enumerate(elements) for word in pair] if is_paired else elements
        client(command, f"large:{command}", *words)
        size -= LARGE_VALUE_BYTES
    count = 0
    for done in range(0, max(size, 1 << 20), 32 << 20):
        count = client("EVAL", FILL, 0, count, min(max(size - done, 1 << 20), 32 << 20), noise)
    client("FUNCTION", "LOAD", LIBRARY)
    return count


class Writer(threading.Thread):
    """Sends random writes of all types, most of which would show if they were applied twice."""

    def __init__(self, source, bulk_keys, seed, is_paced):
        super().__init__(daemon=True)
        self.client, self.bulk_keys, self.random = source.client(), bulk_keys, random.Random(seed)
        self.has_field_expiry = self.client("COMMAND", "INFO", "HPEXPIRE") != [None]
        self.is_paced = is_paced
        self.count, self.failure, self.is_stopped = 0, None, threading.Event()

    def run(self):
        try:
            # The pause leaves processor time to the servers: about 10,000 commands a second.
            while not self.is_stopped.wait(0.01):
                commands = [command for _ in range(100) for command in self.step()]
                for command, reply in zip(commands, self.client.exchange(commands)):
                    if isinstance(reply, Refused) and "no such key" not in str(reply):
                        raise Refused(f"{command[:3]}: {reply}")
                self.count += len(commands)
                if self.is_paced:
                    # However slow the machine is, the migration catches up.
                    self.client("WAIT", 1, 1000)
        except (OSError, Refused) as failure:
            self.failure = failure

    def check(self):
        if self.failure:
            raise SystemExit(f"the writer has failed: {self.failure}")

    def stop(self):
        self.is_stopped.set()
        self.join()
        self.check()

    def step(self):
        pick, number = self.random.choice, self.random.randrange
        text, member = self.random.randbytes(number(1, pick([10, 100, 2000]))), number(300)
        ttl = pick([number(1, MAX_SHORT_TTL_MS), 86_400_000])
        kind = pick(["string", "counter", "list", "set", "hash", "zset", "stream", "other", "bulk"])
        key, other = (f"{kind}:{number(40)}" for _ in range(2))
        if kind == "bulk":
            return [self.change_of_bulk(number(self.bulk_keys), text)]
        if kind != "other" and number(40) == 0:
            renewal = [("PEXPIRE", key, number(1, MAX_SHORT_TTL_MS)), ("PERSIST", key)]
            return pick(
                [[("PEXPIRE", key, ttl)], renewal, [("RENAME", key, other)], [("DEL", key)]]
            )
        choices = {
            "string": [
                [("SET", key, text, "PX", ttl)],
                [("APPEND", key, text)],
                [("SETRANGE", key, member, text)],
                [("MSET", key, text, other, member)],
                [("BITFIELD", key, "INCRBY", "u8", member, 1)],
            ],
            "counter": [
                [("INCR", key)],
                [("MULTI",), ("INCRBY", key, member), ("DECRBY", other, member), ("EXEC",)],
                [("EVAL", "return redis.call('INCRBY', KEYS[1], redis.call('TIME')[2])", 1, key)],
                [("FCALL", "bump", 1, key)],
            ],
            "list": [
                [("RPUSH", key, text, member)],
                [("LPOP", key)],
                [("LMOVE", key, other, "LEFT", "RIGHT")],
                [("LTRIM", key, -500, -1)],
            ],
            "set": [
                [("SADD", key, member, text)],
                [("SPOP", key)],
                [("SINTERSTORE", key, key, key)],
            ],
            "hash": [
                [("HSET", key, member, text)],
                [("HINCRBY", key, "count", 1)],
                [("HINCRBYFLOAT", key, "float", 0.1)],
                [("HDEL", key, member)],
            ]
            + [[("HSET", key, member, 1), ("HPEXPIRE", key, ttl, "FIELDS", 1, member)]]
            * self.has_field_expiry,
            "zset": [
                [("ZINCRBY", key, 1.5, member)],
                [("ZPOPMIN", key)],
                [("GEOADD", key, number(180), number(80), f"place{member}")],
            ],
            "stream": [
                [("XADD", key, "MAXLEN", "~", 200, "*", "field", text)],
                self.consumption(f"jobs:{number(4)}", text),
            ],
            "other": [
                [("PFADD", "unique", text)],
                [("PUBLISH", "news", text)],
                [("SELECT", number(1, 4)), ("INCR", key), ("SELECT", 0)],
                [("SELECT", 1), ("COPY", key, other, "DB", 2, "REPLACE"), ("SELECT", 0)],
                [("SWAPDB", 2, 3)] if member else [("SELECT", 3), ("FLUSHDB",), ("SELECT", 0)],
            ],
        }
        return pick(choices[kind])

    def change_of_bulk(self, number, text):
        """Once the data is larger than the memory budget, these keys are cold."""
        key, kind = f"bulk:{number}", number % 20
        changes = [("LPUSH", key), ("SADD", key), ("HSET", key, "new"), ("ZINCRBY", key, 1)]
        changes += [("XADD", key, "*", "field"), ("APPEND", key)]
        return (*changes[min(kind, 5)], text)

    def consumption(self, key, text):
        script = """
            redis.pcall('XGROUP', 'CREATE', KEYS[1], 'workers', 0, 'MKSTREAM')
            redis.call('XADD', KEYS[1], 'MAXLEN', 1000, '*', 'job', ARGV[1])
            local read = redis.call('XREADGROUP', 'GROUP', 'workers', ARGV[2], 'STREAMS', KEYS[1], '>')
            if ARGV[2] ~= '0' then redis.call('XACK', KEYS[1], 'workers', read[1][2][1][1]) end"""
        return [("EVAL", script, 1, key, text, self.random.randrange(10))]
