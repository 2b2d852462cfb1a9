"""Invitations: single-use tokens with which a userpass user chooses a password or creates a passkey.

An invitation is bound to one account, which only the server knows: the link contains no username. Until the invitation
is accepted, the account has a random password that never leaves the server. Accepting the invitation changes that
password, so any other password change also invalidates the invitation.
"""

import hashlib
import hmac
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass, field
from functools import partial
from typing import Annotated, Any, Final

from ....common.clock import Clock, rfc3339
from ....common.errors import InvalidCredentials, InvalidRequest, NotFound, existing
from ....framework import Field, Params, delete, read, update
from ....framework.wire import MAP
from ...access.requests.request import CoreRequest
from ...access.tokens.entry import random_id
from ...mounts.mounts import Mount
from ...mounts.route_groups import RouteGroup
from ..accounts import Account, Accounts
from ..base import EntityId
from ..mfa.changes import Change, Enrollments, change_factors
from ..mfa.status import TwoFactor, account_name
from ..passkeys.ceremonies import Ceremonies
from ..store.mfa_records import PASSKEY_METHOD_ID
from ..store.records import Invitation, Profile
from ..store.store import IdentityStore

_LIFETIME_SECONDS: Final = 7 * 86_400
_MAX_ENTITY_ID_LENGTH: Final = 128  # migrated entities may have IDs that are not UUIDs
_INVALID_MESSAGE: Final = "this invitation is not valid: it was used or withdrawn, or has expired"


class InvitationParams(Params):
    token: Annotated[str, Field("Token of the invitation.", sensitive=True)] = ""


class AcceptParams(InvitationParams):
    password: Annotated[str, Field("The password that the user has chosen.", sensitive=True)] = ""
    credential: Annotated[Mapping[str, Any], Field(
        "A new passkey: the result of navigator.credentials.create, as JSON. The password is then optional.",
        MAP, sensitive=True,
    )] = field(default_factory=dict)  # fmt: skip
    passkey_name: Annotated[str, Field("Name under which the passkey is listed.")] = ""


@dataclass
class Invitations:
    """Issues and validates the invitations of a namespace. An issuer may belong to an ancestor."""

    _identity: IdentityStore
    _accounts: Accounts
    _clock: Clock
    _identity_of: Callable[[str], Awaitable[IdentityStore]]  # by the namespace of a token

    async def invite(
        self, req: CoreRequest, entity_id: str, mount: Mount, username: str, password: str, *, assigns_passkey: bool
    ) -> dict[str, Any]:
        """Store an invitation, replacing any earlier one for the entity, and return its token and expiry time.

        ``password`` is the random password that the caller has just set for the user.
        """
        token, expire_time = f"{entity_id}.{random_id()}", self._clock.time() + _LIFETIME_SECONDS
        caller, issuers = req.caller, list[str]()
        for issuer_id, namespace in ((caller.entity_id, caller.namespace), *caller.creators):
            if issuer_id:
                issuers.append(await self._issuer(req, namespace, issuer_id))
        invitation = Invitation(
            _hash(token), mount.entry.accessor, username, password, expire_time, tuple(issuers), assigns_passkey
        )
        self._identity.invitations.put(self._identity.view(req), entity_id, invitation)
        return {"expire_time": rfc3339(expire_time), "token": token}

    async def _issuer(self, req: CoreRequest, namespace: str, entity_id: str) -> str:
        """Return the current entry of ``Invitation.issuers`` for an entity, which differs from all earlier ones if the
        entity has been merged or its invitations revoked. Raises InvalidRequest if the entity is deleted or disabled.
        """
        identity = await self._identity_of(namespace)
        profile = await identity.profile(identity.view(req), entity_id)
        if profile is None or profile.entity.disabled:
            raise InvalidRequest(_INVALID_MESSAGE)
        return f"{namespace}:{await identity.issuer_generations.current(identity.view(req), profile.id)}:{profile.id}"

    async def validate(self, req: CoreRequest, token: str) -> tuple[str, Invitation, Mount]:
        """Return the entity ID, the invitation and the auth mount for a token. Raises InvalidRequest if the token is
        invalid or has expired.
        """
        identity, entity_id = self._identity, token.rpartition(".")[0]
        well_formed = (
            token.isascii() and entity_id.replace("-", "").isalnum() and len(entity_id) <= _MAX_ENTITY_ID_LENGTH
        )
        invitation = await identity.invitations.get(self._identity.view(req), entity_id) if well_formed else None
        if invitation is None or not hmac.compare_digest(invitation.token_hash, _hash(token)):
            raise InvalidRequest(_INVALID_MESSAGE)
        return entity_id, invitation, await self.usable_mount(req, entity_id, invitation)

    async def usable_mount(self, req: CoreRequest, entity_id: str, invitation: Invitation) -> Mount:
        """Return the auth mount of an invitation. Raises InvalidRequest if the invitation can no longer be used."""
        for issuer in invitation.issuers:  # the issuer has seen the link, and could otherwise keep it for later
            namespace, _, issuer_id = issuer.split(":", 2)
            if issuer != await self._issuer(req, namespace, issuer_id):
                raise InvalidRequest(_INVALID_MESSAGE)
        entity = await self._identity.entities.get(self._identity.view(req), entity_id)
        if entity is not None and not entity.disabled and self._clock.time() < invitation.expire_time:
            for login in await self._accounts.logins(req, entity, former=False):
                if login.mount and (login.accessor, login.username) == (invitation.mount_accessor, invitation.username):
                    return login.mount
        raise InvalidRequest(_INVALID_MESSAGE)


