"""Dynamic AWS credentials: ``creds`` and ``sts``."""

import re
from dataclasses import replace
from typing import Annotated

from ...clouds.aws.api import AwsApi, AwsError
from ...common.errors import InvalidRequest
from ...framework import Context, Field, Intent, Lease, Request, Response, read, renew, revoke, update
from ...framework.clients.json_api import settle
from ...framework.concurrency.tasks import NamedLocks
from ...framework.leases import recover as recovers
from ...framework.storage import View
from ...framework.wire import SECONDS
from ..failures import notify_on_failure
from ..stored_roles import RoleName
from . import sessions, users
from .config import ConfigRoutes, RootConfig, generate_username
from .roles import ASSUMED, FEDERATION, SESSION, USER, AwsRoles, Role

_CREATE_EVENT = "aws/creds-create"
_MAX_NAME_LENGTH = 64  # of a user or session
_DEFAULT_STS_TTL_SECONDS = 3600
_CREATION_WINDOW_SECONDS = 600  # allows for request duration and clock skew


class CredentialParams(RoleName):
    role_arn: Annotated[str, Field("ARN of the AWS role to assume, if the Caveau role allows several.")] = ""
    role_session_name: Annotated[str, Field("Session name of the assumed role. Defaults to a generated name.")] = ""
    ttl: Annotated[int, Field("Lifetime of temporary credentials. Default: default_sts_ttl, or one hour.", SECONDS)] = 0
    mfa_code: Annotated[str, Field("Code from the MFA device in mfa_serial_number.", sensitive=True)] = ""


class CredentialRoutes(ConfigRoutes, AwsRoles):
    def __init__(self, context: Context) -> None:
        super().__init__(context)
        self._user_locks = NamedLocks()  # by name, which a template may repeat

    @read("creds/{name:account}", writes=True, external=True)
    @update("creds/{name:account}", external=True)
    @read("sts/{name:account}", writes=True, external=True)
    @update("sts/{name:account}", external=True)
    async def create_credentials(self, req: Request, p: CredentialParams) -> Response:
        """Generate AWS credentials.

        The creds and sts paths are equivalent, except for roles that were created with policy or arn. An IAM user is
        deleted when its lease expires or is revoked. Temporary credentials expire automatically.
        """
        with notify_on_failure(self.system, [_CREATE_EVENT], req.path, {"name": p.name}):
            response = await self._create_credentials(req, p)
        req.notify(_CREATE_EVENT, lambda: {"name": p.name})
        return response

    async def _create_credentials(self, req: Request, p: CredentialParams) -> Response:
        """Issue credentials for the role ``p.name``: a new IAM user, or STS credentials (assumed role, federation token
        or session token) with a non-renewable lease.
        """
        role, api = await self.system.transact(lambda view: self._role_and_api(view, p.name))
        kind = _credential_type(role, is_sts=req.path.startswith("sts/"))
        display_name = req.client.display_name if req.client else ""
        client, name = _sanitize_name(display_name), _sanitize_name(p.name)

        def new_name(type_: str) -> str:
            return generate_username(api.config.username_template, type_, client, name, self.clock.time())

        if kind == USER:
            return await self._create_user(req, p.name, role, api, new_name("IAM"))
        mount_max_ttl = self.system.max_ttl()
        ttl = min(
            p.ttl or role.default_sts_ttl or _DEFAULT_STS_TTL_SECONDS, role.max_sts_ttl or mount_max_ttl, mount_max_ttl
        )
        if kind == ASSUMED:
            session = _sanitize_name(p.role_session_name) or new_name("IAM")
            data = await sessions.assume_role(api, role, _select_role_arn(role, p), session[:_MAX_NAME_LENGTH], ttl)
        elif kind == FEDERATION:
            data = await sessions.get_federation_token(api, role, new_name("STS"), ttl)
        else:
            data = await sessions.get_session_token(api, role, p.mfa_code, ttl)
        return Response(data, lease=Lease("sts", data["ttl"], renewable=False))

    async def _role_and_api(self, view: View, name: str) -> tuple[Role, AwsApi[RootConfig]]:
        """Load a role and the API client. Raises InvalidRequest if the role does not exist.

        Call this outside the request's transaction, which would fail if the configuration changed.
        """
        role = await self.role(view, name)
        if role is None:
            raise InvalidRequest(f'Role "{name}" not found')
        return role, await self.api(view)

    async def _create_user(self, req: Request, name: str, role: Role, api: AwsApi[RootConfig], user: str) -> Response:
        """Create the IAM user ``user`` for the role ``name``, and return its access key with a lease."""
        if len(user) > _MAX_NAME_LENGTH:
            raise InvalidRequest(
                f"username_template produces a name with more than {_MAX_NAME_LENGTH} characters: use truncate"
            )
        async with self._user_locks(user):
            identity = await self._create_empty_user(req, api, user, role)
            key = await users.provision(api, user, role, name)
        data = {"access_key": key.key_id, "secret_key": key.secret, "session_token": None, "security_token": None}
        lease = Lease("creds", internal={"username": user, "role": name, **identity})
        return Response(data, lease=await self._with_configured_ttl(lease))

    async def _create_empty_user(self, req: Request, api: AwsApi[RootConfig], user: str, role: Role) -> dict[str, str]:
        """Create a user, and record its unique ID in an intent of the request before it gets any key or permission."""
        async with self.system.intend("creds", {"username": user, "empty": True}) as intent:
            try:
                identity = await users.create(api, user, role)
            except AwsError as error:
                if error.refused and error.code:  # Without a code, the response may be a success that was cut off.
                    await settle(self.system, intent)
                if error.code == "EntityAlreadyExists":
                    raise InvalidRequest(
                        f"the user {user} already exists: add {{{{random 20}}}} to username_template"
                    ) from None
                raise
            await req.intend("creds", {"username": user, **identity})
            await settle(self.system, intent)
        return identity

    async def _with_configured_ttl(self, lease: Lease) -> Lease:
        """Return the lease with the TTL and maximum TTL from ``config/lease``."""
        lifetime = await self.system.transact(self.lease_config)
        return replace(lease, ttl=lifetime.lease, max_ttl=lifetime.lease_max)

    @renew("creds")
    async def renew_user(self, req: Request, lease: Lease, increment: int) -> Lease:
        """Return the lease of an IAM user with the currently configured TTLs, for a renewal. Raises InvalidRequest if
        its role was deleted.
        """
        if "role" in lease.internal:  # older leases do not record the role
            await self.role_to_renew(req.storage, lease.internal["role"])
        return await self._with_configured_ttl(lease)

    @revoke("creds", external=True)
    async def remove_user(self, req: Request, lease: Lease) -> None:
        """Delete the IAM user of a lease. Raises InvalidRequest if the mount now manages another AWS account."""
        api, user = await self.system.transact(self.api), lease.internal["username"]
        account = lease.internal.get("account")  # older leases do not record it
        async with self._user_locks(user):
            existed = await users.remove(api, user, lease.internal.get("user_id", ""))
        if not existed and account and await users.own_account(api) not in ("", account):
            raise InvalidRequest(
                f"the user {user} belongs to the AWS account {account}: write credentials of that account to "
                "config/root, or delete the user there and force the revocation"
            )

    @revoke("sts")
    async def revoke_session(self, req: Request, lease: Lease) -> None:
        """Do nothing, because STS credentials cannot be revoked."""

    @recovers("creds")
    async def undo_creation(self, req: Request, intent: Intent) -> None:
        """Delete the IAM user of a failed request, unless the name belongs to another user."""
        user, user_id = intent.details["username"], intent.details.get("user_id", "")
        api = await self.system.transact(self.api)
        async with self._user_locks(user):
            if user_id:
                await users.remove(api, user, user_id)
                return
            created = await users.creation_time(api, user)
            if created is None or created <= intent.time - _CREATION_WINDOW_SECONDS:
                return
            if intent.details.get("empty"):  # A user with a key or policy is not the one that this request created.
                await users.remove_if_empty(api, user)
            else:  # 0.9.0 recorded only the name.
                await users.remove(api, user)


