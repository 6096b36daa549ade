"""Checks that an empty server is small, and that a server loads no code after its start: under bad
requests, with a full disk, without file descriptors, in a crash, a failover or a shutdown. It
must also work once its release has been deleted. It needs root for namespaces.

  scripts/check preload
"""

import contextlib
import os
import pathlib
import random
import re
import resource
import shlex
import shutil
import socket
import subprocess
from collections.abc import Iterator

import pytest
from support import (
    HOST,
    TIMEOUT_S,
    Refused,
    Server,
    form_cluster,
    launch_all,
    start_port_mapper,
    wait_until,
)
from support.machine import isolate, prepare
from watch import opened_modules

# In the folder of each test.
RELEASE = pathlib.Path("release")
PROGRAM = "release/bin/ferricstore"
# Without the pages of program files, whose size depends on the build's profile.
# Loading all modules takes more than 130 MiB.
MAX_EMPTY_KIB = 96 * 1024
HEALTH_PORT, HTTP_PORT, HTTPS_PORT, TLS_PORT, COLLECTOR_PORT = 6380, 6382, 6383, 6384, 4318
ENABLE_TLS = f"""CONFIG SET tls-port {TLS_PORT} tls-cert-file cert.pem tls-key-file key.pem
    tls-auth-clients no""".split()
LOAD_FAILURE = re.compile(r"undef|UndefinedFunctionError|File operation error|\.beam")


@pytest.fixture(scope="module")
def machine(release: str) -> None:
    prepare("scripts/lib/setup curl iproute2 openssl python3 redis-tools")
    isolate()
    # Each core adds schedulers and shards, with their memory.
    os.sched_setaffinity(0, sorted(os.sched_getaffinity(0))[:2])


@pytest.fixture(autouse=True)
def folder(machine, release, tmp_path, monkeypatch) -> None:
    """The working directory, with a copy of the release and a certificate."""
    monkeypatch.chdir(tmp_path)
    shutil.copytree(pathlib.Path(release).parents[1], RELEASE, symlinks=True)
    run("openssl genpkey -algorithm ec -pkeyopt ec_paramgen_curve:P-256 -out key.pem")
    run("openssl req -x509 -key key.pem -subj /CN=localhost -out cert.pem")


def run(command: str, server: Server | None = None) -> str:
    env = server.env if server else None
    return subprocess.check_output(shlex.split(command), env=env, text=True, timeout=TIMEOUT_S)


def await_log(server: Server, text: str, count: int = 1) -> None:
    wait_until(f"{server.log} has {text!r}", lambda: server.output().count(text) >= count)


def start(name: str, **settings: object) -> Server:
    server = Server(PROGRAM, os.path.abspath(name), health_port=HEALTH_PORT, **settings)
    server.launch().connect()
    await_log(server, "is ready")
    return server


def stop(server: Server) -> None:
    server.stop()
    assert server.process.returncode == 0 and not LOAD_FAILURE.search(server.output()), (
        server.output()
    )


@contextlib.contextmanager
def nothing_loads(situation: str) -> Iterator[None]:
    with opened_modules(RELEASE) as modules:
        yield
    assert not modules, f"loaded {situation}: {modules}"


def http_status(url: str, options: str = "") -> int:
    return int(run(f"curl -sSk --noproxy * -o /dev/null -w %{{http_code}} {options} {url}"))


def send_garbage(port: int) -> None:
    with socket.create_connection((HOST, port), TIMEOUT_S) as connection:
        connection.sendall(b"\xff\x00 is not a request\r\n\r\n")
        with contextlib.suppress(ConnectionResetError):
            connection.recv(1024)


def monitor(server: Server) -> None:
    base = f"http://{HOST}:{HEALTH_PORT}"
    for path, status in (("health/ready", 200), ("metrics", 200), ("missing/%C3%A9", 404)):
        for protocol in ("--http1.1", "--http2-prior-knowledge"):
            assert http_status(f"{base}/{path}", protocol) == status, path
    send_garbage(HEALTH_PORT)
    for command in ("health", "cluster status", "cluster scrub"):
        run(f"{PROGRAM} {command}", server)


def use_dashboard() -> None:
    base = f"http://{HOST}:{HEALTH_PORT}"
    for path in ("", "dashboard/figures", "dashboard/nodes"):
        assert http_status(f"{base}/{path}", "-L") == 200, path
    ping = """-H 'X-FerricStore-Dashboard: 1' -H 'Idempotency-Key: 1' -d '[["UElORw=="]]'"""
    assert http_status(f"{base}/dashboard/console", ping) == 200


def use_http_api(base: str) -> None:
    assert http_status(base, """-H 'Idempotency-Key: 1' -d '["SET","key","é"]'""") == 200
    assert http_status(f"{base}/v1/keys/key") == 200
    assert http_status(base, "-d [") == 400


