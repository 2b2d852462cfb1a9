"""Upgrades the data that other versions have written since this version was last active."""

from contextlib import suppress

from ..common.errors import DamagedEntry
from ..framework.storage import View
from .access.policy.upgrade import report_ambiguous_policies, upgrade_policies
from .installation import create_cluster_identity
from .namespaces.namespaces import Namespaces
from .version_history import BUILD_DATE, VERSIONS_KEY, previous_versions, record_version


async def upgrade_installation(namespaces: Namespaces, cluster_name: str) -> None:
    """Call this whenever the server becomes active. A new installation gets its identity here."""
    store, root = namespaces.store, namespaces.root.namespace

    async def finish(txn: View) -> None:
        await create_cluster_identity(txn, cluster_name)
        if versions := record_version(await txn.get(VERSIONS_KEY), BUILD_DATE, namespaces.clock.time()):
            txn.put(VERSIONS_KEY, versions)

    with suppress(DamagedEntry):  # all steps are repeated after the repair
        all_namespaces = [root, *namespaces.tree.children(root, deep=True)]
        if history := previous_versions(await store.get(VERSIONS_KEY)):
            await upgrade_policies(store, all_namespaces, history)
        await report_ambiguous_policies(store, all_namespaces)
        await store.run(finish)  # last, so that an interrupted upgrade runs again
