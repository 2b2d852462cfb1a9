"""``config/expiry``: reports the certificates that are about to expire and have no successor.

    expiry/names/<digest>/<not before>.<not after>.<serial>    the certificates for a name, oldest first
    expiry/dismissed/<serial>                                  a dismissed certificate, a machine's, or a listener's

The name of a certificate's problem is ``cert/<serial>``. See ``framework/toolkit/expiry.py`` for the other keys.
"""

import hashlib
from collections.abc import AsyncIterator
from ipaddress import ip_address
from typing import Annotated, Any, Final, NamedTuple, override

from cryptography import x509
from cryptography.x509.oid import NameOID

from ...common.records import record_class
from ...framework.messages import Request
from ...framework.params import Field, NoParams, Params
from ...framework.problems import AdvanceNotice
from ...framework.routes import read, update
from ...framework.settings import Settings
from ...framework.storage import ReadView, View
from ...framework.toolkit.expiry import EXPIRY_PREFIX, ExpiringObjects, describe_expiry, mark_due
from ...framework.toolkit.intact_reads import get_intact, is_stored
from .lenient_der import PARSE_ERRORS
from .pem import is_authority
from .revocation_store import RevocationStore, parse_certificate
from .store import CERTIFICATES, storage_name

_SETTINGS: Final = "config/expiry"
_NAMES, _DISMISSED = EXPIRY_PREFIX + "names/", EXPIRY_PREFIX + "dismissed/"
_OF_LISTENER: Final = b"listener"  # a value below _DISMISSED

_DAY_SECONDS: Final = 86400
_MIN_LIFETIME_SECONDS: Final = 7 * _DAY_SECONDS  # shorter certificates are meant to be abandoned
_NOTICE_FRACTION: Final = 1 / 6  # of the lifetime; automatic renewals usually start when a third is left
_MAX_NOTICE_SECONDS: Final = 14 * _DAY_SECONDS
_OVERDUE_SECONDS: Final = 30 * _DAY_SECONDS  # how long an expired certificate stays a problem
_LOOPBACK_NAMES: Final = frozenset({"localhost", "127.0.0.1", "::1"})
_NAME_TYPES: Final = x509.DNSName, x509.IPAddress, x509.RFC822Name, x509.UniformResourceIdentifier
_MAX_NAMES_IN_CAUSE: Final = 5
_PAGE_SIZE: Final = 100


@record_class(frozen=True, slots=True)
class ExpiryConfig(Settings):
    enabled: Annotated[bool, Field(
        "List a problem for each certificate that is about to expire and has not been renewed.",
    )] = False  # fmt: skip
    generation: int = 0  # how often it has been enabled


class ExpiryParams(Params, fields_of=ExpiryConfig): ...


class _Leaf(NamedTuple):
    """A certificate that is not a CA's. ``serial`` has the form of ``storage_name``, and the times are Unix times."""

    certificate: x509.Certificate
    serial: str
    names: list[str]
    not_before: int
    not_after: int

    @classmethod
    def parse(cls, serial: str, der: bytes | None) -> _Leaf | None:
        """Return None for a missing or malformed certificate, and for that of a CA, which has its own problems."""
        try:
            if (certificate := parse_certificate(der)) is None or is_authority(certificate):
                return None
            not_before, not_after = certificate.not_valid_before_utc, certificate.not_valid_after_utc
            names = _names(certificate)
            return cls(certificate, serial, names, int(not_before.timestamp()), int(not_after.timestamp()))
        except PARSE_ERRORS:
            return None

    @property
    def notice_time(self) -> float | None:
        """When it becomes a problem unless it has a successor, or None if it never does."""
        lifetime = self.not_after - self.not_before
        if lifetime < _MIN_LIFETIME_SECONDS:
            return None
        return self.not_after - min(lifetime * _NOTICE_FRACTION, _MAX_NOTICE_SECONDS)

    @property
    def index_folders(self) -> list[str]:
        return [_index_folder(name) for name in self.names]

    @property
    def own_names(self) -> list[str]:
        """The names that only a renewal shares with it. All services of a host have the same IP address."""
        return [name for name in self.names if not _is_address(name)] or self.names

    @property
    def index_entry(self) -> str:
        return f"{max(self.not_before, 0):012}.{max(self.not_after, 0):012}.{self.serial}"


