"""Keeps Kubernetes from changing the machine that it runs on.

A confined command has its own network, mount, PID, IPC, host name and control group namespaces. It
sees the root file system, /sys and /proc/sys as read-only, except for its folder and the settings
of its network. Its control groups lie below a new one, and all its processes end with it.
Confinements nest: the cluster has one, and each of its machines another.

As a program, this file is the first process in the new namespaces.
"""

import contextlib
import ctypes
import os
import socket
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import IO, NamedTuple

from support import TIMEOUT_S, wait_until

CONTROL_GROUPS = Path("/sys/fs/cgroup")
NAMESPACES = ("--net", "--mount", "--pid", "--ipc", "--uts")
CLONE_NEWCGROUP = 0x0200_0000
# A kubelet sets these for the whole machine, unless they have these values. It gets plain files.
KUBELET_TUNABLES = {
    "vm/overcommit_memory": 1,
    "vm/panic_on_oom": 0,
    "kernel/panic": 10,
    "kernel/panic_on_oops": 1,
    "kernel/keys/root_maxkeys": 1_000_000,
    "kernel/keys/root_maxbytes": 25_000_000,
}
KUBELET_CONTROLLERS = {"cpu", "cpuset", "memory", "pids"}


class Hierarchy(NamedTuple):
    """`controllers` is empty in version 2 of control groups."""

    controllers: str
    own_group: str

    @property
    def mount_point(self) -> Path:
        return CONTROL_GROUPS / self.controllers

    @property
    def parent(self) -> Path:
        """For new groups. Version 2 gives no controllers to those below a group with processes."""
        return self.mount_point / (self.own_group.lstrip("/") if self.controllers else "")


def hierarchies() -> list[Hierarchy]:
    lines = Path("/proc/self/cgroup").read_text().splitlines()
    found = [Hierarchy(*line.split(":", 2)[1:]) for line in lines]
    version_1 = [it for it in found if it.controllers and not it.controllers.startswith("name=")]
    return version_1 or [it for it in found if not it.controllers]


def missing_controllers() -> set[str]:
    """Those that a kubelet needs and that a new control group would lack."""
    offered: set[str] = set()
    for hierarchy in hierarchies():
        if not os.access(hierarchy.parent, os.W_OK):
            continue
        if hierarchy.controllers:
            offered.update(hierarchy.controllers.split(","))
        else:
            offered.update((hierarchy.parent / "cgroup.subtree_control").read_text().split())
    return KUBELET_CONTROLLERS - offered


def create_group(hierarchy: Hierarchy, name: str) -> Path:
    group = hierarchy.parent / name
    group.mkdir()
    if "cpuset" in hierarchy.controllers.split(","):
        # It starts empty, and would accept no process.
        for file in ("cpuset.cpus", "cpuset.mems"):
            (group / file).write_text((hierarchy.parent / file).read_text())
    return group


def remove_group(group: Path) -> None:
    def remove() -> bool:
        for folder, _, _ in os.walk(group, topdown=False):
            os.rmdir(folder)
        return True

    wait_until(f"{group} has no processes", remove, interval=0.2)


@contextlib.contextmanager
def confined(
    folder: Path, command: list[str], output: IO[bytes] | None = None
) -> Iterator[subprocess.Popen[bytes]]:
    """Starts the command. Its host and its control groups are named after its folder."""
    with contextlib.ExitStack() as stack:
        for hierarchy in hierarchies():
            stack.callback(remove_group, create_group(hierarchy, folder.name))
        unshare = ["unshare", *NAMESPACES, "--propagation=private", "--kill-child", "--mount-proc"]
        process = subprocess.Popen(
            ["setpriv", "--pdeathsig=KILL", *unshare, sys.executable, __file__, folder, *command],
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=output,
        )
        stack.callback(process.wait, TIMEOUT_S)
        stack.callback(process.kill)
        yield process


def mount(*arguments: str | Path) -> None:
    subprocess.run(["mount", "--no-mtab", *arguments], check=True)


def make_read_only(path: str | Path) -> None:
    """With `bind`, this changes our view and not the file system."""
    mount("-o", "remount,bind,ro", path)


def enter_groups(name: str) -> None:
    """Also makes them the roots of a new namespace."""
    for hierarchy in hierarchies():
        (hierarchy.parent / name / "cgroup.procs").write_text("0")
    if ctypes.CDLL(None, use_errno=True).unshare(CLONE_NEWCGROUP):
        raise OSError(ctypes.get_errno(), "cannot create a control group namespace")


def replace_sys() -> None:
    subprocess.run(["umount", "--no-mtab", "--recursive", "--lazy", "/sys"], check=True)
    mount("-t", "sysfs", "sysfs", "/sys")
    make_read_only("/sys")
    # A new mount shows only the groups below that of the namespace.
    if hierarchies()[0].controllers:
        mount("-t", "tmpfs", "tmpfs", CONTROL_GROUPS)
        for hierarchy in hierarchies():
            hierarchy.mount_point.mkdir()
            mount("-t", "cgroup", "-o", hierarchy.controllers, "cgroup", hierarchy.mount_point)
    else:
        mount("-t", "cgroup2", "cgroup2", CONTROL_GROUPS)
        delegate_controllers()


def delegate_controllers() -> None:
    """Version 2 allows that only in a group without processes."""
    leaf = CONTROL_GROUPS / "init"
    leaf.mkdir()
    (leaf / "cgroup.procs").write_text("0")
    controllers = " ".join(f"+{name}" for name in KUBELET_CONTROLLERS)
    (CONTROL_GROUPS / "cgroup.subtree_control").write_text(controllers)


def protect_kernel_settings() -> None:
    # In this order, the second mount does not hide the first, and neither inherits `ro`.
    mount("--bind", "/proc/sys", "/proc/sys")
    mount("--bind", "/proc/sys/net", "/proc/sys/net")
    make_read_only("/proc/sys")
    for name, value in KUBELET_TUNABLES.items():
        substitute = Path("/run", name.replace("/", "."))
        substitute.write_text(f"{value}\n")
        mount("--bind", substitute, Path("/proc/sys", name))


def seal(folder: Path) -> None:
    if os.getpid() != 1:
        raise SystemExit("this must be the first process of new namespaces")
    enter_groups(folder.name)
    mount("--bind", folder, folder)
    make_read_only("/")
    mount("-t", "tmpfs", "tmpfs", "/run")
    replace_sys()
    protect_kernel_settings()
    for path in ("/", "/sys", "/proc/sys/vm", "/proc/sys/kernel"):
        if not os.statvfs(path).f_flag & os.ST_RDONLY:
            raise SystemExit(f"{path} is still writable")
    socket.sethostname(folder.name)
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)


if __name__ == "__main__":
    seal(Path(sys.argv[1]))
    # It reaps the processes that lose their parents.
    os.execvp("catatonit", ["catatonit", "--", *sys.argv[2:]])
