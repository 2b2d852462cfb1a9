"""Databases that a program made for Vault manages, see ``plugins/``.

The program names new users itself, and cannot be asked which users there are, or which passwords they have.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from typing import Any

from ....framework import Params
from ....framework.errors import CaveauError, InvalidRequest
from ....framework.protobuf import Message, Value, written
from ....framework.tasks import wait_at_most
from ....plugins import Program, structs
from ....plugins.guest import Guest, PluginFailed, Programs
from . import Credential, DatabaseFailed, DatabaseServer, Refused, Undone
from .statements import hidden

_SERVICE = "/dbplugin.v5.Database/"
_TYPES = ("password", "rsa_private_key", "client_certificate")  # by their numbers
_SUPPORTED = "supported_credential_types"  # a setting that a program adds itself
_CLOSE_SECONDS = 5.0


class AnySettings(Params):
    """The program checks its settings itself."""

    open = True


class ProgramServer(DatabaseServer):
    """The users of a database that a program manages."""

    settings = AnySettings
    names_users = True
    username_template = '{{printf "v-%s-%s-%s" (.DisplayName | truncate 20) (.RoleName | truncate 20) (random 20)}}'
    """For the names in client certificates."""

    def __init__(self, details: Mapping[str, Any], program: Program, programs: Programs, denial: str = "") -> None:
        """``denial``: why the namespace may not use the plugin. It then only deletes users, to revoke their leases."""
        self._details, self._denial = dict(details), denial
        self._program, self._programs = program, programs
        self.version = program.version
        self._instance = _Instance(program, programs, self._details)
        self._root_change = asyncio.Lock()  # others wait until the program knows the new root password
        self._uses, self._unused = 0, asyncio.Event()
        self._unused.set()
        supported = details.get(_SUPPORTED)
        self.credential_types = frozenset(supported if isinstance(supported, list) else _TYPES[:1])  # type: ignore[misc]

    async def check(self) -> None:
        self.stored = await self._try(self._details, verify=False)

    async def verify(self) -> None:
        self.stored = await self._try(self._details, verify=True)

    async def exists(self, username: str) -> bool:
        raise Refused(f"the plugin {self._program.name} cannot be asked for users")

    async def accepts(self, username: str, secret: str) -> bool:
        """Only the root user can be tried. For others, the answer is always False, and the change of a password whose
        result is unknown is repeated."""
        if username != self._details.get("username"):
            return False
        try:
            await self._try({**self._details, "password": secret}, verify=True)
        except Undone:
            return False
        return True

    async def create(self, statements: Sequence[str], username: str, credential: Credential, expiration: float) -> None:
        raise NotImplementedError("the program names new users itself")

    async def create_for(
        self, statements: Sequence[str], display_name: str, role: str, credential: Credential, expiration: float
    ) -> str:
        request: dict[int, Value] = {
            1: written({1: display_name, 2: role}),
            2: credential.password,
            3: _time(expiration),
            4: _commands(statements),
            6: _type(credential),
            7: credential.public_key,
            8: credential.subject,
        }
        if not (username := (await self._ask("NewUser", request, credential.password)).text(1)):
            raise DatabaseFailed(f"the plugin {self._program.name} has not told the name of the new user")
        return username

    async def extend(self, statements: Sequence[str], username: str, expiration: float) -> None:
        request: dict[int, Value] = {1: username, 3: written({1: _time(expiration), 2: _commands(statements)})}
        await self._ask("UpdateUser", request)

    async def drop(self, statements: Sequence[str], username: str) -> None:
        request: dict[int, Value] = {1: username, 2: _commands(statements)}
        await self._ask("DeleteUser", request)

    async def set_credential(self, statements: Sequence[str], username: str, credential: Credential) -> None:
        self._check_allowed()
        change = written({1: credential.public_key or credential.password, 2: _commands(statements)})
        which = 4 if credential.public_key else 2
        request: dict[int, Value] = {1: username, which: change, 5: _type(credential)}
        if username != self._details.get("username"):
            await self._ask("UpdateUser", request, credential.password)
            return
        async with self._root_change:
            await self._unused.wait()
            await self._instance.ask("UpdateUser", request, credential.password)
            self._details["password"] = credential.password
            await self._instance.close()
            self._instance = _Instance(self._program, self._programs, self._details)

    async def close(self) -> None:
        await wait_at_most(_CLOSE_SECONDS, self._unused)
        await self._instance.close()

    def _check_allowed(self) -> None:
        if self._denial:
            raise InvalidRequest(self._denial)

    async def _ask(self, method: str, request: Mapping[int, Value], secret: str = "") -> Message:
        if method != "DeleteUser":
            self._check_allowed()
        async with self._root_change:
            self._uses += 1
            self._unused.clear()
        try:
            return await self._instance.ask(method, request, secret)
        finally:
            self._uses -= 1
            if not self._uses:
                self._unused.set()

    async def _try(self, details: Mapping[str, Any], *, verify: bool) -> Mapping[str, Any]:
        """Return the settings as the program wants them to be stored. Raises Undone if it refuses them. With
        ``verify``, it also connects to the database."""
        self._check_allowed()
        instance = _Instance(self._program, self._programs, details, verify=verify)
        try:
            await instance.start()
            return instance.stored
        finally:
            await instance.close()


class _Instance:
    """What a program has for one connection to a database."""

    def __init__(
        self, program: Program, programs: Programs, details: Mapping[str, Any], *, verify: bool = False
    ) -> None:
        self.stored: Mapping[str, Any] = details
        self._details, self._verify = details, verify
        self._guest = Guest(program, programs, self._prepare)

    async def start(self) -> None:
        with _explained(self._details):
            await self._guest.start()

    async def ask(self, method: str, request: Mapping[int, Value], secret: str = "") -> Message:
        with _explained(self._details, secret):
            return await self._guest.call(_SERVICE + method, written(request))

    async def close(self) -> None:
        if self._guest.process is not None and self._guest.process.alive:
            with suppress(CaveauError):
                await self._guest.ask(f"{_SERVICE}Close", b"", _CLOSE_SECONDS)
        await self._guest.stop()

    async def _prepare(self, guest: Guest) -> None:
        request: dict[int, Value] = {1: structs.encoded(self._details), 2: self._verify}
        reply = await guest.ask(f"{_SERVICE}Initialize", written(request))
        self.stored = structs.decoded(reply.message(1))


@contextmanager
def _explained(details: Mapping[str, Any], secret: str = "") -> Iterator[None]:
    """Turn errors into DatabaseFailed, without passwords."""
    try:
        yield
    except InvalidRequest:
        raise
    except CaveauError as error:
        text = hidden(hidden(str(error), secret), str(details.get("password") or ""))
        raise (Undone if isinstance(error, PluginFailed) else DatabaseFailed)(text) from None


def _commands(statements: Sequence[str]) -> bytes:
    return written({1: statements})


def _time(seconds: float) -> bytes:
    return written({1: int(seconds), 2: int(seconds % 1 * 1e9)})


def _type(credential: Credential) -> int:
    return 1 if credential.public_key else 2 if credential.subject else 0