def exhaust_descriptors(server: Server) -> None:
    client, pid = server.connect(), server.process.pid
    limits = resource.prlimit(pid, resource.RLIMIT_NOFILE)
    # Not lower than the number of descriptors in one call of poll, which would then fail.
    resource.prlimit(pid, resource.RLIMIT_NOFILE, (16, limits[1]))
    with contextlib.ExitStack() as connections:
        for port in (server.port, HEALTH_PORT) * 16:
            connections.enter_context(socket.create_connection((HOST, port), TIMEOUT_S))
        await_log(server, "out of file descriptors")
        assert client("PING") == "PONG"
    resource.prlimit(pid, resource.RLIMIT_NOFILE, limits)


def test_an_empty_server_is_small_and_loads_nothing() -> None:
    # The start would fail if it took this for the release's module.
    pathlib.Path("Elixir.Logger.beam").write_text("not a module")
    start_port_mapper(pathlib.Path.cwd())
    server = start("empty", distribution="on")
    status = pathlib.Path(f"/proc/{server.process.pid}/status").read_text()
    resident = sum(map(int, re.findall(r"Rss(?:Anon|Shmem):\s+(\d+)", status)))
    assert 0 < resident <= MAX_EMPTY_KIB, f"an empty server takes {resident} KiB"
    print(f"an empty server takes {resident} KiB besides its program files")
    with nothing_loads("without file descriptors, for monitoring or at shutdown"):
        exhaust_descriptors(server)
        monitor(server)
        use_dashboard()
        stop(server)


def test_a_full_disk_loads_nothing() -> None:
    run("mount --mkdir -t tmpfs -o size=128m tmpfs full")
    server = start("full", http_port=HTTP_PORT, audit=os.path.abspath("audit"))
    client, values = server.client(), random.Random(1)
    with nothing_loads("for the HTTP API or with a full disk"):
        use_http_api(f"http://{HOST}:{HTTP_PORT}")
        replies = (client.exchange([("SET", n, values.randbytes(1 << 20))])[0] for n in range(256))
        assert "MISCONF" in str(next(it for it in replies if it != "OK"))
        monitor(server)
        stop(server)
    run("umount --lazy full")


def test_a_crash_loads_nothing() -> None:
    server = start("crash")
    cast = PROGRAM + " rpc 'GenServer.cast({}, :unexpected)'"
    with opened_modules(RELEASE) as modules:
        run(cast.format("No.Such.Process"), server)
    assert "elixir_parser" in modules, f"the watch has missed what rpc loads: {modules}"
    with nothing_loads("when a process crashes"):
        run(cast.format("FerricStore.Server"), server)
        await_log(server, "terminating")
        await_log(server, "is ready", count=2)
        stop(server)


def test_encryption_loads_nothing() -> None:
    server = start("tls")
    server.client()(*ENABLE_TLS)
    with nothing_loads("once TLS is enabled"):
        assert run(f"redis-cli --tls --insecure -p {TLS_PORT} PING") == "PONG\n"
        send_garbage(TLS_PORT)
        [refusal] = server.client().exchange([("CONFIG", "SET", "tls-key-file", "cert.pem")])
        assert isinstance(refusal, Refused)
        stop(server)

    files = {"tls_cert_file": "cert.pem", "tls_key_file": "key.pem", "tls_auth_clients": "no"}
    server = start("https", https_port=HTTPS_PORT, **files)
    with nothing_loads("for HTTPS"):
        use_http_api(f"https://{HOST}:{HTTPS_PORT}")
        send_garbage(HTTPS_PORT)
        stop(server)


def test_tracing_loads_nothing() -> None:
    server = start("tracing", otlp_endpoint=f"http://localhost:{COLLECTOR_PORT}")
    with nothing_loads("when the collector of traces is down"):
        server.client().pipeline([("CONFIG", "SET", "slowlog-log-slower-than", 0), ("GET", "key")])
        await_log(server, "traces are dropped")
        stop(server)


def test_a_failover_loads_nothing() -> None:
    nodes = [Server(PROGRAM, os.path.abspath(f"node{it}")) for it in range(3)]
    for node in launch_all(form_cluster(nodes)):
        await_log(node, "is ready")
    leader, *followers = nodes
    with nothing_loads("in a failover"):
        run(f"{PROGRAM} cluster transfer-leader {leader.name}", leader)
        leader.kill()
        assert followers[0].connect()("SET", "key", "value") == "OK"
        assert "UNREACHABLE" in run(f"{PROGRAM} cluster status --json", followers[0])
        for node in followers:
            stop(node)


def test_a_server_outlasts_the_files_of_its_release() -> None:
    server = start("deleted", http_port=HTTP_PORT)
    for module in list(RELEASE.rglob("*.beam")):
        module.unlink()
    shutil.rmtree(RELEASE / "lib")
    monitor(server)
    use_http_api(f"http://{HOST}:{HTTP_PORT}")
    [refusal] = server.client().exchange([ENABLE_TLS])
    assert "restart the server" in str(refusal), refusal
    stop(server)
