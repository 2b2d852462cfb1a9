"""The checks of ``pki health-check``, each with its settings."""

from __future__ import annotations

import datetime
from collections.abc import Callable, Iterator, Mapping
from typing import TYPE_CHECKING, Any, NamedTuple

from ...common.clock import parse_rfc3339
from ...common.durations import format_duration
from ...framework.wire import parse_duration
from ..http.client import APIError, normalize_path
from ..invocation import Invocation

if TYPE_CHECKING:
    from cryptography import x509

NOT_APPLICABLE, OK, INFORMATIONAL, WARNING, CRITICAL, INVALID_VERSION, NO_PERMISSION = range(7)
STATUS = (
    "not_applicable", "ok", "informational", "warning", "critical", "invalid_version", "insufficient_permissions",
)  # fmt: skip
_SECONDS_PER_DAY = 86400
_REQUEST_KEYS = (
    "csr", "certificate", "issuer_ref", "common_name", "alt_names", "other_sans", "ip_sans", "uri_sans", "ttl",
    "not_after", "serial_number", "key_type", "private_key_format", "managed_key_name",
    "managed_key_id", "ou", "organization", "country", "locality",
    "province", "street_address", "postal_code", "permitted_dns_domains", "policy_identifiers", "ext_key_usage_oids",
)  # fmt: skip
_RESPONSE_KEYS = ("certificate", "issuing_ca", "serial_number", "error", "ca_chain")
_ACME_HEADERS = ("Replay-Nonce", "Link", "Location")


class Finding(NamedTuple):
    """One result of a check. ``endpoint`` is the API path that the message refers to."""

    status: int
    endpoint: str
    message: str

    @property
    def output(self) -> dict[str, Any]:
        """The finding as a dict for JSON or YAML output."""
        return {"status_code": self.status, "status": STATUS[self.status], "endpoint": self.endpoint,
                "message": self.message}  # fmt: skip


class ReadDenied(Exception):
    """The token lacks permission to read ``path``."""

    def __init__(self, path: str) -> None:
        super().__init__(path)
        self.path = path


class Mount:
    """A reader for the PKI mount under test, which caches each response."""

    def __init__(self, run: Invocation, path: str) -> None:
        self.path = normalize_path(path)[1:]
        self._client = run.client
        self._cache: dict[str, dict[str, Any] | ReadDenied] = {}

    def read(self, path: str, *, keys: bool = False) -> dict[str, Any]:
        """Return the data at ``path``, which is relative to the mount unless it starts with a slash.

        With ``keys``, list the path instead of reading it. Raises ReadDenied for a 403, and ClientError for other
        failures.
        """
        full_path = path[1:] if path.startswith("/") else f"{self.path}/{path}"
        if full_path not in self._cache:
            try:
                secret = self._client.list(full_path) if keys else self._client.read(full_path)
                self._cache[full_path] = (secret or {}).get("data") or {}
            except APIError as e:
                if e.status != 403:
                    raise
                self._cache[full_path] = ReadDenied(f"/{full_path}")
        cached = self._cache[full_path]
        if isinstance(cached, ReadDenied):
            raise cached
        return cached

    def keys(self, path: str) -> list[str]:
        """List the names at ``path``."""
        return self.read(path, keys=True).get("keys") or []

    def issuers(self) -> Iterator[tuple[str, x509.Certificate]]:
        """Yield the path and certificate of each issuer."""
        from cryptography import x509

        for issuer_id in self.keys("issuers"):
            text = self.read(f"issuer/{issuer_id}/json").get("certificate") or ""
            yield f"issuer/{issuer_id}", x509.load_pem_x509_certificate(text.encode())

    def roles(self) -> Iterator[tuple[str, dict[str, Any]]]:
        """Yield the path and fields of each role."""
        for name in self.keys("roles"):
            yield f"roles/{name}", self.read(f"roles/{name}")

    @property
    def tune(self) -> dict[str, Any]:
        """The mount's tuning configuration."""
        return self.read(self.tune_path)

    @property
    def tune_path(self) -> str:
        return f"/sys/mounts/{self.path}/tune"


Settings = Mapping[str, Any]
Check = Callable[[Mount, Settings], Iterator[Finding]]


def _now() -> datetime.datetime:
    return datetime.datetime.now(datetime.UTC)


def _is_root(certificate: x509.Certificate) -> bool:
    return certificate.subject == certificate.issuer


