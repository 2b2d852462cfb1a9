"""``sys/external-keys``: keys in an HSM or KMS, and the mounts that may use them."""

from collections.abc import Mapping
from dataclasses import replace
from typing import Annotated, Any

from ...common.errors import InvalidRequest, existing
from ...framework import Field, Params, delete, list_, patch, read, update
from ...framework.params import PageParams
from ...framework.wire import PATH_NAME
from ..access.requests.area import Area
from ..access.requests.request import CoreRequest
from ..mounts.external_keys.external_keys import ExternalKeys, StoredKey
from ..mounts.external_keys.plugin import PLUGIN_NAMES, check_address_change
from ..mounts.route_groups import RouteGroup

_REDACTED_SETTINGS = ("client_secret", "credentials", "pin", "secret_key", "session_token", "token")
_TRANSIENT_SETTINGS = ("verify",)


class ConfigName(Params):
    config: Annotated[str, Field("Name of the configuration.")]


class ConfigParams(ConfigName):
    """All other parameters are settings of the plugin."""

    open = True

    plugin: Annotated[str, Field(f"Plugin that provides the keys: {', '.join(PLUGIN_NAMES)}.")] = ""
    verify: Annotated[bool, Field("Check whether the settings work before they are stored.")] = True


class ConfigPage(ConfigName, PageParams): ...


class KeyName(ConfigName):
    key: Annotated[str, Field("Name of the key in the API.")]


class KeyParams(KeyName):
    """All other parameters are plugin settings that identify the key."""

    open = True

    verify: Annotated[bool, Field("Check whether the key exists before the settings are stored.")] = True


class Grant(KeyName):
    mount: Annotated[str, Field("Path of the mount.", PATH_NAME)]


