"""A Kubernetes cluster of four machines, for a program that is confined.

The control plane, the DNS server and kube-proxy run in that program's network, which has no route
out. The program can therefore reach Services and pods, and nothing else.
"""

import contextlib
import json
import os
import secrets
import shlex
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path
from typing import Any, TypeVar

import machine
from confinement import confined
from machine import BRIDGE, CONTROL_PLANE, UPLINK, ip
from support import TIMEOUT_S, wait_until

MACHINES = [f"machine-{number}" for number in range(1, 5)]
SERVICES = "10.89.0.0/24"
# A rollout of three pods is one command.
COMMAND_TIMEOUT_S = 3 * TIMEOUT_S
HOSTNAME_LABEL = "kubernetes.io/hostname"
ZONE_LABEL = "topology.kubernetes.io/zone"
# kubeadm's, without forwarding. It caches no names of the cluster.
COREFILE = """.:53 {{
    bind {address}
    errors
    kubernetes cluster.local in-addr.arpa {{
        kubeconfig {kubeconfig} check
        ttl 30
    }}
}}
"""

Object = dict[str, Any]
T = TypeVar("T")


class CommandFailed(Exception):
    """Has the command and its output."""


def run(command: str, text: str = "") -> str:
    """Runs a shell command with this input, and returns its standard output."""
    shell = ["timeout", "--verbose", str(COMMAND_TIMEOUT_S), "bash", "-eo", "pipefail", "-c"]
    result = subprocess.run(
        [*shell, command], input=text, capture_output=True, text=True, check=False
    )
    if result.returncode:
        raise CommandFailed(f"{command}\n{result.stdout}{result.stderr}")
    return result.stdout


def get(selection: str) -> Object:
    found: Object = json.loads(run(f"kubectl get --output=json {selection}"))
    return found


def wait_for(what: str, condition: Callable[[], T | None]) -> T:
    """Polls slowly, because each kubectl costs a tenth of a second."""

    def attempt() -> T | None:
        try:
            return condition()
        except CommandFailed as error:
            raise OSError(str(error)) from error

    result: T = wait_until(what, attempt, interval=1)
    return result


def is_ready(item: Object) -> bool:
    """Of a node or a pod."""
    conditions = {it["type"]: it["status"] for it in item["status"].get("conditions", [])}
    return conditions.get("Ready") == "True" and "deletionTimestamp" not in item["metadata"]


def create(items: list[Object]) -> None:
    manifest = json.dumps({"apiVersion": "v1", "kind": "List", "items": items})
    run("kubectl create --validate=false --filename=-", manifest)