def ca_validity_period(mount: Mount, settings: Settings) -> Iterator[Finding]:
    """Report issuers that expire soon, with separate thresholds for roots and intermediates."""
    for path, certificate in mount.issuers():
        expires_at = certificate.not_valid_after_utc
        kind = "root" if _is_root(certificate) else "intermediate"
        remaining_seconds = (expires_at - _now()).total_seconds()
        for status in (CRITICAL, WARNING, INFORMATIONAL):
            limit = parse_duration(settings[f"{kind}_expiry_{STATUS[status]}"])
            if remaining_seconds < limit:
                yield Finding(
                    status,
                    path,
                    f"The issuer expires on {expires_at:%Y-%m-%d}, in less than "
                    f"{limit / _SECONDS_PER_DAY:.0f} days. Create its successor now, so that there is "
                    "time to distribute it to clients.",
                )
                break
        else:
            yield Finding(OK, path, f"The issuer is valid until {expires_at:%Y-%m-%d}.")


def crl_validity_period(mount: Mount, settings: Settings) -> Iterator[Finding]:
    """Report CRLs and delta CRLs that have used up most of their validity period."""
    from cryptography import x509

    disabled = False
    try:
        disabled = bool(mount.read("config/crl").get("disable"))
    except ReadDenied as denied:
        yield permission_finding(denied)
    for kind, name, limit in (("crl", "CRL", "crl"), ("crl/delta", "delta CRL", "delta_crl")):
        for issuer in mount.keys("issuers"):
            path = f"issuer/{issuer}/{kind}"
            try:
                text = mount.read(path).get("crl") or ""
            except APIError:  # an issuer that cannot sign CRLs has none
                continue
            if not text:
                continue
            crl = x509.load_pem_x509_crl(text.encode())
            last_update, next_update = crl.last_update_utc, crl.next_update_utc or _now()
            used_percent = (_now() - last_update) / max(next_update - last_update, datetime.timedelta(seconds=1)) * 100
            period = f"from {last_update:%Y-%m-%d} to {next_update:%Y-%m-%d}"
            if used_percent > float(settings[f"{limit}_expiry_pct_critical"]):
                yield Finding(
                    INFORMATIONAL if disabled else CRITICAL,
                    path,
                    f"The {name}, valid {period}, has expired or expires soon. Rotate it, or set "
                    "auto_rebuild in config/crl.",
                )
            else:
                yield Finding(OK, path, f"The {name} is valid {period}.")


def hardware_backed_root(mount: Mount, settings: Settings) -> Iterator[Finding]:
    """Warn about root CAs whose key is not a managed key (HSM)."""
    for path, certificate in mount.issuers():
        if _is_root(certificate) and (key := mount.read(path).get("key_id")):
            if mount.read(f"key/{key}").get("managed_key_id"):
                yield Finding(OK, path, "The root CA's key is in an HSM.")
            else:
                yield Finding(WARNING, path, "The root CA's key is in the server's storage, not in an HSM.")


def root_issued_leaves(mount: Mount, settings: Settings) -> Iterator[Finding]:
    """Warn about root CAs that issued leaf certificates directly, judging by a sample of the stored certificates."""
    from cryptography import x509

    roots = [(path, certificate) for path, certificate in mount.issuers() if _is_root(certificate)]
    leaf_serials = dict.fromkeys((path for path, _ in roots), "")
    for serial in mount.keys("certs")[: int(settings["certs_to_fetch"])]:
        text = mount.read(f"cert/{serial}").get("certificate") or ""
        certificate = x509.load_pem_x509_certificate(text.encode())
        constraints = [
            extension.value
            for extension in certificate.extensions
            if isinstance(extension.value, x509.BasicConstraints)
        ]
        if not any(constraint.ca for constraint in constraints):
            leaf_serials |= {path: serial for path, root in roots if root.subject == certificate.issuer}
    for path, serial in leaf_serials.items():
        if serial:
            yield Finding(
                WARNING,
                path,
                f"The root CA has issued leaf certificates directly, such as {serial}. Use an intermediate "
                "CA instead, which is easier to replace.",
            )
    if not any(leaf_serials.values()):
        yield Finding(OK, "certs", "No root CA has issued leaf certificates directly.")


def role_allows_localhost(mount: Mount, settings: Settings) -> Iterator[Finding]:
    """Warn about roles that allow ``localhost`` although they restrict names."""
    passed = True
    for path, role in mount.roles():
        if role.get("allow_localhost") and not role.get("allow_any_name"):
            passed = False
            yield Finding(
                WARNING,
                path,
                "The role allows certificates for localhost, which are valid on every machine: set "
                "allow_localhost=false.",
            )
    if passed and mount.keys("roles"):
        yield Finding(OK, "roles", "No role allows the name localhost in addition to its own domains.")


