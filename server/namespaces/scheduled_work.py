"""Scheduled calls of engines: ``System.schedule`` creates them, and ``Engine.due`` is called when the time has come.

An entry in the expiry index has the uuid of the mount, so that it stays valid if the mount is moved within its
namespace.
"""

from math import ceil

from ...common.errors import CaveauError
from ...framework.storage import View
from ...storage.transactions.prefix import PrefixView
from ...storage.transactions.store import Transaction
from ..access.expiry.expiry import Expiry
from ..access.expiry.expiry_index import DueEntry
from ..access.expiry.lease_index import escape, unescape
from ..access.namespaces.routing import Routing
from ..mounts.mounts import stored_mounts
from .shared import SharedServices

_RETRY_SECONDS = 3600.0  # for jobs of a disabled mount that can still be restored

KIND = "engine"
"""The kind of these entries in the expiry index."""


def entry_id(uuid: str, id_: str) -> str:
    """Return the expiry index ID for the job ``id_`` of the mount with this UUID."""
    return f"{uuid}.{escape(id_)}"


def not_before(when: float) -> float:
    """Round ``when`` up to the index's millisecond precision, so that the engine is never called early.

    An engine that is called early does nothing, and would not be called again.
    """
    return (ceil(when * 1000) + 0.5) / 1000


async def resume(shared: SharedServices, prefix: str, view: View, uuid: str) -> None:
    """Make the jobs due that were postponed while a mount was disabled. ``prefix`` is that of its namespace.

    They cannot be told from others of the next hour, so all of those get an additional call, which may be early.
    """
    now, index = shared.clock.time(), shared.expiry_index
    async for due in index.entries_before(shared.store, prefix, now + _RETRY_SECONDS + 1):
        if due.kind == KIND and due.id.startswith(f"{uuid}."):
            index.add(view, prefix, now, KIND, due.id)


async def run_due_job(shared: SharedServices, routing: Routing, expiry: Expiry, due: DueEntry) -> None:
    """Call the engine of a due entry. Its writes are committed together with the deletion of the entry."""
    uuid, _, name = due.id.partition(".")

    async def work(txn: Transaction) -> None:
        mount = next((candidate for candidate in routing.router if candidate.entry.uuid == uuid), None)
        if due.when <= shared.clock.time():  # otherwise the clock was just set back, and the engine will do nothing
            txn.delete(due.key)
        if mount is not None:
            job = shared.store.problems.job("scheduled_job", f"{routing.namespace.path}{mount.point}{unescape(name)}")
            earlier = job.problem
            await mount.engine.due(PrefixView(txn, mount.prefix), unescape(name))
            if job.problem is earlier:  # the engine has not reported another failure
                job.clear()
        elif any(candidate.uuid == uuid for candidate in await stored_mounts(txn, routing.namespace.prefix)):
            raise CaveauError("the mount is not available")
        elif await shared.deletions.restorable(txn, uuid) is not None:
            expiry.add(txn, shared.clock.time() + _RETRY_SECONDS, due.kind, due.id)

    await shared.store.run(work)
