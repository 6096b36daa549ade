"""Compares the machine's settings before and after a run, to show that the confinement has held."""

import contextlib
import re
import stat
import subprocess
from pathlib import Path

from confinement import CONTROL_GROUPS

# Other programs mount, and create groups and rules, at the same time. These words are in ours.
OURS = re.compile(r"kube|containerd|machine-\d|\bpods0|uplink", re.IGNORECASE)
# It counts processes.
VOLATILE_SETTING = "/proc/sys/kernel/ns_last_pid"


def kernel_settings() -> dict[str, str]:
    settings = {}
    for path in Path("/proc/sys").rglob("*"):
        # Some cannot be read, and those of an interface go with it.
        with contextlib.suppress(OSError):
            if path.is_file() and path.stat().st_mode & stat.S_IWUSR:
                settings[str(path)] = path.read_text()
    settings.pop(VOLATILE_SETTING, None)
    return settings


def resources() -> set[str]:
    """The mounts, control groups, firewall rules and network interfaces, one per line."""
    lines = set(Path("/proc/self/mounts").read_text().splitlines())
    for command in (
        ["find", str(CONTROL_GROUPS), "-ignore_readdir_race", "-type", "d"],
        ["nft", "--stateless", "list", "ruleset"],
        ["ip", "-brief", "address"],
    ):
        output = subprocess.run(command, capture_output=True, text=True, check=False).stdout
        lines.update(output.splitlines())
    return lines


class Snapshot:
    def __init__(self) -> None:
        self.settings = kernel_settings()
        self.resources = resources()

    def changes(self) -> list[str]:
        found = [
            f"{name} was {self.settings[name]!r}, and is {value!r}"
            for name, value in kernel_settings().items()
            if self.settings.get(name, value) != value
        ]
        for line in sorted(self.resources ^ resources()):
            if OURS.search(line):
                found.append(line)
            else:
                print(f"another program has changed: {line}")
        return found
