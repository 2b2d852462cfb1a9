"""Support for external Vault database plugins (dbplugin v5); see ``plugins/``.

Such a plugin chooses the names of new users itself, and has no way to look up users or test their passwords.
"""

import asyncio
import secrets
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from typing import Any, override

from ....common.errors import CaveauError, InvalidRequest
from ....framework import Params
from ....framework.concurrency.tasks import wait_at_most
from ....framework.formats.protobuf import Message, Timestamp
from ....plugins import PluginSpec
from ....plugins.errors import PluginFailed
from ....plugins.instance import PluginInstance
from ....plugins.process import ProcessPool
from ....plugins.proto import Method, database
from ....plugins.proto.struct import Struct
from ...accounts.pending import UnverifiableRejection
from . import Credential, DatabaseFailed, HostedServer, PluginRolledBack, Refused
from .statements import redact_secret

_SUPPORTED_TYPES_SETTING = "supported_credential_types"  # A setting that the plugin adds itself.
_CLOSE_TIMEOUT_SECONDS = 5.0


class AnySettings(Params):
    """Accepts any settings, because the external plugin validates them."""

    open = True


class _RejectedWithoutVerification(PluginRolledBack, UnverifiableRejection):
    """A plugin that accepts any password when it should verify the connection has rejected a new root password."""


class ExternalPluginServer(HostedServer):
    """Manages the users of a database through an external plugin."""

    settings = AnySettings
    generates_usernames = True
    username_template = '{{printf "v-%s-%s-%s" (.DisplayName | truncate 20) (.RoleName | truncate 20) (random 20)}}'
    """Used only for the common names of client certificates."""

    def __init__(self, details: Mapping[str, Any], plugin: PluginSpec, plugins: ProcessPool, denial: str = "") -> None:
        """Set up the plugin instance without starting it.

        A non-empty ``denial`` is the reason why the namespace may not use the plugin. The plugin can then only delete
        users, so that their leases can still be revoked.
        """
        self._details, self._denial = dict(details), denial
        self._plugin, self._plugins = plugin, plugins
        self.version = plugin.version
        self._instance = _PluginConnection(plugin, plugins, self._details)
        self._root_rotation_lock = asyncio.Lock()  # Other calls wait until the plugin has the new root password.
        self._active_calls, self._idle = 0, asyncio.Event()
        self._idle.set()
        supported = details.get(_SUPPORTED_TYPES_SETTING)
        self.credential_types = frozenset(supported if isinstance(supported, list) else database.CREDENTIAL_TYPES[:1])  # type: ignore[misc]

    @override
    def stop_sharing_process(self) -> None:
        self._instance.stop_sharing_process()

    @override
    async def start(self) -> None:
        if not self._denial:  # such a plugin is started only to revoke leases
            await self._instance.start()

    @override
    async def check(self) -> None:
        self.details_to_store = await self._test_settings(self._details, verify=False)

    @override
    async def verify(self) -> None:
        self.details_to_store = await self._test_settings(self._details, verify=True)

    @override
    async def exists(self, username: str) -> bool:
        raise Refused(f"the plugin {self._plugin.name} does not support looking up users")

    @override
    async def can_log_in(self, username: str, secret: str) -> bool:
        """Return whether the root user can log in with ``secret``.

        Other users cannot be tested, so this returns False for them, and a rotation with an unknown outcome is
        repeated.
        """
        if username != self._details.get("username"):
            return False
        try:
            await self._test_settings({**self._details, "password": secret}, verify=True)
        except PluginRolledBack:
            return False
        return True

    @override
    async def create(self, statements: Sequence[str], username: str, credential: Credential, expiration: float) -> None:
        raise NotImplementedError(
            "an external plugin cannot create a user with a given name: call create_with_generated_name() instead"
        )

    @override
    async def create_with_generated_name(
        self, statements: Sequence[str], display_name: str, role: str, credential: Credential, expiration: float,
        rollback_statements: Sequence[str] = (),
    ) -> str:  # fmt: skip
        """Have the plugin create a user, and return the username that it generated from ``display_name`` and ``role``.
        Raises DatabaseFailed if it returns none.
        """
        request = database.NewUserRequest(
            username_config=database.UsernameConfig(display_name=display_name, role_name=role),
            password=credential.password,
            expiration=Timestamp.from_seconds(expiration),
            statements=database.Statements(commands=statements),
            rollback_statements=database.Statements(commands=rollback_statements),
            credential_type=_credential_type(credential),
            public_key=credential.public_key,
            subject=credential.subject,
        )
        if not (username := (await self._call(database.NEW_USER, request, credential.password)).username):
            raise DatabaseFailed(f"the plugin {self._plugin.name} did not return the name of the new user")
        return username

    @override
    async def extend(self, statements: Sequence[str], username: str, expiration: float) -> None:
        """Have the plugin change the user's expiration to ``expiration`` (seconds since the epoch), using the renew
        ``statements``.
        """
        change = database.ChangeExpiration(
            new_expiration=Timestamp.from_seconds(expiration), statements=database.Statements(commands=statements)
        )
        await self._call(database.UPDATE_USER, database.UpdateUserRequest(username=username, expiration=change))

    @override
    async def drop(self, statements: Sequence[str], username: str) -> None:
        """Have the plugin delete the user, using the revocation ``statements``."""
        request = database.DeleteUserRequest(username=username, statements=database.Statements(commands=statements))
        await self._call(database.DELETE_USER, request)

    @override
    async def set_credential(self, statements: Sequence[str], username: str, credential: Credential) -> None:
        """Have the plugin set a user's password or public key. For the root user, wait for calls in flight first, and
        then replace the plugin instance with one that uses the new password.
        """
        self._check_allowed()
        request = database.UpdateUserRequest(username=username, credential_type=_credential_type(credential))
        commands = database.Statements(commands=statements)
        if credential.public_key:
            request.public_key = database.ChangePublicKey(new_public_key=credential.public_key, statements=commands)
        else:
            request.password = database.ChangePassword(new_password=credential.password, statements=commands)
        if username != self._details.get("username"):
            await self._call(database.UPDATE_USER, request, credential.password)
            return
        async with self._root_rotation_lock:
            await self._idle.wait()
            try:
                await self._instance.call(database.UPDATE_USER, request, credential.password)
            except PluginRolledBack as error:
                # If the plugin ignores VerifyConnection, the recovery would take the rejected password for valid.
                if await self.can_log_in(username, secrets.token_hex(10)):
                    raise _RejectedWithoutVerification(str(error)) from None
                raise
            self._details["password"] = credential.password
            await self._instance.close()
            self._instance = _PluginConnection(self._plugin, self._plugins, self._details)

    @override
    async def close(self) -> None:
        """Wait a limited time for calls in flight, and then stop the plugin instance."""
        await wait_at_most(_CLOSE_TIMEOUT_SECONDS, self._idle)
        await self._instance.close()

    def _check_allowed(self) -> None:
        """Raise InvalidRequest if the namespace may not use the plugin."""
        if self._denial:
            raise InvalidRequest(self._denial)

    async def _call[RequestT: Message, ResponseT: Message](
        self, method: Method[RequestT, ResponseT], request: RequestT, secret: str = ""
    ) -> ResponseT:
        """Call a gRPC method of the plugin, after waiting for any root rotation. ``secret`` is redacted from errors."""
        if not isinstance(request, database.DeleteUserRequest):
            self._check_allowed()
        async with self._root_rotation_lock:
            self._active_calls += 1
            self._idle.clear()
        try:
            return await self._instance.call(method, request, secret)
        finally:
            self._active_calls -= 1
            if not self._active_calls:
                self._idle.set()

    async def _test_settings(self, details: Mapping[str, Any], *, verify: bool) -> Mapping[str, Any]:
        """Initialize a temporary plugin instance with ``details``, and return the settings that it wants stored.

        With ``verify``, the plugin also connects to the database. Raises PluginRolledBack if it rejects the settings.
        """
        self._check_allowed()
        instance = _PluginConnection(self._plugin, self._plugins, details, verify=verify)
        try:
            await instance.start()
            return instance.details_to_store
        finally:
            await instance.close()