def role_allows_glob_wildcards(mount: Mount, settings: Settings) -> Iterator[Finding]:
    """Warn about roles that allow both wildcard certificates and glob patterns in their domains."""
    passed = True
    for path, role in mount.roles():
        globs = [domain for domain in role.get("allowed_domains") or () if "*" in domain]
        if role.get("allow_wildcard_certificates") and role.get("allow_glob_domains") and globs:
            passed = False
            yield Finding(
                WARNING,
                path,
                f"The role allows wildcard certificates together with the glob patterns {', '.join(globs)}, "
                "so wildcards can match at several levels: set allow_wildcard_certificates=false, or use two "
                "roles.",
            )
    if passed and mount.keys("roles"):
        yield Finding(OK, "roles", "No role allows both glob patterns and wildcard certificates.")


def role_no_store_false(mount: Mount, settings: Settings) -> Iterator[Finding]:
    """Warn about roles that store every certificate, except those in ``allowed_roles``."""
    passed = True
    for path, role in mount.roles():
        if not role.get("no_store") and path.removeprefix("roles/") not in settings["allowed_roles"]:
            passed = False
            yield Finding(
                WARNING,
                path,
                "The role stores every certificate. If it issues many, use short TTLs and no_store=true, or "
                "tidy often.",
            )
    if passed and mount.keys("roles"):
        yield Finding(OK, "roles", "No role stores certificates unnecessarily.")


def audit_visibility(mount: Mount, settings: Settings) -> Iterator[Finding]:
    """Report non-secret PKI fields that audit devices HMAC."""
    passed = True
    for option, names in (("request", _REQUEST_KEYS), ("response", _RESPONSE_KEYS)):
        setting = f"audit_non_hmac_{option}_keys"
        for name in names:
            if name not in (mount.tune.get(setting) or ()) and name not in settings["ignored_parameters"]:
                passed = False
                yield Finding(
                    INFORMATIONAL,
                    mount.tune_path,
                    f"The audit log hashes {name}, which is not secret: add it to {setting} of the mount.",
                )
    if passed:
        yield Finding(OK, mount.tune_path, "The audit log shows the fields that are not secret.")


def allow_if_modified_since(mount: Mount, settings: Settings) -> Iterator[Finding]:
    """Check that the mount passes through ``If-Modified-Since`` and returns ``Last-Modified``."""
    request_headers = _lowercase_set(mount.tune.get("passthrough_request_headers"))
    response_headers = _lowercase_set(mount.tune.get("allowed_response_headers"))
    if "if-modified-since" in request_headers and "last-modified" in response_headers:
        yield Finding(OK, mount.tune_path, "Clients can send conditional requests for CAs and CRLs.")
    else:
        yield Finding(
            INFORMATIONAL,
            mount.tune_path,
            "Clients cannot send conditional requests for CAs and CRLs: allow the request header "
            "If-Modified-Since and the response header Last-Modified.",
        )


def enable_auto_tidy(mount: Mount, settings: Settings) -> Iterator[Finding]:
    """Check that auto-tidy is enabled, runs often enough, and does not pause for too long."""
    path = "config/auto-tidy"
    tidy = mount.read(path)
    if not tidy.get("enabled"):
        yield Finding(INFORMATIONAL, path, "Expired certificates are not removed: enable auto-tidy.")
        return
    passed = True
    for name, problem in (
        ("interval_duration", "Auto-tidy does not run often enough"),
        ("pause_duration", "Auto-tidy pauses for too long"),
    ):
        for status in (CRITICAL, WARNING):
            seconds = parse_duration(tidy.get(name) or 0)
            if seconds > parse_duration(settings[f"{name}_{STATUS[status]}"]):
                passed = False
                yield Finding(status, path, f"{problem}: {name} is {format_duration(int(seconds))}.")
                break
    if passed:
        yield Finding(OK, path, "Auto-tidy is enabled.")


