"""Keeps a copy from acting as the real server while the original still responds.

A copy has the original's cluster ID and credentials. It would rotate the original's passwords, revoke its leases, and
store outdated data as the newest backup.

An *instance* is a server or cluster with its own storage. Its ID is in ``sys/health`` on all of its nodes, and is not
restored. The data also names the instance that it is from, with its addresses. If the two IDs differ, the active node
watches those addresses until no other instance has responded there for an hour.

A copy of the files or of the database has the ID too. The instance therefore records its site (see ``site.py``),
and a server that finds itself elsewhere takes a new ID. If it has only moved, it finds nobody at the old addresses.
"""

import asyncio
import logging
import uuid
from collections.abc import Callable, Collection, Sequence
from contextlib import suppress
from dataclasses import replace
from importlib import import_module
from math import inf
from typing import Final

import orjson

from ...common.clock import Clock
from ...common.errors import CaveauError
from ...common.records import record_class
from ...framework.concurrency import tasks
from ...framework.problems import Problems
from ...framework.stored_record import StoredRecord, later_field
from ...framework.toolkit.intact_reads import get_intact
from ...storage.location import location_of
from ...storage.transactions.store import Store
from ..config.public_address import ADDRESS_KEY, PublicAddress
from ..config.settings import Setting
from ..namespaces.server import CurrentValues
from .site import site_of

_log = logging.getLogger("caveau.server.snapshots.hold")

INSTANCE_PREFIX: Final = "core/instance/"
INSTANCE_KEY, ORIGIN_KEY = f"{INSTANCE_PREFIX}self", f"{INSTANCE_PREFIX}origin"
_PROBE_INTERVAL_SECONDS: Final = 60
_PROBE_TIMEOUT_SECONDS: Final = 10.0
_SETTLE_SECONDS: Final = 1.0
_MAX_SILENCE_SECONDS: Final = 3600
_POLL_SECONDS: Final = 0.05
_MAX_ADDRESSES: Final = 8
_MAX_RESPONSE_BYTES: Final = 64 << 10


@record_class(frozen=True, slots=True)
class OwnInstance(StoredRecord):
    id: str = ""
    watched: tuple[str, ...] = ()
    """The addresses of the original."""
    held_for: str = ""
    """The address at which the original has last responded, or "" if it never has."""
    silent_seconds: int = 0
    """For how long the probes have failed. Downtime and jumps of the clock say nothing about the original, so this
    counts probes, and is stored so that restarts cannot prolong the hold forever."""
    site: str = later_field("", ignorable=True)
    """Where the data of the last active node was."""
    members: tuple[str, ...] = later_field((), ignorable=True)
    """The Raft addresses of the cluster when that node became active."""


@record_class(frozen=True, slots=True)
class Origin(StoredRecord):
    """What a snapshot tells its copies. A copy includes the addresses that it watches, for the copies of the copy."""

    instance_id: str = ""
    addresses: tuple[str, ...] = ()


