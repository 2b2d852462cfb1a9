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

from collections.abc import Awaitable, Callable, Mapping
from typing import Any

from ..common.records import record_class
from .routes import marker


@record_class(frozen=True, slots=True)
class LeaseKind:
    """The names of the methods for one kind of lease (empty: none), and whether they have effects outside the store."""

    renew: str = ""
    revoke: str = ""
    external: bool = False
    recover: str = ""


def renew[Handler: Callable[..., Awaitable[Any]]](kind: str, *, external: bool = False) -> Callable[[Handler], Handler]:
    """Declare the method that renews leases of ``kind``.

    The method gets the lease and the requested extension in seconds (0: none requested). It returns the lease, with
    ``ttl``, ``max_ttl`` or ``internal`` changed if necessary. The core then applies the limits.
    """
    return _mark("renew", kind, external)


def revoke[Handler: Callable[..., Awaitable[Any]]](
    kind: str, *, external: bool = False
) -> Callable[[Handler], Handler]:
    """Declare the method that revokes what was issued under a lease of ``kind``. It must be gone when the method
    returns.

    ``external`` means that the method has an effect outside the store. If its transaction conflicts with another, it is
    then retried later, as after an error, instead of immediately. It must be idempotent, because it may run twice for
    one lease, for example after a crash.
    """
    return _mark("revoke", kind, external)


def recover[Handler: Callable[..., Awaitable[Any]]](kind: str) -> Callable[[Handler], Handler]:
    """Declare the method that undoes or completes the work of an unsettled intent of ``kind``.

    The request failed, or the server crashed during it, so the work may have happened completely, partly or not at all.
    When the method returns, the intent is settled and the method's writes are committed. After an error it is retried
    with backoff, so it must be idempotent.
    """
    return _mark("recover", kind, external=False)


def _mark[Handler: Callable[..., Awaitable[Any]]](
    action: str, kind: str, external: bool
) -> Callable[[Handler], Handler]:
    return marker("_leases", [(action, kind, external)], f"a {action} method")


def kinds(methods: Mapping[str, Any], owner: str) -> dict[str, LeaseKind]:
    """Collect the lease kinds that decorated methods declare. Raises TypeError if two handle the same action and
    kind.
    """
    lease_kinds: dict[str, LeaseKind] = {}
    for name, method in methods.items():
        for action, kind, external in getattr(method, "__dict__", {}).get("_leases", ()):
            current = lease_kinds.get(kind, LeaseKind())
            if getattr(current, action):
                raise TypeError(f"{owner}: {name} and {getattr(current, action)} both {action} leases of kind {kind!r}")
            names = {"renew": current.renew, "revoke": current.revoke, "recover": current.recover, action: name}
            lease_kinds[kind] = LeaseKind(**names, external=current.external or external)
    return lease_kinds
