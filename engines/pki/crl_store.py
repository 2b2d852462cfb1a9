"""The stored CRLs of a mount. A CRL that is out of date is rebuilt when it is requested.

    crl/<authority>/state     JSON: the last CRL number; number, begin and end of each CRL; the settings used
    crl/<authority>/whole     the complete CRL, in DER
    crl/<authority>/delta     the delta CRL, in DER
    crl/<authority>/changed   the last change, if the complete CRL is older

Revoking many certificates therefore costs only one new CRL, and no timer is needed. Building a large CRL takes long. It
does not run in a transaction, because each revocation in the meantime would make the transaction start again.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Sequence
from functools import partial
from typing import Any

import orjson
from cryptography import x509

from ...framework.engine import Context
from ...framework.errors import CaveauError, InvalidRequest
from ...framework.offload import run_in_thread
from ...framework.slices import Slices
from ...framework.storage import ReadView, View
from ...framework.wire import parse_duration
from . import crl_builder
from .authorities import CRL_SIGNING, Authorities, Issuer
from .crl_builder import List
from .issuance import Issuing
from .signature_algorithms import named_algorithm, run_signing_in_thread
from .store import CRLS, REVOKED_BY

_log = logging.getLogger(__name__)

SETTINGS = "config/crl"
DEFAULTS: dict[str, Any] = {
    "allow_expired_cert_revocation": False, "auto_rebuild": False, "auto_rebuild_grace_period": "12h",
    "delta_rebuild_interval": "15m", "disable": False, "enable_delta": False, "expiry": "72h", "ocsp_disable": False,
    "ocsp_expiry": "12h", "max_crl_entries": -1,
}  # fmt: skip
WHOLE, DELTA = "whole", "delta"
_PAUSE = 60  # seconds until a CRL that could not be built is tried again, if the stored one has not ended
_LATE = 600
"""Delta CRLs also check revocations from so many seconds before the complete CRL, which may have missed them: they are
stored after their time, and listing all revocations takes a while."""


class CannotSign(InvalidRequest):
    """No issuer of the authority can sign its CRL."""


class Status(Issuing):
    def __init__(self, context: Context) -> None:
        super().__init__(context)
        self._building: dict[str, asyncio.Lock] = {}  # by authority
        self._failed: dict[str, float] = {}  # when the last CRL of an authority could not be built

    async def crl_settings(self, storage: ReadView) -> dict[str, Any]:
        return {**DEFAULTS, **await self.settings(storage, SETTINGS)}

    async def crl(self, storage: ReadView, issuer: Issuer, kind: str, *, anew: bool = False) -> bytes:
        """Return the complete or the delta CRL (``kind``) of an issuer, in DER. Build it first if it is out of date, or
        if ``anew`` is set. ``storage`` must not belong to a transaction."""
        if not anew and (found := await self._current(storage, issuer, kind)) is not None:
            return found
        async with self._building.setdefault(issuer.authority, asyncio.Lock()):
            if not anew and (found := await self._current(storage, issuer, kind)) is not None:
                return found
            try:
                return (await self._build(storage, issuer, kind))[kind]
            except CannotSign:  # there will be no other, and clients may refuse everybody without one
                if anew or (found := await storage.get(f"{CRLS}{issuer.authority}/{kind}")) is None:
                    raise
                return found
            except CaveauError as error:  # such as a key outside the server that does not answer
                self._failed[issuer.authority] = self.clock.time()
                if anew or (found := await self._current(storage, issuer, kind)) is None:
                    raise
                _log.warning(
                    "%s: the CRL of issuer %s cannot be renewed: %s", self.context.mount_point, issuer.id, error
                )
                return found

    async def crl_begins(self, storage: ReadView, issuer: Issuer, kind: str) -> float:
        """Return when the stored CRL was built, in seconds since the epoch; 0 if there is none."""
        raw = await storage.get(f"{CRLS}{issuer.authority}/state")
        return 0.0 if raw is None else orjson.loads(raw).get(kind, {"begins": 0.0})["begins"]

    async def _current(self, storage: ReadView, issuer: Issuer, kind: str) -> bytes | None:
        """Return the stored CRL, or None if it has to be rebuilt. If that has just failed, it is good until its end."""
        settings, place = await self.crl_settings(storage), f"{CRLS}{issuer.authority}/"
        raw = await storage.get(place + "state")
        state = {} if raw is None else orjson.loads(raw)
        if kind not in state or state["settings"] != _followed(settings):
            return None
        now, built = self.clock.time(), state[kind]
        # Clients download it from time to time, and would use one that ends soon for too long.
        grace = (built["ends"] - built["begins"]) / 2
        if settings["auto_rebuild"]:
            grace = parse_duration(settings["auto_rebuild_grace_period"])
        if now < self._failed.get(issuer.authority, -_PAUSE) + _PAUSE:
            grace = 0
        if now >= built["ends"] - grace:
            return None
        if await storage.get(place + "changed") is not None:
            if not settings["auto_rebuild"]:
                return None
            # The complete CRL is only rebuilt near its end; until then, delta CRLs list new revocations.
            interval = parse_duration(settings["delta_rebuild_interval"])
            if kind == DELTA and settings["enable_delta"] and now >= built["begins"] + interval:
                return None
        return await storage.get(place + kind)

    async def _build(self, storage: ReadView, issuer: Issuer, kind: str) -> dict[str, bytes]:
        """Build and store the delta CRL, and before it the complete CRL unless only the delta CRL is due."""
        place = f"{CRLS}{issuer.authority}/"
        changed = await storage.get(place + "changed")
        authorities, settings = await self.authorities(storage), await self.crl_settings(storage)
        self.crl_signer(authorities, issuer)
        state = await self.transact(partial(_numbered, place=place))  # fails unless this is the active node
        revoked = [] if settings["disable"] else await self._revoked(storage, issuer)
        if 0 <= settings["max_crl_entries"] < len(revoked):
            raise InvalidRequest(f"{len(revoked)} certificates are revoked, which is more than max_crl_entries allows")
        now = self.clock.time()
        ends = now + parse_duration(settings["expiry"])
        urls = await self.urls(storage, issuer.id, issuer.urls)
        built: dict[str, bytes] = {}
        delta_alone = kind == DELTA and settings["auto_rebuild"] and state["settings"] == _followed(settings)
        new: list[str] = []
        if delta_alone and WHOLE in state:
            whole = await storage.get(place + WHOLE) or b""
            new = await run_in_thread(crl_builder.since, whole, int(state[WHOLE]["begins"]) - _LATE, revoked)
        else:
            entries = await _entries(revoked)
            found = List(state["number"] - 1, now, ends, entries, deltas=urls.delta_crl_distribution_points)
            built[WHOLE] = await self.sign_list(authorities, issuer, found)
            state[WHOLE] = {"number": state["number"] - 1, "begins": now, "ends": ends}
        found = List(state["number"], now, ends, await _entries(new), state[WHOLE]["number"])
        built[DELTA] = await self.sign_list(authorities, issuer, found)
        state |= {DELTA: {"number": state["number"], "begins": now, "ends": ends}, "settings": _followed(settings)}

        async def keep(view: View) -> None:
            for name, der in built.items():
                view.put(place + name, der)
            view.put(place + "state", orjson.dumps(state))
            if WHOLE in built and changed is not None and await view.get(place + "changed") == changed:
                view.delete(place + "changed")

        await self.transact(keep)
        return built

    async def sign_list(self, authorities: Authorities, issuer: Issuer, found: List) -> bytes:
        """Sign ``found`` as a CRL of ``issuer``, and return it in DER; raises InvalidRequest."""
        signer = self.crl_signer(authorities, issuer)
        key = await self.private_key(authorities.keys[signer.key_id])
        how = named_algorithm(key, signer.revocation_signature_algorithm)
        return await run_signing_in_thread(key, crl_builder.sign, found, signer, key, how)

    def crl_signer(self, authorities: Authorities, issuer: Issuer) -> Issuer:
        """Return ``issuer`` or another issuer of the same authority that may sign CRLs; raises CannotSign."""
        same = (each for each in authorities.issuers.values() if each.authority == issuer.authority)
        for each in (issuer, *same):
            if signs_crls(authorities, each):
                return each
        raise CannotSign(  # "vault pki health-check" looks for the beginning
            f"unable to find CRL for issuer {issuer.id}: it cannot sign any, because it has no key in this mount, or"
            " not the usage crl-signing, or its certificate lacks the key usage cRLSign"
        )

    async def _revoked(self, storage: ReadView, issuer: Issuer) -> Sequence[str]:
        """Return the names of the revoked certificates of an authority, for ``crl_builder.entry``."""
        return await storage.list(f"{REVOKED_BY}{issuer.authority}/")


async def _entries(revoked: Sequence[str]) -> list[x509.RevokedCertificate]:
    """Build the entries of a CRL, yielding to other requests in between. A thread would delay those requests more,
    because it would hold the GIL."""
    entries, slices = [], Slices()
    for name in revoked:
        entries.append(crl_builder.entry(name))
        await slices.next()
    return entries


def signs_crls(authorities: Authorities, issuer: Issuer) -> bool:
    return CRL_SIGNING in issuer.usage and issuer.may_sign_crls and issuer.key_id in authorities.keys


def _followed(settings: dict[str, Any]) -> list[Any]:
    """Return the settings that make CRLs out of date when they change."""
    return [settings[name] for name in ("disable", "expiry", "auto_rebuild", "enable_delta")]


async def _numbered(view: View, place: str) -> dict[str, Any]:
    """Reserve the next two CRL numbers of an authority, and return the state of its CRLs."""
    raw = await view.get(place + "state")
    state: dict[str, Any] = {"number": 0, "settings": []} if raw is None else orjson.loads(raw)
    state["number"] += 2
    view.put(place + "state", orjson.dumps(state))
    return state
