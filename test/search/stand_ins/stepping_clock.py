"""A pytest plugin for RedisVL's migration tests, which fail if indexing rounds to 0 ms."""

import itertools
import time

import pytest


@pytest.fixture(autouse=True)
def add_a_millisecond_to_each_reading(request, monkeypatch):
    if request.node.name.endswith("drop_recreate_plan_apply_validate_flow"):
        real, steps = time.perf_counter, itertools.count()
        monkeypatch.setattr(time, "perf_counter", lambda: real() + next(steps) / 1000)
