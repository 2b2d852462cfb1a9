"""Certificate revocation lists (CRLs): ``crls/NAME``. They are uploaded, or fetched from a URL and kept up to date."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from functools import partial
from typing import Annotated, Any

import orjson
from cryptography import x509

from ...framework import Context, Field, Params, Request, View, delete, list_, read, update
from ...framework.errors import InvalidRequest
from ...framework.http_client import HttpClient, TransportError
from ...framework.listing import listed
from ...framework.memo import Memo
from ...framework.params import PageParams
from ...framework.records import dataclass
from ...framework.storage import ReadView
from ...framework.wire import LOWER_NAME
from ..refreshing import Refreshing
from .certs import Entries

_BEGIN = b"-----BEGIN X509 CRL-----"
_LONGEST = 10 << 20  # bytes
_AGAIN = 60.0  # minimum number of seconds between two attempts to fetch a list
_PATIENCE = 5.0  # how many seconds logins wait for a list that replaces an outdated one


class CrlName(Params):
    name: Annotated[str, Field("Name of the revocation list; not case-sensitive.", LOWER_NAME)]


class CrlParams(CrlName):
    crl: Annotated[str, Field("The list, in PEM or DER. PEM can contain several.")] = ""
    url: Annotated[str, Field("Where to fetch it.")] = ""


@dataclass(frozen=True, slots=True)
class Crl:
    """A list as stored. ``ends``: time of the next update, in seconds since the epoch; 0: there may always be one."""

    serials: frozenset[str] = frozenset()
    url: str = ""
    ends: float = 0.0

    def dump(self) -> bytes:
        return orjson.dumps({"serials": sorted(self.serials), "url": self.url, "ends": self.ends})


def _decode(key: str, raw: bytes) -> Crl:
    stored = orjson.loads(raw)
    return Crl(frozenset(stored["serials"]), stored["url"], stored["ends"])


class Crls(Entries):
    """The routes of revocation lists."""

    _lists = Memo(_decode, 100)

    def __init__(self, context: Context) -> None:
        super().__init__(context)
        self.client = HttpClient()
        self._refreshing: dict[tuple[str, str], Refreshing] = {}  # by name and URL
        self._newer: dict[tuple[str, str], Crl] = {}  # lists that replace stored ones

    async def cleanup(self) -> None:
        for each in self._refreshing.values():
            await each.close()
        await self.client.close()

    async def crl(self, storage: ReadView, name: str) -> Crl | None:
        raw = await storage.get(f"crl/{name}")
        return None if raw is None else self._lists(f"{self.context.uuid}/{name}", raw)

    async def revoked(self, req: Request, path: Sequence[x509.Certificate]) -> bool:
        """Return whether a list revokes one of the certificates in the chain. Outdated lists are first fetched again
        from their URL."""
        serials, now = {str(each.serial_number) for each in path}, self.clock.time()
        for name in await req.storage.list("crl/"):
            found = await self.crl(req.storage, name)
            if found is None:
                continue
            if found.url and found.ends <= now:
                found = await self._newest(name, found)
            else:
                self._newer.pop((name, found.url), None)  # it is stored now
            if not serials.isdisjoint(found.serials):
                return True
        return False

    async def _newest(self, name: str, old: Crl) -> Crl:
        """Return the list that replaces an outdated one. If it cannot be fetched, the old one is better than none."""
        key = name, old.url
        if key not in self._refreshing:
            self._refreshing[key] = Refreshing(self.clock, _AGAIN, _PATIENCE)
        await self._refreshing[key].refresh(partial(self._fetch_again, *key), usable=True)
        return self._newer.get(key, old)

    async def _fetch_again(self, name: str, url: str) -> None:
        """Fetch an outdated list. It is stored in a transaction of its own, because a refused login stores nothing."""
        found = self._newer[name, url] = await self._fetch(url)

        async def store(storage: View) -> None:
            old = await self.crl(storage, name)
            if old is not None and old.url == url and old != found:
                self._keep(storage, name, found)

        assert self.context.system is not None
        await self.context.system.transact(store)

    @list_("crls")
    async def list_crls(self, req: Request, p: PageParams) -> dict[str, Any]:
        """List the revocation lists."""
        return await listed(req, "crl/", p)

    @read("crls/{name}")
    async def read_crl(self, req: Request, p: CrlName) -> dict[str, Any]:
        """Show which certificates a list revokes."""
        found = await self._known(req, p.name)
        shown: dict[str, Any] = {"serials": {serial: {} for serial in sorted(found.serials)}}
        return shown | {"cdp": {"url": found.url}} if found.url else shown

    @update("crls/{name}", external=True)
    async def write_crl(self, req: Request, p: CrlParams) -> None:
        """Add a revocation list, or replace it. With both ``crl`` and ``url``, newer lists are fetched."""
        if not (p.crl or p.url):
            raise InvalidRequest("one of 'crl' or 'url' must be provided")
        raw = p.crl.encode("latin-1", "replace")
        found = await (asyncio.to_thread(_parsed, raw, p.url) if p.crl else self._fetch(p.url))
        self._keep(req.storage, p.name, found)

    @delete("crls/{name}", loses="details")
    async def delete_crl(self, req: Request, p: CrlName) -> None:
        """Delete a revocation list. The certificates on it can log in again."""
        await self._known(req, p.name)
        req.storage.delete(f"crl/{p.name}")

    async def _known(self, req: Request, name: str) -> Crl:
        """Return a list. If there is none, raises InvalidRequest and not NotFound, as Vault's clients expect."""
        found = await self.crl(req.storage, name)
        if found is None:
            raise InvalidRequest(f"no such CRL {name}")
        return found

    async def _fetch(self, url: str) -> Crl:
        """Fetch a list. Raises InvalidRequest."""
        try:
            response = await self.client.request("GET", url, max_body_bytes=_LONGEST)
        except TransportError as error:
            raise InvalidRequest(f"the CRL cannot be fetched: {error}") from None
        if response.status != 200:
            raise InvalidRequest(f"the CRL cannot be fetched: status {response.status}")
        return await asyncio.to_thread(_parsed, response.body, url)  # a long list takes more than a second

    def _keep(self, storage: View, name: str, crl: Crl) -> None:
        storage.put(f"crl/{name}", crl.dump())


def _parsed(raw: bytes, url: str) -> Crl:
    """Parse a list in DER, or one or more in PEM. Raises InvalidRequest."""
    try:
        if _BEGIN in raw:
            lists = [x509.load_pem_x509_crl(_BEGIN + each) for each in raw.split(_BEGIN)[1:]]
        else:
            lists = [x509.load_der_x509_crl(raw)]
    except ValueError:
        raise InvalidRequest("failed to parse CRL: it is neither PEM nor DER") from None
    serials = frozenset(str(each.serial_number) for found in lists for each in found)
    ends = min(0.0 if found.next_update_utc is None else found.next_update_utc.timestamp() for found in lists)
    return Crl(serials, url, ends)