class Cluster:
    """It ends with its confinement."""

    def __init__(self, folder: Path, images: list[Path]) -> None:
        self.folder, self.images = folder, images
        self.kubeconfig = folder / "kubeconfig"
        self.machines: dict[str, contextlib.ExitStack] = {}
        os.environ["KUBECONFIG"] = str(self.kubeconfig)

    def start(self) -> None:
        machine.create_bridge(0)
        ip(f"route add {SERVICES} dev {BRIDGE}")
        self.start_api_server()
        self.start_controllers()
        for name in MACHINES:
            self.start_machine(name)
        create([storage_class("local", is_default=True), storage_class("network")])
        self.await_machines()

    def launch(self, command: str) -> None:
        words = shlex.split(command)
        with open(self.folder / f"{words[0]}.log", "ab") as log:
            subprocess.Popen(words, stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def start_api_server(self) -> None:
        token = secrets.token_hex()
        Path("/run/tokens.csv").write_text(f"{token},admin,admin,system:masters\n")
        run("openssl ecparam -name prime256v1 -genkey -noout -out /run/accounts.key")
        server = {
            "server": f"https://{CONTROL_PLANE}:6443",
            "certificate-authority": str(self.folder / "certificates/apiserver.crt"),
        }
        config = {
            "apiVersion": "v1",
            "kind": "Config",
            "clusters": [{"name": "check", "cluster": server}],
            "users": [{"name": "admin", "user": {"token": token}}],
            "contexts": [{"name": "check", "context": {"cluster": "check", "user": "admin"}}],
            "current-context": "check",
        }
        self.kubeconfig.touch(0o600)
        self.kubeconfig.write_text(json.dumps(config))
        self.launch("etcd --data-dir=/run/etcd")
        self.launch(f"""kube-apiserver --etcd-servers=http://127.0.0.1:2379
            --bind-address={CONTROL_PLANE} --advertise-address={CONTROL_PLANE}
            --cert-dir={self.folder}/certificates --service-cluster-ip-range={SERVICES}
            --token-auth-file=/run/tokens.csv --authorization-mode=RBAC
            --service-account-issuer=check --service-account-key-file=/run/accounts.key
            --service-account-signing-key-file=/run/accounts.key
            --feature-gates=PodTopologyLabelsAdmission=true
            --kubelet-preferred-address-types=InternalIP""")
        wait_for("the API server is ready", lambda: run("kubectl get --raw=/readyz"))

    def start_controllers(self) -> None:
        common = f"--kubeconfig={self.kubeconfig} --leader-elect=false --secure-port=0"
        self.launch(f"kube-controller-manager {common} --node-monitor-grace-period=25s")
        self.launch(f"kube-scheduler {common}")
        # With these zeros it leaves the settings of connection tracking alone.
        self.launch(f"""kube-proxy --kubeconfig={self.kubeconfig} --proxy-mode=nftables
            --hostname-override={MACHINES[0]} --oom-score-adj=0 --conntrack-max-per-core=0
            --conntrack-tcp-timeout-established=0 --conntrack-tcp-timeout-close-wait=0""")
        corefile = COREFILE.format(address=CONTROL_PLANE, kubeconfig=self.kubeconfig)
        Path("/run/Corefile").write_text(corefile)
        self.launch("coredns -conf /run/Corefile")

    def start_machine(self, name: str) -> None:
        """A new one, also if there has been one of this name."""
        folder = self.folder / name
        folder.mkdir(exist_ok=True)
        number = MACHINES.index(name) + 1
        command = [sys.executable, machine.__file__, number, *self.images]
        stack = self.machines[name] = contextlib.ExitStack()
        with open(self.folder / f"{name}.log", "ab") as log:
            process = stack.enter_context(confined(folder, list(map(str, command)), log))
        ours, theirs = Path("/proc/self/ns/net"), Path(f"/proc/{process.pid}/ns/net")
        wait_until(f"{name} has a network", lambda: theirs.readlink() != ours.readlink())
        ip(
            f"link add {name} type veth peer name {UPLINK} netns {process.pid}",
            f"link set {name} master {BRIDGE} up",
        )

    def await_machines(self) -> None:
        def count() -> int:
            return sum(map(is_ready, get("nodes")["items"]))

        wait_for("the machines are ready", lambda: count() == len(MACHINES))

    def cut_power(self, name: str) -> None:
        """The link goes first, so that no peer sees a connection close."""
        ip(f"link delete {name}")
        self.machines.pop(name).close()

    def repair(self) -> None:
        """Replaces the machines that have died, lets all take pods again, and removes zones."""
        for name in sorted(set(MACHINES) - set(self.machines)):
            run(f"kubectl delete node {name} --ignore-not-found")
            self.start_machine(name)
        self.await_machines()
        run(f"kubectl uncordon {' '.join(MACHINES)}")
        run(f"kubectl label nodes --all {ZONE_LABEL}-")

    def add_volumes(self, prefix: str) -> None:
        """Enough for one scene. Those of the class `network` can be mounted on every machine."""
        places = [("local", [name]) for name in MACHINES] + [("network", MACHINES)]
        volumes = []
        for number, (class_name, machines) in enumerate(places * 4):
            folder = self.folder / "volumes" / f"{prefix}-{number}"
            folder.mkdir(parents=True)
            volumes.append(volume(folder, class_name, machines))
        create(volumes)


def storage_class(name: str, is_default: bool = False) -> Object:
    annotations = {"storageclass.kubernetes.io/is-default-class": str(is_default).lower()}
    return {
        "apiVersion": "storage.k8s.io/v1",
        "kind": "StorageClass",
        "metadata": {"name": name, "annotations": annotations},
        "provisioner": "kubernetes.io/no-provisioner",
        "volumeBindingMode": "WaitForFirstConsumer",
    }


def volume(folder: Path, class_name: str, machines: list[str]) -> Object:
    term = {"matchExpressions": [{"key": HOSTNAME_LABEL, "operator": "In", "values": machines}]}
    return {
        "apiVersion": "v1",
        "kind": "PersistentVolume",
        "metadata": {"name": folder.name},
        "spec": {
            "storageClassName": class_name,
            "capacity": {"storage": "20Gi"},
            "accessModes": ["ReadWriteOnce"],
            "local": {"path": str(folder)},
            "nodeAffinity": {"required": {"nodeSelectorTerms": [term]}},
        },
    }
