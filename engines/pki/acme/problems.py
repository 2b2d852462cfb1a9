"""The errors of ACME: problem documents (RFC 7807) with the types of RFC 8555 section 6.7."""

from collections.abc import Mapping
from typing import Any, ClassVar

from ....common.errors import InvalidRequest
from ....framework.formats.jsontext import dumps
from ....framework.messages import Response

_ERROR_TYPE_PREFIX = "urn:ietf:params:acme:error:"


class Problem(InvalidRequest):
    """An ACME error. Keyword arguments become extra members of the problem document; ``headers`` go in the response."""

    type: ClassVar[str] = "malformed"
    headers: Mapping[str, str] = {}

    def __init__(self, detail: str, **extra_members: Any) -> None:
        super().__init__(detail)
        self.extra_members = extra_members

    @property
    def document(self) -> dict[str, Any]:
        """The problem document (RFC 7807) that is sent to the ACME client."""
        return {
            "type": _ERROR_TYPE_PREFIX + self.type,
            "detail": str(self),
            "status": self.status,
            **self.extra_members,
        }

    def set_response(self, headers: Mapping[str, str]) -> None:
        """Set the response to the problem document, with these headers."""
        self.response = Response(
            status=self.status,
            body=dumps(self.document) + b"\n",
            content_type="application/problem+json",
            headers={**headers, **self.headers},
        )


class AccountDoesNotExist(Problem):
    type = "accountDoesNotExist"


class AlreadyReplaced(Problem):
    """Another order replaces the certificate already (RFC 9773 section 5)."""

    type = "alreadyReplaced"
    status = 409


class AlreadyRevoked(Problem):
    type = "alreadyRevoked"


class BadCSR(Problem):
    type = "badCSR"


class BadNonce(Problem):
    type = "badNonce"


class BadPublicKey(Problem):
    type = "badPublicKey"


class BadRevocationReason(Problem):
    type = "badRevocationReason"


class BadSignatureAlgorithm(Problem):
    type = "badSignatureAlgorithm"


class ConnectionFailed(Problem):
    type = "connection"


class DnsFailed(Problem):
    type = "dns"


class ExternalAccountRequired(Problem):
    type = "externalAccountRequired"
    status = 403


class IncorrectResponse(Problem):
    type = "incorrectResponse"


class InvalidContact(Problem):
    type = "invalidContact"


class KeyInUse(Problem):
    """Another account has the key (RFC 8555 section 7.3.5)."""

    status = 409


class MethodNotAllowed(Problem):
    status = 405


class Missing(Problem):
    status = 404


class OrderNotReady(Problem):
    type = "orderNotReady"
    status = 403


class RateLimitExceeded(Problem):
    type = "rateLimited"
    status = 429


class RejectedIdentifier(Problem):
    type = "rejectedIdentifier"


class TlsFailed(Problem):
    type = "tls"


class TooLarge(Problem):
    status = 413


class Unauthorized(Problem):
    type = "unauthorized"
    status = 403


class AccountDeactivated(Unauthorized):
    status = 401


class UnsupportedContact(Problem):
    type = "unsupportedContact"


class UnsupportedIdentifier(Problem):
    type = "unsupportedIdentifier"
