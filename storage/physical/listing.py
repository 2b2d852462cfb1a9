"""Presents a flat, sorted key space as folders.

Python compares text by code point, which is the same order as that of the UTF-8 bytes. The same limits therefore work
for a sorted list in memory and a B-tree on disk.
"""

from bisect import bisect_left, insort
from collections.abc import Awaitable, Callable, Mapping, Sequence
from itertools import filterfalse, islice

_MAX_INSERTED_KEYS = 64  # with more new keys, sorting all keys is faster than inserting each


def key_range(prefix: str, after: str) -> tuple[str, str | None]:
    """Return the range ``low <= key < high`` of the keys whose name in a listing of ``prefix`` sorts after ``after``.

    ``high`` is None if the prefix is empty.
    """
    high = prefix_end(prefix) if prefix else None
    folder, slash, _ = after.partition("/")
    # The only name between "b/anything" and "b0" is the folder "b/", which does not sort after "b/...".
    return (prefix_end(prefix + folder + slash) if slash else prefix + after + "\0"), high


def prefix_end(folder: str) -> str:
    """Return the smallest key after everything in ``folder``, which ends in ``/``. (``0`` is the character after
    ``/``.)
    """
    return folder[:-1] + "0"


def child_name(prefix: str, key: str) -> str:
    """Return the name of ``key`` in a listing of ``prefix``: its own name, or that of its subfolder with a ``/``."""
    start = len(prefix)
    slash = key.find("/", start)
    return key[start:] if slash < 0 else key[start : slash + 1]


def changes_under(rows: dict[str, bytes | None], keys: list[str], prefix: str, after: str = "") -> dict[str, bool]:
    """Map the keys of ``rows`` that start with ``prefix`` and sort after ``after`` to whether they exist.

    ``keys`` is a sorted index of ``rows`` that starts empty. New keys are added to it only here, so that writes do not
    pay for it. Keys must never be removed from ``rows``.
    """
    added = list(islice(reversed(rows), len(rows) - len(keys)))
    if len(added) > _MAX_INSERTED_KEYS:
        keys += added
        keys.sort()
    else:
        for key in added:
            insort(keys, key)
    start = bisect_left(keys, max(prefix, after and after + "\0"))
    end = bisect_left(keys, prefix_end(prefix), start) if prefix else len(keys)
    return {key: rows[key] is not None for key in keys[start:end]}


async def merge_changes(
    names: list[str],
    changed: Mapping[str, bool],
    prefix: str,
    after: str,
    limit: int,
    list_current: Callable[[str, str, int], Awaitable[Sequence[str]]],
) -> list[str]:
    """Apply changes to a listing that may not include them yet, and return the result.

    ``changed`` maps keys under ``prefix`` to whether they exist now. Each change removes at most one name, so ``names``
    must have that many more than ``limit``. ``list_current`` works like ``Physical.list``, but includes the changes.
    """
    if not changed:
        return names
    exists_by_name: dict[str, bool] = {}
    for key, exists in changed.items():
        name = child_name(prefix, key)
        if name > after:
            exists_by_name[name] = exists or exists_by_name.get(name, False)
    added, removed = list[str](), set[str]()
    for name, exists in exists_by_name.items():
        is_listed = names[(index := bisect_left(names, name)) : index + 1] == [name]
        if exists and not is_listed:
            added.append(name)
        elif is_listed and not exists and not (name.endswith("/") and await list_current(prefix + name, "", 1)):
            removed.add(name)  # unless the folder contains other keys
    if added or removed:
        names = sorted([*filterfalse(removed.__contains__, names), *added])
    return names[:limit] if limit else names
