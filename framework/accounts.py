"""The optional methods through which the server asks an auth method about the user or role of a token."""

from collections.abc import Collection, Mapping, Sequence
from typing import Any, Protocol, runtime_checkable

from .storage import ReadView

JOIN_CODE_METADATA_KEY = "caveau_join_code"
"""Marks the AppRole secret ID of a join code, which records its last login and is exempt from user lockout."""


class IssuedInternal(dict[str, Any]):
    """The ``Auth.internal`` of a token that has been issued.

    The time is neither a key nor another argument of ``login_account``, because plugins implement that method too.
    """

    def __init__(self, internal: Mapping[str, Any], issue_time: float) -> None:
        super().__init__(internal)
        self.issue_time = issue_time


class _IdentifiesAccounts(Protocol):
    def login_account(self, internal: Mapping[str, Any]) -> tuple[str, ...]:
        """Identify the user or role of a token by its ``Auth.internal``. The result contains no secret."""


@runtime_checkable
class StoresAccounts(_IdentifiesAccounts, Protocol):
    """An auth method that stores the users or roles with which clients log in."""

    async def has_account(self, storage: ReadView, account: tuple[str, ...]) -> bool:
        """Return whether the user or role that ``login_account`` has identified still exists."""


@runtime_checkable
class AssignsPolicies(_IdentifiesAccounts, Protocol):
    """An auth method that can tell, without a login, which policies it assigns to a user or role."""

    async def account_policies(
        self, storage: ReadView, account: tuple[str, ...], issued: Collection[str]
    ) -> Sequence[str] | None:
        """Return the account's current policies, or None if it was deleted.

        A policy that depends on an external system is included only if it is among those ``issued`` earlier.
        """
