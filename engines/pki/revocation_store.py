"""Records revocations, and decides which of them apply to a CA.

A CA is a name and a public key (``Issuer.ca``). A revocation belongs to the CA that signed the revoked certificate,
whichever of its issuers the mount had at the time. Records therefore never change when issuers come and go, and OCSP
and CRLs both get their contents from ``revocation_by``.

A CRL is too large to read each record, so it is built from the names in an index. Clients choose a CRL by the CA's key
identifier, so the index has a folder for each name and key identifier (``Issuer.authority``), and ``complete_index``
adds whatever a folder lacks.

An imported CA certificate can copy the name and key identifier of another CA, and so share its folder. The revocation
of a CA certificate is therefore also listed in ``_CA_CERTIFICATES``, and counts only if its signature matches.
"""

import base64
import math
from collections.abc import AsyncIterator, Iterable, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial
from typing import override

from cryptography import x509
from cryptography.hazmat.primitives.serialization import Encoding

from ...common.errors import CaveauError
from ...framework.concurrency.cooperative_yield import CooperativeYield
from ...framework.engine import Context
from ...framework.memo import Memo
from ...framework.storage import ReadView, View
from ...framework.toolkit.intact_reads import IntactView, get_intact
from .authorities import Authorities, Issuer, authority_id, claimed_authority, format_serial
from .lenient_der import PARSE_ERRORS, load_certificate
from .pem import is_authority
from .revocation_records import COPY, Revocation, serial_of
from .store import AUTHORITIES, CERTIFICATES, CRLS, DELETED_ISSUERS, REVOKED, REVOKED_BY, Store, storage_name

_BATCH_SIZE = 200  # Index entries that are copied in one transaction.
_CA_CERTIFICATES = "0" * 32  # A folder of the index that belongs to no CA.


