"""``sys/deletions``: disabled mounts that can be restored, and data of former mounts and namespaces that is still being
deleted."""

from collections.abc import Awaitable, Callable
from dataclasses import replace
from functools import partial
from typing import Annotated, Any

from ...common.errors import InvalidRequest, NotFound, existing
from ...framework import Field, NoParams, Params, delete, list_, update
from ...framework.toolkit.kv_backend import noop_handler
from ...storage.transactions.store import Store
from ..access.leases.revocations import Revocations
from ..access.namespaces.routing import Routing
from ..access.requests.privileged import root_view
from ..access.requests.request import CoreRequest
from ..access.requests.subrequests import Subrequests, is_allowed_in_namespace
from ..identity.store.store import IdentityStore
from ..mounts.mounts import SYSTEM_TYPES, Mount, MountEntry, Router, clean_path, stored_mounts
from ..mounts.route_groups import RouteGroup
from ..namespaces.deletions import Deletion, Deletions
from ..namespaces.lost_mounts import FOREVER, stored_kv_version
from ..namespaces.mount_table import MountTable
from .mounts import (
    PROTECTED_PREFIXES,
    TYPE_ALIASES,
    default_config,
    enable_request_bodies,
    plugin_version_for_enable,
)


class DeletionId(Params):
    id: Annotated[str, Field("ID of the deletion, as listed at sys/deletions.")]


class RestoreParams(DeletionId):
    path: Annotated[str, Field("Path at which to restore the mount. Defaults to its previous path.")] = ""
    type: Annotated[str, Field("Type of the mount, such as kv-v2, if storage damage has destroyed its settings.")] = ""
    accessor: Annotated[str, Field("Former accessor of an auth method whose settings were destroyed, or new.")] = ""


