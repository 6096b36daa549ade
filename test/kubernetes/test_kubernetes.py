"""The scenes. Each has its own namespace, and runs commands of the manual as they are written."""

import os
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

import pytest
from cluster import MACHINES, ZONE_LABEL, Cluster, get, is_ready, run, wait_for
from store import (
    CHART,
    IMAGE,
    MANUAL,
    NAME,
    Pod,
    Writer,
    await_listening,
    await_ready,
    checked_writes,
    connect,
    expect_refusal,
    follow,
    leader,
    pods,
)

SECOND = f"{NAME}-g2"
UPGRADE = f"helm upgrade {NAME} {CHART} --reuse-values"
LOG_LINES = 25
EVICTION = '{"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": "%s"}}'


class Stage(NamedTuple):
    cluster: Cluster
    namespace: str
    previous_chart: Path


# Not `cluster`, because the fixture of that name in conftest.py would take precedence.
@pytest.fixture(scope="module")
def kubernetes() -> Cluster:
    """confine.py has confined this process, and made the folder with the images its home."""
    assert os.statvfs("/").f_flag & os.ST_RDONLY, "use scripts/check kubernetes"
    folder = Path.home()
    cluster = Cluster(folder, sorted(folder.glob("*.tar")))
    try:
        cluster.start()
    except SystemExit as timeout:
        print(run(f"tail --lines={LOG_LINES} {folder}/*.log"))
        # After a SystemExit, pytest would try again for each scene.
        pytest.fail(str(timeout))
    print(run("kubelet --version; containerd --version; helm version --short"), end="")
    return cluster


@pytest.fixture
def stage(kubernetes: Cluster, request: pytest.FixtureRequest) -> Iterator[Stage]:
    cluster = kubernetes
    name = request.node.name.removeprefix("test_").replace("_", "-")
    cluster.repair()
    cluster.add_volumes(name)
    run(f"""
        kubectl create namespace {name}
        kubectl label namespace {name} pod-security.kubernetes.io/enforce=restricted
        kubectl config set-context --current --namespace={name}""")
    wait_for("pods can be created", lambda: run("kubectl get serviceaccount default"))
    earlier_failures = request.session.testsfailed
    yield Stage(cluster, name, cluster.folder / "previous/deploy/kubernetes/chart")
    if request.session.testsfailed > earlier_failures:
        commands = ["kubectl get nodes,pods,pvc,pdb --output=wide", "kubectl events | tail"]
        commands += [f"kubectl logs {pod.name} --prefix --tail={LOG_LINES}" for pod in pods()]
        for command in commands:
            print(run(f"{command} 2>&1 || true"))
    # Deleting the namespace would take a minute.
    run("""
        kubectl delete validatingadmissionpolicy,validatingadmissionpolicybinding --all
        kubectl annotate statefulsets --all ferricstore/delete=yes
        kubectl delete statefulsets --all
        kubectl delete pods --all --force""")


def create_secret() -> None:
    follow("Install", only=slice(1))


def install(values: str, release: str = NAME, chart: str | Path = CHART) -> None:
    run(f"helm install {release} {chart} --set {IMAGE} --set {values}")


def uninstall() -> None:
    run(f"helm uninstall {NAME}")
    wait_for("the first group's pods are gone", lambda: not pods(NAME))


def identities(group: str | None = None) -> dict[str, str]:
    return {pod.name: pod.uid for pod in pods(group)}


def volume_of(pod: Pod) -> str:
    name: str = get(f"pvc data-{pod.name}")["spec"]["volumeName"]
    return name


def is_pending(name: str) -> bool:
    return not Pod(get(f"pod {name}")).machine


def lead(pod: Pod, group: str) -> None:
    if pod.uid != leader(group).uid:
        transfer = f"{NAME} cluster transfer-leader $FERRICSTORE_NODE_NAME"
        run(f"kubectl exec {pod.name} -- sh -c '{transfer}'")
    wait_for(f"{pod.name} leads", lambda: leader(group).uid == pod.uid)


def check_every_copy(writer: Writer, group: str = NAME) -> None:
    """Followers forward reads, so each node leads once to show its own data."""
    for pod in pods(group):
        lead(pod, group)
        writer.read_back(pod.address)


