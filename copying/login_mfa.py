"""Copies login MFA: methods, login enforcements, and the TOTP keys of users. Reports passkeys, which stay behind.

Without its enforcement, a login on the new server would need only a password. Enforcements are therefore copied before
users and roles, and if one cannot be copied, no auth methods are.
"""

from base64 import b64encode
from collections.abc import Collection, Iterator, Mapping
from contextlib import contextmanager
from functools import partial

from ..cli.values import encode_json
from ..server.apply.api_schema import ApiSchema
from ..server.apply.fingerprints import Fingerprints
from ..server.identity.store.mfa_records import PERSONAL_AUTH_TYPES
from .servers import Data, NotCopied, ServerPair, differs

METHODS_PATH = "identity/mfa/method"
ENFORCEMENTS_PATH = "identity/mfa/login-enforcement"
_ADMIN_GENERATE_PATH = f"{METHODS_PATH}/totp/admin-generate"
_TOTP_KEYS_PATH = "sys/mfa/totpkeys"  # in Vault's storage, by the ids of the method and of the entity
_PASSKEY_CONFIG_PATH = "identity/passkey/config"
_STATUS_PATH = "identity/mfa/status"
_PASSKEY_METHOD_ID = "passkey"  # the same on every server that supports passkeys
_PLACEHOLDER = "unset"
_WRITE_ONLY_FIELDS = {
    "duo": ("integration_key", "secret_key"),
    "okta": ("api_token",),
    "pingid": ("settings_file_base64",),
}
"""Credentials that cannot be read, by method type. While they are placeholders, the provider approves no login."""
_CAVEAU_ONLY_FIELDS = {
    "with_key_only": "it also applies to users without a TOTP key",
    "self_enrollment": "users without a key cannot set one up during their login",
}
"""The enforcement fields that only Caveau has, with the consequence on a server that lacks them."""
_NOT_SETTINGS = ("id", "mount_accessor", "name", "namespace_id", "namespace_path", "type")


async def copy_login_mfa(servers: ServerPair, auth_types: Collection[str]) -> None:
    """Copy MFA methods, login enforcements and TOTP keys.

    The new server must already have the auth mounts, entities and groups. ``auth_types`` are the types of its auth
    methods.
    """
    with _block_auth_on_failure(servers, "identity/mfa"):
        methods = await servers.old.list(METHODS_PATH)  # also those of the namespaces above
        existing = {_match_key(servers, method): id for id, method in (await servers.new.list(METHODS_PATH)).items()}
        for id, method in methods.items():
            new_id = existing.get(_match_key(servers, method), "")
            if method.get("namespace_path", servers.namespace) == servers.namespace:
                with servers.record_errors(f"{METHODS_PATH}/{method['type']}/{id}"):
                    await _copy_method(servers, id, method, new_id)
            elif new_id and id not in servers.ids:  # It is outside this run, but the users here can have keys for it.
                servers.ids.add(id, new_id)
        for name in await servers.list_source(ENFORCEMENTS_PATH):
            with _block_auth_on_failure(servers, f"{ENFORCEMENTS_PATH}/{name}"):
                await _copy_enforcement(servers, name, auth_types)
        if any(method["type"] == "totp" for method in methods.values()):
            with servers.record_errors("TOTP keys"):
                await _copy_totp_keys(servers)
    with servers.record_errors("passkeys"):
        await _report_passkeys(servers)


@contextmanager
def _block_auth_on_failure(servers: ServerPair, path: str) -> Iterator[None]:
    """Report a failure to copy ``path`` in the block, and record it so that no auth methods are copied."""
    with servers.record_errors(path):
        try:
            yield
        except Exception:
            servers.missing_enforcements.append(f"{servers.namespace}{path}")
            raise


def _match_key(servers: ServerPair, method: Data) -> tuple[str, str, str]:
    """Return what matches a method across servers: its namespace, its type, and its name or else its settings."""
    namespace = method.get("namespace_path", servers.namespace)  # Servers without namespaces may omit the field.
    return namespace, method["type"], method["name"] or str(sorted(_method_settings(method).items()))


def _method_settings(method: Data) -> Data:
    return {name: value for name, value in method.items() if name not in _NOT_SETTINGS}


