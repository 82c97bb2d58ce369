"""Waits for the end of a trigger with repeated calls."""

import math
import time

from ._errors import BosingakError, WaitTimeoutError, is_transient
from ._log import log
from ._models import Duration, Trigger
from ._requests import duration, in_seconds, segment
from ._transport import Transport

# The bounds of a call's timeout. An attempt gets a third of it or more, and the node responds before that has passed.
_TIMEOUT_MIN_S, _TIMEOUT_MAX_S = 3.0, 15.0
_PAUSE_S = 0.1


class Waiter:
    """One wait, divided into short calls, between which an asyncio task can be cancelled."""

    def __init__(self, transport: Transport, id: str, timeout: Duration | None) -> None:
        self._transport, self._id, self._path = transport, id, f"triggers/{segment('id', id)}/wait"
        self._timeout = math.inf if timeout is None else in_seconds("timeout", timeout)
        self._deadline = time.monotonic() + self._timeout
        self._trigger: Trigger | None = None
        self._failure: BosingakError | None = None

    def step(self) -> Trigger | None:
        """Makes one call, and returns the trigger if it has ended."""
        wait = min(max(self._deadline - time.monotonic(), 0.001), _TIMEOUT_MAX_S)
        query, timeout = {"wait": duration("timeout", wait)}, max(wait, _TIMEOUT_MIN_S)
        try:
            answer = self._transport.call("GET", self._path, query=query, timeout=timeout)
        except BosingakError as error:
            if not is_transient(error):
                raise
            if not self._failure:
                log.warning("a call failed while waiting for %s: %s", self._id, error)
            self._failure = error
            time.sleep(_PAUSE_S)
        else:
            self._trigger, self._failure = Trigger._read(answer["trigger"]), None
            if answer["ended"]:
                return self._trigger
        if time.monotonic() < self._deadline:
            return None
        late = WaitTimeoutError(f"{self._id} was not seen to end within {self._timeout:g} s")
        late.trigger = self._trigger
        raise late from self._failure
