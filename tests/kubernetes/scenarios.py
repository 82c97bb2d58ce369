"""Checks packaging/kubernetes.yaml and the steps of docs/operations/containers.md with real nodes. Needs root.

`./dev check-release kubernetes` calls this.
"""

import argparse
import contextlib
import json
import os
import shutil
import signal
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from container import WORKDIR
from control_plane import CORE, NAMESPACE, ControlPlane
from kubelet import Kubelet, Pod
from network import Network, set_up_loopback
from operator_shell import REPOSITORY, Command, Shell, documented
from tasks import spawn, wait_for

PODS = ["bosingak-1", "bosingak-2", "bosingak-3"]
MANIFEST = (REPOSITORY / "packaging/kubernetes.yaml").read_text()
EVICTED, REFUSED = 201, 429


class Site:
    """A Kubernetes cluster, its operator, and an application that schedules triggers."""

    def __init__(self, options: argparse.Namespace, folder: Path) -> None:
        current = make_image(folder / "images/current", options.programs)
        previous = make_image(folder / "images/previous", options.previous_programs)
        broken = folder / "images/broken"
        broken.mkdir()
        (broken / "bosingakd").symlink_to("/usr/bin/false")
        images = {"bosingak": current, "bosingak:next": current, "bosingak:old": previous, "bosingak:broken": broken}
        self.previous_manifest = subprocess.check_output(
            ["git", "show", f"{options.previous_commit}:packaging/kubernetes.yaml"], cwd=REPOSITORY, text=True
        )
        self.api = ControlPlane(options.kubernetes, folder / "control-plane")
        self.network = Network(self.api, folder / "hosts")
        self.kubelet = Kubelet(self.api, folder / "pods", images, self.network.hosts)
        self.shell = Shell(folder / "operator", [current, options.kubernetes], self.api.kubeconfig)
        self.acknowledged: list[str] = []

    def kubectl(self, arguments: str) -> str:
        return self.shell.run(f"kubectl -n {NAMESPACE} {arguments}")

    def evict(self, name: str) -> int:
        eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": name}}
        return self.api.request("POST", f"{CORE}/pods/{name}/eviction", eviction)[0]

    def start_rollout(self, image: str) -> Command:
        self.shell.set_manifest(MANIFEST, image)
        (steps,) = documented("Roll out a change")
        return self.shell.start(steps)

    def finish_rollout(self, rollout: Command, image: str) -> None:
        rollout.succeed()
        pods = self.kubelet.pods().values()
        assert [(pod.container.spec["image"], pod.is_ready) for pod in pods] == [(image, True)] * len(PODS)

    def wait_until_ready(self, names: list[str]) -> None:
        """Waits until exactly these pods are ready, and the Service and the disruption budget know it."""

        def is_settled() -> bool:
            ready = {name: pod.address for name, pod in self.kubelet.pods().items() if pod.is_ready}
            budget = self.api.call("GET", f"/apis/policy/v1/namespaces/{NAMESPACE}/poddisruptionbudgets/bosingak")
            is_known = set(self.network.endpoints) == set(ready.values())
            return sorted(ready) == names and is_known and budget["status"]["currentHealthy"] == len(names)

        wait_for(f"exactly {names} to be ready", is_settled)

    def verify(self) -> None:
        """Checks that the cluster becomes healthy, and has every trigger that it has acknowledged."""
        self.wait_until_ready(PODS)
        _, status = documented("Start a cluster")
        wait_for("a status without alarms", lambda: self.shell.start(status).wait() == 0)
        stored = self.shell.run("bosingak trigger list --topic mail --limit 0 --quiet --timeout 1m").split()
        assert set(self.acknowledged) <= set(stored), f"lost triggers: {set(self.acknowledged) - set(stored)}"

    def schedule(self) -> None:
        name = f"trigger-{len(self.acknowledged)}"
        self.shell.run(f"bosingak trigger schedule --topic mail --id {name} --in 24h --timeout 30s")
        self.acknowledged.append(name)

    @contextlib.contextmanager
    def without_downtime(self) -> Iterator[None]:
        """Requires that all writes succeed, and that a node stops only while the others are ready."""
        finished = threading.Event()

        def write() -> None:
            while not finished.wait(1):
                self.schedule()

        def check_stop(pod: Pod) -> None:
            ready = [name for name, other in self.kubelet.pods().items() if other.is_ready]
            assert len(ready) == len(PODS) - 1, f"{pod.name} stops while only {ready} are ready"
            assert pod.address not in self.network.endpoints, f"{pod.name} stops while it gets calls"

        self.kubelet.before_signal = check_stop
        writer = spawn(write)
        try:
            yield
        finally:
            finished.set()
        wait_for("the last write", lambda: not writer.is_alive())
        self.kubelet.before_signal = lambda _: None


