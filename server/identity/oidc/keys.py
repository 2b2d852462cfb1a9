"""``identity/oidc/key``: named keys and their rotation.

A named key has a signing key pair and the next pair, whose public key is already published. After a rotation, the old
public key stays published until all tokens that it signed have expired.
"""

import asyncio
from dataclasses import replace
from typing import Annotated, Any

from ....common.errors import InvalidRequest
from ....framework import Field, View, delete, update
from ....framework.toolkit.folder import Folder
from ....framework.wire import SECONDS
from ...access.requests.request import CoreRequest
from . import signing
from .base import Name, OidcEngine, check_unused
from .records import Key

_MIN_ROTATION_PERIOD_SECONDS = 60
_MAX_VERIFICATION_PERIODS = 10  # in rotation periods
# An application sends its ID token with a logout, often weeks after the token has expired. With daily rotation, this
# many public keys verify the tokens of more than three months.
_MAX_UNPUBLISHED_KEYS = 100


class KeyParams(Name, fields_of=Key): ...


class RotateParams(Name):
    verification_ttl: Annotated[int, Field(
        "How long to publish the previous signing key. Overrides the verification_ttl of the named key.", SECONDS,
    )] = 0  # fmt: skip


class KeyRoutes(OidcEngine):
    @update("oidc/key/{name}", exists="oidc_exists")
    async def write_oidc_key(self, req: CoreRequest, p: KeyParams) -> None:
        """Create or update a named key. If the algorithm changes, new signing keys are generated."""
        stored = await self.oidc.keys.get(req.storage, p.name)
        old = stored or Key()
        key = old.changed(p)
        if key.rotation_period < _MIN_ROTATION_PERIOD_SECONDS:
            raise InvalidRequest("rotation_period must be at least one minute")
        if key.verification_ttl > _MAX_VERIFICATION_PERIODS * key.rotation_period:
            raise InvalidRequest("verification_ttl cannot be longer than 10x rotation_period")
        if key.algorithm not in signing.ALGORITHMS:
            raise InvalidRequest(f'unknown signing algorithm "{key.algorithm[:32]}"')
        if key.verification_ttl < old.verification_ttl:
            await self._check_token_ttls(req.storage, p.name, key.verification_ttl)
        now = self.clock.time()
        if key.signing is None:
            key = await _generate_missing_pairs(key)
        elif key.algorithm != old.algorithm:
            key = await _generate_missing_pairs(
                _retire_signing_pair(key, now + key.verification_ttl, self.clock.earliest())
            )
        due = now + key.rotation_period
        self._save_key(req, p.name, old, replace(key, next_rotation=min(key.next_rotation or due, due)))

    @delete("oidc/key/{name}", loses="details")
    async def delete_oidc_key(self, req: CoreRequest, p: Name) -> None:
        """Delete a named key. Fails if a role or client still uses it."""
        if p.name in self.oidc.keys.builtin:
            raise InvalidRequest(f'deletion of key "{p.name}" not allowed')
        for kind in ("roles", "clients"):
            check_unused("key", p.name, kind, await self.key_references(req.storage, p.name, kind))
        if (key := await self.oidc.keys.get(req.storage, p.name)) is not None:
            self.rotations.remove(req, key.next_rotation, p.name)
            self.oidc.keys.delete(req.storage, p.name)

    @update("oidc/key/{name}/rotate")
    async def rotate_oidc_key(self, req: CoreRequest, p: RotateParams) -> None:
        """Rotate a named key now."""
        key = await self.oidc.keys.get(req.storage, p.name)
        if key is None:
            raise InvalidRequest(f'no named key found at "{p.name}"')
        ttl = p.verification_ttl if "verification_ttl" in p.given else key.verification_ttl
        self._save_key(req, p.name, key, await self._rotate_key(key, ttl))

    async def get_signing_key(self, req: CoreRequest, name: str) -> Key | None:
        """Return the named key for a role or client, or None. The default key's key pairs are generated on first
        use.
        """
        key = await self.oidc.keys.get(req.storage, name)
        if key is not None and key.signing is None:
            old, key = (
                key,
                await _generate_missing_pairs(replace(key, next_rotation=self.clock.time() + key.rotation_period)),
            )
            self._save_key(req, name, old, key)
        return key

    async def rotate_if_due(self, view: View, name: str) -> float:
        """Rotate a key if it is due. Returns the time of its next rotation, or 0 if it was not due."""
        key = await self.oidc.keys.get(view, name)
        if key is None or not self.clock.is_due(key.next_rotation):
            return 0
        key = await self._rotate_key(key, key.verification_ttl)
        self.oidc.keys.put(view, name, key)
        return key.next_rotation

    async def _rotate_key(self, key: Key, verification_ttl: int) -> Key:
        """Return a rotated copy of ``key``, in which the old public key stays published for ``verification_ttl``
        seconds.
        """
        now = self.clock.time()
        if key.signing is not None:  # the default key has no pairs before its first use
            until = now + verification_ttl if verification_ttl else 0.0  # must not return if the clock is set back
            key = _retire_signing_pair(key, until, self.clock.earliest(), key.following)
        return replace(await _generate_missing_pairs(key), next_rotation=now + key.rotation_period)

    def _save_key(self, req: CoreRequest, name: str, old: Key, key: Key) -> None:
        """Store a named key, and reschedule its rotation in the expiry index if the time has changed."""
        if key.next_rotation != old.next_rotation:
            if old.next_rotation:
                self.rotations.remove(req, old.next_rotation, name)
            self.rotations.add(req, key.next_rotation, name)
        self.oidc.keys.put(req.storage, name, key)

    async def _check_token_ttls(self, view: View, name: str, verification_ttl: int) -> None:
        """Raise InvalidRequest if a role or client that uses the key issues tokens that would outlive
        ``verification_ttl``.
        """
        referrers: tuple[tuple[str, str, str, Folder[Any]], ...] = (
            ("roles", "ttl", "a token ttl", self.oidc.roles),
            ("clients", "id_token_ttl", "an id_token_ttl", self.oidc.clients),
        )
        for kind, ttl_field, label, folder in referrers:
            for referrer in await self.key_references(view, name, kind):
                if getattr(await folder.get(view, referrer), ttl_field, 0) > verification_ttl:
                    raise InvalidRequest(
                        f'unable to update key "{name}" because it is currently referenced by one or more {kind} '
                        f"with {label} greater than {verification_ttl} seconds"
                    )


async def without_leaked_pairs(key: Key) -> Key:
    """Return a key that shares no pair with ``key``. A rotation would promote the next pair, and keep retired ones."""
    return await _generate_missing_pairs(replace(key, signing=None, following=None, retired=()))


def _retire_signing_pair(key: Key, until: float, now: float, successor: signing.KeyPair | None = None) -> Key:
    """Retire a key's signing pair, keeping its public key published until ``until``.

    ``successor`` becomes the signing pair. Without one, the unused next pair is discarded too.
    """
    assert key.signing is not None
    unpublished = [entry for entry in key.retired if entry[0] <= now][-_MAX_UNPUBLISHED_KEYS:]
    retired = (*unpublished, *(entry for entry in key.retired if entry[0] > now), (until, key.signing.jwk))
    return replace(key, signing=successor, following=None, retired=retired)


async def _generate_missing_pairs(key: Key) -> Key:

    async def pair() -> signing.KeyPair:
        return await asyncio.to_thread(signing.generate, key.algorithm)

    return replace(key, signing=key.signing or await pair(), following=key.following or await pair())
