"""Passkeys as a second factor of logins. ``Enforcement.accepts_passkeys`` determines where they count."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any, Final

from ....framework.storage import ReadView
from ..passkeys import ceremonies
from ..passkeys.records import Passkey
from ..records import Profile
from .factors import Credentials
from .records import PASSKEY_METHOD_ID
from .remote import MfaFailed
from .scope import FactorRequest, FactorScope

PASSKEY_NEEDED: Final = "this login requires a passkey: log in to the web UI, and copy your token from the account page"


async def usable_passkeys(tenant: FactorScope, view: ReadView, profile: Profile | None) -> list[Passkey]:
    """Return the passkeys of a user that work with the current configuration."""
    passkeys = () if profile is None else await tenant.identity.passkeys.of(view, profile.id)
    party = await ceremonies.find_relying_party(tenant, view) if passkeys else None
    return [passkey for passkey in passkeys if party is not None and passkey.rp_id == party.rp_id]


async def login_options(req: FactorRequest, request_id: str, passkeys: Iterable[Passkey]) -> dict[str, Any]:
    """Return the options with which a browser signs the challenge of the pending login ``request_id``."""
    return await ceremonies.request_options(req, f"mfa {request_id}", passkeys)


async def verify(
    tenant: FactorScope, request_id: str, profile: Profile | None, credentials: Credentials
) -> Passkey | None:
    """Verify the passkey in a login's MFA credentials. Returns None if there is none, and raises MfaFailed if it is
    wrong.

    The challenge is valid only for this pending login, which can be completed once. It is not consumed here, so that
    the user can try again if another factor was wrong.
    """
    values = credentials.get(PASSKEY_METHOD_ID, ())
    if profile is None or len(values) != 1 or not isinstance(values[0], Mapping):
        return None
    try:
        assertion = await ceremonies.parse_assertion(values[0])
        verified = await ceremonies.verify_assertion(tenant, tenant.store, profile, assertion, f"mfa {request_id}")
    except ceremonies.PasskeyRejected as error:
        raise MfaFailed(str(error)) from None
    return verified.passkey
