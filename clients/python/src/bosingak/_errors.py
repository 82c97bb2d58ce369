"""The exceptions that calls raise."""

from ._models import HistoryGap, Json, Receipt, Scheduled, Trigger, seconds


class BosingakError(Exception):
    """The base class of all errors that calls raise.

    Attributes:
        reason: One of the server's fixed error reasons, such as `ALREADY_FIRED`. Empty if no node answered.
        status: The HTTP status, or 0.
        fields: The expected value of each invalid field, by field name.
        metadata: Further details from the server.
        receipt: The earlier decision about the trigger, if that caused the error.
        retry_after: Seconds after which the same request may succeed.
    """

    def __init__(self, message: str, problem: Json | None = None) -> None:
        super().__init__(message)
        problem = problem or {}
        self.reason: str = problem.get("reason", "")
        self.status: int = problem.get("status", 0)
        self.fields: dict[str, str] = {one["field"]: one["expected"] for one in problem.get("errors", [])}
        self.metadata: dict[str, str] = problem.get("metadata", {})
        self.receipt = Receipt._read(problem["receipt"]) if problem.get("receipt") else None
        self.retry_after = seconds(problem["retryAfter"]) if "retryAfter" in problem else None


class ConfigurationError(BosingakError, ValueError):
    """An address, an API key, an access file or a certificate is invalid."""


class InvalidError(BosingakError, ValueError):
    """An argument is invalid. `fields` names it."""


class UnauthenticatedError(BosingakError):
    """The API key is missing or unknown."""


class PermissionDeniedError(BosingakError):
    """The key's role, namespaces or topics do not allow the call."""


class NotFoundError(BosingakError):
    """No record has this id."""


class ConflictError(BosingakError):
    """The current state of the record does not allow the call."""


class AlreadyExistsError(ConflictError):
    """A record with this id and different content exists."""


class AlreadyFiredError(ConflictError):
    """Too late: the trigger has fired."""


class AlreadyEndedError(ConflictError):
    """Too late: the trigger has ended."""


class VersionMismatchError(ConflictError):
    """The record has changed since the expected generation or version."""


class QuotaExceededError(BosingakError):
    """The namespace has reached its quota of pending triggers. `metadata` has `limit` and `used`."""


class UnavailableError(BosingakError):
    """No attempt succeeded within the client's timeout.

    Attributes:
        outcome_unknown: One of the attempts may have taken effect.
        request_id: Pass this as `request_id` to retry the call idempotently. For `schedule` with `if_exists`
            "same" or "keep", pass it as `id`.
    """

    outcome_unknown: bool = False
    request_id: str | None = None


class WaitTimeoutError(BosingakError, TimeoutError):
    """The timeout of `wait` has passed. The trigger is not affected.

    Attributes:
        trigger: Its last known state. None if no node has answered.
    """

    trigger: Trigger | None = None


class BatchError(BosingakError):
    """At least one item of a batch has failed. The other items have taken effect.

    Attributes:
        results: The result or the error of each item, in the order of the items.
    """

    results: tuple[Scheduled | BosingakError, ...] = ()


class IncompleteListError(BosingakError):
    """A list has yielded all the triggers that it found, but others may match.

    Attributes:
        gaps: The ended triggers that a label cannot find.
        new_leader: A partition has a new leader, which may not know all running triggers yet.
    """

    gaps: tuple[HistoryGap, ...] = ()
    new_leader: bool = False


_BY_REASON: dict[str, type[BosingakError]] = {
    "NOT_FOUND": NotFoundError,
    "ALREADY_EXISTS": AlreadyExistsError,
    "ALREADY_FIRED": AlreadyFiredError,
    "ALREADY_ENDED": AlreadyEndedError,
    "VERSION_MISMATCH": VersionMismatchError,
}
_BY_STATUS: dict[int, type[BosingakError]] = {
    **dict.fromkeys((400, 413), InvalidError),
    401: UnauthenticatedError,
    403: PermissionDeniedError,
    409: ConflictError,
    **dict.fromkeys((408, 429, 502, 503, 504), UnavailableError),
}


def of_problem(problem: Json) -> BosingakError:
    """Returns the exception for an error response in the `application/problem+json` format."""
    kind = _BY_REASON.get(problem.get("reason", "")) or _BY_STATUS.get(problem["status"], BosingakError)
    # Only the rate quota has a retry delay.
    if problem.get("reason") == "QUOTA_EXCEEDED" and "retryAfter" not in problem:
        kind = QuotaExceededError
    error = kind(problem["detail"], problem)
    if isinstance(error, UnavailableError):
        # An error without a reason comes from a proxy, which may have forwarded the request.
        error.outcome_unknown = error.reason in ("", "OUTCOME_UNKNOWN")
    return error


def require_complete(last_page: Json) -> None:
    """Raises `IncompleteListError` unless a list has searched all triggers."""
    # A node that reports no coverage has searched the history of no topic.
    coverage = last_page.get("coverage") or {"gaps": [{"topic": ""}], "newLeader": False}
    if coverage["gaps"] or coverage["newLeader"]:
        raise _incomplete(coverage)


def _incomplete(coverage: Json) -> IncompleteListError:
    gaps = tuple(map(HistoryGap._read, coverage["gaps"]))
    topics = ", ".join(gap.topic or "all topics" for gap in gaps)
    cause = f"history is missing for {topics}" if gaps else "a partition has a new leader"
    error = IncompleteListError(f"more triggers may match: {cause}")
    error.gaps = gaps
    error.new_leader = coverage["newLeader"]
    return error


def is_transient(error: Exception) -> bool:
    """Returns whether the same request may succeed later."""
    return isinstance(error, UnavailableError) or (isinstance(error, BosingakError) and error.status >= 500)


def is_rejection(error: Exception) -> bool:
    """Returns whether a node has rejected the request permanently. The responses of a proxy have no reason."""
    return isinstance(error, BosingakError) and bool(error.reason) and not is_transient(error)


def invalid(field: str, expected: str) -> InvalidError:
    """Returns the error for an invalid argument that is detected before a request is sent."""
    problem = {"reason": "INVALID_FIELD", "errors": [{"field": field, "expected": expected}]}
    return InvalidError(f"{field}: {expected}", problem)
