"""Migrates the settings and roles of Vault's Consul and Nomad engines, without contacting Consul or Nomad."""

from base64 import b64encode
from typing import Any

from ...framework.adoption import NewMount, OldMount, report_unknown, seconds, skip_on_error
from ...framework.toolkit.stored_config import KEY
from .consul import Consul, ConsulAccess
from .consul import Role as ConsulRole
from .nomad import LEASE_CONFIG_KEY, LeaseConfig, Nomad, NomadAccess
from .nomad import Role as NomadRole

_ACCESS_KEY, _LEASE_CONFIG_KEY = "config/access", "config/lease"
_CONSUL_ROLE_FIELDS = {*ConsulRole.specs(), "lease", "policies"}
_NOMAD_ROLE_FIELDS = {"global", "policies", "type"}


async def adopt(engine: Consul | Nomad, old: OldMount, new: NewMount) -> None:
    """Migrate the settings and roles of a Consul or Nomad mount from ``old`` to ``new``."""
    await (_adopt_consul if isinstance(engine, Consul) else _adopt_nomad)(old, new)


async def _adopt_consul(old: OldMount, new: NewMount) -> None:
    """Migrate the connection settings and roles of a Consul mount."""
    if stored := old.json(_ACCESS_KEY):
        with skip_on_error(new, _ACCESS_KEY):
            await new.put(KEY, ConsulAccess(**{name: stored.get(name) or "" for name in ConsulAccess.specs()}).dump())
    for key in old.keys("policy/"):
        name = key.removeprefix("policy/")
        with skip_on_error(new, f"roles/{name}"):
            stored = old.json(key)
            report_unknown(new, f"roles/{name}", stored, _CONSUL_ROLE_FIELDS)
            services = stored.get("service_identities") or ()  # A string before Vault 1.11.
            role = ConsulRole(
                consul_policies=tuple(stored.get("policies") or ()),
                consul_roles=tuple(stored.get("consul_roles") or ()),
                service_identities=tuple(services.split(";") if isinstance(services, str) else services),
                node_identities=tuple(stored.get("node_identities") or ()),
                consul_namespace=stored.get("consul_namespace") or "",
                partition=stored.get("partition") or "",
                local=bool(stored.get("local")),
                ttl=seconds(stored.get("lease")),
                max_ttl=seconds(stored.get("max_ttl")),
                policy=b64encode((stored.get("policy") or "").encode()).decode(),
                token_type=stored.get("token_type") or "client",
            )
            await new.put(f"role/{name}", role.dump())


async def _adopt_nomad(old: OldMount, new: NewMount) -> None:
    """Migrate the connection settings, lease settings and roles of a Nomad mount."""
    if stored := old.json(_ACCESS_KEY):
        with skip_on_error(new, _ACCESS_KEY):
            length = stored.get("max_token_name_length") or 0
            settings: dict[str, Any] = {name: stored.get(name) or "" for name in NomadAccess.specs()}
            settings["max_token_name_length"] = length
            await new.put(KEY, NomadAccess(**settings).dump())
    if stored := old.json(_LEASE_CONFIG_KEY):
        with skip_on_error(new, _LEASE_CONFIG_KEY):
            lifetime = LeaseConfig(seconds(stored.get("ttl")), seconds(stored.get("max_ttl")))
            await new.put(LEASE_CONFIG_KEY, lifetime.dump())
    for key in old.keys("role/"):
        with skip_on_error(new, key):
            stored = old.json(key)
            report_unknown(new, key, stored, _NOMAD_ROLE_FIELDS)
            role = NomadRole(tuple(stored.get("policies") or ()), bool(stored.get("global")), stored["type"])
            await new.put(key, role.dump())
