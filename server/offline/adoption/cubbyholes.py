"""Migrates the cubbyholes of tokens, including the wrapped responses of wrapping tokens."""

import hashlib
from collections.abc import Mapping
from typing import Any

import orjson

from ....framework.adoption import epoch_seconds, seconds
from ....framework.batches import in_batches
from ....storage.transactions.store import Transaction
from ...access.tokens.entry import WRAPPING_POLICY
from ...mounts.layout import cubbyholes_prefix, visited_namespaces_prefix
from .old_namespace import OldNamespace
from .old_server import OldServer


class CubbyholeMigrator:
    """Migrates the cubbyholes of one namespace, and tracks which of them have not been migrated yet."""

    def __init__(self, old: OldNamespace) -> None:
        self._old = old
        self._mount = next((mount for mount in old.mounts() if mount.type == "cubbyhole"), None)
        self._remaining = set(self._mount.names()) if self._mount else set[str]()

    def migrate(self, txn: Transaction, key: str, token: Mapping[str, Any], salted: str) -> bool:
        """Migrate a token's cubbyhole in this namespace, and return whether it has one.

        ``key`` is the token's key in the new store, and ``salted`` is its salted ID in the old store.
        """
        if self._mount is None:
            return False
        # Tokens with a user-chosen ID, and old tokens, have no cubbyhole ID: it is derived from the salted ID.
        derived_id = hashlib.sha1((self._mount.uuid + salted).encode(), usedforsecurity=False).hexdigest()
        folder = f"{token.get('cubbyhole_id') or derived_id}/"
        if folder not in self._remaining:
            return False
        new_prefix = f"{cubbyholes_prefix(self._old.tenant.namespace)}{key}/"
        for name in self._mount.keys(folder):
            raw, path = self._mount.get(name), name.removeprefix(folder)
            if raw is None:
                continue
            if token.get("policies") == [WRAPPING_POLICY] and path == "wrapinfo":
                raw = orjson.dumps(_convert_wrap_info(orjson.loads(raw), self._mount.json(f"{folder}response")))
            txn.put(new_prefix + path, raw.strip(), new=True)
        txn.on_commit(lambda: self._remaining.discard(folder))
        return True

    async def migrate_for_ancestor_tokens(self) -> None:
        """Migrate the cubbyholes in this namespace that belong to tokens of ancestor namespaces."""
        tenant = self._old.tenant
        ancestor = tenant.namespace
        while (
            self._remaining
            and ancestor.path
            and (parent := tenant.namespaces.tree.by_path(ancestor.parent)) is not None
        ):
            ancestor = parent
            prefix = f"namespaces/{ancestor.uuid}/" if ancestor.path else ""
            for keys in in_batches(self._old.server.copy.keys(f"{prefix}sys/token/id/")):
                async with self._old.transaction() as txn:
                    for name in keys:
                        if not (token := self._read_ancestor_token(name)):
                            continue
                        key, salted = tenant.tokens.hash(token["id"]), name.rpartition("/")[2]
                        if await tenant.tokens.by_key(txn, key) is not None and self.migrate(txn, key, token, salted):
                            txn.put(visited_namespaces_prefix(key) + tenant.namespace.id, b"")

    def _read_ancestor_token(self, key: str) -> Any:
        """Read the stored token of an ancestor namespace, which may have a different seal. Return None if not found."""
        server: OldServer | None = self._old.server
        while server is not None:
            if token := server.barrier.json(key):
                return token
            server = server.parent
        return None


def _convert_wrap_info(info: Mapping[str, Any], stored_response: Mapping[str, Any] | None) -> dict[str, Any]:
    """Convert Vault's wrap info and stored response to the metadata format of ``WrappedResponse``."""
    response = orjson.loads((stored_response or {}).get("response") or b"{}")
    return {
        "creation_path": info["creation_path"],
        "creation_time": epoch_seconds(info["creation_time"]),
        "creation_ttl": seconds(info["creation_ttl"]),
        "wrapped_accessor": (response.get("auth") or {}).get("accessor") or "",
    }