class InvitationRoutes(RouteGroup):
    identity: IdentityStore
    accounts: Accounts
    invitations: Invitations
    ceremonies: Ceremonies
    two_factor: TwoFactor
    enrollments: Enrollments

    @update("invitation/lookup", auth=False, writes=False, not_in_vault=True, login_listener=True)
    async def lookup_invitation(self, req: CoreRequest, p: InvitationParams) -> dict[str, Any]:
        """Read the account to which an invitation belongs, without consuming the invitation."""
        _, invitation, mount = await self.invitations.validate(req, p.token)
        return _format_account(req, invitation, mount)

    @update(
        "invitation/passkey-options", auth=False, writes=False, node="active", not_in_vault=True, login_listener=True
    )
    async def prepare_invited_passkey(self, req: CoreRequest, p: InvitationParams) -> dict[str, Any]:
        """Return the options for navigator.credentials.create, with which an invited user creates a passkey."""
        entity_id, invitation, mount = await self.invitations.validate(req, p.token)
        # The enrollment is checked before the device creates a passkey.
        change = Change(entity_id, added=frozenset({PASSKEY_METHOD_ID}))
        await self.enrollments.authorize(req, change, assigned=invitation.assigns_passkey)
        profile = await self.identity.profile_of(req, entity_id)
        self._passkey_account(invitation, mount, profile)
        name = account_name(req.namespace, profile, mount)
        purpose = _passkey_purpose(invitation)
        return await self.ceremonies.creation_options(req, purpose, entity_id, name, (), strict=True)

    @update("invitation/accept", auth=False, not_in_vault=True, login_listener=True)
    async def accept_invitation(self, req: CoreRequest, p: AcceptParams) -> dict[str, Any]:
        """Set the password or passkey of an invited user. This issues no token: the user logs in afterwards."""
        entity_id, invitation, mount = await self.invitations.validate(req, p.token)
        # The sessions were revoked when the invitation was created.
        password = p.password or (random_id() if p.credential else "")
        try:
            await self.accounts.change_password(req, mount, invitation.username, invitation.password, password)
        except InvalidCredentials:
            raise InvalidRequest(
                "this invitation cannot be used: the account has changed since the invitation was created, or does "
                "not allow logins from your address"
            ) from None
        if p.credential:
            await self._add_passkey(req, entity_id, invitation, mount, p)
        self.identity.invitations.delete(self.identity.view(req), entity_id)
        return _format_account(req, invitation, mount)

    @read("entity/id/{id}/invitation", not_in_vault=True)
    async def read_invitation(self, req: CoreRequest, p: EntityId) -> dict[str, Any]:
        """Read the account and the expiry time of an entity's pending invitation. The token is not stored."""
        invitation = existing(await self.identity.invitations.get(self.identity.view(req), p.id))
        try:
            return _format_account(req, invitation, await self.invitations.usable_mount(req, p.id, invitation))
        except InvalidRequest:
            raise NotFound from None

    @delete("entity/id/{id}/invitation", loses="details", restricts=True, not_in_vault=True)
    async def withdraw_invitation(self, req: CoreRequest, p: EntityId) -> None:
        """Withdraw the pending invitation of an entity."""
        self.identity.invitations.delete(self.identity.view(req), p.id)

    def _passkey_account(self, invitation: Invitation, mount: Mount, profile: Profile) -> Account:
        """Return the account that the entity's passkeys log in to. Raises InvalidRequest if it is not the invited one.

        An entity that was adopted from Vault can have several accounts on a mount, but only one of them has passkeys.
        """
        account = existing(self.accounts.account_on(mount, profile))
        if account.username != invitation.username:
            raise InvalidRequest("a passkey would log in as another user of the same entity: choose a password instead")
        return account

    async def _add_passkey(
        self, req: CoreRequest, entity_id: str, invitation: Invitation, mount: Mount, p: AcceptParams
    ) -> None:
        """Store an invited user's passkey. Raises InvalidRequest if it is invalid or cannot replace the password."""
        profile = await self.identity.profile_of(req, entity_id)
        account = self._passkey_account(invitation, mount, profile)
        binding = await account.bind(req)
        if not p.password:
            await account.mark_passkey_only(req)
        purpose = _passkey_purpose(invitation)
        passkey, _ = await self.ceremonies.register(
            req, purpose, entity_id, p.credential, p.passkey_name, mount_accessor=mount.entry.accessor, binding=binding
        )
        if not passkey.binding:
            raise InvalidRequest(
                "this passkey cannot replace a password; use a device that asks for a PIN or biometrics"
            )
        authority = partial(self.enrollments.authorize, assigned=invitation.assigns_passkey)
        await change_factors(self.identity, req, entity_id, authority, add_passkeys=[passkey])
        status = await self.two_factor.status(req, profile)
        await self.enrollments.close(req, profile, status.enforcements)


def _passkey_purpose(invitation: Invitation) -> str:
    return f"invitation {invitation.token_hash}"


def _format_account(req: CoreRequest, invitation: Invitation, mount: Mount) -> dict[str, Any]:
    """Return the response fields that describe an invitation: its user name, auth mount, namespace and expiration
    time.
    """
    return {
        "expire_time": rfc3339(invitation.expire_time),
        "mount": mount.entry.path,
        "namespace": req.namespace.path,
        "username": invitation.username,
    }


def _hash(token: str) -> str:
    """Hash a token. One round is enough, since it has 142 random bits."""
    return hashlib.sha256(token.encode()).hexdigest()
