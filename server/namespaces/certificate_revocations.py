"""Decides whether a certificate is revoked, and keeps what that needs when a PKI mount is disabled.

    sys/disabled-ca/<uuid>           the storage prefix of the mount's revocations, and when they have all expired
    sys/disabled-ca-data/<uuid>/...  the mount's entries that ``CertificateAuthority.login_entries`` has selected

The copy outlives the mount's data, because a role of the cert auth method may still trust its CA.
"""

import math
from collections.abc import Sequence
from typing import Final

import orjson

from ...common.clock import Clock
from ...framework import Context
from ...framework.engine import CertificateAuthority
from ...framework.storage import ReadView, View
from ...framework.toolkit.intact_reads import IntactView, get_intact
from ...storage.transactions.prefix import PrefixView
from ...storage.transactions.prefix_deletion import delete_prefix
from ...storage.transactions.store import Store
from ..mounts.layout import Namespace
from ..mounts.mounts import MountEntry, Router

type Authority = tuple[CertificateAuthority, ReadView]

_BATCH_SIZE: Final = 400  # entries that one transaction copies
_NEVER: Final = 1e18


def is_authority(entry: MountEntry) -> bool:
    """An external plugin can have the same type."""
    return entry.type == "pki" and not entry.registered


async def authorities_of(store: Store, namespace: Namespace, router: Router, clock: Clock) -> list[Authority]:
    """Return the enabled and the disabled PKI mounts of a namespace. Raises DamagedEntry."""
    authorities: list[Authority] = [
        (mount.engine, PrefixView(store, mount.prefix))
        for mount in router
        if is_authority(mount.entry) and isinstance(mount.engine, CertificateAuthority)
    ]
    return authorities + [
        (_engine(uuid, clock), PrefixView(store, orjson.loads(raw)["prefix"]))
        for uuid in await store.list(_index(namespace))
        if (raw := await store.get(_index(namespace) + uuid)) is not None
    ]


async def is_chain_revoked(authorities: Sequence[Authority], certificates: Sequence[bytes], now: float) -> bool:
    """Implement ``System.is_chain_revoked``."""

    async def is_revoked(der: bytes) -> bool:
        return any([await engine.has_revoked_certificate(storage, der) for engine, storage in authorities])

    if any([await is_revoked(der) for der in certificates[:-1]]):
        return True
    # The chain ends with what a role trusts, which may be an intermediate CA or the leaf itself. A CA above it can
    # have several certificates after it was reissued or cross-signed, so one path without a revocation is enough.
    # A path through an expired certificate is not such a path, because that one cannot be revoked any more. Its
    # revocations still count, or a pinned certificate that outlives its CA would log in again.
    candidates, has_revoked_path = [(certificates[-1], True)], False
    for der, is_current in candidates:
        if await is_revoked(der):
            has_revoked_path = True
            continue
        issuers = {
            (issuer, is_current and expiry > now)
            for engine, storage in authorities
            for issuer, expiry in await engine.issuer_certificates(storage, der)
        }
        if is_current and not issuers:
            return False
        candidates += issuers.difference(candidates)
    return has_revoked_path


def begin_disabling(view: View, namespace: Namespace, entry: MountEntry) -> None:
    """Have logins consult the mount's own data until ``keep_revocations`` has copied it."""
    view.put(_index(namespace) + entry.uuid, _record(namespace.prefix + entry.storage_prefix, _NEVER))


async def keep_revocations(store: Store, namespace: Namespace, entry: MountEntry, clock: Clock) -> None:
    """Copy the revocations of a mount that is being disabled, and delete the copies that have expired."""
    index, source = _index(namespace), IntactView(PrefixView(store, namespace.prefix + entry.storage_prefix))
    for uuid in await store.list(index):
        if (raw := await get_intact(store, index + uuid)) and orjson.loads(raw)["expire_time"] < clock.earliest():
            await delete_prefix(store, _data(namespace, uuid))
            await store.remove(index + uuid)
    prefix, changes, expire_time = _data(namespace, entry.uuid), dict[str, bytes | None](), -math.inf
    async for entries, expiry in _engine(entry.uuid, clock).login_entries(source):
        changes |= {prefix + key: value for key, value in entries.items()}
        expire_time = max(expire_time, min(expiry, _NEVER))
        if len(changes) >= _BATCH_SIZE:
            await store.change(changes)
            changes = {}
    await store.change(changes | {index + entry.uuid: _record(prefix, expire_time) if expire_time > 0 else None})


def _record(prefix: str, expire_time: float) -> bytes:
    return orjson.dumps({"prefix": prefix, "expire_time": expire_time})


def _index(namespace: Namespace) -> str:
    return f"{namespace.prefix}sys/disabled-ca/"


def _data(namespace: Namespace, uuid: str) -> str:
    return f"{namespace.prefix}sys/disabled-ca-data/{uuid}/"


def _engine(uuid: str, clock: Clock) -> CertificateAuthority:
    from ...engines.pki.revocation_store import RevocationStore  # a server without a PKI mount does not load it

    return RevocationStore(Context(f"{uuid}/", clock=clock))
