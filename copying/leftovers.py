"""Lists what only the new server has. The copy deletes nothing, so this includes what was deleted on the old server."""

import re
from collections.abc import Collection

from ..server.apply.owned import BUILTIN_OBJECTS, list_names
from .servers import ServerPair

_SHARED_FOLDERS = (
    "identity/mfa/login-enforcement", "identity/oidc/assignment", "identity/oidc/client",
    "identity/oidc/key", "identity/oidc/provider", "identity/oidc/role", "identity/oidc/scope", "sys/namespaces",
    "sys/policies/acl", "sys/policies/password",
)  # fmt: skip
_EXPECTED = re.compile(r"sys/policies/acl/(grant-[0-9a-f-]{36}|default-ceiling)")
"""Policies that replace grants, and Vault's built-in one."""
_GENERATED_ENTITY_NAME = re.compile(r"entity_[0-9a-f]{8}(\.\w+)?")


async def list_leftovers(servers: ServerPair, folder: str) -> None:
    """Record the objects below ``folder`` that the old server lacks."""
    old_names = {name async for name in list_names(servers.old, folder)}
    old_names = {name.lower() for old in old_names for name in (old, servers.ids.translate(old))}
    # Some objects, such as the issuers of a PKI mount, are listed under the plural of their own folder.
    singular, description = folder.removesuffix("s"), await servers.source_description()
    is_plural = description.fields(f"{singular}/{{}}") and not description.fields(f"{folder}/{{}}")
    async for name in list_names(servers.new, folder):
        path = f"{singular if is_plural else folder}/{name}"
        if name.lower() not in old_names and path not in BUILTIN_OBJECTS and not _EXPECTED.fullmatch(path):
            servers.report_leftover(path)


async def list_shared_leftovers(servers: ServerPair, mounts: Collection[str]) -> None:
    """Record the ``mounts`` that only the new server has, and its own objects that belong to no mount."""
    for path in mounts:
        if not servers.owner.has_mount(path):
            servers.report_leftover(f"{path}/")
    for folder in _SHARED_FOLDERS:
        with servers.record_errors(folder):
            await list_leftovers(servers, folder)
    for kind in ("entity", "group"):
        copied_ids = {servers.ids.translate(id) for id in await servers.old.list(f"identity/{kind}/id")}
        expected_ids = copied_ids | servers.owner.ids
        for id, info in (await servers.new.list(f"identity/{kind}/id")).items():
            if id not in expected_ids and not await _is_from_login(servers, id, info["name"]):
                servers.report_leftover(f"identity/{kind}/name/{info['name']}")


async def _is_from_login(servers: ServerPair, id: str, name: str) -> bool:
    """Return whether an entity was created by a login, such as a test of the copy, and changes nobody's access."""
    if not _GENERATED_ENTITY_NAME.fullmatch(name) or not (entity := await servers.new.read(f"identity/entity/id/{id}")):
        return False
    groups = [await servers.read_target(f"identity/group/id/{id}") for id in entity.get("direct_group_ids") or ()]
    return not (
        any(entity.get(field) for field in ("disabled", "metadata", "policies"))
        or any(alias.get("custom_metadata") for alias in entity.get("aliases") or ())
        or any(group.get("type") != "external" for group in groups)
        or (await servers.read_target(f"sys/grants/entity/id/{id}")).get("grants")
    )
