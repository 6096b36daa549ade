"""Runs the tests of the libraries that use search, against FerricStore and against Redis Stack.
Every test must pass on FerricStore, unless both skip it or test/search/client_differences.py
lists it.

  scripts/check search-clients [SUITE]... --sources DIR --stack DIR

--stack names a folder with Stack's bin/redis-server, and its modules in lib, which
`scripts/lib/peers stack` installs. Without it, the reports of an earlier run on Redis Stack are
used. --sources names a folder with these checkouts, into which their dependencies are installed
and the reports are written:

  SUITE         folder           from github.com                  last run at
  langgraph     langgraph-redis  redis-developer/langgraph-redis  32de207 (0.5.2)
  langgraph-js  langgraphjs      langchain-ai/langgraphjs         f8bdf16 (1.0.11)
  redisvl       redis-vl-python  redis/redis-vl-python            0f64097 (0.26.0)
  langchain     langchain-redis  langchain-ai/langchain-redis     8d89e56 (0.2.5)
  om            redis-om-python  redis/redis-om-python            1c55400 (1.1.0)
  om-js         redis-om-node    redis/redis-om-node              fe1eea9 (0.4.7)
  redis-py      redis-py         redis/redis-py                   v8.2.1

The tests start containers and download embedding models. test/search/stand_ins replaces
both, and everything runs in a network namespace. Exits with status 77 if there are none.
Without --sources, FERRIC_SEARCH_SOURCES gives it, or else the check is skipped. If that
folder has no reports yet, Redis Stack is installed to record them.
"""

import os
import shutil
import subprocess
import sys
from collections import Counter
from contextlib import closing
from pathlib import Path
from xml.etree import ElementTree

import pytest
from client_differences import INTENDED_FAILURES, SHARED_FAILURES
from peers import redis_stack
from support import HOST
from support.machine import CLONE_NEWUSER, isolate, peer, unshare

# The default of most libraries, and the port that the stand-ins report.
PORT = 6379
URL = f"redis://{HOST}:{PORT}"
# Two tests of Redis OM ignore REDIS_OM_URL.
OTHER_PORTS = {"om": 6380}
SUITE_TIMEOUT_S = 1800
NOT_RUN = ("not run", "")
STAND_INS = Path(__file__).resolve().parent / "stand_ins"

PYTEST = ["pytest", "pytest-asyncio", "pytest-timeout", "pytest-mock", "pytest-xdist"]
PACKAGES = ["langgraph", "langchain", "langchain-tests", "aioconsole", "email-validator", "unasync"]
PACKAGES += ["nltk", "psutil", "jinja2", "orjson", "pytest-benchmark", "ruff", "python-dotenv"]
LANGGRAPH_JS = ["redis@4", "@langchain/core@1", "@langchain/langgraph-checkpoint@1", "vitest@3"]

# The folder of each suite, and the arguments of pytest or vitest.
SUITES = {
    "langgraph": ("langgraph-redis", ["tests"]),
    "langgraph-js": ("langgraph-js", ["--mode", "int"]),
    "redisvl": (
        "redis-vl-python",
        ["tests/integration", "--ignore=tests/integration/test_mcp", "-p", "stepping_clock"],
    ),
    "langchain": ("langchain-redis/libs/redis", ["tests/integration_tests"]),
    "om": ("redis-om-python", ["tests", "--ignore=tests/test_benchmarks.py"]),
    "om-js": ("redis-om-node", ["--dir", "spec/functional", "--no-threads"]),
    "redis-py": (
        "redis-py",
        ["tests/test_search.py", "-m", "not onlycluster", f"--redis-mod-url={URL}/0"],
    ),
}


def pytest_addoption(parser):
    for name in ("--sources", "--stack"):
        parser.addoption(name, type=lambda path: Path(path).resolve())


def install(sources):
    def run(*command, folder="."):
        # With our PYTHONPATH, pip would find a pytest and install none.
        own = {"PATH": f"{sources}/venv/bin:{os.environ['PATH']}", "PYTHONPATH": ""}
        subprocess.run(command, cwd=sources / folder, env=os.environ | own, check=True)

    if (sources / "installed").exists():
        return
    run(sys.executable, "-m", "venv", "venv")
    pip = ["pip", "install", "--quiet", "--disable-pip-version-check"]
    run(*pip, *PYTEST, *PACKAGES, "./redis-vl-python[sql-redis]", "./redis-om-python")
    run(*pip, "--no-deps", "./langgraph-redis", "./langchain-redis/libs/redis")
    run("python", "make_sync.py", folder="redis-om-python")
    npm = ["npm", "install", "--silent", "--no-audit", "--ignore-scripts"]
    run(*npm, folder="redis-om-node")
    # The package is copied out of its workspace, all of which would otherwise be installed.
    package, copy = sources / "langgraphjs/libs/checkpoint-redis", sources / "langgraph-js"
    shutil.copytree(package / "src", copy / "src", dirs_exist_ok=True)
    shutil.copy(package / "vitest.config.js", copy)
    (copy / "package.json").write_text('{"type": "module"}')
    run(*npm, *LANGGRAPH_JS, "uuid", folder=copy)
    stand_in = copy / "node_modules/testcontainers"
    stand_in.mkdir(exist_ok=True)
    (stand_in / "package.json").write_text('{"name": "testcontainers"}')
    shutil.copy(STAND_INS / "testcontainers.cjs", stand_in / "index.js")
    (sources / "installed").touch()


