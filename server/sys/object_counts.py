"""The usage gauges that count the tokens, entity aliases and KV secrets of a namespace, with Vault's names
and labels.
"""

from collections import Counter
from collections.abc import AsyncIterator, Mapping
from heapq import nlargest
from operator import attrgetter

from ...framework.concurrency.cooperative_yield import CooperativeYield
from ...framework.metrics import Value, value
from ...framework.toolkit.intact_reads import IntactView, decrypt_intact
from ...framework.toolkit.kv_backend import KvBackend
from ...storage.transactions.prefix import PrefixView
from ..access.logins.logins import ttl_bucket
from ..access.tokens import lease_parents
from ..access.tokens.entry import TokenEntry
from ..mounts.layout import Namespace
from ..mounts.mounts import stored_mounts
from ..namespaces.namespaces import Namespaces
from ..namespaces.tenant import Tenant
from .counters import count_keys

_PAGE_SIZE = 1000
_MAX_POLICY_LABEL_LENGTH = 256  # a token can list any text as a policy, even if no such policy exists
_USER_LABELLED_GAUGES = ("token.count.by_policy", "identity.entity.alias.count", "secret.kv.count")
"""The gauges that have a series for each policy or mount. The owner of a namespace can create any number of those."""


async def count_objects(namespaces: Namespaces, namespace: Namespace, labels: Mapping[str, str]) -> list[Value]:
    """Count the tokens and entity aliases of a namespace. The namespace does not have to be loaded."""
    store, prefix = namespaces.store, namespace.prefix
    auth_mounts = [entry for entry in await stored_mounts(IntactView(store), prefix) if entry.table == "auth"]
    auth_types = {"auth/token/": "token"} | {entry.point: entry.type for entry in auth_mounts}
    by_ttl, by_auth, by_policy = Counter[str](), Counter[str](), Counter[str]()
    async for token in _stored_tokens(namespaces, f"{prefix}sys/token/id/"):
        by_ttl[ttl_bucket(token)] += 1
        by_auth[_auth_method(token, auth_types)] += 1
        by_policy.update({policy[:_MAX_POLICY_LABEL_LENGTH] for policy in token.policies})
    values = [value("token.count", by_ttl.total(), **labels)]
    limit = namespaces.current.config.telemetry.maximum_gauge_cardinality
    for name, label, counts in (
        ("token.count.by_ttl", "creation_ttl", by_ttl),
        ("token.count.by_auth", "auth_method", by_auth),
        ("token.count.by_policy", "policy", by_policy),
    ):
        values += [value(name, count, **labels, **{label: key}) for key, count in counts.most_common(limit)]
    for entry in auth_mounts[:limit]:
        if count := await count_keys(store, f"{prefix}identity/alias-name/{entry.accessor}/"):
            mount_labels = {"auth_method": entry.type, "mount_point": entry.point}
            values.append(value("identity.entity.alias.count", count, **labels, **mount_labels))
    return values


async def count_secrets(tenant: Tenant, labels: Mapping[str, str]) -> list[Value]:
    """Count the secrets in each KV mount of a namespace."""
    values, yielder = [], CooperativeYield()
    mounts = [(mount, mount.engine) for mount in tenant.router if isinstance(mount.engine, KvBackend)]
    for mount, engine in mounts[: tenant.current.config.telemetry.maximum_gauge_cardinality]:
        count = 0
        async for _ in engine.names(PrefixView(tenant.store, mount.prefix)):
            count += 1
            await yielder.maybe_yield()
        values.append(value("secret.kv.count", count, mount_point=mount.point, **labels))
    return values


def limit_cardinality(values: list[Value], limit: int) -> list[Value]:
    """Keep the ``limit`` largest series of each gauge that counts by policy or by mount, and all other values."""
    kept = [series for series in values if series.key.name not in _USER_LABELLED_GAUGES]
    for name in _USER_LABELLED_GAUGES:
        kept += nlargest(limit, (series for series in values if series.key.name == name), key=attrgetter("value"))
    return kept


async def _stored_tokens(namespaces: Namespaces, folder: str) -> AsyncIterator[TokenEntry]:
    """Yield the intact tokens in a storage folder.

    The reads bypass the cache. Otherwise, each scan would replace the entries that requests need with idle tokens.
    """
    barrier, after, yielder = namespaces.barrier, lease_parents.LAST_KEY, CooperativeYield()
    while keys := await namespaces.store.list(folder, after, _PAGE_SIZE):
        for key in keys:
            await yielder.maybe_yield()
            if (ciphertext := await barrier.physical.get(folder + key)) is None:
                continue  # revoked since the listing
            if (plaintext := decrypt_intact(barrier.decrypt, folder + key, ciphertext)) is not None:
                yield TokenEntry.load(key, plaintext)
        after = keys[-1]


def _auth_method(token: TokenEntry, auth_types: Mapping[str, str]) -> str:
    """Return the type of the auth method that issued a token. ``auth_types`` has the types by mount point."""
    if not token.is_wrapping:  # the path of a wrapping token is that of the wrapped response
        point = ""
        for segment in token.path.split("/"):
            point += f"{segment}/"
            if point in auth_types:
                return auth_types[point]
    return "system"
