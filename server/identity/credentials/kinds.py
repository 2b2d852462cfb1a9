"""The table of credentials: who can obtain each kind, and which events revoke it.

The tables in docs/details/revocation.md are generated from ``Event`` and ``KINDS``.
"""

from collections.abc import Awaitable, Callable, Collection, Sequence
from enum import Enum
from typing import Final

from ....common.records import record_class
from ....storage.transactions.prefix_deletion import delete_prefix
from ....storage.transactions.store import Store
from ...access.tokens.join_tokens import JOIN_TOKEN_PREFIX
from ...access.tokens.tokens import TokenStore
from ...mounts.layout import MACHINE_CERTIFICATES
from .actions import TOKEN_FOLDER, Revocation, RevocationActions, revoke_all_tokens


class Event(Enum):
    """Something that revokes credentials. The value is its name in the documentation, and what causes it."""

    LOGGED_OUT = "Logout", "One token is revoked, together with its child tokens."
    SESSIONS_REVOKED = "Revoke all sessions", "`caveau user revoke-sessions -all`, or **Log out all sessions**"
    PASSWORD_CHANGED = "Change password", "`caveau user change-password`, unless `-keep-sessions` is set"
    PASSWORD_RESET = "Reset password", "`caveau user reset-password`, or **Reset password**"
    LOST_PHONE = "Lost phone", "`caveau user lost-phone`, or **Lost phone**"
    MACHINE_REVOKED = "Revoke machine", "`caveau machine new-code -revoke`"
    PASSWORD_OVERWRITTEN = "Overwrite password", "`auth/userpass/users/NAME` gets a different password."
    ACCOUNT_DELETED = "Delete account", "A userpass user or an AppRole is deleted."
    ALIAS_REMOVED = "Remove alias", "An entity alias is deleted, renamed or moved to another entity."
    AUTH_DISABLED = "Disable auth method", "`caveau auth disable`"
    DISABLED = "Disable", "The entity is disabled."
    MERGED = "Merge", "The entity is merged into another entity."
    DELETED = "Delete entity", "The entity is deleted through the identity API."
    OFFBOARDED = "Offboard", "`caveau user offboard`, or **Delete** on the user's page"
    REPAIRED = "Repair", "`caveau operator repair -revoke-tokens` or `operator lockdown`, which apply to all users"


@record_class(frozen=True, slots=True)
class Kind:
    """A kind of credential.

    The events in ``revoked_by`` call ``revoke``, except that a repair calls ``revoke_all`` or else deletes ``folder``.
    The events in ``invalid_after`` need no action, because they remove something on which the credential depends. Those
    in ``suspended_by`` do the same, but can be undone. ``folder`` is where each namespace stores the credentials.

    ``label`` is the plain name that a confirmation shows, which similar kinds share. With ``auth_type``, only an entity
    with a login of that auth method can have the credential.
    """

    name: str
    label: str
    obtained_by: str
    revoked_by: Collection[Event] = ()
    revoke: Callable[[RevocationActions, Revocation], Awaitable[None]] | None = None
    revoke_all: Callable[[Store, TokenStore, Sequence[str]], Awaitable[object]] | None = None
    folder: str = ""
    invalid_after: Collection[Event] = ()
    suspended_by: Collection[Event] = ()
    auth_type: str = ""


_RECOVERY: Final = {Event.PASSWORD_RESET, Event.LOST_PHONE}
_THEFT: Final = {*_RECOVERY, Event.MACHINE_REVOKED}  # an attacker may have had the account
_ALL_SESSIONS: Final = {Event.SESSIONS_REVOKED, Event.PASSWORD_CHANGED, Event.ACCOUNT_DELETED, *_THEFT}
_LOGIN_REMOVED: Final = {Event.PASSWORD_OVERWRITTEN, Event.ALIAS_REMOVED}
_PASSWORD_REPLACED: Final = {Event.PASSWORD_CHANGED, Event.PASSWORD_OVERWRITTEN, Event.ACCOUNT_DELETED}
_LOGIN_SUSPENDED: Final = {Event.ALIAS_REMOVED, Event.AUTH_DISABLED, Event.DISABLED}
_DELETION: Final = {Event.DELETED, Event.OFFBOARDED}
_ID_REMOVED: Final = {*_DELETION, Event.MERGED}
_MACHINE_REMOVED: Final = {*_ID_REMOVED, Event.ACCOUNT_DELETED, Event.ALIAS_REMOVED, Event.AUTH_DISABLED}

