"""Copies the contents of a mount (settings, roles, users and groups), as listed in the old server's OpenAPI
document.
"""

import json
from base64 import b64decode
from collections.abc import Awaitable, Callable
from functools import partial
from typing import Any, Final, NamedTuple

from ..server.apply.api import ApiError
from ..server.apply.special_fields import as_written, request_for
from .authorities import (
    check_ssh_ca,
    copy_pki_default_issuer,
    copy_ssh_default_issuer,
    import_pki,
    import_ssh,
    revoke_pki,
)
from .keys import copy_transit_key
from .secrets import copy_kv
from .servers import Data, Mount, NotCopied, RequestConverter, ServerPair

Copy = Callable[[ServerPair, Mount, str], Awaitable[None]]

_SUPPORTED_TYPES: Final = frozenset((
    "aws", "azure", "consul", "database", "gcp", "kubernetes", "kv", "ldap", "nomad", "openldap", "pki", "rabbitmq",
    "ssh", "totp", "transit", "auth/approle", "auth/aws", "auth/azure", "auth/cert", "auth/gcp", "auth/github",
    "auth/jwt", "auth/kubernetes", "auth/ldap", "auth/oidc", "auth/okta", "auth/radius", "auth/userpass",
))  # fmt: skip
"""The mount types that can be copied, including their passwords and keys."""


async def copy_authorities(servers: ServerPair, mount: Mount) -> None:
    """Copy the CA keys of a mount, if it has any. They get new IDs, which policies, settings and roles refer to."""
    if import_keys := {"pki": import_pki, "ssh": import_ssh}.get(mount.kind):
        await import_keys(servers, mount)


async def copy_mount(servers: ServerPair, mount: Mount, check: Callable[[str], Awaitable[None]] | None = None) -> None:
    """Copy all other objects in a mount. Raises NotCopied if its type is not supported.

    ``check`` is called with the path of each object, and raises NotCopied to skip it.
    """

    async def copy_object(template: str, path: str) -> None:
        if check is not None:
            await check(path)
        await _copy_object(servers, mount, template, path)

    if mount.kind not in _SUPPORTED_TYPES:
        raise NotCopied(f"copying mounts of type {mount.kind.removeprefix('auth/')} is not supported")
    if mount.kind == "kv":
        await copy_kv(servers, mount.path, mount.version)
        return
    if mount.kind == "rabbitmq":
        await _copy_rabbitmq(servers, mount)
    description = await servers.source_description()
    settings = {path: path.replace(mount.path, mount.kind, 1) for path in description.settings(mount.path)}
    for path, template in settings.items():
        if template not in _SETTINGS_REFERRING_TO_ROLES:
            with servers.record_errors(path):
                await copy_object(template, path)
    for folder in description.folders(mount.path):
        template = f"{folder.replace(mount.path, mount.kind, 1)}/{{}}"
        await servers.copy_each(partial(copy_object, template), servers.walk_source(folder))
    for path, template in settings.items():
        if template in _SETTINGS_REFERRING_TO_ROLES:
            with servers.record_errors(path):
                await copy_object(template, path)
    if after_hook := _AFTER_HOOKS.get(mount.kind):
        await after_hook(servers, mount)


async def _copy_object(servers: ServerPair, mount: Mount, template: str, path: str) -> None:
    """Copy one object of a mount, using the special handling registered for ``template``, if any.

    ``template`` is ``path`` with the mount's type in place of its path, and ``{}`` in place of the object's name.
    """
    if reason := _SKIP_REASONS.get(template):
        if not await servers.read_target(path):
            raise NotCopied(f"{reason}. Create it when you switch to the new server")
    elif copy := _CUSTOM_COPIERS.get(template):
        await copy(servers, mount, path)
    elif hidden := _WRITE_ONLY_FIELDS.get(template):
        await _copy_with_secrets(servers, mount, path, hidden, partial(_to_request, template))
    else:
        await servers.copy(path, partial(_to_request, template))


