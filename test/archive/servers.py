"""Servers, restores and waits of the checks that use an archive."""

import subprocess

from support import Server, form_cluster, wait_until


class Site:
    """Servers with their data in one directory, and archives in one bucket."""

    def __init__(self, program, directory, bucket):
        self.program, self.directory, self.bucket, self.count = program, directory, bucket, 0

    def server(self, name, **settings):
        # Little memory makes for small segments.
        settings = {"max_memory": "32mb", "archive_shutdown_timeout": 20, **settings}
        return Server(self.program, f"{self.directory}/{name}", **settings)

    def nodes(self, names, **settings):
        return form_cluster([self.server(name, **settings) for name in names])

    def restore(self, *arguments):
        command = [self.program, "restore", *map(str, arguments)]
        return subprocess.run(command, capture_output=True, text=True, timeout=600, check=False)

    def restored(self, archive, *arguments):
        self.count += 1
        name = f"restored{self.count}"
        outcome = self.restore(archive, f"{self.directory}/{name}", "--verify", *arguments)
        assert outcome.returncode == 0, (arguments, outcome.stdout, outcome.stderr)
        return name


def node_with(nodes, field, value):
    def find():
        return next((it for it in nodes if it.client().info().get(field) == value), None)

    return wait_until(f"a node is {value}", find)


def leader_of(nodes):
    """A client of the leader. A follower may not know yet of all that is committed."""
    return node_with(nodes, "ferricstore_cluster_role", "leader").connect()


def wait_for_archive(client):
    def is_complete():
        info = client.info()
        return info["archive_restorable"] == "1" and info["archive_lag_bytes"] == "0"

    wait_until("everything is archived", is_complete)
