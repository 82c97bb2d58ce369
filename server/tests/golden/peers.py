#!/usr/bin/env python3
"""Prints the requests that the nodes of a release send each other outside Raft: peers.py PROGRAMS RECORDING.

Starts the nodes on a copy of the output of record.py, each behind a relay that reads its peer traffic. Then makes calls
that change nothing, so that the tests can send the same requests to the recorded data in any order.
"""

import json
import shutil
import socket
import struct
import subprocess
import sys
import tempfile
import threading
import urllib.error
import urllib.request
from collections import defaultdict
from collections.abc import Iterator
from contextlib import ExitStack, suppress
from pathlib import Path

sys.dont_write_bytecode = True
import protobuf  # noqa: E402
import record  # noqa: E402
import release  # noqa: E402

MARCH = "sendFrom=2031-03-01T00:00:00Z&sendTo=2031-03-31T00:00:00Z"
# Paths by namespace. A read of partition 0 sends no query, because every node has that partition.
READS = {
    "default": [
        *("topics", "backlog", "triggers", "watch?topic=carts", "watch?id=retried", "reconciliation", "payments"),
        *("sales", "orders?attention=true", "orders?userId=lee", "vouchers?userId=park"),
        *("sales/old/line?userId=lee", "users/kim@example.com", "users/park@example.com"),
    ],
    "support": ["products", "shops", "payments", f"gift-search?{MARCH}", f"gift-summary?{MARCH}"],
    "review": ["attention"],
    "theatre": ["sales/musical/shows", "sales/musical/items/adult/seats", "vouchers?userId=kim"],
    "office": ["series"],
    "flows": [
        *("verdict", "topics/load", "topics/retry/activity", "dead-letter-summary"),
        *("triggers?order=time&withTotal=true", "dead-letters?order=time&withTotal=true"),
    ],
    "marketing": ["campaigns"],
    "history": [
        "triggers?withHistory=true&label=customer=kim&order=time_descending",
        "triggers?withHistory=true&label=customer=lee&order=time_descending&withTotal=true",
    ],
    "batch": ["verdict"],
    "policies": ["triggers?retrying=true&withTotal=true"],
    "festival": ["orders?orderId=whole-only", "sales/queue/line?userId=kim"],
}
OTHER_CALLS = [
    ("GET", "/v1/namespaces?withUsage=true", None),
    ("GET", "/v1/forecast?step=24h&span=3d", None),
    ("GET", "/v1/cluster", None),
    ("POST", "/v1/namespaces/support/gift-search", {"phone": "010-5555-0001"}),
    ("POST", "/v1/namespaces/marketing/bulk/preview", {"change": record.UNFINISHED_SHIFT}),
    ("GET", "/v1/cluster/rebalance?replicas=2", None),
    # A topic and a calendar that are in use, and a namespace that is at its quota.
    ("DELETE", "/v1/namespaces/marketing/topics/texts", None),
    ("DELETE", "/v1/namespaces/office/calendars/closed", None),
    ("POST", "/v1/namespaces/limited/triggers", {"id": "second", "topic": "mail", "when": {"after": "1h"}}),
]
# The fields of a Frame in raft/proto/peer.proto.
SEQUENCE, CALL, CALL_REPLY = 5, 18, 19
# The field of a health report.
ALARMS = 1

# The bytes of each connection: its node, what the node received, and what it sent.
Connection = tuple[int, bytearray, bytearray]


def relay(node: int, port: int, connections: list[Connection]) -> None:
    """Forwards the recorded peer port of a node to the port on which it listens now."""

    def copy(source: socket.socket, target: socket.socket, copied: bytearray) -> None:
        with suppress(OSError):
            while data := source.recv(65536):
                copied += data
                target.sendall(data)

    listener = socket.create_server(("127.0.0.1", port))
    while True:
        caller, _ = listener.accept()
        try:
            server = socket.create_connection(("127.0.0.1", port + 4))
        except ConnectionRefusedError:
            caller.close()
            continue
        connection = (node, bytearray(), bytearray())
        connections.append(connection)
        for ends in [(caller, server, connection[1]), (server, caller, connection[2])]:
            threading.Thread(target=copy, args=ends, daemon=True).start()


