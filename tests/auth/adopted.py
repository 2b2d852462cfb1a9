"""Renews tokens that were migrated from Vault or OpenBao, as ``auth/token/renew`` does."""

from collections.abc import Mapping, Sequence
from typing import Any

from caveau.framework import Auth, Request
from caveau.storage.transactions.prefix import PrefixView
from caveau.tests.server.harness import Server


async def renew(
    server: Server, kind: str, internal: Mapping[str, Any], meta: Mapping[str, str], policies: Sequence[str] = (),
    **request: Any,
) -> Auth:  # fmt: skip
    """Renew a migrated token. ``internal`` and ``meta`` are the login data that the old server stored."""
    mount = server.tenant.router.get(f"auth/{kind}/")
    auth = Auth([*policies], meta=meta, internal=mount.engine.adopted_login(internal, meta))

    async def work(txn: Any) -> Auth:
        return await mount.engine.renew_login(Request("renew", "", PrefixView(txn, mount.prefix), **request), auth)

    return await server.tenant.store.run(work)