async def _copy_method(servers: ServerPair, old_id: str, method: Data, new_id: str) -> None:
    """Create an MFA method on the new server, or update the one with ``new_id``.

    Write-only credentials are replaced by placeholders, and NotCopied is raised to tell the user to set them.
    """
    kind, settings = method["type"], _method_settings(method)
    write_only = _WRITE_ONLY_FIELDS.get(kind, ())
    if new_id:
        servers.ids.add(old_id, new_id)
        path = f"{METHODS_PATH}/{kind}/{new_id}"
        if differs(settings, await servers.read_target(path)):
            if write_only:
                raise NotCopied(f"its settings have changed. Write {path} again, with its {' and '.join(write_only)}")
            await servers.write_verified(path, settings)
        return
    settings |= {"method_name": method["name"], "push_info": settings.pop("pushinfo", "")}
    settings |= dict.fromkeys(write_only, _PLACEHOLDER)
    if kind == "pingid":
        settings["settings_file_base64"] = _pingid_settings_file(settings)
    created_id = (await servers.send(f"{METHODS_PATH}/{kind}", settings))["method_id"]
    path = f"{METHODS_PATH}/{kind}/{created_id}"
    await servers.verify(
        path, _method_settings(method), await servers.read_target(path), partial(servers.new.delete, path)
    )
    servers.ids.add(old_id, created_id)
    if write_only:
        raise NotCopied(
            f"the API does not return its {' and '.join(write_only)}. Write {METHODS_PATH}/{kind}/{created_id} "
            "again with these values. Until then, logins that require this method are denied"
        )


def _pingid_settings_file(settings: Mapping[str, object]) -> str:
    """Build a base64 PingID settings file with placeholders for its secrets."""
    names = ("use_signature", "idp_url", "org_alias", "admin_url", "authenticator_url")
    values = {"use_base64_key": b64encode(bytes(32)).decode(), "token": _PLACEHOLDER} | {
        name: settings[name] for name in names
    }
    return b64encode("".join(f"{name}={value}\n" for name, value in values.items()).encode()).decode()


async def _copy_enforcement(servers: ServerPair, name: str, auth_types: Collection[str]) -> None:
    """Copy a login enforcement, omitting the auth methods that the new server lacks."""
    path = f"{ENFORCEMENTS_PATH}/{name}"
    old = await servers.old.read(path) or {}
    built_in_ids = {_PASSKEY_METHOD_ID} if supports_passkeys(servers.target_description) else set()
    rule: Data = {
        "mfa_method_ids": [
            servers.ids.translate(id) for id in old["mfa_method_ids"] if id in servers.ids or id in built_in_ids
        ],
        "auth_method_accessors": [
            servers.ids.translate(id) for id in old["auth_method_accessors"] or () if id in servers.ids
        ],
        "auth_method_types": [type for type in old["auth_method_types"] or () if type in auth_types],
        "identity_group_ids": await _map_member_ids(servers, "group", old["identity_group_ids"] or ()),
        "identity_entity_ids": await _map_member_ids(servers, "entity", old["identity_entity_ids"] or ()),
    }
    if not rule["mfa_method_ids"]:
        raise NotCopied("none of its MFA methods exist on the new server")
    if old.get("with_key_only") and _has_status(servers.target_description):
        # Such an enforcement may name these types before they are mounted, for example for child namespaces.
        types = old["auth_method_types"] or ()
        rule["auth_method_types"] = [type for type in types if type in auth_types or type in PERSONAL_AUTH_TYPES]
    existing = await servers.read_target(path)
    # A server keeps a type that is no longer mounted, but does not accept a new one.
    kept_types = {*(existing.get("auth_method_types") or ())} & {*(old["auth_method_types"] or ())}
    rule["auth_method_types"] += sorted(kept_types - {*rule["auth_method_types"]})
    if not any(value for name, value in rule.items() if name != "mfa_method_ids"):
        if existing:
            servers.report_leftover(path)
        return  # If it applies to logins in a child namespace, ``restrictions`` skips their auth methods.
    for field, consequence in _CAVEAU_ONLY_FIELDS.items():
        if not old.get(field):
            rule |= {field: False} if existing.get(field) else {}
            continue
        if servers.target_description is None or field in servers.target_description.fields(
            servers.target_description.template(path)
        ):
            rule[field] = True
        else:
            servers.problems.append(
                f"{servers.namespace}{path}: on the new server, {consequence}. Create one for each with "
                f"{_ADMIN_GENERATE_PATH}, or"
                " delete the rule"
            )
    if not rule.get("with_key_only") and servers.owner.is_covered_by(rule) and differs(rule, existing):
        raise NotCopied(
            "the new server's administrator could no longer log in without a second factor. Set one up for them, "
            f"write this enforcement yourself, and copy again. Its fields are {encode_json(rule)}"
        )
    await servers.write_if_changed(path, rule)


async def _map_member_ids(servers: ServerPair, kind: str, old_ids: Collection[str]) -> list[str]:
    """Translate entity or group IDs to those of the new server, skipping deleted ones. Raises NotCopied if unmapped."""
    new_ids = []
    for id in old_ids:
        # returns another ID if the entity was merged
        if identity := await servers.old.read(f"identity/{kind}/id/{id}"):
            if identity["id"] not in servers.ids:
                raise NotCopied(
                    f"the new server lacks the {kind} {identity['name']}. Copy everything, not only some mounts"
                )
            new_ids.append(servers.ids.translate(identity["id"]))
    return new_ids


