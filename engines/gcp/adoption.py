"""Migrates the configuration, rolesets and accounts from Vault, without calling Google Cloud."""

from collections.abc import Mapping
from functools import partial
from typing import Any

from ...clouds.gcp.keys import key_file
from ...common.errors import InvalidRequest
from ...framework.adoption import NewMount, OldMount, report_unknown, seconds, skip_on_error
from ...framework.storage import View
from . import resources
from .accounts import KEY, Account
from .config import Config, ConfigRoutes
from .impersonated_accounts import ImpersonatedAccount

_RENAMED_FIELDS = {
    "CredentialsRaw": "credentials", "TTL": "ttl", "MaxTTL": "max_ttl", "ServiceAccountEmail": "service_account_email",
    "UsernameTemplate": "username_template",
}  # fmt: skip
_KNOWN_ACCOUNT_FIELDS = {
    "AccountId", "Bindings", "EmailOrId", "Name", "Project", "RawBindings", "SecretType", "TokenGen", "TokenScopes",
    "Ttl",
}  # fmt: skip
_DURATION_FIELDS = ("ttl", "max_ttl", "identity_token_ttl", "rotation_period", "rotation_window")


async def adopt(engine: ConfigRoutes, old: OldMount, new: NewMount) -> None:
    """Migrate the data of a ``gcp`` mount from ``old`` to ``new``, and report what cannot be migrated."""
    with skip_on_error(new, "config"):
        if stored := old.json("config"):
            config = _convert_config(stored).with_next_rotation(Config(), engine.clock.time())
            await new.run(partial(_store_config, engine=engine, config=config))
    for folder in ("roleset/", "static-account/"):
        for path in old.keys(folder):
            with skip_on_error(new, path):
                stored = old.json(path)
                report_unknown(new, path, stored, _KNOWN_ACCOUNT_FIELDS)
                await new.put(path, _convert_account(stored, stored.get("AccountId") or stored, path, new).dump())
    for path in old.keys("impersonated-account/"):
        with skip_on_error(new, path):
            stored = old.json(path)
            report_unknown(new, path, stored, _KNOWN_ACCOUNT_FIELDS)
            account = ImpersonatedAccount(
                stored["EmailOrId"], tuple(stored["TokenScopes"]), stored.get("Ttl") or 0, stored["Project"]
            )
            await new.put(path, account.dump())
    if count := len([*old.keys("wal/")]):
        new.warn("roleset", f"{count} changes were interrupted: check Google Cloud for orphaned service accounts")


async def _store_config(view: View, engine: ConfigRoutes, config: Config) -> None:
    engine.store_config(view, Config(), config)


def _convert_config(stored: Mapping[str, Any]) -> Config:
    """Convert the configuration as Vault stored it, dropping unknown fields. Raises InvalidRequest if the result is
    invalid.
    """
    named = {_RENAMED_FIELDS.get(name, name): value for name, value in stored.items() if value is not None}
    settings: dict[str, Any] = {
        name: seconds(value) if name in _DURATION_FIELDS else value
        for name, value in named.items()
        if name in Config.specs()
    }
    config = Config(**settings)
    config.check()
    return config


def _convert_account(stored: Mapping[str, Any], id: Mapping[str, str], path: str, new: NewMount) -> Account:
    """Convert a Vault roleset or static account. ``id`` has the email address and project of its service account."""
    bindings, tokens = {}, stored.get("TokenGen") or {}
    key = tokens.get("B64KeyJSON")
    for name, roles in (stored.get("Bindings") or {}).items():
        try:
            resources.parse(name)
        except InvalidRequest as problem:
            new.warn(
                path,
                f"remove the roles of {id['EmailOrId']} in Google Cloud manually when it is no longer used: {problem}",
            )
        else:
            bindings[name] = sorted(roles)
    return Account(
        email=id["EmailOrId"], project=id["Project"], secret_type=stored["SecretType"],
        token_scopes=tuple(tokens.get("Scopes") or ()), text=stored.get("RawBindings") or "", bindings=bindings,
        granted=bindings, keys=(key_file({"privateKeyData": key}),) if key else (),
    )  # fmt: skip


def adopted_lease(secret_type: str, internal: Mapping[str, Any]) -> tuple[str, Mapping[str, Any]] | None:
    """Convert a Vault key lease; see ``Engine.adopted_lease``. Access tokens need no lease, because they expire."""
    if secret_type != KEY:
        return None
    _, project, _, email, _, id = str(internal["key_name"]).split("/")
    for folder, kind in (("roleset", "role_set"), ("static-account", "static_account")):
        if name := internal.get(kind):
            return KEY, {
                "place": f"{folder}/{name}", "email": email, "project": project, "key": id,
                "bindings": internal.get(f"{kind}_bindings", ""),
            }  # fmt: skip
    return None
