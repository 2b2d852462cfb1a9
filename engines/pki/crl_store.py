"""The stored CRLs of a mount. A CRL that is out of date is rebuilt when it is requested.

    crl/<authority>/state     JSON: the last CRL number; number, begin and end of each CRL; the settings and
                              the issuers that they were built for
    crl/<authority>/whole     the complete CRL, in DER
    crl/<authority>/delta     the delta CRL, in DER
    crl/<authority>/changed   the last change, if the complete CRL is older

Revoking many certificates therefore costs only one new CRL, and no timer is needed. Building a large CRL takes long. It
does not run in a transaction, because each revocation in the meantime would make the transaction start again.
"""

import asyncio
import logging
from collections.abc import Sequence
from functools import partial
from itertools import filterfalse
from typing import Any

import orjson
from cryptography import x509

from ...common.errors import CaveauError, CorruptEntry, InvalidRequest
from ...framework.concurrency.cooperative_yield import CooperativeYield
from ...framework.concurrency.offload import run_in_thread
from ...framework.engine import Context
from ...framework.messages import Request
from ...framework.storage import ReadView, View
from ...framework.toolkit.intact_reads import get_intact
from ...framework.toolkit.large_responses import load_for_response
from ...framework.wire import parse_duration
from . import crl_builder
from .authorities import CRL_SIGNING, Authorities, Issuer
from .crl_builder import CrlContents
from .issuance import IssuanceBase
from .revocation_store import foreign_entries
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
_CLOCK_TOLERANCE_SECONDS = 5
_RETRY_INTERVAL_SECONDS = 60  # Delay before a failed build is retried, while the stored CRL is valid.


class CannotSign(InvalidRequest):
    """None of the CA's issuers can sign its CRL."""


