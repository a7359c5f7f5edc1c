"""Leases and leader elections with a Holdfast cluster."""

from ._client import AsyncClient, Client
from ._errors import (
    ClosedError,
    ConfigurationError,
    HoldfastError,
    LeaseHeldError,
    LeaseLostError,
    LoginError,
    RequestError,
    UnavailableError,
)
from ._lease import Lease, LeaseOptions, LeaseStatus
from ._lock import AsyncLock, Lock

__all__ = [
    "AsyncClient",
    "AsyncLock",
    "Client",
    "ClosedError",
    "ConfigurationError",
    "HoldfastError",
    "Lease",
    "LeaseHeldError",
    "LeaseLostError",
    "LeaseOptions",
    "LeaseStatus",
    "Lock",
    "LoginError",
    "RequestError",
    "UnavailableError",
]
