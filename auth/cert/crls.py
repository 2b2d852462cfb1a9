"""Certificate revocation lists (CRLs): ``crls/NAME``. They are uploaded, or fetched from a URL and kept up to date."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from functools import partial
from typing import Annotated, Any

import orjson
from cryptography import x509
from cryptography.hazmat.primitives.serialization import Encoding

from ...common.errors import InvalidRequest
from ...common.records import record_class
from ...framework import Context, Field, Params, Request, View, delete, list_, read, update
from ...framework.clients.http_client import HttpClient, TransportError
from ...framework.listing import list_response
from ...framework.memo import Memo
from ...framework.params import PageParams
from ...framework.problems import Job
from ...framework.storage import ReadView
from ...framework.wire import LOWER_NAME
from ..refresher import Refresher
from .certs import Entries

_PEM_HEADER = b"-----BEGIN X509 CRL-----"
_MAX_CRL_BYTES = 10 << 20
_REFETCH_INTERVAL_SECONDS = 60.0  # Minimum time between attempts to fetch a CRL.
_REFRESH_WAIT_SECONDS = 5.0  # How long a login waits for an outdated CRL to be refreshed.


class CrlName(Params):
    name: Annotated[str, Field("Name of the revocation list; not case-sensitive.", LOWER_NAME)]


class CrlParams(CrlName):
    crl: Annotated[str, Field("The CRL, in PEM or DER format. PEM data can contain several CRLs.")] = ""
    url: Annotated[str, Field("URL from which to fetch the CRL.")] = ""


@record_class(frozen=True, slots=True)
class Crl:
    """A stored CRL. ``ends`` is the Unix time of its next update, or 0 if it names none and may change at any time."""

    serials: frozenset[str] = frozenset()
    url: str = ""
    ends: float = 0.0

    def dump(self) -> bytes:
        return orjson.dumps({"serials": sorted(self.serials), "url": self.url, "ends": self.ends})


def _decode(key: str, raw: bytes) -> Crl:
    """Decode a stored CRL from JSON. The cache key, ``key``, is not used."""
    stored = orjson.loads(raw)
    return Crl(frozenset(stored["serials"]), stored["url"], stored["ends"])


class Crls(Entries):
    """CRL endpoints and revocation checks."""

    _crl_cache = Memo(_decode, 100)

    def __init__(self, context: Context) -> None:
        super().__init__(context)
        self.client = HttpClient()
        self._refreshers: dict[tuple[str, str], Refresher] = {}  # By name and URL.
        self._fetched_crls: dict[tuple[str, str], Crl] = {}  # Fetched CRLs that supersede the stored ones.

    async def cleanup(self) -> None:
        """Stop refreshing CRLs and close the HTTP client."""
        for refresher in self._refreshers.values():
            await refresher.close()
        await self.client.close()

    async def get_crl(self, storage: ReadView, name: str) -> Crl | None:
        """Return the stored CRL ``name``, or None if it does not exist."""
        raw = await storage.get(f"crl/{name}")
        return None if raw is None else self._crl_cache(f"{self.context.uuid}/{name}", raw)

    async def is_revoked(self, req: Request, path: Sequence[x509.Certificate]) -> bool:
        """Return whether a PKI mount of the namespace, or any CRL, revokes a certificate in the chain. Outdated CRLs
        are first refreshed from their URL.
        """
        if await self.system.is_chain_revoked([certificate.public_bytes(Encoding.DER) for certificate in path]):
            return True
        serials, now = {str(certificate.serial_number) for certificate in path}, self.clock.time()
        for name in await req.storage.list("crl/"):
            crl = await self.get_crl(req.storage, name)
            if crl is None:
                continue
            if crl.url and crl.ends <= now:
                crl = await self._refresh_crl(name, crl)
            else:
                self._fetched_crls.pop((name, crl.url), None)  # The stored CRL is up to date again.
            if not serials.isdisjoint(crl.serials):
                return True
        return False

    async def _refresh_crl(self, name: str, old: Crl) -> Crl:
        """Refresh an outdated CRL and return the newest version available, which is ``old`` if fetching fails."""
        key = name, old.url
        if key not in self._refreshers:
            self._refreshers[key] = Refresher(
                self.clock, _REFETCH_INTERVAL_SECONDS, _REFRESH_WAIT_SECONDS, self._job(name)
            )
        await self._refreshers[key].refresh(partial(self._fetch_and_store, *key), usable=True)
        return self._fetched_crls.get(key, old)

    def _job(self, name: str) -> Job:
        return self.context.job(f"crls/{name}", "login_data")

    async def _fetch_and_store(self, name: str, url: str) -> None:
        """Fetch an outdated CRL and store it in a separate transaction, since a failed login commits nothing."""
        crl = self._fetched_crls[name, url] = await self._fetch(url)

        async def store(storage: View) -> None:
            old = await self.get_crl(storage, name)
            if old is not None and old.url == url and old != crl:
                self._store_crl(storage, name, crl)

        assert self.context.system is not None
        await self.context.system.transact(store)

    @list_("crls")
    async def list_crls(self, req: Request, p: PageParams) -> dict[str, Any]:
        """List the CRLs."""
        return await list_response(req, "crl/", p)

    @read("crls/{name}")
    async def read_crl(self, req: Request, p: CrlName) -> dict[str, Any]:
        """Read the serial numbers that a CRL revokes."""
        crl = await self._require_crl(req, p.name)
        data: dict[str, Any] = {"serials": {serial: {} for serial in sorted(crl.serials)}}
        return data | {"cdp": {"url": crl.url}} if crl.url else data

    @update("crls/{name}", external=True)
    async def write_crl(self, req: Request, p: CrlParams) -> None:
        """Create or replace a CRL. If both ``crl`` and ``url`` are set, updates are fetched from the URL."""
        if not (p.crl or p.url):
            raise InvalidRequest("one of 'crl' or 'url' must be provided")
        raw = p.crl.encode("latin-1", "replace")
        crl = await (asyncio.to_thread(_parse_crl, raw, p.url) if p.crl else self._fetch(p.url))
        self._job(p.name).clear()
        self._store_crl(req.storage, p.name, crl)

    @delete("crls/{name}", loses="details")
    async def delete_crl(self, req: Request, p: CrlName) -> None:
        """Delete a CRL. The certificates on it can log in again."""
        await self._require_crl(req, p.name)
        self._job(p.name).clear()
        req.storage.delete(f"crl/{p.name}")

    async def _require_crl(self, req: Request, name: str) -> Crl:
        """Return a CRL. Raises InvalidRequest rather than NotFound if it does not exist, as Vault clients expect."""
        crl = await self.get_crl(req.storage, name)
        if crl is None:
            raise InvalidRequest(f"no such CRL {name}")
        return crl

    async def _fetch(self, url: str) -> Crl:
        """Download and parse a CRL. Raises InvalidRequest on failure."""
        try:
            response = await self.client.request("GET", url, max_body_bytes=_MAX_CRL_BYTES)
        except TransportError as error:
            raise InvalidRequest(f"the CRL cannot be fetched: {error}") from None
        if response.status != 200:
            raise InvalidRequest(f"the CRL cannot be fetched: status {response.status}")
        return await asyncio.to_thread(_parse_crl, response.body, url)  # Parsing a large CRL can take over a second.

    def _store_crl(self, storage: View, name: str, crl: Crl) -> None:
        storage.put(f"crl/{name}", crl.dump())


def _parse_crl(raw: bytes, url: str) -> Crl:
    """Parse one DER CRL, or merge one or more PEM CRLs. Raises InvalidRequest if the input is malformed."""
    try:
        if _PEM_HEADER in raw:
            crls = [x509.load_pem_x509_crl(_PEM_HEADER + block) for block in raw.split(_PEM_HEADER)[1:]]
        else:
            crls = [x509.load_der_x509_crl(raw)]
    except ValueError:
        raise InvalidRequest("failed to parse CRL: it is neither PEM nor DER") from None
    serials = frozenset(str(revoked.serial_number) for crl in crls for revoked in crl)
    next_update = min(0.0 if crl.next_update_utc is None else crl.next_update_utc.timestamp() for crl in crls)
    return Crl(serials, url, next_update)
