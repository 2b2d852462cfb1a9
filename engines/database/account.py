"""Adapts a database user to the ``Account`` protocol, so that its password or key can be rotated."""

from collections.abc import Sequence

from ...common.records import record_class
from .credential_types import to_database_credential
from .servers import DatabaseServer, Refused


@record_class(frozen=True, slots=True)
class DatabaseAccount:
    """A database user whose credential is rotated.

    ``statements`` are the rotation statements; if they are empty, the plugin's defaults are used. ``old_password`` is
    the password before the rotation, if it is known.
    """

    server: DatabaseServer
    username: str
    statements: Sequence[str] = ()
    credential_type: str = "password"
    old_password: str = ""

    async def accepts_password(self, password: str) -> bool:
        return await self.server.can_log_in(self.username, password)

    async def set_password(self, password: str) -> None:
        """Set the user's password in the database, or the public key if ``password`` is a private key. Raises Refused
        if custom rotation statements left the old password in effect.
        """
        credential = to_database_credential(self.credential_type, password)
        await self.server.set_credential(self.statements, self.username, credential)
        if (
            self.statements
            and self.old_password
            and not self.server.generates_usernames
            and await self._has_old_password(password)
        ):
            raise Refused(f"the password of {self.username[:64]!r} has not changed: check rotation_statements")

    async def _has_old_password(self, new: str) -> bool:
        """Return whether the user still has the old password rather than ``new``.

        Both are tested, because a user that may not log in from this host accepts neither.
        """
        return not await self.accepts_password(new) and await self.accepts_password(self.old_password)
