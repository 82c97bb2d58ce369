"""The outcomes that a worker reports, in their JSON form."""

import base64
import contextlib
import logging
import traceback
from typing import Any

from . import _causes
from ._lease import Lease
from ._log import log
from ._models import Json
from ._requests import duration
from ._work import GiveUp, LeaseLost, Retry, retry_delay, snooze_delay

RELEASE: Json = {"release": {}}


def of_return(lease: Lease) -> Json:
    """Returns the outcome of a handler that has returned."""
    if lease.lost.is_set():
        if lease.is_watched:
            return of_loss(lease)
        # The server may have counted a failed attempt already.
        _log(logging.WARNING, lease, "finished late", lease.lost_reason)
    return {"success": {"output": base64.b64encode(lease.output).decode()} if lease.output else {}}


def output(outcome: Json) -> str:
    """Returns the output of a success in base64, or else an empty text."""
    return outcome["success"].get("output", "") if "success" in outcome else ""


def of_loss(lease: Lease) -> Json:
    """Logs that a handler has not finished before its lease was lost, and returns its outcome."""
    return of_error(lease, LeaseLost(lease.describe_loss()))


def of_error(lease: Lease, error: BaseException) -> Json:
    """Logs the exception of a handler, and returns its outcome. It never raises, because that would lose the lease."""
    if lease.is_interrupted:
        # The interruption may have caused the exception, so not even `GiveUp` counts.
        _log(logging.WARNING, lease, "was interrupted", lease.lost_reason)
        reason = f"interrupted: {lease.lost_reason}"
        return {"snooze": {"reason": reason, "after": "0.001s", "cause": "SNOOZE_CAUSE_INTERRUPTED"}}
    try:
        return _of_failure(lease, error)
    except BaseException:
        # Memory has run out, or a signal handler has raised an exception.
        _log(logging.ERROR, lease, "failed", text := "its exception could not be read")
        return {"retry": {"error": text}}


def _of_failure(lease: Lease, error: BaseException) -> Json:
    requests = [(*_request(one), one) for one in _causes.signals(error)]
    kind, delay, is_minimum, signal = max(
        requests,
        key=lambda request: (["snooze", "retry", "fail"].index(request[0]), request[1]),
        default=("retry", 0.0, False, None),
    )
    # A snooze must not hide a real error.
    if kind == "snooze" and (plain := _causes.plain_member(error)) is not None:
        kind, is_minimum, signal = "retry", True, plain
    text = _causes.describe(error, signal)
    if kind == "snooze":
        _log(logging.DEBUG, lease, "is snoozed", text)
        return {"snooze": {"reason": text, "after": duration("after", delay)}}
    if signal is error or type(error) is LeaseLost:
        _log(logging.WARNING, lease, "failed", text)
    else:
        _log(logging.ERROR, lease, "failed", text, exc_info=_printable(error, text))
    failure: Json = {"error": text}
    if delay:
        failure["retryAfter"] = duration("after", delay)
    if is_minimum:
        failure["atLeast"] = True
    return {kind: failure}


def _request(signal: BaseException) -> tuple[str, float, bool]:
    """Returns the kind of outcome that a signal asks for, its delay or 0, and whether a longer backoff prevails."""
    if issubclass(type(signal), GiveUp):
        return "fail", 0, False
    # A subclass may have skipped the constructor, or changed these attributes.
    after = _causes.attribute(signal, "after")
    if not issubclass(type(signal), Retry):
        return "snooze", snooze_delay(after), False
    exact, minimum = retry_delay(after) or 0, retry_delay(_causes.attribute(signal, "at_least")) or 0
    return "retry", max(exact, minimum), minimum > 0 and not exact


def _printable(error: BaseException, text: str) -> Any:
    """Returns the `exc_info` of the error, or of a substitute if a log file would drop a record with the error."""
    frames = _causes.field(error, "__traceback__")
    try:
        "".join(traceback.format_exception(error)).encode()
    except BaseException:
        error = Exception(text).with_traceback(frames)
    return type(error), error, frames


def _log(level: int, lease: Lease, event: str, text: str, exc_info: Any = None) -> None:
    # In the main thread, the logger passes on SystemExit and KeyboardInterrupt.
    with contextlib.suppress(BaseException):
        log.log(level, "attempt %d of %s %s: %s", lease.name["attempt"], lease.id, event, text, exc_info=exc_info)
