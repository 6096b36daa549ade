"""Waits of the checks that use an archive."""

from support import wait_until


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
