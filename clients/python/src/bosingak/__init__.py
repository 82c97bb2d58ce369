"""Client and worker for Bosingak, a replicated scheduler."""

from ._async_client import AsyncClient
from ._batch import Schedule
from ._calendars import Calendar
from ._client import Client
from ._dead_letters import BulkPreview
from ._errors import (
    AlreadyEndedError,
    AlreadyExistsError,
    AlreadyFiredError,
    BatchError,
    BosingakError,
    ConfigurationError,
    ConflictError,
    IncompleteListError,
    InvalidError,
    NotFoundError,
    PermissionDeniedError,
    QuotaExceededError,
    UnauthenticatedError,
    UnavailableError,
    VersionMismatchError,
    WaitTimeoutError,
)
from ._interceptor import Call, Interceptor
from ._links import Blocked, ChildCounts, Dependency, Progress
from ._models import (
    Debounced,
    Event,
    FailedAttempt,
    FencingToken,
    HistoryGap,
    LocalTime,
    Receipt,
    RetryPolicy,
    RunningAttempt,
    Scheduled,
    State,
    Trigger,
    TriggerHistory,
)
from ._requests import BulkFilter, Content, Filter, IfExists, LinkedContent
from ._series import Occurrence, Rule, Series, SeriesRun
from ._transaction import Transacted, Transaction
from ._work import Delivery, GiveUp, LeaseLost, Retry, Snooze
from ._worker import Worker

__all__ = [
    "AlreadyEndedError",
    "AlreadyExistsError",
    "AlreadyFiredError",
    "AsyncClient",
    "BatchError",
    "Blocked",
    "BosingakError",
    "BulkFilter",
    "BulkPreview",
    "Calendar",
    "Call",
    "ChildCounts",
    "Client",
    "ConfigurationError",
    "ConflictError",
    "Content",
    "Debounced",
    "Delivery",
    "Dependency",
    "Event",
    "FailedAttempt",
    "FencingToken",
    "Filter",
    "GiveUp",
    "HistoryGap",
    "IfExists",
    "IncompleteListError",
    "Interceptor",
    "InvalidError",
    "LeaseLost",
    "LinkedContent",
    "LocalTime",
    "NotFoundError",
    "Occurrence",
    "PermissionDeniedError",
    "Progress",
    "QuotaExceededError",
    "Receipt",
    "Retry",
    "RetryPolicy",
    "Rule",
    "RunningAttempt",
    "Schedule",
    "Scheduled",
    "Series",
    "SeriesRun",
    "Snooze",
    "State",
    "Transacted",
    "Transaction",
    "Trigger",
    "TriggerHistory",
    "UnauthenticatedError",
    "UnavailableError",
    "VersionMismatchError",
    "WaitTimeoutError",
    "Worker",
]