def test_single(stage: Stage) -> None:
    """One server keeps its data through a drain and a new installation."""
    create_secret()
    install("replicas=1")
    [pod] = await_ready(1)
    with checked_writes() as writer:
        expect_refusal(f"{UPGRADE} --set replicas=3", "replicas must stay 1")
        expect_refusal(f"{UPGRADE} --set fullnameOverride=other", "fullnameOverride")
        # Like the pods of release 0.1.0.
        run(f"kubectl label pod {pod.name} ferricstore/store- && {UPGRADE}")
        writer.check()
        follow("Drain a machine", {"MACHINE": pod.machine})
        await_ready(1)
        writer.check()
        uninstall()
        install("replicas=1")
        writer.find_service()
        await_ready(1)


def test_failover(stage: Stage) -> None:
    """Three nodes lose the leader's pod, and then all pods at once, for a new cookie."""
    follow("Install")
    assert len({pod.machine for pod in await_ready()}) == 3
    with checked_writes() as writer:
        run(f"kubectl delete pod {leader().name}")
        await_ready()
        writer.check()
        run(f"kubectl delete secret {NAME}")
        create_secret()
        follow("Change the Secret")
        await_ready()
        check_every_copy(writer)


def test_drain(stage: Stage) -> None:
    """A drain takes one pod of a majority, and any number of a group that has none."""
    follow("Install")
    await_ready()
    with checked_writes() as writer:
        first = leader()
        second, third = (pod for pod in pods() if pod.name != first.name)
        # A fourth pod is no member and is never ready, which must not use up the budget.
        run(f"kubectl scale statefulset {NAME} --replicas=4")
        run(f"kubectl wait pdb {NAME} --for=jsonpath={{.status.expectedPods}}=4 --timeout=3m")
        follow("Drain a machine", {"MACHINE": first.machine}, only=slice(1))
        run(f"kubectl scale statefulset {NAME} --replicas=3")
        writer.check()
        path = f"/api/v1/namespaces/{stage.namespace}/pods/{second.name}/eviction"
        evict = f"kubectl create --raw={path} --filename=- <<<'{EVICTION % second.name}'"
        expect_refusal(evict, "disruption budget")

        run(f"kubectl cordon {second.machine} && kubectl delete pod {second.name}")
        wait_for("the last pod is not ready", lambda: not any(pod.is_ready for pod in pods()))
        follow("Drain a machine", {"MACHINE": third.machine})
        run(f"kubectl uncordon {first.machine} {second.machine}")
        await_ready()
        check_every_copy(writer)


def test_lost_volume(stage: Stage) -> None:
    """The leader gets a new, empty volume. This installs the manifest, without Helm."""
    create_secret()
    image = "registry.example/ferricstore:TAG"
    manifest = f"sed 's|image: .*|image: {image}|' deploy/kubernetes/ferricstore.yaml"
    run(f"{manifest} | kubectl apply --filename=-")
    await_ready()
    with checked_writes() as writer:
        victim = leader()
        volume = volume_of(victim)
        run(f"find {stage.cluster.folder}/volumes/{volume} -ignore_readdir_race -type f -delete")
        follow("A volume is lost", {f"{NAME}-1": victim.name})
        await_ready()
        assert volume_of(victim) != volume
        check_every_copy(writer)


def test_upgrade(stage: Stage) -> None:
    """From the previous chart and image. Their revision cannot cut off a later group."""
    create_secret()
    install("image.tag=PREVIOUS", chart=stage.previous_chart)
    before = await_ready()[0].info()["ferricstore_version"]
    with checked_writes() as writer:
        follow("Upgrade")
        assert before not in {pod.info()["ferricstore_version"] for pod in await_ready()}
        writer.check()
        follow("Finalize an upgrade")
        add_group()
        expect_refusal(f"helm rollback {NAME} 1", "would cut off")
        check_second_group(writer)
        run(f"{UPGRADE} --set groups=2,image.tag=TAG")
        follow("Upgrade", only=slice(1, None))
        await_ready(6)


