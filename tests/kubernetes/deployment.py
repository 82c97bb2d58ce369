"""What all scenarios share: the cluster, the load on it, and the checks of both."""

import argparse
import contextlib
import json
import shlex
import shutil
import subprocess
import threading
import uuid
from collections.abc import Callable, Iterator
from datetime import UTC, datetime
from pathlib import Path

from control_plane import CORE, NAMESPACE, ControlPlane, Json
from kubelet import Kubelet, Pod
from network import Network
from operator_shell import REPOSITORY, Command, Shell, documented
from tasks import spawn, wait_for

PODS = ["bosingak-1", "bosingak-2", "bosingak-3"]
STATEFUL_SET = f"/apis/apps/v1/namespaces/{NAMESPACE}/statefulsets/bosingak"
UPGRADE = f"helm -n {NAMESPACE} upgrade bosingak packaging/helm --reset-then-reuse-values"
JOBS_PER_IMPORT = 50


class Site:
    """A Kubernetes cluster, its operator, and an application that schedules triggers."""

    def __init__(self, options: argparse.Namespace, folder: Path) -> None:
        current = make_image(folder / "images/current", options.programs)
        previous = make_image(folder / "images/previous", options.previous_programs)
        broken = folder / "images/broken"
        broken.mkdir()
        (broken / "bosingakd").symlink_to("/usr/bin/false")
        images = {"bosingak": current, "bosingak:next": current, "bosingak:old": previous, "bosingak:broken": broken}
        self.previous_source = export_source(folder / "previous", options.previous_commit)
        self.previous_programs = previous
        self.api = ControlPlane(options.kubernetes, folder / "control-plane")
        self.network = Network(self.api, folder / "hosts")
        self.kubelet = Kubelet(self.api, folder / "pods", images, self.network.hosts)
        self.shell = Shell(
            folder / "operator", [options.programs, options.kubernetes, options.helm], self.api.kubeconfig
        )
        self.acknowledged: list[str] = []
        self.pod_names = PODS

    def kubectl(self, arguments: str) -> str:
        return self.shell.run(f"kubectl -n {NAMESPACE} {arguments}")

    def set_values(self, values: Json) -> None:
        self.shell.write("values.json", json.dumps(values))
        self.shell.run(f"{UPGRADE} -f values.json")

    def evict(self, name: str) -> int:
        eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": name}}
        return self.api.request("POST", f"{CORE}/pods/{name}/eviction", eviction)[0]

    def start_rollout(self, image: str) -> Command:
        (steps,) = documented("Roll out a change")
        return self.shell.start(f"IMAGE={image}\n{steps}")

    def finish_rollout(self, rollout: Command, image: str) -> None:
        rollout.succeed()
        pods = self.kubelet.pods().values()
        assert [(pod.container.spec["image"], pod.is_ready) for pod in pods] == [(image, True)] * len(self.pod_names)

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
        self.wait_until_ready(self.pod_names)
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

        def check_stop(pod: Pod) -> None:
            ready = [name for name, other in self.kubelet.pods().items() if other.is_ready]
            assert len(ready) == len(self.pod_names) - 1, f"{pod.name} stops while only {ready} are ready"
            assert pod.address not in self.network.endpoints, f"{pod.name} stops while it gets calls"

        self.kubelet.before_signal = check_stop
        with repeating(self.schedule):
            yield
        self.kubelet.before_signal = lambda _: None

    @contextlib.contextmanager
    def running_jobs(self) -> Iterator[None]:
        """Keeps scheduling immediate jobs, and requires that a worker in the cluster completes all of them."""
        jobs: set[str] = set()

        def import_jobs() -> None:
            names = [str(uuid.uuid4()) for _ in range(JOBS_PER_IMPORT)]
            self.shell.write("jobs.csv", "id,due\n" + "".join(f"{name},{datetime.now(UTC):%FT%TZ}\n" for name in names))
            self.shell.run("bosingak import - --topic load --allow-past --timeout 30s <jobs.csv")
            jobs.update(names)

        # Like a pod, the worker resolves the addresses of its access file.
        worker = f"mount --bind {self.network.hosts} /etc/hosts && exec bosingak-executor --topic load --exec true"
        completed = "bosingak trigger list --topic load --state completed --limit 0 --quiet --timeout 1m"
        with self.shell.running(f"env -u BOSINGAK_ADDRESS unshare --mount sh -c {shlex.quote(worker)}"):
            with repeating(import_jobs):
                wait_for("the first completed job", lambda: jobs.intersection(self.shell.run(completed).split()))
                yield
            wait_for("all jobs to complete", lambda: jobs <= set(self.shell.run(completed).split()))
        print(f"{len(jobs)} jobs", end=", ", flush=True)


@contextlib.contextmanager
def repeating(write: Callable[[], None]) -> Iterator[None]:
    """Repeats a write in the background, with pauses of a second."""
    finished = threading.Event()

    def loop() -> None:
        while not finished.wait(1):
            write()

    writer = spawn(loop)
    try:
        yield
    finally:
        finished.set()
    wait_for("the last write", lambda: not writer.is_alive())


def export_source(folder: Path, commit: str) -> Path:
    """Writes the folder `packaging` of a commit."""
    archive = subprocess.check_output(["git", "archive", commit, "packaging"], cwd=REPOSITORY)
    folder.mkdir()
    subprocess.run(["tar", "--extract"], input=archive, cwd=folder, check=True)
    return folder


def make_image(folder: Path, programs: Path) -> Path:
    folder.mkdir(parents=True)
    for name in ("bosingakd", "bosingak"):
        shutil.copyfile(programs / name, folder / name)
        (folder / name).chmod(0o755)
    return folder
