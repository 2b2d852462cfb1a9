"""``identity/machine-report``: ``caveau sync`` says what it has delivered, and learns which secrets have changed."""

import hashlib
import json
import re
from collections.abc import Mapping
from copy import deepcopy
from dataclasses import field, replace
from typing import Annotated, Any, Final

from ....common.errors import InvalidRequest, PermissionDenied, existing
from ....framework import Field, Params, update
from ....framework.concurrency.cooperative_yield import CooperativeYield
from ....framework.toolkit.intact_reads import IntactView
from ....framework.toolkit.kv_backend import KvBackend
from ...access.requests.privileged import root_view
from ...access.requests.request import CoreRequest
from ...access.requests.subrequests import Subrequests
from ...mounts.mounts import Router
from ...mounts.route_groups import RouteGroup
from ..credentials.machine_certificates import CertificateHolder, MachineCertificates, holder_key
from ..store.store import IdentityStore
from .diagnosis import FAILURES, MAX_NAME_LENGTH, parse_diagnosis
from .lookup import machine_login
from .reports import Host, MachineReport, MachineReports, Project

_MAX_HOSTS: Final = 32
_MAX_PROJECTS: Final = 200
_MAX_SECRETS: Final = 1000  # in all projects of a host
_MAX_CERTIFICATE_NAMES_LENGTH: Final = 4096
_MAX_STORED_BYTES: Final = 256 << 10  # for all hosts of a machine
_VERSION_PATTERN: Final = re.compile(r"[0-9][0-9A-Za-z.+-]{0,63}")
_REVISION_BYTES: Final = 6  # so that every JSON parser reads the number exactly


class ReportParams(Params):
    host: Annotated[str, Field("Name of the reporting host and user, such as root@nas.")] = ""
    client_version: Annotated[str, Field("Version of the host's client, such as 0.12.0.")] = ""
    projects: Annotated[dict[str, Any], Field(
        "The host's projects by name. Each has secrets, the delivered versions by path, and may have a failure: "
        f"{', '.join(FAILURES)}. files_only says that it has no command, and edited that a file keeps edits. "
        "A failure may have the keyword of a cause, the services that have it, and the services to recreate. "
        "certificates has the IDs of the delivered certificates, by their names with commas between them. "
        "Without projects, the host's report is deleted."
    )] = field(default_factory=dict)  # fmt: skip
    unchanged_host: Annotated[str, Field(
        "Name of a host whose last report still holds, instead of the other parameters. The response has only the "
        "digest, which changes when the stored report or one of its revisions does."
    )] = ""  # fmt: skip