class DeletionRoutes(RouteGroup):
    store: Store
    router: Router
    routing: Routing
    mounts: MountTable
    check_grants: Callable[[CoreRequest, Mount, MountEntry], Awaitable[None]]
    deletions: Deletions
    revocations: Revocations
    identity: IdentityStore

    @list_("deletions", in_namespaces=True, not_in_vault=True)
    async def list_deletions(self, req: CoreRequest, p: NoParams) -> dict[str, Any]:
        """List the disabled mounts that can be restored, and the former mounts and namespaces whose data is being
        deleted in the background.

        Entries of descendant namespaces are included if the caller may also list them there. They can only be restored
        in their own namespace.
        """
        current_path = req.namespace.path
        info = dict[str, dict[str, str]]()
        for deletion in await self.deletions.all(self.store):
            namespace = self.routing.tree.find(current_path, deletion.path.removeprefix(current_path))[0]
            if (
                deletion.path.startswith(current_path)
                and not self.routing.tree.locked_ancestor(namespace)
                and is_allowed_in_namespace(req, namespace.path)
            ):
                info[deletion.id] = deletion.describe(restorable=deletion.folder.startswith(req.namespace.prefix))
        return {"keys": existing(list(info)), "key_info": info}

    @update("deletions/{id}/restore", sudo=True, in_namespaces=True, not_in_vault=True)
    async def restore_mount(self, req: CoreRequest, p: RestoreParams) -> dict[str, Any]:
        """Restore a disabled mount with its data, settings and grants.

        Its previous leases and tokens are not restored. The caller must also be allowed to enable a mount with these
        settings and, to restore it at another path, to move it there with sys/remount.
        """
        deletion = await self._restorable_deletion(req, p.id)
        old = deletion.mount
        if not old.type or (old.recovered and p.type):
            old = await self._recreate_entry(req, deletion, p)
        new = replace(old, path=_restore_path(old, p.path)) if p.path else old
        subrequests, path = Subrequests(req), f"sys/{new.table}/{new.path.rstrip('/')}"
        bodies = enable_request_bodies(new)
        await subrequests.send(
            "update",
            path,
            next((body for body in bodies if subrequests.may("update", path, body)), bodies[0]),
            noop_handler,
        )
        if new != old:
            await subrequests.send("update", "sys/remount", {"from": old.point, "to": new.point}, noop_handler)
            if old.type in ("kv", "generic"):  # Its grants follow it, as in a remount.
                await self.check_grants(req, await self.mounts.build(old, root_view(req)), new)
            self._revoke_tokens_of_lost_mount(req, deletion)
        await self.mounts.restore(root_view(req), deletion, new)
        return {"path": new.point}

    @delete("deletions/{id}", sudo=True, in_namespaces=True, not_in_vault=True)
    async def delete_data(self, req: CoreRequest, p: DeletionId) -> None:
        """Permanently delete the data of a disabled mount now, so that it can no longer be restored.

        The caller must also be allowed to disable such a mount.
        """
        deletion, deletions = await self._restorable_deletion(req, p.id), self.deletions
        mount = deletion.mount
        await Subrequests(req).send("delete", f"sys/{mount.table}/{mount.path.rstrip('/')}", handler=noop_handler)
        self._revoke_tokens_of_lost_mount(req, deletion)
        deletions.mark_unrestorable(root_view(req), deletion)
        req.after_commit.append(partial(deletions.begin, deletion.id))

    def _revoke_tokens_of_lost_mount(self, req: CoreRequest, deletion: Deletion) -> None:
        """Revoke the tokens of a lost auth method that will not return to its path, as disabling or moving it would
        have.

        Tokens from after the repair belong to a new mount at that path. Those of the built-in mount never lose their
        path.
        """
        mount = deletion.mount
        if deletion.until == FOREVER and mount.table == "auth" and mount.type not in SYSTEM_TYPES:
            prefix = mount.point.rstrip("/")
            req.after_commit.append(self.revocations.schedule_prefix_revocation(root_view(req), prefix, deletion.time))

    async def _recreate_entry(self, req: CoreRequest, deletion: Deletion, p: RestoreParams) -> MountEntry:
        """Return a new entry for the data of a mount whose entry was lost. Raises InvalidRequest."""
        if not p.type:
            raise InvalidRequest(
                "storage damage has destroyed the settings of this mount: specify its type, such as kv-v2"
            )
        lost = deletion.mount
        if p.type == "token" and lost.table == "auth" and await root_view(req).list(deletion.folder) == ["roles/"]:
            entry = replace(self.router["auth/token/"].entry, uuid=lost.uuid)
        else:
            entry = await _entry_of_type(req, deletion, p.type)
        if lost.table == "auth" and lost.recovered:
            if p.accessor not in ("", lost.accessor):
                raise InvalidRequest("the accessor of an auth method that has been restored before cannot be changed")
            return replace(entry, accessor=lost.accessor)
        if lost.table != "auth" or p.accessor == "new":
            return entry
        # With a new accessor, every user would get a new entity, which is not disabled, is in no group and needs no
        # MFA.
        # Even a single candidate can be that of a mount that was disabled long ago, so only the operator can choose.
        candidates = await self._accessors_without_mount(req)
        if (candidates or p.accessor) and p.accessor not in candidates:
            raise InvalidRequest(
                "aliases and MFA enforcements apply to this auth method only if it keeps its accessor: set accessor to "
                f"one of {', '.join([*sorted(candidates), 'new'])}"
            )
        return replace(entry, accessor=p.accessor or entry.accessor)

    async def _accessors_without_mount(self, req: CoreRequest) -> set[str]:
        """Return the accessors that aliases and MFA enforcements name, but that no mount has, not even a disabled
        one."""
        view, identity = root_view(req), self.identity
        accessors = {*await identity.entities.alias_accessors(view), *await identity.groups.alias_accessors(view)}
        async for _, enforcement in identity.mfa.enforcements.items(view):
            accessors.update(enforcement.auth_method_accessors)
        disabled = [deletion.mount for deletion in await self.deletions.all(view) if deletion.entry]
        return accessors - {entry.accessor for entry in (*await stored_mounts(view, req.namespace.prefix), *disabled)}

    async def _restorable_deletion(self, req: CoreRequest, id_: str) -> Deletion:
        """Return the deletion record of a mount in this namespace. Raises NotFound if the mount cannot be restored."""
        deletion = await self.deletions.restorable(root_view(req), id_)
        if deletion is None or not deletion.folder.startswith(req.namespace.prefix):
            raise NotFound
        return deletion


async def _entry_of_type(req: CoreRequest, deletion: Deletion, name: str) -> MountEntry:
    """Return an entry with the supplied type, and any settings made since the loss. Raises InvalidRequest."""
    lost, (type_, options) = deletion.mount, TYPE_ALIASES.get(name, (name, {}))
    if type_ in SYSTEM_TYPES:
        raise InvalidRequest(f'cannot mount type "{type_}"')
    version = await plugin_version_for_enable(root_view(req), "auth" if lost.table == "auth" else "secret", type_, "")
    if (
        lost.table != "auth"
        and version is None
        and (kv_version := await stored_kv_version(root_view(req), deletion.folder))
    ):
        if type_ == "kv":
            options = {"version": kv_version}
        elif not lost.recovered:  # otherwise, an earlier attempt with the type kv may have written this data
            raise InvalidRequest("this mount contains KV secrets: specify the type kv")
    config = lost.config if lost.recovered else default_config(lost.table, type_)
    return MountEntry.new(
        lost.path, type_, lost.table, uuid=lost.uuid, options=options, config=config, description=lost.description,
        registered=version is not None, plugin_version=version or "", recovered=True,
    )  # fmt: skip


def _restore_path(mount: MountEntry, path: str) -> str:
    """Normalize the path at which a mount is restored, relative to its mount table. Raises InvalidRequest if the path
    is reserved.
    """
    path = clean_path(path)
    if mount.table == "auth":
        return clean_path(path.removeprefix("auth/"))
    if path.startswith(PROTECTED_PREFIXES):
        raise InvalidRequest(f'cannot mount "{path}"')
    return path
