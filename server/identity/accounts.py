"""The accounts to which the aliases of an entity refer, and the binding of passkeys to userpass accounts.

An entity and its alias outlive the account, so the username cannot show that a passkey belongs to the current account.
Instead, the account stores a random value, its *binding*, and each of its passkeys has a copy. The binding is lost when
the account is deleted or its password is reset, and the passkeys then no longer replace the password.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Collection
from typing import TYPE_CHECKING, Any, Protocol, cast, runtime_checkable

from ...framework import Request, Response, View
from ...framework.errors import InvalidRequest, NotFound, UnsupportedPath
from ...framework.records import record_class
from ...framework.storage import ReadView
from ...framework.toolkit.intact_reads import IntactView
from ...storage.prefix import PrefixView
from ..access.requests.privileged import root_view
from ..access.requests.request import CoreRequest
from ..access.requests.subrequests import Subrequests
from ..access.tokens.entry import LOGIN, TokenEntry, login_key
from ..mounts.mounts import Mount, MountEntry, Router, stored_mounts
from .records import Alias, Entity, Profile

if TYPE_CHECKING:
    from .passkey_records import Passkey


@runtime_checkable
class PasskeyAuthMethod(Protocol):
    """The methods of the userpass engine that passkeys need. See ``auth/userpass.py``."""

    async def passkey_binding(self, storage: ReadView, username: str) -> str: ...
    async def bind_passkeys(self, storage: View, username: str) -> str: ...
    async def unbind_passkeys(self, storage: View, username: str) -> None: ...
    async def mark_passkey_only(self, storage: View, username: str) -> None: ...
    async def is_passkey_only(self, storage: ReadView, username: str) -> bool: ...
    async def login_with_passkey(self, req: Request, username: str) -> Response: ...


@record_class(frozen=True, slots=True)
class Account:
    """The userpass account to which an entity's alias refers. It may have been deleted."""

    mount: Mount
    engine: PasskeyAuthMethod
    username: str

    async def binding(self, req: CoreRequest) -> str:
        return await self.engine.passkey_binding(self._storage(req), self.username)

    async def bind(self, req: CoreRequest) -> str:
        """Return the account's binding, after creating it if necessary. Raises NotFound."""
        return await self.engine.bind_passkeys(self._storage(req), self.username)

    async def unbind(self, req: CoreRequest) -> None:
        """Delete the account's binding, so that its passkeys no longer replace the password. Raises NotFound."""
        await self.engine.unbind_passkeys(self._storage(req), self.username)

    async def mark_passkey_only(self, req: CoreRequest) -> None:
        """Record that nobody knows the account's current password. Raises NotFound."""
        await self.engine.mark_passkey_only(self._storage(req), self.username)

    async def is_passkey_only(self, req: CoreRequest) -> bool:
        """Return whether the user chose a passkey instead of a password, and has not been given a password since."""
        return await self.engine.is_passkey_only(self._storage(req), self.username)

    async def check_password(self, req: CoreRequest, password: str, remote_address: str) -> None:
        """Raise InvalidCredentials unless the account can log in with this password from this address."""
        storage, data = self._storage(req), {"password": password}
        request = Request("update", f"login/{self.username}", storage, data, remote_address=remote_address)
        await self.mount.engine.handle(request)

    def _storage(self, req: CoreRequest) -> View:
        return PrefixView(root_view(req), self.mount.prefix)


def username_on(mount: Mount, profile: Profile) -> str | None:
    """Return an entity's username on an auth mount, or None if that is not userpass or the entity has no alias."""
    alias = profile.aliases.get(mount.entry.accessor)
    if alias is None or mount.entry.type != "userpass" or not isinstance(mount.engine, PasskeyAuthMethod):
        return None
    return alias.name.lower()


def login_alias(mount: Mount, profile: Profile, token: TokenEntry) -> Alias | None:
    """Return the alias through which a token logged in, or None if its entity has lost that alias.

    After a rename or a merge, the entity's alias can name another user. Of the tokens that do not record their login,
    only those from userpass reliably show that.
    """
    accessor = mount.entry.accessor
    if LOGIN not in token.extensions and username_on(mount, profile) is None:
        return profile.aliases.get(accessor)
    return alias_of(profile, token.extensions.get(LOGIN) or login_key(accessor, token.meta.get("username", "")))


def alias_of(profile: Profile, login: str) -> Alias | None:
    """Find an entity's alias by its ``login_key``."""
    return next((each for each in profile.entity.aliases if login_key(each.mount_accessor, each.name) == login), None)


