"""Handles a plugin's calls for the settings of its mount, for identities, and for sending events.

Each mount has its own socket for these calls, so a plugin reaches only what belongs to that mount.
"""

import orjson

from .. import VAULT_VERSION
from ..common.errors import CaveauError
from ..framework.engine import System
from ..framework.formats.protobuf import Empty, Timestamp
from .errors import error_text
from .proto import Method, backend, host, to_nanoseconds, to_seconds
from .rpc import Handlers, RpcError, Status

_REPLICATION_DISABLED = 1 << 12 | 1 << 13  # the flags for performance replication and for disaster recovery
_NO_OP_METHODS = (
    "/pb.SystemView/Tainted",
    "/pb.SystemView/CachingDisabled",
    "/pb.SystemView/MlockEnabled",
    "/pb.SystemView/DeregisterRotationJob",  # plugins call it whenever their configuration has no rotation
    "/pb.Observations/RecordObservation",
)
"""These return an empty message, which means false or success."""
_ENTERPRISE_METHODS = (
    "/pb.SystemView/GenerateIdentityToken",
    "/pb.SystemView/GetRotationInformation",
    "/pb.SystemView/RegisterRotationJob",
    "/pb.SystemView/RegisterRotationJobWithResponse",
)


class SystemView:
    def __init__(self, system: System) -> None:
        self._system = system

    @property
    def handlers(self) -> Handlers:
        """The handlers of the gRPC services through which a plugin queries the server, by method."""
        return {
            host.DEFAULT_LEASE_TTL: self._default_lease_ttl,
            host.MAX_LEASE_TTL: self._max_lease_ttl,
            host.LOCAL_MOUNT: self._local_mount,
            host.REPLICATION_STATE: self._replication_state,
            host.PLUGIN_ENV: self._plugin_env,
            host.CLUSTER_INFO: self._cluster_info,
            host.GENERATE_PASSWORD_FROM_POLICY: self._generate_password,
            host.ENTITY_INFO: self._entity_info,
            host.GROUPS_FOR_ENTITY: self._groups_for_entity,
            host.RESPONSE_WRAP_DATA: self._wrap_data,
            host.SEND_EVENT: self._send_event,
            **{Method(path, Empty, Empty): _no_op for path in _NO_OP_METHODS},
            **{Method(path, Empty, Empty): _reject_enterprise_feature for path in _ENTERPRISE_METHODS},
        }

    async def _default_lease_ttl(self, request: Empty) -> host.TtlReply:
        return host.TtlReply(ttl=to_nanoseconds(self._system.default_ttl()))

    async def _max_lease_ttl(self, request: Empty) -> host.TtlReply:
        return host.TtlReply(ttl=to_nanoseconds(self._system.max_ttl()))

    async def _local_mount(self, request: Empty) -> host.LocalMountReply:
        return host.LocalMountReply(local=self._system.is_local())

    async def _replication_state(self, request: Empty) -> host.ReplicationStateReply:
        return host.ReplicationStateReply(state=_REPLICATION_DISABLED)

    async def _plugin_env(self, request: Empty) -> host.PluginEnvReply:
        return host.PluginEnvReply(plugin_environment=host.PluginEnvironment(vault_version=VAULT_VERSION))

    async def _cluster_info(self, request: Empty) -> host.ClusterInfoReply:
        return host.ClusterInfoReply(cluster_id=self._system.cluster_id())

    async def _generate_password(
        self, request: host.GeneratePasswordFromPolicyRequest
    ) -> host.GeneratePasswordFromPolicyReply:
        return host.GeneratePasswordFromPolicyReply(password=await self._system.generate_password(request.policy_name))

    async def _entity_info(self, request: host.EntityInfoArgs) -> host.EntityInfoReply:
        """Return an entity. A missing one is not an error: plugins also call this for tokens without an entity."""
        try:
            entity = await self._system.entity(request.entity_id) if request.entity_id else None
        except CaveauError as error:
            return host.EntityInfoReply(err=error_text(error))
        if entity is None:
            return host.EntityInfoReply()
        aliases = [
            backend.Alias(
                id=alias["id"],
                name=alias["name"],
                mount_type=alias["mount_type"],
                mount_accessor=alias["mount_accessor"],
                metadata=alias["metadata"],
                custom_metadata=alias["custom_metadata"],
            )
            for alias in entity["aliases"]
        ]
        return host.EntityInfoReply(
            entity=host.Entity(
                id=entity["id"],
                name=entity["name"],
                aliases=aliases,
                metadata=entity["metadata"],
                disabled=entity["disabled"],
            )
        )

    async def _groups_for_entity(self, request: host.EntityInfoArgs) -> host.GroupsForEntityReply:
        """Return an entity's groups. A missing entity has none."""
        try:
            entity = await self._system.entity(request.entity_id) if request.entity_id else None
        except CaveauError as error:
            return host.GroupsForEntityReply(err=error_text(error))
        groups = entity["groups"] if entity else ()
        return host.GroupsForEntityReply(
            groups=[host.Group(id=group["id"], name=group["name"], metadata=group["metadata"]) for group in groups]
        )

    async def _wrap_data(self, request: host.ResponseWrapDataArgs) -> host.ResponseWrapDataReply:
        """Wrap a plugin's data in a response-wrapping token. Errors are returned in ``err``."""
        try:
            wrapped = await self._system.wrap(orjson.loads(request.data), to_seconds(request.ttl))
        except CaveauError as error:
            return host.ResponseWrapDataReply(err=error_text(error))
        wrap_info = backend.ResponseWrapInfo(
            ttl=to_nanoseconds(wrapped.ttl),
            token=wrapped.token,
            accessor=wrapped.accessor,
            creation_time=Timestamp.from_seconds(wrapped.creation_time),
            creation_path=wrapped.creation_path,
        )
        return host.ResponseWrapDataReply(wrap_info=wrap_info)

    async def _send_event(self, request: host.SendEventRequest) -> Empty:
        """Publish a plugin's event through the server's event notifications, with its path and string metadata."""
        metadata = {name: value.string_value or "" for name, value in request.event.metadata.fields.items()}
        self._system.notify(request.event_type, metadata.pop("path", ""), lambda: metadata)
        return Empty()


async def _no_op(request: Empty) -> Empty:
    return Empty()


async def _reject_enterprise_feature(request: Empty) -> Empty:
    """Fail a plugin's call for identity tokens or the rotation manager with RpcError, because only Vault Enterprise has
    them.
    """
    raise RpcError(
        Status.INTERNAL, "plugin identity tokens and the rotation manager are available only in Vault Enterprise"
    )
