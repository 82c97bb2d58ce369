"""The TLS connections to one node, of which only a few are opened at a time.

A handshake costs both sides far more than a call. If each call of a burst began its own, they would share the processor
and all time out together, and so would their retries at the next node. So a call needs a turn to get its connection.
When a waiting call gets its turn, an earlier call may have left an idle connection for it.
"""

import threading
from contextvars import ContextVar
from typing import Any

import urllib3
from urllib3.connection import HTTPSConnection
from urllib3.exceptions import ConnectTimeoutError, ReadTimeoutError

HANDSHAKES_MAX = 8


class _Turn:
    """The right of one call to take an idle connection or to open a new one."""

    def __init__(self, turns: threading.Semaphore, timeout: float) -> None:
        if not turns.acquire(timeout=timeout):
            raise ConnectTimeoutError(f"earlier TLS handshakes have not ended within {timeout:.3g} s")
        self._turns = turns
        self.has_ended = False

    def end(self) -> None:
        if not self.has_ended:
            self.has_ended = True
            self._turns.release()


_turn: ContextVar[_Turn] = ContextVar("turn")


class _Connection(HTTPSConnection):
    def request(self, *args: Any, **kwargs: Any) -> None:
        # The pool calls this after the handshake.
        _turn.get().end()
        super().request(*args, **kwargs)


class TlsPool(urllib3.HTTPSConnectionPool):
    ConnectionCls = _Connection

    def __init__(self, *args: Any, **kwargs: Any) -> None:
        super().__init__(*args, **kwargs)
        self._turns = threading.Semaphore(HANDSHAKES_MAX)

    def urlopen(self, *args: Any, **kwargs: Any) -> urllib3.BaseHTTPResponse:
        """Makes a request. It waits for its turn for at most `pool_timeout` seconds."""
        turn = _Turn(self._turns, kwargs["pool_timeout"])
        token = _turn.set(turn)
        try:
            return super().urlopen(*args, **kwargs)
        except ReadTimeoutError as error:
            if turn.has_ended:
                raise
            # urllib3 reports a slow handshake like a missing response, but the request was never sent.
            raise ConnectTimeoutError("the TLS handshake has timed out") from error
        finally:
            turn.end()
            _turn.reset(token)
