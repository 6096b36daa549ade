"""What docs/operations/secrets.md promises: no leaks, private files, rotation and expiry."""

import base64
import contextlib
import itertools
import os
import signal
import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from support import HOST, TIMEOUT_S, Process, Refused, free_port, wait_until

pytestmark = pytest.mark.secrets

SECRET = "not-for-anyone-else"
OLD = "the-old-cookie-of-this-test"
NEW = "the-new-cookie-of-this-test"
WRITES_AS_PROGRESS = 10
# Unpaced writers would leave a small machine no time to boot a node.
WRITE_INTERVAL_S = 0.05
LISTS = 8
FAR_HOST = "127.0.0.2"


@pytest.fixture(autouse=True)
def careless_shell(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    for suffix in ("", "_SECONDS", "_BYTES"):
        monkeypatch.delenv(f"ERL_CRASH_DUMP{suffix}", raising=False)
    # Schedulers that spin boot very slowly on a busy machine.
    monkeypatch.setenv("ERL_ZFLAGS", "+sbwt none")
    before = os.umask(0)
    yield
    os.umask(before)


def run(*words, env=None, status=0):
    options = {"stdin": subprocess.DEVNULL, "capture_output": True, "text": True}
    done = subprocess.run([*map(str, words)], env=env, check=False, timeout=TIMEOUT_S, **options)
    assert status in (None, done.returncode), done.stdout + done.stderr
    return done


def tool(node, *words, status=0):
    return run(node.program, *words, env=node.env, status=status)


def tls_settings(days):
    key = ["-newkey", "rsa:2048", "-keyout", "tls.key", "-passout", f"pass:{SECRET}"]
    run("openssl", "req", "-x509", *key, "-days", days, "-subj", "/CN=test", "-out", "tls.pem")
    files = {"tls_cert_file": "tls.pem", "tls_key_file": "tls.key", "tls_key_file_pass": SECRET}
    return {"tls_port": free_port(), "tls_auth_clients": "no", **files}


def dump_has(text):
    """A dump has binaries in Base64, in which a text has three forms."""
    dump = Path("asked.dump").read_bytes()
    assert dump.endswith(b"=end\n")
    forms = [base64.b64encode(text[skip:].encode())[:-4] for skip in range(3)]
    return any(form in dump for form in [text.encode(), *forms])


def test_a_crash_leaves_no_dump_unless_it_is_asked_for(server):
    node = server().launch()
    node.connect()
    node.stop(signal.SIGUSR1)
    assert not list(Path().rglob("*.dump"))


def test_a_requested_dump_and_a_supervisors_report_have_no_secret_setting(cluster):
    names = ["password", "cookie", "previous_cookie", "masterauth", "sentinel_password"]
    names += ["s3_access_key_id", "s3_secret_access_key", "s3_session_token"]
    names += ["gcs_service_account_key", "azure_account_key"]
    closed = f"{HOST}:{free_port()}"
    [node] = cluster(1, https_port=free_port(), **dict.fromkeys(names, SECRET), **tls_settings(90))
    node.configure(s3_endpoint=f"http://{closed}", otlp_headers=f"key={SECRET}")
    node.configure(otlp_endpoint=f"http://user:{SECRET}@{closed}")
    node.env["ERL_CRASH_DUMP"] = "asked.dump"
    node.password = SECRET
    node.launch().connect()
    state = "{:sys.get_state(FerricStore.Supervisor), Application.get_all_env(:ferricstore)}"
    shown = tool(node, "rpc", f"IO.inspect({state}, limit: :infinity)").stdout
    token = tool(node, "rpc", 'IO.write(System.get_env("RELEASE_CONTROL_TOKEN"))').stdout
    node.stop(signal.SIGUSR1)

    assert SECRET not in shown + node.output()
    assert dump_has(node.directory)
    assert not dump_has(SECRET)
    assert not dump_has(token)
    assert modes(Path("asked.dump")) == {0o600}


def test_an_applications_dump_has_no_secret_option(server):
    node = server()
    node.env |= {"ERL_CRASH_DUMP": "asked.dump", "GIVEN": SECRET}
    application = f"""
    Application.put_env(:ferricstore, :serve, false)
    {{:ok, _}} = Application.ensure_all_started(:ferricstore)
    secret = fn -> System.get_env("GIVEN") end
    {{:ok, _}} = Supervisor.start_link(
      [{{FerricStore, data_dir: "embedded-data", password: secret.(), max_memory: "64mb",
        cluster: [name: "a@{HOST}", nodes: ["a@{HOST}:{free_port()}"], secret: secret.(),
                  previous_secret: secret.()]}}],
      strategy: :one_for_one)
    FerricStore.Store.await(FerricStore)
    :erlang.halt(~c"as planned")
    """
    assert "as planned" in tool(node, "eval", application, status=1).stderr
    assert dump_has("embedded-data")
    assert not dump_has(SECRET)


def test_a_call_over_distribution_has_no_cookie_among_its_arguments(server, tmp_path):
    caller = server(node_name=f"far@{FAR_HOST}", cookie=SECRET, distribution="on")
    mapper = Process(tmp_path / "epmd")
    mapper.command = ["epmd", "-address", FAR_HOST, "-port", mapper.port]
    mapper.launch()
    wait_until("the port mapper listens", mapper.client)
    caller.env |= {"ERL_EPMD_PORT": str(mapper.port), "TMPDIR": str(tmp_path)}
    # It has no control socket, like a server on another machine.
    far = Process(tmp_path / "far")
    far.env = caller.env
    loopback = "-start_epmd false -kernel inet_dist_use_interface {127,0,0,2}"
    code = f'Node.start(:"far@{FAR_HOST}"); Node.set_cookie(:"{SECRET}"); IO.puts("listens")'
    far.command = ["elixir", "--erl", loopback, "--cookie", "none", "--no-halt", "-e", code]
    far.launch()
    wait_until("the node listens", lambda: "listens" in far.output())

    ask = ":erpc.call(hd(Node.list(:hidden)), :init, :get_arguments, [])"
    arguments = tool(caller, "rpc", f"IO.inspect({ask}, limit: :infinity)").stdout
    assert "hidden" in arguments
    assert SECRET not in arguments


def modes(*roots):
    """Of these paths and all below them."""
    return {path.stat().st_mode & 0o777 for root in roots for path in [root, *root.rglob("*")]}


@pytest.mark.parametrize(
    ("parent", "expected"), [(0o755, {0o600, 0o700}), (0o2755, {0o640, 0o750})]
)
def test_new_files_are_private_unless_their_directory_is_shared(server, tmp_path, parent, expected):
    root = tmp_path / "volume"
    root.mkdir()
    root.chmod(parent)
    node = server(data_dir=root / "data", save_rdb="yes", rdb_dir=root)
    tool(node, "daemon")
    try:
        client = node.client()
        client.pipeline([["SET", "a", 1], ["ACL", "SAVE"], ["CONFIG", "REWRITE"], ["SAVE"]])
        client("FERRICSTORE.BACKUP", root / "backup")
        tool(node, "export", "--target", "redis7", root / "export.rdb")
    finally:
        tool(node, "stop")
    tool(node, "salvage", root / "backup", root / "salvaged")

    assert modes(*root.iterdir()) == expected
    assert modes(Path(node.env["RELEASE_TMP"], "log")) == {0o600, 0o700}
    assert root.stat().st_mode & 0o7777 == parent
    assert "other users" not in tool(node, "doctor", status=None).stdout


def test_existing_modes_stay_until_the_remedy_of_doctor_is_run(server):
    Path("password").write_text(SECRET, encoding="utf-8")
    node = server(password_file="password").launch()
    node.password = SECRET
    node.connect()
    node.stop()
    manifest = Path(node.directory, "STORE")
    manifest.chmod(0o644)
    node.launch().connect()
    node.stop()
    assert modes(manifest) == {0o644}

    report = tool(node, "doctor", status=None).stdout
    assert f"{manifest} is readable" in report
    assert "password is readable" in report
    for line in report.splitlines():
        if "chmod" in line:
            run("sh", "-c", line.split("Run: ")[1])
    assert "other users" not in tool(node, "doctor", status=None).stdout


def test_doctor_reports_the_certificate_in_use_or_else_the_one_on_disk(server):
    node = server(health_port=free_port(), **tls_settings(10))
    assert "certificate expires in 10.0 days" in tool(node, "doctor", status=None).stdout
    node.launch().connect()
    wait_until("the log warns", lambda: "tls.pem expires on" in node.output())
    Path("tls.pem").write_text("half written", encoding="utf-8")
    assert "certificate expires in 10.0 days" in tool(node, "doctor", status=1).stdout


def test_doctor_suspects_the_cookie_of_a_new_node_that_its_peer_rejects(cluster):
    peer, node = cluster(2, cookie=NEW)
    node.configure(cookie=OLD, health_port=free_port())
    peer.launch()
    node.launch()
    wait_until("the peer rejects it", lambda: "rejected the handshake" in node.output())
    advice = "compare the nodes' FERRICSTORE_COOKIE"
    wait_until("doctor says so", lambda: advice in tool(node, "doctor", status=None).stdout)


@contextlib.contextmanager
def writing(nodes):
    """Writes through each node. Yields the acknowledged keys and values, by node."""
    acknowledged = {node: [] for node in nodes}
    done = threading.Event()
    numbers = itertools.count()

    def write(node):
        client = node.client()
        while not done.wait(WRITE_INTERVAL_S):
            number = next(numbers)
            pair = (f"list{number % LISTS}", str(number))
            client("RPUSH", *pair)
            acknowledged[node].append(pair)

    def keep_writing(node):
        while not done.is_set():
            with contextlib.suppress(OSError, Refused):
                wait_until("the node serves", lambda: done.is_set() or node.client()("PING"))
                write(node)

    with ThreadPoolExecutor(len(nodes)) as pool:
        writers = [pool.submit(keep_writing, node) for node in nodes]
        try:
            yield acknowledged
        finally:
            done.set()
    for writer in writers:
        writer.result()


def await_writes(acknowledged, nodes):
    goals = {node: len(acknowledged[node]) + WRITES_AS_PROGRESS for node in nodes}
    wait_until("all nodes write", lambda: all(len(acknowledged[it]) >= goals[it] for it in nodes))


def await_ready(node):
    wait_until("the node is ready", lambda: tool(node, "health", status=None).returncode == 0, 0.2)


@pytest.mark.parametrize("groups", [1, 2])
def test_nodes_rotate_their_cookie_under_load_and_then_refuse_the_old_one(cluster, groups):
    # A busy machine must not cause an election of its own.
    settings = {"cookie": OLD, "election_ms": 3000, "max_memory": "64mb"}
    nodes = [node.launch() for node in cluster(**settings)]
    for node in nodes:
        await_ready(node)
    if groups == 2:
        added = [node.launch() for node in cluster(cluster_bootstrap="off", **settings)]
        wait_until("the new nodes wait", lambda: all("no cluster" in it.output() for it in added))
        listed = added[0].env["FERRICSTORE_CLUSTER_NODES"].split(",")
        tool(nodes[0], "cluster", "strict", "on")
        tool(nodes[0], "cluster", "split", "--yes", "--slots", "8192-16383", *listed)
        nodes += added

    with writing(nodes) as acknowledged:
        for previous, node in itertools.product([OLD, ""], nodes):
            node.stop()
            await_writes(acknowledged, [other for other in nodes if other is not node])
            node.configure(cookie=NEW, previous_cookie=previous)
            await_ready(node.launch())
            await_writes(acknowledged, nodes)

    client = nodes[0].connect()
    keys = [f"list{number}" for number in range(LISTS)]
    found = [(key, value) for key in keys for value in client("LRANGE", key, 0, -1)]
    assert len(found) == len(set(found))
    assert not set(itertools.chain(*acknowledged.values())) - set(found)

    stale = nodes[0]
    stale.stop()
    Path(stale.log).unlink()
    stale.configure(cookie=OLD)
    stale.launch()
    for peer in nodes[1:3]:
        refusal = f":{peer.env['FERRICSTORE_CLUSTER_PORT']}: it rejected the handshake"
        wait_until("the peer refuses the old cookie", lambda it=refusal: it in stale.output())
    tool(stale, "health", status=1)