class RestoreHold:
    """Runs on the active node. ``setting`` has the stored record on every node."""

    def __init__(
        self,
        setting: Setting[OwnInstance],
        current: CurrentValues,
        clock: Clock,
        problems: Problems,
        physical: object,
        members: Callable[[], Collection[str]],
    ) -> None:
        """``members`` returns the addresses in the Raft configuration, if there is one."""
        self._physical, self._members = physical, members
        self._setting, self._current, self._clock, self._problems = setting, current, clock, problems
        self._instance = OwnInstance()
        self._store: Store | None = None
        self._stored: dict[str, bytes | None] = {}
        self._has_probed = False
        self._has_new_id = False
        self._last_held_at = -inf  # on the monotonic clock
        self._save_lock = asyncio.Lock()
        self._task: asyncio.Task[None] | None = None
        problems.derive("restored_copy", lambda: {"": self.reason} if self.reason else {}, log=True)

    @property
    def is_holding(self) -> bool:
        """Whether work that affects other systems must wait. It also does for the first probe after an unseal."""
        return bool(self._instance.held_for or (self._instance.watched and not self._has_probed))

    @property
    def reason(self) -> str:
        """The cause of the problem, or "" unless the original has responded."""
        if not (address := self._instance.held_for):
            return ""
        return (
            f"this server has a copy of the data of {address}, which has responded within the last hour, so it holds "
            "back expiry, revocations, rotations and snapshot schedules"
        )

    async def has_found_original(self) -> bool:
        """Like ``is_holding``, but wait for the first probe, so that a request is not rejected for a mere doubt."""
        while self.is_holding and not self._instance.held_for:  # noqa: ASYNC110 - a probe, a release or a seal ends it
            await asyncio.sleep(_POLL_SECONDS)
        return self.is_holding

    def has_held_within(self, seconds: float) -> bool:
        return self.is_holding or self._clock.monotonic() < self._last_held_at + seconds

    async def open(self, store: Store) -> None:
        """Find out whether the data was copied from another instance. Call this before any background work starts."""
        await tasks.cancel_and_wait(self._task)  # an earlier hold stays in effect, for the jobs that are still running
        stored = {key: await get_intact(store, key) for key in (INSTANCE_KEY, ORIGIN_KEY)}
        instance = OwnInstance.load(raw) if (raw := stored[INSTANCE_KEY]) else OwnInstance(str(uuid.uuid4()))
        site = await site_of(self._physical)
        members = tuple(sorted(self._members()))
        if not instance.site and location_of(self._physical) is None:
            # An earlier release has recorded no site, and may still be running on this database.
            instance = replace(instance, site=site)
        self._has_new_id = stored[INSTANCE_KEY] is not None and _has_moved(instance, site, members)
        if raw := stored[ORIGIN_KEY]:
            origin = Origin.load(raw)
            is_restored = origin.instance_id != instance.id
            if is_restored or self._has_new_id:
                public = PublicAddress.load(await get_intact(store, ADDRESS_KEY) or b"{}")
                watched = _distinct((public.url, *origin.addresses, *instance.watched, *public.other_urls))
                silent_seconds = 0 if is_restored else instance.silent_seconds
                instance = replace(instance, watched=watched, silent_seconds=silent_seconds)
        elif not (stored[INSTANCE_KEY] or self._current.config.api_addr):
            await self.close()  # no copy could find this server
            return
        instance = replace(
            instance, id=str(uuid.uuid4()) if self._has_new_id else instance.id, site=site, members=members
        )
        self._instance, self._store, self._stored, self._has_probed = instance, store, stored, False
        with suppress(CaveauError):  # a full disk must not keep the server sealed, and ``_run`` tries again
            await self._save()

    def start(self) -> None:
        if self._store is not None:
            self._task = tasks.essential(asyncio.create_task(self._run(), name="watch the original server"))

    async def close(self) -> None:
        task, self._task = self._task, None
        await tasks.cancel_and_wait(task)
        self._instance, self._store = OwnInstance(), None

    def entries_for_restore(self) -> dict[str, bytes]:
        """Return what a snapshot of the same cluster gets, because restoring that does not make this a new instance.

        Otherwise, a standby that has not applied the restore yet would look like another server.
        """
        return {INSTANCE_KEY: self._instance.dump()} if self._instance.id else {}

    async def release(self) -> None:
        """End the hold and the probes. Raises CaveauError if that cannot be stored yet."""
        self._stop_watching("an operator has ended the hold")
        await self._save()

    def _stop_watching(self, cause: str) -> None:
        if self._instance.held_for:
            _log.warning("%s, so expiry, revocations, rotations and snapshot schedules resume", cause)
            self._last_held_at = self._clock.monotonic()
        self._instance = replace(self._instance, watched=(), held_for="", silent_seconds=0)

    async def _run(self) -> None:
        job = self._problems.job("maintenance", "restore hold")
        while self._instance.watched or self._entries() != self._stored:
            with job.attempt("the state of the hold after a restore could not be updated"):
                await self._probe()
                await self._save()
            self._has_probed = True  # even after a bug, which must not stop revocations without a hold
            await asyncio.sleep(_PROBE_INTERVAL_SECONDS)
        job.clear()

    async def _probe(self) -> None:
        if not self._instance.watched:
            return
        # Until a new ID is stored, which a full disk can prevent, this server itself responds with the former one.
        own_ids, cluster_id = {self._instance.id, self._setting.value.id}, self._current.cluster["cluster_id"]
        address = await _find_other_instance(self._instance.watched, own_ids, cluster_id)
        if address and self._has_new_id and not self._has_probed:  # and so do its workers, for a moment longer
            await asyncio.sleep(_SETTLE_SECONDS)
            address = await _find_other_instance((address,), own_ids, cluster_id)
        if not (instance := self._instance).watched:  # released meanwhile
            return
        silent_seconds = instance.silent_seconds + (_PROBE_INTERVAL_SECONDS if self._has_probed else 0)
        if address:
            self._instance = replace(instance, held_for=address, silent_seconds=0)
        elif silent_seconds > _MAX_SILENCE_SECONDS:  # the silence may have begun just before the first failed probe
            self._stop_watching("the original server has not responded for an hour")
        else:
            self._instance = replace(instance, silent_seconds=silent_seconds)
        self._has_probed = True

    def _entries(self) -> dict[str, bytes | None]:
        instance = self._instance
        origin = Origin(instance.id, _distinct((self._current.config.api_addr, *instance.watched)))
        return {INSTANCE_KEY: instance.dump(), ORIGIN_KEY: origin.dump()}

    async def _save(self) -> None:
        async with self._save_lock:
            instance, entries = self._instance, self._entries()
            if self._store is not None and entries != self._stored:
                await self._store.change(entries)
                self._stored = entries
                self._setting.set(instance)


