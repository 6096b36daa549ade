"""Operations on a cluster of several groups, with real processes.

scripts/check group-operations split       the archive, the cloud tier, the change feed,
                                           backups, restores, export, verify and import
scripts/check group-operations moves       restores to each second of a move and of its way back
scripts/check group-operations migration   a Redis 8 cluster of three shards moves in under
                                           load and a failover, with equal digests
"""

import os
import random
import shutil
import subprocess
import threading
import time
from pathlib import Path
from urllib.request import Request, urlopen

import pytest
from support import (
    HOST,
    TIMEOUT_S,
    Redis,
    Refused,
    Server,
    encode,
    form_cluster,
    free_port,
    run,
    seed,
    wait_until,
)
from support.machine import peer

# The new group. It has the key "a", and group 0 has "b".
CHILD = 8192
LIBRARY = "#!lua name=lib\nredis.register_function('one', function() return 1 end)"


@pytest.fixture(autouse=True)
def places(release, tmp_path):
    """The start script, Redis 8, and the folder of the test that runs."""
    global PROGRAM, REDIS, WORK
    PROGRAM, REDIS, WORK = release, peer("redis"), tmp_path


def check(what, actual, expected):
    """Without pytest's comparison, which is slow for large values."""
    if actual != expected:
        raise AssertionError(f"{what}: expected {expected!r:.300}, got {actual!r:.300}")


def tool(*arguments, status=0, node=None):
    return run(PROGRAM, *arguments, status=status, env=node and node.env)


def fields(flat):
    return dict(zip(flat[::2], flat[1::2]))


class Node(Server):
    def __init__(self, name, **settings):
        own = {"max_memory": "256mb", "redis_cluster_port": free_port()}
        super().__init__(PROGRAM, f"{WORK}/{name}", **own, **settings)
        form_cluster([self])
        self.spec = self.env["FERRICSTORE_CLUSTER_NODES"]

    def join(self, member):
        """Starts it empty, to be added by `member`."""
        self.configure(cluster_nodes=f"{member.spec},{self.spec}")
        self.launch()
        wait_until("the node has started", lambda: "no cluster yet" in self.output())
        return self

    def group(self, number):
        client = self.client()
        client("FERRICSTORE.GROUP", "USE", number)
        return client


def new_redis(name, *options):
    return Redis(REDIS, f"{WORK}/{name}", "--enable-debug-command", "yes", *options)


def contents(client):
    """All strings of the databases 0 and 3."""
    found = {}
    for database in (3, 0):
        client("SELECT", database)
        keys = client("KEYS", "*")
        values = client("MGET", *keys) if keys else []
        found |= {(database, key): value for key, value in zip(keys, values)}
    return found


def read_feed(client, cursor):
    events = []
    while True:
        following, page = client("FERRICSTORE.CHANGES", cursor, "COUNT", 1000)
        events += map(fields, page)
        if following == cursor:
            return events
        cursor = following


def await_archive(node):
    def is_complete():
        info = node.client().info()
        return info["archive_restorable"] == "1" and info["archive_lag_bytes"] == "0"

    wait_until(f"{node.directory} is archived", is_complete)
    check("the group owns its archive", node.client().info()["archive_role"], "owner")


def start_restored(name, source, **settings):
    """Starts a cluster on each group's directory, joins them, and returns their nodes."""
    nodes = []
    for group in (0, CHILD):
        shutil.copytree(f"{source}/group-{group}", f"{WORK}/{name}{group}")
        nodes.append(Node(f"{name}{group}", **settings))
    # As before the restore, the second group lists the first one too.
    spare = Node(f"{name}-spare", **settings)
    for node in (nodes[1], spare):
        node.configure(cluster_nodes=",".join(it.spec for it in (*nodes, spare)))
    nodes.append(spare)
    for node in nodes:
        node.launch()
    for node in nodes:
        wait_until("the group leads", lambda it=node: "ferricstore_group" in it.client().info())
    tool("cluster", "meet", nodes[1].spec, node=nodes[0])
    return nodes


