"""Creates userpass users and resets their passwords. Each step is a subrequest."""

import re
from collections.abc import Awaitable, Callable
from dataclasses import field
from functools import partial
from typing import Annotated, Any, Final

from ....common.errors import InvalidRequest, NotFound, PermissionDenied
from ....framework import Field, Params, Response, update
from ....framework.toolkit.kv_backend import noop_handler
from ...access.requests.privileged import transactional
from ...access.requests.request import CoreRequest
from ...access.requests.subrequests import Subrequests
from ...access.tokens.entry import random_id
from ...mounts.mounts import Mount, Router
from ...mounts.route_groups import RouteGroup
from ..accounts import Accounts, Login, name_list
from ..base import EntityId
from ..credentials.credentials import UNTRACKED_NOTICE, CredentialRevoker
from ..credentials.kinds import Event
from ..mfa.changes import Change, as_administrator, change_factors, missing_permission
from ..mfa.self_service import SelfService
from ..own_login_policy import LITERAL_MOUNT_PATH, policy_name, policy_text
from ..store.email_addresses import TAKEN_MESSAGE
from ..store.mfa_records import PASSKEY_METHOD_ID
from ..store.records import Entity, display_policies
from ..store.store import IdentityStore
from .advice import advice
from .invitations import Invitations
from .recovery import Need, Recovery, report

_USERNAME_PATTERN: Final = re.compile(r"\w(?:[\w.-]{0,126}\w)?", re.ASCII)
_MAX_GROUPS: Final = 100
_MAX_POLICY_NAME_ATTEMPTS: Final = 100


class LoginParams(Params):
    password: Annotated[str, Field(
        "A temporary password, which the web UI asks the user to change. Default: return an invitation instead.",
        sensitive=True,
    )] = ""  # fmt: skip
    mount: Annotated[str, Field("Path of the userpass mount, such as userpass. Only needed if there are several.")] = ""


class NewUserParams(LoginParams):
    name: Annotated[str, Field("Name of the user and of the entity. OIDC applications receive it as the username.")] = (
        ""
    )
    full_name: Annotated[str, Field("Full name for OIDC applications. Stored as name in the entity's metadata.")] = ""
    email: Annotated[str, Field(
        "Email address, which no other entity may have. Stored as email in the entity's metadata."
    )] = ""  # fmt: skip
    password_hash: Annotated[
        str, Field("bcrypt or Argon2id hash of the user's password in another system.", sensitive=True)
    ] = ""
    disabled: Annotated[bool, Field("If true, the entity is disabled, and the user gets no invitation.")] = False
    policies: Annotated[tuple[str, ...], Field("Policies of the entity.", names_policy="acl")] = ()
    group_ids: Annotated[tuple[str, ...], Field("IDs of the groups that the entity joins.")] = ()
    grants: Annotated[dict[str, Any], Field("KV grants of the entity, as in sys/grants.")] = field(default_factory=dict)


class ResetParams(EntityId, LoginParams):
    remove_passkeys: Annotated[
        bool, Field("Remove the passkeys even if the user has 2FA. Requires the permission to use admin-destroy.")
    ] = False


