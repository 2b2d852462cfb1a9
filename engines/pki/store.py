"""The storage of a mount, and the base class of the engine's routes.

authorities              all issuers and keys (``Authorities``)
deleted-issuers          the deleted issuers that a login must know, in the same form
config/<name>            settings of the mount: urls, cluster, crl, auto-tidy, expiry, setup-ca
role/<name>              the fields of a role
cel-role/<name>          the program of a CEL role
cert/<serial>            an issued certificate, in DER; the serial number has "-" between its bytes
revoked/<serial>         the revocations of the certificates with this serial number (``Revocation``)
revoked-by/<authority>/  the index of a CRL's entries, whose names are ``<serial>.<seconds since the epoch>``, and
                         ``.<reason>`` if there is one
crl/<authority>/         the CRLs as they were last built, and ``changed`` if something was revoked since
expiry/                  what is needed to report expiring certificates (``expiry.py``)
"""

import uuid
from collections.abc import Awaitable, Callable
from dataclasses import replace
from functools import lru_cache
from typing import Any

import orjson
from cryptography import x509

from ...common.records import record_class
from ...framework.engine import Context, Engine
from ...framework.memo import Memo
from ...framework.storage import ReadView, View
from ...framework.stored_record import from_stored
from .aia import Urls
from .authorities import DEFAULT, Authorities, Issuer
from .lenient_der import load_certificate
from .role_fields import RoleFields

AUTHORITIES, ROLES, CERTIFICATES = "authorities", "role/", "cert/"
REVOKED, REVOKED_BY, CRLS = "revoked/", "revoked-by/", "crl/"
URLS, CLUSTER, SETUP_CA = "config/urls", "config/cluster", "config/setup-ca"
DELETED_ISSUERS = "deleted-issuers"


_NO_AUTHORITIES, _NO_URLS = Authorities(), Urls()
_PUBLIC_URLS = Urls(
    issuing_certificates=("{{cluster_aia_path}}/issuer/{{issuer_id}}/der",),
    crl_distribution_points=("{{cluster_aia_path}}/issuer/{{issuer_id}}/crl/der",),
    templates=True,
)


@record_class(frozen=True, slots=True)
class Cluster:
    """The URLs of this mount for clients, from ``config/cluster``, but without a slash at the end; empty if not set.
    ``path`` is for ACME (``https://.../v1/pki``), ``aia_path`` for AIA, CRLs and OCSP."""

    path: str = ""
    aia_path: str = ""


class Store(Engine):
    """Base class that loads and saves the data of a mount."""

    def __init__(self, context: Context) -> None:
        super().__init__(context)
        self._authorities = Memo(lambda _, raw: Authorities.decode(raw), 1)
        self._urls = Memo(lambda _, raw: Urls.load(orjson.loads(raw)), 1)
        self._roles = Memo(lambda _, raw: from_stored(RoleFields, orjson.loads(raw)), 1000)

    async def transact[T](self, work: Callable[[View], Awaitable[T]]) -> T:
        """Run ``work`` in a transaction, for a request that does not have one."""
        system = self.context.system
        assert system is not None
        return await system.transact(work)

    async def authorities(self, storage: ReadView) -> Authorities:
        """Return all issuers and keys of the mount, or an empty collection if none are stored."""
        raw = await storage.get(AUTHORITIES)
        return _NO_AUTHORITIES if raw is None else self._authorities("", raw)

    def save_authorities(self, storage: View, authorities: Authorities) -> None:
        storage.put(AUTHORITIES, replace(authorities, changed=self.clock.time()).encode())

    async def setup_issuer(self, storage: ReadView) -> Issuer | None:
        """Return the CA of ``caveau setup``, unless there is none, or it has been revoked or deleted."""
        issuer_id = (await self.settings(storage, SETUP_CA)).get("issuer_id", "")
        issuer = (await self.authorities(storage)).issuers.get(issuer_id)
        return None if issuer is None or issuer.revoked else issuer

    async def listener_issuer(self, storage: ReadView) -> Issuer | None:
        """Return the issuer that signs the server's certificate, if a listener uses this mount."""
        return await self.setup_issuer(storage) or (await self.authorities(storage)).issuer(DEFAULT)

    def save_setup_issuer(self, storage: View, issuer_id: str) -> None:
        storage.put(SETUP_CA, orjson.dumps({"issuer_id": issuer_id}))

    async def settings(self, storage: ReadView, name: str) -> dict[str, Any]:
        """Return the settings stored at ``name`` (``config/...``); empty if there are none."""
        raw = await storage.get(name)
        return {} if raw is None else orjson.loads(raw)

    def public_url(self) -> str:
        """Return the mount's URL below the server's public address, or "" if there is none."""
        return self.context.system.public_url() if self.context.system else ""

    async def cluster(self, storage: ReadView) -> Cluster:
        """Return the mount's base URLs from ``config/cluster``, or else from the server's public address."""
        settings, default = await self.settings(storage, CLUSTER), self.public_url()
        urls = {name: (settings.get(name) or default).rstrip("/") for name in ("path", "aia_path")}
        return from_stored(Cluster, urls)

    async def role(self, storage: ReadView, name: str) -> RoleFields | None:
        """Return the stored role ``name``, or None if it does not exist."""
        raw = await storage.get(ROLES + name)
        return None if raw is None else self._roles(name, raw)

    async def mount_urls(self, storage: ReadView) -> Urls:
        """Return the URLs from ``config/urls``, or else those below the public address. Templates are not expanded."""
        if (raw := await storage.get(URLS)) is not None:
            return self._urls("", raw)
        return _PUBLIC_URLS if self.public_url() else _NO_URLS

    async def urls(self, storage: ReadView, issuer_id: str, issuer_urls: Urls | None = None) -> Urls:
        """Return the AIA and CRL URLs for an issuer's certificates: ``issuer_urls`` or the mount's, with templates
        expanded.
        """
        urls = await self.mount_urls(storage) if issuer_urls is None else issuer_urls
        return _expand_url_templates(urls, issuer_id, await self.cluster(storage)) if urls.templates else urls

    def store_certificate(self, storage: View, serial: str, der: bytes) -> None:
        """Store a newly issued certificate, in DER, under its serial number."""
        storage.put(CERTIFICATES + storage_name(serial), der, new=True)

    async def stored_der(self, storage: ReadView, serial: str) -> bytes | None:
        """Return the certificate with this serial number (``"1f:02:..."`` or ``"1f-02-..."``), revoked or not."""
        return await storage.get(CERTIFICATES + storage_name(serial))

    async def stored_certificate(self, storage: ReadView, serial: str) -> x509.Certificate | None:
        """Like ``stored_der``, but parse the certificate."""
        raw = await self.stored_der(storage, serial)
        return None if raw is None else load_certificate(raw)


@lru_cache(64)
def _expand_url_templates(urls: Urls, issuer_id: str, cluster: Cluster) -> Urls:
    """Return ``urls`` with the ``{{issuer_id}}``, ``{{cluster_path}}`` and ``{{cluster_aia_path}}`` placeholders filled
    in.
    """
    return urls.expand_templates(
        {"issuer_id": issuer_id, "cluster_path": cluster.path, "cluster_aia_path": cluster.aia_path}
    )


def storage_name(serial: str) -> str:
    """Normalize a serial number for storage keys (``1f-02-...``). It may lack separators, as in OpenSSL's output."""
    text = serial.strip().lower().replace(":", "-")
    return text if "-" in text else "-".join(text[start : start + 2] for start in range(0, len(text), 2))


def new_id() -> str:
    return str(uuid.uuid4())
