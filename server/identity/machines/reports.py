"""What the hosts of a machine report about their files, and how that compares with the secrets."""

from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import field
from typing import Any, Final, NamedTuple, NotRequired, TypedDict

from ....common.clock import parse_rfc3339, rfc3339
from ....common.errors import InvalidRequest, NotFound, StorageDamaged, existing
from ....common.records import record_class
from ....framework.concurrency.cooperative_yield import CooperativeYield
from ....framework.storage import View
from ....framework.stored_record import StoredRecord
from ....framework.toolkit.folder import Folder
from ....framework.toolkit.intact_reads import IntactView
from ....framework.toolkit.kv_backend import KvBackend
from ....storage.transactions.prefix import PrefixView
from ....storage.transactions.store import Store
from ....version import is_older
from ...mounts.layout import MACHINE_REPORTS, Namespace
from ...mounts.mounts import Router
from ..credentials.machine_certificates import CertificateHolder, MachineCertificates, Renewal, holder_key
from ..store.store import IdentityStore
from .diagnosis import FAILURES, Diagnosis, describe_diagnosis

_STATUSES: Final = ("current", "unknown", "pending", "behind", "restart", "failing")  # from best to worst
_OVERDUE_SECONDS: Final = 3600
_MAX_NAMED_PROJECTS: Final = 5


class Project(TypedDict):
    """``secrets`` has the delivered versions by path, or None for a secret that the machine may not read.

    ``certificates`` has the IDs of the delivered certificates, by their names with commas between them.
    """

    secrets: dict[str, int | None]
    failure: str
    failing_since: float
    certificates: NotRequired[dict[str, int]]
    edited: NotRequired[bool]
    files_only: NotRequired[bool]
    diagnosis: NotRequired[Diagnosis]


class Host(TypedDict):
    projects: dict[str, Project]
    time: float  # of the last report that differed from the previous one
    client_version: NotRequired[str]  # which clients up to 0.11.0 do not report


@record_class(frozen=True, slots=True)
class MachineReport(StoredRecord):
    """Stored under the ID of the machine's alias, so that a new machine with the same name inherits nothing."""

    name: str
    hosts: Mapping[str, Host] = field(default_factory=dict)
    notify: bool = True


class _Delivery(NamedTuple):
    """``waiting_since`` is when the first version that the host lacks was written, or 0 if there is none."""

    status: str
    latest_version: int | None = None
    waiting_since: float = 0.0