class CrlStore(IssuanceBase):
    """Base class that builds, stores and serves the CRLs of a mount."""

    def __init__(self, context: Context) -> None:
        super().__init__(context)
        self._build_locks: dict[str, asyncio.Lock] = {}  # By authority ID.
        self._last_failure: dict[str, float] = {}  # Time of the last failed build, by authority ID.

    async def crl_settings(self, storage: ReadView) -> dict[str, Any]:
        return {**DEFAULTS, **await self.settings(storage, SETTINGS)}

    async def crl_to_send(self, req: Request, issuer: Issuer, kind: str) -> bytes:
        """Return the result of ``crl``, once there is memory to send it to the client."""
        return await load_for_response(req, partial(self.crl, req.storage, issuer, kind))

    async def crl(self, storage: ReadView, issuer: Issuer, kind: str, *, force: bool = False) -> bytes:
        """Return an issuer's complete or delta CRL (``kind``) in DER, rebuilding it if it is stale or ``force`` is set.

        ``storage`` must not belong to a transaction.
        """
        if not force and (stored := await self._fresh_crl(storage, issuer, kind)) is not None:
            return stored
        async with self._build_locks.setdefault(issuer.authority, asyncio.Lock()):
            if not force and (stored := await self._fresh_crl(storage, issuer, kind)) is not None:
                return stored
            try:
                return (await self._build_crls(storage, issuer, kind))[kind]
            except CannotSign:  # No new CRL can be built, and clients may reject everything without one.
                if force or (stored := await storage.get(f"{CRLS}{issuer.authority}/{kind}")) is None:
                    raise
                return stored
            except CaveauError as error:  # For example, an external key is unreachable.
                self._last_failure[issuer.authority] = self.clock.monotonic()
                if force or (stored := await self._fresh_crl(storage, issuer, kind)) is None:
                    raise
                _log.warning(
                    "%s: the CRL of issuer %s cannot be renewed: %s", self.context.mount_point, issuer.id, error
                )
                return stored

    async def crl_build_time(self, storage: ReadView, issuer: Issuer, kind: str) -> float:
        """Return when the stored CRL was built, in seconds since the epoch; 0 if there is none."""
        raw = await storage.get(f"{CRLS}{issuer.authority}/state")
        return 0.0 if raw is None else orjson.loads(raw).get(kind, {"begins": 0.0})["begins"]

    async def _fresh_crl(self, storage: ReadView, issuer: Issuer, kind: str) -> bytes | None:
        """Return the stored CRL, or None if it must be rebuilt. After a failed rebuild, it is served until it
        expires.
        """
        settings, prefix = await self.crl_settings(storage), f"{CRLS}{issuer.authority}/"
        raw = await storage.get(prefix + "state")
        state = {} if raw is None else orjson.loads(raw)
        if kind not in state or state["settings"] != _invalidating_settings(settings):
            return None
        now, built = self.clock.time(), state[kind]
        # Rebuild early: clients download CRLs only periodically, and would keep using one after it has expired.
        grace = (built["ends"] - built["begins"]) / 2
        if settings["auto_rebuild"]:
            grace = parse_duration(settings["auto_rebuild_grace_period"])
        failed_at = self._last_failure.get(issuer.authority)
        has_failed = failed_at is not None and self.clock.monotonic() < failed_at + _RETRY_INTERVAL_SECONDS
        if has_failed:
            grace = 0
        # A CRL from an earlier release names no issuers, and is good enough only while it cannot be replaced.
        issuer_ids = _issuer_ids(await self.authorities(storage), issuer)
        if state[WHOLE].get("issuers", issuer_ids if has_failed else None) != issuer_ids:
            return None
        # Clients reject a CRL from a clock that was ahead.
        if not built["begins"] - _CLOCK_TOLERANCE_SECONDS <= now < built["ends"] - grace:
            return None
        if await storage.get(prefix + "changed") is not None:
            if not settings["auto_rebuild"]:
                return None
            # The complete CRL is only rebuilt shortly before it expires. Until then, delta CRLs list new revocations.
            interval = parse_duration(settings["delta_rebuild_interval"])
            if kind == DELTA and settings["enable_delta"] and now >= built["begins"] + interval:
                return None
        return await storage.get(prefix + kind)

    async def _build_crls(self, storage: ReadView, issuer: Issuer, kind: str) -> dict[str, bytes]:
        """Build and store the complete and the delta CRL, and return them by kind.

        With ``auto_rebuild``, a request for the delta CRL reuses the stored complete CRL, unless the settings or the
        CA's issuers have changed.
        """
        prefix = f"{CRLS}{issuer.authority}/"
        changed = await storage.get(prefix + "changed")
        authorities, settings = await self.authorities(storage), await self.crl_settings(storage)
        self.crl_signer(authorities, issuer)
        # fails unless this is the active node
        state = await self.transact(partial(_reserve_crl_numbers, authorities=authorities, issuer=issuer))
        await self.complete_index(storage, authorities, issuer)
        revoked = [] if settings["disable"] else await self._list_revocations(storage, issuer)
        if 0 <= settings["max_crl_entries"] < len(revoked):
            raise InvalidRequest(f"{len(revoked)} certificates are revoked, which is more than max_crl_entries allows")
        now = self.clock.time()
        next_update = now + parse_duration(settings["expiry"])
        urls = await self.urls(storage, issuer.id, issuer.urls)
        built: dict[str, bytes] = {}
        delta_only = (
            kind == DELTA and settings["auto_rebuild"] and state["settings"] == _invalidating_settings(settings)
        )
        delta_revocations: list[str] = []
        issuer_ids = _issuer_ids(authorities, issuer)
        if delta_only and state.get(WHOLE, {}).get("issuers") == issuer_ids:
            base_crl = await storage.get(prefix + WHOLE) or b""
            delta_revocations = await run_in_thread(crl_builder.revocations_missing_from, base_crl, revoked)
        else:
            entries = await _build_entries(revoked)
            contents = CrlContents(
                state["number"] - 1, now, next_update, entries, deltas=urls.delta_crl_distribution_points
            )
            built[WHOLE] = await self.sign_crl(authorities, issuer, contents)
            state[WHOLE] = {"number": state["number"] - 1, "begins": now, "ends": next_update, "issuers": issuer_ids}
        contents = CrlContents(
            state["number"], now, next_update, await _build_entries(delta_revocations), state[WHOLE]["number"]
        )
        built[DELTA] = await self.sign_crl(authorities, issuer, contents)
        state |= {
            DELTA: {"number": state["number"], "begins": now, "ends": next_update},
            "settings": _invalidating_settings(settings),
        }

        async def save(view: View) -> None:
            for name, der in built.items():
                view.put(prefix + name, der)
            view.put(prefix + "state", orjson.dumps(state))
            if WHOLE in built and changed is not None and await view.get(prefix + "changed") == changed:
                view.delete(prefix + "changed")

        await self.transact(save)
        return built

    async def sign_crl(self, authorities: Authorities, issuer: Issuer, contents: CrlContents) -> bytes:
        """Sign ``contents`` as a CRL of ``issuer`` and return it in DER. Raises CannotSign if no issuer of the CA
        may.
        """
        signer = self.crl_signer(authorities, issuer)
        key = await self.private_key(authorities.keys[signer.key_id])
        algorithm = named_algorithm(key, signer.revocation_signature_algorithm)
        return await run_signing_in_thread(key, crl_builder.sign, contents, signer, key, algorithm)

    def crl_signer(self, authorities: Authorities, issuer: Issuer) -> Issuer:
        """Return ``issuer`` or another issuer that may sign the same CRL; raises CannotSign."""
        for candidate in (issuer, *authorities.issuers_of_ca(issuer)):
            if candidate.authority == issuer.authority and can_sign_crls(authorities, candidate):
                return candidate
        raise CannotSign(  # "vault pki health-check" matches the start of this message.
            f"unable to find CRL for issuer {issuer.id}: it cannot sign any, because it has no key in "
            "this mount, its usage does not include crl-signing, or its certificate lacks the key usage "
            "cRLSign"
        )

    async def _list_revocations(self, storage: ReadView, issuer: Issuer) -> Sequence[str]:
        """Return the index names of a CA's revoked certificates, as input for ``crl_builder.build_entry``.

        Raises CorruptEntry for a name that is visibly damaged, because a CRL must not omit a revocation.
        """
        prefix = f"{REVOKED_BY}{issuer.authority}/"
        names = await storage.list(prefix)
        for name in filterfalse(crl_builder.INDEX_NAME.fullmatch, names):
            if await storage.get(prefix + name) is None:  # a damaged name can also look like a folder
                raise CorruptEntry(prefix + name)
        foreign = {key.removeprefix(prefix) for key in await foreign_entries(storage, issuer)}
        return list(filterfalse(foreign.__contains__, names))


