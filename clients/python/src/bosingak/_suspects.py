"""The jobs that must run alone, because they may have crashed a worker."""

import collections

from ._lease import Lease
from ._leases import Leases
from ._outcomes import RELEASE
from ._work import Delivery

# The worker drains when a suspect has waited this long for it to be idle, or when this many suspects wait.
_WAIT_MAX_S = 300.0
_COUNT_MAX = 1000
# A job that has run for this long may hang, so it delays no other job any further.
_HANG_S = 600.0
# When suspects have kept the worker from polling for this long, it leaves the remaining ones to other workers.
_TURN_S = 0.25


class Suspects:
    """Keeps suspects aside until the worker holds no other job. The lock of the leases guards it."""

    def __init__(self, leases: Leases) -> None:
        self._leases = leases
        self._waiting: collections.deque[Delivery] = collections.deque()
        self._turn_ends = 0.0
        self.running: Lease | None = None

    def __len__(self) -> int:
        return len(self._waiting)

    def add(self, delivery: Delivery) -> None:
        if delivery._lease.may_wait:
            self._waiting.append(delivery)
        # It blocks a slot, or its server is older than 0.5.0 and a crash would use its attempt. So only one waits.
        elif self.running or (self._waiting and not self._waiting[0]._lease.may_wait):
            self._leases.finish(delivery._lease, RELEASE)
        else:
            self._waiting.appendleft(delivery)

    def need_drain(self, now: float) -> bool:
        if not self._waiting:
            return False
        first = self._waiting[0]._lease
        return not first.may_wait or now >= first.since + _WAIT_MAX_S or len(self) >= _COUNT_MAX

    def take(self, now: float) -> Delivery | None:
        """Returns the suspect whose turn begins now, if there is one."""
        for lost in [delivery for delivery in self._waiting if delivery._lease.lost.is_set()]:
            self._waiting.remove(lost)
            self._leases.forget(lost._lease)
        if not self.running:
            self._turn_ends = now + _TURN_S
        else:
            if now >= self._turn_ends and not self.need_drain(now):
                self.release()
            if self.running in self._leases and now < self.running.since + _HANG_S:
                return None
            self.running = None
            self._leases.changed.notify_all()
        if not self._waiting or not self._is_idle(now):
            return None
        self.running = self._waiting[0]._lease
        self.running.since = now
        return self._waiting.popleft()

    def release(self) -> None:
        while self._waiting:
            self._leases.finish(self._waiting.popleft()._lease, RELEASE)

    def _is_idle(self, now: float) -> bool:
        if not self.need_drain(now):
            return self._leases.held == len(self)
        waiting = {delivery._lease for delivery in self._waiting}
        return all(lease in waiting or now >= lease.since + _HANG_S for lease in self._leases)
