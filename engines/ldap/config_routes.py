"""The ``config`` and ``rotate-root`` routes, and the directory access that the other routes build on."""

import asyncio
import secrets
import string
from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from typing import TYPE_CHECKING, override

from ...common.errors import InvalidRequest, existing
from ...common.records import record_class
from ...framework import Context, Intent, NoParams, Params, Request, Response, delete, read, recover, update
from ...framework.clients.ldap.threads import DirectoryThreads
from ...framework.clients.ldap.trial import CONNECTION_FIELDS, Search, directory_trial
from ...framework.storage import ReadView, View
from ...framework.toolkit.schedules import normalize_schedule_changes
from ...framework.toolkit.stored_config import changed_address_warnings
from .. import passwords
from ..accounts import AccountEngine, AccountError, ChangeRejected, PasswordRotator, RotationEvent
from .config import KEY, Config

if TYPE_CHECKING:
    from .directory import Directory

_DEFAULT_PASSWORD_LENGTH = 64  # as in Vault
_RACF_PASSWORD_LENGTH, _RACF_ALPHABET = 8, string.ascii_uppercase + string.digits


class ConfigParams(Params, fields_of=Config):
    pass


@record_class(frozen=True, slots=True)
class _BindAccount:
    """Adapts the bind account (``binddn``) to the ``Account`` protocol."""

    engine: ConfigRoutes

    async def accepts_password(self, password: str) -> bool:
        return await self.engine.run_in_directory(lambda directory: directory.accepts_bind_password(password))

    async def set_password(self, password: str) -> None:
        await self.engine.run_in_directory(lambda directory: directory.set_bind_password(password))


class RootPasswordRotator(PasswordRotator[Config]):
    """Stores and rotates ``bindpass``. There is only one record, which is named after the configuration's key."""

    kind = "root"
    engine: ConfigRoutes

    @override
    async def load_record(self, view: ReadView, name: str) -> Config | None:
        """Return the mount's configuration, or None if there is none. ``name`` is ignored."""
        raw = await view.get(KEY)
        return None if raw is None else Config.load(raw)

    @override
    def put_record(self, view: View, name: str, record: Config) -> None:
        view.put(KEY, record.dump())

    @override
    def get_password(self, record: Config) -> str:
        return record.bindpass

    @override
    def with_password(self, record: Config, password: str, now: float) -> Config:
        return record.with_password(password, now)

    @override
    def account_identity(self, record: Config) -> Mapping[str, str]:
        return {"binddn": record.binddn}

    @override
    def rotation_event(self, name: str, record: Config) -> RotationEvent:
        return RotationEvent(["ldap/root-rotate"], "rotate-root", {"data_path": KEY})

    @override
    async def check_rotatable(self, name: str, record: Config) -> None:
        """Raise InvalidRequest if ``binddn`` or ``bindpass`` is not set, or the directory is Active Directory without
        TLS.
        """
        if not (record.binddn and record.bindpass):
            raise InvalidRequest("there is no password to rotate: set binddn and bindpass first")
        check_encrypted(record)

    @override
    async def get_account(self, name: str, record: Config) -> _BindAccount:
        return _BindAccount(self.engine)

    @override
    async def generate_password(self, name: str, record: Config) -> str:
        return await self.engine.generate_password(record)

    @override
    async def password_policy(self, record: Config) -> str:
        return record.password_policy


def check_encrypted(config: Config) -> None:
    """Raise InvalidRequest if the schema is Active Directory and TLS is off, because password changes would fail."""
    if config.schema == "ad" and not config.encrypted:
        raise InvalidRequest("Active Directory changes passwords only over TLS: use an ldaps:// URL or starttls")