def check_feed(parent, cursor, scanned, expected):
    events = read_feed(parent.group(0), cursor)
    splits = [it for it in events if it["event"] == "split"]
    check("the feed announces the split", [it["group"] for it in splits], [CHILD])
    child, first = parent.group(CHILD), splits[0]["first_cursor"]
    check("the consumer continues there", child("FERRICSTORE.CONSUMER", "GET", "copy"), first)
    events += read_feed(child, first)
    check("the trim has no events", [it for it in events if it["event"] == "delete"], [])
    copy = {(it["db"], it["key"]): it["value"] for it in events if it["event"] == "set"}
    check("both feeds together have the data", scanned | copy, expected)
    call = f'FerricStore.changes("{first}", group: {CHILD}) |> Enum.count(&(&1[:key] == "a"))'
    check("Elixir reads one group", tool("rpc", f"IO.puts({call})", node=parent).strip(), "1")


def check_tools(parent, expected):
    dump = f"{WORK}/redis/dump.rdb"
    redis = new_redis("redis")
    tool("export", "-p", parent.port, "--target", "redis8", dump)
    loaded = redis.launch().connect()
    check("an export has all groups", contents(loaded), expected)
    tool("verify", parent.port, redis.port)
    loaded("SELECT", 5)
    loaded("SET", "a", 1)
    tool("verify", parent.port, redis.port, status=1)
    loaded("FLUSHDB")
    # Only the other group has this database.
    other = parent.client()
    other.pipeline([("SELECT", 5), ("SET", "a", 1)])
    tool("verify", parent.port, redis.port, status=1)
    other(
        "ACL", "SETUSER", "reader", "on", ">word", "~*", "+@read", "+@connection", "+function|list"
    )
    tool("verify", f"redis://reader:word@{HOST}:{parent.port}", redis.port, status=1)
    log = f"{WORK}/log.aof"
    commands = [["MULTI"], ["SET", "a", 2], ["SET", "b", 2], ["EXEC"], ["RENAME", "a", "b"]]
    with open(log, "wb") as file:
        file.write(b"".join(map(encode, commands)))
    arguments = ["import", "-p", parent.port, "--db", "0:5", log]
    check("import sees other groups' keys", "not empty" in tool(*arguments, status=2), True)
    other("FLUSHDB")
    check("import names what spans slots", "CROSSSLOT" in tool(*arguments, status=1), True)
    check("import runs a transaction", other("MGET", "a", "b"), ["2", "2"])
    other("FLUSHALL")
    tool("import", "-p", parent.port, "--replace", dump)
    check("import fills all groups", contents(parent.client()), expected)
    redis.kill()


def check_idempotency(node):
    """The id need not have the slot of the key, in either group."""

    def put(key):
        url = f"http://{HOST}:{node.env['FERRICSTORE_HTTP_PORT']}/v1/keys/{key}"
        headers = {"Idempotency-Key": f"request for {key}", "If-None-Match": "*"}
        with urlopen(Request(url, b"first", headers, method="PUT"), timeout=TIMEOUT_S) as response:
            return response.status

    keys, client = ["{a}put", "{b}put"], node.client()
    check("a PUT with an id works in both groups", list(map(put, keys)), [204, 204])
    check("a retry gets the first status", list(map(put, keys)), [204, 204])
    check("both keys were written", client("DEL", *keys), 2)