async def _copy_totp_keys(servers: ServerPair) -> None:
    """Copy the users' TOTP keys from raw storage, so that their authenticator apps keep working."""
    users = [(method, entity) for method in await servers.list_raw(_TOTP_KEYS_PATH)
             for entity in await servers.list_raw(f"{_TOTP_KEYS_PATH}/{method}") if method in servers.ids]  # fmt: skip
    if (
        users
        and servers.target_description is not None
        and "key" not in servers.target_description.fields(_ADMIN_GENERATE_PATH)
    ):
        raise NotCopied(
            f"the new server cannot import TOTP keys. Create new ones for {len(users)} users with "
            f"{_ADMIN_GENERATE_PATH}"
        )
    names = {id: entity["name"] for id, entity in (await servers.old.list("identity/entity/id")).items()}
    for method, entity in users:
        if entity in servers.ids and entity in names:
            with servers.record_errors(f"identity/entity/name/{names[entity]}"):
                await _copy_totp_key(servers, method, entity)
    _, new_users = await two_factor_status(servers)
    for entity in names.keys() - {entity for _, entity in users}:
        new_id = servers.ids.translate(entity)
        if (new_users or {}).get(new_id, {}).get("has_app") and not servers.owner.has(new_id):
            servers.report(f"identity/entity/name/{names[entity]}", "it has a TOTP key only on the new server")


async def _copy_totp_key(servers: ServerPair, method: str, entity: str) -> None:
    """Copy one key. Raises NotCopied if the entity already has one that is not known to be the same.

    No API returns a key, so the new server stores a fingerprint of each key that it gets.
    """
    key = (await servers.read_raw(f"{_TOTP_KEYS_PATH}/{method}/{entity}"))["key"]
    ids = {"method_id": servers.ids.translate(method), "entity_id": servers.ids.translate(entity)}
    servers.check_owner(_ADMIN_GENERATE_PATH, ids)
    fingerprints = Fingerprints(servers.new)
    fingerprint = {f"{_ADMIN_GENERATE_PATH} {ids['method_id']} {ids['entity_id']}": {"key": key}}
    if await servers.new.write(_ADMIN_GENERATE_PATH, {**ids, "key": key}):  # empty if it already has a key
        servers.written.append(_ADMIN_GENERATE_PATH)
        await fingerprints.record(fingerprint)
    elif not any((await fingerprints.unchanged(fingerprint)).values()):
        raise NotCopied(
            "its TOTP key on the new server is not known to be the current one. Remove it there with "
            f"{METHODS_PATH}/totp/admin-destroy, and copy again"
        )


async def two_factor_status(servers: ServerPair) -> tuple[Mapping[str, Data] | None, Mapping[str, Data] | None]:
    """Return the status of each entity by ID, on the old and on the new server. Only Caveau has one."""
    old = await servers.old.list(_STATUS_PATH) if _has_status(await servers.source_description()) else None
    return old, await servers.new.list(_STATUS_PATH) if _has_status(servers.target_description) else None


def _has_status(description: ApiSchema | None) -> bool:
    return description is not None and _STATUS_PATH in description.listable_paths()


def supports_passkeys(description: ApiSchema | None) -> bool:
    return description is not None and bool(description.fields(_PASSKEY_CONFIG_PATH))


async def _report_passkeys(servers: ServerPair) -> None:
    """Report the passkey configuration and each user with passkeys, until the new server has a replacement.

    The configuration is not copied, because its origins are the addresses of the old server.
    """
    if not supports_passkeys(await servers.source_description()):
        return
    is_supported = supports_passkeys(servers.target_description)
    if await servers.old.read(_PASSKEY_CONFIG_PATH):
        if not is_supported:
            servers.report(_PASSKEY_CONFIG_PATH, "the new server does not support passkeys")
        elif not await servers.read_target(_PASSKEY_CONFIG_PATH):
            servers.report(_PASSKEY_CONFIG_PATH, "turn on passkeys again, with the origins of the new server")
    target_users = await servers.new.list(_STATUS_PATH) if is_supported else {}
    for id, user in (await servers.old.list(_STATUS_PATH)).items():
        if not user.get("passkeys") or target_users.get(servers.ids.translate(id), {}).get("passkeys"):
            continue
        problem = "this command does not copy passkeys. If the user has no password, set one"
        # Such a user's placeholder TOTP key is copied like any other, so that the password alone is never enough.
        if user["enabled"] and not user["has_app"]:
            remedy = "select Lost phone" if is_supported else "replace their TOTP key"
            problem += f". The user has no authenticator app, and may be unable to log in until you {remedy}"
        servers.report(f"identity/entity/name/{user['name']}", problem)
