"""Installs and runs the libraries' tests. See scripts/check.d/search-clients."""

import argparse
import os
import shutil
import subprocess
import sys
import tempfile
from collections import Counter
from pathlib import Path
from xml.etree import ElementTree

from client_differences import INTENDED_FAILURES, SHARED_FAILURES
from peers import redis_stack
from support import HOST, Server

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


def install(sources):
    def run(*command, folder="."):
        path = f"{sources}/venv/bin:{os.environ['PATH']}"
        subprocess.run(command, cwd=sources / folder, env={**os.environ, "PATH": path}, check=True)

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
    if server.process.poll() is not None:
        raise SystemExit(f"the server has exited during {suite}")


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
    """Prints the counts and the differences. Returns whether they are the expected ones."""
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
    for problem in problems:
        print(f"  FAILED: {problem}")
    return not problems


def main():
    parser = argparse.ArgumentParser(prog="scripts/check search-clients")
    parser.add_argument("--sources", type=lambda path: Path(path).resolve(), required=True)
    parser.add_argument("--stack", type=lambda path: Path(path).resolve())
    parser.add_argument("--server")
    parser.add_argument("--install", action="store_true")
    parser.add_argument("suites", nargs="*", metavar="SUITE")
    options = parser.parse_args()
    if unknown := set(options.suites) - set(SUITES):
        parser.error(f"unknown suite: {', '.join(unknown)}")
    if options.install:
        return install(options.sources)
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    reports = options.sources / "reports"
    reports.mkdir(exist_ok=True)
    failed = []
    for suite in options.suites or SUITES:
        reference, ours = reports / f"{suite}-stack.xml", reports / f"{suite}-ferricstore.xml"
        port = OTHER_PORTS.get(suite, PORT)
        if options.stack:
            peer = redis_stack(options.stack, port)
            try:
                run_suite(options.sources, suite, peer, reference)
            finally:
                peer.close()
        elif not reference.exists():
            return f"{reference} is missing; run once with --stack to record it"
        with tempfile.TemporaryDirectory() as folder:
            server = Server(options.server, Path(folder) / "data", port)
            try:
                run_suite(options.sources, suite, server, ours)
            finally:
                server.stop()
        if not compare(suite, outcomes(reference), outcomes(ours)):
            failed.append(suite)
        sys.stdout.flush()
    return f"failed: {', '.join(failed)}; see the logs in {reports}" if failed else None


if __name__ == "__main__":
    sys.exit(main())
