"""Sends requests to any node, and retries failed ones at the next node."""

import json
import math
import os
import random
import ssl
import time
from collections.abc import Callable, Generator, Iterator
from urllib.parse import urlencode

import urllib3
from urllib3.exceptions import ConnectTimeoutError, HTTPError, ReadTimeoutError, SSLError

from ._access import Access
from ._errors import BosingakError, ConfigurationError, UnavailableError, invalid, of_problem
from ._log import log
from ._models import Json
from ._requests import json_text, or_random, segment
from ._tls_pool import TlsPool

# An election takes less than a second, and a retry should follow soon after it ends.
_BACKOFF_FIRST_S, _BACKOFF_MAX_S = 0.05, 0.5
_CONNECT_S = 2.0
# A stream counts as broken after three missed heartbeats.
_SILENCE_S = 45.0
_IDLE_CONNECTIONS_MAX = 64
BODY_BYTES_MAX = 1 << 20

# The connections to the running nodes of `testing.start_node`. The last one gets the requests of all clients without
# an explicit address, so that a test cannot reach the cluster of the developer's shell.
test_nodes: list["Transport"] = []


class Transport:
    """Connections to the nodes, for one namespace. It uses one node until that node fails.

    Requests are retried unchanged, so callers must mark those that are not idempotent.
    """

    def __init__(self, access: Access, namespace: str, timeout: float) -> None:
        self.namespace = namespace
        self.timeout = timeout
        self._access = access
        self._prefix = f"/v1/namespaces/{segment('namespace', namespace)}/"
        self._headers = {"Content-Type": "application/json", "User-Agent": "bosingak-python"}
        if access.api_key:
            self._headers["Authorization"] = f"Bearer {access.api_key}"
        self._node = random.randrange(len(access.addresses))
        self._pools: dict[tuple[int, int], urllib3.HTTPConnectionPool] = {}

    def close(self) -> None:
        pools, self._pools = self._pools, {}
        for pool in list(pools.values()):
            pool.close()

    def call(
        self,
        method: str,
        path: str,
        body: Json | None = None,
        *,
        query: Json | None = None,
        request_id: str | None = None,
        timeout: float | None = None,
        is_idempotent: bool = True,
    ) -> Json:
        """Returns the response to a request. The path is below the namespace, unless it begins with a slash."""
        headers = {}
        if request_id is not None:
            if not isinstance(request_id, str) or not (request_id.isascii() and request_id.isprintable()):
                raise invalid("request_id", f"expected 1 to 128 printable ASCII characters, got {request_id!r}")
            headers["Idempotency-Key"] = request_id
        data = None if body is None else json.dumps(body, default=json_text).encode()
        try:
            _, response = self._send(
                method, self._url(path, query), data, headers, timeout or self.timeout, 0, is_idempotent=is_idempotent
            )
        except UnavailableError as error:
            error.request_id = request_id
            raise
        answer: Json = json.loads(response.data)
        return answer

    def post_once(self, path: str, body: bytes, timeout: float, wait: float) -> tuple[int, Json]:
        """Returns a node and its response, which it may hold for `wait` seconds beyond the timeout.

        Unlike `call`, this raises `UnavailableError` after the first attempt with an unknown outcome.
        """
        node, response = self._send("POST", self._url(path, None), body, {}, timeout, wait, is_idempotent=False)
        return node, json.loads(response.data)

    def change(self, path: str, body: Json, generation: int | None, request_id: str | None) -> Json:
        """Changes one trigger, and returns the response. All attempts use the same request id."""
        return self.call("POST", path, {**body, "expectedGeneration": generation}, request_id=or_random(request_id))

    def address(self, node: int) -> str:
        return self._access.addresses[node]

    def leave(self, node: int) -> None:
        """Sends further requests to the next node. If several threads leave the same node, it advances only once."""
        if self._node == node:
            self._node = (node + 1) % len(self._access.addresses)

    def pages(
        self, path: str, query: Json, items: str, after_page: Callable[[Json], None] = lambda _: None
    ) -> Iterator[Json]:
        """Yields the field `items` of every page of a list. An empty page may still have a next page."""
        while True:
            page = self.call("GET", path, query=query)
            yield from page[items]
            after_page(page)
            if not page["nextPageToken"]:
                return
            query = {**query, "pageToken": page["nextPageToken"]}

    def events(self, path: str, query: Json) -> Generator[tuple[str, Json] | None, None, None]:
        """Yields the name and data of each server-sent event, and None for a heartbeat, until the connection ends.

        The next request then goes to another node.
        """
        node, response = self._send("GET", self._url(path, query), None, {}, self.timeout, _SILENCE_S, stream=True)
        name, rest = "", b""
        try:
            for chunk in response.stream():
                *lines, rest = (rest + chunk).split(b"\n")
                for line in lines:
                    field, _, value = line.decode().partition(":")
                    if field == "event":
                        name = value.strip()
                    elif field == "data":
                        yield name, json.loads(value)
                    elif line.startswith(b":"):
                        yield None
        except HTTPError as error:
            log.debug("a stream from %s broke: %s", self._access.addresses[node], error)
        finally:
            response.close()
            response.release_conn()
        self.leave(node)

    def _url(self, path: str, query: Json | None) -> str:
        given = urlencode({name: value for name, value in (query or {}).items() if value is not None}, doseq=True)
        return ("" if path.startswith("/") else self._prefix) + path + (f"?{given}" if given else "")

    def _send(
        self,
        method: str,
        url: str,
        body: bytes | None,
        headers: dict[str, str],
        timeout: float,
        wait: float,
        stream: bool = False,
        is_idempotent: bool = True,
    ) -> tuple[int, urllib3.BaseHTTPResponse]:
        if not self._access.is_explicit and (newest := test_nodes[-1:]):
            return newest[0]._send(method, url, body, headers, timeout, wait, stream, is_idempotent)
        if body and len(body) > BODY_BYTES_MAX:
            # The node would close the connection during the upload, which looks like a node failure.
            raise invalid("body", f"expected at most {BODY_BYTES_MAX} bytes and a payload of 64 KiB, got {len(body)}")
        nodes = len(self._access.addresses)
        deadline, pauses = time.monotonic() + timeout, backoffs()
        tries, is_unknown = 0, False
        unfit: set[int] = set()
        answer: UnavailableError | None = None
        node = self._node
        while True:
            tries += 1
            # Limit each attempt, so that a node that hangs leaves time to try the others.
            patience = max(min(timeout / min(nodes + 1, 3), deadline - time.monotonic()), 0.05)
            try:
                response = self._try(node, method, url, body, headers, patience, wait, stream)
            except BosingakError as error:
                failure = error
            else:
                if tries > 1:
                    self._node = node
                return node, response
            # These errors may affect only one node: it has a wrong certificate or address, or an older release.
            if isinstance(failure, ConfigurationError) or failure.reason == "NO_SUCH_CALL":
                unfit.add(node)
                if len(unfit) == nodes:
                    raise failure
                failure = UnavailableError(str(failure))
            if not isinstance(failure, UnavailableError):
                raise failure
            is_unknown |= failure.outcome_unknown
            answer = failure if failure.reason else answer
            # A node that responds may lack only one partition. Other calls stay until another node does better.
            if not (failure.reason and is_idempotent):
                self.leave(node)
            node = (node + 1) % nodes
            pause = 0.0
            if failure.reason or tries >= nodes:
                pause = max(failure.retry_after or 0, next(pauses))
            if time.monotonic() + pause >= deadline or (is_unknown and not is_idempotent):
                # A node that is down must not hide what another one has reported.
                last = failure if failure.outcome_unknown else answer or failure
                last.outcome_unknown = is_unknown
                raise last
            log.debug("%s %s is tried again: %s", method, url, failure)
            time.sleep(pause)

    def _try(
        self,
        node: int,
        method: str,
        url: str,
        body: bytes | None,
        headers: dict[str, str],
        patience: float,
        wait: float,
        stream: bool,
    ) -> urllib3.BaseHTTPResponse:
        address = self._access.addresses[node]
        pool = self._pool(node)
        try:
            response = pool.urlopen(
                method,
                url,
                body,
                {**self._headers, **headers, "Request-Timeout": f"{patience * 0.9:.3f}s"},
                retries=False,
                redirect=False,
                timeout=urllib3.Timeout(connect=min(patience, _CONNECT_S), read=patience + wait),
                pool_timeout=math.ceil(patience),
                preload_content=not stream,
            )
            kind = response.headers.get("Content-Type", "")
            if response.status < 300 and kind.startswith("text/event-stream" if stream else "application/json"):
                return response
            data = response.data
        except HTTPError as cause:
            # A firewall may have dropped the idle connections too, and each would cost another timeout. If many calls
            # time out together, only the first one replaces them.
            if isinstance(cause, ReadTimeoutError) and pool is self._pools.get((os.getpid(), node)):
                self._pools = {}
            raise _not_answered(address, cause) from cause
        if kind.startswith("application/problem+json"):
            raise of_problem(json.loads(data))
        detail = f"{address} answered HTTP {response.status} and not as a node does; check its port, and https://"
        problem = {"status": response.status, "detail": detail}
        raise (
            of_problem(problem)
            if response.status in (408, 429) or response.status >= 500
            else ConfigurationError(detail, problem)
        )

    def _pool(self, node: int) -> urllib3.HTTPConnectionPool:
        # After a fork, the child must not read from its parent's connections.
        key = (os.getpid(), node)
        if (pool := self._pools.get(key)) is None:
            pool = self._pools.setdefault(key, self._new_pool(self._access.addresses[node]))
        return pool

    def _new_pool(self, address: str) -> urllib3.HTTPConnectionPool:
        if self._access.tls is None:
            return urllib3.connection_from_url(address, maxsize=_IDLE_CONNECTIONS_MAX)
        url = urllib3.util.parse_url(address)
        return TlsPool(url.host, url.port or 443, maxsize=_IDLE_CONNECTIONS_MAX, ssl_context=self._access.tls)


def backoffs() -> Iterator[float]:
    """Yields the pause before each retry, in seconds."""
    backoff = _BACKOFF_FIRST_S
    while True:
        yield backoff * random.uniform(0.5, 1)
        backoff = min(backoff * 2, _BACKOFF_MAX_S)


def _not_answered(address: str, cause: HTTPError) -> BosingakError:
    if isinstance(cause, SSLError) and isinstance(cause.args[0], ssl.SSLCertVerificationError):
        advice = "use an access file with this cluster's CA"
        return ConfigurationError(f"the certificate of {address} is not trusted; {advice}: {cause}")
    error = UnavailableError(f"{address} did not answer: {cause}")
    # A refused connection counts as a ConnectTimeoutError too.
    error.outcome_unknown = not isinstance(cause, ConnectTimeoutError)
    return error
