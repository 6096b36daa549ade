"""Ray, Traefik and SeaweedFS on a follower, when the leader dies and when that follower does.

Run by `scripts/check systems`. Its network has only loopback, so the guide's ports are free.
"""

import contextlib
import json
import os
import random
import shlex
import signal
import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor
from http.client import HTTPConnection
from pathlib import Path

import pytest
from archive.servers import node_with
from manual.pages import Page, matches
from support import HOST, TIMEOUT_S, Process, encode, launch_all, seed, wait_until

pytestmark = pytest.mark.systems

HERE = Path(__file__).parent
GUIDE = HERE.parents[1] / "docs/guides/ray-traefik-seaweedfs.md"
GUIDE_NODE = "127.0.0.1:6379"
RAY_ADDRESS = "127.0.0.1:6390"
TRAEFIK_PORT = 8000
BACKEND_PORT = 9000
FILER_PORT = 8888
# More than heartbeats add up to, so that such a write can be recognized in a socket's queue.
LARGE_WRITE_BYTES = 16_000
UPLOADERS = 4


class Program(Process):
    """A shell command in a process group of its own, because Ray starts further processes."""

    def kill(self):
        with contextlib.suppress(ProcessLookupError):
            os.killpg(self.process.pid, signal.SIGKILL)
        super().kill()

    def assert_runs(self):
        status = self.process.poll()
        assert status is None, f"the program has exited; see {self.log}"

    def wait_for(self, text, times=1):
        def has_printed():
            self.assert_runs()
            return self.count(text) >= times

        wait_until(f"{self.log} has {text!r}", has_printed, interval=0.1)

    def count(self, text):
        return Path(self.log).read_text(errors="replace").count(text)


class Site:
    """A cluster, and a folder in which the guide's commands run against the follower `entry`."""

    def __init__(self, nodes, home):
        self.leader = node_with(nodes, "ferricstore_cluster_role", "leader")
        self.followers = [it for it in nodes if it is not self.leader]
        self.entry = self.followers[0]
        self.home = home
        self.env = {"PATH": os.environ["SYSTEMS_PATH"], "HOME": str(home), "LC_ALL": "C.UTF-8"}

    def examples(self, heading):
        text = GUIDE.read_text().replace(GUIDE_NODE, f"{HOST}:{self.entry.port}")
        return Page(text).section(heading)

    def start(self, name, command):
        program = Program(self.home / name)
        program.command = ["setsid", "env", "--chdir", self.home, "bash", "-c", command]
        program.env = self.env
        return program.launch()

    def run(self, example):
        command = ["bash", "-c", example.text]
        printed = subprocess.check_output(
            command, cwd=self.home, env=self.env, text=True, timeout=TIMEOUT_S
        )
        assert example.output is None or matches(example.output, printed)

    def wait_for_successor(self):
        node_with(self.followers, "ferricstore_cluster_role", "leader").connect()

    def kill_entry(self):
        """With the former leader back, so that the cluster keeps its majority."""
        self.leader.launch().connect()
        self.entry.kill()


@pytest.fixture
def election_ms():
    """A busy machine must not cause an election of its own."""
    return 3000


@pytest.fixture
def site(cluster, election_ms, tmp_path):
    routes = subprocess.check_output(["ip", "-json", "route", "show", "table", "all"])
    assert {it["dev"] for it in json.loads(routes)} == {"lo"}, "use scripts/check systems"
    nodes = launch_all(cluster(election_ms=election_ms))
    return Site(nodes, tmp_path)


def request(port, method, path, body=None):
    with contextlib.closing(HTTPConnection(HOST, port, timeout=TIMEOUT_S)) as connection:
        connection.request(method, path, body, {"Accept": "application/json"})
        response = connection.getresponse()
        return response.status, response.read()


