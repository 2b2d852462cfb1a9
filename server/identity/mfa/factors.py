"""Verifies MFA credentials: TOTP codes locally, and all other factors through an external provider."""

import math
from collections.abc import Mapping, Sequence
from dataclasses import field, replace
from typing import Any

from ....common.clock import Clock, Moment, is_from_future
from ....common.records import record_class
from ....framework.storage import ReadView, View
from ....framework.totp import Totp
from ..store.mfa_records import DuoSettings, Method, MfaStore, OktaSettings, PingIdSettings, Secret, TotpSettings
from ..store.records import Profile
from . import duo, okta, pingid, recovery_codes
from .remote import MfaFailed
from .status import external_username

Credentials = Mapping[str, Sequence[Any]]
"""The MFA credentials of a client, by method ID or name: a passcode, ``passcode=...``, or empty for a push
notification."""
_INVALID_CREDENTIALS_MESSAGE = "MFA credentials not supplied or incorrect"
_MAX_CODE_LENGTH = 64
_PRUNE_THRESHOLD = 1000  # above this number of tracked users, expired entries are removed
_MAX_DELAY_SECONDS = 3600
_FORGET_AFTER_SECONDS = 86400  # without a wrong code
_AttemptKey = tuple[str, str, str]  # method ID, entity ID and purpose


@record_class(frozen=True, slots=True)
class Proof:
    """A correct code for ``secret``: the TOTP code of the time period ``counter``, or a recovery code. With
    ``enrolls``, the secret was created during this login and is not stored yet."""

    secret: Secret = field(repr=False)
    counter: int = -1
    recovery_hash: str = field(default="", repr=False)
    enrolls: bool = False

    def applied_to(self, stored: Secret | None) -> Secret:
        """Return the stored secret with this code marked as used. Raises MfaFailed if the code is no longer valid."""
        if stored is not None and stored.totp == self.secret.totp:
            if self.recovery_hash in stored.recovery_hashes:
                unused = tuple(other for other in stored.recovery_hashes if other != self.recovery_hash)
                return replace(stored, recovery_hashes=unused)
            if _is_unused(self.counter, stored):
                return replace(stored, used=self.counter)
        raise MfaFailed("code already used")


def _is_unused(counter: int, secret: Secret) -> bool:
    """Return whether a code is newer than the last used one, unless that was used while the clock was ahead."""
    return counter > secret.used or is_from_future(secret.used * secret.totp.period, counter * secret.totp.period)


@record_class(frozen=True, slots=True)
class _WrongCodes:
    """The consecutive wrong codes for one authenticator."""

    totp: Totp = field(repr=False)
    count: int
    last: Moment


class FactorState:
    """In-memory MFA state that outlives a login: TOTP attempt counters, and calls to providers that are in flight."""

    def __init__(self, clock: Clock) -> None:
        self.clock = clock
        self.attempts: dict[_AttemptKey, _WrongCodes] = {}
        self.in_flight: set[tuple[str, str]] = set()

    def verify_code(
        self, method_id: str, settings: TotpSettings, entity_id: str, secret: Secret, code: str, purpose: str = "login"
    ) -> Proof:
        """Verify a TOTP code or a recovery code. Wrong codes delay the next TOTP code for the same ``purpose``.

        Raises MfaFailed if the code is wrong or was already used, or if it is too early for another one.
        """
        key = method_id, entity_id, purpose
        # A recovery code cannot be guessed, and is the way in for a user whose TOTP codes someone else is delaying.
        if (recovery_hash := recovery_codes.find(code, secret.recovery_hashes)) is not None:
            self.attempts.pop(key, None)
            return Proof(secret, recovery_hash=recovery_hash)
        self._count_attempt(key, secret.totp, settings.max_validation_attempts)
        if secret.passkey_only:
            raise MfaFailed("your second factor is a passkey: log in to the web UI, or enter an unused recovery code")
        if (counter := secret.totp.match(code, self.clock.time())) is None:
            raise MfaFailed(_INVALID_CREDENTIALS_MESSAGE)
        if not _is_unused(counter, secret):
            raise MfaFailed(f"code already used; new code is available in {secret.totp.period} seconds")
        del self.attempts[key]
        return Proof(secret, counter)

    async def mark_used(self, txn: View, store: MfaStore, entity_id: str, proofs: Mapping[str, Proof]) -> None:
        """Mark the codes in ``proofs``, which is keyed by method ID, as used.

        Raises MfaFailed if a code was used, or its key has changed, since it was verified.
        """
        for method_id, proof in proofs.items():
            secrets = store.secrets(method_id)
            secrets.put(txn, entity_id, proof.applied_to(await secrets.get(txn, entity_id)))

    def _wrong_codes(self, key: _AttemptKey, totp: Totp) -> _WrongCodes:
        """Return the count for a key. A new authenticator starts at zero, so that resetting 2FA ends a delay."""
        if len(self.attempts) > _PRUNE_THRESHOLD:
            self.attempts = {other: entry for other, entry in self.attempts.items() if self._is_recent(entry)}
        entry = self.attempts.get(key)
        if entry is not None and entry.totp == totp and self._is_recent(entry):
            return entry
        return _WrongCodes(totp, 0, self.clock.moment())

    def _is_recent(self, entry: _WrongCodes) -> bool:
        return self.clock.age_of(entry.last) < _FORGET_AFTER_SECONDS

    def _count_attempt(self, key: _AttemptKey, totp: Totp, limit: int) -> None:
        """Count an attempt as wrong. Raises MfaFailed if it must wait: from ``limit`` wrong codes on for one period,
        and twice as long after each further one."""
        wrong = self._wrong_codes(key, totp)
        if wrong.count >= limit:
            doublings = min(wrong.count - limit, _MAX_DELAY_SECONDS.bit_length())
            delay = min(totp.period << doublings, _MAX_DELAY_SECONDS)
            if (seconds := math.ceil(delay - self.clock.age_of(wrong.last))) > 0:
                raise MfaFailed(
                    f"maximum TOTP validation attempts {wrong.count + 1} exceeded the allowed attempts {limit}. "
                    f"Please try again in {seconds} seconds"
                )
        self.attempts[key] = _WrongCodes(totp, wrong.count + 1, self.clock.moment())