class RevocationStore(Store):
    """Base class that stores and looks up revocations. Serial numbers have the form of ``storage_name``."""

    def __init__(self, context: Context) -> None:
        super().__init__(context)
        self._deleted_issuers = Memo(lambda _, raw: Authorities.decode(raw), 1)
        self._unrelated_folders = Memo[dict[str, set[str]]](lambda _, raw: {}, 1)  # by the ID of an issuer

    @override
    async def setup(self, storage: View) -> None:
        if self.context.active:
            # The mount stays in service if its issuers are damaged, so that they can be replaced.
            with suppress(CaveauError):
                await self.catch_up(storage)

    async def catch_up(self, storage: View) -> None:
        """Complete the revocations that Vault or an earlier release has written."""
        authorities = await self.authorities(IntactView(storage))
        for issuer in authorities.issuers.values():
            # They do not record the revocation of an issuer whose parent is not in the mount.
            needs_record = issuer.revoked and not issuer.self_signed and issuer.expires_at > self.clock.time()
            if needs_record and await self.revocation_of(storage, issuer.certificate) is None:
                await self._record(storage, authorities, issuer.certificate, issuer.revoked, 0)
            # In a store of an earlier release, only one of a CA's CRLs is marked as changed.
            if any(other.authority != issuer.authority for other in authorities.issuers_of_ca(issuer)):
                mark_changed(storage, issuer.authority, "upgrade")

    async def revoke_certificate(
        self, storage: View, certificate: x509.Certificate, reason: int = 0, *, is_expiry: bool = False
    ) -> float:
        """Revoke a certificate, and return the time of its first revocation in seconds since the epoch.

        ``reason`` is a code from ``crl_builder.REASONS``. If it is the certificate of one of the mount's issuers, that
        issuer can no longer issue certificates. For ``is_expiry``, see ``Revocation``.
        """
        authorities = before = await self.authorities(storage)
        for issuer in before.issuers.values():
            if not issuer.revoked and is_same(before, issuer.certificate, certificate):
                authorities = authorities.with_issuer(issuer.as_revoked(self.clock.time()))
        if authorities is not before:
            self.save_authorities(storage, authorities)
        return await self._record(storage, authorities, certificate, self.clock.time(), reason, is_expiry)

    async def has_revoked_certificate(self, storage: ReadView, der: bytes) -> bool:
        """Return whether a certificate was revoked on request, so that it must not be used to log in."""
        if (certificate := parse_certificate(der)) is None:
            return False
        if certificate.issuer == certificate.subject:  # A revoked root is in no CRL, so it has no record.
            # Damage in an unrelated mount must not prevent every login.
            authorities = await self._known_authorities(IntactView(storage))
            for issuer in authorities.issuers.values():
                if issuer.revoked and is_same(authorities, issuer.certificate, certificate):
                    return True
        revocation = await self.revocation_of(storage, certificate)
        return revocation is not None and not revocation.is_expiry

    async def issuer_certificates(self, storage: ReadView, der: bytes) -> list[tuple[bytes, float]]:
        """Return the DER and expiry time of each certificate of the CA that has signed ``der``. A root has none."""
        certificate = parse_certificate(der)
        if certificate is None or certificate.issuer == certificate.subject:
            return []
        present = (await self.authorities(IntactView(storage))).issuers
        issuers = (await self._known_authorities(IntactView(storage))).issuers_of_certificate(certificate)
        # A deleted issuer counts as expired: its revocation still applies, but it vouches for nothing.
        return [
            (
                issuer.certificate.public_bytes(Encoding.DER),
                issuer.certificate.not_valid_after_utc.timestamp() if issuer.id in present else 0.0,
            )
            for issuer in issuers
        ]

    async def is_chain_revoked(self, issuer: Issuer) -> bool:
        """Return whether an issuer or a CA above it is revoked, possibly by another mount."""
        return bool(issuer.revoked) or await self.system.is_chain_revoked([issuer.der])

    async def _known_authorities(self, storage: ReadView) -> Authorities:
        """Return the mount's issuers, and those from ``remember_deleted``."""
        authorities = await self.authorities(storage)
        if (raw := await storage.get(DELETED_ISSUERS)) is None:
            return authorities
        return Authorities({**self._deleted_issuers("", raw).issuers, **authorities.issuers})

    async def remember_deleted(self, storage: View, deleted: Iterable[Issuer]) -> None:
        """Keep the issuers that are being deleted if a login must know them: the revoked ones, and those that lead to
        a parent, which another mount may revoke."""
        if needed := [issuer for issuer in deleted if issuer.revoked or not issuer.self_signed]:
            raw = await get_intact(storage, DELETED_ISSUERS)
            issuers = [*(Authorities.decode(raw).issuers.values() if raw else ()), *needed]
            unique = {(issuer.der, bool(issuer.revoked)): issuer for issuer in issuers}
            storage.put(DELETED_ISSUERS, _without_keys(unique.values()).encode())

    async def login_entries(self, storage: ReadView) -> AsyncIterator[tuple[dict[str, bytes], float]]:
        """Yield the entries that ``has_revoked_certificate`` and ``issuer_certificates`` need, with no private key.

        Each group comes with the time at which its certificates have expired.
        """
        now, yielder, has_revocations = self.clock.earliest(), CooperativeYield(), False
        issuers = (await self._known_authorities(storage)).issuers.values()
        last_expiry = max((issuer.expires_at for issuer in issuers), default=math.inf)
        for serial in await storage.list(REVOKED):
            await yielder.maybe_yield()
            revocations = await read_revocations(storage, serial)
            ders = [
                base64.b64decode(each.certificate) or await storage.get(CERTIFICATES + serial) for each in revocations
            ]
            certificates = map(parse_certificate, ders)
            expiries = [each.not_valid_after_utc.timestamp() if each else last_expiry for each in certificates]
            if (expiry := max(expiries, default=0.0)) > now:
                keys = [REVOKED + serial, CERTIFICATES + serial]
                keys += [revocation.index_key(serial, _CA_CERTIFICATES) for revocation in revocations]
                yield {key: value for key in keys if (value := await storage.get(key)) is not None}, expiry
                has_revocations = True
        # An intermediate CA leads to its parent, which another mount may revoke.
        if issuers and (has_revocations or any(issuer.revoked or not issuer.self_signed for issuer in issuers)):
            present = _without_keys((await self.authorities(storage)).issuers.values())
            yield {AUTHORITIES: present.encode(), DELETED_ISSUERS: _without_keys(issuers).encode()}, last_expiry

    async def revocation_by(
        self, storage: ReadView, authorities: Authorities, issuer: Issuer, serial: str
    ) -> Revocation | None:
        """Return the revocation of the certificate with this serial number from the CA of ``issuer``, or None."""
        for revocation in await read_revocations(storage, serial):
            if await _is_foreign(storage, issuer, serial, revocation):
                continue
            filed_under = authorities.issuers_of_authority(revocation.authority)
            if any(other.ca == issuer.ca for other in filed_under):
                return revocation
            certificate = await _revoked_certificate(storage, authorities, serial, revocation)
            # If neither a certificate nor an issuer shows whose revocation this is, it counts for every CA.
            if issuer.has_issued(certificate) if certificate else not filed_under:
                return revocation
        return None

    async def revocation_of(self, storage: ReadView, certificate: x509.Certificate) -> Revocation | None:
        """Return the revocation of a certificate, or None. Its CA need not have an issuer in the mount."""
        serial = _serial(certificate)
        if not (revocations := await read_revocations(storage, serial)):
            return None
        authorities = await self.authorities(storage)
        if issuers := authorities.issuers_of_certificate(certificate):
            return await self.revocation_by(storage, authorities, issuers[0], serial)
        for revocation in revocations:
            if revocation.authority == claimed_authority(certificate) or is_same(
                authorities, await _revoked_certificate(storage, authorities, serial, revocation), certificate
            ):
                return revocation
        return None

    async def complete_index(self, storage: ReadView, authorities: Authorities, issuer: Issuer) -> None:
        """Copy the revocations of the issuer's CA from other folders of the index to that of ``issuer``.

        ``storage`` must not belong to a transaction.
        """
        folders = {folder.removesuffix("/") for folder in await storage.list(REVOKED_BY)}
        folders -= {issuer.authority, _CA_CERTIFICATES}
        # While the issuers stay the same, ``_record`` files each new revocation under all issuers of its CA.
        unrelated = self._unrelated_folders("", await storage.get(AUTHORITIES) or b"").setdefault(issuer.id, set())
        related = [
            folder for folder in sorted(folders - unrelated) if await _may_list(storage, authorities, issuer, folder)
        ]
        unrelated |= folders.difference(related)
        if not related:
            return
        listed = set(await storage.list(f"{REVOKED_BY}{issuer.authority}/"))

        async def copy(names: Sequence[str], view: View) -> None:
            yielder = CooperativeYield()
            for serial in map(serial_of, names):
                await yielder.maybe_yield()
                revocation = await self.revocation_by(view, authorities, issuer, serial)
                key = revocation.index_key(serial, issuer.authority) if revocation else ""
                if key and await view.get(key) is None:
                    view.put(key, COPY)

        for folder in related:
            names = [name for name in await storage.list(f"{REVOKED_BY}{folder}/") if name not in listed]
            for start in range(0, len(names), _BATCH_SIZE):
                await self.transact(partial(copy, names[start : start + _BATCH_SIZE]))

    async def _record(
        self, storage: View, authorities: Authorities, certificate: x509.Certificate, time: float, reason: int,
        is_expiry: bool = False,
    ) -> float:  # fmt: skip
        """Store a revocation unless it exists, list it in each CRL of its CA, and return its time."""
        serial, der = _serial(certificate), certificate.public_bytes(Encoding.DER)
        revocations, folders = await read_revocations(storage, serial), index_folders(authorities, certificate)
        if (stored_der := await storage.get(CERTIFICATES + serial)) is None:
            self.store_certificate(storage, serial, der)

        def is_this_certificate(other_der: bytes) -> bool:
            return is_same(authorities, parse_certificate(other_der), certificate)

        is_stored = stored_der is None or stored_der == der or is_this_certificate(stored_der)

        def is_recorded(other: Revocation) -> bool:
            if other.certificate:
                return is_this_certificate(base64.b64decode(other.certificate))
            return is_stored and other.authority in (claimed_authority(certificate), *folders)

        if (revocation := next(filter(is_recorded, revocations), None)) is None:
            # A CRL has one entry for a serial number, even if its CA has used that number twice.
            if previous := await self.revocation_of(storage, certificate):
                time, reason = previous.time, previous.reason
            # An existing revocation without a certificate of its own may not be for the stored certificate.
            own_certificate = certificate_for_record(certificate, folders[0], is_stored=is_stored and not revocations)
            revocation = Revocation(time, folders[0], reason, own_certificate, is_expiry)
            revocations.append(revocation)
            storage.put(REVOKED + serial, Revocation.encode_record(revocations))
            storage.put(revocation.index_key(serial), revocation.index_value)
            mark_changed(storage, revocation.authority, serial)
            if is_authority(certificate):
                storage.put(revocation.index_key(serial, _CA_CERTIFICATES), COPY)
        elif revocation.is_expiry and not is_expiry:
            revocations[revocations.index(revocation)] = replace(revocation, is_expiry=False)
            storage.put(REVOKED + serial, Revocation.encode_record(revocations))
        for folder in folders:
            if await storage.get(key := revocation.index_key(serial, folder)) is None:
                storage.put(key, revocation.index_value if folder == revocation.authority else COPY)
                mark_changed(storage, folder, serial)
        return revocation.time


