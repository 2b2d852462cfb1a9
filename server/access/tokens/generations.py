"""Revokes all sessions of an entity with one write, however many tokens it has.

A *session* is a token of an entity whose parent does not have that entity, usually the result of a login. Each token
records the generation of its entity in which it was issued. A revocation starts a new generation, and from its commit
on, the sessions of earlier generations are rejected together with their descendants. A transaction that uses or issues
a token reads the generation, so it either commits before the revocation or runs again after it.

    sys/token/generation/<entity>    a ``Generation``; absent until the first revocation
    sys/token/batch-expiry/<entity>  a time by which its batch tokens expire; it never decides whether one is valid

``identity/credentials/session_revocations.py`` deletes the rejected tokens afterwards.
"""

from collections.abc import Collection, Mapping
from dataclasses import replace
from functools import lru_cache
from typing import Final, Self, override

import orjson

from ....common.errors import DamagedEntry
from ....common.records import record_class
from ....framework.memo import Memo
from ....framework.recent_cache import SHORT_IDLE_SECONDS
from ....framework.storage import ReadView, View
from ....framework.stored_record import StoredRecord, from_stored, later_field, tuples
from ...mounts.layout import ROOT, Namespace
from ..expiry.expiry_index import entry_key
from .entry import GENERATION, MOUNT, TokenEntry
from .lease_parents import login_path

FOLDER: Final = "sys/token/generation/"
_BATCH_MARGIN_SECONDS: Final = 3600  # so that most logins for batch tokens write nothing
CLEANUP_KIND: Final = "sessions-of"
"""The kind of the job in the expiry index that deletes the revoked tokens of an entity."""
CLEANUP_TIME: Final = 1.0
"""The time of that job, which is due whatever the clock says."""
ALL_MOUNTS: Final[Mapping[str, str]] = {"": ""}
"""Stands for all auth mounts where their points are given by accessor."""


@record_class(frozen=True, slots=True)
class Cutoff:
    """Revokes the sessions from paths under ``point`` that were issued before the generation ``number``.

    ``spared`` has the hashes of those that stay valid. ``is_pending`` is true until the stored ones are deleted.
    ``mount`` is the accessor of the auth mount at ``point``. It decides for the tokens that record their mount.
    ``login`` limits the cutoff to one login of that mount, and ``role`` to one of the AppRoles that have had it.
    """

    point: str
    number: int
    spared: tuple[str, ...] = ()
    is_pending: bool = True
    mount: str = ""
    login: str = later_field("", ignorable=True)
    role: str = later_field("", ignorable=True)

    def covers(self, session: TokenEntry, hash_: str) -> bool:
        if session.type == "batch":  # one from an earlier release has only its creation time
            issued = session.extensions.get(GENERATION, session.creation_time * 1000)
        elif self.is_pending:
            issued = session.extensions.get(GENERATION, 0)
        else:
            return False
        mount = self.mount and session.extensions.get(MOUNT)
        is_from_mount = mount == self.mount if mount else login_path(session).startswith(self.point)
        is_selected = (
            is_from_mount and session.may_be_from(self.mount, self.login) and session.may_be_of_role(self.role)
        )
        return issued < self.number and hash_ not in self.spared and is_selected


