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

__all__ = [
    "AsyncClient",
    "Client",
    "ClosedError",
    "ConfigurationError",
    "HoldfastError",
    "Lease",
    "LeaseHeldError",
    "LeaseLostError",
    "LeaseOptions",
    "LeaseStatus",
    "LoginError",
    "RequestError",
    "UnavailableError",
]