def give_slots() -> None:
    await_listening(SECOND)
    follow("Give it slots")
    for pod in await_ready(group=SECOND):
        wait_for("the groups are listed", lambda pod=pod: len(groups_of(pod)) == 2)


def groups_of(pod: Pod) -> list[object]:
    listed: list[object] = connect(pod.address)("FERRICSTORE.GROUP", "LIST")
    return listed


def add_group() -> None:
    follow("Add a group")
    give_slots()


def check_second_group(writer: Writer) -> None:
    """It still has its StatefulSet, its names in DNS, its place in the Service, and its keys."""
    kept = f"statefulset/{SECOND} poddisruptionbudget/{SECOND} configmap/{NAME}-groups"
    assert not any("deletionTimestamp" in it["metadata"] for it in get(kept)["items"])
    run(f"kubectl delete pod {leader(SECOND).name}")
    labels = get(f"pod {await_ready(group=SECOND)[0].name}")["metadata"]["labels"]
    for selector in (
        get(f"service {NAME}")["spec"]["selector"],
        get(f"networkpolicy {NAME}")["spec"]["podSelector"]["matchLabels"],
    ):
        assert selector.items() <= labels.items(), f"{selector} leaves out the second group"
    writer.check()


def expect_nothing_left() -> None:
    kinds = "all,pdb,pvc,configmap,validatingadmissionpolicy,validatingadmissionpolicybinding"
    selection = f"{kinds} --selector=app.kubernetes.io/name={NAME}"
    wait_for("nothing is left", lambda: not get(selection)["items"])


def test_groups(stage: Stage) -> None:
    """A second group survives every Helm command, until the manual's steps remove the store."""
    follow("Install")
    await_ready()
    first_pods = identities()
    with checked_writes() as writer:
        # The new pods are not ready, so Helm deletes what it has created, but not the policy.
        impatient = f"{UPGRADE} --set groups=2 --wait --timeout=20s --cleanup-on-fail"
        expect_refusal(impatient, "may own slots")
        assert get("validatingadmissionpolicybinding")["items"]
        add_group()
        assert "AdmissionPolicy" not in run(f"helm get manifest {NAME}")
        writer.check()
        run(f"helm rollback {NAME} 1")
        check_second_group(writer)
        expect_refusal(UPGRADE, "groups cannot be lowered")
        follow("Add a group")
        expect_refusal(f"{UPGRADE} --set groups=1", "groups cannot be lowered")
        expect_refusal(f"kubectl delete statefulset {SECOND}", "may own slots")
        follow("Enlarge the volumes")
        assert identities(NAME) == first_pods, "the first group was restarted"
        writer.check()
        uninstall()
        expect_refusal(f"helm install {NAME} {CHART}", "groups cannot be lowered")
        install("groups=2,storage.size=40Gi")
        writer.find_service()
        await_ready(6)
        writer.check()
    follow("Remove the store")
    expect_nothing_left()


def test_unsplit_group(stage: Stage) -> None:
    """Pods that are no group yet block no drain. Then they get slots, and are removed again."""
    create_secret()
    # Without the policy, the rights to one namespace suffice, and only Helm keeps the group.
    run("kubectl create role owner --verb='*' --resource='*.*'")
    run("kubectl create rolebinding owner --role=owner --user=owner")
    install("groups=1")
    await_ready()
    with checked_writes() as writer:
        as_owner = f"{UPGRADE} --kube-as-user=owner --set groups=2"
        expect_refusal(as_owner, "forbidden")
        run(f"{as_owner},protectGroups=false")
        await_listening(SECOND)
        waiting = identities(SECOND)
        run(f"helm rollback {NAME} 1")
        follow("Add a group")
        assert identities(SECOND) == waiting
        follow("Drain a machine", {"MACHINE": pods(SECOND)[0].machine})
        await_ready(group=NAME)
        writer.check()
        assert SECOND not in run(f"kubectl exec {NAME}-0 -- {NAME} cluster status")
        give_slots()
        writer.check()
        follow("Remove a group")
        wait_for("the group is gone", lambda: not pods(SECOND))
        writer.check()


