"""Copies what is in a mount: its settings, and its roles, users and groups, as the old server describes its API."""

from __future__ import annotations

import json
from base64 import b64decode
from collections.abc import Awaitable, Callable
from functools import partial
from typing import Any, Final, NamedTuple

from ...server.apply.objects import as_written, request_for
from .keys import copy_ssh_authority, copy_ssh_default, copy_transit_key, import_pki, import_ssh, revoke_pki
from .secrets import copy_kv
from .servers import Data, Mount, NotCopied, Servers, Written

Copy = Callable[[Servers, Mount, str], Awaitable[None]]

_KNOWN: Final = frozenset((
    "aws", "azure", "consul", "database", "gcp", "kubernetes", "kv", "ldap", "nomad", "openldap", "pki", "rabbitmq",
    "ssh", "totp", "transit", "auth/approle", "auth/aws", "auth/azure", "auth/cert", "auth/gcp", "auth/github",
    "auth/jwt", "auth/kubernetes", "auth/ldap", "auth/oidc", "auth/okta", "auth/radius", "auth/userpass",
))  # fmt: skip
"""The types of mounts whose passwords and keys are copied, too."""


async def copy_mount(servers: Servers, mount: Mount) -> None:
    if mount.kind not in _KNOWN:
        raise NotCopied(f"this command does not know what is in mounts of type {mount.kind.removeprefix('auth/')}")
    if mount.kind == "kv":
        await copy_kv(servers, mount.path, mount.version)
        return
    if begin := _BEFORE.get(mount.kind):
        await begin(servers, mount)
    description = await servers.description()
    settings = {path: path.replace(mount.path, mount.kind, 1) for path in description.settings(mount.path)}
    for path, place in settings.items():
        if place not in _NAMES_ROLES:
            with servers.noting(path):
                await _copy_object(servers, mount, place, path)
    for folder in description.folders(mount.path):
        place = f"{folder.replace(mount.path, mount.kind, 1)}/{{}}"
        await servers.each(partial(_copy_object, servers, mount, place), servers.below(folder))
    for path, place in settings.items():
        if place in _NAMES_ROLES:
            with servers.noting(path):
                await _copy_object(servers, mount, place, path)
    if end := _AFTER.get(mount.kind):
        await end(servers, mount)


async def _copy_object(servers: Servers, mount: Mount, place: str, path: str) -> None:
    """``place`` is the path in a mount that is named after its type, with ``{}`` instead of the name of the object."""
    if reason := _LATER.get(place):
        if not await servers.present(path):
            raise NotCopied(f"{reason}. Create it when you switch")
    elif copy := _SPECIAL.get(place):
        await copy(servers, mount, path)
    elif hidden := _HIDDEN.get(place):
        await _copy_with_secrets(servers, mount, path, hidden, partial(_written, place))
    else:
        await servers.copy(path, partial(_written, place))


_NAMES_ROLES: Final = ("pki/config/acme", "ssh/config/zeroaddress")
"""Settings that name roles, which must be there before."""
_LATER: Final = {
    "aws/static-roles/{}": "creating it replaces an access key",
    "azure/static-roles/{}": "creating it adds a secret to the application",
    "database/static-roles/{}": "creating it changes the password",
    **{f"{kind}/{folder}/{{}}": "creating it changes passwords"
       for kind in ("ldap", "openldap") for folder in ("library", "static-role")},
}  # fmt: skip
"""What changes passwords elsewhere if it is created, and why it is not copied."""

# -- secrets that servers do not show --------------------------------------------------------------


class _Hidden(NamedTuple):
    """What servers do not show of an object. ``shown`` is a setting that is only there if there is a secret. ``names``
    are the names of the secrets, and those in Vault's storage, where the object is in ``folder`` if it has a name."""

    shown: str
    names: dict[str, str]
    folder: str = ""


_TLS: Final = {"client_tls_cert": "ClientTLSCert", "client_tls_key": "ClientTLSKey"}
_OF_DIRECTORIES: Final = _Hidden("binddn", {"bindpass": "bindpass", **_TLS})
_OF_HASHICORP: Final = _Hidden("address", {name: name for name in ("token", "ca_cert", "client_cert", "client_key")})
_OF_OIDC: Final = _Hidden("oidc_client_id", {"oidc_client_secret": "oidc_client_secret"})
_HIDDEN: Final = {
    "aws/config/root": _Hidden("access_key", {"secret_key": "secret_key"}),
    "azure/config": _Hidden("client_id", {"client_secret": "client_secret"}),
    "consul/config/access": _OF_HASHICORP,
    "gcp/config": _Hidden("", {"credentials": "CredentialsRaw"}),
    "kubernetes/config": _Hidden("kubernetes_host", {"service_account_jwt": "service_account_jwt"}),
    "ldap/config": _OF_DIRECTORIES,
    "nomad/config/access": _OF_HASHICORP,
    "openldap/config": _OF_DIRECTORIES,
    "totp/keys/{}": _Hidden("account_name", {"key": "key"}, "key"),
    "auth/aws/config/client": _Hidden("access_key", {"secret_key": "secret_key"}),
    "auth/azure/config": _Hidden("client_id", {"client_secret": "client_secret"}),
    "auth/gcp/config": _Hidden("client_email", {"credentials": "credentials"}),
    "auth/jwt/config": _OF_OIDC,
    "auth/kubernetes/config": _Hidden("token_reviewer_jwt_set", {"token_reviewer_jwt": "token_reviewer_jwt"}),
    "auth/ldap/config": _OF_DIRECTORIES,
    "auth/oidc/config": _OF_OIDC,
    "auth/okta/config": _Hidden("org_name", {"api_token": "token"}),
    "auth/radius/config": _Hidden("host", {"secret": "secret"}),
    "auth/userpass/users/{}": _Hidden("", {"password_hash": "PasswordHash"}, "user"),
}


