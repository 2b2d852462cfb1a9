"""The identity of an installation, and the upgrade of data that other versions have stored."""

from __future__ import annotations

import contextlib
import secrets
import uuid
from collections.abc import Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Final

import orjson

from ..common.clock import Clock, rfc3339
from ..common.errors import DamagedEntry
from .mounts.layout import CLUSTER_KEY
from .version_history import VERSIONS_KEY, previous_versions, record_version

if TYPE_CHECKING:
    from ..framework.storage import ReadView
    from ..storage.store import Transaction
    from .namespaces.namespaces import Namespaces

BUILD_DATE = rfc3339(int(Path(__file__).stat().st_mtime))
"""When this version was built or installed."""
NO_CLUSTER: Final[Mapping[str, str]] = {"cluster_name": "", "cluster_id": ""}


async def load_cluster(view: ReadView, before: Mapping[str, str]) -> Mapping[str, str]:
    """Read the cluster's name and ID from storage, or return placeholders if none are stored. The previous value,
    ``before``, is not used.
    """
    raw = await view.get(CLUSTER_KEY)
    stored: Mapping[str, str] = orjson.loads(raw) if raw else NO_CLUSTER
    return stored


async def read_cluster_id(view: ReadView) -> str:
    """Return the cluster's ID, which is empty until a new server first becomes active."""
    return (await load_cluster(view, NO_CLUSTER))["cluster_id"]


async def upgrade_installation(namespaces: Namespaces, cluster_name: str, clock: Clock) -> None:
    """Upgrade the stored data, store the cluster's name and ID if they are missing, and add this version to the version
    history. Call this whenever the server becomes active. A name is generated if ``cluster_name`` is empty.
    """

    async def store_identity_and_version(txn: Transaction) -> None:
        if not await txn.get(CLUSTER_KEY):
            name = cluster_name or f"vault-cluster-{secrets.token_hex(4)}"
            txn.put(CLUSTER_KEY, orjson.dumps({"cluster_name": name, "cluster_id": str(uuid.uuid4())}))
        history = record_version(await txn.get(VERSIONS_KEY), BUILD_DATE, clock.time())
        if history is not None:
            txn.put(VERSIONS_KEY, history)

    with contextlib.suppress(DamagedEntry):  # both steps are repeated after the repair
        await _upgrade_data(namespaces)  # first, so that it runs again if it is interrupted
        await namespaces.store.run(store_identity_and_version)


async def _upgrade_data(namespaces: Namespaces) -> None:
    """Upgrade data that other versions have written since this version was last active."""
    from .access.policy.upgrade import report_ambiguous_policies, upgrade_policies  # a sealed server does not need it

    store = namespaces.store
    all_namespaces = [namespaces.root.namespace, *namespaces.tree.children(namespaces.root.namespace, deep=True)]
    if history := previous_versions(await store.get(VERSIONS_KEY)):
        await upgrade_policies(store, all_namespaces, history)
    await report_ambiguous_policies(store, all_namespaces)
