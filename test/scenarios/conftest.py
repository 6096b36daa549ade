"""The fixtures of all scenarios. Their processes are killed when the test ends.

A failed test shows the end of each log, and keeps its folder with the logs and the data.
"""

import itertools
import os
from pathlib import Path

import pytest
from support import HOST, Process, Server, form_cluster

LOG_LINES = 20


@pytest.fixture
def processes():
    started = []
    yield started
    for process in started:
        process.kill()
        if (log := Path(process.log)).exists():
            print(f"{log}:", *log.read_text(errors="replace").splitlines()[-LOG_LINES:], sep="\n")


@pytest.fixture
def server(tmp_path, processes):
    """Makes a server with the given settings. The test launches it."""
    numbers = itertools.count(1)

    def make(**settings):
        directory = str(tmp_path / f"server{next(numbers)}")
        processes.append(Server(os.environ["HARNESS_SERVER"], directory, **settings))
        return processes[-1]

    return make


@pytest.fixture
def cluster(server):
    """Makes the nodes of a cluster with the given settings. The test launches them."""
    return lambda size=3, **settings: form_cluster([server(**settings) for _ in range(size)])


@pytest.fixture
def redis(tmp_path, processes):
    """Makes a Redis without persistence, with the given options. The test launches it."""
    numbers = itertools.count(1)

    def make(*options):
        peer = Process(tmp_path / f"redis{next(numbers)}")
        peer.directory.mkdir()
        peer.command = ["redis-server", "--bind", HOST, "--port", peer.port]
        peer.command += ["--dir", peer.directory, "--save", "", *options]
        processes.append(peer)
        return peer

    return make