@record_class(frozen=True, slots=True)
class Generation(StoredRecord):
    """The revocations of an entity: at most one each for all of its sessions, a mount's path, a login and a role."""

    cutoffs: tuple[Cutoff, ...] = ()

    @classmethod
    @override
    def load(cls, raw: bytes) -> Self:
        values = orjson.loads(raw)
        cutoffs = tuple(from_stored(Cutoff, tuples(cutoff)) for cutoff in values["cutoffs"])
        return from_stored(cls, values | {"cutoffs": cutoffs})

    @property
    def number(self) -> int:
        return max((cutoff.number for cutoff in self.cutoffs), default=0)

    @property
    def is_pending(self) -> bool:
        return any(cutoff.is_pending for cutoff in self.cutoffs)

    def covers(self, session: TokenEntry, hash_: str) -> bool:
        return any(cutoff.covers(session, hash_) for cutoff in self.cutoffs)

    def spares(self, hash_: str) -> bool:
        return any(hash_ in cutoff.spared for cutoff in self.cutoffs)

    def has_locked_out(self, hash_: str, since: float) -> bool:
        """Return whether a revocation after the time ``since`` was meant to end all access of a token.

        A user's change of their own password is not. Only that is limited to one mount and also spares a session.
        """
        return not self.spares(hash_) and any(
            cutoff.number > since * 1000 and not (cutoff.mount and cutoff.spared) for cutoff in self.cutoffs
        )

    def next(
        self,
        now: float,
        points: Mapping[str, str] = ALL_MOUNTS,
        spared: Collection[str] = (),
        login: str = "",
        role: str = "",
    ) -> Generation:
        """Return the generation after revoking the sessions from the auth mounts at ``points``, by default all.

        The spared sessions must be valid, since the earlier cutoffs for these mounts are dropped. The number follows
        the clock, in milliseconds, so that it does not repeat a value after this record was lost.
        """
        number = max(self.number, int(now * 1000)) + 1
        kept = [
            old
            for old in self.cutoffs
            if points.get(old.mount) != old.point or login not in ("", old.login) or role not in ("", old.role)
        ]
        new = [
            Cutoff(point, number, tuple(spared), mount=mount, login=login, role=role) for mount, point in points.items()
        ]
        return Generation(tuple(new if points == ALL_MOUNTS else kept + new))

    def cleaned_up(self) -> Generation:
        """Return this generation for when its stored tokens are deleted. It still rejects batch tokens."""
        return Generation(tuple(replace(cutoff, is_pending=False) for cutoff in self.cutoffs))


FIRST: Final = Generation()


class TokenGenerations:
    """The current generations of the entities in all namespaces. ``namespace`` is always a ``Namespace.token_id``."""

    def __init__(self) -> None:
        self._decoded = Memo(lambda key, raw: Generation.load(raw), idle_seconds=SHORT_IDLE_SECONDS)
        self._unsaved_expiries: dict[str, float] = {}  # by storage key

    async def get(self, view: ReadView, namespace: str, entity_id: str) -> Generation:
        key = _storage_key(namespace, entity_id)
        raw = await view.get(key)
        return FIRST if raw is None else self._decoded(key, raw)

    def put(self, view: View, namespace: str, entity_id: str, generation: Generation) -> None:
        if generation.cutoffs:
            view.put(_storage_key(namespace, entity_id), generation.dump())
        else:
            view.delete(_storage_key(namespace, entity_id))

    async def batch_expiry(self, view: ReadView, namespace: str, entity_id: str) -> float:
        """Return a time by which the entity's batch tokens expire. Releases before 0.6.0 did not record theirs."""
        key = batch_expiry_key(namespace, entity_id)
        return max(await self._stored_expiry(view, key), self._unsaved_expiries.get(key, 0))

    async def _stored_expiry(self, view: ReadView, key: str) -> float:
        try:
            return float(await view.get(key) or 0)
        except DamagedEntry:  # It only informs a report, so it must prevent neither a revocation nor a login.
            return float("inf")

    async def record_batch_token(self, view: View, token: TokenEntry, *, can_write: bool) -> None:
        """Without ``can_write``, the record is only in memory, so that these logins still work on a full disk."""
        key = batch_expiry_key(token.namespace, token.entity_id)
        expiry = max(token.creation_time + token.creation_ttl, self._unsaved_expiries.get(key, 0))
        if not can_write:
            self._unsaved_expiries[key] = expiry
        elif await self._stored_expiry(view, key) < expiry:
            view.put(key, b"%d" % (expiry + _BATCH_MARGIN_SECONDS))


def batch_expiry_key(namespace: str, entity_id: str) -> str:
    return f"{Namespace(namespace or ROOT.id, '').prefix}sys/token/batch-expiry/{entity_id}"


def cleanup_key(prefix: str, entity_id: str) -> str:
    return entry_key(prefix, CLEANUP_TIME, CLEANUP_KIND, entity_id)


@lru_cache(1024)
def _storage_key(namespace: str, entity_id: str) -> str:
    return f"{Namespace(namespace or ROOT.id, '').prefix}{FOLDER}{entity_id}"