def freeze(*nodes):
    for node in nodes:
        node.process.send_signal(signal.SIGSTOP)
    # Until one thread has been scheduled to take the signal, the others still read their sockets.
    for node in nodes:
        os.waitid(os.P_PID, node.process.pid, os.WSTOPPED)


def wait_for_unread_write(node):
    def has_arrived():
        lines = subprocess.check_output(["ss", "-Htnp"], text=True).splitlines()
        queues = [int(it.split()[1]) for it in lines if f"pid={node.process.pid}," in it]
        return max(queues) >= LARGE_WRITE_BYTES

    wait_until("the write has reached the frozen node", has_arrived)


def confine_ray(site):
    # Even with usage statistics off, Ray asks the clouds' metadata services unless it has this
    # file, and reports that they are off unless it has no URL.
    (site.home / "ray_bootstrap_config.yaml").write_text("{}")
    site.env["RAY_USAGE_STATS_REPORT_URL"] = ""
    # On Linux too, this makes Ray use loopback instead of looking for a route to the internet.
    site.env["RAY_ENABLE_WINDOWS_OR_OSX_CLUSTER"] = "0"
    # The path of a Unix socket must be short.
    Path("/run/home").symlink_to(site.home)
    site.env["RAY_TMPDIR"] = "/run/home"
    site.env["RAY_raylet_start_wait_time_s"] = str(TIMEOUT_S)


def test_ray_keeps_its_control_service(site):
    create_token, start = site.examples("Ray")
    confine_ray(site)
    site.run(create_token)
    # By default, Ray sizes itself for the whole machine.
    command = f"{start.text} --num-cpus=1 --object-store-memory=100000000"
    site.env["PYTHONUNBUFFERED"] = "1"
    head = site.start("head", command)
    head.wait_for("Ray runtime started")
    program = f"python '{HERE}/clients/ray_driver.py' {RAY_ADDRESS}"
    driver = site.start("driver", f"{program} write {LARGE_WRITE_BYTES}")
    driver.wait_for("round done", 20)

    freeze(site.leader)
    wait_for_unread_write(site.leader)
    site.leader.kill()
    site.wait_for_successor()
    goal = driver.count("round done") + 20

    def continues():
        head.assert_runs()
        driver.assert_runs()
        return driver.count("round done") >= goal

    wait_until("the driver continues", continues)

    site.kill_entry()
    assert head.process.wait(TIMEOUT_S) != 0
    driver.kill()
    site.entry.launch().connect()
    site.start("second-head", command).wait_for("Ray runtime started")
    assert site.start("reader", f"{program} read {goal}").process.wait(TIMEOUT_S) == 0


def kill_leader_before_commit(site, commands):
    """Leaves a transaction to the next leader, which commits it without having run it."""
    padding = ("SET", "padding", random.Random(seed()).randbytes(LARGE_WRITE_BYTES))
    transaction = b"".join(map(encode, [("MULTI",), *commands, padding, ("EXEC",)]))
    client = site.leader.connect()
    freeze(*site.followers)
    client.socket.sendall(transaction)
    for node in site.followers:
        wait_for_unread_write(node)
    site.leader.kill()
    for node in site.followers:
        node.process.send_signal(signal.SIGCONT)
    site.wait_for_successor()
    assert site.entry.connect()("EXISTS", "padding"), "the transaction was not committed"


def wait_for_routes(**statuses):
    seen = []

    def are_right():
        found = {it: request(TRAEFIK_PORT, "GET", f"/{it}")[0] for it in statuses}
        if found not in seen:
            seen.append(found)
            print(f"Traefik answers {found}")
        return found == statuses

    wait_until(f"Traefik answers {statuses}", are_right, interval=0.2)


