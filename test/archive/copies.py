"""Trial restores, and what release 8adf7f8a has written: `scripts/check archive --copies`."""

import os
import pathlib
import random
import re
import shutil
import subprocess

from archive.servers import wait_for_archive
from support import TIMEOUT_S, Server, free_port, run, wait_until

GUIDE = pathlib.Path(__file__).parents[2] / "docs/operations/test-a-restore.md"
KEYS = 2000


def value(number):
    return random.Random(number).randbytes(15_000).hex()


def expect_values(client):
    for number in range(KEYS):
        assert client("GET", f"key{number}") == value(number), number


def is_copy_for_doctor(site, name, archive):
    directory = f"{site.directory}/{name}"
    report = run(site.program, "doctor", "--data-dir", directory, "--archive", archive, status=None)
    assert "archive check" in report, report
    return "archive owner" in report


def guide(site):
    """Runs the manual's commands as they are printed, beside a server."""
    archive = f"{site.bucket}/guide"
    server = site.server("production", archive=archive)
    client = server.launch().connect()
    client("MSET", "a", 1, "b", 2, "c", 3)
    wait_for_archive(client)
    script = "".join(part.split("```")[0] for part in GUIDE.read_text().split("```sh\n")[1:])
    variables = {"ARCHIVE": archive, "TMPDIR": str(site.directory), "PORT": str(free_port())}
    env = {**os.environ, **variables, "RELEASE_TMP": f"{site.directory}/trial.tmp"}
    output = run("sh", "-ec", script, cwd=pathlib.Path(site.program).parents[1], env=env)
    assert "the owner's" in output and "3" in output.splitlines(), output
    assert client.info()["archive_role"] == "owner"


def upgrade(site, previous):
    """The previous release has no S3 client in this build, so the bucket is a directory."""
    archive = f"{site.directory}/old-bucket"
    settings = {"archive": archive, "cloud_tier_local_limit": "16mb", "cloud_tier_delete_delay": 1}
    old = Server(previous, f"{site.directory}/upgraded", max_memory="32mb", **settings)
    client = old.launch().connect()
    for number in range(KEYS):
        client("SET", f"key{number}", value(number))
    wait_until("data is remote", lambda: int(client.info()["cloud_tier_remote_segments"]) > 0)
    wait_for_archive(client)
    timeline = client.info()["archive_timeline"]

    trial = site.server(site.restored(archive), **settings)
    client = trial.launch().connect()
    expect_values(client)
    client("FLUSHALL")
    wait_for_archive(client)
    assert client.info()["archive_role"] == "copy"
    trial.stop()
    old.stop()

    server = site.server("upgraded", **settings)
    client = server.launch().connect()
    client("SET", "upgraded", 1)
    wait_for_archive(client)
    info = client.info()
    assert (info["archive_role"], info["archive_timeline"]) == ("owner", timeline), info
    wait_until("the tier is claimed", lambda: client.info()["cloud_tier_state"] == "ok")
    assert client.info()["cloud_tier_foreign_segments"] == "0"
    server.stop()

    shutil.copytree(server.directory, f"{site.directory}/staging")
    staging = site.server("staging", **settings)
    client = staging.launch().connect()
    client("FLUSHALL")
    wait_for_archive(client)
    wait_until("its tier is empty", lambda: client.info()["cloud_tier_remote_segments"] == "0")
    assert client.info()["cloud_tier_unowned_prefixes"] == "1"
    staging.stop()
    assert is_copy_for_doctor(site, "staging", archive)
    assert not is_copy_for_doctor(site, "upgraded", archive)

    client = server.launch().connect()
    expect_values(client)
    client("SET", "continued", 1)
    wait_for_archive(client)
    server.stop()
    restored = site.server(site.restored(archive))
    assert restored.launch().connect()("DBSIZE") == KEYS + 2
    restored.stop()

    # The timeline has a snapshot of format 5, and later frames of format 6.
    command = [previous, "restore", archive, f"{site.directory}/refused"]
    done = subprocess.run(command, capture_output=True, text=True, timeout=TIMEOUT_S, check=False)
    output = done.stdout + done.stderr
    assert done.returncode != 0 and re.search("newer version|format version 6", output), output
