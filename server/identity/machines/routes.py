"""``identity/machine``: a machine is an AppRole, the entity of its logins, and that entity's grants.

Every AppRole is therefore a machine. A Kubernetes role for one service account can take the place of the AppRole.
Each change is a subrequest.
"""

import re
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import field, replace
from functools import partial
from typing import Annotated, Any, Final, cast

from ....common.clock import rfc3339
from ....common.errors import InvalidRequest, NotFound, PermissionDenied, existing
from ....framework import Field, Params, Response, read, update
from ....framework.accounts import JOIN_CODE_METADATA_KEY
from ....framework.concurrency.cooperative_yield import CooperativeYield
from ....framework.messages import Handler
from ....framework.toolkit.intact_reads import IntactView
from ....framework.toolkit.kv_backend import noop_handler
from ....framework.wire import SECONDS
from ....storage.transactions.store import Store
from ...access.namespaces.routing import Routing
from ...access.quotas.enforcement import forbid_revocation_quota
from ...access.requests.privileged import root_view, transactional
from ...access.requests.request import CoreRequest
from ...access.requests.subrequests import Subrequests
from ...access.tokens.entry import login_key
from ...access.tokens.tokens import TokenEntry, TokenStore
from ...access.wrapping.wrapping import Wrapping
from ...config.public_address import parse_url
from ...mounts.mounts import Mount
from ..credentials.credentials import MACHINE_NOTICE, CredentialRevoker
from ..credentials.deleted_accounts import DeletedAccounts
from ..credentials.issued_join_codes import IssuedJoinCodes
from ..credentials.kinds import Event
from ..credentials.machine_certificates import MachineCertificates, holder_key
from ..credentials.sessions import REVOKE_PATH, Scope, Sessions
from ..store.records import Entity
from ..users.advice import advice
from ..users.offboarding import Offboarding, readable_secrets
from . import service_accounts
from .certificate_names import parse_names
from .join_codes import encode_join_code
from .lookup import Machine, MachineGroup, MachineParams
from .overlaps import namesake_warnings, shared_secret_warnings
from .reports import MachineReport, MachineReports

_NAME_PATTERN: Final = re.compile(r"\w(?:[\w.-]{0,62}\w)?", re.ASCII)
_ROLE_SETTINGS: Final = {"token_ttl": "1h", "token_max_ttl": "24h"}
_MAX_CODE_TTL_SECONDS: Final = 7 * 86400
_MAX_LISTED_MACHINES: Final = 500
_MAX_EXAMINED_LOGINS: Final = 100  # secret IDs and tokens that are read to find a machine's last login
_MAX_REVOKED_SECRET_IDS: Final = 1000
_DAMAGED_ENTITY_WARNING: Final = (
    "An entity of this auth method is damaged. If it is from an earlier role ID of this machine, its tokens were not "
    "revoked. Run: caveau operator verify"
)


class CodeParams(MachineParams):
    address: Annotated[
        str, Field("URL at which the host reaches the server. Defaults to the public address, or else api_addr.")
    ] = ""
    ca: Annotated[str, Field(
        "Which CAs the host accepts: server for only the server's own, or system for only the host's. By default, it "
        "is the server's own if the address has the port of its listener and there is no proxy, and otherwise either."
    )] = ""  # fmt: skip
    ttl: Annotated[int, Field("Time until the join code expires, at most 7 days.", SECONDS)] = 3600


class CertificateParams(MachineParams):
    certificates: Annotated[
        tuple[str, ...], Field("All DNS names that its certificates may have, as in identity/certificate-name.")
    ] = ()
    pki_mount: Annotated[str, Field("PKI mount for all of these names, as in identity/certificate-name.")] = ""


class NewMachineParams(CodeParams, CertificateParams):
    policies: Annotated[tuple[str, ...], Field("Policies of the entity.", names_policy="acl")] = ()
    grants: Annotated[dict[str, Any], Field("KV grants of the entity, as in sys/grants.")] = field(default_factory=dict)
    service_account: Annotated[str, Field("Kubernetes service account, as NAMESPACE/NAME, in place of a host.")] = ""


class NewCodeParams(CodeParams):
    revoke: Annotated[bool, Field("Revoke the machine's earlier secret IDs, codes, sessions and webhooks.")] = False


