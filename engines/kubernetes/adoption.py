"""Migrates the configuration, roles and leases from Vault and OpenBao, without calling Kubernetes."""

from collections.abc import Mapping
from dataclasses import fields
from typing import Any

from ...common.clock import system_time
from ...common.errors import InvalidRequest
from ...framework import Engine
from ...framework.adoption import NewMount, OldMount, report_unknown, seconds, skip_on_error
from ...framework.clients.kubernetes_api import path_of
from ...framework.stored_record import tuples
from ...framework.toolkit.stored_config import KEY
from .config import Config
from .manifests import rbac_path, service_accounts_path
from .roles import Role, validate_role_syntax

_TTL_FIELDS = ("token_default_ttl", "token_max_ttl")


async def adopt(engine: Engine, old: OldMount, new: NewMount) -> None:
    """Migrate the data of a ``kubernetes`` mount from ``old`` to ``new``, and report what cannot be migrated."""
    with skip_on_error(new, KEY):
        if stored := old.json(KEY):
            await new.put(KEY, Config(**_known_fields(Config, stored)).dump())
    for key in old.keys("roles/"):
        name = key.removeprefix("roles/")
        with skip_on_error(new, key):
            stored = old.json(key)
            report_unknown(new, key, stored, {*Role.specs(), "name"})
            ttls: dict[str, Any] = {setting: seconds(stored.get(setting)) for setting in _TTL_FIELDS}
            role = Role(**_known_fields(Role, stored) | ttls)
            await new.put(f"role/{name}", role.dump())
            try:
                role.check()
                await validate_role_syntax(role, system_time())
            except InvalidRequest as error:
                new.warn(key, f"it was migrated, but must be corrected: {error}")
    for key in old.keys("wal/"):
        with skip_on_error(new, "creds"):
            entry = old.json(key)
            unfinished = entry["data"]
            object_name = f"{unfinished['Namespace']}/{unfinished['Name']}"
            new.warn(
                "creds", f"a request had failed: delete the {entry['type']} {object_name} in Kubernetes, if it exists"
            )


def _known_fields(kind: type[Any], stored: Mapping[str, Any]) -> dict[str, Any]:
    """Return the stored values that are fields of the dataclass ``kind``."""
    names = {field.name for field in fields(kind)}
    return tuples({name: value for name, value in stored.items() if name in names and value is not None})


def created_object_paths(internal: Mapping[str, Any]) -> list[str]:
    """Return the paths of the objects that the old server has created for a lease."""
    namespace, paths = internal["service_account_namespace"], []
    if name := internal.get("created_role_binding"):
        binding = "ClusterRoleBinding" if internal.get("cluster_role_binding") else "RoleBinding"
        paths.append(path_of(rbac_path(binding, namespace), name))
    if name := internal.get("created_service_account"):
        paths.append(path_of(service_accounts_path(namespace), name))
    if name := internal.get("created_role"):
        paths.append(path_of(rbac_path(internal["created_role_type"], namespace), name))
    return paths
