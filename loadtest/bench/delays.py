"""Runs a command with a slower disk and a slower network, which are the same for programs in any language.

The command gets a network namespace, in which this program delays each TCP packet in a tun device, because not every
kernel has netem. It also delays each sync.
"""

import fcntl
import os
import select
import struct
import subprocess
import sys
import time
from collections import deque
from contextlib import suppress
from pathlib import Path

import syncs

SYNC_MS = 2
ROUND_TRIP_MS = 1
DEVICE = "delayed"
PACKET_BYTES_MAX = 65_535
# From linux/if_tun.h.
TUNSETIFF = 0x400454CA
IFF_TUN = 0x0001
IFF_NO_PI = 0x1000


def delayed(command: list[str]) -> list[str]:
    """Returns the command line that runs `command` with both delays."""
    unshare = ["unshare", "--net", *(["--map-root-user"] if os.geteuid() else [])]
    return [*unshare, sys.executable, "-B", __file__, *command]


def divert_loopback() -> int:
    """Routes outgoing TCP packets to a new tun device, and returns it. Packets that are written to it are delivered."""
    if subprocess.check_output(["ip", "link", "show", "up"]):
        sys.exit("error: expected a new network namespace, in which no device is up")
    device = os.open("/dev/net/tun", os.O_RDWR | os.O_NONBLOCK)
    fcntl.ioctl(device, TUNSETIFF, struct.pack("16sH22x", DEVICE.encode(), IFF_TUN | IFF_NO_PI))
    for name in ("all", DEVICE):
        for setting, value in {"accept_local": "1", "route_localnet": "1", "rp_filter": "0"}.items():
            Path("/proc/sys/net/ipv4/conf", name, setting).write_text(value)
    for change in (
        "link set lo up",
        f"link set {DEVICE} up mtu {PACKET_BYTES_MAX}",
        f"route add default dev {DEVICE} src 127.0.0.1 table 1",
        "rule add priority 1 iif lo ipproto tcp table 1",
        # The rule for local addresses moves behind that one.
        "rule add priority 2 table local",
        "rule delete priority 0",
    ):
        subprocess.run(["ip", *change.split()], check=True)
    return device


def relay(device: int, sync_listener: int, pid: int) -> None:
    """Returns each packet to the device after half a round trip, and resumes each sync, until the process exits."""
    exited = os.pidfd_open(pid)
    in_transit: deque[tuple[float, bytes]] = deque()
    held_syncs: deque[tuple[float, int]] = deque()
    while True:
        deadlines = [queue[0][0] for queue in (in_transit, held_syncs) if queue]
        timeout = max(min(deadlines) - time.monotonic(), 0) if deadlines else None
        readable, _, _ = select.select([device, sync_listener, exited], [], [], timeout)
        if exited in readable:
            return
        if device in readable:
            in_transit.append((time.monotonic() + ROUND_TRIP_MS / 2_000, os.read(device, PACKET_BYTES_MAX)))
        while in_transit and in_transit[0][0] <= time.monotonic():
            os.write(device, in_transit.popleft()[1])
        if sync_listener in readable and (sync_id := syncs.receive(sync_listener)) is not None:
            held_syncs.append((time.monotonic() + SYNC_MS / 1_000, sync_id))
        while held_syncs and held_syncs[0][0] <= time.monotonic():
            syncs.resume(sync_listener, held_syncs.popleft()[1])


def main() -> int:
    device = divert_loopback()
    sync_listener = syncs.hold_all()
    with subprocess.Popen(sys.argv[1:]) as process:
        # Otherwise packets would also wait for a free core.
        with suppress(PermissionError):
            os.nice(-10)
        relay(device, sync_listener, process.pid)
    return process.returncode


if __name__ == "__main__":
    sys.exit(main())