async def foreign_entries(storage: ReadView, issuer: Issuer) -> set[str]:
    """Return the keys that the folder of ``issuer`` may have for CA certificates that another CA has signed."""
    intact, own, foreign, yielder = IntactView(storage), set[str](), set[str](), CooperativeYield()
    for serial in map(serial_of, await intact.list(f"{REVOKED_BY}{_CA_CERTIFICATES}/")):
        for revocation in await read_revocations(intact, serial):
            keys = foreign if await _is_foreign(intact, issuer, serial, revocation) else own
            keys.add(revocation.index_key(serial, issuer.authority))
        await yielder.maybe_yield()
    return foreign - own  # Revocations of one serial number within a second have the same key.


async def _is_foreign(storage: ReadView, issuer: Issuer, serial: str, revocation: Revocation) -> bool:
    """Return whether a revocation is of a CA certificate that the CA of ``issuer`` has not signed."""
    if await get_intact(storage, revocation.index_key(serial, _CA_CERTIFICATES)) is None:
        return False
    der = base64.b64decode(revocation.certificate) or await get_intact(storage, CERTIFICATES + serial)
    return (certificate := parse_certificate(der)) is not None and not issuer.has_issued(certificate)


async def read_revocations(storage: ReadView, serial: str) -> list[Revocation]:
    """Return the revocations of all certificates with this serial number."""
    return Revocation.decode_record(await storage.get(REVOKED + serial))