class ListParams(Params):
    secret: Annotated[str, Field("List only the machines that have reported this secret, such as secret/app.")] = ""
    needs_attention: Annotated[bool, Field("List only the machines with a project that is restart or failing.")] = False

    def matches(self, project: Mapping[str, Any]) -> bool:
        """``project`` is from a stored report or from a response."""
        has_failed = project["failure"] not in ("", "pending")
        return (not self.secret or self.secret in project["secrets"]) and (has_failed or not self.needs_attention)


class TuneParams(CertificateParams):
    notify: Annotated[bool, Field("List a change that has not arrived after an hour as a problem.")] = True
    clear_reports: Annotated[bool, Field("Delete the reports of its hosts. Those that still run report again.")] = False


class MachineRoutes(MachineGroup):
    store: Store
    routing: Routing
    tokens: TokenStore
    sessions: Sessions
    revoker: CredentialRevoker
    deleted_accounts: DeletedAccounts
    offboarding: Offboarding
    wrapping: Wrapping
    machine_certificates: MachineCertificates
    machine_reports: MachineReports

    @update("machine", not_in_vault=True, checks_absence=True)
    async def create_machine(self, req: CoreRequest, p: NewMachineParams) -> Response:
        """Create an AppRole and the entity machine-NAME with its grants, and return a join code for the host.

        The caller must also be allowed to read and create each of these objects, and to generate a secret ID. If one
        step is denied, nothing changes. The status is 404 if the AppRole auth method is not enabled.

        With service_account, this creates a role of the Kubernetes auth method instead, and no join code.
        """
        if not _NAME_PATTERN.fullmatch(p.name):
            raise InvalidRequest(
                "name must have 1 to 64 letters, digits, dots or hyphens, and begin and end with a letter or digit"
            )
        mount, subrequests = (
            self._mount(p.chosen_mount, "kubernetes" if p.service_account else "approle"),
            Subrequests(req),
        )
        remedy = f'run "caveau machine manifests {p.name}"' if p.service_account else "create a new join code for it"
        role_path, entity_name = f"{mount.point}role/{p.name}", f"machine-{p.name}"
        for path, problem in (
            (
                role_path,
                f"a machine named {p.name} already exists; {remedy} instead, or give it "
                f"more access with: caveau grant add -user=machine-{p.name} PATH",
            ),
            (f"identity/entity/name/{entity_name}", f"an entity named {entity_name} already exists"),
        ):
            with suppress(NotFound):
                await subrequests.send("read", path)
                req.forbid_replacement()
                raise InvalidRequest(problem)

        binding = service_accounts.role_settings(p.service_account) if p.service_account else {}
        await subrequests.send("update", role_path, _ROLE_SETTINGS | binding)
        machine = await self._find(req, mount, p.name)
        if machine.entity is not None:  # Writing the alias would take it away from that entity.
            raise InvalidRequest("this service account already has an entity; give that access with: caveau grant add")
        fields = {"name": entity_name, **({"policies": list(p.policies)} if p.policies else {})}
        entity_id = (await subrequests.send("update", "identity/entity", fields)).data["id"]
        alias = {"name": machine.role_id, "mount_accessor": mount.entry.accessor, "canonical_id": entity_id}
        marker = {"custom_metadata": service_accounts.marker(p.name)} if p.service_account else {}
        await subrequests.send("update", "identity/entity-alias", alias | marker)
        warnings = await _set_certificate_names(req, machine, p, {})
        if p.grants:
            path = f"sys/grants/entity/id/{entity_id}"
            warnings += (await subrequests.send("update", path, {"grants": p.grants}, transactional)).warnings
        data = {"entity_id": entity_id, "mount": mount.entry.path, "name": machine.name}
        return Response(
            data if p.service_account else await self._issue_code(req, machine, p) | data, warnings=warnings
        )

    @read("machine", node="active", not_in_vault=True)
    async def list_machines(self, req: CoreRequest, p: ListParams) -> Response:
        """Show all machines whose AppRoles the caller may list and read."""
        machines, warnings, yielder = list[dict[str, Any]](), dict[str, None](), CooperativeYield()
        candidates = await self.machine_reports.names_reporting(p.matches) if p.secret or p.needs_attention else None
        for mount in self._mounts():
            for name in await _visible_role_names(req, mount, warnings):
                if candidates is not None and name not in candidates:
                    continue
                if len(machines) == _MAX_LISTED_MACHINES:
                    warnings[f"Only the first {_MAX_LISTED_MACHINES} machines are listed."] = None
                    break
                with suppress(NotFound):  # It was removed in the meantime, or is another kind of Kubernetes role.
                    machines.append(await self._describe(req, await self._find(req, mount, name)))
                await yielder.maybe_yield()
        if candidates is not None:  # Only the reports that the caller may see count.
            machines = [
                machine
                for machine in machines
                if any(p.matches(project) for host in machine["hosts"] for project in host["projects"])
            ]
        return Response({"machines": machines}, warnings=list(warnings))

    @read("machine/{name}", node="active", not_in_vault=True)
    async def read_machine(self, req: CoreRequest, p: MachineParams) -> dict[str, Any]:
        """Show a machine's grants, policies, groups and last login. The caller must be allowed to read its AppRole.

        incomplete is true if the caller may not read its entity or grants. last_login is accurate to a minute. For a
        secret ID that is not from a join code, a login is known only as long as its token exists.

        hosts has the reports of caveau sync, unless the caller may not read the grants. Each status is current, behind
        or failing, or unknown if a secret has no versions or the caller may not read it. last_seen is null until the
        host has reported to the current active node. client_version is empty for a client up to 0.11.0, and
        client_outdated is true if it is empty or from an earlier release than the server.

        certificates has the machine's DNS names, with their PKI mounts.
        """
        return await self._describe(req, await self._named(req, p))

    @update("machine/{name}/tune", not_in_vault=True)
    async def tune_machine(self, req: CoreRequest, p: TuneParams) -> Response | None:
        """Set the names of a machine's certificates, turn its notifications on or off, or delete its reports.

        The caller must also be allowed to read and update its AppRole, and to write or delete each changed name below
        identity/certificate-name. Removing a name revokes the certificates that have it.
        """
        machine = await self._named(req, p)
        await Subrequests(req).send("update", machine.role_path, handler=noop_handler)
        if machine.entity is None or machine.service_account:
            raise InvalidRequest(
                "this machine has no reports or certificates, because it has never logged in with an AppRole"
            )
        view, stored = self.identity.view(req), self.machine_reports.stored
        report = await stored.get(IntactView(view), machine.alias_id) or MachineReport(machine.name)
        notify = p.notify if "notify" in p.given else report.notify
        stored.put(
            view, machine.alias_id, replace(report, notify=notify, hosts={} if p.clear_reports else report.hosts)
        )
        if not {"certificates", "pki_mount"}.intersection(p.given):
            return None
        key = holder_key(machine.entity.id, machine.alias_id)
        current = await self.machine_certificates.names(root_view(req), key, machine.name)
        warnings = await _set_certificate_names(req, machine, p, current)
        return Response(warnings=warnings) if warnings else None

    @update("machine/{name}/join-code", revokes=True, not_in_vault=True)
    async def create_join_code(self, req: CoreRequest, p: NewCodeParams) -> Response:
        """Return a new join code for a machine. It contains a wrapping token for the role ID and a new secret ID.

        The caller must also be allowed to read the AppRole and its role ID, and to generate a secret ID. Revoking
        requires the role's secret-id-accessor/destroy, and auth/token/revoke-accessor. The response then
        also lists the disabled webhooks, and the secrets that the machine could read.
        """
        machine, warnings = await self._named(req, p), list[str]()
        if machine.service_account:
            raise InvalidRequest("a service account needs no join code; to end its access, remove the machine")
        revoked = Response({})
        if p.revoke:
            await _destroy_secret_ids(req, machine)
            revoked = await self._revoke(req, machine, includes_current=True)
            for role_id in await self.deleted_accounts.former_role_ids(req, machine.mount, machine.name, warnings):
                if role_id != machine.role_id:  # Its alias may be gone, or have the metadata of another role.
                    entry, revoke = machine.mount.entry, self.revoker.revoke_for_account
                    warnings += await revoke(req, entry, role_id, machine.name, loses_alias=False)
            view, stored = self.identity.view(req), self.machine_reports.stored
            if machine.entity and (report := await stored.get(IntactView(view), machine.alias_id)):
                stored.put(view, machine.alias_id, replace(report, hosts={}))  # A stolen host may have filled it.
        else:
            forbid_revocation_quota(req.logical_request)
        if machine.role["secret_id_ttl"] or machine.role["secret_id_num_uses"]:
            warnings.append(
                f"The host will lose its access, because {machine.role_path} sets secret_id_ttl or secret_id_num_uses."
            )
        return Response(await self._issue_code(req, machine, p) | revoked.data, warnings=[*warnings, *revoked.warnings])

    @update("machine/{name}/remove", revokes=True, not_in_vault=True)
    async def remove_machine(self, req: CoreRequest, p: MachineParams) -> Response:
        """Delete a machine's AppRole, offboard its entity, and list the secrets that it could read.

        The response is that of identity/entity/id/ID/offboard. The caller must also be allowed to use that path, to
        read and delete the role, and to delete its alias. An entity that has other aliases is kept, and loses only its
        sessions from this auth method.
        """
        machine, subrequests = await self._named(req, p), Subrequests(req)
        entity = machine.entity
        is_shared = entity is not None and len(entity.aliases) > 1
        deleted = await subrequests.send("delete", machine.role_path)
        # The secrets are listed outside this transaction, where the role and the alias still exist.
        response = await self._revoke(req, machine, includes_current=is_shared)
        response.data |= {"name": machine.name, "not_revoked": [], "revoked_leases": 0}
        warnings = list(deleted.warnings)
        with advice(warnings, "what this machine has shared with others"):
            warnings += await namesake_warnings(machine, self._mounts(), partial(self._find, req))
            warnings += await shared_secret_warnings(req, machine, self.router, self.identity)
        response.warnings = [*warnings, *response.warnings]
        if entity is None:
            return response
        await subrequests.send("delete", f"identity/entity-alias/id/{machine.alias_id}")
        if is_shared:
            kept = "The machine's entity and its grants were kept, because the entity has other logins."
            return Response(response.data, warnings=[kept, *response.warnings])
        # The alias that was just deleted is a former login now, whose account was the role.
        login = login_key(machine.mount.entry.accessor, machine.role_id)
        offboard = cast(Handler, partial(self.offboarding.offboard, removed_login=login))
        offboarded = await subrequests.send("update", f"identity/entity/id/{entity.id}/offboard", handler=offboard)
        report = offboarded.data  # not a copy, because the leases are added after the commit
        report |= {"name": machine.name, "notice": MACHINE_NOTICE}
        report["revoked_sessions"] += response.data["revoked_sessions"]
        for name in ("disabled_webhooks", "readable_secrets"):
            report[name] = sorted({*report[name], *response.data[name]})
        return Response(report, warnings=[*dict.fromkeys([*response.warnings, *offboarded.warnings])])

    async def _describe(self, req: CoreRequest, machine: Machine) -> dict[str, Any]:
        subrequests, policies = Subrequests(req), set(machine.role["token_policies"] or ())
        data: dict[str, Any] = {
            "disabled": False, "entity_id": "", "entity_name": "", "grants": {}, "groups": [], "incomplete": False,
            "last_login": await self._last_login(req, machine), "mount": machine.mount.entry.path, "name": machine.name,
            "certificates": {}, "hosts": [], "notify": True, "service_account": machine.service_account, "status": "",
        }  # fmt: skip
        if (entity := machine.entity) is not None:
            try:
                stored = (await subrequests.send("read", f"identity/entity/id/{entity.id}")).data
                data |= {"disabled": entity.disabled, "entity_id": entity.id, "entity_name": entity.name}
                policies.update(entity.policies)
                data |= (await subrequests.send("read", f"sys/grants/entity/id/{entity.id}")).data
                data |= await self.machine_reports.describe(machine.alias_id, subrequests.may, self.clock.time())
                key = holder_key(entity.id, machine.alias_id)
                data["certificates"] = await self.machine_certificates.names(IntactView(self.store), key, machine.name)
                for id_ in stored["group_ids"] or ():
                    data["groups"].append((await subrequests.send("read", f"identity/group/id/{id_}")).data["name"])
            except PermissionDenied:
                data["incomplete"] = True
        return data | {"policies": sorted(policies - {"default"})}

    async def _last_login(self, req: CoreRequest, machine: Machine) -> str | None:
        """Return the latest login that the caller could also find by looking up secret IDs and tokens."""
        subrequests, mount, times = Subrequests(req), machine.mount, list[str]()
        lookup = f"role/{machine.name}/secret-id-accessor/lookup"
        if subrequests.may("update", mount.point + lookup):
            for accessor in await _secret_id_accessors(req, machine, _MAX_EXAMINED_LOGINS):
                entry = (await mount.call_engine(self.store, "update", lookup, {"secret_id_accessor": accessor})).data
                if entry.get("last_updated_time") != entry.get("creation_time"):  # an expired one has neither
                    times.append(entry["last_updated_time"])
        if machine.entity is not None and subrequests.may("update", "auth/token/lookup-accessor"):
            tokens, _ = await self.sessions.first_tokens_of([Scope(machine.entity, {})], _MAX_EXAMINED_LOGINS)
            times += [rfc3339(token.creation_time) for token in tokens if token.path == f"{mount.point}login"]
        return max(times, default=None)

    async def _revoke(self, req: CoreRequest, machine: Machine, *, includes_current: bool) -> Response:
        """Revoke what the logins with the machine's role have obtained, and report what they could read.

        Each role ID has its own entity. ``includes_current`` adds the current one to those of the earlier role IDs.
        """
        intact, accessor = IntactView(self.store), machine.mount.entry.accessor
        entities = await self._former_entities(intact, machine)
        warnings = [_DAMAGED_ENTITY_WARNING] if intact.skipped else []
        with advice(warnings, "whether the machine has tokens that no alias connects with its role"):
            warnings += await _unknown_token_warnings(req, machine, entities)
        secrets, webhooks, sessions = set[str](), set[str](), 0
        for entity in [*entities, *([machine.entity] if includes_current and machine.entity else [])]:
            readable, search_warnings = await readable_secrets(req, self.store, entity)
            # An entity with other aliases may be a user, whose other sessions must stay valid.
            mounts = {accessor} if len(entity.aliases) > 1 else None
            revoked = await self.revoker.revoke(req, Event.MACHINE_REVOKED, entity, mounts)
            if revoked.keeps_batch:  # The caller would otherwise believe that the old host is locked out.
                raise PermissionDenied(hint=f"this request requires the capability update for {REVOKE_PATH}")
            secrets.update(readable)
            webhooks.update(revoked.webhooks)
            sessions += revoked.sessions
            warnings += search_warnings + revoked.warnings
        report = {
            "disabled_webhooks": sorted(webhooks),
            "notice": MACHINE_NOTICE,
            "readable_secrets": sorted(secrets),
            "revoked_sessions": sessions,
        }
        return Response(report, warnings=[*dict.fromkeys(warnings)])

    async def _former_entities(self, view: IntactView, machine: Machine) -> list[Entity]:
        """Return the entities of the role's earlier role IDs. Only a login sets the metadata of an alias."""
        accessor, current_id = machine.mount.entry.accessor, machine.entity.id if machine.entity else ""
        return [
            entity
            async for entity in self.identity.entities.on_mount(view, accessor)
            if entity.id != current_id
            and not machine.service_account  # whose annotations can set any metadata
            and any((a.mount_accessor, a.metadata.get("role_name")) == (accessor, machine.name) for a in entity.aliases)
        ]

    async def _issue_code(self, req: CoreRequest, machine: Machine, p: CodeParams) -> dict[str, Any]:
        """Generate and wrap a secret ID, and return the response data with its join code."""
        if not 0 < p.ttl <= _MAX_CODE_TTL_SECONDS:
            raise InvalidRequest("ttl must be between 1 second and 7 days")
        address = parse_url(p.address or self.public_url() or self.api_addr())
        subrequests, path = Subrequests(req), f"{machine.role_path}/secret-id"
        role_id = (await subrequests.send("read", f"{machine.role_path}/role-id")).data
        secret_id = await subrequests.send("update", path, {"metadata": f'{{"{JOIN_CODE_METADATA_KEY}": "true"}}'})
        credential = Response(secret_id.data | role_id | {"mount": machine.mount.entry.path})
        wrapped = existing(
            (await self.wrapping.wrap(root_view(req), credential, path, p.ttl, req.id, is_join_code=True)).wrap_info
        )
        token, _ = await self.wrapping.look_up(root_view(req), wrapped.token)
        for entity_id, namespace_id in ((req.caller.entity_id, req.caller.namespace), *req.caller.creators):
            if entity_id:
                home = self.routing.tree.of_token(TokenEntry(namespace=namespace_id))
                await IssuedJoinCodes(home, entity_id, self.tokens).add(root_view(req), token.key)
        ca = (await self.server_ca()).for_code(address, p.ca, req.logical_request.headers)
        return {
            "address": address,
            "expire_time": rfc3339(int(wrapped.creation_time + wrapped.ttl)),
            "join_code": encode_join_code(machine.name, address, req.namespace.path, ca, wrapped.token),
            "mount": machine.mount.entry.path,
            "name": machine.name,
            "wrapping_token": wrapped.token,  # the one in the code, for an agent
        }


