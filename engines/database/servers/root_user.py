"""The root user of a database, and the safe rotation of its password."""

import asyncio
import contextlib
from collections.abc import AsyncIterator, Awaitable, Callable
from typing import Annotated

from ....framework import Field, Params
from ....framework.wire import LINE
from . import Credential, DatabaseFailed, DatabaseServer, Refused

Password = Annotated[str, Field("Password of the root user.", LINE, sensitive=True)]
_ROTATION_WAIT_SECONDS = 5.0


class RootSettings(Params):
    """The settings that SQL databases have in common."""

    username: Annotated[str, Field("The root user.")] = ""
    password: Password = ""
    max_open_connections: Annotated[int, Field("Maximum number of open connections. 0 means 4.")] = 0
    max_idle_connections: Annotated[int, Field("Maximum number of idle connections. 0 keeps all connections open.")] = 0
    max_connection_lifetime: Annotated[
        str, Field("Maximum time for which a connection is reused, such as 1h. 0s means no limit.")
    ] = ""
    disable_escaping: Annotated[
        bool, Field("If true, the password is already URL-encoded, with escapes such as %40.")
    ] = False


class RootUser:
    """The root user's name and password. The password can be rotated while other requests are logging in with it."""

    def __init__(self, name: str, password: str) -> None:
        self.name, self.password = name, password
        self._rotation: asyncio.Future[None] | None = None

    async def run[Result](
        self, operation: Callable[[str, str], Awaitable[Result]], is_login_rejected: Callable[[Exception], bool]
    ) -> Result:
        """Call ``operation`` with the name and password, and return its result.

        If ``is_login_rejected`` is true for its error and the password was rotated concurrently, the call is retried
        once with the new password.
        """
        password = self.password
        try:
            return await operation(self.name, password)
        except Exception as error:
            if not is_login_rejected(error):
                raise
            if self._rotation is not None:
                await asyncio.wait([self._rotation], timeout=_ROTATION_WAIT_SECONDS)
            if self.password == password:
                raise
        return await operation(self.name, self.password)

    @contextlib.asynccontextmanager
    async def track_rotation(self, username: str, password: str) -> AsyncIterator[None]:
        """Wrap a password change. If ``username`` is the root user, switch to ``password`` when the block succeeds."""
        if username != self.name:
            yield
            return
        self._rotation = change = asyncio.get_running_loop().create_future()
        try:
            yield
            self.password = password
        finally:
            self._rotation = None
            change.set_result(None)


async def change_password(
    server: DatabaseServer,
    root: tuple[str, str],
    username: str,
    credential: Credential,
    change: Callable[[Credential], Awaitable[None]],
    advice: str = "check root_rotation_statements",
) -> None:
    """Set a user's credential by calling ``change``, and guard against locking out the root user.

    ``root`` is the root user's name and old password. If ``username`` is that user and the new password does not work
    afterwards, for example because the statements are wrong, the old password is restored and Refused is raised with
    ``advice`` in its message.
    """
    await change(credential)
    if username != root[0] or not await _is_password_rejected(server, username, credential.password):
        return
    if root[1]:
        await change(Credential(root[1]))
    raise Refused(f"the database does not accept the new password, so the root user keeps the old one: {advice}")


async def _is_password_rejected(server: DatabaseServer, username: str, password: str) -> bool:
    """Return whether the database rejects the password. Other failures, such as too many connections, return False."""
    try:
        return not await server.can_log_in(username, password)
    except DatabaseFailed:
        return False