def messages(data: bytes) -> dict[int, list[bytes]]:
    """Returns the gRPC messages in one direction of an HTTP/2 connection, by stream."""
    data = data.removeprefix(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n")
    bodies: dict[int, bytes] = defaultdict(bytes)
    while len(data) >= 9:
        length, (kind, _flags, stream) = int.from_bytes(data[:3]), struct.unpack_from(">BBI", data, 3)
        bodies[stream] += data[9 : 9 + length] if kind == 0 else b""
        data = data[9 + length :]
    found: dict[int, list[bytes]] = defaultdict(list)
    for stream, body in bodies.items():
        while len(body) >= (end := 5 + int.from_bytes(body[1:5])):
            found[stream].append(body[5:end])
            body = body[end:]
    return found


def exchanges(received: bytes, sent: bytes) -> Iterator[tuple[str, str, bytes, bytes]]:
    """Yields the kind, the name, the request and the response of each query and call that was answered."""
    responses = messages(sent)
    for stream, requests in messages(received).items():
        if isinstance(protobuf.decode(requests[0]).get(1), bytes):
            request = protobuf.field(requests[0], 1)
            for response in responses[stream]:
                yield "query", protobuf.field(request, 1).decode(), request, protobuf.field(response, 1)
            continue
        replies = {protobuf.decode(frame).get(SEQUENCE): frame for frame in responses[stream]}
        for frame in requests:
            request, reply = protobuf.field(frame, CALL, 1), replies.get(protobuf.decode(frame).get(SEQUENCE))
            if request and reply and 1 in protobuf.decode(protobuf.field(reply, CALL_REPLY)):
                yield "call", chr(request[0]), request, protobuf.field(reply, CALL_REPLY, 1)


def make_calls(programs: Path, port: int, values: dict[str, str]) -> None:
    reads = [("GET", f"/v1/namespaces/{name}/{path}", None) for name, paths in READS.items() for path in paths]
    links = [f"https://gift.test/g/{values[name]}" for name in ("redeemedLink", "resentLink")]
    searches = [("POST", "/v1/namespaces/support/gift-search", {"link": link}) for link in links]
    for method, path, body in reads + searches + OTHER_CALLS:
        data = json.dumps(body).encode() if body else None
        url, headers = f"http://127.0.0.1:{port}{path}", {"content-type": "application/json"}
        try:
            with record.opener.open(urllib.request.Request(url, data, headers, method=method), timeout=30) as response:
                next((line for line in response if b"event: synced" in line), None)
        except urllib.error.HTTPError as error:
            assert error.code in (404, 409, 429), (path, error.read())
    subprocess.run([programs / "bosingak", f"--address=127.0.0.1:{port}", "cluster", "status"], capture_output=True)


def longest_exchanges(connections: list[Connection]) -> dict[tuple[str, str], str]:
    """Returns a line for each kind and name: that of the longest exchange, which has the most fields."""
    longest: dict[tuple[str, str], str] = {}
    for node, received, sent in connections:
        for kind, name, request, response in exchanges(bytes(received), bytes(sent)):
            # A health report has alarms only while its node starts.
            if name == "s" and ALARMS in protobuf.decode(response):
                continue
            line = f"{kind} {node} {name} 0x{request.hex()} 0x{response.hex()}"
            longest[kind, name] = max(line, longest.get((kind, name), ""), key=len)
    return longest


def main(programs: Path, out: Path) -> None:
    connections: list[Connection] = []
    ports = {node: release.PORT + 10 * (node - 1) for node in range(1, release.NODES + 1)}
    with ExitStack() as nodes:
        for node, port in ports.items():
            threading.Thread(target=relay, args=(node, port + 1, connections), daemon=True).start()
            options = [f"node.id={node}", "clock.kind=virtual", "wallet.enabled=true", "listen.admin=127.0.0.1:0"]
            options += [f"listen.client=127.0.0.1:{port}", f"listen.peers=127.0.0.1:{port + 5}"]
            options += [f"listen.advertise_peers=127.0.0.1:{port + 1}"]
            arguments = ["serve", f"--data={out}/node-{node}", f"--ready-file={out}/ready-{node}"]
            arguments += [*release.settings(out), *(f"--set={option}" for option in options)]
            nodes.enter_context(release.running(programs, arguments, record.END, out / "LOG"))
        release.until(lambda: all((out / f"ready-{node}").exists() for node in ports))
        # A background task copies the stored errors of providers into the health report.
        release.until(lambda: "FAILING_PROVIDER" in str(record.call("GET", "verdict", None, "providers")))
        for port in ports.values():
            make_calls(programs, port, json.loads((out / "values.json").read_text()))
        lines = longest_exchanges(connections)
        # These calls change other responses, so they only add the queries that are still missing.
        record.call("POST", "work/poll", {"executor": "idle", "topics": ["none"], "max": 1, "wait": "1s"}, "jobs")
        record.call("PATCH", "", {"sealed": True}, "vault")
        lines = longest_exchanges(connections) | lines
    print(*(line for _, line in sorted(lines.items(), reverse=True)), sep="\n")


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as folder:
        main(Path(sys.argv[1]).resolve(), shutil.copytree(sys.argv[2], Path(folder) / "recording"))
