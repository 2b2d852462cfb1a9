"""Migrates the data of the RabbitMQ engine of Vault and OpenBao."""

from ...framework import Engine
from ...framework.adoption import NewMount, OldMount, report_unknown, seconds, skip_on_error
from ...framework.toolkit.stored_config import KEY
from .config import LEASE_CONFIG_KEY, LeaseConfig
from .connection import Connection
from .roles import Role, build_role


async def adopt(engine: Engine, old: OldMount, new: NewMount) -> None:
    """Migrate the connection, lease settings and roles from ``old`` to ``new``."""
    with skip_on_error(new, "config/connection"):
        if stored := old.json("config/connection"):
            settings = {name: value for name, value in stored.items() if name in Connection.specs() and value}
            await new.put(KEY, Connection(**settings).dump())
    with skip_on_error(new, "config/lease"):
        if stored := old.json("config/lease"):
            await new.put(LEASE_CONFIG_KEY, LeaseConfig(seconds(stored["ttl"]), seconds(stored["max_ttl"])).dump())
    for name in old.names("role/"):
        with skip_on_error(new, f"roles/{name}"):
            stored = old.json(f"role/{name}")
            report_unknown(new, f"roles/{name}", stored, Role.specs())
            role = build_role(stored["tags"], stored.get("vhosts") or {}, stored.get("vhost_topics") or {})
            await new.put(f"role/{name}", role.dump())