class MachineReportRoutes(RouteGroup):
    router: Router
    identity: IdentityStore
    machine_certificates: MachineCertificates
    machine_reports: MachineReports

    @update("machine-report", any_token=True, own_account=True, not_in_vault=True)
    async def report_projects(self, req: CoreRequest, p: ReportParams) -> dict[str, Any]:
        """Report which versions of its secrets a host has, with the token of the machine's own AppRole login.

        The response has a revision for each secret, which is an opaque number that changes when the secret does. It
        is 0 if the secret is missing or the token may not read it, and absent if the secret has no versions. A report
        that equals the previous one writes nothing to storage.

        The revision of certificate:NAMES:ID is 0 if the machine lacks a name, 2 if it is due, and otherwise 1.
        """
        (entity_id, alias_id), reports = await machine_login(req, self.router, self.identity), self.machine_reports
        holder = await self.machine_certificates.stored.get(IntactView(root_view(req)), holder_key(entity_id, alias_id))
        view, now = self.identity.view(req), self.clock.time()
        report = await reports.stored.get(IntactView(view), alias_id)
        if report and p.unchanged_host in report.hosts:
            reports.record_contact(alias_id, report, p.unchanged_host, now)
            unchanged = report.hosts[p.unchanged_host]
            projects, revisions = await self._with_revisions(req, holder, unchanged["projects"])
            return {"digest": _digest(projects, revisions, unchanged.get("client_version", ""))}
        if p.client_version and not _VERSION_PATTERN.fullmatch(p.client_version):
            raise InvalidRequest("client_version must be a version of at most 64 characters, such as 0.12.0")
        projects, revisions = await self._with_revisions(req, holder, _parse_projects(p))
        report = report or MachineReport(req.caller.meta["role_name"])
        # A machine that has lost its access must still be able to report that.
        if projects and not (report.hosts or holder):
            self._require_access(req)
        stored = report.hosts.get(p.host) or Host(projects={}, time=now)
        previous = stored["projects"]
        for name, project in projects.items():
            if project["failure"]:
                project["failing_since"] = (name in previous and previous[name]["failing_since"]) or now
        if projects != previous or (projects and p.client_version != stored.get("client_version", "")):
            hosts = {**report.hosts, p.host: Host(projects=projects, time=now, client_version=p.client_version)}
            report = replace(report, hosts={name: host for name, host in hosts.items() if host["projects"]})
            if len(report.hosts) > _MAX_HOSTS or len(report.dump()) > _MAX_STORED_BYTES:
                raise InvalidRequest(
                    f"the reports of a machine are limited to {_MAX_HOSTS} hosts and {_MAX_STORED_BYTES >> 10} KiB; "
                    f"to delete those of former hosts, run: caveau machine tune {report.name} -clear-reports"
                )
            reports.stored.put(view, alias_id, report)
        reports.record_contact(alias_id, report, p.host, now)
        return {"digest": _digest(projects, revisions, p.client_version), "revisions": revisions}

    async def _with_revisions(
        self, req: CoreRequest, holder: CertificateHolder | None, projects: dict[str, Project]
    ) -> tuple[dict[str, Project], dict[str, int]]:
        """Return the projects without the versions of secrets that the caller may not read, and the revisions."""
        projects, revisions, yielder = deepcopy(projects), dict[str, int](), CooperativeYield()
        for project in projects.values():
            for path in project["secrets"]:
                await yielder.maybe_yield()
                if not self.machine_reports.is_readable(path, Subrequests(req).may):
                    # It is never compared, because the public count of problems would reveal its versions.
                    project["secrets"][path], revisions[path] = None, 0
                elif (times := await self.machine_reports.version_times(path)) is not None:
                    revisions[path] = _revision(times)
            for names, id_ in project.get("certificates", {}).items():
                await yielder.maybe_yield()
                renewal = await self.machine_certificates.renewal(root_view(req), holder, names.split(","), id_)
                is_due = renewal is not None and renewal.due_time <= self.clock.time()
                revisions[f"certificate:{names}:{id_}"] = int(renewal is not None) + is_due
        return projects, revisions

    def _require_access(self, req: CoreRequest) -> None:
        """Raise PermissionDenied for a token with nothing to deliver, whose reports could only cause false alarms."""
        points = (mount.point for mount in self.router if isinstance(mount.engine, KvBackend))
        if not any(map(existing(req.acl).grants_under, points)):
            raise PermissionDenied(hint="Only a machine with access to a KV mount can begin to send reports.")


def _parse_projects(p: ReportParams) -> dict[str, Project]:
    """Raises InvalidRequest."""
    _check_name(p.host)
    projects, count = dict[str, Project](), 0
    for name, fields in p.projects.items():
        if not isinstance(fields, dict) or not isinstance(secrets := fields.get("secrets", {}), dict):
            raise InvalidRequest("each project and its secrets must be an object")
        if not isinstance(certificates := fields.get("certificates", {}), dict):
            raise InvalidRequest("the certificates of a project must be an object")
        count += len(secrets) + len(certificates)
        if len(projects) == _MAX_PROJECTS or count > _MAX_SECRETS:
            raise InvalidRequest(f"a report is limited to {_MAX_PROJECTS} projects and {_MAX_SECRETS} secrets")
        for text in (name, *secrets):
            _check_name(text)
        for names in certificates:
            _check_name(names, _MAX_CERTIFICATE_NAMES_LENGTH)
        if not all(
            type(number) is int and 0 <= number < 2**53 for number in (*secrets.values(), *certificates.values())
        ):
            raise InvalidRequest("each version must be an integer that is not negative")
        failure = fields.get("failure") or ""
        is_known = failure in ("", *FAILURES)  # A newer client may have more keywords.
        projects[name] = Project(secrets=dict(secrets), failure=failure if is_known else "other", failing_since=0.0)
        if certificates:
            projects[name]["certificates"] = dict(certificates)
        for flag in ("edited", "files_only"):
            if fields.get(flag):
                projects[name][flag] = True
        if failure and (diagnosis := parse_diagnosis(fields)):
            projects[name]["diagnosis"] = diagnosis
    return projects


def _check_name(name: str, limit: int = MAX_NAME_LENGTH) -> None:
    if not (0 < len(name) <= limit and name.isprintable()):
        raise InvalidRequest(f"each host, project and path must have 1 to {limit} printable characters")


def _digest(projects: Mapping[str, Project], revisions: Mapping[str, int], client_version: str) -> int:
    content = json.dumps([projects, revisions, client_version], sort_keys=True).encode()
    return int.from_bytes(hashlib.sha256(content).digest()[:_REVISION_BYTES])


def _revision(times: Mapping[int, str]) -> int:
    """The version alone would repeat after a restore. A string would add a long hash to each audit entry."""
    if not times:
        return 0
    return int.from_bytes(hashlib.sha256(repr(max(times.items())).encode()).digest()[:_REVISION_BYTES])
