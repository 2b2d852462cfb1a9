"""Reads the credentials of engines from Caveau's raw storage, and converts them to Vault's storage format."""

from base64 import b64encode
from collections.abc import Awaitable, Callable
from textwrap import wrap
from typing import Any

Data = dict[str, Any]
_TOTP_KEYS = "identity/mfa/totp"


class ExternalKey(Exception):
    """A CA's key is not in the storage."""


async def read_as_vault(read: Callable[[str], Awaitable[Data]], path: str) -> Data:
    """Return the entry that Vault's storage would have at ``path``, built from Caveau's storage.

    ``read`` returns Caveau's entry at a path, or ``{}`` if there is none. Raises KeyError if the secret is missing.
    """
    table, uuid, *segments = path.split("/")
    mount = f"{table}/{uuid}"
    match segments:
        case ["totpkeys", method, entity]:
            return {"key": (await read(f"{_TOTP_KEYS}/{method}/{entity}"))["totp"]["key"]}
        case ["key", name]:
            return {"key": (await read(f"{mount}/key/{name}"))["totp"]["key"]}
        case ["user", name]:
            return {"PasswordHash": b64encode((await read(f"{mount}/user/{name}"))["hash"].encode()).decode()}
        case ["policy", _]:
            return {}  # Caveau stores transit keys in a different format
        case ["config", "key", id]:
            return {"private_key": _to_pem(_find_by_id((await read(f"{mount}/authorities"))["keys"], id)["pkcs8"])}
        case ["config", "issuer", id]:
            issuer = _find_by_id((await read(f"{mount}/issuers"))["issuers"], id)
            return issuer | {"private_key": _to_pem(issuer["key"])}
        case ["config", name] if name not in ("access", "client", "connection", "root"):
            connection = await read(f"{mount}/config/{name}")
            return connection | {
                "connection_details": connection["details"],
                "root_credentials_rotate_statements": connection["root_rotation_statements"],
            }
    config = await read(f"{mount}/config")
    if segments != ["config"]:
        return config
    tls = {"ClientTLSCert": config.get("client_tls_cert"), "ClientTLSKey": config.get("client_tls_key")}
    return config | {"LDAP": config | tls, "CredentialsRaw": config.get("credentials")}


def to_caveau_prefix(path: str) -> str:
    """Translate Vault's storage prefix for TOTP MFA keys, ``sys/mfa/totpkeys``, to Caveau's."""
    return path.replace("sys/mfa/totpkeys", _TOTP_KEYS)


def _find_by_id(items: list[Data], id: str) -> Data:
    """Return the item with the given ID, or an empty dict."""
    return next((item for item in items if item["id"] == id), {})


def _to_pem(key: str) -> str:
    """Convert a base64 PKCS #8 private key to PEM. Raises ExternalKey if it is empty."""
    if not key:
        raise ExternalKey("its private key is in an external key service, which does not release it")
    return "\n".join(["-----BEGIN PRIVATE KEY-----", *wrap(key, 64), "-----END PRIVATE KEY-----", ""])
