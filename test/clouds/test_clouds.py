"""Tests az:// against Azurite, which it installs with npm, and gs:// against a mock: the bucket's
contract, the probe, a restore to a point in time, fencing, and the archive's and tier's faults.
Both run on loopback with made-up keys. Further arguments go to pytest.

  scripts/check clouds                of the archive's faults, an outage with a failover
  scripts/check clouds --all-faults   also the feed, snapshots and recovery; writes 10 GB
  scripts/check clouds -k azure       only Azurite
"""

import os
import select
import shutil
import socket
import subprocess
import time
from argparse import Namespace
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
from archive import faults
from archive.servers import Site, wait_for_archive
from cloud_tier import test_cloud_tier as tier
from clouds.emulators import Azurite, Emulator, GoogleMock, sas_token
from support import HOST, Client, Server, wait_until
from support.machine import prepare

only_azure = pytest.mark.parametrize("cloud", ["azure"], indirect=True)
only_google = pytest.mark.parametrize("cloud", ["google"], indirect=True)

INSTALL = """cd test/clouds; cmp --silent package-lock.json node_modules/.installed ||
    { npm ci --loglevel error >&2 && cp package-lock.json node_modules/.installed; }"""
PROGRAM_TIMEOUT_S = 900
Servers = Callable[..., Server]
Refusal = Callable[[str], str]


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--all-faults", action="store_true")


def pytest_configure() -> None:
    os.environ["FERRIC_S3"] = "1"


@pytest.fixture(scope="module")
def contract() -> str:
    prepare("cargo build --locked -p ferric-providers --example contract")
    return f"{os.environ.get('CARGO_TARGET_DIR') or 'target'}/debug/examples/contract"


@pytest.fixture(scope="module")
def emulators(tmp_path_factory: pytest.TempPathFactory) -> Iterator[dict[str, Emulator]]:
    prepare(INSTALL)
    folder = tmp_path_factory.mktemp("emulators")
    both = {"azure": Azurite(folder / "azure"), "google": GoogleMock(folder / "google")}
    for emulator in both.values():
        emulator.start()
    yield both
    for emulator in both.values():
        emulator.kill()


@pytest.fixture(params=["azure", "google"])
def cloud(
    request: pytest.FixtureRequest, emulators: dict[str, Emulator], monkeypatch: pytest.MonkeyPatch
) -> Iterator[Emulator]:
    """Points the test's programs at an emulator, and fails if one asks a metadata service."""
    emulator = emulators[request.param]
    with socket.create_server((HOST, 0)) as metadata:
        address = f"{HOST}:{metadata.getsockname()[1]}"
        variables = emulator.variables | {
            emulator.key_variable: emulator.key,
            "BUCKET_PID": str(emulator.process.pid),
            "GCE_METADATA_HOST": address,
            "GCE_METADATA_IP": address,
            "IDENTITY_ENDPOINT": f"http://{address}",
        }
        for name, value in variables.items():
            monkeypatch.setenv(name, value)
        yield emulator
        assert not has_connection(metadata)


def has_connection(listener: socket.socket) -> bool:
    return bool(select.select([listener], [], [], 0)[0])


def run(*command: object, succeeds: bool = True, env: dict[str, str] | None = None) -> str:
    words = list(map(str, command))
    done = subprocess.run(
        words, env=env, capture_output=True, text=True, timeout=PROGRAM_TIMEOUT_S, check=False
    )
    output = done.stdout + done.stderr
    assert (done.returncode == 0) == succeeds, output
    return output


@pytest.fixture
def refusal(release: str) -> Refusal:
    return lambda url: run(release, "restore", "--list", url, succeeds=False)


def restored(node: Server, url: str, *options: object) -> Client:
    run(node.program, "restore", "--verify", *options, url, node.directory)
    return node.launch().connect()


def test_the_contract_holds(cloud: Emulator, contract: str) -> None:
    run(contract, f"{cloud.url}/a prefix/with ü+%")


@only_google
def test_the_contract_holds_with_listings_of_many_pages(cloud: Emulator, contract: str) -> None:
    run(contract, "gs://short-pages")


