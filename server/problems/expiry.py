"""Lists the expiring secrets and certificates of all mounts as problems. See ``framework/toolkit/expiry.py``."""

import asyncio
import hashlib
import weakref
from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager, suppress
from typing import TYPE_CHECKING

from ...common.errors import CaveauError, NotFound
from ...framework.concurrency.cooperative_yield import CooperativeYield
from ...framework.problems import Job, Problems
from ...framework.storage import View
from ...framework.toolkit.expiry import ExpiringObjects, needs_check
from ...framework.toolkit.intact_reads import IntactView, get_intact
from ...storage.transactions.prefix import PrefixView
from ..mounts.mounts import MountEntry, stored_mounts
from ..version_history import VERSIONS_KEY

if TYPE_CHECKING:
    from ..namespaces.namespaces import Namespaces

_SECRETS, _CERTIFICATES = "secret_expiry", "issued_certificate_expiry"


class ExpiryWatcher:
    def __init__(self, problems: Problems, namespaces: Callable[[], Namespaces | None]) -> None:
        """``namespaces`` returns None while the server is sealed."""
        self._problems, self._namespaces = problems, namespaces
        self._lock = asyncio.Lock()  # so that a running check cannot list a problem again that was just dismissed
        self._opened: weakref.ref[Namespaces] | None = None  # those for which ``_open_namespaces`` has run

    async def check(self, own_certificates: Callable[[], Awaitable[tuple[str, ...]]]) -> None:
        """Update the problems, after scanning the mounts that need it. Does nothing on a standby.

        ``own_certificates`` returns the names of the listeners' certificates, which have problems of their own.
        """
        if (namespaces := self._namespaces()) is None or not namespaces.active:
            return
        # The history changes whenever another release has been active, as during a rolling upgrade.
        upgrade_id = hashlib.sha256(await get_intact(namespaces.store, VERSIONS_KEY) or b"").hexdigest()[:16]
        if self._opened is None or self._opened() is not namespaces:
            with self._attempt(namespaces, self._problems.job("scheduled_job", "expiry-check"), "the namespaces"):
                await _open_namespaces(namespaces, upgrade_id)
                self._opened = weakref.ref(namespaces)
        yielder = CooperativeYield()
        for path, (engine, storage) in _watched_mounts(namespaces).items():
            await yielder.maybe_yield()
            with self._attempt(namespaces, engine.context.job("expiry-scan"), path):
                await engine.scan_once(storage, upgrade_id)
        async with self._lock:
            causes = await self._find_causes(namespaces)
            own = await own_certificates() if causes[_CERTIFICATES] else ()
            causes[_CERTIFICATES] = {key: text for key, text in causes[_CERTIFICATES].items() if not key.endswith(own)}
            if self._namespaces() is namespaces:
                for kind, of_kind in causes.items():  # not logged, because reading the log must not reveal names
                    self._problems.replace(kind, of_kind, log=False)

    async def _find_causes(self, namespaces: Namespaces) -> dict[str, dict[str, str]]:
        """Return the causes of the current problems by kind and subject."""
        causes: dict[str, dict[str, str]] = {_SECRETS: {}, _CERTIFICATES: {}}
        yielder = CooperativeYield()
        for path, (engine, storage) in _watched_mounts(namespaces).items():
            await yielder.maybe_yield()
            job, kind = engine.context.job("expiry-check"), engine.expiry_problem_kind
            with self._attempt(namespaces, job, path):
                causes[kind] |= {path + name: text for name, text in (await engine.expiry_causes(storage)).items()}
            if job.problem:  # A failed check has resolved nothing.
                known = [each for each in self._problems.of_kind(kind).values() if each.subject.startswith(path)]
                causes[kind] |= {each.subject: each.cause for each in known}
        return causes

    @contextmanager
    def _attempt(self, namespaces: Namespaces, job: Job, place: str) -> Iterator[None]:
        """Like ``Job.attempt``, but ignore a failure after this node has been sealed or has stepped down."""
        with job.attempt(f"failed to check what expires in {place}"):
            try:
                yield
            except CaveauError:
                if self._namespaces() is namespaces:
                    raise

    async def dismiss(self, subject: str) -> None:
        """Dismiss the problem with this subject. Raises NotFound if there is none."""
        namespaces = self._namespaces()
        mounts = _watched_mounts(namespaces) if namespaces else {}
        path = next((path for path in mounts if subject.startswith(path)), "")
        if not path or subject not in self._problems.of_kind(mounts[path][0].expiry_problem_kind):
            raise NotFound("no problem about an expiry has this subject; `caveau status` lists the current ones")
        engine, name = mounts[path][0], subject.removeprefix(path)

        async def record(storage: View) -> None:
            if await engine.expiry_cause(storage, name):  # otherwise it has been resolved since the last check
                await engine.dismiss_expiry(storage, name)

        async with self._lock:
            await engine.system.transact(record)
            self._problems.clear(engine.expiry_problem_kind, subject)


def _watched_mounts(namespaces: Namespaces) -> dict[str, tuple[ExpiringObjects, View]]:
    """Return the engine and storage of each mount with expiring objects, by its path including the namespace."""
    return {
        tenant.namespace.path + mount.point: (mount.engine, PrefixView(namespaces.store, mount.prefix))
        for tenant in namespaces.tenants()
        for mount in tenant.router
        if isinstance(mount.engine, ExpiringObjects)
    }


async def _open_namespaces(namespaces: Namespaces, upgrade_id: str) -> None:
    """Load the namespaces that have markers or need a scan. A request or a scheduled job loads the others."""
    yielder = CooperativeYield()
    for namespace in list(namespaces.tree.live.values()):
        await yielder.maybe_yield()
        for entry in filter(_has_expiring_objects, await stored_mounts(IntactView(namespaces.store), namespace.prefix)):
            if await needs_check(PrefixView(namespaces.store, namespace.prefix + entry.storage_prefix), upgrade_id):
                with suppress(NotFound):  # deleted in the meantime
                    await namespaces.tenant(namespace)


def _has_expiring_objects(entry: MountEntry) -> bool:
    return entry.type == "pki" or (entry.type == "kv" and (entry.options or {}).get("version") == "2")
