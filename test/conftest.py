"""The fixtures of all system tests, and how tests are selected and skipped.

The processes that a test launches are killed when it ends. A failed test shows the end of each
log, and keeps its folder with the logs and the data.
"""

import itertools
import os
import signal
import subprocess
from pathlib import Path

import pytest
from support import TIMEOUT_S, Process, Redis, Server, form_cluster
from support.machine import CANNOT_RUN, peer, prepare

LOG_LINES = 20


def pytest_addoption(parser):
    parser.addoption("--seed", type=int, help="of random inputs; the default is FERRIC_TEST_SEED")


def pytest_configure(config):
    if config.option.seed is not None:
        os.environ["FERRIC_TEST_SEED"] = str(config.option.seed)


def pytest_sessionstart(session):
    def stop(_signal, _frame):
        """After a step's timeout, the test shows where it hangs, keeps its logs and cleans up."""
        # `timeout` signals this process and then its whole group.
        if not session.shouldstop:
            session.shouldstop = "terminated"
            pytest.fail("terminated")

    signal.signal(signal.SIGTERM, stop)


def pytest_collection_modifyitems(config, items):
    def with_option(marker):
        marks = ((it, it.get_closest_marker(marker)) for it in items)
        return [it for it, mark in marks if mark and config.getoption(*mark.args)]

    unmarked = [it for it in items if not it.get_closest_marker("only_with")]
    items[:] = [
        it for it in with_option("only_with") or unmarked if it not in with_option("not_with")
    ]
    # Beside a word that selects a test, pytest would ignore one that selects none.
    for word in filter(str.isidentifier, config.option.keyword.split(" or ")):
        if not any(word.lower() in it.nodeid.lower() for it in items):
            raise pytest.UsageError(f"no test has '{word}' in its name")


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport():
    report = yield
    if report.failed:
        for log in dict.fromkeys(it.log for it in Process.launched if os.path.exists(it.log)):
            lines = Path(log).read_text(errors="replace").splitlines()
            report.sections.append((log, "\n".join(lines[-LOG_LINES:])))
    return report


def pytest_sessionfinish(session):
    """Reports skips as scripts/test expects of a step."""
    outcomes = session.config.pluginmanager.get_plugin("terminalreporter").stats
    skipped = outcomes.get("skipped", [])
    with open(os.environ.get("FERRIC_TEST_SKIPS") or os.devnull, "a", encoding="utf-8") as skips:
        skips.writelines(f"{it.nodeid}\t{it.longrepr[2]}\n" for it in skipped)
    if skipped and "passed" not in outcomes and session.exitstatus == pytest.ExitCode.OK:
        session.exitstatus = CANNOT_RUN


@pytest.fixture(autouse=True)
def kill_processes(tmp_path):
    """Before the folder is removed. Those of a module's or session's fixture stay."""
    earlier = len(Process.launched)
    yield
    while len(Process.launched) > earlier:
        Process.launched.pop().kill()


@pytest.fixture(scope="session")
def options(pytestconfig):
    return pytestconfig.option


@pytest.fixture(scope="session")
def release(request):
    """The start script: HARNESS_SERVER, or that of the checkout, which is built if necessary."""
    if any("minio" in it.fixturenames for it in request.session.items):
        os.environ["FERRIC_S3"] = "1"
    return prepare('build_quickly; prepare_server >&2; realpath -s "$RELEASE/bin/ferricstore"')


@pytest.fixture
def server(release, tmp_path):
    """Makes a server with the given settings. The test launches it."""
    directories = (str(tmp_path / f"server{number}") for number in itertools.count(1))
    return lambda **settings: Server(release, next(directories), **settings)


@pytest.fixture
def cluster(server):
    """Makes the nodes of a cluster with the given settings. The test launches them."""
    return lambda size=3, **settings: form_cluster([server(**settings) for _ in range(size)])


@pytest.fixture
def redis(tmp_path):
    """Makes a Redis without persistence, with the given options. The test launches it."""
    directories = (tmp_path / f"redis{number}" for number in itertools.count(1))
    return lambda *options, program="redis-server": Redis(program, next(directories), *options)


@pytest.fixture(scope="session")
def references():
    """The programs of Redis 7.0 and, where they can be installed, of Redis 8 and Valkey 9."""
    debian, *others = prepare("reference_servers").split(",")
    newer = {"valkey" if "valkey" in Path(it).name else "redis8": it for it in others}
    return {"redis7": debian, **newer}


@pytest.fixture(params=["redis7", "redis8", "valkey"])
def reference(request, references):
    """Each of those in turn: its name as the target of an export, and its program."""
    return request.param, references.get(request.param) or pytest.skip("it cannot be installed")


@pytest.fixture
def minio(monkeypatch):
    """Runs MinIO, and returns its empty bucket. The test's servers get the settings for it.

    SIGSTOP and SIGCONT to the process in the variable BUCKET_PID make an outage.
    """
    peer("minio")
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True}
    with subprocess.Popen("scripts/lib/minio", **pipes) as service:
        settings = dict(
            it.strip().split("=", 1) for it in itertools.takewhile(str.strip, service.stdout)
        )
        assert settings, "MinIO has not started"
        for name, value in settings.items():
            monkeypatch.setenv(name, value)
        yield "s3://test"
        service.communicate(timeout=TIMEOUT_S)
