"""Combines the routes of ``sys/`` into an engine for the root namespace, and one for the others."""

from __future__ import annotations

from importlib import import_module
from pathlib import Path
from pkgutil import iter_modules
from typing import TYPE_CHECKING, Protocol

from ...framework import Context
from ...framework.errors import InvalidRequest, UnsupportedOperation, UnsupportedPath
from ...framework.routes import Declaration, Route
from . import (
    address,
    applied,
    audit,
    audit_log,
    client_counting,
    clock,
    cors,
    health,
    loggers,
    lost_writes,
    metrics,
    moves,
    problems,
    raft,
    rekey,
    seal,
    snapshot_auto,
    snapshots,
    storage_health,
    stored_snapshots,
    ui_headers,
    webhooks,
)
from .base import SystemRoutes

if TYPE_CHECKING:
    from ..events.webhooks.origin import OwnerScope
    from ..namespaces.tenant import Tenant
    from .client_counting import ClientScope
    from .control_group import ControlGroupScope
    from .external_keys import ExternalKeyScope
    from .intents import RecoveryScope
    from .leases import LeaseScope
    from .locked_users import LockoutScope
    from .namespaces import NamespaceScope
    from .plugins import PluginScope
    from .policies import PolicyScope
    from .quotas import QuotaAdminScope
    from .scope import HolderScope, MountScope
    from .storage_health import RepairScope

    def _as_scopes(tenant: Tenant) -> tuple[
        ClientScope, ControlGroupScope, ExternalKeyScope, HolderScope, LeaseScope, LockoutScope, MountScope,
        NamespaceScope, OwnerScope, PluginScope, PolicyScope, QuotaAdminScope, RecoveryScope, RepairScope,
    ]:  # fmt: skip
        """Make mypy check that ``Tenant`` implements the routes' scopes. The pipeline calls handlers by name."""
        return (tenant,) * 14


class AllDependencies(
    stored_snapshots.Dependencies,  # before the protocols that it extends
    address.Dependencies,
    applied.Dependencies,
    audit.Dependencies,
    audit_log.Dependencies,
    client_counting.Dependencies,
    clock.Dependencies,
    cors.Dependencies,
    health.Dependencies,
    loggers.Dependencies,
    lost_writes.Dependencies,
    metrics.Dependencies,
    moves.Dependencies,
    problems.Dependencies,
    raft.Dependencies,
    rekey.Dependencies,
    seal.Dependencies,
    snapshot_auto.Dependencies,
    snapshots.Dependencies,
    storage_health.Dependencies,
    ui_headers.Dependencies,
    webhooks.Dependencies,
    Protocol,
):
    """Everything that the routes of ``sys/`` use. Through this, the type checker verifies that the server has it."""


def _route_classes() -> list[type[SystemRoutes]]:
    """Import all modules in this package, and return their route classes."""
    for module in iter_modules([str(Path(__file__).parent)]):
        import_module(f".{module.name}", __package__)
    return [cls for cls in SystemRoutes.__subclasses__() if cls.__module__.startswith(f"{__package__}.")]


class System(*_route_classes(), SystemRoutes):  # type: ignore[misc]
    help = "System endpoints for managing the server's seal, mounts, policies and state."


class NamespaceSystem(System):
    """``sys/`` outside the root namespace, which has only the routes that are declared with ``in_namespaces``."""

    help = "System endpoints for managing the namespace's mounts, policies and state."

    @classmethod
    def offers(cls, declaration: Declaration) -> bool:
        return declaration.in_namespaces

    @classmethod
    def match(cls, op: str, path: str) -> tuple[Route, dict[str, str]]:
        """Find the route for a request, like ``Engine.match``. Raises InvalidRequest for a path that only the root
        namespace has.
        """
        try:
            return super().match(op, path)
        except (UnsupportedPath, UnsupportedOperation):
            if any(route.regex.fullmatch(path) for route in System.routes if not route.in_namespaces):
                raise InvalidRequest("operation unavailable in namespaces") from None
            raise


def build(context: Context, server: AllDependencies) -> System:
    """Create the ``sys/`` engine for the namespace of ``context``."""
    return (NamespaceSystem if context.namespace else System)(context, server)
