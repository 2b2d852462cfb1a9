"""Pending passwords: new passwords that an external system may already have, although their rotation is incomplete.

A new password is stored here before it is sent to the external system. If the server crashes during the rotation, it
can find out after a restart which password is accepted, and use that one immediately.
"""

import hashlib
from collections.abc import Sequence
from typing import Protocol

import orjson

from ...common.errors import CaveauError, InvalidRequest
from ...framework.storage import ReadView, View
from ...framework.toolkit.intact_reads import get_intact


class AccountError(CaveauError):
    """An operation on an external system failed with an unknown outcome, for example because the connection was lost.

    The rotation may still take effect, so the new password must be kept. The message never contains a password.
    """


class ChangeRejected(AccountError):
    """The external system has definitely rejected the change, and would reject it again on a retry."""


class UnverifiableRejection(AccountError):
    """The change has failed, and a test of the new password would be meaningless, so the old password is kept."""


class Account(Protocol):
    """An account in an external system. Its "password" can also be a private key.

    The methods raise AccountError if the operation fails, and InvalidRequest if a setting is invalid.
    """

    async def accepts_password(self, password: str) -> bool:
        """Return whether the account can log in with this password."""
        ...

    async def set_password(self, password: str) -> None:
        """Set the password of the account in the external system."""
        ...


class PendingPasswords:
    """Stores the pending passwords of one kind of account, by account name."""

    def __init__(self, kind: str) -> None:
        self._prefix, self._stamps = f"pending/{kind}/", f"pending-stamp/{kind}/"

    async def passwords(self, storage: ReadView, name: str) -> list[str]:
        """Return the pending passwords, oldest first. There are several if earlier rotations are incomplete."""
        raw = await storage.get(self._prefix + name)
        passwords: list[str] = [] if raw is None else orjson.loads(raw)
        return passwords

    async def add(self, storage: View, name: str, password: str, lockdown: str = "") -> None:
        """Append a password to the pending passwords of the account ``name``.

        ``lockdown`` is ``System.last_lockdown`` from when the password was generated.
        """
        storage.put(self._prefix + name, orjson.dumps([*await self.passwords(storage, name), password]))
        if lockdown:
            storage.put(self._stamps + name, _stamp(password, lockdown))

    async def has_leaked(self, storage: ReadView, name: str, newest: str, lockdown: str) -> bool:
        """Return whether the ``newest`` pending password may be from before the last ``lockdown``."""
        return bool(lockdown) and await get_intact(storage, self._stamps + name) != _stamp(newest, lockdown)

    async def remove(self, storage: View, name: str, password: str) -> None:
        """Remove a password whose rotation has completed or failed, together with all older ones."""
        passwords = await self.passwords(storage, name)
        if password not in passwords:
            return
        if remaining := passwords[passwords.index(password) + 1 :]:
            storage.put(self._prefix + name, orjson.dumps(remaining))
        else:
            self.clear(storage, name)

    def clear(self, storage: View, name: str) -> None:
        """Delete all pending passwords of the account ``name``."""
        storage.delete(self._prefix + name)
        storage.delete(self._stamps + name)


def _stamp(password: str, lockdown: str) -> bytes:
    """The stamp covers the password, so it does not vouch for one that a repair has taken from a snapshot."""
    return hashlib.sha256(f"{lockdown} {password}".encode()).hexdigest().encode()


async def find_accepted_password(account: Account, passwords: Sequence[str]) -> str | None:
    """Return the newest of ``passwords`` that the account accepts, or None. Raises AccountError."""
    for password in reversed(passwords):
        if await account.accepts_password(password):
            return password
    return None


async def complete_rotation(account: Account, new: str, old: str) -> bool:
    """Complete an interrupted rotation from the password ``old`` to ``new``.

    Returns False if the external system rejects the change and still accepts the old password. Raises CaveauError if
    the outcome remains unknown.

    A working old password is not conclusive: the external system may still be processing the first attempt and finish
    it later. Repeating the change waits for that attempt.
    """
    if await account.accepts_password(new):
        return True
    try:
        await account.set_password(new)
    except (AccountError, InvalidRequest) as error:
        # The first attempt has just finished. For a root user, that also makes the retry fail.
        if await account.accepts_password(new):
            return True
        if isinstance(error, ChangeRejected | InvalidRequest) and await account.accepts_password(old):
            return False
        raise
    return True
