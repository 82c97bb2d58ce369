"""Client and worker for Bosingak, a replicated scheduler."""

from ._client import Client
from ._errors import (
    AlreadyEndedError,
    AlreadyExistsError,
    AlreadyFiredError,
    BosingakError,
    ConfigurationError,
    ConflictError,
    InvalidError,
    NotFoundError,
    PermissionDeniedError,
    QuotaExceededError,
    UnauthenticatedError,
    UnavailableError,
    VersionMismatchError,
)
from ._models import Debounced, Event, FencingToken, Receipt, Scheduled, State, Trigger
from ._requests import Content, Filter, LocalTime, RetryPolicy
from ._series import Occurrence, Rule, Series
from ._work import Delivery, GiveUp, LeaseLost, Retry
from ._worker import Worker

__all__ = [
    "AlreadyEndedError",
    "AlreadyExistsError",
    "AlreadyFiredError",
    "BosingakError",
    "Client",
    "ConfigurationError",
    "ConflictError",
    "Content",
    "Debounced",
    "Delivery",
    "Event",
    "FencingToken",
    "Filter",
    "GiveUp",
    "InvalidError",
    "LeaseLost",
    "LocalTime",
    "NotFoundError",
    "Occurrence",
    "PermissionDeniedError",
    "QuotaExceededError",
    "Receipt",
    "Retry",
    "RetryPolicy",
    "Rule",
    "Scheduled",
    "Series",
    "State",
    "Trigger",
    "UnauthenticatedError",
    "UnavailableError",
    "VersionMismatchError",
    "Worker",
]
