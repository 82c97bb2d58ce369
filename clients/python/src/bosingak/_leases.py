"""The leases that a worker holds: their renewal, and the reports of their outcomes."""

import math
import threading
import time
from collections.abc import Callable, Collection, Iterator
from typing import TypeVar

from . import _outcomes
from ._errors import BosingakError, InvalidError, is_rejection, is_transient, of_problem
from ._lease import Lease, key_of
from ._log import log
from ._models import Json
from ._threads import spawn
from ._transport import Transport

Value = TypeVar("Value")

PAUSE_S = 0.1
# A new leader waits 500 ms for workers to renew their leases.
_RENEW_EVERY_S = 0.25
_RENEW_TIMEOUT_S = 3.0
# The time in which a handler must end after it has lost its lease.
_GRACE_S = 10.0
# A lease is first renewed at this age, which spares most fast jobs a renewal.
_RENEW_AGE_S = 0.1
# The protocol's limit for the leases or outcomes of one call.
_ITEMS_MAX = 1000
# An outcome with an error text counts as this many, so that a report stays within the 1 MiB limit of a request.
_TEXT_WEIGHT = 16
# For the same reason, an output counts once more for each of these bytes, and fewer leases with progress share a call.
_BYTES_PER_WEIGHT = 1024
_PROGRESS_ITEMS_MAX = 250


