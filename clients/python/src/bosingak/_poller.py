"""Polls for work: recovers lost responses, and rejects a cluster that was replaced."""

import contextlib
import json
import secrets
import threading
import time

from ._errors import BosingakError, UnavailableError, is_rejection
from ._log import log
from ._models import Json
from ._outcomes import RELEASE
from ._transport import Transport
from ._work import Delivery

# A poll is never interrupted, because its deliveries would be lost. So an idle worker needs this long to stop.
_WAIT_S = 1.0
# No job starts during a report of idleness. One node gets at most half of this time.
_OCCUPANCY_TIMEOUT_S = 3.0
# The protocol sets both limits.
_LOST_POLLS_MAX, _LOST_POLL_S = 16, 60.0
_STALE_PAUSE_S = 0.5
_SEARCH_EVERY_S = 5.0


class Poller:
    """The polls of one worker. One thread asks for work, and another may report the occupancy."""

    def __init__(self, transport: Transport, executor: str, topics: list[str], handlers: int) -> None:
        self._transport, self._executor, self._topics = transport, executor, topics
        self._handlers = handlers
        # The id of each poll whose response never arrived, and the time of the failure.
        self._lost: list[tuple[int, float]] = []
        self._lost_lock = threading.Lock()
        # The highest cluster epoch so far, the epoch of the last work from each node, and the logged rejections.
        self._epoch = 0
        self._node_epochs: dict[int, int] = {}
        self._logged: set[tuple[int, int]] = set()
        self._search_from = 0.0

    def poll(self, count: int, *, waits: bool, occupancy: str | None = None) -> tuple[list[Delivery], str | None]:
        """Returns up to `count` deliveries, and the server's demand for an idle worker."""
        # Not `random`: applications seed it, and then all their workers would use the same ids.
        poll_id = 1 + secrets.randbits(63)
        try:
            node, answer = self._request(count, poll_id, _WAIT_S if waits else 0, occupancy)
            deliveries = [Delivery._read(one) for one in answer["deliveries"]]
        except Exception as error:
            if error.outcome_unknown if isinstance(error, UnavailableError) else not is_rejection(error):
                with self._lost_lock:
                    self._remember_lost(poll_id)
            raise
        if not deliveries:
            self._search(node)
            return [], answer.get("idleDemand")
        epoch = self._node_epochs[node] = max(delivery.token.epoch for delivery in deliveries)
        if epoch < self._epoch:
            self._reject(node, epoch, deliveries)
            return [], None
        self._epoch = epoch
        return deliveries, answer.get("idleDemand")

    def _request(self, count: int, poll_id: int, wait: float, occupancy: str | None) -> tuple[int, Json]:
        now = time.monotonic()
        with self._lost_lock:
            self._lost = [(id, failed) for id, failed in self._lost if now < failed + _LOST_POLL_S]
        body = {
            "executor": self._executor,
            "topics": self._topics,
            "max": count,
            "wait": f"{wait}s",
            "pollId": str(poll_id),
            "lostPollIds": [str(id) for id, _ in self._lost],
            "acceptsOffers": True,
            "handlers": self._handlers,
            "reportsOccupancy": True,
        }
        timeout = self._transport.timeout
        if occupancy:
            body["occupancy"] = occupancy
            timeout = _OCCUPANCY_TIMEOUT_S
        # A poll is not idempotent.
        return self._transport.post_once("work/poll", json.dumps(body).encode(), timeout, wait)

    def _remember_lost(self, poll_id: int) -> None:
        if len(self._lost) == _LOST_POLLS_MAX:
            # The first polls of an outage are the most likely ones to have reached a node, so they stay.
            del self._lost[_LOST_POLLS_MAX // 2]
        self._lost.append((poll_id, time.monotonic()))

    def _reject(self, node: int, epoch: int, deliveries: list[Delivery]) -> None:
        if (node, epoch) not in self._logged:
            self._logged.add((node, epoch))
            log.error(
                "rejecting work from %s: its cluster epoch %d is lower than %d, so a restore has replaced its cluster. "
                "Stop that node, or restart this worker if that cluster is the right one",
                self._transport.address(node),
                epoch,
                self._epoch,
            )
        outcomes = [{**one._lease.name, "partition": one._lease.partition, **RELEASE} for one in deliveries]
        # If this fails, the leases expire.
        with contextlib.suppress(BosingakError):
            body = {"executor": self._executor, "outcomes": outcomes}
            self._transport.call("POST", "work/complete", body, timeout=_WAIT_S)
        self._transport.leave(node)
        time.sleep(_STALE_PAUSE_S)

    def _search(self, node: int) -> None:
        """Moves on from an idle node that may belong to the cluster from before a restore.

        Only deliveries carry the epoch, so an old node without work would otherwise keep the worker forever.
        """
        if self._epoch > 1 and self._node_epochs.get(node) != self._epoch and time.monotonic() >= self._search_from:
            self._search_from = time.monotonic() + _SEARCH_EVERY_S
            self._transport.leave(node)