def _has_moved(instance: OwnInstance, site: str, members: Collection[str]) -> bool:
    """Return whether the data may be a copy of that which the last active node has used."""
    if len(members) > 1:
        # The site changes with every failover. Copies form a cluster of their own only at other addresses, because
        # they would otherwise be talking to the original's nodes.
        return bool(instance.members) and set(instance.members).isdisjoint(members)
    return site != instance.site


def _distinct(addresses: Sequence[str]) -> tuple[str, ...]:
    urls = (address.rstrip("/") for address in addresses if address.startswith(("http://", "https://")))
    return tuple(dict.fromkeys(urls))[:_MAX_ADDRESSES]


async def _find_other_instance(addresses: Sequence[str], own_ids: Collection[str], cluster_id: str) -> str:
    """Return an address at which another instance of the cluster responds, or ""."""
    from ...common.trust import client_context
    from ...framework.clients.http_client import HttpClient, TransportError

    await asyncio.to_thread(import_module, "aiohttp")  # the import is slow
    # The original's certificate is usually from a private CA. The request has no credential, and a forged response can
    # only cause a hold, which is reported.
    http = HttpClient(await asyncio.to_thread(client_context, insecure=True), proxies=False)

    async def is_other(address: str) -> bool:
        with suppress(TransportError, ValueError):
            response = await http.request(
                "GET", f"{address}/v1/sys/health", timeout=_PROBE_TIMEOUT_SECONDS, max_body_bytes=_MAX_RESPONSE_BYTES,
                retries=None,
            )  # fmt: skip
            match orjson.loads(response.body):
                # A node of this instance has no ID between a restore and the commit of the new one.
                case {"cluster_id": str(cluster), "caveau_instance_id": str(instance_id)}:
                    return cluster == cluster_id and instance_id not in ("", *own_ids)
        return False

    try:
        results = await asyncio.gather(*map(is_other, addresses))
    finally:
        await http.close()
    return next((address for address, result in zip(addresses, results, strict=True) if result), "")
