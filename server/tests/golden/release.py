"""Runs the nodes of a release at a chosen time, and reads their logs."""

import struct
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager
from datetime import datetime
from pathlib import Path

import nodes

# The N of recording.N.txt.
RECORDING = 7
NODES = 3
PARTITIONS = 3
# The data directories store the nodes' addresses, so the tests use these ports too. No system assigns them by itself.
PORT = 27000 + 100 * RECORDING


def until(condition: Callable[[], object]) -> None:
    nodes.wait_until("the nodes have caught up", condition, seconds=30, pause=0.05)


def settings(out: Path) -> list[str]:
    options = [
        f"cluster.partitions={PARTITIONS}",
        # Every node has partition 0, and only one node has each other partition.
        "cluster.replicas=1",
        "canary.interval=0ms",
        "log.filter=info",
        "storage.log_segment=1MiB",
        # A scrub would purge the log before it is read.
        "storage.erase_within=30d",
        "proposer.entry_bytes_max=128KiB",
        "gift.prepare_from=3",
        "gift.link_base=https://gift.test/g/",
        f"gift.key_file={out / 'gift.key'}",
        f"payload.key_directory={out / 'payload-keys'}",
    ]
    return nodes.set_flags(options)


def standing_clock(programs: Path, now: str) -> dict[str, str]:
    """Returns an environment in which the system clock stands at `now` (see clock.c)."""
    seconds = int(datetime.fromisoformat(now).timestamp())
    return {**nodes.environment(), "LD_PRELOAD": str(programs / "clock.so"), "STANDING_CLOCK": str(seconds)}


def running(programs: Path, arguments: list[str], now: str, log: Path) -> AbstractContextManager[nodes.Process]:
    """Runs bosingakd on a system clock that stands at `now`, and kills it at the end."""
    return nodes.running([programs / "bosingakd", *arguments], log, standing_clock(programs, now))


@contextmanager
def cluster(programs: Path, out: Path, now: str, clock: str = "virtual") -> Iterator[nodes.Process]:
    """Runs all nodes in one process, on the data directories `out/node-N`."""
    ready = out / "ready.json"
    arguments = ["dev", f"--nodes={NODES}", f"--clock={clock}", f"--port={PORT}", f"--data={out}"]
    with running(programs, [*arguments, f"--ready-file={ready}", *settings(out)], now, out / "LOG") as server:
        until(ready.exists)
        ready.unlink()
        yield server


def proposed_entries(data: Path) -> dict[int, dict[int, bytes]]:
    """Returns what the leaders proposed, by partition and index. raft/src/log/frame.rs describes the format."""
    segment_header, record_header, entry, proposed, first_group = 64, 13, 3, 1, 1024
    logs: dict[int, dict[int, bytes]] = {}
    for segment in sorted(data.glob("log/*.log")):
        rest = segment.read_bytes()[segment_header:]
        while any(rest[:record_header]):
            _checksum, length, group, kind = struct.unpack_from("<IIIB", rest)
            body, rest = rest[record_header:][:length], rest[record_header + length :]
            if kind == entry and body[16] == proposed:
                _term, index = struct.unpack_from("<QQ", body)
                logs.setdefault(group - first_group, {})[index] = body[17:]
    return logs
