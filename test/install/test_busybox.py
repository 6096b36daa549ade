"""Tests scripts/run and the release's scripts on a system without Debian's and GNU's tools.

The PATH has only BusyBox, bash and the compilers. TEST_BASH names another bash, such as macOS's
3.2.
"""

import contextlib
import os
import pty
import re
import shutil
import signal

import pytest
from support import TIMEOUT_S, run, wait_until

COMPILERS = ("cargo", "rustc", "cc", "as", "ld", "erl", "elixir", "mix")


@pytest.fixture
def tools(tmp_path):
    folder = tmp_path / "bin"
    folder.mkdir()
    run("busybox", "--install", "-s", folder)
    (folder / "bash").symlink_to(os.environ.get("TEST_BASH") or shutil.which("bash"))
    return folder


@pytest.fixture
def node(server, tools):
    for program in COMPILERS:
        (tools / program).unlink(missing_ok=True)
        (tools / program).symlink_to(shutil.which(program))
    node = server()
    node.env["PATH"] = str(tools)
    return node


def test_missing_tools_are_named(tools, tmp_path):
    variables = (f"PATH={tools}", f"CARGO_HOME={tmp_path}")
    output = run("env", "-u", "HOME", *variables, "scripts/run", status=1)
    for name in ("Rust toolchain", "C compiler", "Elixir 1.14"):
        assert name in output


def test_the_run_script_serves(node, tools):
    node.command = ["env", f"PATH={tools}", "scripts/run"]
    node.env["PATH"] = os.environ["PATH"]
    script = node.launch().process
    wait_until("it is ready", lambda: "is ready" in node.output() or script.poll() is not None)
    assert run(*node.command[:2], "sh", node.program, "cli", "SET", "a", 1, env=node.env) == "OK\n"
    node.stop()
    assert script.returncode == 0
    assert not re.search("(?i)not found|unrecognized|usage|unbound", node.output())


@pytest.mark.parametrize("shell", [["sh"], ["bash", "--posix"]], ids=" ".join)
def test_ctrl_c_stops_a_server_on_a_terminal(node, shell):
    pid, terminal = pty.fork()
    if pid == 0:
        signal.signal(signal.SIGINT, signal.SIG_DFL)
        os.execvpe(shell[0], [*shell, node.program, "start"], node.env)
    output = ""
    signal.alarm(TIMEOUT_S)
    # Linux reports the end of a terminal as an error.
    with open(terminal, encoding="utf-8") as lines:
        with contextlib.suppress(OSError):
            for line in lines:
                output += line
                if "is ready" in line:
                    os.write(terminal, b"\x03")
        status = os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])
    signal.alarm(0)
    assert status == 0 and "shutting down" in output, output