# With frozen followers, the leader takes writes only during its lease, a fifth of this timeout.
@pytest.mark.parametrize("election_ms", [15_000])
def test_traefik_has_the_right_routes(site):
    configuration, add_route, start = site.examples("Traefik")
    (site.home / "traefik.yml").write_text(configuration.text)
    for page in ("shop", "blog"):
        (site.home / page).touch()
    site.start("backend", f"python -m http.server --bind {HOST} {BACKEND_PORT}")
    site.run(add_route)
    site.start("traefik", start.text)
    wait_for_routes(shop=200, blog=404)

    # No write may follow this one, because any event makes Traefik read all keys again.
    shop = "traefik/http/routers/shop"
    blog = "traefik/http/routers/blog"
    delete = ("DEL", f"{shop}/rule", f"{shop}/service")
    add = ("MSET", f"{blog}/rule", "PathPrefix(`/blog`)", f"{blog}/service", "shop")
    kill_leader_before_commit(site, [delete, add])
    wait_for_routes(shop=404, blog=200)
    site.run(add_route)
    wait_for_routes(shop=200, blog=200)

    site.kill_entry()
    others = [site.leader, site.followers[1]]
    node_with(others, "ferricstore_cluster_role", "leader").connect()(*delete)
    assert request(TRAEFIK_PORT, "GET", "/shop")[0] == 200
    site.entry.launch().connect()
    wait_for_routes(shop=404, blog=200)


def with_private_tmp(command):
    """SeaweedFS's sockets have fixed names in /tmp. An overlay keeps a checkout there visible."""
    layers = "lowerdir=/tmp,upperdir=/run/upper,workdir=/run/work"
    script = f"mkdir /run/upper /run/work; mount -t overlay -o {layers} tmp /tmp; {command}"
    return shlex.join(["unshare", "--mount", "bash", "-ec", script])


def content(path):
    return random.Random(f"{seed()}{path}").randbytes(4000)


def upload(path):
    return request(FILER_PORT, "PUT", path, content(path))


def kill_leader_under_uploads(site):
    """Returns the paths of the files. Every upload must succeed."""
    paths = [[] for _ in range(UPLOADERS)]
    stopping = threading.Event()

    def repeat(number):
        while not stopping.is_set():
            path = f"/files/{number}-{len(paths[number])}"
            status, body = upload(path)
            assert status == 201, body
            paths[number].append(path)

    def wait_for_uploads():
        goal = max(map(len, paths)) + 20
        wait_until(
            "files are uploaded",
            lambda: min(map(len, paths)) >= goal or any(it.done() for it in uploaders),
        )

    with ThreadPoolExecutor(UPLOADERS) as pool:
        uploaders = [pool.submit(repeat, number) for number in range(UPLOADERS)]
        try:
            wait_for_uploads()
            site.leader.kill()
            site.wait_for_successor()
            wait_for_uploads()
        finally:
            stopping.set()
    for uploader in uploaders:
        uploader.result()
    return [path for own in paths for path in own]


def assert_has_files(paths):
    _, listing = request(FILER_PORT, "GET", f"/files/?limit={len(paths) + 1}")
    assert sorted(it["FullPath"] for it in json.loads(listing)["Entries"]) == sorted(paths)
    for path in paths:
        assert request(FILER_PORT, "GET", path) == (200, content(path))


def test_seaweedfs_loses_no_file(site):
    configuration, start, put, get = site.examples("SeaweedFS")
    (site.home / "filer.toml").write_text(configuration.text)
    site.start("weed", with_private_tmp(start.text))
    wait_until("SeaweedFS takes files", lambda: upload("/first")[0] == 201, interval=0.2)
    site.run(put)

    paths = kill_leader_under_uploads(site)
    assert_has_files(paths)
    # A filer that has not found its configuration uses a store of its own.
    assert site.entry.client()("EXISTS", *paths) == len(paths)

    site.kill_entry()
    assert upload("/refused")[0] == 500
    assert request(FILER_PORT, "GET", paths[0])[0] == 500
    site.entry.launch().connect()
    wait_until("SeaweedFS takes files again", lambda: upload("/last")[0] == 201, interval=0.2)
    assert_has_files(paths)
    site.run(get)
