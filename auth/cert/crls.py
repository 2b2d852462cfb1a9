"""Certificate revocation lists (CRLs): ``crls/NAME``. They are uploaded, or fetched from a URL and kept up to date."""

import asyncio
from collections.abc import Sequence
from functools import partial

import orjson
from cryptography import x509
from cryptography.hazmat.primitives.serialization import Encoding

from ...common.errors import InvalidRequest
from ...common.records import record_class
from ...framework import Context, View
from ...framework.clients.http_client import HttpClient, TransportError
from ...framework.memo import Memo
from ...framework.problems import Job
from ...framework.storage import ReadView
from ..refresher import Refresher

_PEM_HEADER = b"-----BEGIN X509 CRL-----"
_MAX_CRL_BYTES = 10 << 20
_REFETCH_INTERVAL_SECONDS = 60.0  # Minimum time between attempts to fetch a CRL.
_REFRESH_WAIT_SECONDS = 5.0  # How long a login waits for an outdated CRL to be refreshed.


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


class Crls:
    """The CRLs of one mount, and the revocation check."""

    _crl_cache = Memo(_decode, 100)

    def __init__(self, context: Context, client: HttpClient) -> None:
        self._context, self._client = context, client
        self._refreshers: dict[tuple[str, str], Refresher] = {}  # By name and URL.
        self._fetched_crls: dict[tuple[str, str], Crl] = {}  # Fetched CRLs that supersede the stored ones.

    async def close(self) -> None:
        for refresher in self._refreshers.values():
            await refresher.close()

    async def _get(self, storage: ReadView, name: str) -> Crl | None:
        """Return the stored CRL ``name``, or None if it does not exist."""
        raw = await storage.get(f"crl/{name}")
        return None if raw is None else self._crl_cache(f"{self._context.uuid}/{name}", raw)

    async def is_revoked(self, storage: ReadView, path: Sequence[x509.Certificate]) -> bool:
        """Return whether a PKI mount of the namespace, or any CRL, revokes a certificate in the chain. Outdated CRLs
        are first refreshed from their URL.
        """
        system = self._context.system
        assert system is not None
        if await system.is_chain_revoked([certificate.public_bytes(Encoding.DER) for certificate in path]):
            return True
        serials, now = {str(certificate.serial_number) for certificate in path}, self._context.clock.time()
        for name in await storage.list("crl/"):
            crl = await self._get(storage, name)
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
                self._context.clock, _REFETCH_INTERVAL_SECONDS, _REFRESH_WAIT_SECONDS, self._job(name)
            )
        await self._refreshers[key].refresh(partial(self._fetch_and_store, *key), usable=True)
        return self._fetched_crls.get(key, old)

    def _job(self, name: str) -> Job:
        return self._context.job(f"crls/{name}", "login_data")

    async def _fetch_and_store(self, name: str, url: str) -> None:
        """Fetch an outdated CRL and store it in a separate transaction, since a failed login commits nothing."""
        crl = self._fetched_crls[name, url] = await self._fetch(url)

        async def store(storage: View) -> None:
            old = await self._get(storage, name)
            if old is not None and old.url == url and old != crl:
                storage.put(f"crl/{name}", crl.dump())

        assert self._context.system is not None
        await self._context.system.transact(store)

    async def write(self, storage: View, name: str, text: str, url: str) -> None:
        """Store the CRL in ``text``, or else the one at ``url``. Raises InvalidRequest."""
        raw = text.encode("latin-1", "replace")
        crl = await (asyncio.to_thread(_parse_crl, raw, url) if text else self._fetch(url))
        self._job(name).clear()
        storage.put(f"crl/{name}", crl.dump())

    async def delete(self, storage: View, name: str) -> None:
        await self.require(storage, name)
        self._job(name).clear()
        storage.delete(f"crl/{name}")

    async def require(self, storage: ReadView, name: str) -> Crl:
        """Return a CRL. Raises InvalidRequest rather than NotFound if it does not exist, as Vault clients expect."""
        crl = await self._get(storage, name)
        if crl is None:
            raise InvalidRequest(f"no such CRL {name}")
        return crl

    async def _fetch(self, url: str) -> Crl:
        """Download and parse a CRL. Raises InvalidRequest on failure."""
        try:
            response = await self._client.request("GET", url, max_body_bytes=_MAX_CRL_BYTES)
        except TransportError as error:
            raise InvalidRequest(f"the CRL cannot be fetched: {error}") from None
        if response.status != 200:
            raise InvalidRequest(f"the CRL cannot be fetched: status {response.status}")
        return await asyncio.to_thread(_parse_crl, response.body, url)  # Parsing a large CRL can take over a second.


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
