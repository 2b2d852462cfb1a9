"""Helpers to validate the paths of secrets and to list folders recursively."""

import sys
from collections import defaultdict
from itertools import batched, chain

from ...common.errors import InvalidRequest
from ..concurrency.cooperative_yield import CooperativeYield
from ..storage import View, merge_listings

_KEYS_PER_STEP = 2000
_LAST_CHARACTER = chr(sys.maxunicode)


def is_secret(path: str) -> bool:
    """Return whether ``path`` can name a secret, meaning that it is not empty and does not end in a slash."""
    return path[-1:] not in ("", "/")


def check_writable(path: str) -> None:
    """Raise InvalidRequest if ``path`` names a folder rather than a secret."""
    if not is_secret(path):
        raise InvalidRequest("cannot write to a path ending in '/'")


def folder_prefix(path: str) -> str:
    """Return the folder ``path`` as a key prefix with a trailing slash, or an empty string for the root folder."""
    return path if path[-1:] in ("", "/") else path + "/"


async def scan(storage: View, *prefixes: str) -> list[str]:
    """List the secrets at any depth below the storage prefixes, in OpenBao's order: those of a folder come first, and
    then its subfolders in descending order."""
    by_folder, yielder = defaultdict[str, list[str]](list), CooperativeYield()
    trees = [await storage.list_tree(prefix) for prefix in prefixes]
    for keys in batched(merge_listings(trees), _KEYS_PER_STEP, strict=False):
        for key in keys:
            by_folder[key[: key.rfind("/") + 1]].append(key)
        await yielder.maybe_yield()
    folders = sorted(by_folder, key=lambda folder: folder + _LAST_CHARACTER, reverse=True)
    return [*chain.from_iterable(map(by_folder.__getitem__, folders))]
