"""Finds the objects that the caller of ``apply`` logs in with. Deleting one could lock out the only administrator."""

from collections.abc import Mapping
from contextlib import suppress
from typing import Final

from .api import Api, ApiError
from .entry import Data

_ACCOUNT_FOLDERS: Final = ("users", "role", "roles", "certs")
_ACCOUNT_KEYS: Final = ("username", "role_name", "role", "cert_name")  # in the metadata of a token or an alias


async def own_login_paths(api: Api) -> set[str]:
    """Return the lowercase paths of the caller's accounts, auth methods, entity, groups and policies.

    It omits what the caller may not read. Some of the paths do not exist.
    """
    token, paths = await _read(api, "auth/token/lookup-self"), set[str]()
    for name in (*(token.get("policies") or ()), *(token.get("identity_policies") or ())):
        paths |= {f"sys/policies/acl/{name}", f"sys/policy/{name}"}
    point, is_login, username = token.get("path", "").partition("/login")
    if is_login:
        paths |= _login_paths(f"{point}/", username.strip("/"), token.get("meta") or {})
    # A child token shows only its entity.
    if token.get("entity_id") and (entity := await _read(api, f"identity/entity/id/{token['entity_id']}")):
        paths |= {f"identity/entity/id/{entity['id']}", f"identity/entity/name/{entity['name']}"}
        for alias in entity["aliases"] or ():
            paths |= {f"identity/entity-alias/id/{alias['id']}"}
            paths |= _login_paths(alias["mount_path"], alias["name"], alias["metadata"] or {})
        for id_ in entity["group_ids"] or ():
            group = await _read(api, f"identity/group/id/{id_}")
            if group.get("policies") or group.get("parent_group_ids"):
                paths |= {f"identity/group/id/{id_}", f"identity/group/name/{group['name']}"}
    return {path.lower() for path in paths}


def _login_paths(point: str, name: str, metadata: Mapping[str, str]) -> set[str]:
    names = {name, *(metadata.get(key, "") for key in _ACCOUNT_KEYS)} - {""}
    return {f"sys/{point.rstrip('/')}", *(f"{point}{folder}/{name}" for folder in _ACCOUNT_FOLDERS for name in names)}


async def _read(api: Api, path: str) -> Data:
    with suppress(ApiError):
        return await api.read(path) or {}
    return {}
