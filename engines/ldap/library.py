"""Library sets: groups of service accounts that clients can check out (``library``)."""

from collections.abc import Iterable, Mapping, Sequence
from contextlib import AsyncExitStack
from dataclasses import replace
from types import MappingProxyType
from typing import Annotated, Any, override

from ...common.errors import InvalidRequest, existing
from ...common.records import record_class
from ...framework import Context, Field, Request, Response, delete, list_, read, update
from ...framework.settings import Settings
from ...framework.storage import ReadView, View
from ...framework.wire import SECONDS
from ..accounts import AccountError, ChangeRejected
from .config_routes import ConfigRoutes, check_encrypted
from .library_accounts import LibraryAccount, LibraryPasswordRotator, account_key
from .managed import check_unclaimed, claim, claim_dn, release
from .names import FolderParams, NestedName, list_folder

_DAY_SECONDS = 86400


@record_class(frozen=True, slots=True)
class LibrarySet(Settings):
    """A stored library set."""

    service_account_names: Annotated[
        tuple[str, ...],
        Field(
            "Names of existing accounts, as in the userattr attribute. An account can belong to only one set.",
            form_required=True,
        ),
    ] = ()
    ttl: Annotated[int, Field("Duration of a check-out. 0 uses the mount's setting.", SECONDS)] = _DAY_SECONDS
    max_ttl: Annotated[
        int, Field("Maximum duration of a check-out, including renewals. 0 uses the mount's setting.", SECONDS)
    ] = _DAY_SECONDS
    disable_check_in_enforcement: Annotated[
        bool, Field("If true, any client can check in an account, not only the one that checked it out.")
    ] = False

    @override
    def check(self) -> None:
        """Raise InvalidRequest if the set has no service accounts or lists one twice, or ``ttl`` exceeds
        ``max_ttl``.
        """
        if not self.service_account_names:
            raise InvalidRequest("'service_account_names' must be provided")
        if len({account_key(name) for name in self.service_account_names}) < len(self.service_account_names):
            raise InvalidRequest("service_account_names contains an account twice")
        if 0 < self.max_ttl < self.ttl:
            raise InvalidRequest(f"max_ttl ({self.max_ttl} seconds) may not be less than ttl ({self.ttl} seconds)")


class SetParams(NestedName, fields_of=LibrarySet):
    pass


