"""Credentials in other systems whose leases were discarded without a revocation, listed as one problem.

Deleting a namespace and restoring a snapshot go ahead although they lose leases. Each such credential has an entry
outside all namespaces, until the owner dismisses the problem.
"""

import hashlib
from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import Any

import orjson

from ....common.errors import CaveauError, InvalidRequest
from ....framework.batches import in_batches
from ....framework.problems import AdvanceNotice
from ....framework.toolkit.intact_reads import get_intact
from ....storage.transactions.store import Store
from ...mounts.layout import Namespace
from ..expiry.lease_index import escape
from .lease import LeaseEntry, account_name

FOLDER = "core/abandoned/"
_MAX_NAMED = 10


def abandoned_key(namespace: Namespace, lease_id: str) -> str:
    return f"{FOLDER}{namespace.id}.{escape(lease_id)}"


def abandoned_record(namespace: Namespace, lease: LeaseEntry, reason: str) -> bytes:
    """Return the entry for a lease. ``reason`` is a clause such as "its namespace was deleted"."""
    return orjson.dumps({"lease_id": namespace.path + lease.id, "name": account_name(lease.internal), "reason": reason})


async def abandon_unfinished_work(store: Store, namespace: Namespace, id_: str, path: str, reason: str) -> None:
    """List work at the path of a removed mount, which may have created credentials that never got a lease."""
    record = {"lease_id": namespace.path + path, "name": "unfinished work", "reason": reason}
    await store.change({abandoned_key(namespace, id_): orjson.dumps(record)})
    await report_abandoned(store)


async def abandon_credential(
    store: Store, namespace: Namespace, path: str, internal: Mapping[str, Any], reason: str
) -> None:
    """List the credential of a lease or role whose revocation the other system has not confirmed."""
    record = {"lease_id": namespace.path + path, "name": account_name(internal), "reason": reason}
    await store.change({abandoned_key(namespace, _checksum([path, record["name"]])): orjson.dumps(record)})
    await report_abandoned(store)


async def abandon_leftovers(store: Store, namespace: Namespace, point: str, reason: str) -> None:
    """Keep listing the unconfirmed LDAP revocations of a mount ("": of all mounts) whose own problems end with it."""
    for subject, problem in list(store.problems.of_kind("ldap_leftover").items()):
        if subject.startswith(namespace.path + point):
            record = {"lease_id": subject, "name": "accounts", "reason": f"{reason}, and {problem.cause}"}
            # The cause is part of the key, because a later mount at the same path can have other accounts.
            await store.change({abandoned_key(namespace, _checksum([subject, problem.cause])): orjson.dumps(record)})
            await report_abandoned(store)


async def list_abandoned(store: Store) -> dict[str, Any]:
    """Return all entries, and the checksum that dismisses exactly these."""
    names = await store.list(FOLDER)
    return {"credentials": await _read_entries(store, names), "checksum": _checksum(names)}


def _checksum(names: Sequence[str]) -> str:
    return hashlib.sha256(orjson.dumps(names)).hexdigest()[:16]


async def _read_entries(store: Store, names: Sequence[str]) -> list[dict[str, Any]]:
    """Of a damaged entry, only the key is known."""
    records = {name: await get_intact(store, FOLDER + name) for name in names}
    unknown = {"name": "", "reason": "the details are damaged"}
    return [orjson.loads(raw) if raw else {"lease_id": name, **unknown} for name, raw in records.items()]


async def store_abandoned(store: Store, unstored: dict[str, bytes]) -> None:
    """Move the entries of a restore to the store. If that fails, they stay for the next time this node is active."""
    with suppress(CaveauError):
        for keys in in_batches(list(unstored)):
            await store.change({key: unstored[key] for key in keys})
        unstored.clear()


async def dismiss_abandoned(store: Store, checksum: str) -> None:
    """Delete the entries. Raises InvalidRequest unless they are those that were listed with ``checksum``."""
    names = await store.list(FOLDER)
    if names and checksum != _checksum(names):
        raise InvalidRequest("checksum is missing, or the list has changed: read it again, and pass its checksum")
    for batch in in_batches(names):
        await store.change({FOLDER + name: None for name in batch})
    await report_abandoned(store)


async def report_abandoned(store: Store) -> None:
    """Update the problem from the stored entries."""
    job, names = store.problems.job("abandoned_credentials"), await store.list(FOLDER)
    if not names:
        job.clear()
        return
    credentials = [
        f"{record['name'] or 'a credential'} of {record['lease_id']} ({record['reason']})"
        for record in await _read_entries(store, names[:_MAX_NAMED])
    ]
    others = ", and others" if len(names) > _MAX_NAMED else ""
    job.fail(AdvanceNotice(f"credentials without a lease ({len(names)}): {', '.join(credentials)}{others}"))
