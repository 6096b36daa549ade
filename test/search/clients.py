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

from peers import redis_stack
from support import HOST, Server

# The default of most libraries, and the port that the stand-ins report.
PORT = 6379
URL = f"redis://{HOST}:{PORT}"
SUITE_TIMEOUT_S = 1800
STAND_INS = Path(__file__).resolve().parent / "stand_ins"

PYTEST = ["pytest", "pytest-asyncio", "pytest-timeout", "pytest-mock", "pytest-xdist"]
PACKAGES = ["langgraph", "langchain", "langchain-tests", "aioconsole", "email-validator", "unasync"]
PACKAGES += ["nltk", "psutil", "jinja2", "orjson", "pytest-benchmark", "ruff"]
LANGGRAPH_JS = ["redis@4", "@langchain/core@1", "@langchain/langgraph-checkpoint@1", "vitest@3"]

# The folder of each suite, and the arguments of pytest or vitest.
SUITES = {
    "langgraph": ("langgraph-redis", ["tests"]),
    "langgraph-js": ("langgraph-js", ["--mode", "int"]),
    "redisvl": ("redis-vl-python", ["tests/integration", "--ignore=tests/integration/test_mcp"]),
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
    run(*pip, *PYTEST, *PACKAGES, "./redis-vl-python", "./redis-om-python")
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
    environment |= {"REDIS_URL": URL, "REDIS_OM_URL": f"{URL}?decode_responses=True"}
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
    """Prints the counts and the differences. Returns whether any test passed on both."""
    for name, results in ("Redis Stack", reference), ("FerricStore", ours):
        counts = Counter(outcome for outcome, _ in results.values())
        parts = (f"{counts[outcome]} {outcome}" for outcome in ("passed", "failed", "skipped"))
        print(f"{suite} on {name}: {', '.join(parts)}")
    passed = [name for name, (outcome, _) in reference.items() if outcome == "passed"]
    differing = [name for name in passed if ours.get(name, ("not run",))[0] != "passed"]
    for name in differing:
        print(f"  only on Redis Stack: {name}: {': '.join(ours.get(name, ('not run',)))}")
    return len(differing) < len(passed)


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
    all_ran = True
    for suite in options.suites or SUITES:
        reference, ours = reports / f"{suite}-stack.xml", reports / f"{suite}-ferricstore.xml"
        if options.stack:
            peer = redis_stack(options.stack, PORT)
            try:
                run_suite(options.sources, suite, peer, reference)
            finally:
                peer.close()
        with tempfile.TemporaryDirectory() as folder:
            server = Server(options.server, Path(folder) / "data", PORT)
            try:
                run_suite(options.sources, suite, server, ours)
            finally:
                server.stop()
        all_ran &= compare(suite, outcomes(reference), outcomes(ours))
        sys.stdout.flush()
    return None if all_ran else f"a suite did not run; see the logs in {reports}"


if __name__ == "__main__":
    sys.exit(main())