@only_azure
def test_the_contract_holds_with_a_sas(
    cloud: Emulator, monkeypatch: pytest.MonkeyPatch, contract: str
) -> None:
    monkeypatch.delenv(cloud.key_variable)
    monkeypatch.setenv("FERRICSTORE_AZURE_SAS_TOKEN", "?" + sas_token("rcdl"))
    run(contract, f"{cloud.url}/sas")


def test_a_killed_store_is_restored_to_a_point_in_time(
    cloud: Emulator, server: Servers, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "key").write_text(cloud.key)
    monkeypatch.delenv(cloud.key_variable)
    monkeypatch.setenv(f"{cloud.key_variable}_FILE", str(tmp_path / "key"))
    url = f"{cloud.url}/killed"
    node = server(archive=url).launch()
    client = node.connect()
    client.pipeline([("SET", number, "in the snapshot") for number in range(500)])
    wait_for_archive(client)
    client("FERRICSTORE.ARCHIVE", "SNAPSHOT")
    client.pipeline([("RPUSH", "in the log", number) for number in range(500)])
    earlier = client("DEBUG", "DIGEST")
    second = int(time.time()) + 1
    wait_until("that second has begun", lambda: time.time() >= second)
    client.pipeline([("DEL", *range(100)), ("LPOP", "in the log")])
    latest = client("DEBUG", "DIGEST")
    wait_for_archive(client)
    assert f"{url} has the states from" in run(node.program, "doctor", env=node.env)
    node.kill()
    shutil.rmtree(node.directory)

    assert restored(server(), url, "--to", second)("DEBUG", "DIGEST") == earlier
    assert restored(server(), url)("DEBUG", "DIGEST") == latest != earlier


def test_two_owners_of_an_archive_fence_each_other(cloud: Emulator, server: Servers) -> None:
    url = f"{cloud.url}/fenced"
    first = server(archive=url).launch().connect()
    first("SET", "writer", "the original")
    wait_for_archive(first)
    second = restored(server(archive=url), url)

    for name, owner, fenced in [("second", second, first), ("first", first, second)]:
        owner("FERRICSTORE.TAKEOVER")
        owner("SET", "writer", name)
        fenced("SET", "writer", "fenced")
        wait_until("the other is a copy", lambda it=fenced: it.info()["archive_role"] == "copy")
        wait_for_archive(owner)
        wait_for_archive(fenced)
        assert owner.info()["archive_role"] == "owner"
        assert restored(server(), url)("GET", "writer") == name


def test_two_owners_of_a_tier_both_keep_their_values(cloud: Emulator, server: Servers) -> None:
    settings = {"cloud_tier": f"{cloud.url}/shared", "cloud_tier_local_limit": "16mb"}
    settings |= {"cloud_tier_timeout": "60000", "compression": "none", "max_memory": "32mb"}
    nodes = [server(**settings), server(**settings)]
    values = [f"{number:04}" * 25_000 for number in range(240)]
    client = nodes[0].launch().connect()
    client.pipeline([("SET", *pair) for pair in enumerate(values)])
    wait_until("values are remote", lambda: int(client.info()["cloud_tier_remote_bytes"]))
    prefix = client.info()["cloud_tier_location"]
    nodes[0].kill()
    shutil.copytree(nodes[0].directory, nodes[1].directory)
    original, copy = (node.launch().connect() for node in nodes)

    def has_own_objects(client: Client) -> bool:
        info = client.info()
        return info["cloud_tier_state"] == "ok" and info["cloud_tier_foreign_segments"] == "0"

    wait_until("both use the bucket", lambda: has_own_objects(original) and has_own_objects(copy))
    assert original.info()["cloud_tier_location"] == prefix != copy.info()["cloud_tier_location"]
    copy("FERRICSTORE.TAKEOVER")
    wait_until("the original has left", lambda: original.info()["cloud_tier_location"] != prefix)
    wait_until("it has copied its objects", lambda: has_own_objects(original))
    for client in (original, copy):
        assert all(client("GET", number) == value for number, value in enumerate(values))


def test_the_archive_survives_its_faults(
    cloud: Emulator, release: str, tmp_path: Path, options: Namespace
) -> None:
    site = Site(release, tmp_path, cloud.url)
    faults.refusal_of_writes(site)
    if options.all_faults:
        faults.feed_and_recovery(site)


