class HoldfastError(Exception):
    """The base class of all errors of this package."""


class ConfigurationError(HoldfastError):
    """The configuration file is missing or invalid."""


class LoginError(HoldfastError):
    """The controllers reject the account or its model, or the client does not trust their certificates."""


class RequestError(HoldfastError):
    """A request is invalid, or the account's role or quota does not permit it."""


class UnavailableError(HoldfastError):
    """The cluster cannot be reached, has no leader, or is overloaded."""


class LeaseHeldError(HoldfastError):
    """Another holder still had the lease after the timeout."""


class LeaseLostError(HoldfastError):
    """The program must no longer use a lease."""


class ClosedError(HoldfastError):
    """The client was closed."""


class TryAgainError(UnavailableError):
    """A controller has not performed a call, and asks for a pause of `retry_after` seconds."""

    def __init__(self, message: str, retry_after: float = 0) -> None:
        super().__init__(message)
        self.retry_after = retry_after


class NotTrustedError(LoginError):
    """The certificate of a controller is invalid."""
