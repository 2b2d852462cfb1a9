"""Base classes that store, read and update the roles of auth methods, and renew the tokens issued for them.

Example::

    @record_class(frozen=True, slots=True)
    class Role(StoredRole):
        audience: Annotated[str, Field("Audience that tokens must have.")] = ""

    class RoleParams(RoleName, TokenParams, fields_of=Role): ...

    class Roles(StoredRoles[Role]):
        stored = Role

        @update("role/{name}", exists="role_exists")
        async def write_role(self, req: Request, p: RoleParams) -> None:
            await self.upsert_role(req, p)
"""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import replace
from typing import Annotated, Any, ClassVar, Self, cast, override

import orjson

from ..common.errors import InvalidRequest, existing
from ..common.records import record_class
from ..framework import Auth, Engine, Field, Params, Request, delete, list_, read
from ..framework.listing import list_response
from ..framework.memo import Memo
from ..framework.messages import NOTHING
from ..framework.overrides import reject_skipped_overrides
from ..framework.params import PageParams
from ..framework.settings import Settings
from ..framework.storage import ReadView
from ..framework.stored_record import from_stored, tuples
from ..framework.token_params import TokenParams, TokenSettings
from ..framework.wire import LOWER_NAME

_ROLE_CACHE_SIZE = 1000


@record_class(frozen=True, slots=True)
class StoredRole(Settings):
    """A stored role with token settings. Subclasses add their own settings."""

    settings: TokenSettings = TokenSettings()
    never_empty: ClassVar[Collection[str]] = ()
    """Settings for which an empty string selects the default. Terraform sends one for settings that are not set."""

    @classmethod
    @override
    def load(cls, raw: bytes) -> Self:
        """Decode a role, including its nested token settings, from its stored JSON."""
        stored = orjson.loads(raw)
        return from_stored(cls, tuples(stored) | {"settings": TokenSettings.load(stored["settings"])})

    @override
    def wire(self) -> dict[str, Any]:
        return self.settings.wire() | Settings.wire(self)

    @override
    def changed(self, p: Params, data: Mapping[str, Any] = NOTHING) -> Self:
        """Return a copy of the role with the parameters of a write request applied; ``data`` is passed on to the token
        settings. An empty string resets a field in ``never_empty`` to its default. Raises InvalidRequest if the result
        is invalid.
        """
        assert isinstance(p, TokenParams)
        updates = {name: getattr(p, name) for name in p.given & self.specs().keys()}
        updates |= {name: getattr(type(self)(), name) for name in self.never_empty if updates.get(name) == ""}
        role = replace(self, **updates, settings=self.settings.changed(p, data))
        role.check()
        return role


class RoleName(Params):
    name: Annotated[str, Field("Name of the role; not case-sensitive.", LOWER_NAME)]


class StoredRoles[R: StoredRole](Engine):
    """Endpoints to list, read and delete roles. Subclasses add the write endpoint, whose parameters vary by method."""

    stored: ClassVar[type[StoredRole]]
    _role_cache: ClassVar[Memo[Any]]

    @override
    def __init_subclass__(cls) -> None:
        super().__init_subclass__()
        reject_skipped_overrides(cls, change="upsert_role", role="get_role", role_behind="role_for_token")
        if stored := cls.__dict__.get("stored"):
            cls._role_cache = Memo(lambda key, raw: stored.load(raw), _ROLE_CACHE_SIZE)

    async def get_role(self, storage: ReadView, name: str) -> R | None:
        """Return the stored role ``name``, or None if it does not exist."""
        raw = await storage.get(f"role/{name}")
        return None if raw is None else self._role_cache(f"{self.context.uuid}/{name}", raw)

    async def role_for_token(self, storage: ReadView, auth: Auth) -> R:
        """Return the role that a token was issued for. Raises InvalidRequest if the role has been deleted."""
        role = await self.get_role(storage, auth.internal.get("role", ""))
        if role is None:
            raise InvalidRequest("the role of this token has been deleted, so the token cannot be renewed")
        return role

    @override
    async def renew_login(self, req: Request, auth: Auth) -> Auth:
        return (await self.role_for_token(req.storage, auth)).settings.renewed(auth, whatever_policies=True)

    def login_account(self, internal: Mapping[str, Any]) -> tuple[str, ...]:
        return (internal.get("role", ""),)

    async def has_account(self, storage: ReadView, account: tuple[str, ...]) -> bool:
        return await self.get_role(storage, account[0]) is not None

    async def upsert_role(self, req: Request, p: Any) -> R:
        """Create or update the role ``p.name`` and return it. Raises InvalidRequest if the result is invalid."""
        old: R = await self.get_role(req.storage, p.name) or cast("R", self.stored())
        role = old.changed(p, req.data)
        req.storage.put(f"role/{p.name}", role.dump())
        return role

    async def role_exists(self, req: Request, p: Any) -> bool:
        return await self.get_role(req.storage, p.name) is not None

    @list_("role")
    async def list_roles(self, req: Request, p: PageParams) -> dict[str, Any]:
        """List the roles."""
        return await list_response(req, "role/", p)

    @read("role/{name}")
    async def read_role(self, req: Request, p: RoleName) -> dict[str, Any]:
        """Read a role."""
        return existing(await self.get_role(req.storage, p.name)).wire()

    @delete("role/{name}", loses="nothing", revokes=True)
    async def delete_role(self, req: Request, p: RoleName) -> None:
        """Delete a role. Existing tokens remain valid, but cannot be renewed."""
        req.storage.delete(f"role/{p.name}")


class PolicyRoles[R: StoredRole](StoredRoles[R]):
    """Roles that alone decide the policies of a login, which records the role's name in ``internal["role"]``.

    ``StoredRoles`` cannot assume that, because a plugin may identify its accounts and assign policies in any way.
    """

    async def account_policies(
        self, storage: ReadView, account: tuple[str, ...], issued: Collection[str]
    ) -> Sequence[str] | None:
        role = await self.get_role(storage, account[0])
        return None if role is None else role.settings.token_policies
