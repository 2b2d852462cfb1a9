"""The names that each machine may have in its certificates, and the certificates that it has obtained."""

import hashlib
from collections.abc import AsyncIterator, Callable, Collection, Mapping, Sequence
from contextlib import suppress
from dataclasses import field, replace
from typing import TYPE_CHECKING, Final, NamedTuple, TypedDict, cast

from ....common.clock import Clock
from ....common.errors import InvalidRequest, StorageDamaged
from ....common.records import record_class
from ....framework.concurrency.cooperative_yield import CooperativeYield
from ....framework.storage import ReadView, View
from ....framework.stored_record import StoredRecord
from ....framework.toolkit.folder import Folder
from ....framework.toolkit.intact_reads import IntactView
from ....storage.transactions.prefix import PrefixView
from ...mounts.layout import MACHINE_CERTIFICATES, Namespace
from ...mounts.mounts import Mount, Router

if TYPE_CHECKING:
    from ....engines.pki.machine_certificates import MachineIssuance

TTL_SECONDS: Final = 30 * 86400
_RENEWAL_FRACTION: Final = 2 / 3
_RATE_PERIOD_SECONDS: Final = 86400
_MAX_PER_PERIOD: Final = 100
_ID_BYTES: Final = 6  # so that every JSON parser reads the number exactly


class Issued(TypedDict):
    """``pki`` is the UUID of the mount. An entry is kept until it has expired and no longer counts for the rate."""

    names: Sequence[str]
    pki: str
    issuer: str
    serial: str
    issue_time: float
    not_before: float
    not_after: float


@record_class(frozen=True, slots=True)
class CertificateHolder(StoredRecord):
    """A machine's record, which is stored under ``holder_key``, so that a new machine with its name inherits nothing.

    ``names`` has the UUID of each name's PKI mount. ``issued`` is by the ID that the host keeps.
    """

    machine: str
    mount_accessor: str
    names: Mapping[str, str] = field(default_factory=dict)
    issued: Mapping[str, Issued] = field(default_factory=dict)


class Renewal(NamedTuple):
    """``due_time`` is 0 if the certificate must be replaced regardless of its age. ``expire_time`` is 0 if unknown."""

    due_time: float = 0.0
    expire_time: float = 0.0


def holder_key(entity_id: str, alias_id: str) -> str:
    return f"{entity_id}/{alias_id}"


def is_pki(mount: Mount | None) -> bool:
    """An external plugin can have the same type."""
    return mount is not None and mount.entry.type == "pki" and not mount.entry.registered


def issuance_of(mount: Mount) -> MachineIssuance:
    return cast("MachineIssuance", mount.engine)


def holders_in(namespace: Namespace) -> Folder[CertificateHolder]:
    return Folder(namespace.prefix + MACHINE_CERTIFICATES, CertificateHolder)


async def stored_holders(
    view: ReadView, stored: Folder[CertificateHolder], entity_id: str = ""
) -> AsyncIterator[tuple[str, CertificateHolder]]:
    yielder = CooperativeYield()
    for folder in [f"{entity_id}/"] if entity_id else await view.list(stored.path):
        for alias_id in await view.list(stored.path + folder):
            await yielder.maybe_yield()
            if holder := await stored.get(view, folder + alias_id):
                yield folder + alias_id, holder