def make_image(folder: Path, programs: Path) -> Path:
    folder.mkdir(parents=True)
    for name in ("bosingakd", "bosingak"):
        shutil.copyfile(programs / name, folder / name)
        (folder / name).chmod(0o755)
    return folder


def the_previous_manifest_is_replaced_without_downtime(site: Site) -> None:
    site.shell.set_manifest(site.previous_manifest, "bosingak:old")
    site.shell.run(documented("Start a cluster")[0])
    site.wait_until_ready(PODS)
    site.shell.set_manifest(MANIFEST, "bosingak")
    site.kubectl("apply --dry-run=server -f packaging/kubernetes.yaml")
    site.kubectl("apply --server-side --force-conflicts --dry-run=server -f packaging/kubernetes.yaml")
    with site.without_downtime():
        site.finish_rollout(site.start_rollout("bosingak"), "bosingak")


def a_new_cluster_starts_with_the_documented_steps(site: Site) -> None:
    site.kubectl("delete -f packaging/kubernetes.yaml")
    site.kubectl("delete persistentvolumeclaims,secrets --all")
    site.shell.run("rm -r shop")
    site.acknowledged.clear()
    site.shell.set_manifest(MANIFEST, "bosingak")
    site.shell.run(documented("Start a cluster")[0])


def one_of_three_simultaneous_evictions_is_admitted(site: Site) -> None:
    with site.without_downtime(), ThreadPoolExecutor() as pool:
        before = site.kubelet.pods()
        assert sorted(pool.map(site.evict, PODS)) == [EVICTED, REFUSED, REFUSED]
        wait_for("the eviction", lambda: site.kubelet.pods() != before)
        site.wait_until_ready(PODS)


def a_rollout_waits_while_a_pod_is_down(site: Site) -> None:
    with site.without_downtime():
        site.kubectl("drain machine-1")
        site.wait_until_ready(PODS[1:])
        rollout = site.start_rollout("bosingak:next")
        expect_waiting(site, rollout, "bosingak-1")
        site.kubectl("uncordon machine-1")
        site.finish_rollout(rollout, "bosingak:next")


def a_broken_image_stops_one_pod_and_is_rolled_back(site: Site) -> None:
    with site.without_downtime():
        rollout = site.start_rollout("bosingak:broken")
        broken = wait_for("a crash", lambda: next((pod for pod in site.kubelet.pods().values() if pod.restarts), None))
        expect_waiting(site, rollout, broken.name)
        os.killpg(rollout.process.pid, signal.SIGTERM)
        site.finish_rollout(site.start_rollout("bosingak:next"), "bosingak:next")


def expect_waiting(site: Site, rollout: Command, down: str) -> None:
    """Checks that neither the rollout nor an eviction has stopped a second pod."""
    wait_for("the rollout to wait", lambda: f"waiting for {down}" in rollout.output())
    others = [name for name in PODS if name != down]
    for name in others:
        assert "deletionTimestamp" not in site.api.call("GET", f"{CORE}/pods/{name}")["metadata"], f"{name} stops too"
        assert site.evict(name) == REFUSED
    assert rollout.process.poll() is None, rollout.output()


def a_rollout_needs_the_budget(site: Site) -> None:
    before = site.kubelet.pods()
    site.kubectl("delete poddisruptionbudget bosingak")
    site.kubectl("rollout restart statefulset/bosingak")
    assert site.shell.start(f"packaging/kubernetes-rollout {NAMESPACE}").wait() == 1
    site.kubectl("apply -f packaging/kubernetes.yaml")
    site.wait_until_ready(PODS)
    assert site.kubelet.pods() == before


