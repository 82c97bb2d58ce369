"""An HTTP/2 server that responds like a load balancer without a route."""

import asyncio
import contextlib
import ssl
from collections.abc import Iterable

from failure import Failure, until

PREFACE_BYTES = 24
FRAME_HEAD_BYTES = 9
HEADERS, SETTINGS = 1, 4
END_STREAM_AND_HEADERS = 0x05
# The entry of HPACK's static table.
STATUS_404 = b"\x8d"


async def serve(ports: Iterable[int], tls: ssl.SSLContext, requests: int) -> None:
    """Responds with 404 on these loopback ports, until it has had this many requests."""
    served = 0

    async def respond(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        nonlocal served
        with contextlib.closing(writer), contextlib.suppress(OSError, EOFError, asyncio.CancelledError):
            await reader.readexactly(PREFACE_BYTES)
            writer.write(frame(SETTINGS, 0, bytes(4), b""))
            while served < requests:
                head = await reader.readexactly(FRAME_HEAD_BYTES)
                await reader.readexactly(int.from_bytes(head[:3]))
                if head[3] == HEADERS:
                    writer.write(frame(HEADERS, END_STREAM_AND_HEADERS, head[5:], STATUS_404))
                    served += 1

    async def check() -> None:
        if served < requests:
            raise Failure(f"only {served} requests have arrived")

    tls.set_alpn_protocols(["h2"])
    with contextlib.ExitStack() as listeners:
        for port in ports:
            listeners.callback((await asyncio.start_server(respond, "127.0.0.1", port, ssl=tls)).close)
        await until(check)


def frame(kind: int, flags: int, stream: bytes, payload: bytes) -> bytes:
    return len(payload).to_bytes(3) + bytes([kind, flags]) + stream + payload