def test_operations_across_a_split():
    archive, tier = f"{WORK}/archive", f"{WORK}/tier"
    settings = {"archive": archive, "archive_interval_ms": 100}
    tiered = {**settings, "cloud_tier": tier, "cloud_tier_local_limit": "16mb"}
    parent = Node("parent", http_port=free_port(), **tiered).launch()
    child = Node("child", **tiered).join(parent)
    client, values = parent.connect(), random.Random(seed())
    client("FUNCTION", "LOAD", LIBRARY)
    for batch in range(24):
        keys = [f"k{batch}:{number}" for number in range(99)]
        client.pipeline([("SET", key, values.randbytes(10_000).hex()) for key in keys])
    wait_until("the tier has data", lambda: int(client.info()["cloud_tier_remote_bytes"]) > 0)
    scanned = contents(client)
    cursor = client("FERRICSTORE.CHANGES", "$")[0]
    client("FERRICSTORE.CONSUMER", "SET", "copy", cursor)
    client.pipeline([("SELECT", 3), ("MSET", "a", 0, "b", 0), ("SELECT", 0)])
    await_archive(parent)
    before, moment = contents(client), int(time.time()) + 2
    wait_until("that state has a time", lambda: time.time() > moment + 1)

    # The slow trim leaves keys of the other group in the backup.
    slots = ["--slots", f"{CHILD}-16383", "--trim-rate", 100, "--yes"]
    command = [PROGRAM, "cluster", "split", child.spec, *map(str, slots)]
    with subprocess.Popen(command, env=parent.env, stdout=subprocess.DEVNULL) as split:
        wait_until("there are two groups", lambda: len(client("FERRICSTORE.GROUP", "LIST")) == 2)
        client("MSET", "a", 1, "b", 1)
        expected = before | {(0, "a"): "1", (0, "b"): "1"}

        def back_up():
            shutil.rmtree(f"{WORK}/backup", ignore_errors=True)
            return client("FERRICSTORE.BACKUP", f"{WORK}/backup")

        wait_until("the backup is written", back_up, interval=0.2)
        check("the split ends", split.wait(TIMEOUT_S), 0)
    check("the tier survives the trim", contents(client), expected)
    check_feed(parent, cursor, scanned, expected)
    check_idempotency(parent)
    lock = 'IO.inspect(FerricStore.lock("a:lock", fn _token -> :ran end))'
    check("a fenced lock works", ":ran" in tool("rpc", lock, node=parent), True)
    client("DEL", "ferricstore:fencing-token")

    child.kill()
    child.launch().connect()("SET", "a", "restarted")
    added = Node("added", **settings).join(child)
    tool("cluster", "add", added.spec, node=child)
    latest = expected | {(0, "a"): "restarted"}
    for node in (parent, child, added):
        await_archive(node)
    listing = tool("restore", "--list", archive)
    check("each group has written one timeline", listing.count("timeline "), 2)
    check("the list names the option for a group", f"`--group {CHILD}`" in listing, True)
    tool("restore", archive, f"{WORK}/latest")
    tool("restore", archive, f"{WORK}/latest", status=2)
    for group in (0, CHILD):
        Path(f"{WORK}/latest/group-{group}/RESTORING").write_text("interrupted")
    tool("restore", archive, f"{WORK}/latest")
    tool("restore", "--to", moment, archive, f"{WORK}/earlier")
    check("a time before the split has one group", os.listdir(f"{WORK}/earlier"), ["group-0"])
    check_tools(parent, latest)
    for node in (parent, child, added):
        node.kill()

    single = Server(PROGRAM, f"{WORK}/earlier/group-0").launch()
    check("it has the data of that time", contents(single.connect()), before)
    single.kill()
    report = tool("check", f"{WORK}/backup/group-{CHILD}")
    check("check names the group", "only part of a cluster" in report, True)
    report = tool("export", "--dir", f"{WORK}/backup", "--target", "redis8", f"{WORK}/backup.rdb")
    check("a backup's export has each key once", f"exported {len(expected)} keys" in report, True)
    nodes = start_restored("from-backup", f"{WORK}/backup")
    check("the backups are a cluster", contents(nodes[1].connect()), expected)
    for node in nodes:
        node.kill()
    nodes = start_restored("from-archive", f"{WORK}/latest", **settings)
    check("the restores are a cluster", contents(nodes[1].connect()), latest)
    wait_until("it has two voters", lambda: nodes[0].client()("MSET", "a", "taken", "b", "over"))
    for node, group in zip(nodes, (0, CHILD)):
        wait_until("it takes over", lambda n=node, g=group: n.group(g)("FERRICSTORE.TAKEOVER"))
        await_archive(node)
    for node in nodes:
        node.kill()
    tool("restore", "--group", CHILD, archive, f"{WORK}/one")
    single = Server(PROGRAM, f"{WORK}/one").launch()
    found = single.connect()("MGET", "a", "b")
    check("a restored group archives as itself", found, ["taken", None])
    single.kill()
    split_again(archive, moment, before, settings)


