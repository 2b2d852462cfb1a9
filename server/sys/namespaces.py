"""``sys/namespaces``: isolated parts of the server, each with its own mounts, policies, tokens and identities."""

import hmac
import uuid
from collections.abc import Mapping
from dataclasses import field
from typing import Annotated, Any

from ...common.errors import InvalidRequest, existing
from ...framework import Field, NoParams, Params, Response, delete, list_, patch, read, scan, update
from ...framework.metrics import Metrics
from ...framework.wire import MAP, PATH_NAME
from ..access.handler_checks import uses_sudo
from ..access.requests.privileged import root_view
from ..access.requests.request import CoreRequest
from ..access.tokens.entry import random_id
from ..mounts.layout import REPAIR_LOCK, Namespace, hash_unlock_key
from ..mounts.route_groups import RouteGroup
from ..namespaces.namespaces import Namespaces
from .base import measured

_RESERVED_NAMES = frozenset({"root", "sys", "audit", "auth", "cubbyhole", "identity"})
_MAX_NAME_LENGTH, _MAX_PATH_LENGTH = 128, 1024
_MAX_METADATA_ENTRIES, _MAX_KEY_LENGTH, _MAX_VALUE_LENGTH = 64, 128, 512


class NamespacePath(Params):
    path: Annotated[str, Field("Name of the namespace.", PATH_NAME)]


class NamespaceParams(NamespacePath):
    custom_metadata: Annotated[
        dict[str, Any], Field("Custom metadata, as key-value pairs of strings. In a patch, null removes a key.", MAP)
    ] = field(default_factory=dict)
    seal: Annotated[str, Field("Configuration of a separate seal. Not supported.")] = ""
    pgp_keys: Annotated[tuple[str, ...], Field("PGP keys for a separate seal. Not supported.")] = ()


class LockParams(Params):
    path: Annotated[
        str,
        Field("Path of the namespace, relative to the request's namespace.", PATH_NAME, path=True, completes_path=True),
    ] = ""


class UnlockParams(LockParams):
    unlock_key: Annotated[
        str, Field("Key that was returned when the namespace was locked. Not required with sudo.", sensitive=True)
    ] = ""