class MachineReports:
    """The reports in one namespace. Paths of secrets have the form that ``caveau kv`` uses."""

    def __init__(
        self,
        namespace: Namespace,
        store: Store,
        router: Router,
        identity: IdentityStore,
        certificates: MachineCertificates,
    ) -> None:
        self.stored = Folder(namespace.prefix + MACHINE_REPORTS, MachineReport)
        self._store, self._router, self._identity, self._certificates = store, router, identity, certificates
        # By alias ID and host. This is not stored, because a host reports every minute.
        self._last_seen: dict[str, dict[str, float]] = {}

    def record_contact(self, alias_id: str, report: MachineReport, host: str, now: float) -> None:
        times = self._last_seen.get(alias_id, {}) | {host: now}
        self._last_seen[alias_id] = {name: time for name, time in times.items() if name in report.hosts}

    def is_readable(self, path: str, may: Callable[[str, str], bool]) -> bool:
        """Return whether ``path`` is in a KV mount, and ``may`` allows reading it."""
        match = self._router.match(path)
        if match is None or not isinstance(engine := match[0].engine, KvBackend):
            return False
        return may("read", match[0].point + engine.data_path(match[1]))

    async def version_times(self, path: str) -> Mapping[int, str] | None:
        """Like ``KvBackend.version_times``, and None for a damaged secret. This checks no permissions."""
        match = self._router.match(path)
        if match is None or not isinstance(engine := match[0].engine, KvBackend):
            return {}
        with suppress(StorageDamaged):
            return await engine.version_times(PrefixView(self._store, match[0].prefix), match[1])
        return None

    async def names_reporting(self, matches: Callable[[Project], bool]) -> set[str]:
        """Return the names of the machines, on any auth method, that have reported a matching project."""
        return {
            report.name
            async for _, report in self.stored.items(IntactView(self._store))
            if any(matches(project) for host in report.hosts.values() for project in host["projects"].values())
        }

    async def describe(self, alias_id: str, may: Callable[[str, str], bool], now: float) -> dict[str, Any]:
        """Return the fields of a response. Only the secrets that ``may`` allows reading are compared."""
        report = await self.stored.get(IntactView(self._store), alias_id) or MachineReport("")
        hosts, holder, yielder = list[dict[str, Any]](), await self._holder(alias_id), CooperativeYield()
        for host_name, host in sorted(report.hosts.items()):
            projects, last_seen = list[dict[str, Any]](), self._last_seen.get(alias_id, {}).get(host_name)
            for name, project in sorted(host["projects"].items()):
                secrets, is_pending = {}, project["failure"] == "pending"  # which is a problem only when overdue
                failed = "restart" if project["failure"] == "restart" else "failing"
                for path, version in project["secrets"].items():
                    await yielder.maybe_yield()
                    visible_version = version if self.is_readable(path, may) else None
                    status, latest, _ = await self._compare(path, visible_version, last_seen or host["time"])
                    status = "pending" if is_pending and status == "current" else status
                    secrets[path] = {"latest_version": latest, "status": status, "version": version}
                certificates = {
                    names: _describe_certificate(renewal, now, is_pending=is_pending)
                    for names, renewal in (await self._renewals(holder, project)).items()
                }
                failure = "" if is_pending else FAILURES.get(project["failure"], project["failure"])
                status = failed if failure else _worst_status(*secrets.values(), *certificates.values())
                projects.append({
                    "edited": project.get("edited", False), "failure": failure,
                    "files_only": project.get("files_only", False), "name": name, "secrets": secrets, "status": status,
                })  # fmt: skip
                if certificates:
                    projects[-1]["certificates"] = certificates
                if failure:
                    projects[-1] |= describe_diagnosis(name, project["failure"], project.get("diagnosis", {}))
            client_version = host.get("client_version", "")
            hosts.append({
                "client_outdated": is_older(client_version), "client_version": client_version,
                "last_seen": last_seen and rfc3339(int(last_seen)), "name": host_name, "projects": projects,
                "status": _worst_status(*projects),
            })  # fmt: skip
        return {"hosts": hosts, "notify": report.notify, "status": _worst_status(*hosts) if hosts else ""}

    async def check(self, now: float) -> dict[str, str]:
        """Return what is overdue by the path of each AppRole, and delete the reports of machines that are gone."""
        causes = {}
        for alias_id in await self.stored.names(self._store):
            with suppress(StorageDamaged):  # which is a problem of its own
                report = existing(await self.stored.get(self._store, alias_id))
                if not (role_path := await self.role_path(self._store, alias_id, report.name)):
                    await self._store.change({self.stored.path + alias_id: None})
                    self._last_seen.pop(alias_id, None)
                elif report.notify and (overdue := await self._overdue_projects(alias_id, report, now)):
                    rest = len(overdue) - _MAX_NAMED_PROJECTS
                    causes[role_path] = "; ".join(overdue[:_MAX_NAMED_PROJECTS]) + f"; and {rest} more" * (rest > 0)
        return causes

    async def role_path(self, view: View, alias_id: str, name: str) -> str:
        """Return the path of the AppRole that logs in with this alias, or "" if either no longer exists."""
        with suppress(NotFound, InvalidRequest):
            alias = existing(existing(await self._identity.entities.by_alias_id(view, alias_id)).alias(alias_id))
            mount = existing({mount.entry.accessor: mount for mount in self._router}.get(alias.mount_accessor))
            if (await mount.call_engine(view, "read", f"role/{name}/role-id")).data["role_id"] == alias.name:
                return f"{mount.point}role/{name}"
        return ""

    async def _overdue_projects(self, alias_id: str, report: MachineReport, now: float) -> list[str]:
        overdue, holder, yielder = [], await self._holder(alias_id), CooperativeYield()
        for host_name, host in report.hosts.items():
            last_seen = self._last_seen.get(alias_id, {}).get(host_name, host["time"])
            for name, project in host["projects"].items():
                causes = [(project["failing_since"], FAILURES.get(project["failure"], project["failure"]))]
                for path, version in project["secrets"].items():
                    await yielder.maybe_yield()
                    delivery = await self._compare(path, version, last_seen)
                    causes.append((delivery.waiting_since, f"a change of {path} has not arrived"))
                renewals = await self._renewals(holder, project)
                due = {names: each.due_time for names, each in renewals.items() if each and each.due_time <= now}
                blocked = f"its certificate for {next(iter(due), '')} has not been renewed"
                if due and project["failure"]:
                    causes[0] = (project["failing_since"], f"{causes[0][1]}, and {blocked}")
                # The time of a revocation is unknown, so a host has an hour from its last report.
                causes += [(due_time or last_seen, blocked) for due_time in due.values()]
                if late := [cause for since, cause in causes if 0 < since <= now - _OVERDUE_SECONDS]:
                    overdue.append(f"{name} on {host_name}: {late[0]}")
        return overdue

    async def _holder(self, alias_id: str) -> CertificateHolder | None:
        intact = IntactView(self._store)
        entity = await self._identity.entities.by_alias_id(intact, alias_id)
        return await self._certificates.stored.get(intact, holder_key(entity.id, alias_id)) if entity else None

    async def _renewals(self, holder: CertificateHolder | None, project: Project) -> dict[str, Renewal | None]:
        renewals, yielder = {}, CooperativeYield()
        for names, id_ in project.get("certificates", {}).items():
            await yielder.maybe_yield()
            renewals[names] = await self._certificates.renewal(self._store, holder, names.split(","), id_)
        return renewals

    async def _compare(self, path: str, version: int | None, last_seen: float) -> _Delivery:
        if version is None or (times := await self.version_times(path)) is None:
            return _Delivery("unknown")
        # A secret that was deleted and created again repeats its version numbers, so the time counts too.
        created = {number: parse_rfc3339(time) for number, time in times.items()}
        missed = [time for number, time in created.items() if number > version or int(time) > last_seen]
        is_current = version in times and not missed
        return _Delivery("current" if is_current else "behind", max(times, default=0), min(missed, default=0.0))


def _describe_certificate(renewal: Renewal | None, now: float, *, is_pending: bool) -> dict[str, Any]:
    delivered = "pending" if is_pending else "current"
    status = delivered if renewal and renewal.due_time > now else "behind"
    expire_time = rfc3339(int(renewal.expire_time)) if renewal and renewal.expire_time else None
    return {"expire_time": expire_time, "status": status}


def _worst_status(*items: Mapping[str, Any]) -> str:
    return _STATUSES[max((_STATUSES.index(item["status"]) for item in items), default=0)]
