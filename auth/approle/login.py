"""AppRole login, token renewal, and the removal of expired secret IDs."""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import replace
from typing import Annotated, Any, override

from ...common.errors import InvalidCredentials, InvalidRequest
from ...common.formats.cidr import address_in
from ...framework import Auth, Context, Field, NoParams, Params, Request, Response, View, update
from ...framework.accounts import JOIN_CODE_METADATA_KEY, IssuedInternal
from ...framework.messages import tidying
from ...framework.storage import ReadView
from ...framework.stored_record import to_stored
from ..account_uids import token_uid
from ..sweeps import Sweeper
from .roles import Role
from .secret_ids import SecretId, SecretIds, intersect_cidrs
from .settings import RoleSettings

_INVALID_CREDENTIALS_MESSAGE = "invalid role or secret ID"
_SWEEP_BATCH_SIZE = 200
_LAST_LOGIN_PRECISION_SECONDS = 60  # so that services which start together do not conflict with each other


class LoginParams(Params):
    role_id: Annotated[str, Field("ID of the role.")] = ""
    secret_id: Annotated[str, Field("Secret ID of the role.", sensitive=True)] = ""


class AppRole(RoleSettings, SecretIds):
    """Authenticate with a role ID and a secret ID."""

    def __init__(self, context: Context) -> None:
        super().__init__(context)
        self.sweeper = Sweeper(context, "secret ids")

    @update("login", auth=False, login="role_id")
    async def login(self, req: Request, p: LoginParams) -> Response:
        """Log in with a role ID and, if the role requires one, a secret ID."""
        if not p.role_id:
            raise InvalidRequest("missing role_id")
        storage = req.storage
        role = await self.get_role_by_id(storage, p.role_id)
        if role is None:
            raise InvalidCredentials(_INVALID_CREDENTIALS_MESSAGE, known=False)
        if role.secret_id_bound_cidrs and not address_in(req.remote_address, role.secret_id_bound_cidrs):
            raise InvalidRequest(f'source address "{req.remote_address}" unauthorized by CIDR restrictions on the role')
        meta, token_cidrs = {"role_name": role.name}, tuple[str, ...]()
        if role.bind_secret_id:
            if not p.secret_id:
                raise InvalidRequest("missing secret_id")
            meta, token_cidrs = await self._consume_secret_id(req, role, p.secret_id)
        auth = role.settings.auth(
            req.remote_address,
            meta=meta,
            alias_name=role.role_id,
            alias_meta=meta,
            internal={"role_name": role.name, "uid": role.uid},
        )
        if token_cidrs:
            # The role's CIDRs may have changed since the secret ID was created, or the role may bind tokens to the
            # login address, so only the intersection is allowed.
            auth.bound_cidrs = intersect_cidrs(token_cidrs, [cidr for cidr in auth.bound_cidrs if cidr] or token_cidrs)
            if not auth.bound_cidrs:  # An empty list would allow all addresses.
                raise InvalidRequest("the secret ID has token_bound_cidrs outside the addresses that the role allows")
        self.sweeper.start_if_due(self._sweep)
        return Response(auth=auth)

    @override
    async def login_role(self, req: Request, p: LoginParams) -> str:
        """Return the name of the role with the login's role ID, or an empty string if there is none. The secret ID is
        not checked.
        """
        role = await self.get_role_by_id(req.storage, p.role_id)
        return "" if role is None else role.name

    @override
    async def is_exempt_from_lockout(self, req: Request, p: LoginParams) -> bool:
        """Exempt the secret IDs of join codes. A host with a revoked one would otherwise lock out its replacement."""
        if (role := await self.get_role_by_id(req.storage, p.role_id)) is None:
            return False
        entry = await self.get_secret_id(req.storage, role, self._hash_secret_id(role, p.secret_id.strip()))
        return entry is not None and JOIN_CODE_METADATA_KEY in entry.metadata

    async def _consume_secret_id(
        self, req: Request, role: Role, secret_id: str
    ) -> tuple[dict[str, str], tuple[str, ...]]:
        """Validate a secret ID and consume one use. Return the metadata and the bound CIDRs for the new token.

        Raises InvalidCredentials if the secret ID is unknown, has expired, or does not allow the client's address.
        """
        hashed = await self.resolve_secret_id_hash(req.storage, role, secret_id)
        entry = await self.get_secret_id(req.storage, role, hashed)
        if entry is None:
            raise InvalidCredentials(_INVALID_CREDENTIALS_MESSAGE, known=True)
        if entry.cidr_list and not address_in(req.remote_address, entry.cidr_list):
            # The error does not reveal that the secret ID is valid. The failure does not count towards lockout;
            # otherwise one machine that changed its address would lock out all others that use this role.
            reason = f"the secret ID does not allow logins from {req.remote_address}"
            raise InvalidCredentials(_INVALID_CREDENTIALS_MESSAGE, known=True, reason=reason, counts=False)
        if entry.num_uses == 1:
            await self.remove_secret_id(req.storage, role.uid, hashed)
        elif entry.num_uses or self._must_record_login(entry):
            updated = replace(entry, num_uses=max(entry.num_uses - 1, 0), updated=self.clock.time())
            req.storage.put(f"secret/{role.uid}/{hashed}", to_stored(updated))
        return {**entry.metadata, "role_name": role.name}, entry.token_bound_cidrs

    def _must_record_login(self, entry: SecretId) -> bool:
        """For the secret ID of a join code, ``updated`` is the time of the last login."""
        return JOIN_CODE_METADATA_KEY in entry.metadata and (
            entry.updated == entry.created or abs(self.clock.time() - entry.updated) >= _LAST_LOGIN_PRECISION_SECONDS
        )

    @override
    async def renew_login(self, req: Request, auth: Auth) -> Auth:
        """Return ``auth`` with the role's current TTLs for a token renewal, even if the role's policies have changed.
        Raises InvalidRequest if the role was deleted.
        """
        role = await self.get_role(req.storage, auth.internal.get("role_name", ""))
        account = self.login_account(IssuedInternal(auth.internal, auth.issue_time))
        if role is None or not await self.has_account(req.storage, account):
            raise InvalidRequest("the role of this token has been deleted, so the token cannot be renewed")
        return role.settings.renewed(auth, whatever_policies=True)

    def login_account(self, internal: Mapping[str, Any]) -> tuple[str, ...]:
        return internal.get("role_name", ""), token_uid(internal)

    async def has_account(self, storage: ReadView, account: tuple[str, ...]) -> bool:
        role = await self.get_role(storage, account[0])
        return role is not None and role.has_issued(account[1])

    async def account_policies(
        self, storage: ReadView, account: tuple[str, ...], issued: Collection[str]
    ) -> Sequence[str] | None:
        role = await self.get_role(storage, account[0])
        if role is None or not role.has_issued(account[1], if_unknown=True):
            return None
        return role.settings.token_policies

    @update("tidy/secret-id", writes=False, node="active")
    async def tidy(self, req: Request, p: NoParams) -> Response:
        """Remove expired secret IDs in the background."""
        return tidying(self.sweeper.start(self._sweep))

    @override
    async def cleanup(self) -> None:
        await self.sweeper.close()

    async def _sweep(self) -> int:
        """Delete all secret IDs that have expired or whose role was deleted, in batches. Return the count."""
        system = self.context.system
        assert system is not None
        removed = 0
        for step in (self._sweep_expired, self._sweep_deleted_roles):
            while count := await system.transact(step):
                removed += count
        return removed

    async def _sweep_expired(self, storage: View) -> int:
        """Delete one batch of expired secret IDs and return its size."""
        cutoff = f"{int(self.clock.earliest() * 1000):012x}"
        expired = [name for name in await storage.list("end/", limit=_SWEEP_BATCH_SIZE) if name[:12] <= cutoff]
        for name in expired:
            _, uid, hashed = name.split(".")
            await self.remove_secret_id(storage, uid, hashed)
            storage.delete(f"end/{name}")
        return len(expired)

    async def _sweep_deleted_roles(self, storage: View) -> int:
        """Delete one batch of secret IDs that belong to a deleted role. Return 0 when no deleted roles remain."""
        for uid in await storage.list("gone/", limit=1):
            hashes = await storage.list(f"secret/{uid}/", limit=_SWEEP_BATCH_SIZE)
            for hashed in hashes:
                await self.remove_secret_id(storage, uid, hashed)
            if len(hashes) < _SWEEP_BATCH_SIZE:
                storage.delete(f"gone/{uid}")
            return len(hashes) or 1
        return 0
