"""Restores the meaning of policies that earlier releases stored without ``template_slashes``.

Release 8a6bddb omitted the field if it was false, and release c20ecf6a omitted it if it was true. The record alone
cannot tell which one wrote it, so ``PolicyStore`` reads a missing field as false, which grants less. When another
version has used the store, this module derives the value from the version history and stores it explicitly. If the
history cannot tell either, the policy gets a marker until an operator writes it again. ``operator diagnose`` lists the
markers without unsealing, because storage keys are not encrypted.
"""

import logging
import re
from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from functools import partial
from typing import Any, Final

import orjson

from ....framework.storage import ReadView
from ....framework.toolkit.intact_reads import get_intact
from ....storage.transactions.store import Store, Transaction
from ...mounts.layout import AMBIGUOUS_POLICIES, Namespace
from ..expiry.lease_index import unescape

_log = logging.getLogger("caveau.server.policy.upgrade")

_FIELD: Final = "template_slashes"
_MEANING_IF_OMITTED: Final = {"+g8a6bddba": False, "+gc20ecf6a": True}  # by the end of the version
_FREE_TEXT_TEMPLATE: Final = re.compile(r"\{\{(?!\s*identity\.entity\.id\s*\}\})")
_BATCH_SIZE: Final = 100
ADVICE: Final = (
    "An earlier release did not record whether identity templates in these policies may contain slashes, so slashes "
    "are denied. Write each policy again with allow_slashes_in_identity_templates=true or false."
)

History = Sequence[Mapping[str, Any]]


def omitted_value(modified: float, history: History) -> bool | None:
    """Return what a missing field means in a policy that was written at ``modified``, or None if that is unknown.

    The writer is the version that was active at that time or one that comes later in the history, because a version
    moves to the end of the history when it becomes active again.
    """
    first = max((index for index, entry in enumerate(history) if entry["installed"] <= modified), default=0)
    meanings = {_MEANING_IF_OMITTED.get("+" + entry["version"].rpartition("+")[2]) for entry in history[first:]}
    return meanings.pop() if len(meanings) == 1 else None


async def upgrade_policies(store: Store, namespaces: Iterable[Namespace], history: History) -> None:
    """Add ``template_slashes`` to every stored policy that lacks it, with the value that its writer implied.

    If the version ``history`` does not determine the value, a policy with affected templates gets an ambiguity marker
    instead. ``history`` must not contain the running version.
    """
    for namespace in namespaces:
        names = await store.list(f"{namespace.prefix}sys/policy/")
        for start in range(0, len(names), _BATCH_SIZE):
            await store.run(partial(_upgrade, namespace, names[start : start + _BATCH_SIZE], history))


async def _upgrade(namespace: Namespace, names: Sequence[str], history: History, txn: Transaction) -> None:
    """Store the missing ``template_slashes`` field, or an ambiguity marker, for a batch of policies."""
    for name in names:
        key = f"{namespace.prefix}sys/policy/{name}"
        record = await _without_field(txn, key)
        if record is None:
            continue
        value = omitted_value(record.get("modified", 0.0), history)
        if value is not None:
            txn.put(key, orjson.dumps(record | {_FIELD: value}))
        # The built-in text of the default policy only lets an entity read itself, whatever its name is.
        elif _FREE_TEXT_TEMPLATE.search(record["text"]) and (name, record.get("version")) != ("default", 1):
            txn.put(f"{AMBIGUOUS_POLICIES}{namespace.id}/{name}", b"")


async def _without_field(view: ReadView, key: str) -> dict[str, Any] | None:
    """Return the policy record at ``key`` if it lacks ``template_slashes``, otherwise None."""
    record: dict[str, Any] = orjson.loads(await get_intact(view, key) or b"{}")
    return record if record and _FIELD not in record else None


async def ambiguous_policies(list_keys: Callable[[str], Awaitable[Sequence[str]]]) -> list[tuple[str, str]]:
    """Return the namespace ID and the escaped name of each policy that has a marker."""
    return [
        (directory.rstrip("/"), name)
        for directory in await list_keys(AMBIGUOUS_POLICIES)
        for name in await list_keys(AMBIGUOUS_POLICIES + directory)
    ]


async def report_ambiguous_policies(store: Store, namespaces: Iterable[Namespace]) -> None:
    """Log the policies that have a marker. Removes the markers of those that were rewritten or deleted, or whose
    namespace is gone."""
    by_id = {namespace.id: namespace for namespace in namespaces}
    names = []
    for id_, name in await ambiguous_policies(store.list):
        if id_ in by_id and await _without_field(store, f"{by_id[id_].prefix}sys/policy/{name}"):
            names.append(f"{by_id[id_].path}sys/policies/acl/{unescape(name)}")
        else:
            await store.run(partial(_delete, f"{AMBIGUOUS_POLICIES}{id_}/{name}"))
    if names:
        _log.warning("ambiguous policies: %s. %s", ", ".join(names), ADVICE)


async def _delete(key: str, txn: Transaction) -> None:
    txn.delete(key)
