"""An in-memory cache of the usernames and addresses in secrets, so that users can search by them.

They are extracted on the first search and then cached, because decrypting all secrets for every search would be too
slow. Each entry is tied to a state of the stored secret, which every search compares, so no invalidation is needed when
any node changes a secret. The cache is discarded with the engine when the server is sealed.
"""

import re
from math import inf

from ...framework.formats.jsonpieces import loads_stored
from ...framework.recent_cache import LONG_IDLE_SECONDS, RecentCache

_USER = r"(?:user|login|e-?mail)(?:[ _-]?(?:name|address))?"
_ADDRESS = r"ur[il]|web ?site|host(?:[ _-]?name)?|address"
_SEARCHABLE_FIELD = re.compile(rf"(?:{_USER}|({_ADDRESS}))(?: \d+)?", re.IGNORECASE)
_HOST = re.compile(r"\s*(?:[\w+.-]*://)?(?:[^/?#@]*@)?([^/?#]*)")
_MAX_VALUE_LENGTH = 100  # In characters.
_MAX_VALUES = 10  # Per secret.
_CACHE_SIZE = 100_000  # Secrets, at about 300 bytes each.


class SearchTextCache:
    """Caches the searchable text of a mount's secrets, by secret name."""

    def __init__(self) -> None:
        self._entries: RecentCache[str, tuple[int, float, str]] = RecentCache(_CACHE_SIZE, LONG_IDLE_SECONDS)

    def get(self, name: str, state: bytes, now: float) -> str | None:
        """Return the cached text of a secret, None if it was not cached for this ``state``, or "" if it has expired.

        ``state`` must change whenever the secret does.
        """
        entry = self._entries.get(name)
        if entry is None or entry[0] != hash(state):
            return None
        return entry[2] if now < entry[1] else ""

    async def add(self, name: str, state: bytes, data: bytes, expires_at: float = inf) -> str:
        """Extract the searchable text from the JSON ``data``, cache it until ``expires_at`` (Unix time), and return
        it.
        """
        values = await loads_stored(data)
        lines = (
            []
            if values is None
            else [f"{key}={text}" for key, value in values.items() if (text := _searchable_value(key, value))]
        )
        text = "\n".join(lines[:_MAX_VALUES])
        self._entries.put(name, (hash(state), expires_at, text))
        return text


def _searchable_value(name: str, value: object) -> str:
    """Return the searchable form of a username or address field, or an empty string for any other field.

    Only the host of an address is returned, because the rest may contain a secret.
    """
    if not isinstance(value, str) or not (match := _SEARCHABLE_FIELD.fullmatch(name)):
        return ""
    if match[1] and (host := _HOST.match(value)):
        value = host[1]
    return " ".join(value[:_MAX_VALUE_LENGTH].split())