async def delete_revocations(storage: View, serial: str, revocations: Sequence[Revocation]) -> None:
    """Delete the record of a serial number, which holds ``revocations``, and all its index entries."""
    storage.delete(REVOKED + serial)
    for folder in await storage.list(REVOKED_BY):
        authority = folder.removesuffix("/")
        for key in {revocation.index_key(serial, authority) for revocation in revocations}:
            if await storage.get(key) is not None:
                storage.delete(key)
                mark_changed(storage, authority, serial)


def index_folders(authorities: Authorities, certificate: x509.Certificate) -> list[str]:
    """Return the folders of the index that list a revoked certificate, starting with that of its revocation."""
    claimed = claimed_authority(certificate)
    if folders := {issuer.authority for issuer in authorities.issuers_of_certificate(certificate)}:
        return sorted(folders, key=lambda folder: (folder != claimed, folder))
    # A leaf is known only because an issuer has signed it, but an imported CA certificate can claim any issuer. It goes
    # to the folder without a key identifier, from which ``complete_index`` copies it only for the CA that signed it.
    return [authority_id(certificate.issuer, b"") if is_authority(certificate) else claimed]


def certificate_for_record(certificate: x509.Certificate, folder: str, *, is_stored: bool) -> str:
    """Return ``Revocation.certificate`` for a new revocation in ``folder``.

    ``is_stored`` means that ``certificate`` is the one that is stored under its serial number.
    """
    # If the stored certificate does not name the folder, ``_revoked_certificate`` relies on the folder's issuers to
    # recognize it. They can be replaced by those of another CA, so the record needs its own copy.
    if is_stored and claimed_authority(certificate) == folder:
        return ""
    return base64.b64encode(certificate.public_bytes(Encoding.DER)).decode()