class LibraryRoutes(ConfigRoutes):
    def __init__(self, context: Context) -> None:
        super().__init__(context)
        self.library_accounts = LibraryPasswordRotator(self)

    @list_("library[/{path:path}]")
    async def list_sets(self, req: Request, p: FolderParams) -> dict[str, Any]:
        """List the sets, or those in a folder. Folders end in a slash."""
        return await list_folder(req, "library/", p)

    @read("library/{name:nested}")
    async def read_set(self, req: Request, p: NestedName) -> dict[str, Any]:
        """Read a library set."""
        return existing(await self.load_set(req.storage, p.name)).wire()

    async def set_exists(self, req: Request, p: NestedName) -> bool:
        return await req.storage.get(f"library/{p.name}") is not None

    @update("library/{name:nested}", exists="set_exists", external=True)
    async def write_set(self, req: Request, p: SetParams) -> Response | None:
        """Create or update a library set. The passwords of newly added accounts are rotated."""
        updates = {name: getattr(p, name) for name in p.given - {"name"}}
        updates |= (
            {"service_account_names": tuple(updates["service_account_names"])}
            if "service_account_names" in updates
            else {}
        )
        return await self._write_set(p.name, updates)

    async def _write_set(self, name: str, updates: dict[str, Any]) -> Response | None:
        """Apply ``updates`` to a set, validate it, and store it while holding the locks of the added accounts."""
        config = await self.require_config()
        if config.self_managed:
            raise InvalidRequest(
                "the mount is self-managed, so it has no bind account with which to manage other accounts"
            )
        check_encrypted(config)
        old = await self.system.transact(lambda view: self.load_set(view, name)) or LibrarySet()
        if name.startswith("manage/") and not old.service_account_names:
            raise InvalidRequest(
                'the name of a library set cannot begin with "manage/", which is reserved for forced check-ins'
            )
        new = replace(old, **updates)
        new.check()
        existing_keys = {account_key(username) for username in old.service_account_names}
        added = [username for username in new.service_account_names if account_key(username) not in existing_keys]
        entries = {username: await self.resolve_dn(username) for username in added}
        if len({dn.lower() for dn in entries.values()}) < len(entries):
            raise InvalidRequest("service_account_names contains an account twice")
        async with AsyncExitStack() as locks:
            for dn in sorted({dn.lower() for dn in entries.values()}):
                await locks.enter_async_context(self.locks(f"entry/{dn}"))
            return await self._store_and_rotate(name, old, new, entries)

    async def _store_and_rotate(
        self, name: str, old: LibrarySet, new: LibrarySet, entries: Mapping[str, str]
    ) -> Response | None:
        """Store a set, and rotate the passwords of its new accounts. ``entries`` maps their usernames to their DNs.

        If the directory rejects the first rotation, the ``old`` set is restored and the error is raised. Other failures
        become warnings.
        """
        await self.system.transact(lambda view: self._store_set(view, name, new, entries))
        warnings = []
        for username in entries:
            try:
                await self.library_accounts.rotate(account_key(username), unless=lambda account: account.ready)
            except AccountError as error:
                # The bind account probably may not change any password.
                if username == next(iter(entries)) and isinstance(error, ChangeRejected):
                    await self.system.transact(lambda view: self._store_set(view, name, old))
                    raise
                warnings.append(f"{username} is not available until its password can be changed: {error}")
        return Response(warnings=warnings) if warnings else None

    async def _store_set(
        self, view: View, name: str, new: LibrarySet, entries: Mapping[str, str] = MappingProxyType({})
    ) -> None:
        """Store a set and add or remove its accounts, or delete the set if it has none.

        ``entries`` maps the usernames of added accounts to their DNs. Raises InvalidRequest if a removed account is
        checked out, or an added one is already managed elsewhere.
        """
        for username, dn in entries.items():
            await check_unclaimed(view, username, dn, f"library/{name}")
            claim_dn(view, username, dn)
        old = await self.load_set(view, name) or LibrarySet()
        retained_keys = {account_key(username) for username in new.service_account_names}
        for account in await self.load_accounts(view, old.service_account_names):
            if account_key(account.username) not in retained_keys:
                if account.check_out:
                    raise InvalidRequest(f'"{account.username}" can\'t be deleted because it is currently checked out')
                self.library_accounts.remove(view, account)
                await release(view, account.username)
        for username in new.service_account_names:
            if await self.library_accounts.load_record(view, account_key(username)) is None:
                # Due immediately, so that the account gets its first password after a restart if the server crashes
                # first.
                account = LibraryAccount(username=username, set_name=name, due=self.clock.time())
                self.library_accounts.store_and_schedule(view, account_key(username), None, account)
                claim(view, username, f"library/{name}")
        if new.service_account_names:
            view.put(f"library/{name}", new.dump())
        else:
            view.delete(f"library/{name}")

    @delete("library/{name:nested}", loses="details")
    async def delete_set(self, req: Request, p: NestedName) -> None:
        """Delete a library set. All its accounts must be checked in, and their passwords are discarded."""
        await self._store_set(req.storage, p.name, LibrarySet())

    @read("library/{name:nested}/status")
    async def read_status(self, req: Request, p: NestedName) -> dict[str, Any]:
        """Show which accounts of a set are available, and who has checked out the others."""
        library_set = await self.require_set(req.storage, p.name)
        return {
            account.username: account.status()
            for account in await self.load_accounts(req.storage, library_set.service_account_names)
        }

    # Storage

    async def load_set(self, view: ReadView, name: str) -> LibrarySet | None:
        """Return a library set, or None if it does not exist."""
        raw = await view.get(f"library/{name}")
        return None if raw is None else LibrarySet.load(raw)

    async def require_set(self, view: ReadView, name: str) -> LibrarySet:
        """Return a library set. Raises InvalidRequest if it does not exist."""
        library_set = await self.load_set(view, name)
        if library_set is None:
            raise InvalidRequest(f'"{name}" doesn\'t exist')
        return library_set

    async def load_accounts(self, view: ReadView, usernames: Iterable[str]) -> Sequence[LibraryAccount]:
        """Return the stored service accounts with these usernames, skipping those that do not exist."""
        accounts = [await self.library_accounts.load_record(view, account_key(username)) for username in usernames]
        return [account for account in accounts if account is not None]
