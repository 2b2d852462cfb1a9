"""Walks through a store that has only the required methods. ``conformance.py`` covers the built-in stores."""

from __future__ import annotations

from types import SimpleNamespace

import pytest
from caveau.storage.inmem import InmemStore
from caveau.storage.walk import key_batches, list_keys

KEYS = sorted(["a", "a-", "a/", "a//b", "a/b", "a/c/", "a/c/d/e", "a/c0", "a0", "é/日本", "z"])


@pytest.mark.parametrize("limit", [1, 2, 100])
@pytest.mark.parametrize("prefix", ["", "a/"])
async def test_a_walk_continues_after_any_key(prefix, limit):
    await (store := InmemStore()).commit(dict.fromkeys(KEYS, b""))
    minimal = SimpleNamespace(get=store.get, list=store.list)
    for after in ("", "a/c/d", "b", *KEYS):
        walked = [key async for keys in key_batches(minimal, prefix, after, limit) for key in keys]
        assert walked == [key for key in KEYS if key.startswith(prefix) and key > after]
        assert await list_keys(minimal, prefix, after, limit) == walked[:limit]
