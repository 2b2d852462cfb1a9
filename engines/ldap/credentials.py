"""Dynamic LDAP credentials: the ``creds`` route, and the renewal and revocation of its leases."""

import re
from collections.abc import Mapping, Sequence
from contextlib import AsyncExitStack, suppress
from dataclasses import replace
from typing import Any

from ...common.clock import rfc3339
from ...common.errors import InvalidRequest, existing
from ...framework import Intent, Lease, Request, Response, delete, read, recover, renew, revoke
from ..accounts import AccountError, ChangeRejected
from ..accounts.leftovers import Leftovers
from ..failures import notify_on_failure
from ..name_templates import render
from .ldif import CreatedAccount, RenderedChange, parse
from .names import NestedName
from .roles import DEFAULT_USERNAME_TEMPLATE, Role, RoleRoutes

_DN_SPECIAL_CHARACTERS = re.compile(r'[,+"\\<>;=#\x00-\x1f]')  # Characters with a special meaning in DNs.
_MEMBER_ATTRIBUTES = frozenset({"member", "uniquemember", "memberuid", "roleoccupant", "sudouser"})
_UNKNOWN_ROLE = "unknown"  # for a lease from another server that does not name its role


class CredentialRoutes(RoleRoutes, Leftovers):
    leftover_problem_kind = "ldap_leftover"

    @read("creds/{name:nested}", writes=True, external=True)
    async def create_account(self, req: Request, p: NestedName) -> Response:
        """Create a dynamic account in the directory. It is deleted when its lease expires or is revoked."""
        role = existing(await self._load_latest_role(p.name))
        with notify_on_failure(self.system, ["ldap/creds-create"], req.path, {"name": p.name}):
            response = await self._create_account(req, p.name, role)
        req.notify("ldap/creds-create", lambda: {"name": p.name})
        return response

    async def _create_account(self, req: Request, name: str, role: Role) -> Response:
        """Create an account from the role's ``creation_ldif``, and return its credentials with a lease."""
        now, config = self.clock.time(), await self.require_config()
        if config.self_managed:
            raise InvalidRequest("the mount is self-managed, so it has no bind account with which to create accounts")
        # The client controls its display name, which must not affect where in the directory the account is created.
        display_name = _DN_SPECIAL_CHARACTERS.sub("_", req.client.display_name if req.client else "")
        names = {"DisplayName": display_name, "RoleName": name}
        username = render(role.username_template or DEFAULT_USERNAME_TEMPLATE, names, now)
        password = await self.generate_password(config, role.password_policy)
        lease = Lease("creds", role.default_ttl, role.max_ttl)
        expiration = now + self.system.lease_ttl(lease)
        fields = {
            **names, "Username": username, "IssueTime": rfc3339(int(now)), "IssueTimeSeconds": str(int(now)),
            "ExpirationTime": rfc3339(int(expiration)), "ExpirationTimeSeconds": str(int(expiration)),
        }  # fmt: skip
        changes = _render_ldif(role.creation_ldif, fields | {"Password": password}, now)
        if ".Password" in role.deletion_ldif + role.rollback_ldif:
            fields["Password"] = password
        internal = {
            "name": name,
            "deletion_ldif": role.deletion_ldif,
            "rollback_ldif": role.rollback_ldif,
            "fields": fields,
            "added": _added_dns(changes),
            "created": _created_dns(changes),
            "memberships": _granted_memberships(changes),
            "joined": _added_members(changes),
        }
        async with AsyncExitStack() as locks:
            for account in sorted({username.lower(), *(member.lower() for _, _, member in internal["joined"])}):
                await locks.enter_async_context(self.locks(f"creds/{account}"))
            await self._apply_creation(req, changes, internal)
        data = {"username": username, "password": password, "distinguished_names": [change.dn for change in changes]}
        return Response(data=data, lease=replace(lease, internal=internal))

    async def _apply_creation(
        self, req: Request, changes: Sequence[RenderedChange], internal: Mapping[str, Any]
    ) -> None:
        """Record the creation intent, and apply the LDIF changes for a new account.

        Fails if an entry or a membership to add already exists, because a rollback would then delete it.
        """
        added, memberships = _added_dns(changes), _new_memberships(changes)
        if existing_dn := await self.run_in_directory(lambda directory: directory.first_existing_dn(added)):
            raise InvalidRequest(
                f"the entry {existing_dn!r} already exists: add {{{{random 10}}}} to username_template"
            )
        if memberships and (held := await self.run_in_directory(lambda directory: directory.first_held(memberships))):
            group, _, member = held
            raise ChangeRejected(f"{member!r} is already a member of {group!r}, permanently or through another lease")
        await req.intend("creds", internal)
        await self.run_in_directory(lambda directory: directory.apply(changes))

    @renew("creds")
    async def extend_account(self, req: Request, lease: Lease, increment: int) -> Lease:
        """Renew a lease with the current TTLs of its role."""
        role = await self.system.transact(lambda view: self.role_to_renew(view, lease.internal["name"]))
        return replace(lease, ttl=role.default_ttl, max_ttl=role.max_ttl)

    @revoke("creds", external=True)
    async def remove_account(self, req: Request, lease: Lease) -> None:
        """Delete the account with the ``deletion_ldif`` that was saved in its lease.

        If that fails, the role's current ``deletion_ldif`` is tried, because an operator may have corrected it.
        """
        internal = lease.internal
        try:
            unapplied = await self._apply_deletion(internal["deletion_ldif"], internal)
        except ChangeRejected, InvalidRequest:
            role = await self._load_latest_role(internal["name"])
            if role is None or role.deletion_ldif == internal["deletion_ldif"]:
                raise
            unapplied = await self._apply_deletion(role.deletion_ldif, internal)
        if unapplied and not await self._is_certainly_gone(internal):
            description = f"the directory has not applied {' and '.join(unapplied)}, so these accounts may keep access"
            # If the role only adds members, no account has the generated username.
            members = dict.fromkeys(member for _, _, member in internal.get("memberships", ()))
            for account in members or [internal["fields"].get("Username", "")]:
                await self.record_leftover(internal["name"] or _UNKNOWN_ROLE, description, account)

    async def _is_certainly_gone(self, internal: Mapping[str, Any]) -> bool:
        """Return whether the account was created as an entry, and the directory has none of that name anywhere."""
        added = internal.get("added")
        if added is None:  # The lease is from 0.9.0 or earlier, or from another server.
            creation = await self._current_creation(internal)
            added = _added_dns(creation) and (internal.get("created") or _added_dns(creation))
        # The entries below an account move with it, and may have names that other accounts use too.
        parents = tuple(f",{dn.lower()}" for dn in added)
        dns = [dn for dn in added if not dn.lower().endswith(parents)]
        try:
            return bool(dns) and not await self.run_in_directory(lambda directory: directory.has_entry_named_like(dns))
        except AccountError:
            return False

    @delete("leftovers/{name:nested}", not_in_vault=True)
    async def dismiss_leftovers(self, req: Request, p: NestedName) -> None:
        """Dismiss the problem about the accounts of a role whose revocation the directory has not confirmed."""
        self.clear_leftovers(req.storage, p.name)

    @recover("creds")
    async def roll_back_creation(self, req: Request, intent: Intent) -> None:
        """Delete the account that a failed request may have created."""
        details = intent.details
        await self._apply_deletion(details["rollback_ldif"] or details["deletion_ldif"], details)

    async def _load_latest_role(self, name: str) -> Role | None:
        """Load a role outside the request's transaction, for the same reason as in ``require_config``."""
        return await self.system.transact(lambda view: self.role(view, name))

    async def _current_creation(self, internal: Mapping[str, Any]) -> list[RenderedChange]:
        """Return what the role would now create for the account of a lease, or nothing if that is unknown."""
        if role := await self._load_latest_role(internal["name"]):
            with suppress(InvalidRequest):
                return _render_ldif(role.creation_ldif, {"Password": "", **internal["fields"]}, self.clock.time())
        return []

    async def _apply_deletion(self, ldif: str, internal: Mapping[str, Any]) -> list[str]:
        """Render and apply a deletion or rollback LDIF for the account of a lease or intent. See ``Directory.undo``.

        Returns a description of each record that the directory has not applied.
        """
        fields, now = {"Password": "", **internal["fields"]}, self.clock.time()
        changes, created = _render_ldif(ldif, fields, now), internal.get("created", [])
        joined = internal.get("joined", [])
        if not created and (creation := await self._current_creation(internal)):  # from 0.8.0 or another server
            created, joined = _created_dns(creation), _added_members(creation)
        account = CreatedAccount(
            fields.get("Username", ""), fields["Password"], created, internal.get("memberships", ()), joined
        )
        unapplied = await self.run_in_directory(lambda directory: directory.undo(changes, account))
        # The template of a DN is the same for all accounts, so that they share one description.
        templates = {change.dn: record.dn.template for change, record in zip(changes, parse(ldif), strict=True)}
        return list(dict.fromkeys(_describe(change, templates[change.dn]) for change in unapplied))


