"""`doctor --report` describes a server in any state, and has nothing private."""

import os
import signal
import subprocess
from collections.abc import Callable
from pathlib import Path

import pytest
from support import HOST, TIMEOUT_S, Refused, Server, free_port

pytestmark = pytest.mark.secrets

# Every planted secret, user, key and value has this word.
PLANTED = "zanzibar"
SECRETS = ["masteruser", "masterauth", "sentinel_password", "s3_access_key_id"]
SECRETS += ["s3_secret_access_key", "s3_session_token", "azure_account_key"]


def doctor(node: Server, path: Path | str) -> subprocess.CompletedProcess[str]:
    command = [node.program, "doctor", "--report", str(path)]
    return subprocess.run(
        command, env=node.env, capture_output=True, text=True, check=False, timeout=2 * TIMEOUT_S
    )


def sections_of(report: str) -> dict[str, str]:
    assert PLANTED not in report
    parts = (part.split(" ==\n", 1) for part in report.split("\n== ")[1:])
    return dict(parts)


def with_secrets(server: Callable[..., Server], tmp_path: Path, health_port: int) -> Server:
    password = tmp_path / "password"
    password.write_text(f"{PLANTED}-password", encoding="utf-8")
    closed = f"{HOST}:{free_port()}"
    node = server(health_port=health_port, password_file=password)
    node.configure(**{name: f"{PLANTED}-{name}" for name in SECRETS})
    node.configure(s3_endpoint=f"http://{closed}", otlp_headers=f"key={PLANTED}-header")
    node.configure(otlp_endpoint=f"http://user:{PLANTED}-url@{closed}")
    node.command += ["--user", f"{PLANTED}-first", "on", f">{PLANTED}-rule", "+@all"]
    node.password = f"{PLANTED}-password"
    return node


@pytest.mark.parametrize("has_health_port", [True, False])
def test_a_report_has_no_secret_key_value_or_client(
    server: Callable[..., Server], tmp_path: Path, has_health_port: bool
) -> None:
    node = with_secrets(server, tmp_path, free_port() if has_health_port else 0).launch()
    client = node.connect()
    client("CONFIG", "SET", "slowlog-log-slower-than", 0)
    client("SET", f"{PLANTED}-key", f"{PLANTED}-value")
    client("HSET", f"{PLANTED}-hash", f"{PLANTED}-field", f"{PLANTED}-value")
    client("FT.CREATE", f"{PLANTED}-index", "SCHEMA", f"{PLANTED}-field", "TEXT")
    client("CLIENT", "SETNAME", f"{PLANTED}-client")
    client("ACL", "SETUSER", f"{PLANTED}-user", "on", f">{PLANTED}-other", "+@all")
    with pytest.raises(Refused):
        client("EVAL", f"return redis.error_reply('{PLANTED} failed')", 0)
    assert PLANTED in client("INFO", "errorstats")
    # The settings no longer have a password that works.
    client("CONFIG", "SET", "requirepass", f"{PLANTED}-changed")
    address = client("CLIENT", "INFO").split(" addr=")[1].split()[0]

    path = tmp_path / "report.txt"
    assert str(path) in doctor(node, path).stdout
    report = path.read_text(encoding="utf-8")
    sections = sections_of(report)
    assert path.stat().st_mode & 0o777 == 0o600
    assert address not in report
    assert "(commit " in report.splitlines()[0]
    assert "Max open files" in sections["Process"]
    assert "password (not shown)" in sections["Settings at the server's start"]
    assert f"port {node.port}" in sections["Settings at the server's start"]
    assert " STORE\n" in sections["Data directory"]
    assert "ferric-" in sections["Threads"]
    assert sections["/health/live"].startswith('200\n{"status":"live"')
    assert "ferricstore_up 1" in sections["/metrics"]
    assert "cmdstat_hset:calls=1," in sections["INFO"]
    assert "db0:keys=2," in sections["INFO of the store"]
    assert "clients need a password" in sections["Findings"]

    again = doctor(node, path)
    assert (again.returncode, path.read_text(encoding="utf-8")) == (1, report)
    assert "name a new file" in again.stderr


def test_a_report_describes_a_server_that_is_frozen_and_one_that_has_stopped(
    server: Callable[..., Server], tmp_path: Path
) -> None:
    node = with_secrets(server, tmp_path, free_port()).launch()
    node.connect()
    pid = int(node.connect().info("server")["process_id"])
    os.kill(pid, signal.SIGSTOP)
    sections = sections_of(doctor(node, "-").stdout)
    assert " T " in sections["Threads"]
    for title in ["/health/live", "/metrics", "INFO"]:
        assert sections[title].startswith("(unavailable: "), title
    assert "durability" in sections["Findings"]

    node.kill()
    sections = sections_of(doctor(node, "-").stdout)
    assert "none is running" in sections["Server"]
    assert " STORE\n" in sections["Data directory"]
    assert "password (not shown)" in sections["Settings"]
