"""The channel options of the gRPC guide. test_applications.py copies them into the module `grpc_guide`."""

import asyncio
import contextlib

import grpc
from grpc_guide import OPTIONS

from bosingak.testing import DevNode

# Shorter than the minute for which gRPC waits by default, for the answer to a ping and before a third ping.
PATIENCE = 30
# The header of an HTTP/2 frame that asks for an answer to a ping.
PING = bytes([0, 0, 8, 6, 0, 0, 0, 0, 0])
PINGS_BEFORE_FREEZE = 8


class FreezingProxy:
    """Forwards a connection to a node, and drops all data once the client has sent some pings."""

    def __init__(self, address: str) -> None:
        self._host, self._port = address.split(":")
        self.frozen = asyncio.Event()

    async def serve(self, from_client: asyncio.StreamReader, to_client: asyncio.StreamWriter) -> None:
        from_node, to_node = await asyncio.open_connection(self._host, self._port)
        answers = asyncio.create_task(self._forward_answers(from_node, to_client))
        # Only the client ends the connection, because a frozen node would not.
        with contextlib.closing(to_client), contextlib.closing(to_node), contextlib.suppress(ConnectionError):
            sent = b""
            while data := await from_client.read(65536):
                sent += data
                if sent.count(PING) < PINGS_BEFORE_FREEZE:
                    to_node.write(data)
                else:
                    answers.cancel()
                    self.frozen.set()

    async def _forward_answers(self, from_node: asyncio.StreamReader, to_client: asyncio.StreamWriter) -> None:
        while data := await from_node.read(65536):
            to_client.write(data)


def field(number: int, value: bytes) -> bytes:
    """Encodes a short field of Protocol Buffers."""
    return bytes([number << 3 | 2, len(value)]) + value


async def work_until_the_node_freezes(address: str) -> None:
    proxy = FreezingProxy(address)
    server = await asyncio.start_server(proxy.serve, "127.0.0.1", 0)
    # Only the interval is shorter than in the guide.
    options = dict(OPTIONS) | {"grpc.keepalive_time_ms": 200, "grpc.enable_http_proxy": 0}
    _, port = server.sockets[0].getsockname()
    async with grpc.aio.insecure_channel(f"127.0.0.1:{port}", [*options.items()]) as channel:
        stream = channel.stream_stream("/bosingak.v1.ExecutorService/Work")()
        max_in_flight = bytes([7 << 3, 1])
        hello = field(1, b"worker") + field(2, b"default") + field(3, b"report") + max_in_flight
        await stream.write(field(1, hello))
        assert await stream.read(), "expected a Welcome"

        await asyncio.wait_for(proxy.frozen.wait(), PATIENCE)
        assert await asyncio.wait_for(stream.code(), PATIENCE) == grpc.StatusCode.UNAVAILABLE
    server.close()


def test_an_idle_worker_notices_a_frozen_node(bosingak_node: DevNode) -> None:
    asyncio.run(work_until_the_node_freezes(bosingak_node.address))