def _describe(change: RenderedChange, dn: str) -> str:
    """Describe a record without its values, which may be passwords."""
    parts = ", ".join(f"{operation}: {attribute}" for operation, attribute, _ in change.parts)
    return f"the {change.kind} record for {dn!r}" + (f" ({parts})" if parts else "")


def _added_dns(changes: Sequence[RenderedChange]) -> list[str]:
    return [change.dn for change in changes if change.kind == "add"]


def _created_dns(changes: Sequence[RenderedChange]) -> list[str]:
    """Return the entries that a creation adds or, if it adds none, those that it changes."""
    return _added_dns(changes) or [change.dn for change in changes]


def _new_memberships(changes: Sequence[RenderedChange]) -> list[list[str]]:
    """Return the memberships that a creation adds to existing groups, unless it also removes members from them."""
    emptied = {
        change.dn.lower()
        for change in changes
        if change.kind != "modify"
        or any(operation != "add" and name.lower() in _MEMBER_ATTRIBUTES for operation, name, _ in change.parts)
    }
    return [membership for membership in _added_members(changes) if membership[0].lower() not in emptied]


def _granted_memberships(changes: Sequence[RenderedChange]) -> list[list[str]]:
    """Return the memberships that a creation adds, if it adds no entry, so that they are all that a lease grants."""
    return [] if any(change.kind == "add" for change in changes) else _added_members(changes)


def _added_members(changes: Sequence[RenderedChange]) -> list[list[str]]:
    """Return the group, attribute and value of each member that a creation adds."""
    return [
        [change.dn, attribute, member.decode(errors="replace")]
        for change in changes
        for operation, attribute, members in change.parts
        if operation == "add" and attribute.lower() in _MEMBER_ATTRIBUTES
        for member in members
    ]


def _render_ldif(ldif: str, fields: Mapping[str, str], now: float) -> list[RenderedChange]:
    """Parse an LDIF template, and return its changes rendered with ``fields``."""
    return [change.render(fields, now) for change in parse(ldif)]


def convert_lease_data(internal: Mapping[str, Any]) -> dict[str, Any]:
    """Convert the ``internal`` data of a Vault or OpenBao lease to this engine's format."""
    fields = {name: str(value) for name, value in (internal.get("template_data") or {}).items()}
    ldif = internal.get("deletion_ldif") or ""
    return {"name": internal.get("name") or "", "deletion_ldif": ldif, "rollback_ldif": "", "fields": fields}
