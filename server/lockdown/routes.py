"""``sys/lockdown`` replaces leaked keys and revokes all tokens, and lists what only the operator can replace."""

from collections.abc import Awaitable, Callable
from typing import TYPE_CHECKING, Annotated, Any

from ...common.errors import InvalidRequest, PermissionDenied
from ...framework import Field, NoParams, Params, read, update
from ...framework.toolkit.intact_reads import IntactView
from ..access.requests.request import CoreRequest
from ..access.requests.subrequests import Subrequests
from ..access.tokens.entry import random_id
from ..access.tokens.tokens import SERVICE_PREFIX
from ..mounts.layout import ROOT
from ..mounts.route_groups import RouteGroup
from ..seal.rekey import Rekey
from ..seal.shares import ShareConfig
from ..seal.unseal import SealCore
from .lockdown import Lockdown
from .tasks import remaining_tasks

if TYPE_CHECKING:
    from ..audit import Broker
    from ..cluster.cluster import Cluster
    from ..cluster.node import ClusterNode
    from ..mounts.mounts import MountInfo
    from ..namespaces.namespaces import Namespaces

_SECRET_FIELDS = {"sys/": {"key", "keys", "keys_base64", "root_token", "token"}, "auth/token/": {"id", "token"}}
"""By mount, the fields that have the new keys, or the root token when its owner logs in with it or looks it up."""
_GENERATE_ROOT_PATH = "sys/generate-root/update"


class LockdownParams(Params):
    keys: Annotated[
        tuple[str, ...], Field("A threshold of the current unseal or recovery shares.", sensitive=True)
    ] = ()
    secret_shares: Annotated[int, Field("Number of shares of the new key.")] = 0
    secret_threshold: Annotated[int, Field("Number of required shares.")] = 0


class LockdownRoutes(RouteGroup):
    audit: Broker
    cluster: Cluster | None
    ha: ClusterNode | None
    seal_core: SealCore
    rekey: Rekey
    rekey_recovery: Rekey
    namespaces: Namespaces
    suspend: Callable[[], Awaitable[None]]
    resume: Callable[[], Awaitable[None]]

    @update("lockdown", sudo=True, writes=False, not_in_vault=True)
    async def start_lockdown(self, req: CoreRequest, p: LockdownParams) -> dict[str, Any]:
        """Start a rekey that also revokes every token, and return the new shares and a new root token.

        Nothing changes until the new shares are submitted to `verification_path`. The root token works once the
        lockdown is complete. The caller also needs `update` on `sys/generate-root/update`.
        """
        if not Subrequests(req).may("update", _GENERATE_ROOT_PATH):
            raise PermissionDenied(f"a lockdown creates a root token, so it requires update on {_GENERATE_ROOT_PATH}")
        if devices := await self._exposing_audit_devices():
            raise InvalidRequest(
                f"these audit devices would record the new keys or token in plaintext: {', '.join(devices)}. Disable "
                "them, or remove the cause, which is log_raw or the audit_non_hmac settings of sys/ or auth/token/"
            )
        target, rekey = ("root", self.rekey) if self.seal_core.uses_shamir else ("recovery", self.rekey_recovery)
        token, config = SERVICE_PREFIX + random_id(), ShareConfig(p.secret_shares, p.secret_threshold)
        lockdown = Lockdown(
            self.seal_core,
            rekey,
            self.suspend,
            self.resume,
            self.cluster.rotation if self.cluster else None,
            self.namespaces.hooks.is_held,
        )
        started = await lockdown.start(p.keys, config, self.namespaces.tokens.hash(token))
        return {
            **{name: started[name] for name in ("keys", "keys_base64", "verification_nonce")},
            "verification_path": f"sys/rotate/{target}/verify",
            "root_token": token,
        }

    @read("lockdown", sudo=True, not_in_vault=True)
    async def read_lockdown_tasks(self, req: CoreRequest, p: NoParams) -> dict[str, Any]:
        """List what a leaked snapshot exposes and a lockdown cannot replace, for the mounts of all namespaces.

        `other_nodes` has the members of the cluster that would receive the new keys from this node.
        `exposing_settings` has the paths at which `audit_non_hmac` settings must be removed.
        """
        nodes = [node for node in await self.ha.members() if node.id != self.ha.node] if self.ha else []
        mounts = await self._mounts(locked=False) | await self._mounts(locked=True)
        deletions = await self.namespaces.deletions.all(IntactView(self.namespaces.store))
        disabled = [deletion.path for deletion in deletions if deletion.until > self.namespaces.clock.time()]
        locked_settings = await self._exposing_settings(locked=True)
        return {
            "tasks": remaining_tasks(mounts, self.seal_core.storage_type, locked_settings, disabled),
            "exposing_audit_devices": await self._exposing_audit_devices(),
            "exposing_settings": await self._exposing_settings(),
            "other_nodes": [{"node_id": node.id, "address": node.address} for node in nodes],
        }

    async def _mounts(self, *, locked: bool) -> dict[str, MountInfo]:
        return {
            namespace.path + mount.point: mount
            for namespace in (ROOT, *self.namespaces.tree.live.values())
            if locked == (self.namespaces.tree.locked_ancestor(namespace) is not None)
            for mount in (await self.namespaces.tenant(namespace)).routing.table.mounts()
        }

    async def _exposing_settings(self, *, locked: bool = False) -> list[str]:
        """A locked namespace serves no requests and cannot be tuned, so its settings must not block a lockdown."""
        return [
            f"{path.removesuffix(mount.point)}sys/mounts/{mount.point}tune"
            for path, mount in (await self._mounts(locked=locked)).items()
            if _exposes_secrets(mount)
        ]

    async def _exposing_audit_devices(self) -> list[str]:
        """Return the devices that would record the new keys. Only ``log_raw`` on a declared one is the owner's choice.

        An attacker may have added the other devices, or tuned a mount.
        """
        exposes_now = await self._exposing_settings()
        exposes_after_unlock = await self._exposing_settings(locked=True)
        return [
            path
            for path, device in self.audit.devices.items()
            if exposes_now or ((exposes_after_unlock or device.formatter.is_raw) and not device.entry.declared)
        ]


def _exposes_secrets(mount: MountInfo) -> bool:
    config = mount.entry.config
    unhashed = {*(config.audit_non_hmac_request_keys or ()), *(config.audit_non_hmac_response_keys or ())}
    return not unhashed.isdisjoint(_SECRET_FIELDS.get(mount.point, ()))