def tidy_last_run(mount: Mount, settings: Settings) -> Iterator[Finding]:
    """Report a mount that has not been tidied recently."""
    path = "tidy-status"
    finished = mount.read(path).get("time_finished") or mount.read(path).get("last_auto_tidy_finished")
    age = _now().timestamp() - parse_rfc3339(finished) if finished and not finished.startswith("0001") else None
    if age is None:
        yield Finding(CRITICAL, path, "The mount has not been tidied since the server started: enable auto-tidy.")
        return
    for status in (CRITICAL, WARNING):
        if age > parse_duration(settings[f"last_run_{STATUS[status]}"]):
            yield Finding(status, path, f"The mount was last tidied {age / _SECONDS_PER_DAY:.0f} days ago.")
            return
    yield Finding(OK, path, "The mount was tidied recently.")


def too_many_certs(mount: Mount, settings: Settings) -> Iterator[Finding]:
    """Report a mount that stores more certificates than the thresholds allow."""
    count = len(mount.keys("certs"))
    for status in (CRITICAL, WARNING):
        if count >= int(settings[f"count_{STATUS[status]}"]):
            yield Finding(status, "certs", f"{count} certificates are stored: run tidy, or set no_store=true on roles.")
            return
    yield Finding(OK, "certs", f"{count} certificates are stored, which is below the threshold.")


def enable_acme_issuance(mount: Mount, settings: Settings) -> Iterator[Finding]:
    """Suggest ACME for mounts with an intermediate CA. If ACME is enabled, check that its URL uses HTTPS."""
    path = "config/acme"
    enabled = mount.read(path).get("enabled")
    if enabled:
        cluster = mount.read("config/cluster")
        address = cluster.get("path") or cluster.get("default_path") or ""
        if address.startswith("https://"):
            yield Finding(OK, path, "ACME is enabled.")
        else:
            yield Finding(
                WARNING,
                "config/cluster",
                "ACME clients require HTTPS, but the configured path does not start with https://.",
            )
    elif all(_is_root(certificate) for _, certificate in mount.issuers()):
        yield Finding(NOT_APPLICABLE, path, "The mount contains only root CAs, so ACME is not needed.")
    else:
        yield Finding(INFORMATIONAL, path, "Enable ACME so that servers can renew their certificates automatically.")


def allow_acme_headers(mount: Mount, settings: Settings) -> Iterator[Finding]:
    """Check that the mount may return the response headers that ACME clients need."""
    if not mount.read("config/acme").get("enabled"):
        yield Finding(NOT_APPLICABLE, "config/acme", "ACME is not enabled.")
        return
    response_headers = _lowercase_set(mount.tune.get("allowed_response_headers"))
    missing = [name for name in _ACME_HEADERS if name.lower() not in response_headers]
    if not missing or "caveau_version" in mount.read("/sys/seal-status"):  # Caveau always sends them
        yield Finding(OK, mount.tune_path, "ACME clients get the headers that they need.")
    else:
        yield Finding(WARNING, mount.tune_path, f"ACME clients need the response headers {', '.join(missing)}: add "
                      "them to allowed_response_headers of the mount.")  # fmt: skip


def _lowercase_set(names: Any) -> set[str]:
    return {str(name).lower() for name in names or ()}


def permission_finding(denied: ReadDenied) -> Finding:
    """Return the finding for a path that the token lacks permission to read."""
    return Finding(
        NO_PERMISSION, denied.path, "The token lacks permission to read this path, which the check requires."
    )


CHECKS: dict[Check, dict[str, Any]] = {
    ca_validity_period: {
        "intermediate_expiry_critical": "30d", "intermediate_expiry_informational": "180d",
        "intermediate_expiry_warning": "60d", "root_expiry_critical": "180d", "root_expiry_informational": "730d",
        "root_expiry_warning": "365d",
    },
    crl_validity_period: {"crl_expiry_pct_critical": "95", "delta_crl_expiry_pct_critical": "95"},
    hardware_backed_root: {"enabled": False},
    root_issued_leaves: {"certs_to_fetch": 100},
    role_allows_localhost: {},
    role_allows_glob_wildcards: {},
    role_no_store_false: {"allowed_roles": []},
    audit_visibility: {"ignored_parameters": []},
    allow_if_modified_since: {},
    enable_auto_tidy: {
        "interval_duration_critical": "7d", "interval_duration_warning": "2d", "pause_duration_critical": "1s",
        "pause_duration_warning": "200ms",
    },
    tidy_last_run: {"last_run_critical": "7d", "last_run_warning": "2d"},
    too_many_certs: {"count_critical": 250000, "count_warning": 50000},
    enable_acme_issuance: {},
    allow_acme_headers: {},
}  # fmt: skip
"""The checks in the order in which they run, each with its default settings."""