class MachineCertificates:
    """The records of one namespace. Views cover the whole store. Nothing here checks the caller's permissions."""

    def __init__(self, namespace: Namespace, router: Router, clock: Clock) -> None:
        self.stored = holders_in(namespace)
        self._router, self._clock = router, clock

    def holders(self, view: ReadView, entity_id: str = "") -> AsyncIterator[tuple[str, CertificateHolder]]:
        """Yield the records with their keys: those of one entity, or else all."""
        return stored_holders(view, self.stored, entity_id)

    def mount(self, uuid: str) -> Mount | None:
        """Return a PKI mount wherever it has moved, or None if it is disabled."""
        return next((mount for mount in self._router if mount.entry.uuid == uuid), None)

    def point(self, uuid: str) -> str:
        return mount.point if (mount := self.mount(uuid)) else ""

    async def names(self, view: ReadView, key: str, machine: str) -> dict[str, str]:
        """Return a machine's names, each with the path of its PKI mount, or with "" if that is disabled."""
        holder = await self.stored.get(view, key)
        names = holder.names if holder and holder.machine == machine else {}
        return {name: self.point(uuid) for name, uuid in sorted(names.items())}

    async def renewal(
        self, view: View, holder: CertificateHolder | None, names: Collection[str], id_: int
    ) -> Renewal | None:
        """Say when the certificate ``id_`` must be replaced, or return None if the machine lacks one of the names."""
        if holder is None or not holder.names.keys() >= set(names):
            return None
        issued = holder.issued.get(str(id_))
        if issued is None or set(issued["names"]) != set(names):
            return Renewal()
        # After a name has moved to another mount, its certificate is due.
        mount = self.mount(issued["pki"]) if all(holder.names[name] == issued["pki"] for name in names) else None
        if mount is not None and issued["not_before"] <= self._clock.time():
            storage = PrefixView(view, mount.prefix)
            with suppress(StorageDamaged):
                if not await issuance_of(mount).is_withdrawn(storage, issued["serial"], issued["issuer"]):
                    lifetime = issued["not_after"] - issued["issue_time"]
                    return Renewal(issued["issue_time"] + lifetime * _RENEWAL_FRACTION, issued["not_after"])
        return Renewal(0.0, issued["not_after"])

    async def signing_mount(self, view: View, holder: CertificateHolder, names: Sequence[str]) -> Mount:
        """Return the mount that can issue a certificate for the machine's ``names`` now. Raises InvalidRequest."""
        uuids = {holder.names[name] for name in names}
        if len(uuids) > 1:
            raise InvalidRequest("these names are from different PKI mounts, so each needs its own certificate")
        if (mount := self.mount(*uuids)) is None:
            raise InvalidRequest(
                f"the PKI mount of {names[0]} is disabled. To choose another, run: "
                f"caveau machine tune {holder.machine} -pki-mount=PATH"
            )
        if sum(map(self._is_recent, holder.issued.values())) >= _MAX_PER_PERIOD:
            raise InvalidRequest(f"this machine has reached its limit of {_MAX_PER_PERIOD} certificates in 24 hours")
        await issuance_of(mount).check_host_names(PrefixView(view, mount.prefix), names)
        return mount

    async def issue(
        self, view: View, key: str, holder: CertificateHolder, mount: Mount, names: Sequence[str]
    ) -> dict[str, str | int]:
        """Return the fields of a response. The private key is not stored."""
        storage = PrefixView(view, mount.prefix)
        certificate, private_key = await issuance_of(mount).issue_for_machine(storage, names, TTL_SECONDS)
        id_ = int.from_bytes(hashlib.sha256(certificate.der).digest()[:_ID_BYTES])
        earliest = self._clock.earliest()
        issued = {
            old: each for old, each in holder.issued.items() if each["not_after"] > earliest or self._is_recent(each)
        }
        issued[str(id_)] = Issued(
            names=names, pki=mount.entry.uuid, issuer=certificate.issuer.id, serial=certificate.serial,
            issue_time=self._clock.time(), not_before=certificate.lifetime.not_before,
            not_after=certificate.lifetime.not_after,
        )  # fmt: skip
        self.stored.put(view, key, replace(holder, issued=issued))
        return {
            "certificate": certificate.pem,
            "id": id_,
            "private_key": private_key,
            "serial_number": certificate.serial,
        }

    async def remove_name(self, view: View, key: str, holder: CertificateHolder, name: str) -> list[str]:
        """Also revoke every certificate that has the name. Return warnings."""
        names = {other: uuid for other, uuid in holder.names.items() if other != name}
        holder, warnings = await self._revoke(view, replace(holder, names=names), lambda each: name in each["names"])
        if names:
            self.stored.put(view, key, holder)
        else:
            self.stored.delete(view, key)
        return warnings

    async def revoke_certificates(self, view: View, entity_id: str, mounts: Collection[str] | None) -> list[str]:
        """Revoke what an entity has obtained through the auth methods ``mounts``, or through any. Return warnings."""
        intact, warnings = IntactView(view), list[str]()
        async for key, holder in self.holders(intact, entity_id):
            if mounts is None or holder.mount_accessor in mounts:
                remaining, missed = await self._revoke(view, holder, lambda _: True)
                self.stored.put(view, key, remaining)
                warnings += missed
        if intact.skipped:
            warnings.append(
                "Its certificates were not revoked, because their list is damaged. Run: caveau operator verify"
            )
        return warnings

    async def release_names(self, view: View, entity_id: str, mounts: Collection[str] | None) -> None:
        """Call ``revoke_certificates`` first. A damaged record is kept, so that a repair can bring its list back."""
        async for key, holder in self.holders(IntactView(view), entity_id):
            if mounts is None or holder.mount_accessor in mounts:
                self.stored.delete(view, key)

    async def _revoke(
        self, view: View, holder: CertificateHolder, matches: Callable[[Issued], bool]
    ) -> tuple[CertificateHolder, list[str]]:
        """Return the record without these certificates, and warnings. No failure of a PKI mount stops a revocation."""
        issued, missed, yielder = dict(holder.issued), list[str](), CooperativeYield()
        for id_, each in holder.issued.items():
            await yielder.maybe_yield()
            if matches(each):
                del issued[id_]
                if each["not_after"] > self._clock.earliest() and not await self._try_revoke(view, each):
                    missed.append(each["serial"])
        warning = (
            "These certificates were not revoked, because their PKI mount is disabled or damaged. If you restore it, "
            f"revoke them there: {', '.join(missed)}"
        )
        return replace(holder, issued=issued), [warning] if missed else []

    async def _try_revoke(self, view: View, issued: Issued) -> bool:
        with suppress(StorageDamaged):
            if mount := self.mount(issued["pki"]):
                await issuance_of(mount).revoke_serial(PrefixView(view, mount.prefix), issued["serial"])
                return True
        return False

    def _is_recent(self, issued: Issued) -> bool:
        """A certificate from a time when the clock was ahead must not count until that time has come."""
        return 0 <= self._clock.time() - issued["issue_time"] < _RATE_PERIOD_SECONDS
