"""Remembers which server has issued a leased credential, because "not found" from another one is no revocation.

The revocation still succeeds, since the old server may no longer exist. The credential is listed as abandoned instead.
"""

from collections.abc import Awaitable, Callable
from dataclasses import replace
from urllib.parse import urlsplit

from ..framework import Lease, Request
from ..framework.engine import System


def with_server(lease: Lease, server: str) -> Lease:
    """Return the lease with the URL or name of the server that has issued it."""
    return replace(lease, internal={**lease.internal, "server": _name(server)})


async def report_if_elsewhere(
    system: System, req: Request, lease: Lease, server: str, exists: Callable[[], Awaitable[bool]]
) -> None:
    """Report the credential of a lease that is being revoked at ``server``, if it seems to be on another one.

    ``exists`` looks it up at ``server``, which may only be a new address of the server that has issued it.
    """
    issuer = lease.internal.get("server")  # missing in leases from Vault, and in those that 0.9.0 stored
    if not issuer or issuer == _name(server):
        return
    is_repeated_cleanup = req.op == "recover"
    if not is_repeated_cleanup and not await exists():
        reason = f"it was issued by {issuer}, and {_name(server)}, which the mount now uses, does not know it"
        await system.report_unconfirmed(lease.id, lease.internal, reason)


def _name(server: str) -> str:
    """Remove the scheme, and any credentials, from a URL."""
    url = urlsplit(server)
    return (url.netloc.rpartition("@")[2] + url.path).rstrip("/").lower()
