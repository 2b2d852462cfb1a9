"""The logins of an entity, the accounts to which they refer, and the binding of passkeys to userpass accounts.

An entity and its alias outlive the account, so the username cannot show that a passkey belongs to the current account.
Instead, the account stores a random value, its *binding*, and each of its passkeys has a copy. The binding is lost when
the account is deleted or its password is reset, and the passkeys then no longer replace the password.
"""

from collections.abc import Awaitable, Callable, Collection, Iterable
from contextlib import suppress
from typing import TYPE_CHECKING, Any, Final, Protocol, cast, runtime_checkable

from ...common.errors import NotFound, PermissionDenied, StorageDamaged, UnsupportedPath, existing
from ...common.records import record_class
from ...framework import Request, Response, View
from ...framework.storage import ReadView
from ...framework.toolkit.intact_reads import IntactView
from ...storage.transactions.prefix import PrefixView
from ..access.requests.privileged import root_view
from ..access.requests.request import CoreRequest
from ..access.requests.subrequests import Subrequests
from ..access.tokens.entry import LOGIN, TokenEntry, login_key
from ..mounts.mounts import Mount, MountEntry, Router, stored_mounts
from .store.records import Alias, Entity, Profile
from .store.store import IdentityStore

if TYPE_CHECKING:
    from .store.passkey_records import Passkey

_MAX_USERNAME_LENGTH: Final = 255


@runtime_checkable
class PasskeyAuthMethod(Protocol):
    """The methods of the userpass engine that passkeys need. See ``auth/userpass.py``."""

    async def has_user(self, storage: ReadView, username: str) -> bool: ...
    async def passkey_binding(self, storage: ReadView, username: str) -> str: ...
    async def bind_passkeys(self, storage: View, username: str) -> str: ...
    async def unbind_passkeys(self, storage: View, username: str) -> None: ...
    async def mark_passkey_only(self, storage: View, username: str) -> None: ...
    async def is_passkey_only(self, storage: ReadView, username: str) -> bool: ...
    async def login_with_passkey(self, req: Request, username: str) -> Response: ...


class AppRoleMethod(Protocol):
    async def has_role_id(self, storage: ReadView, role_id: str, *, ignore_case: bool) -> bool: ...
    async def former_role_ids(self, storage: ReadView, name: str) -> list[str]: ...