class ConfigRoutes(AccountEngine):
    """Base class of the engine's routes. It provides the configuration and runs operations on the directory."""

    def __init__(self, context: Context) -> None:
        super().__init__(context)
        self._threads = DirectoryThreads()
        self.root = RootPasswordRotator(self)

    @override
    async def cleanup(self) -> None:
        self._threads.close()

    # Methods that the other routes use

    async def require_config(self) -> Config:
        """Return the configuration. Raises InvalidRequest if there is none.

        It is read outside the request's transaction. Otherwise, requests that use the directory would fail whenever
        ``bindpass`` is rotated.
        """
        return (await self._load_bind_config())[0]

    async def _load_bind_config(self) -> tuple[Config, Sequence[str]]:
        """Return the configuration and the bind passwords to try. Raises InvalidRequest if there is no
        configuration.
        """

        async def load_state(view: View) -> tuple[Config | None, Sequence[str]]:
            return await self.root.load_record(view, KEY), await self.root.pending.passwords(view, KEY)

        config, pending = await self.system.transact(load_state)
        if config is None:
            raise InvalidRequest("missing LDAP configuration: write config first")
        return config, config.bind_passwords(pending, self.clock.time())

    async def run_in_directory[T](self, operation: Callable[[Directory], T]) -> T:
        """Run ``operation`` in a thread with a directory client, and return its result.

        Raises AccountError if the directory does not respond, ChangeRejected if it returns an error, and InvalidRequest
        for invalid settings or accounts.
        """
        from ...framework.clients.ldap.connection import DirectoryError, NoResponse
        from .directory import Directory

        config, bind_passwords = await self._load_bind_config()
        try:
            return await self._threads.run(Directory(config, bind_passwords), operation)
        except (NoResponse, TimeoutError) as error:
            raise AccountError(f"the directory did not respond: {str(error) or 'timed out'}") from None
        except DirectoryError as error:
            raise ChangeRejected(str(error)) from None

    async def resolve_dn(self, username: str, dn: str = "") -> str:
        """Look up and return the DN of an account that the engine may manage.

        Raises InvalidRequest if it does not exist or is the bind account, and AccountError if the lookup fails.
        """
        return await self.run_in_directory(lambda directory: directory.resolve_managed_dn(username, dn))

    async def generate_password(self, config: Config, policy: str = "") -> str:
        """Generate a password from the password policy ``policy``, or from the configuration's settings if it is
        empty.
        """
        policy = policy or config.password_policy
        if config.schema == "racf" and config.credential_type == "password" and not (policy or config.length):
            # Start with a letter and include a digit, as many RACF systems require.
            middle = "".join(secrets.choice(_RACF_ALPHABET) for _ in range(_RACF_PASSWORD_LENGTH - 2))
            return secrets.choice(string.ascii_uppercase) + middle + secrets.choice(string.digits)
        return await passwords.generate(self.system, policy, config.length or _DEFAULT_PASSWORD_LENGTH)

    # Routes

    @read("config")
    async def read_config(self, req: Request, p: NoParams) -> dict[str, object]:
        """Read the configuration, without passwords and keys."""
        return existing(await self.root.load_record(req.storage, KEY)).wire()

    async def config_exists(self, req: Request, p: Params) -> bool:
        return await req.storage.get(KEY) is not None

    @update("config", exists="config_exists")
    async def write_config(self, req: Request, p: ConfigParams) -> Response | None:
        """Configure the connection to the directory. Omitted settings keep their values."""
        async with self.root.write_lock(req.storage, KEY):
            stored = await self.root.load_record(req.storage, KEY)
            old = stored or Config()
            updates = normalize_schedule_changes({name: getattr(p, name) for name in p.given})
            if updates.get("password_policy") and "length" not in updates:
                updates["length"] = 0
            if updates.get("length") and "password_policy" not in updates:
                updates["password_policy"] = ""
            config = replace(old, **updates)
            await asyncio.to_thread(config.check)  # reads certificates from files
            if stored and config.self_managed != stored.self_managed:
                raise InvalidRequest("self_managed cannot be changed: enable another mount")
            warnings = config.warnings()
            if old.bindpass and not config.has_only_recipients_of(old):
                warnings += changed_address_warnings(p, "url", "bindpass")
            if "bindpass" in updates:
                config = replace(config, last_bindpass="", rotated=0.0)
                self.root.pending.clear(req.storage, KEY)
            self.root.store_and_schedule(req.storage, KEY, stored, config.with_next_rotation(old, self.clock.time()))
        req.notify("ldap/config-write")
        is_new = (config.bind_name, config.bindpass, config.userdn) != (old.bind_name, old.bindpass, old.userdn)
        if is_new or p.given & CONNECTION_FIELDS:
            may_bind = is_new and ("bindpass" in p.given or config.has_only_recipients_of(old))
            searches = [Search("userdn", config.userdn)] if config.userdn else []
            req.try_setting(directory_trial(config, config.bind_name, config.bindpass if may_bind else "", searches))
        return Response(warnings=warnings) if warnings else None

    @delete("config")
    async def delete_config(self, req: Request, p: NoParams) -> None:
        """Delete the configuration. Dynamic accounts can then no longer be revoked, nor passwords rotated."""
        if (config := await self.root.load_record(req.storage, KEY)) is not None:
            self.root.unschedule(req.storage, KEY, config)
            self.root.pending.clear(req.storage, KEY)
            req.storage.delete(KEY)
            req.notify("ldap/config-delete")

    @update("rotate-root", external=True)
    async def rotate_root(self, req: Request, p: NoParams) -> None:
        """Rotate bindpass in the directory and in the configuration. The new password is never returned."""
        await self.require_config()  # Raises if there is no configuration.
        await self.root.rotate(KEY)

    @recover("root")
    async def recover_root_rotation(self, req: Request, intent: Intent) -> None:
        """Recover an interrupted rotation of bindpass."""
        await self.root.recover_rotation(intent)