class UserRoutes(RouteGroup):
    router: Router
    identity: IdentityStore
    accounts: Accounts
    revoker: CredentialRevoker
    invitations: Invitations
    recovery: Recovery
    self_service: SelfService
    unlock: Callable[[str, str], Awaitable[None]]  # takes a mount accessor and a username

    @update("user", not_in_vault=True, checks_absence=True)
    async def create_user(self, req: CoreRequest, p: NewUserParams) -> dict[str, Any]:
        """Create a userpass user with an entity, an alias, permissions for their own account, and an invitation.

        The caller must also be allowed to create each of these objects, and to update the groups.

        The policy MOUNT-own-login lets the user change their password and manage their sessions from this mount. Each
        step is authorized and audited as a subrequest. If one is denied, nothing changes.
        """
        if not _USERNAME_PATTERN.fullmatch(p.name):
            raise InvalidRequest(
                "name must have 1 to 128 letters without accents, digits, dots or hyphens, and begin and end with a "
                "letter or digit"
            )
        if p.password and p.password_hash:
            raise InvalidRequest("only one of password or password_hash may be provided")
        if len(p.group_ids) > _MAX_GROUPS:
            raise InvalidRequest(f"group_ids must not have more than {_MAX_GROUPS} entries")
        mount = _choose_mount([mount for mount in self.router if mount.entry.type == "userpass"], p.mount)
        subrequests, username = Subrequests(req), p.name.lower()
        if await _read(subrequests, f"{mount.point}users/{username}") is not None:
            req.forbid_replacement()
            raise InvalidRequest(f"a user named {username} already exists at {mount.point}")
        if await _read(subrequests, f"identity/entity/name/{p.name}") is not None:
            req.forbid_replacement()
            raise InvalidRequest(f"an entity named {p.name} already exists")

        policies = [*p.policies, await _own_account_policy(subrequests, mount)]
        fields: dict[str, Any] = {"name": p.name, "policies": policies} | ({"disabled": True} if p.disabled else {})
        profile = {"name": p.full_name.strip(), "email": p.email.strip()}
        if metadata := {key: value for key, value in profile.items() if value}:  # a policy may deny this parameter
            fields["metadata"] = metadata
        entity = await subrequests.send("update", "identity/entity", fields)
        entity_id: str = entity.data["id"]
        if await self.identity.emails.is_taken(self.identity.view(req), await self.identity.entity(req, entity_id)):
            raise InvalidRequest(TAKEN_MESSAGE)
        # Writing the alias would move it away from its current entity, together with that entity's logins.
        if await self.identity.entities.by_alias(self.identity.view(req), mount.entry.accessor, username) is not None:
            req.forbid_replacement()
            raise InvalidRequest(f"another entity still has the alias {username} at {mount.point}; offboard it first")
        alias = {"name": username, "mount_accessor": mount.entry.accessor, "canonical_id": entity_id}
        await subrequests.send("update", "identity/entity-alias", alias)
        if p.grants:
            grants_path = f"sys/grants/entity/id/{entity_id}"
            await subrequests.send("update", grants_path, {"grants": p.grants}, transactional)
        for group_id in p.group_ids:
            path = f"identity/group/id/{group_id}"
            if "/" in group_id or (group := await _read(subrequests, path)) is None:
                raise InvalidRequest(f'group with ID "{group_id[:64]}" does not exist')
            members = [*(group["member_entity_ids"] or ()), entity_id]
            await subrequests.send("update", path, {"member_entity_ids": members})
        await self.self_service.provision(req)  # so that an administrator can also generate a TOTP key for the user
        chosen = p.password or (random_id() if p.disabled else "")
        return await self._set_password(
            req, entity_id, mount, username, chosen, assigns_passkey=True, hashed=p.password_hash
        )

    @update("entity/id/{id}/reset-password", revokes=True, not_in_vault=True)
    async def reset_password(self, req: CoreRequest, p: ResetParams) -> Response:
        """Replace the password of an entity's userpass user, unlock the user, and revoke the entity's sessions.

        The entity's passkeys are deleted. If the user has 2FA, they instead remain as second factors that no longer
        replace the password, and the response lists them. The caller must also be allowed to update the user, and to
        use auth/token/revoke-accessor.

        remaining_logins names the entity's other logins, whose credentials stay valid. still_needed lists any steps
        without which the user cannot log in. Unlocking is skipped if the caller may not use sys/locked-users.
        Removing passkeys keeps the user's authenticator app and recovery codes.
        """
        entity, subrequests = await self.identity.entity(req, p.id), Subrequests(req)
        logins = await self.accounts.logins(req, entity, damaged=set())  # The revocation reports any damage.
        current = [login for login in logins if login.alias is not None and login.type == "userpass"]
        mount = _choose_mount([login.mount for login in current if login.mount is not None], p.mount)
        replaced = next(login for login in current if login.mount is mount)
        username = replaced.username
        if not _USERNAME_PATTERN.fullmatch(username):  # an alias can have any name, and this one becomes part of paths
            raise InvalidRequest(
                f"the name of the entity's alias on the auth mount {mount.point} is not a valid username"
            )
        policy = await _own_account_policy(subrequests, mount)
        if policy not in entity.policies:
            policies = [*display_policies(entity), policy]
            await subrequests.send("update", f"identity/entity/id/{entity.id}", {"policies": policies})
        revoked = await self.revoker.revoke(req, Event.PASSWORD_RESET, entity)
        # Whoever holds the invitation can create a passkey, which must not satisfy an enforcement without permission.
        may_assign = not missing_permission(req, Change(entity.id, added=frozenset({PASSKEY_METHOD_ID})))
        result = await self._set_password(req, entity.id, mount, username, p.password, assigns_passkey=may_assign)
        # Passkeys lose their binding even if the password is the same as before.
        await self.accounts.unbind_passkeys(req, logins)
        if p.remove_passkeys:
            await self._remove_passkeys(req, entity.id)
        with advice(revoked.warnings, "the user's passkeys"):
            result |= await self.identity.passkeys.wire(self.identity.view(req), entity.id)
        result |= {"notice": UNTRACKED_NOTICE, "revoked_sessions": revoked.sessions}
        fields, warnings = await self._report_reset(req, entity, replaced)
        response = Response(result | fields, warnings=[*revoked.warnings, *warnings])
        # Most users have tried several passwords, and may be locked out, before they request a new one.
        try:
            unlock = f"sys/locked-users/{mount.entry.accessor}/unlock/{username}"
            await subrequests.send("update", unlock, handler=noop_handler)
        except PermissionDenied:
            response.warnings = [
                *response.warnings,
                "You do not have permission to unlock users. If this user is locked out, they must wait for "
                "the lockout to expire.",
            ]
        else:
            req.after_commit.append(partial(self.unlock, mount.entry.accessor, username))
        return response

    async def _remove_passkeys(self, req: CoreRequest, entity_id: str) -> None:
        """Remove a user's passkeys. Also remove the hidden keys that stood for them and have no recovery codes, if the
        caller may. Nothing could satisfy those, and they would keep the user from setting up another factor."""
        identity = self.identity
        unusable = [
            method_id
            for method_id, key in (await identity.mfa.keys_of(identity.view(req), entity_id)).items()
            if key.passkey_only
            and not key.recovery_hashes
            and not missing_permission(req, Change(entity_id, removed=frozenset({method_id})))
        ]
        keys, passkeys = dict.fromkeys(unusable), await identity.passkeys_of(req, entity_id)
        await change_factors(identity, req, entity_id, as_administrator, keys=keys, remove_passkeys=passkeys)

    async def _report_reset(
        self, req: CoreRequest, entity: Entity, replaced: Login
    ) -> tuple[dict[str, Any], list[str]]:
        remaining, needs, warnings = list[str](), list[Need](), list[str]()
        with advice(warnings, "which other logins remain"):
            remaining = await self.recovery.remaining_logins(req, entity, replaced)
        if remaining:
            warnings.append(
                f"Only the password of {replaced.username} at {replaced.point} was replaced. The credentials of these "
                f"logins stay valid: {name_list(remaining)}."
            )
        with advice(warnings, "what the user needs to log in"):
            # A reset leaves the user's device for an external factor as it is.
            needs = [need for need in await self.recovery.needs(req, entity) if need.action != "replace_device"]
        fields, steps = report(entity, remaining, needs)
        return fields, [*warnings, *steps]

    async def _set_password(
        self,
        req: CoreRequest,
        entity_id: str,
        mount: Mount,
        username: str,
        chosen: str,
        *,
        assigns_passkey: bool,
        hashed: str = "",
    ) -> dict[str, Any]:
        """Write the userpass user with the ``hashed`` or ``chosen`` password, or with a random one and an invitation.
        Returns the response data.
        """
        password = chosen or random_id()
        data = {"password_hash": hashed} if hashed else {"password": password, "must_change_password": bool(chosen)}
        await Subrequests(req).send("update", f"{mount.point}users/{username}", data)
        invitation = None
        if not (chosen or hashed):
            invitation = await self.invitations.invite(
                req, entity_id, mount, username, password, assigns_passkey=assigns_passkey
            )
        return {
            "entity_id": entity_id,
            "invitation": invitation,
            "mount": mount.entry.path,
            "namespace": req.namespace.path,
            "username": username,
        }