def mark_changed(storage: View, authority: str, cause: str) -> None:
    """Mark the stored CRLs of a folder as out of date. A build removes the mark only if ``cause`` is still the same."""
    storage.put(f"{CRLS}{authority}/changed", cause.encode())


def parse_certificate(der: bytes | None) -> x509.Certificate | None:
    """Parse a stored certificate, or return None if it is absent or malformed."""
    try:
        return load_certificate(der or b"")
    except PARSE_ERRORS:
        return None


async def _revoked_certificate(
    storage: ReadView, authorities: Authorities, serial: str, revocation: Revocation
) -> x509.Certificate | None:
    """Return the certificate that was revoked, or None if it is lost."""
    if revocation.certificate:
        return parse_certificate(base64.b64decode(revocation.certificate))
    certificate = parse_certificate(await get_intact(storage, CERTIFICATES + serial))
    # A record of an earlier release lacks its certificate even if another CA's certificate has its serial number.
    filed_under = authorities.issuers_of_authority(revocation.authority)
    if certificate and filed_under and claimed_authority(certificate) != revocation.authority:
        return certificate if any(issuer.has_issued(certificate) for issuer in filed_under) else None
    return certificate


async def _may_list(storage: ReadView, authorities: Authorities, issuer: Issuer, folder: str) -> bool:
    """Return whether a folder of the index may list certificates from the CA of ``issuer``.

    A folder's certificates have the same issuer name and key identifier, but several CAs can have both. The folder
    without a key identifier is for any CA with its name (see ``index_folders``).
    """
    owners = authorities.issuers_of_authority(folder)
    if folder == authority_id(issuer.subject, b"") or any(owner.ca == issuer.ca for owner in owners):
        return True
    if any(owner.subject != issuer.subject for owner in owners):
        return False
    intact = IntactView(storage)  # Damage in the folder of an unrelated CA must not prevent this CRL.
    yielder = CooperativeYield()
    for serial in map(serial_of, await storage.list(f"{REVOKED_BY}{folder}/")):
        await yielder.maybe_yield()
        for revocation in await read_revocations(intact, serial):
            certificate = await _revoked_certificate(intact, authorities, serial, revocation)
            if certificate and issuer.has_issued(certificate):
                return True
            if certificate and certificate.issuer != issuer.subject and claimed_authority(certificate) == folder:
                return False
    return False


def _serial(certificate: x509.Certificate) -> str:
    return storage_name(format_serial(certificate.serial_number))


def is_same(authorities: Authorities, one: x509.Certificate | None, other: x509.Certificate) -> bool:
    """Compare certificates by their content and their signer.

    Anyone can turn an ECDSA signature into another valid one, and a CA with the same name can sign the same content.
    """
    signers = authorities.issuers_of_certificate
    return (
        one is not None and one.tbs_certificate_bytes == other.tbs_certificate_bytes and signers(one) == signers(other)
    )


def _without_keys(issuers: Iterable[Issuer]) -> Authorities:
    return Authorities({issuer.id: replace(issuer, key_id="") for issuer in issuers})
