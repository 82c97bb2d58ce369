"""Starts nodes on loopback, for the tests and benchmarks that are written in Python.

The folders that import this module have a symbolic link to it.
"""

import fcntl
import os
import socket
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import AbstractContextManager, contextmanager, suppress
from pathlib import Path

Process = subprocess.Popen[bytes]

# The blocks of harness/src/ports.rs. They lie below the range from which outgoing connections take their ports.
FIRST_PORT = 12_000
BLOCKS = 600
BLOCK_PORTS = 24

_unused_ports: list[int] = []


def reserve_ports(count: int) -> list[int]:
    """Returns consecutive ports, which no other test takes until this process ends."""
    if len(_unused_ports) < count:
        _unused_ports[:] = _lock_block()
    return [_unused_ports.pop(0) for _ in range(count)]


def reserve_address() -> str:
    [port] = reserve_ports(1)
    return f"127.0.0.1:{port}"


def _lock_block() -> range:
    locks = Path(tempfile.gettempdir(), "bosingak-ports")
    locks.mkdir(exist_ok=True)
    # All users share the ports, and so the locks. Only the folder's owner can change its mode.
    with suppress(PermissionError):
        locks.chmod(0o1777)
    for turn in range(BLOCKS):
        # Parallel tests begin at different blocks, so that they seldom try the same one.
        block = (os.getpid() + turn) % BLOCKS
        first = FIRST_PORT + BLOCK_PORTS * block
        ports = range(first, first + BLOCK_PORTS)
        path = locks / str(block)
        # In a shared folder, Linux may reject O_CREAT for a file of another user.
        lock = os.open(path, os.O_RDONLY if path.exists() else os.O_RDONLY | os.O_CREAT, 0o644)
        try:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
            for port in ports:
                socket.create_server(("127.0.0.1", port)).close()
            return ports
        except OSError:
            os.close(lock)
    raise RuntimeError("no block of free loopback ports")


def environment() -> dict[str, str]:
    """Returns the caller's variables, without those that could configure a node or name another cluster."""
    return {name: value for name, value in os.environ.items() if not name.startswith(("BOSINGAK", "SPRING_"))}


@contextmanager
def running(
    command: Iterable[str | Path], log: Path, variables: dict[str, str] | None = None, folder: Path | None = None
) -> Iterator[Process]:
    """Runs a program in `folder`, appends its output to `log`, and kills it at the end."""
    with (
        log.open("ab") as output,
        # Another process writes the log, so that it does not hang with a node's disk.
        subprocess.Popen(["cat"], stdin=subprocess.PIPE, stdout=output) as writer,
        subprocess.Popen(
            list(command), env=environment() | (variables or {}), cwd=folder, stdout=writer.stdin, stderr=writer.stdin
        ) as process,
    ):
        try:
            yield process
        finally:
            process.kill()


def wait_until(what: str, condition: Callable[[], object], *, seconds: float = 300, pause: float = 1) -> None:
    """Waits until `condition` is true. An `OSError`, such as a refused connection, counts as false."""
    deadline = time.monotonic() + seconds
    while time.monotonic() < deadline:
        with suppress(OSError):
            if condition():
                return
        time.sleep(pause)
    raise TimeoutError(f"timed out waiting until {what}")


def set_flags(settings: Iterable[str]) -> list[str]:
    """Returns the flags of bosingakd for settings of the form `section.key=value`."""
    return [f"--set={setting}" for setting in settings]


class Node:
    """A node without certificates. It keeps its addresses across restarts."""

    def __init__(self, number: int) -> None:
        self.number = number
        self.addresses = {port: reserve_address() for port in ("client", "peers", "admin")}

    def serving(
        self, program: Path, data: Path, arguments: list[str], log: Path, variables: dict[str, str]
    ) -> AbstractContextManager[Process]:
        """Runs `bosingakd serve` with further arguments, and kills it at the end."""
        settings = [f"node.id={self.number}", f"node.data={data}"]
        settings += [f"listen.{port}={address}" for port, address in self.addresses.items()]
        return running([program, "serve", *set_flags(settings), *arguments], log, variables)


def cluster_settings(nodes: Iterable[Node], partitions: int) -> list[str]:
    """Returns the settings with which these nodes form a new cluster."""
    members = ",".join(f"{node.number}={node.addresses['client']}/{node.addresses['peers']}" for node in nodes)
    return [f"cluster.members={members}", f"cluster.partitions={partitions}"]
