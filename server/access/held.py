"""Makes a request fail if the hold on a copy keeps it from revoking something in another system.

The tokens of the copy are its own, so they are revoked anyway. Many routes do that, and none of them waits for the
leases. The tokens that have leases are therefore collected for the whole request, and checked at its end.
"""

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from contextvars import ContextVar
from dataclasses import field
from functools import partial
from typing import Final

from ...common.errors import InvalidRequest
from ...common.records import record_class
from ...framework.routes import Route
from ...framework.storage import View
from ...storage.transactions.transaction import on_commit

_HOLD: Final = (
    "this server is a copy whose original is running, so the restore hold keeps it from revoking or replacing "
    "credentials in other systems; do that on the original, or end the hold with "
    "`caveau delete sys/storage/restore-hold`"
)
LEASES_REMAIN: Final = f"the request was applied and its tokens are revoked, but their leases remain valid: {_HOLD}"
LEASES_MAY_REMAIN: Final = (
    f"the request was applied and its many tokens are revoked, but any leases that they have remain valid: {_HOLD}"
)
EARLIER_LEASES_REMAIN: Final = (
    f"the request was applied, but the leases of tokens that were revoked earlier remain valid: {_HOLD}"
)
_MANAGED_ACCOUNTS: Final = frozenset({"static-roles", "static-role", "static-account", "roleset", "library"})
"""Writing one of these can replace the password or the key of an account that the original manages."""


@record_class(slots=True)
class LeaseOwners:
    """The keys of the tokens with leases that a request has revoked. Those left to a background job are unknown."""

    keys: list[str] = field(default_factory=list)
    is_incomplete: bool = False
    has_revoked_token: bool = False

    def add(self, keys: Sequence[str]) -> None:
        self.keys += keys
        self.has_revoked_token = True


_lease_owners: ContextVar[LeaseOwners | None] = ContextVar("lease_owners", default=None)


class RevocationHeld(InvalidRequest):
    """Unlike after RevocationFailed, the other system has not been contacted, and no attempt is counted."""

    def __init__(self, message: str = _HOLD) -> None:
        super().__init__(message)


def removes_credential(route: Route) -> bool:
    """Return whether an ``external`` route deletes a credential, or invalidates it by replacing it."""
    segments = route.template.split("/")
    is_rotation = any(segment.startswith("rotate") or segment == "check-in" for segment in segments)
    adopts_account = segments[0] in _MANAGED_ACCOUNTS and segments[-1] != "key"  # which only issues another key
    return route.op == "delete" or is_rotation or adopts_account


def only_revokes(route: Route) -> bool:
    """Return whether a route that ``revokes`` has no other result, such as a new password or join code."""
    return route.op == "delete" or "revoke" in route.template or "delete" in route.template


@contextmanager
def collecting_lease_owners() -> Iterator[LeaseOwners]:
    """Collect the keys of the tokens with leases that the block revokes, including in the tasks that it starts."""
    with _lease_owners.set(owners := LeaseOwners()):
        yield owners


def note_revoked_tokens(view: View, lease_owners: Sequence[str]) -> None:
    if (owners := _lease_owners.get()) is not None:
        on_commit(view, partial(owners.add, lease_owners))


def note_background_revocation() -> None:
    """Record that a background job deletes some of the tokens that the current request has revoked."""
    if (owners := _lease_owners.get()) is not None:
        owners.is_incomplete = True


def forget_lease_owners() -> None:
    """Keep the current request from failing, because its response says which leases remain."""
    if (owners := _lease_owners.get()) is not None:
        owners.keys, owners.is_incomplete = [], False