def _index_folder(name: str) -> str:
    return f"{_NAMES}{hashlib.sha256(name.encode()).hexdigest()[:32]}/"


def _is_address(name: str) -> bool:
    try:
        ip_address(name)
    except ValueError:
        return False
    return True


def _names(certificate: x509.Certificate) -> list[str]:
    """Return the names that identify a certificate's holder. Unrelated certificates often share ``localhost``."""
    values: list[object] = [each.value for each in certificate.subject.get_attributes_for_oid(NameOID.COMMON_NAME)]
    for extension in certificate.extensions:
        if isinstance(extension.value, x509.SubjectAlternativeName):
            values += [name.value for name in extension.value if isinstance(name, _NAME_TYPES)]
    names = [*dict.fromkeys(str(value).lower() for value in values)]
    return [name for name in names if name not in _LOOPBACK_NAMES] or names or [certificate.subject.rfc4514_string()]


class ExpiryRoutes(RevocationStore, ExpiringObjects):
    expiry_problem_kind = "issued_certificate_expiry"

    @read("config/expiry", not_in_vault=True)
    async def read_expiry_config(self, req: Request, p: NoParams) -> dict[str, Any]:
        """Show whether certificates that are about to expire are listed as problems of the server."""
        return (await _load_config(req.storage)).wire()

    @update("config/expiry", not_in_vault=True)
    async def write_expiry_config(self, req: Request, p: ExpiryParams) -> None:
        """Set whether certificates that are about to expire are listed as problems of the server."""
        old = await _load_config(req.storage)
        enabled = old.changed(p).enabled
        req.storage.put(_SETTINGS, ExpiryConfig(enabled, old.generation + (enabled and not old.enabled)).dump())

    async def watch_by_default(self, storage: View) -> None:
        """Enable ``config/expiry``, unless somebody has already set it."""
        if not await is_stored(storage, _SETTINGS):
            storage.put(_SETTINGS, ExpiryConfig(True, 1).dump())

    async def store_issued(self, storage: View, serial: str, der: bytes) -> None:
        """Store a certificate that was issued to a client, and watch its expiry."""
        self.store_certificate(storage, serial, der)
        if await self.expiry_generation(storage):
            self._watch(storage, _Leaf.parse(storage_name(serial), der))

    async def delete_certificate(self, storage: View, serial: str) -> None:
        """Delete a stored certificate with its index entries. ``serial`` has the form of ``storage_name``."""
        has_been_watched = (await _load_config(storage)).generation
        if has_been_watched and (leaf := await _load_leaf(storage, CERTIFICATES + serial)):
            for folder in leaf.index_folders:
                storage.delete(folder + leaf.index_entry)
        storage.delete(_DISMISSED + serial)
        storage.delete(CERTIFICATES + serial)

    @override
    async def due(self, storage: View, id: str) -> None:
        if not id.startswith(CERTIFICATES):
            await super().due(storage, id)
        elif await self.expiry_generation(storage):
            mark_due(storage, id)

    @override
    async def expiry_generation(self, storage: ReadView) -> int:
        config = await _load_config(storage)
        return config.generation if config.enabled else 0

    @override
    async def names_to_scan(self, storage: ReadView) -> AsyncIterator[str]:
        after = ""
        while serials := await storage.list(CERTIFICATES, after, _PAGE_SIZE):
            for after in serials:
                yield CERTIFICATES + after

    @override
    async def watch_stored(self, storage: View, name: str) -> None:
        self._watch(storage, await _load_leaf(storage, name))

    @override
    async def on_unmarked(self, storage: View, name: str) -> None:
        leaf = await _load_leaf(storage, name)
        if leaf is None or leaf.notice_time is None:
            return
        if leaf.notice_time > self.clock.time():
            self.system.schedule(storage, leaf.notice_time, name)
        elif (successor := await self._find_successor(storage, leaf)) and successor.not_after < leaf.not_after:
            self.system.schedule(storage, successor.not_after, name)  # which shows whether that was only a test

    @override
    async def expiry_cause(self, storage: ReadView, name: str) -> AdvanceNotice | None:
        leaf, now = await _load_leaf(storage, name), self.clock.time()
        if leaf is None or leaf.notice_time is None or now < leaf.notice_time or self._is_long_expired(leaf):
            return None
        if not await self.expiry_generation(storage) or await storage.get(_DISMISSED + leaf.serial):
            return None
        if await self._find_successor(storage, leaf) or await self._is_withdrawn(storage, leaf):
            return None
        names = ", ".join(leaf.names[:_MAX_NAMES_IN_CAUSE]) + " and others" * (len(leaf.names) > _MAX_NAMES_IN_CAUSE)
        return describe_expiry(f"the newest certificate for {names or 'an empty subject'}", leaf.not_after, now)

    @override
    async def dismiss_expiry(self, storage: View, name: str) -> None:
        storage.put(_DISMISSED + name.removeprefix(CERTIFICATES), b"-")

    def mark_as_listeners(self, storage: View, serial: str) -> None:
        """Record that a certificate belongs to a listener of the server, which reports its own problems."""
        storage.put(_DISMISSED + storage_name(serial), _OF_LISTENER)

    def _watch(self, storage: View, leaf: _Leaf | None) -> None:
        now = self.clock.time()
        if leaf is None or self._is_long_expired(leaf):
            return
        for folder in leaf.index_folders:  # A short-lived certificate is never a problem, but can be a successor.
            storage.put(folder + leaf.index_entry, b"-")
        if leaf.notice_time is None:
            return
        if leaf.notice_time <= now:
            mark_due(storage, CERTIFICATES + leaf.serial)
        else:
            self.system.schedule(storage, leaf.notice_time, CERTIFICATES + leaf.serial)

    def _is_long_expired(self, leaf: _Leaf) -> bool:
        return leaf.not_after + _OVERDUE_SECONDS < self.clock.earliest()

    async def _find_successor(self, storage: ReadView, leaf: _Leaf) -> _Leaf | None:
        """Return a newer certificate that has one of this certificate's names, and can take its place.

        The newer one may expire first, as when automatic renewals replace a certificate that was issued for years. But
        once it has expired before this one, it was probably a test, and this one is still in use.
        """
        min_not_after = min(self.clock.time(), leaf.not_after - 1)
        for folder in map(_index_folder, leaf.own_names):
            after = leaf.index_entry
            while entries := await storage.list(folder, after, _PAGE_SIZE):
                for after in entries:
                    _, not_after, serial = after.split(".")
                    if int(not_after) <= min_not_after:
                        continue
                    newer = await _load_leaf(storage, CERTIFICATES + serial)
                    if newer and await self._can_replace(storage, newer, leaf):
                        return newer
        return None

    async def _can_replace(self, storage: ReadView, newer: _Leaf, leaf: _Leaf) -> bool:
        # A listener's renewals say nothing about the other services that share the server's host name. They replace
        # only its own certificates, which earlier releases have not marked.
        if await storage.get(_DISMISSED + newer.serial) == _OF_LISTENER and set(newer.names) != set(leaf.names):
            return False
        return not await self.revocation_of(storage, newer.certificate)

    async def _is_withdrawn(self, storage: ReadView, leaf: _Leaf) -> bool:
        """Return whether the certificate or its CA has been revoked."""
        if await self.revocation_of(storage, leaf.certificate):
            return True
        issuers = (await self.authorities(storage)).issuers_of_certificate(leaf.certificate)
        return bool(issuers) and all(issuer.revoked for issuer in issuers)


async def _load_config(storage: ReadView) -> ExpiryConfig:
    raw = await get_intact(storage, _SETTINGS)  # Damage is a problem of its own, and must not prevent issuance.
    return ExpiryConfig() if raw is None else ExpiryConfig.load(raw)


async def _load_leaf(storage: ReadView, name: str) -> _Leaf | None:
    return _Leaf.parse(name.removeprefix(CERTIFICATES), await get_intact(storage, name))
