"""A TCP proxy that injects faults between one client and the nodes."""

import asyncio
import contextlib
import functools

# The event loop refers to tasks only weakly, and one may outlive its proxy while a node closes the connection.
SERVING = set()


class Proxy:
    """A port for each node. Apart from `open` and `close`, its public methods are the steps `proxy.*`.

    It reads neither HTTP nor gRPC. The client connects without TLS, so that it can send a request without receiving
    anything first; the proxy adds TLS towards the node.
    """

    def __init__(self, cluster):
        self._cluster = cluster
        self._listeners = {}
        self._connections = []
        # The bytes that the client has sent to each node.
        self._requests = {}
        self._last_node = None
        self._silent_node = None
        self._drops_responses = False
        self._ignored_bytes = 0
        self._page = b""
        self._pages_served = 0
        self._responses_flow = asyncio.Event()
        self._responses_flow.set()

    async def open(self):
        """Starts listening, and returns the addresses."""
        for node in self._cluster.ports:
            self._listeners[node] = await asyncio.start_server(functools.partial(self._serve, node), "127.0.0.1", 0)
        return [f"127.0.0.1:{listener.sockets[0].getsockname()[1]}" for listener in self._listeners.values()]

    def close(self):
        self.refuse_all()
        self.forward_responses()

    def drop_responses(self):
        """Forwards requests, and discards everything that the nodes send."""
        self._drops_responses = True

    def hold_responses(self):
        """Forwards requests, and delays everything that the nodes send until `forward_responses`."""
        self._responses_flow.clear()

    def forward_responses(self):
        self._responses_flow.set()

    def serve_page(self, status: int, type: str, body: str) -> None:
        """Breaks all connections, and sends this HTTP response on each new one until `reset`."""
        head = f"HTTP/1.1 {status} Page\r\nContent-Type: {type}\r\nContent-Length: {len(body)}\r\nConnection: close"
        self._page = f"{head}\r\n\r\n{body}".encode()
        self._pages_served = 0
        self._disconnect(self._listeners)

    def pages(self) -> dict[str, int]:
        return {"served": self._pages_served}

    def reset(self):
        """Breaks all connections, and forwards responses again."""
        self._disconnect(self._listeners)
        self._drops_responses = False
        self._page = b""

    def refuse(self):
        """Closes the port that the client has used last, as if its node had died."""
        self._listeners[self._last_node].close()
        self._disconnect([self._last_node])

    def refuse_all(self):
        for listener in self._listeners.values():
            listener.close()
        self._disconnect(self._listeners)

    def silence(self):
        """Discards all further requests to the port that the client has used last, and keeps its connections open."""
        self._silent_node = self._last_node

    def count(self, text):
        """Returns how often the client has sent `text`, to how many nodes, and the bytes that `silence` discarded."""
        counts = [requests.count(text.encode()) for requests in self._requests.values()]
        return {"times": sum(counts), "nodes": sum(map(bool, counts)), "ignored_bytes": self._ignored_bytes}

    def _disconnect(self, nodes):
        for node, writer in self._connections:
            if node in nodes:
                writer.transport.abort()

    async def _serve(self, node, from_client, to_client):
        async def forwards_request(data):
            self._last_node = node
            self._requests.setdefault(node, bytearray()).extend(data)
            if node == self._silent_node:
                self._ignored_bytes += len(data)
            return node != self._silent_node

        async def forwards_response(_):
            await self._responses_flow.wait()
            return not self._drops_responses

        SERVING.add(task := asyncio.current_task())
        task.add_done_callback(SERVING.discard)
        self._connections.append((node, to_client))
        # The task is cancelled if the runner ends first.
        with contextlib.closing(to_client), contextlib.suppress(OSError, asyncio.CancelledError):
            if page := self._page:
                await from_client.read(1)
                to_client.write(page)
                to_client.write_eof()
                self._pages_served += 1
                # Closing with unread data would reset the connection.
                await from_client.read()
                return
            port, tls = self._cluster.ports[node], self._cluster.tls
            from_node, to_node = await asyncio.open_connection("127.0.0.1", port, ssl=tls)
            await asyncio.gather(
                copy(from_client, to_node, forwards_request),
                copy(from_node, to_client, forwards_response),
            )


async def copy(reader, writer, forwards):
    with contextlib.closing(writer), contextlib.suppress(OSError):
        while data := await reader.read(1 << 16):
            if await forwards(data):
                writer.write(data)
                await writer.drain()
