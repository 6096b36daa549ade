"""Runs unmodified ioredis, node-redis and BullMQ, each in ordinary and in Cluster mode, while one
group is split into two and then three. Any error or wrong reply fails the check.
test/cluster/README.md describes what the clients do.

Exits with status 77 if the clients cannot be installed. After a failure, logs and data are kept.
"""

from support import await_ready, clients, free_port, wait_until

RUNNER = "test/cluster/sharding_node/run"
LIBRARIES = ("ioredis", "node-redis", "bullmq")
CLIENTS = [*LIBRARIES, *(f"{it}-cluster" for it in LIBRARIES), "messages", "shard-channels"]


def test_no_client_notices_a_split(cluster, tmp_path):
    def split(parent, child, slots):
        own = child[0].setting("cluster_nodes")
        for node in child:
            # Without the first group in its list, it would found a cluster of its own.
            node.configure(cluster_nodes=f"{first[0].setting('cluster_nodes')},{own}")
            node.launch()
        await_ready(parent)
        for node in child:
            wait_until("the node has booted", lambda it=node: it.http_get("/health/live"))
        parent[0].tool("cluster", "split", "--yes", *own.split(","), "--slots", slots)
        await_ready(child)

    clients.install(RUNNER)
    # An election on a busy machine would be a fault.
    first, second, third = (cluster(2, election_ms=5000) for _ in range(3))
    for node in (*first, *second, *third):
        node.configure(health_port=free_port(), redis_cluster_port=free_port())
    await_ready([node.launch() for node in first])
    ports = {"ORDINARY_PORT": first[1].port, "SEED_PORT": first[0].setting("redis_cluster_port")}
    stages = clients.Stages(tmp_path, CLIENTS, RUNNER, **ports)
    stages.complete("one-group")
    split(first, second, "5461-16383")
    stages.complete("two-groups")
    split(second, third, "10923-16383")
    stages.complete("three-groups")
    stages.finish()