_SETTINGS_REFERRING_TO_ROLES: Final = ("pki/config/acme", "ssh/config/zeroaddress")
"""Settings that refer to roles, and must therefore be copied after them."""
_SKIP_REASONS: Final = {
    "aws/static-roles/{}": "creating it replaces an access key",
    "azure/static-roles/{}": "creating it adds a secret to the application",
    "database/static-roles/{}": "creating it changes the password",
    **{f"{kind}/{folder}/{{}}": "creating it changes passwords"
       for kind in ("ldap", "openldap") for folder in ("library", "static-role")},
}  # fmt: skip
"""Objects that are not copied because creating them rotates external credentials, with the reason to report."""

# -- write-only secrets -----------------------------------------------------------------------------


class _WriteOnlyFields(NamedTuple):
    """The write-only fields of an object, which must be read from raw storage.

    ``indicator`` is a readable field that is set only if the object has secrets. ``names`` maps API field names to
    their names in Vault's storage. ``folder`` is the storage prefix of named objects.
    """

    shown: str
    names: dict[str, str]
    folder: str = ""


_TLS: Final = {"client_tls_cert": "ClientTLSCert", "client_tls_key": "ClientTLSKey"}
_LDAP_SECRETS: Final = _WriteOnlyFields("binddn", {"bindpass": "bindpass", **_TLS})
_CONSUL_NOMAD_SECRETS: Final = _WriteOnlyFields(
    "address", {name: name for name in ("token", "ca_cert", "client_cert", "client_key")}
)
_OIDC_SECRETS: Final = _WriteOnlyFields("oidc_client_id", {"oidc_client_secret": "oidc_client_secret"})
_WRITE_ONLY_FIELDS: Final = {
    "aws/config/root": _WriteOnlyFields("access_key", {"secret_key": "secret_key"}),
    "azure/config": _WriteOnlyFields("client_id", {"client_secret": "client_secret"}),
    "consul/config/access": _CONSUL_NOMAD_SECRETS,
    "gcp/config": _WriteOnlyFields("", {"credentials": "CredentialsRaw"}),
    "kubernetes/config": _WriteOnlyFields("kubernetes_host", {"service_account_jwt": "service_account_jwt"}),
    "ldap/config": _LDAP_SECRETS,
    "nomad/config/access": _CONSUL_NOMAD_SECRETS,
    "openldap/config": _LDAP_SECRETS,
    "totp/keys/{}": _WriteOnlyFields("", {"key": "key"}, "key"),
    "auth/aws/config/client": _WriteOnlyFields("access_key", {"secret_key": "secret_key"}),
    "auth/azure/config": _WriteOnlyFields("client_id", {"client_secret": "client_secret"}),
    "auth/gcp/config": _WriteOnlyFields("client_email", {"credentials": "credentials"}),
    "auth/jwt/config": _OIDC_SECRETS,
    "auth/kubernetes/config": _WriteOnlyFields("token_reviewer_jwt_set", {"token_reviewer_jwt": "token_reviewer_jwt"}),
    "auth/ldap/config": _LDAP_SECRETS,
    "auth/oidc/config": _OIDC_SECRETS,
    "auth/okta/config": _WriteOnlyFields("org_name", {"api_token": "token"}),
    "auth/radius/config": _WriteOnlyFields("host", {"secret": "secret"}),
    "auth/userpass/users/{}": _WriteOnlyFields("", {"password_hash": "PasswordHash"}, "user"),
}