class ExternalKeyRoutes(RouteGroup):
    external_keys: ExternalKeys
    area: Area

    @list_("external-keys/configs", in_namespaces=True, not_in_vault=True)
    async def list_key_configs(self, req: CoreRequest, p: PageParams) -> dict[str, Any]:
        """List the external key configurations."""
        return {"keys": existing(await self.external_keys.configs(self.area.of(req), p.after, max(p.limit, 0)))}

    @read("external-keys/configs/{config}", in_namespaces=True, not_in_vault=True)
    async def read_key_config(self, req: CoreRequest, p: ConfigName) -> dict[str, Any]:
        """Read an external key configuration, with its secrets redacted."""
        settings = await self._require_key_config(req, p.config)
        return {name: "(redacted)" if name in _REDACTED_SETTINGS else value for name, value in settings.items()}

    @update("external-keys/configs/{config}", in_namespaces=True, not_in_vault=True)
    async def write_key_config(self, req: CoreRequest, p: ConfigParams) -> None:
        """Configure the connection to an HSM or a key management service."""
        await self.external_keys.put_config(self.area.of(req), p.config, _merge_settings({}, p.extra), verify=p.verify)

    @patch("external-keys/configs/{config}", in_namespaces=True, not_in_vault=True)
    async def patch_key_config(self, req: CoreRequest, p: ConfigParams) -> None:
        """Update some settings of a configuration. Changing the address requires supplying the credentials for it
        again.
        """
        old = await self._require_key_config(req, p.config)
        check_address_change(old, p.extra)
        await self.external_keys.put_config(self.area.of(req), p.config, _merge_settings(old, p.extra), verify=p.verify)

    @delete("external-keys/configs/{config}", in_namespaces=True, not_in_vault=True)
    async def delete_key_config(self, req: CoreRequest, p: ConfigName) -> None:
        """Delete a configuration and its key registrations. The keys themselves are not deleted."""
        await self.external_keys.delete_config(self.area.of(req), p.config)

    @list_("external-keys/configs/{config}/keys", in_namespaces=True, not_in_vault=True)
    async def list_external_keys(self, req: CoreRequest, p: ConfigPage) -> dict[str, Any]:
        """List the keys that are registered for a configuration."""
        return {"keys": existing(await self.external_keys.keys(self.area.of(req), p.config, p.after, max(p.limit, 0)))}

    @read("external-keys/configs/{config}/keys/{key}", in_namespaces=True, not_in_vault=True)
    async def read_external_key(self, req: CoreRequest, p: KeyName) -> Mapping[str, Any]:
        """Read the settings that identify an external key."""
        return (await self._require_external_key(req, p)).settings

    @update("external-keys/configs/{config}/keys/{key}", in_namespaces=True, not_in_vault=True)
    async def write_external_key(self, req: CoreRequest, p: KeyParams) -> None:
        """Register an external key under a name. Mounts that were already granted access keep it."""
        keys = self.external_keys
        old = await keys.key(self.area.of(req), p.config, p.key) or StoredKey({})
        key = replace(old, settings=_merge_settings({}, p.extra))
        await keys.put_key(self.area.of(req), p.config, p.key, key, verify=p.verify)

    @patch("external-keys/configs/{config}/keys/{key}", in_namespaces=True, not_in_vault=True)
    async def patch_external_key(self, req: CoreRequest, p: KeyParams) -> None:
        """Update some settings of an external key."""
        if await self.external_keys.config(self.area.of(req), p.config) is None:
            raise InvalidRequest(f'config "{p.config}" does not exist')
        old = await self._require_external_key(req, p)
        key = replace(old, settings=_merge_settings(old.settings, p.extra))
        await self.external_keys.put_key(self.area.of(req), p.config, p.key, key, verify=p.verify)

    @delete("external-keys/configs/{config}/keys/{key}", in_namespaces=True, not_in_vault=True)
    async def delete_external_key(self, req: CoreRequest, p: KeyName) -> None:
        """Delete a key's registration and all grants for it. The key itself is not deleted."""
        self.external_keys.delete_key(self.area.of(req), p.config, p.key)

    @list_("external-keys/configs/{config}/keys/{key}/grants", in_namespaces=True, not_in_vault=True)
    async def list_key_grants(self, req: CoreRequest, p: KeyName) -> dict[str, Any]:
        """List the mounts that may use a key."""
        return {"keys": existing(sorted((await self._require_external_key(req, p)).mounts))}

    @update("external-keys/configs/{config}/keys/{key}/grants/{mount:some}", in_namespaces=True, not_in_vault=True)
    @delete("external-keys/configs/{config}/keys/{key}/grants/{mount:some}", in_namespaces=True, not_in_vault=True)
    async def change_key_grant(self, req: CoreRequest, p: Grant) -> None:
        """Grant a mount access to a key. Delete the grant to revoke the access."""
        key, mount = await self._require_external_key(req, p), f"{p.mount}/"
        mounts = [*(other for other in key.mounts if other != mount), *([mount] if req.op != "delete" else [])]
        await self.external_keys.put_key(self.area.of(req), p.config, p.key, replace(key, mounts=mounts), verify=False)

    async def _require_key_config(self, req: CoreRequest, name: str) -> Mapping[str, Any]:
        """Return the settings of an external key configuration. Raises InvalidRequest if it does not exist."""
        settings = await self.external_keys.config(self.area.of(req), name)
        if settings is None:
            raise InvalidRequest(f'config "{name}" not found')
        return settings

    async def _require_external_key(self, req: CoreRequest, p: KeyName) -> StoredKey:
        """Return a registered external key. Raises InvalidRequest if it does not exist."""
        key = await self.external_keys.key(self.area.of(req), p.config, p.key)
        if key is None:
            raise InvalidRequest(f'key "{p.key}" not found')
        return key


def _merge_settings(old: Mapping[str, Any], new: Mapping[str, Any]) -> dict[str, Any]:
    """Merge the request body ``new`` into the stored settings. A null value removes a setting."""
    merged = {**old, **new}
    return {name: value for name, value in merged.items() if value is not None and name not in _TRANSIENT_SETTINGS}