def test_template(stage: Stage) -> None:
    """A store of two groups, without a release, is applied and pruned with one group."""
    create_secret()
    follow("Without a Helm release", {"groups=1": "groups=2"})
    await_listening(NAME)
    assert not any(pod.is_ready for pod in pods()), "a cluster has formed by itself"
    follow("Install with several groups")
    await_ready(group=NAME)
    with checked_writes() as writer:
        give_slots()
        before = identities()
        follow("Without a Helm release")
        apply = f"helm template {NAME} {CHART} --set {IMAGE} | kubectl apply --filename=- --prune"
        for selection in ("--all", f"--selector=app.kubernetes.io/name={NAME}"):
            expect_refusal(f"{apply} {selection}", "may own slots")
        only_groups = "--all --prune-allowlist=apps/v1/StatefulSet"
        expect_refusal(f"{apply} {only_groups}", "may own slots")
        assert identities() == before
        check_second_group(writer)
    # The policy must not hold up a namespace. Without pods, Kubernetes gets there a minute sooner.
    run("kubectl scale statefulsets --all --replicas=0")
    wait_for("the pods are gone", lambda: not pods())
    run(f"kubectl delete namespace {stage.namespace} --timeout=3m")


def test_dead_machine(stage: Stage) -> None:
    """A machine dies with the leaders of two stores, on a local and on a network volume."""
    follow("Install")
    install(f"storage.className=network,secretName={NAME}", release="movable")
    await_ready(6)
    movable = {pod.machine: pod for pod in pods("movable")}
    victim = next(pod for pod in pods(NAME) if pod.machine in movable)
    moved = movable[victim.machine]
    volume = volume_of(moved)
    with checked_writes() as writer, checked_writes("movable") as other_writer:
        lead(victim, NAME)
        lead(moved, "movable")
        stage.cluster.cut_power(victim.machine)
        writer.await_writes()
        other_writer.await_writes()
        wait_for("the death is noticed", lambda: not is_ready(get(f"node {victim.machine}")))
        assert identities()[victim.name] == victim.uid

        replacements = {"MACHINE": victim.machine, f"{NAME}-1": victim.name}
        follow("A machine has died", replacements)
        await_ready(group="movable")
        assert volume_of(moved) == volume
        wait_for("a new pod is pending", lambda: is_pending(victim.name))
        follow("If its volume is local", replacements)
        await_ready(6)
        check_every_copy(writer)
        check_every_copy(other_writer, "movable")


def test_zones(stage: Stage) -> None:
    """The nodes spread over three zones. The preferred one attracts the leader, and then fails."""
    zone_of = dict(zip(MACHINES, ("zone-c", "zone-b", "zone-a", "zone-a"), strict=True))
    for machine, zone in zone_of.items():
        run(f"kubectl label node {machine} {ZONE_LABEL}={zone}")
    create_secret()
    # On a busy computer, no node stays healthy for a minute with the default timeout.
    install("settings.ELECTION_MS=8000")
    placed = {zone_of[pod.machine]: pod for pod in await_ready()}
    assert len(placed) == 3, f"the pods share the zones {list(placed)}"
    for zone, pod in placed.items():
        assert pod.info()["availability_zone"] == zone
    victim = placed.pop("zone-a")
    survivor = placed["zone-b"]

    def shows(text: str) -> bool:
        return text in run(f"kubectl exec {survivor.name} -- {NAME} cluster status")

    with checked_writes() as writer:
        lead(survivor, NAME)
        follow("Zones")
        wait_for("the preferred zone leads", lambda: leader().name == victim.name)
        wait_for("all nodes are healthy", lambda: shows("tolerates 1 more failure"))
        for machine in (it for it in MACHINES if zone_of[it] == "zone-a"):
            stage.cluster.cut_power(machine)
        writer.await_writes()
        wait_for("the status shows the loss", lambda: shows("zone-a  UNREACHABLE"))
        assert shows("tolerates no more failures")
        wait_for("the loss is noticed", lambda: not is_ready(get(f"pod {victim.name}")))
        for pod in placed.values():
            lead(pod, NAME)
            writer.read_back(pod.address)


def test_no_command_of_the_manual_is_forgotten() -> None:
    assert not MANUAL.forgotten()