def run_suite(sources, suite, server, report):
    folder, arguments = SUITES[suite]
    if suite.endswith("-js"):
        command = ["node_modules/.bin/vitest", "run", "--reporter=junit", f"--outputFile={report}"]
    else:
        command = [sources / "venv/bin/python", "-m", "pytest", "-q", "-p", "no:cacheprovider"]
        command += ["--tb=short", "--timeout=600", "--continue-on-collection-errors"]
        command += ["-o", "filterwarnings=", f"--junitxml={report}"]
    environment = {**os.environ, "PYTHONPATH": str(STAND_INS), "PYTHONDONTWRITEBYTECODE": "1"}
    url = f"redis://{HOST}:{server.port}"
    environment |= {"REDIS_URL": url, "REDIS_OM_URL": f"{url}?decode_responses=True"}
    report.unlink(missing_ok=True)
    server.launch().connect()
    with open(report.with_suffix(".log"), "wb") as log:
        # Failed tests are judged by the comparison.
        subprocess.run(
            [*command, *arguments],
            cwd=sources / folder,
            env=environment,
            stdout=log,
            stderr=log,
            timeout=SUITE_TIMEOUT_S,
            check=False,
        )
    assert server.process.poll() is None, f"the server has exited during {suite}"


def outcomes(report):
    """Each test's outcome and its message."""
    found = {}
    for case in ElementTree.parse(report).iter("testcase"):
        name = f"{case.get('classname')}::{case.get('name')}"
        marks = [it for it in case if it.tag in ("failure", "error", "skipped")]
        if not marks:
            found.setdefault(name, ("passed", ""))
        else:
            outcome = "skipped" if marks[0].tag == "skipped" else "failed"
            found[name] = outcome, " ".join(marks[0].get("message", "").split())[:200]
    return found


def compare(suite, reference, ours):
    """Prints the counts and the intended differences, and fails for any other."""
    for name, results in ("Redis Stack", reference), ("FerricStore", ours):
        counts = Counter(outcome for outcome, _ in results.values())
        parts = (f"{counts[outcome]} {outcome}" for outcome in ("passed", "failed", "skipped"))
        print(f"{suite} on {name}: {', '.join(parts)}")
    intended = dict(INTENDED_FAILURES.get(suite, {}))
    problems = []
    if not any(outcome == "passed" for outcome, _ in reference.values()):
        problems.append("no test passed on Redis Stack")
    for name in reference | ours:
        on_stack, _ = reference.get(name, NOT_RUN)
        outcome, message = ours.get(name, NOT_RUN)
        function = name.partition("[")[0].rpartition("::")[2]
        if outcome == "passed" or outcome == on_stack == "skipped":
            continue
        if outcome == on_stack == "failed" and function in SHARED_FAILURES.get(suite, ()):
            continue
        excerpt = intended.pop(function, None)
        if excerpt and excerpt in message:
            print(f"  intended difference: {name}")
        else:
            problems.append(f"{name}: {on_stack} on Redis Stack, {outcome} here: {message}")
    problems += [f"{name} is listed as an intended failure, but did not fail" for name in intended]
    assert not problems, "\n".join(problems)


@pytest.fixture(scope="module")
def sources(options, release):
    """Installs everything, and then leaves the network."""
    if not options.sources:
        if not (folder := os.environ.get("FERRIC_SEARCH_SOURCES")):
            pytest.skip("FERRIC_SEARCH_SOURCES names no folder with the checkouts")
        options.sources = Path(folder).resolve()
        if not (options.stack or (options.sources / "reports").exists()):
            options.stack = Path(peer("stack")).parents[1]
    install(options.sources)
    # Root keeps its user namespace, in which Redis Stack can be started as nobody.
    if user := os.getuid():
        maps = {"setgroups": "deny", "uid_map": f"0 {user} 1", "gid_map": f"0 {os.getgid()} 1"}
        unshare(CLONE_NEWUSER)
        for name, text in maps.items():
            Path("/proc/self", name).write_text(text)
    isolate()
    (options.sources / "reports").mkdir(exist_ok=True)
    return options.sources


@pytest.mark.parametrize("suite", SUITES, ids=lambda name: name.replace("-", "_"))
def test_the_suite_passes(sources, server, options, suite):
    reference, ours = (sources / f"reports/{suite}-{it}.xml" for it in ("stack", "ferricstore"))
    port = OTHER_PORTS.get(suite, PORT)
    if options.stack:
        with closing(redis_stack(options.stack, port)) as stack:
            run_suite(sources, suite, stack, reference)
    assert reference.exists(), "run once with --stack to record it"
    print(f"the log is {ours.with_suffix('.log')}")
    run_suite(sources, suite, server(port=port), ours)
    compare(suite, outcomes(reference), outcomes(ours))
