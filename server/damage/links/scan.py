"""Compares all records with their links."""

import re
from collections.abc import AsyncIterator, Awaitable, Callable, Container
from contextlib import suppress
from typing import Final

import orjson

from ....common.errors import StoredByNewer
from ....framework.concurrency.cooperative_yield import CooperativeYield
from ....framework.storage import ReadView
from ...access.leases.lease import LeaseEntry
from ...access.tokens.entry import TokenEntry, token_key_of_lease
from ...identity.store.records import Group
from ...mounts.layout import NAMESPACES, ROOT, Namespace
from . import credentials, memberships, names
from .entries import Correction, Entries
from .issuers import token_key
from .memberships import GROUPS, LISTS, MARKERS

CREDENTIAL_LINK: Final = re.compile(
    r"namespaces/[^/]+/(sys/(token/(parent|entity)|lease/token)/[^/]+/|sys/expire/[0-9a-f]{12}\.[a-z-]+\.)[^/]+"
)
"""Only the key of such a link matters, so one that no record claims can be written again without a copy."""
FORMER_LOGIN_LINK: Final = re.compile(r"namespaces/[^/]+/identity/former-logins-of/[^/]+/[^/]+")
"""Only its key matters too. It outlives its records, and one too many grants nothing."""
IDENTITY_LINK: Final = re.compile(
    r"(namespaces/[^/]+/)identity/(((entity|group)-(name|grants)|(group-)?alias(-name)?|merged|group-member)/.+)"
)

_Rule = Callable[[Entries, str, str, bytes], Awaitable[list[Correction]]]
_NAME_LINKS: Final = tuple(
    f"identity/{kind}/" for kind in ("entity-name", "group-name", "alias", "group-alias", "merged")
)
_RULES: Final[dict[str, tuple[_Rule, ...]]] = {
    "sys/token/id/": (credentials.of_token,),
    "sys/lease/id/": (credentials.of_lease,),
    "identity/refresh-grant/": (credentials.of_refresh_grant,),
    "identity/former-login/": (credentials.of_former_login,),
    "identity/entity/": (names.of_record,),
    GROUPS: (names.of_record, memberships.of_group),
    LISTS: (memberships.of_list,),
    MARKERS: (memberships.of_marker,),
    **dict.fromkeys(_NAME_LINKS, (names.of_link,)),
}
"""What to check for each intact entry, by its folder in a namespace."""
_SOURCE: Final = re.compile(f"(namespaces/[^/]+/)({'|'.join(_RULES)}|identity/(?:group-)?alias-name/)(.+)")
_MALFORMED: Final = (ValueError, TypeError, KeyError, StoredByNewer)
_ENTRIES_PER_PAUSE: Final = 200


class Links:
    """The links in a ``view`` that raises DamagedEntry. For the other arguments, see ``Entries``."""

    def __init__(
        self, view: ReadView, may_be_missing: Callable[[str], bool] = lambda key: False, replaced: Container[str] = ()
    ) -> None:
        self._entries = Entries(view, may_be_missing, replaced)
        self.with_unreadable_identities: set[str] = set()
        """The prefixes of the namespaces in which the last scan could not read an entity, a group or a list."""

    async def scan(self, pause: Callable[[], Awaitable[None]] | None = None) -> list[Correction]:
        """Return all corrections, in the order in which to apply them. The store may be in use. Raises StoreError."""
        corrections, yielder, count = list[Correction](), CooperativeYield(), 0
        self.with_unreadable_identities = set()
        async for source in self._sources():
            if suspected := await self.corrections(source):
                # A request may have changed the record and its links between the reads.
                corrections += [each for each in await self.corrections(source) if each in suspected]
            count += 1
            await (pause() if pause and count % _ENTRIES_PER_PAUSE == 0 else yielder.maybe_yield())
        return sorted(corrections, key=lambda correction: -correction.claimed_at)

    async def _sources(self) -> AsyncIterator[str]:
        for name in await self._entries.view.list("namespaces/"):
            for folder in _RULES if await self._is_in_use(f"namespaces/{name}") else ():
                async for key in self._entries.keys(f"namespaces/{name}{folder}"):
                    yield key

    async def _is_in_use(self, key: str) -> bool:
        """Return whether the namespace of a key exists. The entries of a deleted one disappear in any order."""
        if key.startswith(ROOT.prefix):
            return True
        record_key = NAMESPACES + key.split("/")[1]
        raw = await self._entries.intact(record_key)
        return not Namespace.load(raw).tainted if raw else await self._entries.is_stored(record_key)

    async def corrections(self, source: str) -> list[Correction]:
        """Return what the entry at ``source`` requires of other entries, or the other side of a membership of it."""
        entries, corrections = self._entries, list[Correction]()
        match = _SOURCE.fullmatch(source)
        if match is None:  # a damaged key
            return []
        prefix, folder, _ = match.groups()
        raw = await entries.intact(source)
        is_unreadable = raw is None and await entries.is_stored(source)
        try:
            if raw is not None:
                for rule in _RULES[folder]:
                    corrections += await rule(entries, prefix, source, raw)
            elif is_unreadable and folder == LISTS:
                corrections = await memberships.of_lost_list(entries, prefix, source)
            elif is_unreadable and folder == MARKERS:
                corrections = await memberships.of_marker(entries, prefix, source, None)
        except _MALFORMED:
            is_unreadable, corrections = True, []
        if is_unreadable and folder in ("identity/entity/", GROUPS, LISTS):
            self.with_unreadable_identities.add(prefix)
        return [correction for correction in corrections if await self._is_in_use(correction.key)]


def referenced_records(key: str, raw: bytes | None) -> list[str]:
    """Return the keys of the records that an entry names, and whose absence would lift a revocation or a restriction.

    ``raw`` is None if the entry is damaged.
    """
    if (match := _SOURCE.fullmatch(key)) is None:
        return []
    prefix, folder, name = match.groups()
    if folder == MARKERS:
        return [prefix + LISTS + name.rpartition("/")[2]]
    with suppress(*_MALFORMED):
        return [] if raw is None else _named_in(prefix, folder, name, raw)
    return []


def _named_in(prefix: str, folder: str, name: str, raw: bytes) -> list[str]:
    owner = ""
    if folder == "sys/token/id/":
        owner = TokenEntry.load(name, raw).parent
    elif folder == "sys/lease/id/" and not token_key_of_lease(name, raw):
        owner = LeaseEntry.load(raw).token
    elif folder in (LISTS, GROUPS):
        return [prefix + GROUPS + id_ for id_ in (orjson.loads(raw) if folder == LISTS else Group.load(raw).parents)]
    elif IDENTITY_LINK.fullmatch(prefix + folder + name):
        return [names.directory_of(prefix, prefix + folder).path + raw.decode()]
    return [token_key(owner)] if owner else []


def describe(correction: Correction, name_of: Callable[[str], str]) -> str:
    """Return what is wrong, for an operator. ``name_of`` describes a storage key."""
    source, key = name_of(correction.source), name_of(correction.key)
    if correction.is_disputed:
        other = f"{source} and " if source != key else ""
        return f"the two sides of a membership disagree ({other}{key}): write the members of that group again"
    if correction.revokes:
        return f"a revocation has missed {source}, whose token or auth method is gone"
    if correction.value is None:
        return f"{key} is left over from an earlier version of its record"
    return f"{source} lacks {key}, so a revocation or a login can miss it"