class NamespaceRoutes(RouteGroup):
    namespaces: Namespaces
    metrics: Metrics

    """Manages the namespaces under the request's namespace."""

    @scan("namespaces", in_namespaces=True, node="any")
    @list_("namespaces", in_namespaces=True, node="any", not_in_vault=True)
    @measured("namespace.list_namespaces")
    async def list_namespaces(self, req: CoreRequest, p: NoParams) -> dict[str, Any]:
        """List the direct children of this namespace. A scan lists all its descendants."""
        current = req.namespace
        children = self.namespaces.tree.children(current, deep=req.op == "scan")
        info = existing({child.path.removeprefix(current.path): _format_namespace(child) for child in children})
        return {"keys": list(info), "key_info": info}

    @read("namespaces/{path:some}", in_namespaces=True, node="any", not_in_vault=True)
    @measured("namespace.get_namespace_by_path")
    async def read_namespace(self, req: CoreRequest, p: NamespacePath) -> dict[str, Any]:
        """Show a namespace."""
        return _format_namespace(existing(self._find_child(req, p.path)))

    @update("namespaces/{path:some}", in_namespaces=True, not_in_vault=True, checks_absence=True)
    @measured("namespace.modify_namespace")
    async def write_namespace(self, req: CoreRequest, p: NamespaceParams) -> dict[str, Any]:
        """Create a namespace, or set the custom metadata of an existing one."""
        if p.seal or p.pgp_keys:
            raise InvalidRequest("separate seals for namespaces are not supported")
        metadata = _validate_metadata(p.custom_metadata)
        namespaces, child = self.namespaces, self._find_child(req, p.path)
        if child is None:
            name = _validate_name(req, p.path)
            parent = await namespaces.tenant(req.namespace)
            created = await namespaces.create(root_view(req), parent, name, metadata, own_uuid := str(uuid.uuid4()))
            if created.uuid != own_uuid:  # A concurrent request has created it.
                req.forbid_replacement()
            return _format_namespace(created)
        req.forbid_replacement()
        return _format_namespace(await namespaces.tree.update(root_view(req), child, custom_metadata=metadata))

    @patch("namespaces/{path:some}", in_namespaces=True, not_in_vault=True)
    @measured("namespace.modify_namespace")
    async def patch_namespace(self, req: CoreRequest, p: NamespaceParams) -> dict[str, Any]:
        """Change the custom metadata of a namespace with a JSON merge patch (RFC 7396)."""
        namespaces, child = self.namespaces, self._find_child(req, p.path)
        if p.seal or p.pgp_keys:
            raise InvalidRequest("separate seals for namespaces are not supported")
        if child is None:
            raise InvalidRequest("namespace not found")
        changes = p.custom_metadata
        if not all(value is None or isinstance(value, str) for value in changes.values()):
            raise InvalidRequest("metadata patch can only have string or null values")
        old = (await namespaces.tree.stored(root_view(req), child)).custom_metadata
        merged = {} if req.data.get("custom_metadata", {}) is None else {**old, **changes}
        metadata = _validate_metadata({name: value for name, value in merged.items() if value is not None})
        return _format_namespace(await namespaces.tree.update(root_view(req), child, custom_metadata=metadata))

    @delete("namespaces/{path:some}", in_namespaces=True, revokes=True, not_in_vault=True)
    @measured("namespace.delete_namespace")
    async def delete_namespace(self, req: CoreRequest, p: NamespacePath) -> Response:
        """Delete a namespace and everything in it, in the background."""
        child = self._find_child(req, p.path)
        if child is None:
            return Response(warnings=["requested namespace does not exist"])
        await self.namespaces.delete(root_view(req), child)
        return Response(data={"status": "in-progress"})

    # Locks

    @update("namespaces/api-lock/lock[/{path:some}]", in_namespaces=True, revokes=True, not_in_vault=True)
    @measured("namespace.lock_namespace")
    async def lock(self, req: CoreRequest, p: LockParams) -> dict[str, Any]:
        """Lock a namespace and its descendants. They reject requests until the namespace is unlocked."""
        namespaces, target = self.namespaces, self._lock_target(req, p.path)
        if target.unlock_key:
            raise InvalidRequest(f'cannot lock namespace "{target.path}": is already locked')
        key = random_id()
        await namespaces.tree.update(root_view(req), target, unlock_key=hash_unlock_key(key))
        return {"unlock_key": key}

    @update("namespaces/api-lock/unlock[/{path:some}]", in_namespaces=True, not_in_vault=True)
    @measured("namespace.unlock_namespace")
    async def unlock(self, req: CoreRequest, p: UnlockParams) -> Response | None:
        """Unlock a namespace, with the key that was returned when it was locked, or with the sudo capability."""
        namespaces, target = self.namespaces, self._lock_target(req, p.path)
        if not target.unlock_key:
            raise InvalidRequest(f'namespace "{target.path}" is not locked')
        locked_ancestor = namespaces.tree.locked_ancestor(target)
        if locked_ancestor is not None and locked_ancestor.path != target.path:
            raise InvalidRequest(f'cannot unlock "{target.path}" with namespace "{locked_ancestor.path}" being locked')
        # The namespace has left its former ancestors, so its owner would escape their locks and MFA enforcements.
        if target.unlock_key == REPAIR_LOCK and req.caller.namespace:
            raise InvalidRequest("a repair has locked this namespace: unlock it with a token of the root namespace")
        if not p.unlock_key and not uses_sudo(req):
            raise InvalidRequest("provided empty key")
        if p.unlock_key and not hmac.compare_digest(hash_unlock_key(p.unlock_key), target.unlock_key):
            raise InvalidRequest("incorrect unlock key")
        await namespaces.tree.update(root_view(req), target, unlock_key="")
        return None if p.unlock_key else Response(warnings=["Namespace unlocked using sudo capabilities"])

    def _find_child(self, req: CoreRequest, name: str) -> Namespace | None:
        """Return the child namespace with this name, or None. Raises InvalidRequest if the name is reserved or contains
        a slash.
        """
        if "/" in name:
            raise InvalidRequest("namespace name cannot contain /")
        if name in _RESERVED_NAMES:
            raise InvalidRequest(f'"{name}/" is a reserved path and cannot be used as a namespace name')
        return self.namespaces.tree.by_path(f"{req.namespace.path}{name}/")

    def _lock_target(self, req: CoreRequest, path: str) -> Namespace:
        """Return the namespace to lock or unlock: the request's, or the descendant at ``path``. Raises InvalidRequest
        if it is the root or does not exist.
        """
        target = self.namespaces.tree.by_path(f"{req.namespace.path}{path}/" if path else req.namespace.path)
        if target is None or target.tainted:
            raise InvalidRequest("requested namespace does not exist")
        if not target.path:
            raise InvalidRequest("root namespace cannot be locked/unlocked")
        return target


def _validate_name(req: CoreRequest, name: str) -> str:
    truncated = name[:_MAX_NAME_LENGTH]
    if any(character.isspace() for character in name):
        raise InvalidRequest(f'"{truncated}" contains space characters that cannot be used in a namespace name')
    for wildcard in "+*":
        if wildcard in name:
            raise InvalidRequest(
                f"\"{truncated}\" contains wildcard characters that cannot be used in a namespace name: '{wildcard}'"
            )
    if not name or len(name) > _MAX_NAME_LENGTH or len(req.namespace.path) + len(name) >= _MAX_PATH_LENGTH:
        raise InvalidRequest(
            f"a namespace name must have 1 to {_MAX_NAME_LENGTH} characters, and its path at most {_MAX_PATH_LENGTH}"
        )
    return name


def _validate_metadata(raw: Mapping[str, Any]) -> dict[str, str]:
    """Return a copy of a namespace's custom metadata. Raises InvalidRequest if a value is not a string or a limit is
    exceeded.
    """
    if not all(isinstance(value, str) for value in raw.values()):
        raise InvalidRequest("custom_metadata values must be strings")
    if len(raw) > _MAX_METADATA_ENTRIES:
        raise InvalidRequest(f"custom_metadata must have at most {_MAX_METADATA_ENTRIES} entries")
    for name, value in raw.items():
        if not name or len(name) > _MAX_KEY_LENGTH or len(value) > _MAX_VALUE_LENGTH:
            raise InvalidRequest(
                f"custom_metadata keys must have 1 to {_MAX_KEY_LENGTH} characters, and values at most "
                f"{_MAX_VALUE_LENGTH}"
            )
    return dict(raw)


def _format_namespace(namespace: Namespace) -> dict[str, Any]:
    """Format a namespace for the API. The result shows whether it is locked, but not its unlock key."""
    data = {name: getattr(namespace, name) for name in ("custom_metadata", "id", "path", "tainted", "uuid")}
    return data | {"locked": bool(namespace.unlock_key)}