class Leases:
    """Holds each lease from its delivery until its outcome is reported.

    Python cannot kill a thread. A handler that keeps running after it has lost its lease is therefore abandoned: the
    worker reports its job, and no longer counts it or waits for it.
    """

    def __init__(self, transport: Transport, executor: str, is_stopping: Callable[[], bool]) -> None:
        self._transport, self._executor, self._is_stopping = transport, executor, is_stopping
        self._closed = threading.Event()
        self._has_claims = threading.Event()
        # Guards the fields below, and signals their changes.
        self.changed = threading.Condition()
        self._held: set[Lease] = set()
        self._outcomes: dict[Lease, Json] = {}
        self._abandoned: set[Lease] = set()
        # The reason why all handlers are interrupted, and when those that still run are abandoned.
        self._interruption, self._abandon_at = "", math.inf

    def start(self, advance: Callable[[], None]) -> None:
        """Starts renewals and reports. They call `advance` after each response, which may allow jobs to start."""
        spawn(lambda: self._keep_renewing(advance), "renew")
        spawn(lambda: self._keep_reporting(advance), "report")

    def close(self) -> None:
        """Ends renewals and reports, and logs the jobs that remain unreported."""
        with self.changed:
            _log_unreported(self._held)
            self._closed.set()
            self.changed.notify_all()

    @property
    def abandoned(self) -> int:
        """The number of abandoned handlers that are still running."""
        return len(self._abandoned)

    @property
    def held(self) -> int:
        return len(self._held)

    @property
    def unfinished(self) -> int:
        """The number of held leases that have no outcome yet."""
        return len(self._held) - len(self._outcomes)

    def __iter__(self) -> Iterator[Lease]:
        # A copy, because other workers call this without the lock.
        return iter(self._held.copy())

    def __contains__(self, lease: Lease) -> bool:
        return lease in self._held

    def holds_any(self, leases: Collection[Lease]) -> bool:
        return not self._held.isdisjoint(leases)

    def wait_for(self, condition: Callable[[Collection[Lease]], Value]) -> Value:
        """Waits briefly for a condition on the held leases, and returns its last value."""
        with self.changed:
            return self.changed.wait_for(lambda: condition(self._held), PAUSE_S)

    def hold(self, lease: Lease) -> None:
        """Renews the lease of a waiting job from now on."""
        with self.changed:
            self._held.add(lease)

    def claim(self, offer: Lease) -> None:
        offer.is_claiming = True
        self._has_claims.set()

    def begin(self, lease: Lease, max_run_time: float | None) -> None:
        """Marks the job of a held lease as started."""
        with self.changed:
            lease.start(max_run_time)
            self._pass_on_interruption([lease])

    def supersede(self, leases: list[Lease]) -> set[Lease]:
        """Signals the unfinished jobs of these new leases' triggers to stop. Returns the leases that have such jobs."""
        by_id: dict[str, list[Lease]] = {}
        with self.changed:
            for lease in self._unfinished():
                by_id.setdefault(lease.id, []).append(lease)
        superseding = set()
        for lease in leases:
            for earlier in by_id.setdefault(lease.id, []):
                earlier.check_deadline()
                earlier.lose("the trigger was delivered again")
                superseding.add(lease)
            by_id[lease.id].append(lease)
        return superseding

    def finish(self, lease: Lease, outcome: Json) -> None:
        """Queues the outcome to be reported."""
        with self.changed:
            self._abandoned.discard(lease)
            self._held.add(lease)
            self._outcomes[lease] = outcome
            self.changed.notify_all()

    def forget(self, lease: Lease) -> None:
        with self.changed:
            self._held.discard(lease)
            self.changed.notify_all()

    def interrupt(self, reason: str, grace: float) -> None:
        """Signals all handlers that they should stop, and abandons them after `grace`. Their jobs use no attempt."""
        with self.changed:
            self._interruption, self._abandon_at = reason, min(self._abandon_at, time.monotonic() + grace)
            self._pass_on_interruption(self._unfinished())

    def renew(self, leases: list[Lease], *, not_started: bool) -> None:
        """Renews the leases once. A failure is only logged, because the next renewal follows soon."""
        has_progress = any(lease.progress for lease in leases)
        count = _PROGRESS_ITEMS_MAX if has_progress else _ITEMS_MAX
        for first in range(0, len(leases), count):
            self._renew(leases[first : first + count], not_started, has_progress)

    def _renew(self, leases: list[Lease], not_started: bool, has_progress: bool) -> None:
        now, by_key = time.monotonic(), {lease.key: lease for lease in leases}
        names = [lease.with_progress() if has_progress else lease.name for lease in leases]
        try:
            answer = self._call("extend", {"leases": names, "notStarted": not_started}, _RENEW_TIMEOUT_S)
            extended, lost = ([by_key[key_of(name)] for name in answer[part]] for part in ("extended", "lost"))
        except Exception as error:
            log.debug("leases were not renewed: %s", error)
            return
        for lease in extended:
            lease.renewed = now
            if not not_started:
                lease.is_claiming = False
            if not_started and now >= lease.since:
                lease.needs_restart = False
        for lease in lost:
            lease.check_deadline()
            lease.lose("the trigger was aborted, the attempt has expired, or a new leader delivered it again")

    def _unfinished(self) -> set[Lease]:
        return self._held - self._outcomes.keys()

    def _pass_on_interruption(self, leases: Collection[Lease]) -> None:
        for lease in leases:
            # The worker releases the jobs that wait.
            if self._interruption and not lease.is_waiting:
                lease.lose(self._interruption, is_interrupted=True)

    def _keep_renewing(self, advance: Callable[[], None]) -> None:
        while not self._closed.is_set():
            self._check_handlers()
            with self.changed:
                before = time.monotonic() - _RENEW_AGE_S
                due = [one for one in self._held if one.renewed <= before or one.is_claiming]
                leases = {one for one in due if one.is_interrupted or not one.lost.is_set()}
                waiting = {one for one in leases if (one.is_waiting and not one.is_claiming) or one.needs_restart}
            self.renew(list(leases - waiting), not_started=False)
            advance()
            self.renew(list(waiting), not_started=True)
            self._has_claims.wait(_RENEW_EVERY_S)
            self._has_claims.clear()

    def _check_handlers(self) -> None:
        with self.changed:
            running = [lease for lease in self._unfinished() if not lease.is_waiting]
        for lease in running:
            lease.check_deadline()
            if lease.lost_at is not None and time.monotonic() >= min(lease.lost_at + _GRACE_S, self._abandon_at):
                log.error("abandoning the handler of %s, which is still running: %s", lease.id, lease.lost_reason)
                outcome = _outcomes.of_loss(lease)
                with self.changed:
                    if lease in self._unfinished():
                        self.finish(lease, outcome)
                        self._abandoned.add(lease)

    def _keep_reporting(self, advance: Callable[[], None]) -> None:
        reported = time.monotonic()
        while True:
            with self.changed:
                if not self._outcomes:
                    self.changed.wait_for(lambda: self._outcomes or self._closed.is_set())
                    reported = time.monotonic()
                if self._closed.is_set():
                    return
                oldest = list(_fitting(self._outcomes))
            # After a rejected report its outcomes are sent one by one, so that a bad one affects no others.
            batch = dict(oldest[:1] if any(lease.was_rejected for lease, _ in oldest) else oldest)
            again = self._report(batch)
            if again != batch:
                reported = time.monotonic()
            with self.changed:
                if self._closed.is_set():
                    return
                for lease in batch:
                    del self._outcomes[lease]
                    if lease in again:
                        # It moves to the end of the queue, so that a partition without a leader delays no others.
                        self._outcomes[lease] = again[lease]
                    else:
                        self._held.remove(lease)
                if self._is_stopping() and time.monotonic() - reported >= self._transport.timeout:
                    _log_unreported(self._outcomes)
                    self._held -= self._outcomes.keys()
                    self._outcomes.clear()
                self.changed.notify_all()
            advance()
            if again == batch:
                time.sleep(PAUSE_S)

    def _report(self, batch: dict[Lease, Json]) -> dict[Lease, Json]:
        """Reports outcomes, and returns those to report again."""
        outcomes = [{**lease.name, "partition": lease.partition, **outcome} for lease, outcome in batch.items()]
        try:
            results = self._call("complete", {"outcomes": outcomes, "omitReceipts": True})["results"]
            failures = [_failure(lease, result) for lease, result in zip(batch, results, strict=True)]
        except Exception as error:
            if len(batch) > 1 and not is_transient(error):
                for lease in batch:
                    lease.was_rejected = True
                return batch
            failures = [error] * len(batch)
        again = {}
        for (lease, outcome), failure in zip(batch.items(), failures, strict=True):
            if failure is None:
                continue
            # The reason matters only for a success with an output, which is never reported without it.
            reason = failure.reason if isinstance(failure, BosingakError) and _outcomes.output(outcome) else None
            if not is_rejection(failure):
                again[lease] = outcome
            elif reason == "NOT_CONFIGURED" or (reason is not None and isinstance(failure, InvalidError)):
                log.error("the output of %s was rejected, which makes it a dead letter: %s", lease.id, failure)
                again[lease] = {"fail": {"error": f"the output was rejected: {failure}"}}
            else:
                log.error("the outcome of %s was rejected; its work will come again: %s", lease.id, failure)
        return again

    def _call(self, verb: str, body: Json, timeout: float | None = None) -> Json:
        return self._transport.call("POST", f"work/{verb}", {"executor": self._executor, **body}, timeout=timeout)


def _fitting(outcomes: dict[Lease, Json]) -> Iterator[tuple[Lease, Json]]:
    """Yields the oldest outcomes, as many as fit into one report."""
    room = _ITEMS_MAX
    for lease, outcome in outcomes.items():
        if output := _outcomes.output(outcome):
            room -= 2 + len(output) // _BYTES_PER_WEIGHT
        else:
            room -= _TEXT_WEIGHT if any(outcome.values()) else 1
        if room < 0:
            return
        yield lease, outcome


def _log_unreported(leases: Collection[Lease]) -> None:
    if leases:
        ids = ", ".join(sorted(lease.id for lease in leases))
        log.warning("%d outcomes were not reported; their work comes again when its leases end: %s", len(leases), ids)


def _failure(lease: Lease, result: Json) -> Exception | None:
    """Returns the error in the result of an outcome, if there is one."""
    if problem := result.get("error"):
        return of_problem(problem)
    if result["verdict"] not in ("OUTCOME_VERDICT_ACCEPTED", "OUTCOME_VERDICT_ALREADY_DECIDED"):
        log.warning("the outcome of %s came too late, and changed nothing", lease.id)
    return None
