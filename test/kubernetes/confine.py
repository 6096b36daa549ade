"""Runs the scenes in a confinement, and then checks that the machine is as it was.

`scripts/check kubernetes` starts it with the folder that has the images, and pytest's arguments.
"""

import os
import signal
import sys
from pathlib import Path

from confinement import confined, missing_controllers
from host import Snapshot

CANNOT_RUN = 77


def main(folder: Path, arguments: list[str]) -> int:
    if missing := missing_controllers():
        print(f"a kubelet needs the control group controllers {sorted(missing)}", file=sys.stderr)
        return CANNOT_RUN
    # Unwinding removes the control groups.
    signal.signal(signal.SIGTERM, lambda number, _frame: sys.exit(128 + number))
    before = Snapshot()
    # Neither the caller's proxies nor its settings of Helm and kubectl apply there.
    command = [
        "env",
        "-i",
        f"PATH={os.environ['PATH']}",
        f"HOME={folder}",
        "TMPDIR=/run",
        "GOGC=400",
    ]
    command += ["scripts/lib/pytest", "test/kubernetes/test_kubernetes.py", *arguments]
    command += ["--basetemp=/run/pytest"]
    with confined(folder, command) as process:
        status = process.wait()
    if changes := before.changes():
        raise SystemExit("\n".join(["the machine has changed:", *changes]))
    print(f"ok: {len(before.settings)} kernel settings, mounts, groups and rules are unchanged")
    return status


sys.exit(main(Path(sys.argv[1]), sys.argv[2:]))