def _choose_mount(mounts: list[Mount], path: str) -> Mount:
    """Return the userpass mount at ``path``. By default, prefer one that the login page offers."""
    if path:
        mounts = [mount for mount in mounts if mount.entry.path == f"{path.strip('/')}/"]
    if not mounts:
        raise InvalidRequest(
            "no matching userpass mount found; check the mount parameter, or run: caveau auth enable userpass"
        )
    return next((mount for mount in mounts if mount.entry.config.listing_visibility == "unauth"), mounts[0])


async def _own_account_policy(subrequests: Subrequests, mount: Mount) -> str:
    """Return the name of the policy with which a mount's users manage their own accounts. Create it if necessary."""
    if not LITERAL_MOUNT_PATH.fullmatch(mount.point):
        raise InvalidRequest(f"the path {mount.point} contains characters that have a meaning in policies")
    base, text = policy_name(mount.entry), policy_text(mount.entry.accessor, mount.point)
    for number in range(1, _MAX_POLICY_NAME_ATTEMPTS):
        name = f"{base}-{number}" if number > 1 else base
        stored = await _read(subrequests, f"sys/policies/acl/{name}")
        if stored is None:
            await subrequests.send("update", f"sys/policies/acl/{name}", {"policy": text}, transactional)
        if stored is None or stored["policy"] == text:
            return name
    raise InvalidRequest(
        f"failed to create the policy that lets users manage their own login: the name {base} and its numbered "
        f"variants, such as {base}-2, are all used by other policies; delete or rename one of them"
    )


async def _read(subrequests: Subrequests, path: str) -> Any:
    try:
        return (await subrequests.send("read", path)).data
    except NotFound:
        return None
