"""One machine of the cluster: containerd and a kubelet. cluster.py runs it in a confinement.

    machine.py NUMBER IMAGE_ARCHIVE...

Machines and pods share one network, so each machine needs only a bridge.
"""

import json
import os
import subprocess
import sys
from pathlib import Path

from confinement import mount
from support import wait_until

CONTROL_PLANE = "10.88.0.1"
PREFIX_LENGTH = 16
BRIDGE = "pods0"
UPLINK = "uplink"

# Without AppArmor, whose profiles are the whole machine's, and without lowering OOM scores.
CONTAINERD = """
version = 2
disabled_plugins = ["io.containerd.internal.v1.opt"]
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "localhost/pause:check"
disable_apparmor = true
restrict_oom_score_adj = true
[plugins."io.containerd.grpc.v1.cri".cni]
bin_dir = "/usr/lib/cni"
conf_dir = "/run/cni"
"""
KUBELET = {
    "apiVersion": "kubelet.config.k8s.io/v1beta1",
    "kind": "KubeletConfiguration",
    # It fails rather than change a kernel setting.
    "protectKernelDefaults": True,
    "oomScoreAdj": 0,
    "makeIPTablesUtilChains": False,
    "volumePluginDir": "/var/lib/kubelet/volume-plugins",
    "authentication": {"anonymous": {"enabled": True}, "webhook": {"enabled": False}},
    "authorization": {"mode": "AlwaysAllow"},
    "clusterDNS": [CONTROL_PLANE],
    "clusterDomain": "cluster.local",
    "resolvConf": "",
    # What else fills this computer's disk or memory must not evict pods or images.
    "failSwapOn": False,
    "evictionHard": {"memory.available": "0%"},
    "imageGCHighThresholdPercent": 100,
    "localStorageCapacityIsolation": False,
    # A quarter of it is the heartbeat's period, which lets the cluster notice a death sooner.
    "nodeLeaseDurationSeconds": 16,
}


def address(number: int, host: int = 1) -> str:
    return f"10.88.{number}.{host}"


def ip(*commands: str) -> None:
    subprocess.run(["ip", "-batch", "-"], input="\n".join(commands), text=True, check=True)


def create_bridge(number: int) -> None:
    # Without a MAC address of its own, a bridge changes it as ports come and go.
    ip(
        f"link add {BRIDGE} address 02:00:00:00:00:{number:02x} type bridge",
        f"address add {address(number)}/{PREFIX_LENGTH} dev {BRIDGE}",
        f"link set {BRIDGE} up",
    )


def connect(number: int) -> None:
    wait_until("the machine has its link", Path("/sys/class/net", UPLINK).exists)
    create_bridge(number)
    ip(f"link set {UPLINK} master {BRIDGE} up")
    addresses = {
        "subnet": f"{address(0, 0)}/{PREFIX_LENGTH}",
        "rangeStart": address(number, 2),
        "rangeEnd": address(number, 254),
    }
    plugin = {"type": "bridge", "bridge": BRIDGE, "ipam": {"type": "host-local", **addresses}}
    network = {"cniVersion": "1.0.0", "name": "pods", "plugins": [plugin]}
    Path("/run/cni").mkdir()
    Path("/run/cni/pods.conflist").write_text(json.dumps(network))


def start_containerd(archives: list[str]) -> None:
    Path("/run/containerd.toml").write_text(CONTAINERD)
    subprocess.Popen(["containerd", "--config=/run/containerd.toml", "--log-level=warn"])
    wait_until("containerd listens", Path("/run/containerd/containerd.sock").exists)
    for archive in archives:
        subprocess.run(["ctr", "--namespace=k8s.io", "images", "import", archive], check=True)


def main() -> None:
    number = int(sys.argv[1])
    # Some paths below these cannot be configured. In memory, images unpack without syncs.
    for folder in ("/var/lib", "/var/log"):
        mount("-t", "tmpfs", "tmpfs", folder)
    connect(number)
    start_containerd(sys.argv[2:])
    Path("/run/kubelet.json").write_text(json.dumps(KUBELET))
    options = [f"--kubeconfig={os.environ['KUBECONFIG']}", f"--node-ip={address(number)}"]
    os.execvp("kubelet", ["kubelet", "--config=/run/kubelet.json", *options])


if __name__ == "__main__":
    main()