async def _set_certificate_names(
    req: CoreRequest, machine: Machine, p: CertificateParams, current: Mapping[str, str]
) -> list[str]:
    """Return warnings. A name that stays as it is needs no permission."""
    names = parse_names(p.certificates if "certificates" in p.given else current)
    if p.pki_mount and not names:
        raise InvalidRequest("pki_mount applies to the names in certificates, and this machine has none")
    if names and machine.service_account:
        raise InvalidRequest("only a host can get certificates, and not a service account")
    subrequests, warnings = Subrequests(req, "identity/certificate-name/"), list[str]()
    fields = {"machine": machine.name, "mount": machine.mount.entry.path.removesuffix("/")}
    fields |= {"pki_mount": p.pki_mount} if p.pki_mount else {}
    for name in names:  # first, so that a new name gets the mount of the one that it replaces
        if p.pki_mount or name not in current:
            warnings += (await subrequests.send("update", name, fields)).warnings
    for name in sorted(current.keys() - names):
        warnings += (await subrequests.send("delete", name)).warnings
    return [*dict.fromkeys(warnings)]


async def _visible_role_names(req: CoreRequest, mount: Mount, warnings: dict[str, None]) -> list[str]:
    """Return the roles that the caller may list and read, and add a warning if there may be others."""
    subrequests = Subrequests(req, mount.point)
    try:
        names = (await subrequests.send("list", "role/", {"limit": _MAX_LISTED_MACHINES + 1})).data["keys"]
    except NotFound:
        return []
    except PermissionDenied:
        names = None
    visible = [name for name in names or () if subrequests.may("read", f"role/{name}")]
    if names is None or len(visible) < len(names):
        warnings["The list may be incomplete, because you do not have permission to read all roles."] = None
    return visible