def split_again(archive, moment, before, settings):
    """Undoes the split by a restore, and then makes another group with the same ID."""
    tool("restore", "--to", moment, "--group", 0, archive, f"{WORK}/again0")
    parent = Node("again0", **settings).launch()
    wait_until("it takes over", lambda: parent.connect()("FERRICSTORE.TAKEOVER"))
    child = Node("again1", **settings).join(parent)
    tool("cluster", "split", child.spec, "--slots", f"{CHILD}-16383", "--yes", node=parent)
    parent.client()("MSET", "a", "again", "b", "again")
    for node in (parent, child):
        wait_until("it owns", lambda it=node: it.client().info()["archive_role"] == "owner")
        await_archive(node)
        node.kill()
    tool("restore", archive, f"{WORK}/second")
    nodes = start_restored("from-second", f"{WORK}/second")
    expected = before | {(0, "a"): "again", (0, "b"): "again"}
    check("a restore has the second split's groups", contents(nodes[1].connect()), expected)
    for node in nodes:
        node.kill()

    # The group of the first split returns, and takes its folder back.
    earlier = Node("first-split", **settings)
    shutil.copytree(f"{WORK}/latest/group-{CHILD}", earlier.directory, dirs_exist_ok=True)
    earlier.launch()
    wait_until("it takes over", lambda: earlier.group(CHILD)("FERRICSTORE.TAKEOVER"))
    await_archive(earlier)
    earlier.kill()
    refusal = tool("restore", archive, f"{WORK}/mixed", status=2)
    check("a restore does not mix the two splits", "an earlier split" in refusal, True)


def move_under_writes(node, keys, target):
    """Returns when each round of writes began."""
    client, began = node.client(), []
    slots = ["--slots", f"{CHILD}-16383", "--to", str(target), "--rate", "1", "--yes"]
    command = [PROGRAM, "cluster", "move", *slots]
    with subprocess.Popen(command, env=node.env, stdout=subprocess.DEVNULL) as move:
        while move.poll() is None:
            began.append(time.time())
            client.pipeline([("SET", key, began[-1]) for key in keys])
    check("the move ends", move.returncode, 0)
    return began


def check_moment(archive, moment, began, keys, count):
    """A restore has each key once, with the last write that was complete by then, or the next."""
    directory, found = f"{WORK}/at-{moment}", []
    tool("restore", "--to", moment, archive, directory)
    servers = [Server(PROGRAM, str(it)).launch() for it in sorted(Path(directory).iterdir())]
    for server in servers:
        found += contents(server.connect()).items()
        server.kill()
    check(f"each key is in one group at {moment}", (len(found), len(dict(found))), (count, count))
    oldest = [it for it in began if it < moment][-2]
    stale = [key for key in keys if not oldest <= float(dict(found)[0, key]) <= moment]
    check("they have the values of that time", stale, [])


def test_restores_to_each_second_of_moves():
    archive = f"{WORK}/archive"
    settings = {"archive": archive, "archive_interval_ms": 100}
    first = Node("first", **settings).launch()
    second = Node("second", **settings).join(first)
    client, keys = first.connect(), [f"written:{number}" for number in range(8)]
    client.pipeline([("SET", f"fixed:{number}", "x" * 20_000) for number in range(200)])
    tool("cluster", "add-group", second.spec, "--yes", node=first)
    for node in (first, second):
        await_archive(node)
    moves = [move_under_writes(first, keys, target) for target in (1, 0, 1)]
    for node in (first, second):
        await_archive(node)
    check_tools(first, contents(client))
    tool("cluster", "remove-group", 1, "--yes", node=first)
    second.kill()
    await_archive(first)
    latest = contents(client)
    first.kill()

    for began in moves[:2]:
        for moment in range(int(began[1]) + 1, int(began[-1]) + 1):
            check_moment(archive, moment, began, keys, len(latest))
    tool("restore", archive, f"{WORK}/latest")
    check("a removed group is not restored", os.listdir(f"{WORK}/latest"), ["group-0"])
    single = Server(PROGRAM, f"{WORK}/latest/group-0").launch()
    check("the first group has all data", contents(single.connect()), latest)


def write_until(stop, source):
    """Random writes, each to the master that a redirect names."""
    choices, clients = random.Random(seed()), {it.port: it.client() for it in source}
    while not stop.wait(0.002):
        key, item = choices.randrange(500), choices.randrange(50)
        command = choices.choice(
            [
                ("INCR", f"n{key}"),
                ("RPUSH", f"l{key}", item),
                ("HSET", f"h{key}", item, key),
                ("ZADD", f"z{key}", item, key + item),
                ("SADD", f"s{key}", item),
                ("SET", f"t{key}", item, "EX", 9000),
                ("DEL", f"{choices.choice('nlhzst')}{key}"),
            ]
        )
        (reply,) = clients[source[0].port].exchange([command])
        if isinstance(reply, Refused) and str(reply).startswith("MOVED"):
            clients[int(str(reply).rpartition(":")[2])].exchange([command])


