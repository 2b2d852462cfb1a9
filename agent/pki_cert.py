"""The template function ``pkiCert``: issues a certificate, or takes one that still fits from the rendered files."""

import contextlib
import re
import time
from collections.abc import Callable, Collection, Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any, NamedTuple, Protocol

from ..cli.http.client import APIError, Client
from ..framework.wire import parse_bool
from .certificates import IssuedCertificate, PemBundle, certificate_from_response, is_signed_by, to_pem
from .config import TemplatesConfig
from .held_secret import HeldSecret, SecretNotFound
from .lifetimes import is_temporary, plan_renewal, plan_reread
from .template import Struct, TemplateError

if TYPE_CHECKING:
    from cryptography.x509 import Certificate

_ISSUING_PATH = re.compile(
    r"(?P<mount>.+?)/(?:issuer/(?P<issuer>[^/]+)/|(?P<cel>cel/))?(?:(?:issue|sign)/[^/]+|sign-verbatim(?:/[^/]+)?)"
)


class Call(Protocol):
    """The path and the parameters of a call. Equal calls share a certificate."""

    @property
    def path(self) -> str: ...
    @property
    def given(self) -> tuple[tuple[str, str], ...]: ...


class _Assignment(NamedTuple):
    """The certificate of one call, and when to replace it. It has replaced one because of ``revoked_chain``."""

    certificate: IssuedCertificate
    due: float
    has_lease: bool = False
    revoked_chain: tuple[str, ...] = ()


class PkiCertificates:
    """``destinations`` are the files of all templates. The methods raise ClientError."""

    def __init__(self, config: TemplatesConfig, clock: Callable[[], float], destinations: Sequence[str]) -> None:
        self._config, self._clock, self._destinations = config, clock, destinations
        self._assigned: dict[Call, _Assignment] = {}
        self._unusable: set[Call] = set()

    def retry_unusable(self) -> None:
        self._unusable.clear()

    def retain(self, used: Collection[Call]) -> None:
        self._assigned = {key: assignment for key, assignment in self._assigned.items() if key in used}

    def get(self, client: Client, key: Call, destination: str = "") -> HeldSecret:
        """Return the certificate of this call, or else the one in ``destination``, unless it is leased, due or revoked.

        Otherwise, request a new one. A lease is revoked with the previous token, even if that has not happened yet.
        """
        held = self._assigned.get(key) or self._restore(client, key, destination)
        if not held or held.has_lease or held.due <= self._clock() or _is_revoked(client, key, held.certificate):
            return self._issue(client, key)
        # If the replacement is from the same CA, another one would be too, until the mount's default issuer changes.
        if (revoked_chain := _revoked_chain(client, key, held.certificate)) not in ((), held.revoked_chain):
            return self._issue(client, key, revoked_chain)
        self._assigned[key] = held
        return self._until_next_check(held)

    def _until_next_check(self, held: _Assignment) -> HeldSecret:
        check = plan_reread(self._clock(), self._config.static_secret_render_interval)
        return HeldSecret(_to_struct(held.certificate), check._replace(due=min(held.due, check.due)))

    def _issue(self, client: Client, key: Call, revoked_chain: tuple[str, ...] = ()) -> HeldSecret:
        """Request a new certificate. Raises SecretNotFound if there is none, and TemplateError if it is unusable."""
        params = dict(key.given)
        if params.get("format") in ("der", "pkcs12_bundle"):
            raise TemplateError(f"pkiCert reads only PEM: for format={params['format']}, use the function secret")
        if key not in self._unusable:
            response = client.write(key.path, params) or {}
            data = response.get("data") or {}
            if certificate := certificate_from_response(data):
                ttl = max(certificate.time_at(1) - time.time(), 1.0)
                plan = plan_renewal(self._clock(), ttl, 0, False, self._config.lease_renewal_threshold)
                held = _Assignment(certificate, plan.due, bool(response.get("lease_id")), revoked_chain)
                self._assigned[key] = held
                return HeldSecret(_to_struct(certificate), plan) if held.has_lease else self._until_next_check(held)
            if not data.get("certificate"):
                raise SecretNotFound(f"{key.path} did not return a certificate")
            self._unusable.add(key)  # Each retry would make the server issue and store another one.
        raise TemplateError(
            f"{key.path} returned a CA certificate, or one that pkiCert cannot read: use the function secret, or "
            "correct the cause and restart the agent"
        )

    def _restore(self, client: Client, key: Call, destination: str) -> _Assignment | None:
        """Return the rendered certificate of this call, or None if there is none or it cannot be told from another."""
        params, taken = dict(key.given), [other.certificate.cert for other in self._assigned.values()]
        files = PemBundle(*map(read_rendered, (destination, *self._destinations)))
        candidates = [
            candidate._replace(chain=chain)
            for candidate in files.requested_with(params, PemBundle(read_rendered(destination)))
            if candidate.cert not in taken and not _is_revoked(client, key, candidate)
            if (chain := _fetch_chain(client, key, candidate.cert, files)) is not None
        ]
        # The template's names may have been edited. A CSR, a CEL role or a plugin can choose others than requested.
        route = _ISSUING_PATH.fullmatch(key.path)
        has_requested_names = route is not None and not route["cel"] and "csr" not in params
        if has_requested_names or len(candidates) > 1:
            candidates = [candidate for candidate in candidates if candidate.has_only_names_of(params)]
        if len(candidates) != 1:
            return None
        certificate, now, threshold = candidates[0], time.time(), self._config.lease_renewal_threshold
        due = certificate.time_at(min(threshold, 0.98))
        with contextlib.suppress(OSError):
            # A role's not_before_duration can make even a new certificate look due, so each start would replace it.
            if (rendered := Path(destination).stat().st_mtime) >= due:
                due = min(rendered + threshold * (certificate.time_at(1) - rendered), certificate.time_at(0.9))
        return _Assignment(certificate, self._clock() + due - now)


