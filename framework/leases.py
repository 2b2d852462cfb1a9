"""Decorators for the methods that renew and revoke an engine's leases, and recover interrupted work, by kind.

    @renew("creds")
    async def extend_user(self, req: Request, lease: Lease, increment: int) -> Lease: ...

    @revoke("creds", external=True)
    async def drop_user(self, req: Request, lease: Lease) -> None: ...

    @recover("password")
    async def settle_password(self, req: Request, intent: Intent) -> None: ...

``kind`` is the kind of the `Lease` that a handler returned, or the kind that it passed to ``Request.intend``. Without a
``@renew`` method, leases are renewed within their own limits and those of the mount, and the engine is not called.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any

from .records import dataclass
from .routes import Handler, marker


@dataclass(frozen=True, slots=True)
class LeaseKind:
    """The names of the methods for one kind of lease (empty: none), and whether they have effects outside the store."""

    renew: str = ""
    revoke: str = ""
    external: bool = False
    recover: str = ""


def renew(kind: str, *, external: bool = False) -> Callable[[Handler], Handler]:
    """Declare the method that renews leases of ``kind``.

    The method gets the lease and the requested extension in seconds (0: none requested). It returns the lease, with
    ``ttl``, ``max_ttl`` or ``internal`` changed if necessary. The core then applies the limits.
    """
    return _mark("renew", kind, external)


def revoke(kind: str, *, external: bool = False) -> Callable[[Handler], Handler]:
    """Declare the method that revokes what was issued under a lease of ``kind``. When the method returns, it must be
    gone.

    ``external``: the method has an effect outside the store. If its transaction conflicts with another, it is then
    retried later, as after an error, and not at once. It may run twice for one lease, for example after a crash, so it
    must not fail if the object is already gone.
    """
    return _mark("revoke", kind, external)


def recover(kind: str) -> Callable[[Handler], Handler]:
    """Declare the method that undoes or completes what a request announced under ``kind`` but did not store.

    The request failed, or the server died in the middle of it. The announced work may have happened completely, partly
    or not at all. When the method returns, the matter is settled, and its own writes are committed. After an error it
    is called again at growing intervals, so it must not fail if everything is already settled.
    """
    return _mark("recover", kind, external=False)


def _mark(what: str, kind: str, external: bool) -> Callable[[Handler], Handler]:
    return marker("_leases", [(what, kind, external)], f"a {what} method")


def kinds(methods: Mapping[str, Any], owner: str) -> dict[str, LeaseKind]:
    """The kinds that marked methods declare. Raises TypeError if two methods claim the same kind."""
    found: dict[str, LeaseKind] = {}
    for name, method in methods.items():
        for what, kind, external in getattr(method, "__dict__", {}).get("_leases", ()):
            known = found.get(kind, LeaseKind())
            if getattr(known, what):
                raise TypeError(f"{owner}: {name} and {getattr(known, what)} both {what} leases of kind {kind!r}")
            names = {"renew": known.renew, "revoke": known.revoke, "recover": known.recover, what: name}
            found[kind] = LeaseKind(**names, external=known.external or external)
    return found
