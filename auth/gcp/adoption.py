"""Migrates the configuration and roles of the ``gcp`` auth method from Vault and OpenBao."""

from collections.abc import Mapping
from typing import Any

import orjson

from ...framework import Engine
from ...framework.adoption import NewMount, OldMount
from ...framework.stored_record import stored_fields
from ..adoption import adopt_entry
from .config import SERVICES, Config
from .instances import Instance
from .roles import Role

_METADATA_HANDLERS = {"iam_auth_metadata_handler": "iam_metadata", "gce_auth_metadata_handler": "gce_metadata"}
_LEGACY_SINGULAR_FIELDS = {
    "bound_projects": "project_id", "bound_zones": "bound_zone", "bound_regions": "bound_region",
    "bound_instance_groups": "bound_instance_group",
}  # fmt: skip
"""List settings that had a single value in old versions, mapped to their old names."""


async def adopt(engine: Engine, old: OldMount, new: NewMount) -> None:
    """Migrate the data of the ``gcp`` auth method from Vault's storage (``old``) to ``new``."""
    endpoints = [f"{service}_custom_endpoint" for service in SERVICES]
    await adopt_entry(old, new, "config", Config, ignored=(*_METADATA_HANDLERS, *endpoints), convert=_convert_config)
    for key in old.keys("role/"):
        await adopt_entry(
            old,
            new,
            key,
            Role,
            renamed={"role_type": "type"},
            durations=("max_jwt_exp",),
            ignored=_LEGACY_SINGULAR_FIELDS.values(),
            convert=_convert_role,
        )


def _convert_config(stored: Mapping[str, Any]) -> Mapping[str, Any]:
    """Return the credentials, custom endpoints and metadata selections of the old server's configuration, under this
    server's field names.
    """
    key = stored.get("credentials")
    endpoints = {service: url for service in SERVICES if (url := stored.get(f"{service}_custom_endpoint"))}
    selections = {
        name: (stored.get(handler) or {}).get("auth_metadata") for handler, name in _METADATA_HANDLERS.items()
    }
    return {
        "credentials": orjson.dumps(key).decode() if key else "",
        "custom_endpoint": endpoints,
        # Null selects the default metadata.
        **{name: value for name, value in selections.items() if value is not None},
    }


def _convert_role(stored: Mapping[str, Any]) -> Mapping[str, Any]:
    """Return the fields of an old server's role that need conversion: legacy single values as lists, labels as
    ``key:value`` strings, and ``allow_gce_inference``.
    """
    lists = {
        name: stored.get(name) or [*filter(None, [stored.get(single)])]
        for name, single in _LEGACY_SINGULAR_FIELDS.items()
    }
    return {
        **lists,
        "bound_labels": [f"{key}:{value}" for key, value in (stored.get("bound_labels") or {}).items()],
        "allow_gce_inference": stored.get("role_type") == "gce" or bool(stored.get("allow_gce_inference")),
    }


def adopted_login(internal: Mapping[str, Any], meta: Mapping[str, str]) -> Mapping[str, Any]:
    """Convert the internal data of a migrated token; see ``Engine.adopted_login``.

    The old server stores all of it in the token metadata, except for fields that its configuration excludes.
    """
    instance = None
    if "instance_id" in meta:
        instance = Instance(
            meta["instance_id"],
            meta.get("instance_name", ""),
            meta.get("project_id", ""),
            meta.get("project_number", ""),
            meta.get("zone", ""),
            meta.get("instance_creation_timestamp", ""),
        )
    account = meta.get("service_account_id", "")
    return {"role": meta.get("role", ""), "account": account, "instance": stored_fields(instance) if instance else None}