def a_lost_volume_is_replaced_with_the_documented_steps(site: Site) -> None:
    with site.without_downtime():
        pod = site.kubelet.pods()["bosingak-3"]
        pod.process.kill()
        pod.process.wait()
        (pod.container.path(WORKDIR) / "data").rename(pod.container.log.with_name("lost"))
        wait_for("the empty node to exit", lambda: pod.restarts >= 2)
        assert "replace-node" in pod.container.log.read_text()
        site.wait_until_ready(PODS[:2])
        assert site.evict("bosingak-1") == REFUSED
        (steps,) = documented("Replace a lost volume")
        replacement = site.shell.start(steps)

        def is_ready() -> bool:
            new = site.kubelet.pods().get(pod.name)
            assert not replacement.process.poll(), replacement.output()
            return new is not None and new is not pod and new.probe("readinessProbe")

        # From now on the budget lets another pod stop, so the new node must already vote.
        wait_for("the new node to be ready", is_ready)
        status = site.shell.run("bosingak cluster status --output json 2>/dev/null || true")
        voters = [partition["voters"] for partition in json.loads(status)["partitions"]]
        assert {len(nodes) for nodes in voters} == {len(PODS)}, f"the new node is ready, but the voters are {voters}"
        replacement.succeed()


def a_majority_returns_after_all_pods_were_deleted(site: Site) -> None:
    """Pod 1 stays away, so this also shows that no pod waits for it, and that the replaced node 3 votes."""
    site.kubectl("cordon machine-1")
    old = {pod.uid for pod in site.kubelet.pods().values()}
    # kubectl's own wait can mistake a new pod for the deleted one of its name, and then never ends.
    site.kubectl("delete pods --all --wait=false")
    pods = f"{CORE}/pods"
    wait_for("the old pods to go", lambda: old.isdisjoint(pod["metadata"]["uid"] for pod in site.api.items(pods)))
    site.wait_until_ready(PODS[1:])
    site.schedule()
    site.kubectl("uncordon machine-1")


# Each scenario continues with the cluster that the one before it has left.
SCENARIOS = [
    the_previous_manifest_is_replaced_without_downtime,
    a_new_cluster_starts_with_the_documented_steps,
    one_of_three_simultaneous_evictions_is_admitted,
    a_rollout_waits_while_a_pod_is_down,
    a_broken_image_stops_one_pod_and_is_rolled_back,
    a_rollout_needs_the_budget,
    a_lost_volume_is_replaced_with_the_documented_steps,
    a_majority_returns_after_all_pods_were_deleted,
]


def run(options: argparse.Namespace) -> None:
    os.umask(0o022)
    set_up_loopback()
    site = Site(options, options.inside)
    for scenario in SCENARIOS:
        print(scenario.__name__.replace("_", " "), end=": ", flush=True)
        started = time.monotonic()
        scenario(site)
        site.verify()
        print(f"passed in {time.monotonic() - started:.0f} s", flush=True)


def main() -> int:
    def folder(text: str) -> Path:
        return Path(text).resolve(strict=True)

    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--kubernetes", type=folder, required=True, help="the folder of kubectl, etcd and the servers")
    parser.add_argument("--programs", type=folder, required=True, help="the folder of bosingakd and bosingak")
    parser.add_argument("--previous-programs", type=folder, required=True, help="the same for the previous release")
    parser.add_argument("--previous-commit", required=True, help="the commit of the previous release")
    parser.add_argument("--inside", type=folder, help=argparse.SUPPRESS)
    options = parser.parse_args()
    if options.inside:
        run(options)
        return 0
    # In these namespaces only the loopback device exists, and all processes end together with the first one.
    work = tempfile.mkdtemp(prefix="bosingak-kubernetes-")
    isolated = ["unshare", "--net", "--pid", "--mount-proc", "--kill-child"]
    if subprocess.call([*isolated, sys.executable, "-B", *sys.argv, "--inside", work]) != 0:
        print(f"the logs are in {work}", file=sys.stderr)
        return 1
    shutil.rmtree(work)
    return 0


if __name__ == "__main__":
    sys.exit(main())
