"""Cross-origin requests (Fetch standard, section 3.2), which are configured with ``sys/config/cors``."""

from ...common.records import record_class
from ...framework.leniency import COMPOSED_HEADER
from ...framework.stored_record import StoredRecord
from ...framework.trials import ADVICE_HEADER

CORS_KEY = "core/cors"
METHODS = ("DELETE", "GET", "OPTIONS", "POST", "PUT", "PATCH", "LIST", "SCAN")
HEADERS = (
    "Content-Type", "X-Requested-With", "X-Vault-AWS-IAM-Server-ID", "X-Vault-MFA", "X-Vault-No-Request-Forwarding",
    "X-Vault-Wrap-Format", "X-Vault-Wrap-TTL", "X-Vault-Policy-Override", "Authorization", "X-Vault-Token",
)  # fmt: skip
_OWN_HEADERS = ADVICE_HEADER, COMPOSED_HEADER, "If-None-Match"  # Vault's clients compare the configured list.
_MAX_AGE = "300"


@record_class(frozen=True, slots=True)
class Cors(StoredRecord):
    """The stored CORS configuration. By default, no cross-origin requests are allowed."""

    enabled: bool = False
    allowed_origins: tuple[str, ...] = ()
    allowed_headers: tuple[str, ...] = ()
    allow_credentials: bool = False

    def allows(self, origin: str) -> bool:
        return self.enabled and ("*" in self.allowed_origins or origin in self.allowed_origins)

    def response_headers(self, origin: str) -> dict[str, str]:
        """Return the CORS headers for a response to an allowed origin."""
        headers = {"Access-Control-Allow-Origin": origin, "Vary": "Origin"}
        if self.allow_credentials:
            headers["Access-Control-Allow-Credentials"] = "true"
        return headers

    def preflight_headers(self) -> dict[str, str]:
        """Return the preflight response headers that list the allowed methods and headers, and how long browsers may
        cache them.
        """
        return {
            "Access-Control-Allow-Methods": ",".join(METHODS),
            "Access-Control-Allow-Headers": ",".join((*HEADERS, *self.allowed_headers, *_OWN_HEADERS)),
            "Access-Control-Max-Age": _MAX_AGE,
        }
