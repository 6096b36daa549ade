"""Runs the Helm chart on Kubernetes. `scripts/check kubernetes` prepares its folder and starts it.

It starts itself again in a confinement, and then checks that the machine is as it was.
"""

import argparse
import os
import signal
import sys
import time
import traceback
from pathlib import Path

from cluster import Cluster, CommandFailed, run, wait_for
from confinement import confined, missing_controllers
from host import Snapshot
from scenes import SCENES, Stage
from store import MANUAL, pods

CANNOT_RUN = 77
LOG_LINES = 25


def describe_failure() -> None:
    traceback.print_exc()
    commands = ["kubectl get nodes,pods,pvc,pdb --output=wide", "kubectl events | tail"]
    commands += [f"kubectl logs {pod.name} --prefix --tail={LOG_LINES}" for pod in pods()]
    for command in commands:
        print(run(f"{command} 2>&1 || true"), file=sys.stderr)


def play(name: str, cluster: Cluster) -> bool:
    print(f"{name}: {SCENES[name].__doc__}")
    started = time.monotonic()
    cluster.repair()
    cluster.add_volumes(name)
    run(f"""
        kubectl create namespace {name}
        kubectl label namespace {name} pod-security.kubernetes.io/enforce=restricted
        kubectl config set-context --current --namespace={name}""")
    wait_for("pods can be created", lambda: run("kubectl get serviceaccount default"))
    has_passed = False
    try:
        SCENES[name](Stage(cluster, name, cluster.folder / "previous/deploy/kubernetes/chart"))
        has_passed = True
    # A wait that times out raises SystemExit.
    except (AssertionError, CommandFailed, SystemExit):
        describe_failure()
    # Deleting the namespace would take a minute.
    run("""
        kubectl delete validatingadmissionpolicy,validatingadmissionpolicybinding --all
        kubectl annotate statefulsets --all ferricstore/delete=yes
        kubectl delete statefulsets --all
        kubectl delete pods --all --force""")
    print(f"{'ok' if has_passed else 'FAILED'}: {name}, {time.monotonic() - started:.0f} s")
    return has_passed


def play_all(folder: Path, names: list[str]) -> int:
    # Neither the caller's proxies nor its settings of Helm and kubectl apply here.
    kept = {name: os.environ[name] for name in ("PATH", "PYTHONPATH", "LC_ALL")}
    os.environ.clear()
    os.environ.update(kept, HOME=str(folder), TMPDIR="/run", GOGC="400")
    cluster = Cluster(folder, sorted(folder.glob("*.tar")))
    try:
        cluster.start()
    except SystemExit:
        print(run(f"tail --lines={LOG_LINES} {folder}/*.log"), file=sys.stderr)
        raise
    print(run("kubelet --version; containerd --version; helm version --short"), end="")
    failed = [name for name in names if not play(name, cluster)]
    print(f"kubernetes: {len(names) - len(failed)} passed, {len(failed)} failed")
    if not failed and set(names) == set(SCENES):
        assert not MANUAL.forgotten(), f"no scene runs {MANUAL.forgotten()}"
    return 1 if failed else 0


def confine_and_play(folder: Path, names: list[str]) -> int:
    if missing := missing_controllers():
        print(f"a kubelet needs the control group controllers {sorted(missing)}", file=sys.stderr)
        return CANNOT_RUN
    # Unwinding removes the control groups.
    signal.signal(signal.SIGTERM, lambda number, _frame: sys.exit(128 + number))
    before = Snapshot()
    command = [sys.executable, "-u", __file__, "--confined", str(folder), *names]
    with confined(folder, command) as process:
        status = process.wait()
    if changes := before.changes():
        raise SystemExit("\n".join(["the machine has changed:", *changes]))
    print(f"ok: {len(before.settings)} kernel settings, mounts, groups and rules are unchanged")
    return status


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--confined", action="store_true")
    parser.add_argument("folder", type=Path)
    parser.add_argument("scenes", nargs="*")
    options = parser.parse_args()
    if unknown := set(options.scenes) - set(SCENES):
        parser.error(f"unknown scenes {sorted(unknown)}; there are: {' '.join(SCENES)}")
    names = list(dict.fromkeys(options.scenes or SCENES))
    return (play_all if options.confined else confine_and_play)(options.folder, names)


if __name__ == "__main__":
    sys.exit(main())
