"""AppRole roles.

``role/<name>`` stores a role, and ``role-id/<hash of the role ID>`` stores its name. Its secret IDs are stored under
``secret/<uid>/``, ``accessor/<uid>/`` and ``end/``. Each new role gets a new uid, so old secret IDs stay invalid when a
deleted role is recreated. ``gone/<uid>`` marks a deleted role whose data still has to be removed.
``former-role-id/<name>/<hash>`` stores a role ID that the role has had, by which its earlier tokens are found.

Roles migrated from Vault or OpenBao have an ``hmac_key``. Only the old server's hashes of their secret IDs are
available, so their new secret IDs are hashed the same way.
"""

import hashlib
import secrets
import uuid
from dataclasses import field, replace
from typing import Annotated, Any, override

from ...common.errors import InvalidRequest, MultipleErrors, existing
from ...common.formats.cidr import check_cidrs
from ...common.records import record_class
from ...framework import Context, Engine, Field, Params, Request, Response, View, delete, list_, read, update
from ...framework.concurrency.cooperative_yield import CooperativeYield
from ...framework.leniency import vault_would_reject
from ...framework.listing import list_response
from ...framework.memo import Memo
from ...framework.params import PageParams
from ...framework.storage import ReadView
from ...framework.token_params import TokenParams
from ...framework.vault_types import cidr_problem
from ...framework.wire import LIMITS, LOWER_NAME, SECONDS
from ..account_uids import NEW_UID_PREFIX, is_same_account, new_uid
from ..roles import StoredRole

MAX_ID_LENGTH = 4096  # For custom role IDs and secret IDs, in characters.
_ROLE_CACHE_SIZE = 1000

_TOKEN_TYPE_REPLACEMENTS = {"default-service": "service", "default-batch": "batch"}


class RoleName(Params):
    role_name: Annotated[str, Field("Name of the role; not case-sensitive.", LOWER_NAME)]


class RolePage(RoleName, PageParams):
    pass


@record_class(frozen=True, slots=True)
class Role(StoredRole):
    """A stored role. ``uid`` is part of the storage keys of its secret IDs. Durations are in seconds."""

    name: str = ""
    role_id: str = ""
    uid: str = ""
    bind_secret_id: Annotated[
        bool, Field("If true, logins require a secret ID. Otherwise, the role must restrict client addresses.")
    ] = True
    secret_id_bound_cidrs: Annotated[
        tuple[str, ...] | None,
        Field(
            "Addresses from which logins are allowed.", LIMITS, aliases=("bound_cidr_list",), vault_check=cidr_problem
        ),
    ] = None
    secret_id_num_uses: Annotated[
        int, Field("Number of times a secret ID can be used to log in. 0 means unlimited.")
    ] = 0
    secret_id_ttl: Annotated[int, Field("TTL of secret IDs. 0 means that they do not expire.", SECONDS)] = 0
    local_secret_ids: Annotated[
        bool, Field("If true, secret IDs are local to this cluster. Can be set only at creation.")
    ] = False
    hmac_key: str = field(default="", repr=False)

    def has_issued(self, token_uid: str, *, if_unknown: bool = False) -> bool:
        """Return whether a token is from this role, and not from a deleted one of the same name.

        The uid is empty in a refresh token that 0.3.0 issued for an older token, whose role was migrated or older too.
        """
        is_older = not self.uid.startswith(NEW_UID_PREFIX)
        return is_same_account(self.uid, token_uid, if_unknown=if_unknown or is_older) if token_uid else is_older

    @override
    def check(self) -> None:
        """Raise InvalidRequest if the settings contradict each other."""
        if not (self.bind_secret_id or self.secret_id_bound_cidrs or self.settings.token_bound_cidrs):
            raise MultipleErrors("at least one constraint should be enabled on the role")
        if self.secret_id_num_uses < 0:
            raise InvalidRequest("secret_id_num_uses cannot be negative")
        check_cidrs(self.secret_id_bound_cidrs or ())


class RoleIdParams(RoleName):
    role_id: Annotated[str, Field("Custom role ID to use instead of a random one.")] = ""


class RoleParams(RoleIdParams, TokenParams, fields_of=Role, old=("period", "policies")):
    pass


