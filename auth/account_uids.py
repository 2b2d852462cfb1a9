"""Tells a recreated userpass user or AppRole from the deleted one of the same name.

An account has a random uid, which its tokens record. Tokens from before 0.3.0 have none, so the uid ends in the
account's creation time: such a token belongs to the account if it is the younger one.
"""

import uuid
from collections.abc import Mapping
from typing import Any, Final

from ..framework.accounts import IssuedInternal

NEW_UID_PREFIX: Final = "r"  # The uid of a migrated or older AppRole has only hexadecimal digits.
_TIME_SEPARATOR: Final = "~"
_MICROSECONDS_PER_SECOND: Final = 1_000_000


def new_uid(now: float) -> str:
    return NEW_UID_PREFIX + uuid.uuid4().hex + _time_suffix(now)


def token_uid(internal: Mapping[str, Any]) -> str:
    """Return the uid that a token has recorded, or else one that consists only of the token's creation time."""
    issue_time = internal.issue_time if isinstance(internal, IssuedInternal) else 0
    return str(internal.get("uid", _time_suffix(issue_time)))


def is_same_account(uid: str, of_token: str, *, if_unknown: bool = False) -> bool:
    """Return whether a token, given as the result of ``token_uid``, belongs to the account with this uid.

    ``if_unknown`` is the result for a token without a uid and an account from before 0.4.0, which has no creation time.
    A renewal passes true only if the account is migrated or from before 0.3.0. A webhook always does, because the batch
    tokens of 0.3.0 have no uid either.
    """
    if not of_token.startswith(_TIME_SEPARATOR):
        return of_token == uid
    creation_time = uid.partition(_TIME_SEPARATOR)[2]
    return int(creation_time) < int(of_token.removeprefix(_TIME_SEPARATOR)) if creation_time else if_unknown


def _time_suffix(seconds: float) -> str:
    return f"{_TIME_SEPARATOR}{int(seconds * _MICROSECONDS_PER_SECOND)}"
