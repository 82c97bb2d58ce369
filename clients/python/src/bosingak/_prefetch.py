"""Decides how many jobs a worker asks for in advance."""

from ._work import Delivery

# A worker prefetches the work of this much time, and at most about this many bytes of payloads, outputs and labels.
_HORIZON_S = 0.1
_BYTES_MAX = 512 << 10


class Prefetch:
    """The number of jobs that may wait for a handler.

    It starts at 0, and grows by one with each job that ends, so it can double with each poll. The run times of the
    handlers and the sizes of the jobs limit it.
    """

    def __init__(self, concurrency: int, count_max: int) -> None:
        self.count = 0
        self._concurrency, self._count_max = concurrency, count_max
        # The moving average of the handlers' run times, and the limit that follows from the last deliveries.
        self._run_time = _HORIZON_S
        self._limit = 0

    def handler_ended(self, run_time: float) -> None:
        self._run_time += (run_time - self._run_time) / 8
        rounds = int(_HORIZON_S / max(self._run_time, 1e-6))
        self.count = min(self.count + 1, self._concurrency * rounds, self._limit)

    def polled(self, asked: int, deliveries: list[Delivery]) -> None:
        if len(deliveries) < asked:
            # The backlog is gone, and the next one may consist of slow jobs.
            self.count = min(self.count, len(deliveries))
        if deliveries:
            self._limit = min(self._count_max, _BYTES_MAX * len(deliveries) // sum(map(_size, deliveries)))
        self.count = min(self.count, self._limit)

    def throttle(self) -> None:
        """Starts anew, because jobs had to be released. Handlers that are stuck have reported no run time."""
        self.count, self._run_time = 0, max(self._run_time, 2 * _HORIZON_S)


def _size(delivery: Delivery) -> int:
    outputs = sum(len(dependency._output) for dependency in delivery.dependencies)
    return len(delivery.id) + len(delivery.payload) + outputs + sum(map(len, delivery.labels.values()))