def read_rendered(path: str) -> str:
    try:
        return Path(path).read_text(errors="replace")
    except OSError:
        return ""


def _to_struct(certificate: IssuedCertificate) -> Struct:
    chain = list(map(to_pem, certificate.chain))
    parts = {"Cert": to_pem(certificate.cert), "Key": certificate.key, "CA": "".join(chain[:1]), "CAChain": chain}
    return Struct("certificate", {**parts, "Data": Struct("certificate", parts)})


def _is_revoked(client: Client, key: Call, certificate: IssuedCertificate) -> bool:
    route = _ISSUING_PATH.fullmatch(key.path)
    return bool(route and _public_data(client, f"{route['mount']}/cert/{certificate.serial}").get("revocation_time"))


def _revoked_chain(client: Client, key: Call, certificate: IssuedCertificate) -> tuple[str, ...]:
    """Return the IDs of the certificate's issuer and of the default if Caveau says that its chain is revoked."""
    if (route := _ISSUING_PATH.fullmatch(key.path)) is None or not certificate.chain:
        return ()
    issuers = _public_data(client, f"{route['mount']}/issuers", {"list": "true"}).get("key_info") or {}
    serial = IssuedCertificate(certificate.chain[0], "").serial
    defaults = [id_ for id_, info in issuers.items() if info.get("is_default")]
    for id_ in (id_ for id_, info in issuers.items() if info.get("serial_number") == serial):
        data = _public_data(client, f"{route['mount']}/issuer/{id_}/json")
        if data.get("chain_revoked") and certificate.chain[0] in PemBundle(data.get("certificate")).cas:
            return id_, *defaults
    return ()


def _fetch_chain(client: Client, key: Call, cert: Certificate, files: PemBundle) -> tuple[Certificate, ...] | None:
    """Return the chain that the server has for ``cert``, or None if no issuer of this call has signed it."""
    issuers = _fetch_issuers(client, key.path)
    if (
        not issuers
    ):  # Without these routes, as on a plugin, the files are all there is. A new certificate may cost quota.
        return files.chain_of(cert)
    signers = {chain[0]: chain for chain in issuers if is_signed_by(cert, chain[0])}
    # A renewed CA keeps its key, so several can match. Choosing the rendered one leaves the files unchanged.
    issuer = next((ca for ca in (*files.cas, *signers) if ca in signers), None)
    if issuer is None:
        return None
    without_roots = False
    with contextlib.suppress(ValueError):
        without_roots = parse_bool(dict(key.given).get("remove_roots_from_chain", ""))
    return issuer, *(ca for ca in signers[issuer][1:] if not (without_roots and is_signed_by(ca, ca)))


def _fetch_issuers(client: Client, path: str) -> list[list[Certificate]]:
    """Return the chain of each issuer that a call of ``path`` may have used, starting with the default."""
    route = _ISSUING_PATH.fullmatch(path)
    if route is None:
        return []
    names = [route["issuer"] or "default"]
    if names == ["default"]:  # After the default issuer was replaced, its certificates stay in use until they are due.
        names += _public_data(client, f"{route['mount']}/issuers", {"list": "true"}).get("keys") or []
    issuers = (_public_data(client, f"{route['mount']}/issuer/{name}/json") for name in names)
    return [cas for data in issuers if (cas := PemBundle(data.get("certificate"), *data.get("ca_chain") or ()).cas)]


def _public_data(client: Client, path: str, query: dict[str, str] | None = None) -> Mapping[str, Any]:
    """Read a route that needs no policy. The result is empty if the engine lacks that route."""
    try:
        return (client.read(path, query) or {}).get("data") or {}
    except APIError as error:
        if is_temporary(error.status):
            raise
        return {}
