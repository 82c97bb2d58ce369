"""Runs a job alone in the process, because it may have crashed a worker. See `Occupancy` in executor.proto."""

import os
import threading
import time
from collections.abc import Iterator

from ._lease import Lease
from ._leases import Leases
from ._outcomes import RELEASE
from ._work import Delivery

# A job that has run for this long may hang, so it delays no other job any further.
_HANG_S = 600.0
# A worker looks at the clock only now and then, so its reports come a little later.
_IDLE_EVERY_S = 0.2
_BUSY_EVERY_S = 0.8
# Ordinary work gets its turn between two such jobs: the next one waits this long for a poll that was held back.
_POLL_OWED_S = 3.0


class _Process:
    """The state that all workers share. Its lock is taken after that of a worker's leases."""

    def __init__(self) -> None:
        self.lock = threading.Lock()
        self.workers: set[Isolation] = set()
        self.draining: set[Isolation] = set()
        # The worker that has reported the process as idle, until the response.
        self.asking: Isolation | None = None
        # The job that runs alone, from its delivery until it is reported.
        self.job: Lease | None = None

    def active_leases(self) -> Iterator[Lease]:
        oldest = time.monotonic() - _HANG_S
        return (lease for worker in self.workers for lease in worker._leases if lease.since > oldest)


# By process id, because a forked child has none of its parent's workers.
_processes: dict[int, _Process] = {}


class Isolation:
    """One worker's part. The lock of its leases guards it."""

    def __init__(self, leases: Leases, concurrency: int) -> None:
        self._leases, self._concurrency = leases, concurrency
        self._waiting: Delivery | None = None
        self._idle_from = self._busy_from = self._poll_owed_until = 0.0
        self._process = _processes.setdefault(os.getpid(), _Process())
        with self._process.lock:
            self._process.workers.add(self)

    def close(self) -> None:
        with self._process.lock:
            self._process.workers.remove(self)

    def excludes_others(self) -> bool:
        """Returns whether ordinary jobs that have not started must be released."""
        return bool(self._process.job or self._process.draining)

    def is_paused(self) -> bool:
        """Returns whether ordinary jobs must not start."""
        return bool(self._process.asking) or self.excludes_others()

    def holds_poll_back(self) -> bool:
        if is_paused := self.is_paused():
            self._poll_owed_until = time.monotonic() + _POLL_OWED_S
        return is_paused

    def is_poll_owed(self) -> bool:
        return time.monotonic() < self._poll_owed_until

    def polled(self) -> None:
        if not self.holds_poll_back():
            self._poll_owed_until = 0.0

    def admit(self, deliveries: list[Delivery]) -> list[Delivery]:
        """Takes the jobs that must run alone, and returns the others. Their leases are held already."""
        self._idle_from = 0.0
        ordinary = []
        with self._process.lock:
            for delivery in deliveries:
                if not delivery.run_alone:
                    ordinary.append(delivery)
                elif self._process.job or self._waiting:
                    self._leases.finish(delivery._lease, RELEASE)
                else:
                    self._process.job = delivery._lease
                    self._waiting = delivery
        return ordinary

    def advance(self, is_stopping: bool) -> Delivery | None:
        """Returns the job whose wait ends now, because it is alone or no longer wanted."""
        process = self._process
        with process.lock:
            if delivery := self._waiting:
                lease = delivery._lease
                lease.since = time.monotonic()
                if is_stopping or lease.lost.is_set() or all(one is lease for one in process.active_leases()):
                    self._waiting = None
                    return delivery
            elif process.job and process.job not in process.active_leases():
                process.job = None
                self._leases.changed.notify_all()
        return None

    def begin_report(self) -> str | None:
        """Returns the occupancy, if a report is due. Then `end_report` must follow."""
        now = time.monotonic()
        with self._process.lock:
            is_idle = self._is_idle()
            if now < (self._idle_from if is_idle else self._busy_from):
                return None
            self._busy_from = now + _BUSY_EVERY_S
            if not is_idle:
                return "OCCUPANCY_BUSY"
            self._idle_from = now + _IDLE_EVERY_S
            self._process.asking = self
            return "OCCUPANCY_IDLE"

    def end_report(self, demand: str | None) -> None:
        with self._leases.changed, self._process.lock:
            if demand == "IDLE_DEMAND_DRAIN":
                self._process.draining.add(self)
            else:
                self._process.draining.discard(self)
            if self._process.asking is self:
                self._process.asking = None
            self._leases.changed.notify_all()

    def _is_idle(self) -> bool:
        process = self._process
        if process.asking or process.job or self._leases.held >= self._concurrency or any(process.active_leases()):
            return False
        return bool(process.draining) or not any(worker.is_poll_owed() for worker in process.workers)