async def _build_entries(revoked: Sequence[str]) -> list[x509.RevokedCertificate]:
    """Build the entries of a CRL, yielding to other requests in between. A thread would delay those requests more,
    because it would hold the GIL."""
    entries, yielder = [], CooperativeYield()
    for name in revoked:
        entries.append(crl_builder.build_entry(name))
        await yielder.maybe_yield()
    return entries


def can_sign_crls(authorities: Authorities, issuer: Issuer) -> bool:
    return CRL_SIGNING in issuer.usage and issuer.may_sign_crls and issuer.key_id in authorities.keys


def _invalidating_settings(settings: dict[str, Any]) -> list[Any]:
    """Return the settings that make CRLs out of date when they change."""
    return [settings[name] for name in ("disable", "expiry", "auto_rebuild", "enable_delta")]


def _issuer_ids(authorities: Authorities, issuer: Issuer) -> list[str]:
    """Return the IDs of a CA's issuers. If they change, the CA may have revocations that its CRLs have not seen."""
    return sorted(other.id for other in authorities.issuers_of_ca(issuer))


async def _reserve_crl_numbers(view: View, authorities: Authorities, issuer: Issuer) -> dict[str, Any]:
    """Reserve the next two CRL numbers of a CA, and return the state of the issuer's CRLs."""
    raw = await view.get(key := f"{CRLS}{issuer.authority}/state")
    state: dict[str, Any] = {"number": 0, "settings": []} if raw is None else orjson.loads(raw)
    # All CRLs of a CA share one sequence of numbers (RFC 5280, section 5.2.3).
    for other in authorities.issuers_of_ca(issuer):
        if other_state := await get_intact(view, f"{CRLS}{other.authority}/state"):
            state["number"] = max(state["number"], orjson.loads(other_state)["number"])
    state["number"] += 2
    view.put(key, orjson.dumps(state))
    return state
