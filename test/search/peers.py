"""The servers that search and time series are compared with."""

import os
import shutil
import tempfile
from pathlib import Path

from support import HOST, Process


def is_real_root():
    """In a user namespace of its own, root has no privileges and there is no other user."""
    return os.getuid() == 0 and Path("/proc/self/uid_map").read_text().split()[2] != "1"


class Peer(Process):
    """A server that runs without privileges, in a temporary folder that `close` removes."""

    def __init__(self, port=None):
        self.home = Path(tempfile.mkdtemp(prefix="ferric-peer-"))
        super().__init__(self.home / "data", port)
        self.directory.mkdir()
        self.unprivileged = []
        if is_real_root():
            for folder in self.home, self.directory:
                shutil.chown(folder, "nobody")
            # A change of user clears the signal that ends the server with this program.
            self.unprivileged = ["setpriv", "--reuid=nobody", "--regid=nogroup", "--clear-groups"]
            self.unprivileged += ["--pdeathsig", "KILL"]

    def close(self):
        self.stop()
        shutil.rmtree(self.home)


class Redis(Peer):
    """Redis without persistence."""

    def __init__(self, program, *options, port=None):
        super().__init__(port)
        self.command = [*self.unprivileged, program, "--bind", HOST, "--port", self.port]
        self.command += ["--dir", self.directory, "--save", "", *options]


def redis_stack(folder, port=None):
    """Runs a copy of the folder, which an unprivileged user may be unable to reach."""
    peer = Redis("bin/redis-server", port=port)
    for part in "bin", "lib":
        shutil.copytree(folder / part, peer.home / part)
    peer.command[len(peer.unprivileged)] = peer.home / "bin/redis-server"
    for module in "redisearch.so", "rejson.so", "redistimeseries.so":
        peer.command += ["--loadmodule", peer.home / "lib" / module]
    peer.env = {**os.environ, "LD_LIBRARY_PATH": str(peer.home / "lib")}
    return peer
