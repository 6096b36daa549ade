"""What system tests need from this machine. A test is skipped where that cannot be had."""

import ctypes
import os
import subprocess

import pytest

from support import run

# The status of a script that this machine cannot run.
CANNOT_RUN = 77
CLONE_NEWNS = 0x0002_0000
CLONE_NEWUSER = 0x1000_0000
CLONE_NEWNET = 0x4000_0000


def positive(text: str) -> int:
    """The type of an option that counts something."""
    if int(text) < 1:
        raise ValueError(text)
    return int(text)


def prepare(command: str) -> str:
    """Runs a shell command that builds or installs something, and returns what it prints."""
    script = f"source scripts/lib/environment.sh; source scripts/lib/harness.sh; {command}"
    shell = ["bash", "-euo", "pipefail", "-c", script]
    done = subprocess.run(shell, stdout=subprocess.PIPE, text=True, check=False)
    if done.returncode == CANNOT_RUN:
        pytest.skip(f"this machine cannot run `{command}`. {' '.join(done.stdout.split())}")
    assert done.returncode == 0, f"`{command}` has failed:\n{done.stdout}"
    return done.stdout.strip()


def peer(name: str) -> str:
    """The program of a server that scripts/lib/peers installs."""
    return prepare(f"scripts/lib/peers {name}")


def harness_program(name: str) -> str:
    """The path of a program of native/testing/harness, which is built if necessary."""
    if not (folder := os.environ.get("FERRIC_HARNESS")):
        prepare(f"cargo build --quiet --locked -p ferric-harness --bin {name}")
        folder = f"{os.environ.get('CARGO_TARGET_DIR') or 'target'}/debug"
    return f"{folder}/{name}"


def unshare(namespaces: int) -> None:
    if ctypes.CDLL(None, use_errno=True).unshare(namespaces):
        pytest.skip(f"cannot create namespaces: {os.strerror(ctypes.get_errno())}")


def isolate_mounts() -> None:
    unshare(CLONE_NEWNS)
    run("mount", "--make-rprivate", "/")


def isolate() -> None:
    """From now on, this process has only loopback, an empty /run, and mounts of its own.

    Install everything first, because there is no way back.
    """
    unshare(CLONE_NEWNET)
    isolate_mounts()
    run("mount", "-t", "tmpfs", "run", "/run")
    run("ip", "link", "set", "lo", "up")