class _PluginConnection:
    """An instance of an external plugin that is initialized for one database connection."""

    def __init__(
        self, plugin: PluginSpec, plugins: ProcessPool, details: Mapping[str, Any], *, verify: bool = False
    ) -> None:
        self.details_to_store: Mapping[str, Any] = details
        self._details, self._verify = details, verify
        self._plugin = PluginInstance(plugin, plugins, self._initialize)

    def stop_sharing_process(self) -> None:
        self._plugin.stop_sharing_process()

    async def start(self) -> None:
        with _convert_errors(self._details):
            await self._plugin.start()

    async def call[RequestT: Message, ResponseT: Message](
        self, method: Method[RequestT, ResponseT], request: RequestT, secret: str = ""
    ) -> ResponseT:
        """Call a gRPC method of the database service and return its response. ``secret`` is redacted from errors."""
        with _convert_errors(self._details, secret):
            return await self._plugin.call(method, request)

    async def close(self) -> None:
        """Tell the plugin to close its database connection, and then stop it."""
        await self._plugin.clean_up(database.CLOSE, _CLOSE_TIMEOUT_SECONDS)
        await self._plugin.stop()

    async def _initialize(self, plugin: PluginInstance) -> None:
        """Send the connection's settings, and keep the version of them that the plugin returns."""
        config = Struct.from_json(self._details)
        request = database.InitializeRequest(config_data=config, verify_connection=self._verify)
        self.details_to_store = (await plugin.call_running(database.INITIALIZE, request)).config_data.to_json()


@contextmanager
def _convert_errors(details: Mapping[str, Any], secret: str = "") -> Iterator[None]:
    """Convert plugin errors to DatabaseFailed, with ``secret`` and the root password redacted."""
    try:
        yield
    except InvalidRequest:
        raise
    except CaveauError as error:
        text = redact_secret(redact_secret(str(error), secret), str(details.get("password") or ""))
        raise (PluginRolledBack if isinstance(error, PluginFailed) else DatabaseFailed)(text) from None


def _credential_type(credential: Credential) -> int:
    """Return the number that the plugin protocol has for the type of a credential."""
    name = "rsa_private_key" if credential.public_key else "client_certificate" if credential.subject else "password"
    return database.CREDENTIAL_TYPES.index(name)