@record_class
class Accounts:
    """The accounts in the auth mounts of a namespace, including disabled mounts that can be restored."""

    _router: Router
    _disabled_mounts: Callable[[ReadView], Awaitable[list[MountEntry]]]
    _build_mount: Callable[[MountEntry, ReadView], Awaitable[Mount]]

    def account_on(self, mount: Mount, profile: Profile) -> Account | None:
        username = username_on(mount, profile)
        return None if username is None else Account(mount, cast(PasskeyAuthMethod, mount.engine), username)

    async def read(self, req: CoreRequest, mount: Mount, alias_name: str) -> Any:
        """Return the userpass user of an alias, or None. An alias can have a name that no user can have."""
        if "/" in alias_name:
            return None
        try:
            return (await mount.call_engine(root_view(req), "read", f"users/{alias_name}")).data
        except (NotFound, InvalidRequest, UnsupportedPath):
            return None

    async def delete_in_disabled_mount(self, req: CoreRequest, mount: Mount, path: str) -> bool:
        """Delete a userpass user that no request can reach, and return whether the caller was allowed to."""
        if not Subrequests(req, mount.point).may_if_enabled(mount, "delete", path):
            return False
        await mount.call_engine(root_view(req), "delete", path)
        return True

    async def change_password(self, req: CoreRequest, mount: Mount, username: str, old: str, new: str) -> None:
        """Change the password of a userpass user, and keep their sessions. Raises InvalidCredentials."""
        path, storage = f"users/{username}/change-password", PrefixView(root_view(req), mount.prefix)
        data = {"password": old, "new_password": new, "keep_sessions": True}
        await mount.engine.handle(Request("update", path, storage, data, remote_address=req.remote_address))

    async def bound_account(self, req: CoreRequest, profile: Profile, passkey: Passkey) -> Account | None:
        """Return the account whose password the entity's passkey can replace, or None if there is none."""
        for mount in self._router:
            if passkey.binding and mount.entry.accessor == passkey.mount_accessor:
                account = self.account_on(mount, profile)
                return account if account is not None and await account.binding(req) == passkey.binding else None
        return None

    async def logs_in_only_with_passkeys(self, req: CoreRequest, profile: Profile) -> bool:
        """Return whether each of an entity's aliases is a userpass account without a password."""
        accounts = filter(None, (self.account_on(mount, profile) for mount in self._router))
        return 0 < sum([await account.is_passkey_only(req) for account in accounts]) == len(profile.aliases)

    async def auth_mounts(self, req: CoreRequest, accessors: Collection[str]) -> list[MountEntry]:
        """Return the mounts with these accessors. A disabled mount keeps its requirements while it can be restored."""
        entries = [mount.entry for mount in self._router if mount.entry.accessor in accessors]
        if len(entries) < len(accessors):
            # The stored table also has the mounts that are out of service, or are being disabled.
            entries = await stored_mounts(IntactView(root_view(req)), req.namespace.prefix)
            entries += await self._disabled_mounts(root_view(req))
        return [entry for entry in entries if entry.accessor in accessors]

    def password_logins(self, entity: Entity) -> list[tuple[Mount, Alias]]:
        """Return the userpass mounts on which an entity has an alias, each with that alias."""
        mounts = [mount for mount in self._router if mount.entry.type == "userpass"]
        return [(mount, alias) for mount in mounts if (alias := entity.alias_on(mount.entry.accessor))]

    async def all_logins(self, req: CoreRequest, entity: Entity) -> list[tuple[MountEntry, Alias, Mount | None]]:
        """Return the entity's aliases with the entries of their auth mounts, including disabled ones that can be
        restored.

        The third item is the mount if it is a userpass mount. Only the engine of a disabled one can be called, because
        no request reaches it.
        """
        logins = list[tuple[MountEntry, Alias, Mount | None]]()
        enabled = {mount.entry.uuid: mount for mount in self._router}
        for entry in await self.auth_mounts(req, {alias.mount_accessor for alias in entity.aliases}):
            mount = enabled.get(entry.uuid) if entry.type == "userpass" else None
            if mount is None and entry.type == "userpass" and not entry.registered:
                mount = await self._build_mount(entry, root_view(req))
            logins += [(entry, alias, mount) for alias in entity.aliases if alias.mount_accessor == entry.accessor]
        return sorted(logins, key=lambda login: login[0].point)