async def _unknown_token_warnings(req: CoreRequest, machine: Machine, former: list[Entity]) -> list[str]:
    """Warn about tokens that no alias connects with the role, for example because the alias was deleted.

    Those of the entity machine-NAME are not revoked, because only the name suggests that it was this machine's.
    """
    name, known_ids = f"machine-{machine.name}", {entity.id for entity in (machine.entity, *former) if entity}
    with suppress(NotFound, PermissionDenied):
        entity_id = (await Subrequests(req).send("read", f"identity/entity/name/{name}")).data["id"]
        if entity_id not in known_ids:
            return [
                f"The tokens of the entity {name} were not revoked, because it has no alias for the current role ID. "
                f"If it has belonged to this machine, run: caveau write -f identity/entity/id/{entity_id}/offboard"
            ]
    if known_ids:
        return []
    policies = ", ".join(machine.role["token_policies"] or ()) or "none"
    return [
        "The role had no entity, which is normal if it never logged in. If it did, its tokens were not revoked, and "
        f"the secrets that it could read are not listed. Its policies were: {policies}."
    ]


async def _secret_id_accessors(req: CoreRequest, machine: Machine, limit: int) -> list[str]:
    """This is no subrequest, because a policy's filter must not hide a secret ID from its revocation."""
    path = f"role/{machine.name}/secret-id"
    try:
        return list((await machine.mount.call_engine(root_view(req), "list", path, {"limit": limit})).data["keys"])
    except NotFound:
        return []


async def _destroy_secret_ids(req: CoreRequest, machine: Machine) -> None:
    accessors = await _secret_id_accessors(req, machine, _MAX_REVOKED_SECRET_IDS + 1)
    if len(accessors) > _MAX_REVOKED_SECRET_IDS:
        raise InvalidRequest(
            f"the role has more than {_MAX_REVOKED_SECRET_IDS} secret IDs; remove the machine and add it again"
        )
    path, yielder = f"{machine.role_path}/secret-id-accessor/destroy", CooperativeYield()
    for accessor in accessors:
        await Subrequests(req).send("update", path, {"secret_id_accessor": accessor})
        await yielder.maybe_yield()
