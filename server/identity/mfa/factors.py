"""Verifies second factors: codes of authenticator apps here, all others with an external service."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import field, replace
from typing import Any

from ....framework.clock import Clock
from ....framework.records import dataclass
from ....framework.storage import View
from ....storage.store import Store
from ...policy.templating import render
from ..records import Profile
from . import duo, okta, pingid
from .records import DuoSettings, Method, OktaSettings, PingIdSettings, TotpSettings
from .remote import Refused
from .store import MfaStore

Credentials = Mapping[str, Sequence[Any]]
"""The client's factors, by id or name of the method: a passcode, ``passcode=...``, or empty for a confirmation
elsewhere."""
_NOT_RIGHT = "MFA credentials not supplied or incorrect"
_LONGEST_CODE = 64
_MANY = 1000  # users with wrong codes; above this number, expired entries are removed


class Factors:
    """Data that is kept in memory between logins: counters of wrong codes, and pending confirmations."""

    def __init__(self, clock: Clock) -> None:
        self.clock = clock
        # by method and entity: number of tries, and when they expire
        self.tries: dict[tuple[str, str], tuple[int, float]] = {}
        self.asking: set[tuple[str, str]] = set()

    async def spend(self, txn: View, store: MfaStore, entity_id: str, spent: Mapping[str, int]) -> None:
        """Mark codes as used, given the time period of each. Raises Refused if one was used in the meantime."""
        for method_id, counter in spent.items():
            secrets = store.secrets(method_id)
            secret = await secrets.get(txn, entity_id)
            if secret is None or secret.used >= counter:
                raise Refused("code already used")
            secrets.put(txn, entity_id, replace(secret, used=counter))

    def try_once(self, key: tuple[str, str], limit: int, period: int) -> None:
        """Count a try. Raises Refused if there were too many."""
        now = self.clock.time()
        if len(self.tries) > _MANY:
            self.tries = {each: known for each, known in self.tries.items() if known[1] > now}
        count, until = self.tries.get(key, (0, 0.0))
        if until <= now:
            count = 0
        if count >= limit:
            raise Refused(
                f"maximum TOTP validation attempts {count + 1} exceeded the allowed attempts {limit}. "
                f"Please try again in {period} seconds"
            )
        self.tries[key] = count + 1, now + period


@dataclass(slots=True)
class Given:
    """The factors of a login. ``secrets`` has the keys of its namespace's users in ``store``. ``spent`` has the time
    periods of the TOTP codes that must be marked as used, by method."""

    factors: Factors
    store: Store
    secrets: MfaStore
    profile: Profile | None
    credentials: Credentials = field(repr=False)
    address: str
    verified: set[str] = field(default_factory=set)
    spent: dict[str, int] = field(default_factory=dict)

    async def verify(self, method: Method) -> bool:
        """Verify the factor for a method. Returns False if there is none, and raises Refused if it is wrong."""
        if method.id in self.verified:  # already verified for another enforcement
            return True
        values = self.credentials.get(method.id, self.credentials.get(method.name) if method.name else None)
        if values is None:
            return False
        settings = method.settings
        if isinstance(settings, TotpSettings):
            await self._totp(method, settings, _passcode(values))
        else:
            await self._ask(method, settings, _passcode(values))
        self.verified.add(method.id)
        return True

    async def _totp(self, method: Method, settings: TotpSettings, code: str) -> None:
        entity_id = "" if self.profile is None else self.profile.id
        secret = await self.secrets.secrets(method.id).get(self.store, entity_id) if entity_id else None
        if secret is None:
            raise Refused(f'MFA secret for method name "{method.name}" not present in entity "{entity_id}"')
        now, key = self.factors.clock.time(), (method.id, entity_id)
        self.factors.try_once(key, settings.max_validation_attempts, secret.totp.period)
        counter = secret.totp.match(code, now)
        if counter is None:
            raise Refused(_NOT_RIGHT)
        if counter <= secret.used:
            raise Refused(f"code already used; new code is available in {secret.totp.period} seconds")
        self.factors.tries.pop(key, None)
        self.spent[method.id] = counter

    async def _ask(self, method: Method, settings: DuoSettings | OktaSettings | PingIdSettings, code: str) -> None:
        """Ask an external service. There is only one pending confirmation per user, regardless of the number of
        logins."""
        if self.profile is None:
            raise Refused("the login has no entity")
        template = settings.username_format or "{{identity.entity.name}}"
        user = render(template, self.profile, slashes=True, wildcards=True)
        if not user:
            raise Refused("the username_format has no value for this entity")
        key = method.id, self.profile.id
        if key in self.factors.asking:
            raise Refused("another login of the same user is waiting for a confirmation")
        self.factors.asking.add(key)
        try:
            match settings:
                case DuoSettings():
                    await duo.confirm(settings, user, code, self.address)
                case OktaSettings():
                    await okta.confirm(settings, user)
                case PingIdSettings():
                    await pingid.confirm(settings, user, self.factors.clock.time())
        finally:
            self.factors.asking.discard(key)


def _passcode(values: Sequence[Any]) -> str:
    """The passcode in the values for a method; "" if there is none. Raises Refused."""
    if len(values) > 1:
        raise Refused("failed to parse MFA factor, found multiple passcodes for the same MFA method")
    text = str(values[0]) if values and isinstance(values[0], str | int) else ""
    if text.startswith("passcode="):
        text = text.removeprefix("passcode=")
        if not text:
            raise Refused("failed to parse MFA factor, invalid passcode")
    if len(text) > _LONGEST_CODE:
        raise Refused(_NOT_RIGHT)
    return text