def test_migration_from_a_redis_cluster():
    options = ["--cluster-enabled", "yes", "--repl-diskless-sync-delay", 0, "--cluster-port"]
    buses = [free_port() for _ in range(4)]
    source = [new_redis(f"redis{bus}", *options, bus).launch() for bus in buses]
    admins = [it.connect() for it in source]
    shards = [(0, 5460), (5461, 10922), (10923, 16383)]
    for admin, slots in zip(admins, shards):
        admin("CLUSTER", "ADDSLOTSRANGE", *slots)
    for admin in admins[1:]:
        admin("CLUSTER", "MEET", HOST, source[0].port, buses[0])
    for admin in admins:
        wait_until("the source is up", lambda it=admin: "state:ok" in it("CLUSTER", "INFO"))
    replicate = ("CLUSTER", "REPLICATE", admins[2]("CLUSTER", "MYID"))
    wait_until("it replicates", lambda: admins[3](*replicate))
    wait_until("it has synced", lambda: admins[3].info()["master_link_status"] == "up")
    stop = threading.Event()
    writer = threading.Thread(target=write_until, args=(stop, source), daemon=True)
    writer.start()

    first = Node("group0").launch()
    nodes = [Node(f"group{n}").join(first) for n in (1, 2)]
    client = first.connect()
    follow = ["import", "-p", first.port, "--follow", f"{HOST}:{source[0].port}"]
    advice = tool(*follow, status=2)
    splits = [line.split()[-2] for line in advice.splitlines() if "cluster split" in line]
    check("the command names the splits", splits, [f"{a}-{b}" for a, b in shards[1:]])
    for node, slots in zip(nodes, splits):
        tool("cluster", "split", node.spec, "--slots", slots, "--yes", node=first)
    tool(*follow, "--until-synced")
    check("clients cannot write", "READONLY" in str(client.exchange([("SET", "a", 1)])), True)
    refusal = tool(*follow, "--cutover", status=2)
    check("a cutover waits for the writers", "written to" in refusal, True)

    last, master = first.group(shards[2][0]), f"{HOST}:{source[3].port}"
    with subprocess.Popen([PROGRAM, *map(str, follow)], stderr=subprocess.DEVNULL) as watching:
        admins[3]("CLUSTER", "FAILOVER")
        wait_until(
            "the group follows the new master",
            lambda: fields(last("FERRICSTORE.FOLLOW", "STATUS"))["source"] == master,
        )
        stop.set()
        writer.join()
        tool(*follow, "--cutover")
        check("the watching command ends", watching.wait(TIMEOUT_S), 0)
    for admin, (group, _) in zip([*admins[:2], admins[3]], shards):
        check(f"shard {group} has keys", admin("DBSIZE") > 0, True)
        digest = first.group(group)("DEBUG", "DIGEST")
        check("the digests are equal", digest, admin("DEBUG", "DIGEST"))
    tool("verify", source[0].port, first.port)
    check("all groups accept writes", client("MSET", "a", 1, "b", 1, "c", 1), "OK")
    report = tool("verify", first.port, source[1].port, "--recheck-ms", 10, status=1)
    check("verify covers all shards", [f'"{key}"' in report for key in "abc"], [True] * 3)

    tool(*follow, "--replace", "--until-synced")
    first.group(shards[1][0])("REPLICAOF", "NO", "ONE")
    refusal = tool(*follow, "--cutover", status=2)
    check("a cutover needs every group", f"group {shards[1][0]} no longer" in refusal, True)

    # The key "b" has slot 3300, which moves to the second shard.
    tool(*follow, "--replace", "--until-synced")
    admins[1]("CLUSTER", "SETSLOT", 3300, "IMPORTING", admins[0]("CLUSTER", "MYID"))
    refusal = tool(*follow, "--cutover", status=2)
    check("a cutover refuses a moving slot", "changing" in refusal, True)
    admins[1].pipeline([("ASKING",), ("SET", "b", 1)])
    second = first.group(shards[1][0])
    wait_until(
        "the group has stopped",
        lambda: "slot 3300" in fields(second("FERRICSTORE.FOLLOW", "STATUS"))["error"],
    )
    client("FERRICSTORE.FOLLOW", "STOP", "FORCE")
    check("one command ends it on all groups", client("MSET", "a", 2, "b", 2, "c", 2), "OK")