async def _copy_with_secrets(
    servers: ServerPair, mount: Mount, path: str, write_only: _WriteOnlyFields, to_request: RequestConverter
) -> None:
    """Copy an object together with its write-only fields, which are read from the old server's raw storage.

    Raises NotCopied if raw storage is unavailable. An auth method's configuration is then still copied without them.
    """
    source = await servers.read_source(path)
    if not source or (write_only.shown and not source.get(write_only.shown)):
        await servers.copy(path, to_request)
        return
    storage_key = (
        f"{write_only.folder}/{path.rpartition('/')[2]}" if write_only.folder else path.removeprefix(f"{mount.path}/")
    )
    try:
        stored = await servers.read_raw(f"{mount.storage_prefix}/{storage_key}")
    except NotCopied as reason:
        if write_only.folder or not mount.kind.startswith("auth/"):
            raise
        await servers.copy(path, to_request)
        raise NotCopied(f"without its {' and '.join(write_only.names)}: {reason}") from None
    stored |= stored.get("LDAP") or {}
    secrets = {name: stored.get(name) or stored.get(stored_name) for name, stored_name in write_only.names.items()}
    encoded = {name: _secret_for_api(name, value) for name, value in secrets.items() if value}
    actual = await servers.write_verified(path, to_request(source), write_only=encoded, to_request=to_request)
    servers.compare_back(path, source | encoded, actual)


def _secret_for_api(name: str, secret: Any) -> Any:
    """Convert a secret from its form in Vault's storage to the form that the API accepts."""
    if name == "password_hash":
        return b64decode(secret).decode()
    return json.dumps(secret) if isinstance(secret, dict) else secret  # the key of a service account


# -- converting read responses to write requests ----------------------------------------------------


def _to_request(template: str, data: Data) -> Data:
    """Convert an object as read from a server to the request body that recreates it."""
    converter = _CONVERTERS.get(template)
    data = as_written(template, data)
    return request_for(template, converter(data) if converter else data)


def _drop_fields(*names: str) -> RequestConverter:
    """Return a converter that removes the given fields."""
    return lambda data: {name: value for name, value in data.items() if name not in names}


def _convert_azure_role(data: Data) -> Data:
    """Return an Azure role unchanged. Raises NotCopied for ``persist_app``, which would create another application."""
    if data.get("persist_app"):
        raise NotCopied("copying it would create a second application. Create it when you switch to the new server")
    return data


def _convert_aws_role(data: Data) -> Data:
    """Convert an AWS auth role to a request: drop ``role_id``, and the EC2-only fields that are unset."""
    only_ec2 = "allow_instance_migration", "disallow_reauthentication", "role_tag"
    return {name: value for name, value in data.items() if name != "role_id" and (value or name not in only_ec2)}


def _convert_gcp_role(data: Data) -> Data:
    """Convert a GCP auth role to a request: drop ``role_id`` and empty fields.

    Vault rejects unknown fields even if they are empty. ``allow_gce_inference`` is kept because it defaults to true.
    """
    return {name: value for name, value in data.items()
            if name == "allow_gce_inference" or (value and name != "role_id")}  # fmt: skip


def _convert_gcp_roleset(data: Data) -> Data:
    """Convert a GCP roleset to a request. The new server creates its own service account for it."""
    fields: Data = {name: data[name] for name in ("secret_type", "bindings", "token_scopes") if name in data}
    return {"project": data.get("project") or data["service_account_project"], **fields}


_CONVERTERS: Final[dict[str, RequestConverter]] = {
    "pki/config/cluster": _drop_fields("default_path"),
    "azure/roles/{}": _convert_azure_role,
    "gcp/roleset/{}": _convert_gcp_roleset,
    "auth/aws/role/{}": _convert_aws_role,
    "auth/gcp/config": _drop_fields("client_email", "client_id", "private_key_id", "project_id"),  # they are in the key
    "auth/gcp/role/{}": _convert_gcp_role,
}

# -- objects that need more than one request -------------------------------------------------------


async def _copy_database(servers: ServerPair, mount: Mount, path: str) -> None:
    """Copy a database connection, with its credentials from raw storage, without verifying the connection."""
    stored = await servers.read_raw(f"{mount.storage_prefix}/config/{path.rpartition('/')[2]}")
    actual = await servers.write_verified(path, {
        "plugin_name": stored["plugin_name"],
        "allowed_roles": stored["allowed_roles"],
        "password_policy": stored.get("password_policy"),
        "root_rotation_statements": stored.get("root_credentials_rotate_statements"),
    }, write_only=stored["connection_details"] | {"verify_connection": False},
       to_request=partial(as_written, "database/config/{}"))  # fmt: skip
    if extra := (actual.get("connection_details") or {}).keys() - stored["connection_details"].keys():
        servers.report_leftover(f"{path}: {', '.join(sorted(extra))}")


