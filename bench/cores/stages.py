"""Turns the CPU times of threads into those of serial stages."""

from collections import defaultdict
from dataclasses import dataclass

from situations import Sample

# These grow in number with the setting `threads`, and each serves its own clients.
EXECUTORS = {"net", "long", "forward"}
# The thread that waits for each pool. Fetch threads take their work from a queue.
POOLS = {"compact": "maintain", "apply": "follow", "fetch": "fetch", "read": "read"}


@dataclass
class Stage:
    """Times are µs per request."""

    name: str
    own_us: float = 0
    pool_us: float = 0
    pool_threads: int = 1

    def serial_us(self) -> float:
        """Assumes that a pool's work divides evenly."""
        return self.own_us + self.pool_us / self.pool_threads

    def __str__(self) -> str:
        terms = [f"{self.own_us:.2f}"] if self.own_us else []
        terms += [f"{self.pool_us:.2f}/{self.pool_threads}"] if self.pool_us else []
        return f"{self.name} {' + '.join(terms)}"


def divide(
    sample: Sample, idle: Sample, is_forwarded: bool, compaction_threads: int
) -> tuple[float, dict[str, Stage]]:
    """The µs that executing a request takes, and each stage of the node where it is slowest.

    What a thread takes in the `idle` server does not grow with the load, and is left out.
    """
    groups = defaultdict(list)
    for thread, cpu_us in sample.cpu_us.items():
        if thread.name.startswith("ferric-"):
            idle_us = idle.cpu_us.get(thread, 0) / idle.seconds * sample.seconds
            cost = max(0, cpu_us - idle_us) / sample.requests
            groups[thread.node, thread.name.removeprefix("ferric-")].append(cost)
    execution_us = 0.0
    stages = {}
    for (node, name), costs in groups.items():
        if name in EXECUTORS or (is_forwarded and (node, name) == (0, "peer")):
            execution_us += sum(costs) if node == 0 else 0
            continue
        owner = POOLS.get(name, name)
        stage = stages.setdefault((node, owner), Stage(owner))
        if name in POOLS:
            stage.pool_us = sum(costs)
            # Compaction starts more threads only once it falls behind.
            stage.pool_threads = compaction_threads if name == "compact" else len(costs)
        else:
            stage.own_us = max(costs)
    return execution_us, {it.name: it for it in sorted(stages.values(), key=Stage.serial_us)}
