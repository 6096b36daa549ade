"""The modelled volume and the local disk.

Volumes are mounted in a namespace of this process, and their models run outside it. So even after
a SIGKILL the kernel unmounts each volume and detaches its loop device, which ends its model.
"""

import ctypes
import fcntl
import functools
import mmap
import os
import statistics
import struct
import subprocess
import tempfile
import time
from argparse import Namespace
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

from support import TIMEOUT_S

# A store on a disk below 13 GB would get smaller segments.
VOLUME_BYTES = 16 << 30
TRIM_ABOVE_BYTES = 1 << 30
CLONE_NEWNS = 0x20000
LOOP_CTL_ADD = 0x4C80
LOOP_CONFIGURE = 0x4C0A
# The fields fd and info.lo_flags of struct loop_config.
LOOP_CONFIG = struct.Struct("I56xI240x")
LO_FLAGS_AUTOCLEAR = 4
LO_FLAGS_DIRECT_IO = 16
# Above those that `losetup --find` gives to other programs.
LOOP_NUMBERS = range(1000, 2000)
MKFS = {
    "ext4": "mkfs.ext4 -q -b 4096 -N 65536 -E lazy_itable_init=0,lazy_journal_init=1",
    "xfs": "mkfs.xfs -q",
}


def run(*words: object, stdin: int = subprocess.DEVNULL) -> None:
    subprocess.run(list(map(str, words)), stdin=stdin, check=True)


def median_ms(action: Callable[[], object]) -> float:
    durations = []
    for _ in range(101):
        start = time.perf_counter()
        action()
        durations.append(time.perf_counter() - start)
    return statistics.median(durations) * 1000


@dataclass
class Disk:
    path: Path
    model: subprocess.Popen | None = None

    def statistics_file(self) -> Path:
        device = self.path.stat().st_dev
        return Path(f"/sys/dev/block/{os.major(device)}:{os.minor(device)}/stat")

    def write_ms(self) -> float:
        """The time of one direct, synced write to a block that exists."""
        file = os.open(self.path, os.O_TMPFILE | os.O_WRONLY | os.O_DIRECT | os.O_DSYNC)
        with open(file, "wb"), mmap.mmap(-1, 4096) as block:
            return median_ms(lambda: os.pwrite(file, block, 0))

    def trim(self) -> None:
        """Keeps deleted files from filling the machine's memory."""
        if self.model:
            pages = int(Path(f"/proc/{self.model.pid}/statm").read_text().split()[1])
            if pages * mmap.PAGESIZE > TRIM_ABOVE_BYTES:
                run("fstrim", self.path)


@functools.cache
def enter_namespace() -> str:
    """Returns a path to the mount namespace that this process has left."""
    outer = os.open("/proc/self/ns/mnt", os.O_RDONLY)
    if ctypes.CDLL(None, use_errno=True).unshare(CLONE_NEWNS):
        reason = os.strerror(ctypes.get_errno())
        raise SystemExit(f"cannot create a mount namespace: {reason}; the model needs root")
    run("mount", "--make-rprivate", "/")
    return f"/proc/{os.getpid()}/fd/{outer}"


def add_loop_device() -> int:
    with open("/dev/loop-control", "rb") as control:
        for number in LOOP_NUMBERS:
            with suppress(FileExistsError):
                return fcntl.ioctl(control, LOOP_CTL_ADD, number)
    raise SystemExit("no loop device is free")


def start_model(options: Namespace, fuse: int, loop_number: int) -> subprocess.Popen:
    # A real volume does not wait for a processor.
    words = ["nsenter", f"--mount={enter_namespace()}", "chrt", "--fifo", 1]
    words += [options.directory / "model", loop_number, VOLUME_BYTES]
    words += [options.latency_us, options.iops, options.mib_per_second << 20]
    return subprocess.Popen(list(map(str, words)), stdin=fuse, start_new_session=True)


@contextmanager
def mounted_model(options: Namespace, path: Path) -> Iterator[Disk]:
    enter_namespace()
    image = options.directory / "image"
    image.touch()
    with ExitStack() as cleanup:
        # After this block, only the file system holds the loop device, and only that the image.
        with ExitStack() as setup:
            with open("/dev/fuse", "r+b", buffering=0) as fuse:
                flags = "fd=0,rootmode=100600,user_id=0,group_id=0"
                run("mount", "-i", "-t", "fuse", "-o", flags, "model", image, stdin=fuse.fileno())
                setup.callback(run, "umount", "--lazy", image)
                number = add_loop_device()
                model = start_model(options, fuse.fileno(), number)
            cleanup.callback(model.wait, TIMEOUT_S)
            device = f"/dev/loop{number}"
            attach(setup.enter_context(open(device, "r+b", buffering=0)).fileno(), image)
            queue = Path(f"/sys/block/loop{number}/queue")
            (queue / "write_cache").write_text("write through")
            (queue / "max_sectors_kb").write_text("256")
            run(*MKFS[options.disk].split(), device)
            cleanup.callback(unmount, path)
            run("mount", "-t", options.disk, "-o", "noatime", device, path)
        yield Disk(path, model)


def attach(loop: int, image: Path) -> None:
    """Unlike losetup, it has the device detach itself when its last user is gone."""
    with open(image, "r+b", buffering=0) as file:
        configuration = LOOP_CONFIG.pack(file.fileno(), LO_FLAGS_AUTOCLEAR | LO_FLAGS_DIRECT_IO)
        fcntl.ioctl(loop, LOOP_CONFIGURE, configuration)


def unmount(path: Path) -> None:
    if path.is_mount():
        run("umount", "--lazy", path)


@contextmanager
def new_disk(options: Namespace) -> Iterator[Disk]:
    with tempfile.TemporaryDirectory(dir=options.directory) as path:
        if options.disk == "local":
            yield Disk(Path(path))
        else:
            with mounted_model(options, Path(path)) as disk:
                yield disk
