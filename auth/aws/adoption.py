"""Migrates the configuration, roles, identity access list and role tag deny list from Vault and OpenBao."""

from base64 import b64decode
from collections.abc import Mapping
from dataclasses import replace
from typing import Any

import orjson

from ...clouds.aws.arn import Principal
from ...framework import Engine
from ...framework.adoption import NewMount, OldMount, epoch_seconds, skip_on_error
from ...framework.stored_record import stored_fields, to_stored
from ...framework.toolkit.stored_config import KEY
from ...framework.wire import SECONDS
from ..adoption import adopt_entry
from . import identity
from .accounts import Account
from .client import Client
from .documents import Document
from .ec2 import AccessListEntry
from .role_tags import deny_list_entry
from .roles import Role
from .tidy import ACCESS_LIST_PREFIX, DENY_LIST_PREFIX, TidySettings

_BOUND_FIELDS = [name for name in Role.__slots__ if name.startswith("bound_")]
_TIDY_CONFIG_KEYS = {
    "config/tidy/identity-whitelist": ACCESS_LIST_PREFIX,
    "config/tidy/roletag-blacklist": DENY_LIST_PREFIX,
}
_METADATA_HANDLERS = {"iam_auth_metadata_handler": "iam_metadata", "ec2_auth_metadata_handler": "ec2_metadata"}
_STS_PREFIX, _CERTIFICATE_PREFIX = "config/sts/", "config/certificate/"
_ACCESS_LIST_PREFIX, _DENY_LIST_PREFIX = "whitelist/identity/", "blacklist/roletag/"


async def adopt(engine: Engine, old: OldMount, new: NewMount) -> None:
    """Migrate all entries of an ``aws`` auth mount."""
    await adopt_entry(old, new, "config/client", Client, new_key=KEY)
    await adopt_entry(
        old,
        new,
        "config/identity",
        identity.Identity,
        new_key=identity.KEY,
        ignored=_METADATA_HANDLERS,
        convert=_convert_metadata,
    )
    for key, prefix in _TIDY_CONFIG_KEYS.items():
        await adopt_entry(old, new, key, TidySettings, new_key=f"tidy/{prefix}")
    for key in old.keys(_STS_PREFIX):
        with skip_on_error(new, key):
            id, stored = key.removeprefix(_STS_PREFIX), old.json(key)
            account = Account(id, stored["sts_role"], stored.get("external_id") or "")
            await new.put(f"sts/{id}", to_stored(account))
    for key in old.keys(_CERTIFICATE_PREFIX):
        with skip_on_error(new, key):
            stored = old.json(key)
            certificate = {"aws_public_cert": stored["aws_public_cert"], "type": stored.get("type") or "pkcs7"}
            await new.put(f"certificate/{key.removeprefix(_CERTIFICATE_PREFIX)}", orjson.dumps(certificate))
    for key in old.keys("role/"):
        await adopt_entry(
            old,
            new,
            key,
            Role,
            renamed={"hmac_key": "tag_key"},
            ignored=("version", *(f"{name}_list" for name in _BOUND_FIELDS)),
            convert=_convert_bindings,
        )
    for key in old.keys(_ACCESS_LIST_PREFIX):
        id = key.removeprefix(_ACCESS_LIST_PREFIX)
        with skip_on_error(new, f"identity-accesslist/{id}"):
            await new.put(ACCESS_LIST_PREFIX + id, to_stored(_convert_access_list_entry(old.json(key))))
    for key in old.keys(_DENY_LIST_PREFIX):
        with skip_on_error(new, f"roletag-denylist/{key.removeprefix(_DENY_LIST_PREFIX)}"):
            stored, tag = old.json(key), b64decode(key.removeprefix(_DENY_LIST_PREFIX)).decode()
            await new.put(
                *deny_list_entry(tag, epoch_seconds(stored["creation_time"]), epoch_seconds(stored["expiration_time"]))
            )


def _convert_metadata(stored: Mapping[str, Any]) -> Mapping[str, Any]:
    """Return the customized metadata selections. The old server stores null for the default selection."""
    selections = {
        name: (stored.get(handler) or {}).get("auth_metadata") for handler, name in _METADATA_HANDLERS.items()
    }
    return {name: value for name, value in selections.items() if value is not None}


def _convert_bindings(role: Mapping[str, Any]) -> Mapping[str, Any]:
    """Return the ``bound_*`` lists and ``auth_type`` of a role.

    Old versions stored single values, under names without ``_list``, and no ``auth_type``.
    """
    return {"auth_type": role.get("auth_type") or ""} | {
        name: role.get(f"{name}_list") or [*filter(None, [role.get(name)])] for name in _BOUND_FIELDS
    }


def _convert_access_list_entry(stored: Mapping[str, Any]) -> AccessListEntry:
    """Convert an identity access list entry from the old server, with its timestamps as seconds since the epoch."""
    return AccessListEntry(
        role=stored["role"],
        client_nonce=stored["client_nonce"],
        creation_time=epoch_seconds(stored["creation_time"]),
        last_updated_time=epoch_seconds(stored["last_updated_time"]),
        expiration_time=epoch_seconds(stored["expiration_time"]),
        pending_time=epoch_seconds(stored["pending_time"]),
        disallow_reauthentication=stored["disallow_reauthentication"],
    )


def adopted_login(internal: Mapping[str, Any], meta: Mapping[str, str]) -> Mapping[str, Any]:
    """Convert the internal data of a migrated token; see ``Engine.adopted_login``.

    Old versions stored all of it in the token metadata.
    """
    login = {**meta, **internal}
    if "canonical_arn" not in login:
        document = Document(login.get("instance_id", ""), "", login.get("account_id", ""), login.get("region", ""), 0.0)
        tag_max_ttl = SECONDS.parse(login.get("role_tag_max_ttl") or 0)
        return {"role": login.get("role", ""), "instance": stored_fields(document), "tag_max_ttl": tag_max_ttl}
    principal = Principal.parse(login["canonical_arn"], login.get("client_user_id", ""))
    if principal.kind == "role":  # Only sessions of an IAM role can log in.
        principal = replace(principal, kind="assumed-role", session=login.get("inferred_entity_id") or "")
    elif "client_arn" in login:
        principal = replace(principal, arn=login["client_arn"])
    return {"role": login.get("role_name", ""), "principal": stored_fields(principal)}