@record_class(frozen=True, slots=True)
class Login:
    """A name on an auth mount that belongs to an entity. A former login has no ``alias``, see ``former_logins.py``.

    ``mount`` is set while the mount is enabled, and ``entry`` for as long as it can be restored. Without an entry, the
    mount either ``is_purged``, or its record is damaged, and it could then be any mount.
    """

    accessor: str
    name: str
    alias: Alias | None
    entry: MountEntry | None
    mount: Mount | None
    is_purged: bool

    @property
    def type(self) -> str:
        """The type of a built-in auth method, and "" for a plugin or an unknown mount."""
        return "" if self.entry is None or self.entry.registered else self.entry.type.removeprefix("ns_")

    @property
    def point(self) -> str:
        return self.accessor if self.entry is None else self.entry.point

    @property
    def username(self) -> str:
        """The userpass user who gets this login. An alias can spell that name in other ways, even outside ASCII."""
        return self.name.lower()

    @property
    def key(self) -> tuple[str, ...]:
        """A value that is equal for all spellings of a login."""
        return self.accessor, *(self.entry.canonical_alias(self.name) if self.entry else (self.name,))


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
    _identity: IdentityStore
    _disabled_mounts: Callable[[ReadView], Awaitable[list[MountEntry]]]
    _build_mount: Callable[[MountEntry, ReadView], Awaitable[Mount]]

    def account_on(self, mount: Mount, profile: Profile) -> Account | None:
        username = username_on(mount, profile)
        return None if username is None else Account(mount, cast(PasskeyAuthMethod, mount.engine), username)

    async def logins(
        self, req: CoreRequest, entity: Entity, *, former: bool = True, damaged: set[str] | None = None
    ) -> list[Login]:
        """Return an entity's logins, in the order of their mounts. With ``former``, that includes those whose alias
        was deleted, renamed or dropped by a merge, unless they belong to another entity by now.

        With ``damaged``, the keys of damaged records are added to it instead of raising DamagedEntry, and former logins
        may then be missing.
        """
        identity, intact = self._identity, IntactView(self._identity.view(req))
        view = identity.view(req) if damaged is None else intact
        names: list[tuple[str, str, Alias | None]] = [(each.mount_accessor, each.name, each) for each in entity.aliases]
        for id_ in (entity.id, *entity.merged, *(alias.id for alias in entity.aliases)) if former else ():
            names += [
                (accessor, name, None) for _, _, accessor, name in await identity.former_logins.owned_by(view, id_)
            ]
        entries, is_complete = await self._auth_mounts(req, {accessor for accessor, _, _ in names})
        enabled = {mount.entry.accessor: mount for mount in self._router}
        logins, former_logins = list[Login](), dict[tuple[str, ...], Login]()
        for accessor, name, alias in names:
            entry = entries.get(accessor)
            login = Login(accessor, name, alias, entry, enabled.get(accessor), is_purged=is_complete and entry is None)
            if alias is not None:
                logins.append(login)
            elif await identity.entities.by_alias(view, accessor, name, entry) is None:
                former_logins[login.key] = login
        if damaged is not None:
            damaged |= intact.skipped
        return sorted([*logins, *former_logins.values()], key=lambda login: login.point)

    async def auth_mounts(self, req: CoreRequest, accessors: Collection[str]) -> list[MountEntry]:
        """Return the mounts with these accessors. A disabled mount keeps its requirements while it can be restored.

        Raises StorageDamaged if one may be missing because its record is damaged.
        """
        entries, is_complete = await self._auth_mounts(req, accessors)
        if not is_complete and len(entries) < len(accessors):
            raise StorageDamaged("the record of a mount is damaged: run caveau operator verify")
        return list(entries.values())

    async def _auth_mounts(self, req: CoreRequest, accessors: Collection[str]) -> tuple[dict[str, MountEntry], bool]:
        """Return the mounts that were found, by accessor, and whether the others are known not to exist."""
        view = IntactView(root_view(req))
        entries = [mount.entry for mount in self._router if mount.entry.accessor in accessors]
        if len(entries) < len(accessors):
            # The stored table also has the mounts that are out of service, or are being disabled.
            entries += await stored_mounts(view, req.namespace.prefix) + await self._disabled_mounts(view)
        return {entry.accessor: entry for entry in entries if entry.accessor in accessors}, not view.skipped

    async def may_exist(self, req: CoreRequest, login: Login) -> bool:
        """Return False only if the account of a login is known to be gone. Other systems are not asked."""
        try:
            if login.type == "userpass":
                return await self.read(req, login) is not None
            if login.type == "approle":
                mount = await self._mount_of(req, login)
                engine, storage = cast(AppRoleMethod, mount.engine), PrefixView(root_view(req), mount.prefix)
                ignore_case = mount.entry.config.case_sensitive_alias is not True
                return await engine.has_role_id(storage, login.name, ignore_case=ignore_case)
        except StorageDamaged:
            return True
        return not login.is_purged

    async def read(self, req: CoreRequest, login: Login) -> Any:
        """Return the user of a userpass login, or None if there is none. Raises StorageDamaged."""
        if "/" in login.name or len(login.username) > _MAX_USERNAME_LENGTH:  # No user can have such a name.
            return None
        mount = await self._mount_of(req, login)
        try:
            return (await mount.call_engine(root_view(req), "read", f"users/{login.username}")).data
        except NotFound, UnsupportedPath:  # The latter means that no login could have this name either.
            return None

    async def delete(self, req: CoreRequest, login: Login) -> bool:
        """Delete the user of a userpass login, and return whether the caller was allowed to."""
        subrequests, path = Subrequests(req, login.point), f"users/{login.username}"
        if login.mount is not None:
            with suppress(PermissionDenied):
                await subrequests.send("delete", path)
                return True
            return False
        if not await self.may_delete(req, login):
            return False
        mount = await self._mount_of(req, login)
        await mount.call_engine(root_view(req), "delete", path)
        return True

    async def may_delete(self, req: CoreRequest, login: Login) -> bool:
        """Return whether the caller's policies allow deleting the user of a userpass login."""
        mount = await self._mount_of(req, login)
        return Subrequests(req, login.point).may_if_enabled(mount, "delete", f"users/{login.username}")

    async def account_of(self, req: CoreRequest, login: Login) -> Account | None:
        """Return the account of a userpass login, or None for another login or if it does not exist."""
        if login.type != "userpass" or await self.read(req, login) is None:
            return None
        mount = await self._mount_of(req, login)
        return Account(mount, cast(PasskeyAuthMethod, mount.engine), login.username)

    async def unbind_passkeys(self, req: CoreRequest, logins: Iterable[Login]) -> None:
        """Make sure that no passkey replaces the password of these logins, even one of another entity."""
        for login in logins:
            with suppress(StorageDamaged):  # Nobody can log in to a damaged account.
                if (account := await self.account_of(req, login)) and await account.binding(req):
                    await account.unbind(req)

    async def _mount_of(self, req: CoreRequest, login: Login) -> Mount:
        """No request reaches a disabled mount, so only its engine can be called."""
        return login.mount or await self._build_mount(existing(login.entry), root_view(req))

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


def visible_name(req: CoreRequest, entity: Entity, login: Login) -> str:
    """Return how a response names a login, or "" if the caller may not read its entity. The name can be a role ID."""
    return f"{login.name} at {login.point}" if Subrequests(req).may("read", f"identity/entity/id/{entity.id}") else ""


def name_list(names: Iterable[str]) -> str:
    """Join the results of ``visible_name`` for a warning."""
    return ", ".join(name or "a login that you may not see" for name in names)