@record_class(slots=True)
class CredentialVerifier:
    """Verifies the MFA credentials that were supplied for one login.

    ``secrets`` locates the TOTP keys of the namespace's users in ``store``. ``enrolling`` holds the keys that were
    generated during the login, and ``proofs`` the codes that must be marked as used. Both are keyed by method ID.
    """

    factors: FactorState
    store: ReadView
    secrets: MfaStore
    profile: Profile | None
    credentials: Credentials = field(repr=False)
    address: str
    enrolling: Mapping[str, Secret] = field(default_factory=dict, repr=False)
    verified: set[str] = field(default_factory=set)
    proofs: dict[str, Proof] = field(default_factory=dict)

    async def verify(self, method: Method) -> bool:
        """Verify the credentials for a method. Returns False if none were supplied, and raises MfaFailed if they are
        wrong.
        """
        if method.id in self.verified:  # already verified for another enforcement
            return True
        values = self.credentials.get(method.id, self.credentials.get(method.name) if method.name else None)
        if values is None:
            return False
        settings = method.settings
        if isinstance(settings, TotpSettings):
            await self._verify_totp(method, settings, _parse_passcode(values))
        else:
            await self._verify_with_provider(method, settings, _parse_passcode(values))
        self.verified.add(method.id)
        return True

    async def _verify_totp(self, method: Method, settings: TotpSettings, code: str) -> None:
        """Verify a code against the user's stored key, or the key being enrolled, and record the proof."""
        entity_id = "" if self.profile is None else self.profile.id
        secret = await self.secrets.key(self.store, method.id, entity_id) if entity_id else None
        if secret is not None:
            self.proofs[method.id] = self.factors.verify_code(method.id, settings, entity_id, secret, code)
        elif (new := self.enrolling.get(method.id)) is not None:
            # Only a TOTP code proves that the authenticator has the new key, so its recovery codes do not count yet.
            proof = self.factors.verify_code(method.id, settings, entity_id, Secret(new.totp), code)
            self.proofs[method.id] = replace(proof, secret=new, enrolls=True)
        else:
            raise MfaFailed(f'MFA secret for method name "{method.name}" not present in entity "{entity_id}"')

    async def _verify_with_provider(
        self, method: Method, settings: DuoSettings | OktaSettings | PingIdSettings, code: str
    ) -> None:
        """Verify the user with Duo, Okta or PingID. Only one call per user and method can be in flight at a time."""
        if self.profile is None:
            raise MfaFailed("the login has no entity")
        user = external_username(settings, self.profile)
        if not user:
            raise MfaFailed("username_format produces no username for this entity")
        key = method.id, self.profile.id
        if key in self.factors.in_flight:
            raise MfaFailed("another login by the same user is already waiting for confirmation")
        self.factors.in_flight.add(key)
        try:
            match settings:
                case DuoSettings():
                    await duo.confirm(settings, user, code, self.address)
                case OktaSettings():
                    await okta.confirm(settings, user)
                case _:
                    await pingid.confirm(settings, user, self.factors.clock.time())
        finally:
            self.factors.in_flight.discard(key)


def _parse_passcode(values: Sequence[Any]) -> str:
    """Extract the passcode from the values supplied for a method, or return "" if there is none. Raises MfaFailed if
    they are malformed.
    """
    if len(values) > 1:
        raise MfaFailed("failed to parse MFA factor, found multiple passcodes for the same MFA method")
    text = str(values[0]) if values and isinstance(values[0], str | int) else ""
    if text.startswith("passcode="):
        text = text.removeprefix("passcode=")
        if not text:
            raise MfaFailed("failed to parse MFA factor, invalid passcode")
    if len(text) > _MAX_CODE_LENGTH:
        raise MfaFailed(_INVALID_CREDENTIALS_MESSAGE)
    return text
