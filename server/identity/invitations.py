"""Invitations: single-use tokens with which a userpass user chooses a password.

An invitation is bound to one account, which only the server knows: the link contains no username. Until the invitation
is accepted, the account has a random password that never leaves the server. Accepting the invitation changes that
password, so any other password change also invalidates the invitation.
"""

from __future__ import annotations

import hashlib
import hmac
from typing import Annotated, Any, Final

from ...framework import Engine, Field, Params, Request, delete, update
from ...framework.clock import rfc3339
from ...framework.errors import InvalidCredentials, InvalidRequest
from ...storage.prefix import PrefixView
from ..mounts.mounts import Mount
from ..requests.request import CoreRequest
from ..tokens.tokens import random_id
from .records import Invitation
from .sessions import EntityId, password_logins

_LIFETIME_SECONDS: Final = 7 * 86_400
_MAX_ENTITY_ID_LENGTH: Final = 128  # migrated entities may have IDs that are not UUIDs
_INVALID_MESSAGE: Final = "this invitation is not valid: it was used or withdrawn, or has expired"


class InvitationParams(Params):
    token: Annotated[str, Field("Token of the invitation.", sensitive=True)] = ""


class AcceptParams(InvitationParams):
    password: Annotated[str, Field("The password that the user has chosen.", sensitive=True)] = ""


class InvitationRoutes(Engine):
    @update("invitation/lookup", auth=False, writes=False)
    async def lookup_invitation(self, req: CoreRequest, p: InvitationParams) -> dict[str, Any]:
        """Read the account to which an invitation belongs, without consuming the invitation."""
        _, invitation, mount = await _validate_invitation(req, p.token)
        return _format_account(req, invitation, mount)

    @update("invitation/accept", auth=False)
    async def accept_invitation(self, req: CoreRequest, p: AcceptParams) -> dict[str, Any]:
        """Set the password of an invited user. This issues no token: the user logs in as usual afterwards."""
        entity_id, invitation, mount = await _validate_invitation(req, p.token)
        path, storage = f"users/{invitation.username}/change-password", PrefixView(req.root, mount.prefix)
        # The sessions were revoked when the invitation was created.
        data = {"password": invitation.password, "new_password": p.password, "keep_sessions": True}
        try:
            await mount.engine.handle(Request("update", path, storage, data, remote_address=req.remote_address))
        except InvalidCredentials:
            raise InvalidRequest(
                "this invitation cannot be used: the account has changed since, or may not log in from your address"
            ) from None
        req.tenant.identity.invitations.delete(req.root, entity_id)
        return _format_account(req, invitation, mount)

    @delete("entity/id/{id}/invitation", loses="details")
    async def withdraw_invitation(self, req: CoreRequest, p: EntityId) -> None:
        """Withdraw the pending invitation of an entity."""
        req.tenant.identity.invitations.delete(req.root, p.id)


def invite(req: CoreRequest, entity_id: str, mount: Mount, username: str, password: str) -> dict[str, Any]:
    """Store an invitation, replacing any earlier one for the entity, and return its token and expiry time.

    ``password`` is the random password that the caller has just set for the user.
    """
    token, expire_time = f"{entity_id}.{random_id()}", req.tenant.clock.time() + _LIFETIME_SECONDS
    invitation = Invitation(_hash(token), mount.entry.accessor, username, password, expire_time)
    req.tenant.identity.invitations.put(req.root, entity_id, invitation)
    return {"expire_time": rfc3339(expire_time), "token": token}


async def _validate_invitation(req: CoreRequest, token: str) -> tuple[str, Invitation, Mount]:
    """Return the entity ID, the invitation and the auth mount for a token. Raises InvalidRequest if the token is
    invalid or has expired.
    """
    identity, entity_id = req.tenant.identity, token.rpartition(".")[0]
    well_formed = token.isascii() and entity_id.replace("-", "").isalnum() and len(entity_id) <= _MAX_ENTITY_ID_LENGTH
    invitation = await identity.invitations.get(req.root, entity_id) if well_formed else None
    if invitation is None or not hmac.compare_digest(invitation.token_hash, _hash(token)):
        raise InvalidRequest(_INVALID_MESSAGE)
    entity = await identity.entities.get(req.root, entity_id)
    if entity is not None and not entity.disabled and req.tenant.clock.time() < invitation.expire_time:
        for mount, alias in password_logins(req, entity):
            if (alias.mount_accessor, alias.name.lower()) == (invitation.mount_accessor, invitation.username):
                return entity_id, invitation, mount
    raise InvalidRequest(_INVALID_MESSAGE)


def _format_account(req: CoreRequest, invitation: Invitation, mount: Mount) -> dict[str, Any]:
    """Return the response fields that describe an invitation: its user name, auth mount, namespace and expiration
    time.
    """
    return {
        "expire_time": rfc3339(invitation.expire_time),
        "mount": mount.entry.path,
        "namespace": req.tenant.namespace.path,
        "username": invitation.username,
    }


def _hash(token: str) -> str:
    """Hash a token. One round is enough, since it has 142 random bits."""
    return hashlib.sha256(token.encode()).hexdigest()
