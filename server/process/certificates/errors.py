"""The errors of the ACME client, which the renewer handles without importing that client."""

from ....common.errors import CaveauError


class AcmeError(CaveauError):
    """The ACME server rejected the request, or did not respond. ``retry_after`` is that header of its response."""

    def __init__(self, message: str, retry_after: str = "") -> None:
        super().__init__(message)
        self.retry_after = retry_after


class AcmeUnreachable(AcmeError):
    """Not even the directory could be fetched, so the attempt counts against no rate limit."""