def _credential_type(role: Role, *, is_sts: bool) -> str:
    """Return the credential type for a request.

    Legacy roles must not issue an IAM user through ``sts``, because it could have more permissions. Raises
    InvalidRequest if the role has no type for the path.
    """
    allowed = (ASSUMED, FEDERATION, SESSION) if is_sts else (USER,)
    # An update clears ``legacy``, but keeps both types of a role that was created with ``policy``.
    path_selects = role.legacy or len(role.credential_types) > 1
    kinds = [kind for kind in role.credential_types if kind in allowed or not path_selects]
    if not kinds:
        path, kind = ("sts" if is_sts else "creds"), role.credential_types[0]
        raise InvalidRequest(
            f"attempted to retrieve {kind} credentials through the {path} path; this is not allowed for legacy roles"
        )
    return kinds[0]


def _select_role_arn(role: Role, p: CredentialParams) -> str:
    """Return the ARN of the AWS role to assume. Raises InvalidRequest if it is ambiguous or not allowed."""
    if not p.role_arn and len(role.role_arns) != 1:
        raise InvalidRequest("did not supply a role_arn parameter and unable to determine one")
    if p.role_arn and p.role_arn not in role.role_arns:
        raise InvalidRequest(f'role_arn "{p.role_arn[:256]}" not in allowed role arns for Vault role "{p.name}"')
    return p.role_arn or role.role_arns[0]


def _sanitize_name(name: str) -> str:
    """Replace the characters that AWS does not allow in a name with underscores."""
    return re.sub(r"[^a-zA-Z0-9+=,.@_-]", "_", name)
