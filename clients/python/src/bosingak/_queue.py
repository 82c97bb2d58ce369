"""The jobs that wait for a free handler."""

import collections
import time
from collections.abc import Callable

from ._isolation import Isolation
from ._lease import Lease
from ._leases import PAUSE_S, Leases
from ._models import Json
from ._outcomes import RELEASE
from ._prefetch import Prefetch
from ._work import Delivery

# Jobs are released when one of them has waited this long, so that other workers can take them.
_WAIT_MAX_S = 0.25
# Polls wait at most this long for the report of released jobs, which later jobs should not overtake.
_RELEASE_WAIT_S = 1.0
# The protocol's limit for one poll.
_POLL_MAX = 1000


class Queue:
    """Passes jobs to `start` in the order of their arrival, and releases those that cannot start soon.

    Every unfinished lease outside the queue takes one of the `concurrency` places. An offer has its place from its
    claim until it is reported. The worker holds at most `prefetch` further leases. Half of them may wait here, which
    leaves room for those whose reports are in flight.
    """

    def __init__(
        self,
        leases: Leases,
        concurrency: int,
        prefetch: int,
        start: Callable[[Delivery], None],
        is_stopping: Callable[[], bool],
    ) -> None:
        self._leases, self._start, self._is_stopping = leases, start, is_stopping
        self._concurrency, self._held_max = concurrency, concurrency + prefetch
        # The lock of the leases also guards the fields below.
        self._prefetch = Prefetch(concurrency, (prefetch + 1) // 2)
        self._waiting: collections.deque[Delivery] = collections.deque()
        self.isolation = Isolation(leases, concurrency)
        # The offers that have a place, before and after their handlers run.
        self._claiming: list[Delivery] = []
        self._reporting: list[Lease] = []
        # The jobs that were released since the start of the last poll, and the time of the last release.
        self._released: list[Lease] = []
        self._released_at = 0.0

    def wait_for_room(self) -> int:
        """Waits briefly until a poll is worth making, and returns the number of jobs to ask for, or 0."""
        with self._leases.changed:
            if room := self._leases.changed.wait_for(self._room, PAUSE_S):
                self._released.clear()
            return room

    def add(self, deliveries: list[Delivery], *, asked: int = 0) -> None:
        """Queues jobs. If they come from a poll, `asked` is its room."""
        with self._leases.changed:
            now = time.monotonic()
            for delivery in deliveries:
                delivery._lease.since = now
                self._leases.hold(delivery._lease)
            if deliveries:
                self._waiting += self.isolation.admit(deliveries)
            if asked:
                self.isolation.polled()
                self._prefetch.polled(asked, deliveries)
                # These jobs would overtake those that were released during their poll.
                if self._released:
                    self._release()
            self._reporting = [lease for lease in self._reporting if lease in self._leases and not lease.is_overdue()]
            alone = self.isolation.advance(self._is_stopping())
            if self._waiting and self.isolation.excludes_others():
                self._release()
            if alone:
                self._waiting.appendleft(alone)
            starting = self._take_claimed() + self._take(now)
        self._start_all(starting)

    def finish(self, delivery: Delivery, outcome: Json) -> None:
        """Queues the outcome of a handler to be reported, and gives its place to the next job."""
        with self._leases.changed:
            now = time.monotonic()
            if delivery._lease.is_offer:
                self._reporting.append(delivery._lease)
            else:
                self._prefetch.handler_ended(now - delivery._lease.since)
            self._leases.finish(delivery._lease, outcome)
            starting = self._take(now)
        self._start_all(starting)

    def advance(self) -> None:
        """Starts or releases what it can. Call it regularly, because handlers that hang cause no other call."""
        self.add([])

    def _release(self) -> None:
        """Releases all waiting jobs."""
        waiting, self._waiting = self._waiting, collections.deque()
        for delivery in waiting:
            if delivery._lease.lost.is_set():
                self._leases.forget(delivery._lease)
            else:
                self._leases.finish(delivery._lease, RELEASE)
                self._released.append(delivery._lease)
                self._released_at = time.monotonic()
        self._prefetch.throttle()

    def _room(self) -> int:
        if self.isolation.holds_poll_back():
            return 0
        # Each poll has a fixed cost, so it should not replace only a few jobs.
        if len(self._waiting) > self._prefetch.count // 2:
            return 0
        if self._leases.holds_any(self._released) and time.monotonic() < self._released_at + _RELEASE_WAIT_S:
            return 0
        wanted = self._concurrency + self._prefetch.count - self._leases.unfinished
        return max(min(wanted, self._held_max - self._leases.held, _POLL_MAX), 0)

    def _take(self, now: float) -> list[Delivery]:
        """Returns the next jobs that have a place, and marks them as started."""
        if self._waiting and (self._is_stopping() or now >= self._waiting[0]._lease.since + _WAIT_MAX_S):
            self._release()
        starting = []
        places = self._concurrency - len(self._reporting)
        while self._waiting and self._leases.unfinished - len(self._waiting) < places:
            if self.isolation.is_paused() and not self._waiting[0].run_alone:
                break
            delivery = self._waiting.popleft()
            if delivery._lease.lost.is_set():
                self._leases.forget(delivery._lease)
            elif delivery._lease.is_offer:
                self._leases.claim(delivery._lease)
                self._claiming.append(delivery)
            else:
                self._leases.begin(delivery._lease, delivery.max_run_time)
                starting.append(delivery)
        return starting

    def _take_claimed(self) -> list[Delivery]:
        """Returns the offers whose claims were granted, and marks them as started."""
        claiming, self._claiming = self._claiming, []
        starting = []
        for delivery in claiming:
            lease = delivery._lease
            if lease.lost.is_set():
                self._leases.forget(lease)
            elif self._is_stopping() or lease.is_overdue():
                self._leases.finish(lease, RELEASE)
            elif lease.is_claiming:
                self._claiming.append(delivery)
            else:
                self._leases.begin(lease, delivery.max_run_time)
                starting.append(delivery)
        return starting

    def _start_all(self, deliveries: list[Delivery]) -> None:
        # Outside the lock, because a new thread takes long to start.
        for delivery in deliveries:
            self._start(delivery)
