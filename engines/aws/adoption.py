"""Migrates the configuration, roles and access keys from Vault and OpenBao, without calling AWS."""

from collections.abc import Mapping
from functools import partial
from typing import TYPE_CHECKING, Any

from ...common.errors import InvalidRequest
from ...framework.adoption import NewMount, OldMount, epoch_seconds, report_unknown, seconds, skip_on_error
from ...framework.settings import Settings
from ...framework.storage import View
from ...framework.stored_record import tuples
from .config import LEASE_CONFIG_KEY, LeaseConfig, RootConfig
from .roles import Role
from .static_roles import StaticRole

if TYPE_CHECKING:
    from .aws import Aws

_NANOSECONDS_PER_SECOND = 10**9
_KNOWN_ROLE_FIELDS = {*Role.specs(), "credential_types", "invalid_data", "prohibit_flexible_cred_path", "version"}
_DURATION_FIELDS = ("default_sts_ttl", "identity_token_ttl", "max_sts_ttl", "rotation_period", "rotation_window")


async def adopt(engine: Aws, old: OldMount, new: NewMount) -> None:
    """Migrate the data of an ``aws`` mount from ``old`` to ``new``, and report what cannot be migrated."""
    if stored := old.json("config/root"):
        with skip_on_error(new, "config/root"):
            config = _convert_settings(RootConfig, stored).with_next_rotation(RootConfig(), engine.clock.time())
            await new.run(partial(_store_config, engine=engine, config=config))
    if stored := old.json("config/lease"):
        with skip_on_error(new, "config/lease"):
            await new.put(LEASE_CONFIG_KEY, LeaseConfig(seconds(stored["Lease"]), seconds(stored["LeaseMax"])).dump())
    for key in old.keys("policy/"):  # the format of early Vault versions
        with skip_on_error(new, f"roles/{key.removeprefix('policy/')}"):
            text = (old.get(key) or b"").decode()
            await new.put(f"role/{key.removeprefix('policy/')}", Role.from_legacy(text).dump())
    for key in old.keys("role/"):
        with skip_on_error(new, f"roles/{key.removeprefix('role/')}"):
            stored = old.json(key)
            report_unknown(new, f"roles/{key.removeprefix('role/')}", stored, _KNOWN_ROLE_FIELDS)
            await new.put(key, _convert_role(stored).dump())
    for key in old.keys("static-roles/"):
        name = key.removeprefix("static-roles/")
        with skip_on_error(new, key):
            role = _convert_static_role(old.json(key), old.json(f"static-creds/{name}"), engine.clock.time())
            await new.run(partial(engine.store_static_role, name=name, old=StaticRole(), new=role))
    for key in old.keys("wal/"):
        with skip_on_error(new, "creds"):
            user = ((old.json(key) or {}).get("data") or {}).get("UserName")
            if user:
                new.warn("creds", f"a request was interrupted: if AWS has the user {user}, delete it there")


async def _store_config(view: View, engine: Aws, config: RootConfig) -> None:
    engine.store_config(view, RootConfig(), config)


def _convert_settings[S: Settings](settings_class: type[S], stored: Mapping[str, Any], **extra: Any) -> S:
    """Build and validate settings from the stored fields that have the same names in Vault, plus ``extra``."""
    fields = {name: stored[name] for name in settings_class.specs() if stored.get(name) is not None}
    for name in _DURATION_FIELDS:
        if fields.get(name, 0) >= _NANOSECONDS_PER_SECOND:
            fields[name] = seconds(fields[name])
    settings = settings_class(**tuples(fields | extra))
    settings.check()
    return settings


def _convert_role(stored: Mapping[str, Any]) -> Role:
    """Convert a role as the old server stored it. Raises InvalidRequest if it is invalid, or was marked invalid
    there.
    """
    if stored.get("invalid_data"):
        raise InvalidRequest("the role was not migrated, because the source server had marked it as invalid")
    legacy = bool(stored.get("prohibit_flexible_cred_path"))
    return _convert_settings(Role, stored, credential_types=tuple(stored["credential_types"]), legacy=legacy)


def _convert_static_role(stored: Mapping[str, Any], key: Mapping[str, Any], now: float) -> StaticRole:
    """Convert an old server's static role together with its current access key, ``key``. The next rotation is due when
    that key expires (by the role's schedule if it has no expiry), but not before ``now``.
    """
    key_fields = {"id": stored.get("id") or "", "access_key": key["access_key"], "secret_key": key["secret_key"]}
    role = _convert_settings(StaticRole, stored, **key_fields)
    expires = epoch_seconds(key.get("expiration")) or role.next_rotation(now)
    return _convert_settings(StaticRole, stored, **key_fields, due=max(expires, now))
