"""Three nodes on loopback, with the partitions of `bosingak setup` and the threads that bosingak-loadtest allows."""

import ctypes
import os
import re
import tempfile
import time
import urllib.request
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path

import nodes

NODES = 3
PARTITIONS = 16
READY_SECONDS = 30
COUNTED_SECONDS = 10
PEAK = re.compile(r"^VmHWM:\s*(\d+) kB$", re.MULTILINE)
PENDING = re.compile(r"^bosingak_triggers_pending\{.*?partition=\"(\d+)\".*\} (\S+)$", re.MULTILINE)


@dataclass(frozen=True)
class Cluster:
    """The addresses of running nodes."""

    clients: list[str]
    admins: list[str]
    pids: tuple[int, ...] = ()

    def rss_bytes_max(self) -> int:
        """Returns the largest resident set that any node has had."""
        peaks = (PEAK.findall(Path(f"/proc/{pid}/status").read_text()) for pid in self.pids)
        return max((1024 * int(kilobytes) for found in peaks for kilobytes in found), default=0)

    def processor_seconds(self) -> float:
        """Returns the processor time of all nodes. The ticks in /proc are too coarse for idle nodes."""
        total = 0.0
        for pid in self.pids:
            clock = ctypes.c_int()
            if ctypes.CDLL(None).clock_getcpuclockid(pid, ctypes.byref(clock)) != 0:
                raise RuntimeError("a node has exited")
            total += time.clock_gettime(clock.value)
        return total

    def pending(self) -> int:
        """Returns the number of triggers that wait for their due time."""
        counts: dict[str, int] = {}
        without_proxy = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        for address in self.admins:
            with without_proxy.open(f"http://{address}/metrics", timeout=COUNTED_SECONDS) as response:
                for partition, value in PENDING.findall(response.read().decode()):
                    counts[partition] = max(counts.get(partition, 0), int(float(value)))
        return sum(counts.values())

    def expect_pending(self, acknowledged: int) -> None:
        """Fails unless the cluster has exactly this many pending triggers."""
        deadline = time.monotonic() + COUNTED_SECONDS
        while (pending := self.pending()) != acknowledged:
            if time.monotonic() > deadline:
                raise RuntimeError(f"{acknowledged} schedules were acknowledged, but {pending} triggers are pending")
            time.sleep(0.2)


@contextmanager
def started(
    program: Path, data: Path, log: Path, partitions: int = PARTITIONS, *, divides_cores: bool = True
) -> Iterator[Cluster]:
    """Starts an empty cluster, and deletes it afterwards. Under full load, its nodes should divide the cores."""
    members = [nodes.Node(number + 1) for number in range(NODES)]
    flags = nodes.set_flags(nodes.cluster_settings(members, partitions))
    variables = {}
    if divides_cores:
        variables["TOKIO_WORKER_THREADS"] = str(max(len(os.sched_getaffinity(0)) // NODES, 1))
    log.write_bytes(b"")
    with ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(dir=data)))
        processes = []
        for node in members:
            arguments = [*flags, f"--ready-file={folder}/{node.number}.ready"]
            serving = node.serving(program, folder / str(node.number), arguments, log, variables)
            processes.append(stack.enter_context(serving))

        def are_ready() -> bool:
            if any(process.poll() is not None for process in processes):
                raise RuntimeError(f"a node has exited, see {log.name}")
            return len(list(folder.glob("*.ready"))) == NODES

        nodes.wait_until(f"the nodes are ready, see {log.name}", are_ready, seconds=READY_SECONDS, pause=0.05)
        clients = [node.addresses["client"] for node in members]
        admins = [node.addresses["admin"] for node in members]
        yield Cluster(clients, admins, tuple(process.pid for process in processes))
