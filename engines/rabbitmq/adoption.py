"""Migrates the data of the RabbitMQ engine of Vault and OpenBao."""

from __future__ import annotations

from ...framework import Engine
from ...framework.adoption import NewMount, OldMount, report_unknown, reported, seconds
from ...framework.stored_config import KEY
from .config import LEASE, Lifetimes
from .connection import Connection
from .roles import Role, new_role


async def adopt(engine: Engine, old: OldMount, new: NewMount) -> None:
    """Migrate the connection, lease settings and roles from ``old`` to ``new``."""
    with reported(new, "config/connection"):
        if stored := old.json("config/connection"):
            settings = {name: value for name, value in stored.items() if name in Connection.specs() and value}
            await new.put(KEY, Connection(**settings).dump())
    with reported(new, "config/lease"):
        if stored := old.json("config/lease"):
            await new.put(LEASE, Lifetimes(seconds(stored["ttl"]), seconds(stored["max_ttl"])).dump())
    for name in old.names("role/"):
        with reported(new, f"roles/{name}"):
            stored = old.json(f"role/{name}")
            report_unknown(new, f"roles/{name}", stored, Role.specs())
            role = new_role(stored["tags"], stored.get("vhosts") or {}, stored.get("vhost_topics") or {})
            await new.put(f"role/{name}", role.dump())