TOKEN: Final = Kind(
    "Token, with its child tokens",
    "sessions",
    "A user who logs in",
    revoked_by={*_ALL_SESSIONS, *_DELETION, Event.REPAIRED},
    revoke=RevocationActions.revoke_sessions,
    revoke_all=revoke_all_tokens,
    folder=TOKEN_FOLDER,
    invalid_after={Event.LOGGED_OUT, Event.AUTH_DISABLED},
    suspended_by={Event.DISABLED},
)
KINDS: Final = (
    TOKEN,
    Kind(
        "Batch token from a login",
        "sessions",
        "A user whose auth method issues batch tokens",
        revoked_by={Event.REPAIRED},
        revoke_all=lambda store, tokens, prefixes: tokens.revoke_batch_tokens(store, prefixes),
        invalid_after={*_ALL_SESSIONS, *_DELETION, Event.AUTH_DISABLED},
        suspended_by={Event.DISABLED},
    ),
    Kind(
        "Lease, such as a database login",
        "dynamic credentials",
        "A service token or its batch token, if their policies allow it",
        invalid_after={*TOKEN.revoked_by, Event.LOGGED_OUT, Event.AUTH_DISABLED},
    ),
    Kind(
        "Lease of a batch token from a login",
        "dynamic credentials",
        "A batch token whose policies allow it",
        invalid_after={*TOKEN.revoked_by, Event.AUTH_DISABLED},
    ),
    Kind(
        "Orphan token or wrapping token",
        "orphan and wrapping tokens",
        "A token whose policies allow it",
        invalid_after={Event.REPAIRED},
    ),
    Kind(
        "Login that waits for MFA",
        "unfinished logins",
        "A user who has passed the first factor",
        revoked_by={*_ALL_SESSIONS, *_LOGIN_REMOVED, *_ID_REMOVED, Event.DISABLED},
        revoke=RevocationActions.discard_pending_logins,
        invalid_after={Event.REPAIRED},  # it is kept in memory, and a repair needs a restart
        suspended_by={Event.AUTH_DISABLED},
    ),
    Kind(
        "OIDC authorization code",
        "unfinished logins",
        "A token with an entity that is assigned to the client",
        revoked_by={*_ALL_SESSIONS, Event.DISABLED},
        revoke=RevocationActions.revoke_access_tokens,
        invalid_after={*_ID_REMOVED, Event.LOGGED_OUT, Event.AUTH_DISABLED, Event.REPAIRED},
    ),
    Kind(
        "OIDC refresh token with its access tokens, or login to a protected application",
        "logins to applications",
        "An application that a direct login has authorized",
        revoked_by={*_ALL_SESSIONS, *_LOGIN_REMOVED, *_ID_REMOVED, Event.AUTH_DISABLED, Event.DISABLED, Event.REPAIRED},
        revoke=RevocationActions.revoke_refresh_tokens,
        folder="identity/refresh-grant/",
        invalid_after={Event.LOGGED_OUT},
    ),
    Kind(
        "OIDC access token without a refresh token",
        "logins to applications",
        "An application with an authorization code",
        revoked_by={*_ALL_SESSIONS, Event.DISABLED, Event.OFFBOARDED},
        revoke=RevocationActions.revoke_access_tokens,
        invalid_after={*_ID_REMOVED, Event.REPAIRED},
    ),
    Kind(
        "Invitation for the user",
        "their own invitation",
        "A caller who may set the user's password",
        revoked_by={*_RECOVERY, *_PASSWORD_REPLACED, *_ID_REMOVED, *_LOGIN_SUSPENDED, Event.REPAIRED},
        revoke=RevocationActions.withdraw_invitation,
        folder="identity/invitation/",
        auth_type="userpass",
    ),
    Kind(
        "Invitation that the user issued",
        "invitations for others",
        "A user who may set another user's password",
        revoked_by={*_THEFT, Event.DISABLED, Event.OFFBOARDED},
        revoke=RevocationActions.withdraw_issued_invitations,
        invalid_after={*_ID_REMOVED, Event.REPAIRED},
    ),
    Kind(
        "Approval that the user gave to a pending request",
        "approvals of pending requests",
        "A member of a group that the control group names",
        revoked_by={*_THEFT, Event.OFFBOARDED},
        revoke=RevocationActions.withdraw_approvals,
        invalid_after={Event.DELETED, Event.REPAIRED},
        suspended_by={Event.DISABLED},
    ),
    Kind(
        "Unused join code that the user issued",
        "join codes for others",
        "A user who may generate a machine's secret ID",
        revoked_by={*_THEFT, *_DELETION, Event.DISABLED},
        revoke=RevocationActions.revoke_join_codes,
        invalid_after={Event.REPAIRED},
    ),
    Kind(
        "Unused Raft join token that the user issued",
        "Raft join tokens",
        "A user with `sudo` on `sys/storage/raft/join-token`",
        revoked_by={*_THEFT, *_DELETION, Event.DISABLED, Event.REPAIRED},
        revoke=RevocationActions.revoke_join_tokens,
        revoke_all=lambda store, tokens, prefixes: delete_prefix(store, JOIN_TOKEN_PREFIX),
    ),
    Kind(
        "Passkey in place of a password",
        "logins with a passkey",
        "A direct login with the password or a current factor, or an invited user",
        invalid_after={*_RECOVERY, *_DELETION, *_PASSWORD_REPLACED},
        suspended_by=_LOGIN_SUSPENDED,
        auth_type="userpass",
    ),
    Kind(
        "Passkey of a user without 2FA, as a future second factor",
        "passkeys that are not second factors",
        "A direct login with the password, or an invited user",
        revoked_by={*_PASSWORD_REPLACED, Event.PASSWORD_RESET},
        revoke=RevocationActions.remove_passkeys,
        invalid_after={Event.LOST_PHONE, *_DELETION},
        auth_type="userpass",
    ),
    Kind(
        "Second factor: TOTP key, recovery code or passkey",
        "second factors",
        "A direct login with proof of a current factor, or an MFA administrator",
        revoked_by={Event.LOST_PHONE},
        revoke=RevocationActions.remove_factors,
        invalid_after=_DELETION,  # see Requirements.release_entity
        suspended_by={Event.DISABLED},
    ),
    Kind(
        "Webhook",
        "webhooks",
        "A token that may write the webhook and subscribe to its events",
        revoked_by={*_THEFT, Event.OFFBOARDED},
        revoke=RevocationActions.revoke_webhooks,
        invalid_after={Event.ACCOUNT_DELETED, Event.DELETED},
        suspended_by=_LOGIN_SUSPENDED,
    ),
    Kind(
        "Certificate of a machine",
        "TLS certificates",
        "A machine that has been given its names",
        revoked_by={*_MACHINE_REMOVED, Event.MACHINE_REVOKED, Event.DISABLED},
        revoke=RevocationActions.revoke_certificates,
        folder=MACHINE_CERTIFICATES,
        auth_type="approle",
    ),
    Kind(  # This follows the certificates, because it deletes their list.
        "Name for a machine's certificates",
        "DNS names",
        "A machine, from a user who may update its AppRole and use `sign-verbatim`",
        revoked_by=_MACHINE_REMOVED,
        revoke=RevocationActions.release_certificate_names,
        folder=MACHINE_CERTIFICATES,
        auth_type="approle",
    ),
    Kind(
        "ID token or identity token",
        "ID tokens",
        "An application with an authorization code, or a token with an entity",
    ),
    Kind(
        "AppRole secret ID that the user generated, or another certificate without a lease",
        "secret IDs and other certificates",
        "A token whose policies allow it",
    ),
)
