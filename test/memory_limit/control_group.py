"""A control group with a memory limit and no swap, in either version of the interface."""

import contextlib
import os
import signal
from collections.abc import Iterator
from pathlib import Path

import pytest
from support import wait_until
from support.machine import prepare

CHOOSE = """
    source scripts/lib/control_group.sh
    choose_control_group "ferricstore-check-$$"
    echo "$group/$limit_file"
"""


class ControlGroup:
    def __init__(self, limit: Path) -> None:
        self.limit = limit
        self.path = limit.parent

    def command(self, *words: object) -> list[object]:
        """The command that runs these words in the group."""
        return ["sh", "-c", 'echo $$ >"$0" && exec "$@"', self.path / "cgroup.procs", *words]

    def counters(self, *files: str) -> dict[str, int]:
        texts = [(self.path / it).read_text() for it in files if (self.path / it).exists()]
        return {name: int(it) for name, it in map(str.split, "".join(texts).splitlines())}

    def unreclaimable(self) -> int:
        """Bytes that the kernel cannot take back."""
        stat = self.counters("memory.stat")
        return sum(stat.get(name, 0) for name in ("rss", "anon", "shmem"))

    def kernel_bytes(self) -> int:
        """What the kernel has allocated for the group's processes."""
        of_v1 = self.path / "memory.kmem.usage_in_bytes"
        return int(of_v1.read_text()) if of_v1.exists() else self.counters("memory.stat")["kernel"]

    def kill(self) -> None:
        def is_empty() -> bool:
            members = (self.path / "cgroup.procs").read_text().split()
            for pid in members:
                os.kill(int(pid), signal.SIGKILL)
            return not members

        wait_until(f"{self.path} is empty", is_empty)


@contextlib.contextmanager
def memory_limit(mebibytes: int) -> Iterator[ControlGroup]:
    """Fails if the kernel has killed a process of the group."""
    limit = Path(prepare(CHOOSE))
    group = ControlGroup(limit)
    with contextlib.ExitStack() as cleanup:
        with contextlib.suppress(OSError):
            group.path.mkdir()
            cleanup.callback(group.path.rmdir)
        if not os.access(limit, os.W_OK):
            pytest.skip(f"cannot create a control group with a memory limit at {group.path}")
        cleanup.callback(group.kill)
        limit.write_text(str(mebibytes << 20))
        for swap in (group.path / "memory.swap.max", group.path / "memory.swappiness"):
            if swap.exists():
                swap.write_text("0")
        yield group
        events = group.counters("memory.events", "memory.oom_control")
        assert not events.get("oom_kill"), "the kernel has killed a process"
