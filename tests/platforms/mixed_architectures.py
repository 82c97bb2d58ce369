"""Checks that amd64 and arm64 nodes open each other's data, and work in one cluster. `check-arm64` calls this."""

import argparse
import json
import shlex
import shutil
import subprocess
import tempfile
import time
from pathlib import Path
from typing import Any

from nodes import wait_until
from processes import Cluster, FaultyNode, Machine, call

JOBS = 50
PARTITIONS = 3


def schedule_jobs(cluster: Cluster, prefix: str) -> list[str]:
    """Schedules jobs that are due, and returns their ids."""
    cluster.schedule([time.time() - 1] * JOBS, prefix)
    return [f"{prefix}-{number}" for number in range(JOBS)]


def read_jobs(cluster: Cluster, ids: list[str]) -> list[dict[str, Any]]:
    """Reads each job by its id, which finds it only if both architectures hash the id alike."""
    return [json.loads(call(cluster.address, f"/v1/namespaces/default/triggers/{job}")) for job in ids]


def run_jobs(cluster: Cluster, ids: list[str]) -> None:
    """Runs a worker until it has completed these jobs, and asserts that it got no other."""
    delivered = cluster.machine.folder / "delivered"
    delivered.write_text("")
    worker = cluster.start_worker("--exec", f'echo "$BOSINGAK_ID" >>{shlex.quote(str(delivered))}')
    wait_until("the jobs complete", lambda: all("COMPLETED" in job["state"] for job in read_jobs(cluster, ids)))
    worker.terminate()
    worker.wait(timeout=120)
    assert set(delivered.read_text().split()) == set(ids)


def kill(node: FaultyNode) -> None:
    node.process.kill()
    node.process.wait()


def stop(node: FaultyNode) -> None:
    node.process.terminate()
    assert node.process.wait(timeout=120) == 0


def verify(node: FaultyNode, machine: Machine) -> None:
    subprocess.run([machine.programs / "bosingakd", "verify", "--data", machine.folder / node.name], check=True)


def restart(cluster: Cluster, node: FaultyNode, machine: Machine) -> None:
    node.machine = machine
    node.start(cluster.settings)
    wait_until(f"{node.name} is ready", lambda: call(node.addresses["admin"], "/readyz"))


def check_moved_data(name: str, *, writer: Machine, reader: Machine) -> None:
    cluster = Cluster(writer, name, nodes=1, partitions=PARTITIONS)
    [node] = cluster.nodes
    completed = schedule_jobs(cluster, "completed")
    run_jobs(cluster, completed)
    waiting = schedule_jobs(cluster, "in-tables")
    stop(node)
    assert any((writer.folder / node.name).rglob("*.sst")), "a clean stop writes tables"
    restart(cluster, node, writer)
    waiting += schedule_jobs(cluster, "in-log")
    written = read_jobs(cluster, completed + waiting)
    kill(node)

    verify(node, reader)
    restart(cluster, node, reader)
    for before, after in zip(written, read_jobs(cluster, completed + waiting), strict=True):
        assert before == after, (before, after)
    run_jobs(cluster, waiting)
    stop(node)
    print(f"ok: {name}: the data of a killed node is intact, and its work continues", flush=True)


def check_joined_node(amd64: Machine, arm64: Machine) -> None:
    cluster = Cluster(amd64, "mixed", nodes=2, partitions=PARTITIONS)
    waiting = schedule_jobs(cluster, "before-join")
    joined = FaultyNode(arm64, cluster.name, 3)
    joined.start([f"cluster.name={cluster.name}", f"cluster.partitions={PARTITIONS}", "cluster.join=true"])
    endpoints = ["--endpoint", joined.addresses["client"], "--peer-endpoint", joined.addresses["peers"]]
    cluster.run_cli("cluster", "add-node", "3", *endpoints)
    cluster.nodes.append(joined)
    wait_until("the arm64 node leads a partition", lambda: cluster.leaders() == {1, 2, 3})
    cluster.address = joined.addresses["client"]
    run_jobs(cluster, waiting + schedule_jobs(cluster, "after-join"))
    print("ok: an arm64 node joins two amd64 nodes, and leads a partition", flush=True)

    # From here on, every commit needs both architectures.
    waiting = schedule_jobs(cluster, "before-failure")
    kill(cluster.nodes[0])
    wait_until("the other two nodes lead", lambda: cluster.leaders() <= {2, 3})
    run_jobs(cluster, waiting + schedule_jobs(cluster, "after-failure"))
    stop(joined)
    verify(joined, amd64)
    print("ok: the cluster loses no job when an amd64 node fails", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--amd64", type=Path, required=True, help="the folder with bosingakd and bosingak")
    parser.add_argument("--arm64", type=Path, required=True, help="the folder with scripts that emulate them")
    arguments = parser.parse_args()
    folder = Path(tempfile.mkdtemp(prefix="bosingak-architectures-"))
    print(f"logs are in {folder}, which is kept after a failure", flush=True)
    with Machine(arguments.amd64.resolve(), folder) as amd64, Machine(arguments.arm64.resolve(), folder) as arm64:
        check_moved_data("amd64-to-arm64", writer=amd64, reader=arm64)
        check_moved_data("arm64-to-amd64", writer=arm64, reader=amd64)
        check_joined_node(amd64, arm64)
    shutil.rmtree(folder)


if __name__ == "__main__":
    main()
