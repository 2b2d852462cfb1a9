"""Takes over the cubbyholes of tokens, and the responses that wrapping tokens hold."""

from __future__ import annotations

import hashlib
from collections.abc import Mapping
from typing import Any

import orjson

from ...framework.adoption import moment, seconds
from ...storage.store import Transaction
from ..mounts.layout import cubbyholes, visits
from ..requests.wrapping import WRAPPING_POLICY
from .old_namespace import OldNamespace, groups
from .old_server import OldServer


class Cubbyholes:
    def __init__(self, old: OldNamespace) -> None:
        self._old = old
        self._mount = next((each for each in old.mounts() if each.type == "cubbyhole"), None)
        self._left = set(self._mount.names()) if self._mount else set[str]()

    def take(self, txn: Transaction, key: str, token: Mapping[str, Any], salted: str) -> bool:
        """Take over the cubbyhole that a token has here. Returns whether it has one. ``key`` is that of the token here,
        and ``salted`` its name in the old store."""
        if self._mount is None:
            return False
        # One whose text a user has chosen has no other id, nor has an old one.
        named = hashlib.sha1((self._mount.uuid + salted).encode(), usedforsecurity=False).hexdigest()
        folder = f"{token.get('cubbyhole_id') or named}/"
        if folder not in self._left:
            return False
        place = f"{cubbyholes(self._old.tenant.namespace)}{key}/"
        for name in self._mount.keys(folder):
            raw, path = self._mount.get(name), name.removeprefix(folder)
            if raw is None:
                continue
            if token.get("policies") == [WRAPPING_POLICY] and path == "wrapinfo":
                raw = orjson.dumps(_about(orjson.loads(raw), self._mount.json(f"{folder}response")))
            txn.put(place + path, raw.strip(), new=True)
        txn.on_commit(lambda: self._left.discard(folder))
        return True

    async def take_visits(self) -> None:
        """Take over the cubbyholes in this namespace that belong to tokens of the namespaces above."""
        tenant = self._old.tenant
        above = tenant.namespace
        while self._left and above.path and (parent := tenant.namespaces.at(above.parent)) is not None:
            above = parent
            prefix = f"namespaces/{above.uuid}/" if above.path else ""
            for keys in groups(self._old.server.copy.keys(f"{prefix}sys/token/id/")):
                async with self._old.changing() as txn:
                    for name in keys:
                        if not (token := self._token(name)):
                            continue
                        key, salted = tenant.tokens.hash(token["id"]), name.rpartition("/")[2]
                        if await tenant.tokens.by_key(txn, key) is not None and self.take(txn, key, token, salted):
                            txn.put(visits(key) + tenant.namespace.id, b"")

    def _token(self, key: str) -> Any:
        """A token of a namespace above, which can have another seal."""
        server: OldServer | None = self._old.server
        while server is not None:
            if token := server.barrier.json(key):
                return token
            server = server.above
        return None


def _about(info: Mapping[str, Any], kept: Mapping[str, Any] | None) -> dict[str, Any]:
    """The metadata of a wrapped response, as ``Wrapped`` has it."""
    response = orjson.loads((kept or {}).get("response") or b"{}")
    return {
        "creation_path": info["creation_path"],
        "creation_time": moment(info["creation_time"]),
        "creation_ttl": seconds(info["creation_ttl"]),
        "wrapped_accessor": (response.get("auth") or {}).get("accessor") or "",
    }
