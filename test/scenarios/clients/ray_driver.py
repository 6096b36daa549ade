"""The Ray job of test_systems.py: `ADDRESS write BYTES` until killed, or `ADDRESS read ROUNDS`."""

import itertools
import os
import sys

import ray
from ray.experimental.internal_kv import _internal_kv_exists, _internal_kv_put


@ray.remote
class Counter:
    count = 0

    def next(self):
        self.count += 1
        return self.count


def write(value_bytes):
    Counter.options(name="counter", lifetime="detached").remote()
    for number in itertools.count(1):
        assert ray.get(ray.get_actor("counter").next.remote()) == number
        # Calls of an actor alone do not make the control service write.
        existed = _internal_kv_put(f"round{number}", os.urandom(value_bytes), overwrite=False)
        assert not existed, "the write was applied twice"
        print("round done", flush=True)


def read(rounds):
    for number in range(1, rounds + 1):
        assert _internal_kv_exists(f"round{number}"), f"round {number} is lost"


address, action, amount = sys.argv[1:]
ray.init(address, namespace="check")
{"write": write, "read": read}[action](int(amount))