async def _copy_rabbitmq(servers: ServerPair, mount: Mount) -> None:
    """Copy the RabbitMQ connection from raw storage, because the API cannot read it."""
    path = f"{mount.path}/config/connection"
    with servers.record_errors(path):
        connection = await servers.read_raw(f"{mount.storage_prefix}/config/connection")
        if connection.get("connection_uri"):
            await servers.send(path, connection | {"verify_connection": False})


async def _copy_approle(servers: ServerPair, mount: Mount, path: str) -> None:
    """Copy an AppRole role and its role ID."""
    role, existing = await servers.read_source(path), await servers.read_target(path)
    if not role:
        return  # deleted since it was listed
    if not existing:
        await servers.write_verified(path, role)
    else:
        # Vault and OpenBao reject this field in an update, even with its current value.
        await servers.copy_data(path, role, _drop_fields("local_secret_ids"))
    await servers.copy(f"{path}/role-id")
    if existing and bool(role.get("local_secret_ids")) != bool(existing.get("local_secret_ids")):
        raise NotCopied("its local_secret_ids cannot be changed. Delete it on the new server, and copy again")


async def _copy_pki_feature(servers: ServerPair, mount: Mount, path: str) -> None:
    """Copy a feature's settings, unless that would turn it off for the CA that the new server has set up for itself."""
    if not servers.owner.has_mount(mount.path) or (await servers.read_source(path)).get("enabled"):
        await servers.copy(path, partial(_to_request, path.replace(mount.path, mount.kind, 1)))


async def _copy_pki_expiry(servers: ServerPair, mount: Mount, path: str) -> None:
    """Skip the setting for Vault and OpenBao, which have no list of problems to report to."""
    try:
        await _copy_pki_feature(servers, mount, path)
    except ApiError as error:
        if not error.is_unsupported:
            raise


async def _copy_aws_auth_config(servers: ServerPair, mount: Mount) -> None:
    """Copy the certificates and tidy settings of an AWS auth method, which the generic listing misses."""
    names = await servers.list_source(f"{mount.path}/config/certificates")
    for path in (*(f"certificate/{name}" for name in names), "tidy/identity-accesslist", "tidy/roletag-denylist"):
        with servers.record_errors(f"{mount.path}/config/{path}"):
            await servers.copy(f"{mount.path}/config/{path}")


async def _copy_crl(servers: ServerPair, mount: Mount, path: str) -> None:
    """Copy a CRL of the cert auth method by its URL. Raises NotCopied for an uploaded CRL that the new server lacks."""
    if url := ((await servers.read_source(path)).get("cdp") or {}).get("url"):
        if url != ((await servers.read_target(path)).get("cdp") or {}).get("url"):
            await servers.send(path, {"url": url})
    elif not await servers.read_target(path):
        raise NotCopied("the API does not return uploaded CRLs. Upload it again, or revoked certificates can log in")


_CUSTOM_COPIERS: Final[dict[str, Copy]] = {
    "database/config/{}": _copy_database,
    "pki/config/acme": _copy_pki_feature,
    "pki/config/auto-tidy": _copy_pki_feature,
    "pki/config/expiry": _copy_pki_expiry,
    "pki/config/issuers": copy_pki_default_issuer,
    "ssh/config/ca": check_ssh_ca,
    "ssh/config/issuers": copy_ssh_default_issuer,
    "transit/keys/{}": copy_transit_key,
    "auth/approle/role/{}": _copy_approle,
    "auth/cert/crls/{}": _copy_crl,
}
_AFTER_HOOKS: Final = {"pki": revoke_pki, "auth/aws": _copy_aws_auth_config}
