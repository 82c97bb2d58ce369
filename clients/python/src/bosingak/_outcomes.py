"""The outcomes that a worker reports, in their JSON form."""

from ._models import Json
from ._requests import duration
from ._transport import log
from ._work import Delivery, GiveUp, LeaseLost, Retry, Snooze

RELEASE: Json = {"release": {}}

_ERROR_CHARS_MAX = 1024


def of_return(delivery: Delivery) -> Json:
    """Returns the outcome of a handler that has returned."""
    lease = delivery._lease
    if lease.is_watched and lease.lost.is_set():
        return of_error(delivery, LeaseLost(lease.describe_loss()))
    return {"success": {}}


def of_error(delivery: Delivery, error: BaseException) -> Json:
    """Logs the exception of a handler, and returns its outcome."""
    match error:
        case Snooze():
            return {"snooze": {"reason": _text(error), "after": duration("after", error.after)}}
        case Retry():
            return {"retry": {"error": _text(error), "retryAfter": duration("after", error.after)}}
        case GiveUp():
            log.warning("the handler gave up on %s: %s", delivery.id, _text(error))
            return {"fail": {"error": _text(error)}}
        case LeaseLost():
            log.warning("%s", _text(error))
            return {"retry": {"error": _text(error)}}
    log.error("attempt %d of %s failed", delivery.attempt, delivery.id, exc_info=error)
    return {"retry": {"error": _text(f"{type(error).__name__}: {_text(error)}")}}


def for_old_server(outcome: Json) -> Json | None:
    """Returns the retry that replaces a snooze or a release on a server before 0.3.0, or None for other outcomes."""
    if snooze := outcome.get("snooze"):
        return {"retry": {"error": snooze["reason"], "retryAfter": snooze["after"]}}
    if "release" in outcome:
        return {"retry": {"error": "the worker returned the job without starting it", "retryAfter": "0.001s"}}
    return None


def _text(error: object) -> str:
    try:
        text = str(error)
    except Exception:
        text = "the message cannot be printed"
    # File names can bring lone surrogates into a message, and the server rejects JSON with those.
    return text.encode(errors="replace").decode()[:_ERROR_CHARS_MAX]