async def _copy_with_secrets(servers: Servers, mount: Mount, path: str, hidden: _Hidden, written: Written) -> None:
    shown = await servers.get(path)
    if not shown or (hidden.shown and not shown.get(hidden.shown)):
        await servers.copy(path, written)
        return
    place = f"{hidden.folder}/{path.rpartition('/')[2]}" if hidden.folder else path.removeprefix(f"{mount.path}/")
    try:
        stored = await servers.raw(f"{mount.storage}/{place}")
    except NotCopied as reason:
        if hidden.folder or not mount.kind.startswith("auth/"):
            raise
        await servers.copy(path, written)
        raise NotCopied(f"without its {' and '.join(hidden.names)}: {reason}") from None
    stored |= stored.get("LDAP") or {}
    secrets = {name: stored.get(name) or stored.get(there) for name, there in hidden.names.items()}
    texts = {name: _text(name, value) for name, value in secrets.items() if value}
    await servers.put(path, written(shown), hidden=texts, written=written)


def _text(name: str, secret: Any) -> Any:
    if name == "password_hash":
        return b64decode(secret).decode()
    return json.dumps(secret) if isinstance(secret, dict) else secret  # the key of a service account


# -- what was written to get what a server shows ---------------------------------------------------


def _written(place: str, shown: Data) -> Data:
    """What to write for an object that another server shows so."""
    given = _GIVEN.get(place)
    shown = as_written(place, shown)
    return request_for(place, given(shown) if given else shown)


def _without(*names: str) -> Written:
    return lambda shown: {name: value for name, value in shown.items() if name not in names}


def _azure_role(shown: Data) -> Data:
    if shown.get("persist_app"):
        raise NotCopied("creating it creates another application. Create it when you switch")
    return shown


def _aws_role(shown: Data) -> Data:
    only_ec2 = "allow_instance_migration", "disallow_reauthentication", "role_tag"
    return {name: value for name, value in shown.items() if name != "role_id" and (value or name not in only_ec2)}


def _gcp_role(shown: Data) -> Data:
    """Vault refuses names that it does not know, even without a value. Without ``allow_gce_inference``, it is true."""
    return {name: value for name, value in shown.items()
            if name == "allow_gce_inference" or (value and name != "role_id")}  # fmt: skip


def _roleset(shown: Data) -> Data:
    """It gets another service account on the new server."""
    given: Data = {name: shown[name] for name in ("secret_type", "bindings", "token_scopes") if name in shown}
    return {"project": shown.get("project") or shown["service_account_project"], **given}


_GIVEN: Final[dict[str, Written]] = {
    "azure/roles/{}": _azure_role,
    "gcp/roleset/{}": _roleset,
    "auth/aws/role/{}": _aws_role,
    "auth/gcp/config": _without("client_email", "client_id", "private_key_id", "project_id"),  # they are in the key
    "auth/gcp/role/{}": _gcp_role,
}

# -- objects that need more than one request -------------------------------------------------------


async def _copy_database(servers: Servers, mount: Mount, path: str) -> None:
    stored = await servers.raw(f"{mount.storage}/config/{path.rpartition('/')[2]}")
    await servers.put(path, {
        "plugin_name": stored["plugin_name"],
        "allowed_roles": stored["allowed_roles"],
        "password_policy": stored.get("password_policy"),
        "root_rotation_statements": stored.get("root_credentials_rotate_statements"),
    }, hidden=stored["connection_details"] | {"verify_connection": False},
       written=partial(as_written, "database/config/{}"))  # fmt: skip


async def _copy_rabbitmq(servers: Servers, mount: Mount) -> None:
    """Copy the connection, which cannot be read."""
    path = f"{mount.path}/config/connection"
    with servers.noting(path):
        connection = await servers.raw(f"{mount.storage}/config/connection")
        if connection.get("connection_uri"):
            await servers.send(path, connection | {"verify_connection": False})


async def _copy_approle(servers: Servers, mount: Mount, path: str) -> None:
    await servers.copy(path)
    await servers.copy(f"{path}/role-id")


async def _copy_aws_logins(servers: Servers, mount: Mount) -> None:
    """Copy the certificates of ``auth/aws``, which are listed elsewhere, and when the lists of logins are tidied."""
    names = await servers.names(f"{mount.path}/config/certificates")
    for path in (*(f"certificate/{name}" for name in names), "tidy/identity-accesslist", "tidy/roletag-denylist"):
        with servers.noting(f"{mount.path}/config/{path}"):
            await servers.copy(f"{mount.path}/config/{path}")


async def _copy_crl(servers: Servers, mount: Mount, path: str) -> None:
    """Copy a list of revoked certificates. The server downloads it again, if it did so before."""
    if url := ((await servers.get(path)).get("cdp") or {}).get("url"):
        if url != ((await servers.present(path)).get("cdp") or {}).get("url"):
            await servers.send(path, {"url": url})
    elif not await servers.present(path):
        raise NotCopied("servers do not show such lists. Upload it again, or revoked certificates can log in")


_SPECIAL: Final[dict[str, Copy]] = {
    "database/config/{}": _copy_database,
    "ssh/config/ca": copy_ssh_authority,
    "ssh/config/issuers": copy_ssh_default,
    "transit/keys/{}": copy_transit_key,
    "auth/approle/role/{}": _copy_approle,
    "auth/cert/crls/{}": _copy_crl,
}
_BEFORE: Final = {"pki": import_pki, "rabbitmq": _copy_rabbitmq, "ssh": import_ssh}
_AFTER: Final = {"pki": revoke_pki, "auth/aws": _copy_aws_logins}