def test_the_tier_survives_its_faults(cloud: Emulator, release: str, tmp_path: Path) -> None:
    tier.check(tier.Server(release, tmp_path / "data", f"{cloud.url}/store", 16), data_mib=48)


def test_an_archive_needs_no_permission_to_delete(
    cloud: Emulator, server: Servers, monkeypatch: pytest.MonkeyPatch
) -> None:
    url = "gs://no-permission-to-delete"
    if isinstance(cloud, Azurite):
        url = f"{cloud.url}/kept"
        monkeypatch.delenv(cloud.key_variable)
        monkeypatch.setenv("FERRICSTORE_AZURE_SAS_TOKEN", sas_token("rcl"))
    node = server(archive=url).launch()
    wait_for_archive(node.connect())
    wait_until("the log says so", lambda: "deleting is refused" in node.output())


@only_google
def test_a_tier_needs_no_permission_to_probe(cloud: Emulator, server: Servers) -> None:
    settings = {"cloud_tier": "gs://only-the-tier", "cloud_tier_local_limit": "16mb"}
    node = server(**settings, compression="none", max_memory="32mb").launch()
    client = node.connect()
    client.pipeline([("SET", number, f"{number:04}" * 25_000) for number in range(240)])
    wait_until("values are remote", lambda: int(client.info()["cloud_tier_remote_bytes"]))
    wait_until("the log says so", lambda: "cannot test its bucket" in node.output())


def test_a_missing_bucket_is_not_an_empty_one(cloud: Emulator, refusal: Refusal) -> None:
    assert "; create the " in refusal(f"{cloud.url}-absent")


def test_a_wrong_key_is_refused_with_advice(
    cloud: Emulator, monkeypatch: pytest.MonkeyPatch, refusal: Refusal
) -> None:
    monkeypatch.setenv(cloud.key_variable, key := cloud.wrong_key())
    message = refusal(cloud.url)
    assert "HTTP 40" in message and "; check " in message
    assert key not in message and "PRIVATE KEY" not in message


def test_without_credentials_nothing_is_requested(
    cloud: Emulator, server: Servers, monkeypatch: pytest.MonkeyPatch, refusal: Refusal
) -> None:
    monkeypatch.delenv(cloud.key_variable)
    with socket.create_server((HOST, 0)) as endpoint:
        [variable] = (name for name in cloud.variables if name.endswith("_ENDPOINT"))
        monkeypatch.setenv(variable, f"http://{HOST}:{endpoint.getsockname()[1]}")
        node = server(archive=cloud.url)
        for message in (refusal(cloud.url), run(*node.command, env=node.env, succeeds=False)):
            assert f"needs credentials: set {cloud.key_variable}" in message
        assert not has_connection(endpoint)


@only_google
@pytest.mark.parametrize(
    ("flaw", "message"),
    [
        ("overwrites", "ignores conditional writes"),
        ("overwrites-and-refuses", "does not keep an object after a refused write"),
        ("caches-absence", "does not return a new object at once"),
        ("wrong-ranges", "does not return the requested range"),
        ("unsorted", "does not list new objects at once and in order"),
        ("empty-after-a-name", "does not continue a listing"),
        ("no-folders", "does not list folders"),
        ("unfinished-copies", "does not complete a copy"),
        ("keeps-deleted", "does not remove a deleted object"),
        ("corrupts-uploads", "BadDigest"),
    ],
)
def test_doctor_names_a_flaw(cloud: Emulator, server: Servers, flaw: str, message: str) -> None:
    node = server(cloud_tier=f"gs://{flaw}", cloud_tier_local_limit="16mb")
    assert message in run(node.program, "doctor", env=node.env, succeeds=False)


@only_google
def test_a_server_does_not_use_a_flawed_service(cloud: Emulator, server: Servers) -> None:
    tier = {"cloud_tier": "gs://unfinished-copies", "cloud_tier_local_limit": "16mb"}
    client = server(archive="gs://unsorted/server", **tier).launch().connect()
    wait_until("the archive refuses", lambda: "in order" in client.info().get("archive_error", ""))
    wait_until("the tier refuses", lambda: "a copy" in client.info().get("cloud_tier_error", ""))
    assert client.info()["archive_restorable"] == "0"
