"""The behaviours that a scenario has given to one worker, and the record of its deliveries."""

import base64
import collections
import os
import threading


class Script:
    """The n-th delivery of an id gets the n-th behaviour in `scripts[id]`, and any other delivery gets `default`."""

    def __init__(self, default: str, scripts: dict[str, list[str]]) -> None:
        self.deliveries: list[dict[str, object]] = []
        self._default, self._scripts = default, scripts
        self._counts = collections.Counter[str]()
        self._lock = threading.Lock()

    def begin(self, id: str, attempt: int, payload: bytes, traceparent: str, **more: object) -> list[str]:
        """Records a delivery, and returns the words of its behaviour."""
        text = base64.b64encode(payload).decode()
        with self._lock:
            earlier = self._counts[id]
            self._counts[id] += 1
            os.write(2, f"delivery {earlier + 1} of {id} starts\n".encode())
            self.deliveries.append({"id": id, "attempt": attempt, "payload": text, "traceparent": traceparent, **more})
        script = self._scripts.get(id, [])
        return (script[earlier] if earlier < len(script) else self._default).split()

    def end(self, id: str) -> None:
        os.write(2, f"a delivery of {id} ends\n".encode())


def pattern(length: int) -> bytes:
    """Returns the output of the behaviour `output_bytes`."""
    return bytes(place % 256 for place in range(length))
