"""What can go wrong, as exceptions."""

from ._models import Json, Receipt, seconds


class BosingakError(Exception):
    """Base of all errors of a call.

    Attributes:
        reason: One of the server's closed list, such as `ALREADY_FIRED`. Empty if no node answered.
        status: The HTTP status, or 0.
        fields: What was expected, by the name of each wrong field.
        metadata: What else the server said.
        receipt: What the log had decided, when that is the reason.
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
    """An address, a key, an access file or a certificate cannot be used."""


class InvalidError(BosingakError, ValueError):
    """An argument is wrong. `fields` says which."""


class UnauthenticatedError(BosingakError):
    """The API key is missing or unknown."""


class PermissionDeniedError(BosingakError):
    """The key's role, namespaces or topics do not allow the call."""


class NotFoundError(BosingakError):
    """Nothing has this id."""


class ConflictError(BosingakError):
    """The state of things does not allow the call."""


class AlreadyExistsError(ConflictError):
    """The id is taken by other content."""


class AlreadyFiredError(ConflictError):
    """Too late: the trigger has fired."""


class AlreadyEndedError(ConflictError):
    """Too late: the trigger has ended."""


class VersionMismatchError(ConflictError):
    """Somebody else has changed it since the expected generation or version."""


class QuotaExceededError(BosingakError):
    """The namespace has as many pending triggers as it may. `metadata` has `limit` and `used`."""


class UnavailableError(BosingakError):
    """No try succeeded within the client's timeout.

    Attributes:
        outcome_unknown: One of the tries may have had its effect.
        request_id: Repeat the call with this as `request_id`, and it counts once. For `schedule` with `if_exists`
            "same" or "keep", pass it as `id`.
    """

    outcome_unknown: bool = False
    request_id: str | None = None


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
    """The exception for a problem as the server writes it."""
    kind = _BY_REASON.get(problem.get("reason", "")) or _BY_STATUS.get(problem["status"], BosingakError)
    # Only the quota of the rate says when to try again.
    if problem.get("reason") == "QUOTA_EXCEEDED" and "retryAfter" not in problem:
        kind = QuotaExceededError
    error = kind(problem["detail"], problem)
    if isinstance(error, UnavailableError):
        # One without a reason comes from a proxy, which may have passed the request on.
        error.outcome_unknown = error.reason in ("", "OUTCOME_UNKNOWN")
    return error


def is_transient(error: Exception) -> bool:
    """Returns whether the same request may succeed later."""
    return isinstance(error, UnavailableError) or (isinstance(error, BosingakError) and error.status >= 500)


def invalid(field: str, expected: str) -> InvalidError:
    """A mistake that is found before anything is sent."""
    problem = {"reason": "INVALID_FIELD", "errors": [{"field": field, "expected": expected}]}
    return InvalidError(f"{field}: {expected}", problem)
