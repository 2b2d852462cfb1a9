"""Converts an entry in the mount table of a Vault or OpenBao server to a Caveau mount entry."""

from collections.abc import Mapping
from dataclasses import fields
from typing import Any

from ...framework.adoption import OldMount, seconds
from .mounts import MountConfig, MountEntry

_LIST_SETTINGS = ("audit_non_hmac_request_keys", "audit_non_hmac_response_keys", "passthrough_request_headers",
          "allowed_response_headers", "allowed_managed_keys", "delegated_auth_accessors")  # fmt: skip
_SUPPORTED_SETTINGS = {"plugin_name", *(field.name for field in fields(MountConfig))}
_TOKEN_TYPES = ("", "service", "batch", "default-service", "default-batch")


class OldEntry(OldMount):
    @property
    def point(self) -> str:
        """The full path of the mount: ``secret/`` or ``auth/userpass/``."""
        return f"auth/{self.path}" if self.table == "auth" else self.path

    @property
    def is_registered(self) -> bool:
        """Whether the engine is an external plugin from the catalog."""
        return bool(self.entry.get("running_sha256"))

    @property
    def unknown_settings(self) -> list[str]:
        """The names of the old mount's settings that this server does not have."""
        return sorted(
            name
            for name, value in (self.entry.get("config") or {}).items()
            if value and name not in _SUPPORTED_SETTINGS
        )

    def to_mount_entry(self) -> MountEntry:
        """Convert this to a Caveau entry. It keeps its accessor and path, because policies, aliases and leases use
        them.
        """
        return MountEntry(
            path=self.path,
            type=self.type,
            table=self.table,
            uuid=self.uuid,
            accessor=self.accessor,
            description=str(self.entry.get("description") or ""),
            config=_convert_config(self.entry.get("config") or {}),
            options=dict(self.options) or None,
            local=bool(self.entry.get("local")),
            seal_wrap=bool(self.entry.get("seal_wrap")),
            plugin_version=str(self.entry.get("plugin_version") or "") if self.is_registered else "",
            registered=self.is_registered,
            old_type="generic" if self.entry["type"] == "generic" else "",
        )


def _convert_config(old_config: Mapping[str, Any]) -> MountConfig:
    """Convert the tuning settings of a Vault or OpenBao mount, such as TTLs, token type and user lockout, to a
    ``MountConfig``.
    """
    lockout = old_config.get("user_lockout_config") or {}
    lists: dict[str, Any] = {name: tuple(old_config[name]) for name in _LIST_SETTINGS if old_config.get(name)}
    return MountConfig(
        default_lease_ttl=seconds(old_config.get("default_lease_ttl")),
        max_lease_ttl=seconds(old_config.get("max_lease_ttl")),
        force_no_cache=bool(old_config.get("force_no_cache")),
        listing_visibility=old_config.get("listing_visibility") or None,
        trim_request_trailing_slashes=old_config.get("trim_request_trailing_slashes"),
        case_sensitive_alias=old_config.get("case_sensitive_alias"),
        identity_token_key=old_config.get("identity_token_key") or None,
        **lists,
        token_type=_TOKEN_TYPES[int(old_config.get("token_type") or 0) % len(_TOKEN_TYPES)] or None,
        user_lockout_config={
            "lockout_threshold": int(lockout.get("lockout_threshold") or 0),
            "lockout_duration": seconds(lockout.get("lockout_duration")),
            "lockout_counter_reset_duration": seconds(lockout.get("lockout_counter_reset")),
            "lockout_disable": bool(lockout.get("disable_lockout")),
        }
        if lockout
        else None,
    )