class Roles(Engine):
    """Role endpoints and role lookup."""

    _role_cache = Memo(lambda key, raw: Role.load(raw), _ROLE_CACHE_SIZE)

    def __init__(self, context: Context) -> None:
        super().__init__(context)
        self._salt = b""

    @override
    async def setup(self, storage: View) -> None:
        """Load the mount's salt from storage, generating and storing a random one on first use."""
        salt = await storage.get("salt")
        if salt is None:
            salt = secrets.token_bytes(32)
            storage.put("salt", salt)
        self._salt = salt

    def hash(self, text: str) -> str:
        """Return the hash of a role id or secret id: keyed BLAKE2b (RFC 7693), 160 bits, in hex."""
        return hashlib.blake2b(text.encode("utf-8", "surrogatepass"), key=self._salt, digest_size=20).hexdigest()

    async def get_role(self, storage: ReadView, name: str) -> Role | None:
        """Return the role with this name, or None."""
        raw = await storage.get(f"role/{name}")
        return None if raw is None else self._role_cache(f"{self.context.uuid}/{name}", raw)

    async def get_role_by_id(self, storage: ReadView, role_id: str) -> Role | None:
        """Return the role with this role ID, or None. A trailing newline is tolerated, since clients read IDs from
        files.
        """
        name = await storage.get(f"role-id/{self.hash(role_id)}")
        role = None if name is None else await self.get_role(storage, name.decode())
        if role is not None and role.role_id != role_id:  # the index entry of a damaged role that was replaced
            role = None
        if role is None and role_id != role_id.strip():
            return await self.get_role_by_id(storage, role_id.strip())
        return role

    async def has_role_id(self, storage: ReadView, role_id: str, *, ignore_case: bool) -> bool:
        """Return whether a role has this role ID. The index has only hashes, so other spellings need a search."""
        if await self.get_role_by_id(storage, role_id) is not None:
            return True
        yielder = CooperativeYield()
        for name in await storage.list("role/") if ignore_case else ():
            await yielder.maybe_yield()
            if (role := await self.get_role(storage, name)) and role.role_id.lower() == role_id.lower():
                return True
        return False

    async def former_role_ids(self, storage: ReadView, name: str) -> list[str]:
        folder = f"former-role-id/{name}/"
        return [raw.decode() for hashed in await storage.list(folder) if (raw := await storage.get(folder + hashed))]

    async def store_role(self, storage: View, role: Role, old: Role | None = None) -> None:
        """Validate and store a role, replacing ``old`` if given, and update the role ID index.

        Raises InvalidRequest if the role is invalid or its role ID is already in use.
        """
        role.check()
        if old is None or role.role_id != old.role_id:
            index = f"role-id/{self.hash(role.role_id)}"
            if await storage.get(index) not in (None, role.name.encode()):
                raise MultipleErrors("role_id already in use")
            storage.put(index, role.name.encode())
            if old is not None:
                storage.delete(f"role-id/{self.hash(old.role_id)}")
                storage.put(f"former-role-id/{role.name}/{self.hash(old.role_id)}", old.role_id.encode())
        storage.put(f"role/{role.name}", role.dump())

    @list_("role")
    async def list_roles(self, req: Request, p: PageParams) -> dict[str, Any]:
        """List the roles."""
        return await list_response(req, "role/", p)

    @read("role/{role_name}")
    async def read_role(self, req: Request, p: RoleName) -> dict[str, Any]:
        """Read a role."""
        return existing(await self.get_role(req.storage, p.role_name)).wire()

    @update("role/{role_name}", exists="role_exists")
    async def write_role(self, req: Request, p: RoleParams) -> Response | None:
        """Create or update a role. Settings that are omitted keep their values."""
        old, warnings = await self.get_role(req.storage, p.role_name), list[str]()
        values = vars(p)
        if token_type := _TOKEN_TYPE_REPLACEMENTS.get(values["token_type"]):
            warnings.append(f"{values['token_type']} has no useful meaning; adjusting to {token_type}")
            values["token_type"] = token_type
        role = old or Role(name=p.role_name, role_id=str(uuid.uuid4()), uid=new_uid(self.clock.time()))
        role = role.changed(p, req.data)
        if old is not None and role.local_secret_ids != old.local_secret_ids:
            raise InvalidRequest("local_secret_ids can only be modified during role creation")
        vault_would_reject("token_type must not be null", when=req.data.get("token_type", "") is None)
        is_repeated = old is not None and "local_secret_ids" in p.given
        vault_would_reject("local_secret_ids may only be sent when a role is created", when=is_repeated)
        if "role_id" in p.given:
            check_id(p.role_id, "role_id")
            role = replace(role, role_id=p.role_id)
        await self.store_role(req.storage, role, old)
        system = self.context.system
        if system is not None and req.data.get("period") and role.settings.token_period > system.max_ttl():
            vault_would_reject("period is longer than the maximum TTL of the mount")
        if system is not None and role.settings.token_max_ttl > system.max_ttl():
            warnings.append(
                "token_max_ttl is greater than the backend mount's maximum TTL value; "
                "issued tokens' max TTL value will be truncated"
            )
        return Response(warnings=warnings) if warnings else None

    async def role_exists(self, req: Request, p: RoleParams) -> bool:
        return await self.get_role(req.storage, p.role_name) is not None

    @delete("role/{role_name}", loses="details", revokes=True)
    async def delete_role(self, req: Request, p: RoleName) -> Response | None:
        """Delete a role and its secret IDs, and revoke its tokens and leases.

        The caller's own session lasts until it expires.
        """
        role = await self.get_role(req.storage, p.role_name)
        req.storage.delete(f"role/{p.role_name}")  # a damaged role reads as absent, and must be deleted too
        if role is not None:
            req.storage.delete(f"role-id/{self.hash(role.role_id)}")
            req.storage.put(f"gone/{role.uid}", b"", new=True)
        system, role_id = self.context.system, role.role_id if role else ""
        warnings = await system.account_deleted(req, role_id, role_name=p.role_name) if system is not None else []
        for hashed in await req.storage.list(folder := f"former-role-id/{p.role_name}/"):
            req.storage.delete(folder + hashed)
        return Response(warnings=warnings) if warnings else None


def check_id(value: str, field_name: str) -> None:
    """Raise InvalidRequest if a custom role ID or secret ID is empty or too long."""
    if not value:
        raise InvalidRequest(f"{field_name} is empty")
    if len(value) > MAX_ID_LENGTH:
        raise InvalidRequest(f"{field_name} is longer than {MAX_ID_LENGTH} characters")
