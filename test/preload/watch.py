"""Observes code loading from outside, because asking the server would itself load modules."""

import contextlib
import ctypes
import os
import pathlib
import re
from collections.abc import Iterator

IN_OPEN = 0x20
# Enough for the kernel's whole queue of events.
READ_BYTES = 4 << 20


@contextlib.contextmanager
def opened_modules(release: pathlib.Path) -> Iterator[list[str]]:
    """After the block, the list has the modules whose files were opened in it."""
    libc = ctypes.CDLL(None, use_errno=True)
    modules: list[str] = []
    with open(libc.inotify_init1(os.O_NONBLOCK), "rb", buffering=0) as events:
        for directory in {it.parent for it in release.rglob("*.beam")}:
            if libc.inotify_add_watch(events.fileno(), bytes(directory), IN_OPEN) < 0:
                raise OSError(ctypes.get_errno(), f"cannot watch {directory}")
        yield modules
        names = (events.read(READ_BYTES) or b"").decode("latin-1")
        modules.extend(re.findall(r"([\w.-]+)\.beam\0", names))
