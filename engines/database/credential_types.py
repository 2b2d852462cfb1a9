"""The credential types of database users: passwords, RSA keys and client certificates."""

import asyncio
from collections.abc import Mapping
from typing import Any

from cryptography.hazmat.primitives.asymmetric import rsa
from cryptography.hazmat.primitives.serialization import (
    Encoding,
    NoEncryption,
    PrivateFormat,
    PublicFormat,
    load_pem_private_key,
)

from ...common.errors import InvalidRequest
from ...framework.concurrency.offload import run_keygen
from .servers import Credential, DatabaseServer

_SETTINGS_BY_TYPE = {
    "password": {"password_policy"},
    "rsa_private_key": {"key_bits", "format"},
    "client_certificate": {
        "ca_cert", "ca_private_key", "key_type", "key_bits", "signature_bits", "common_name_template",
    },
}  # fmt: skip
CREDENTIAL_TYPES = tuple(_SETTINGS_BY_TYPE)
SECRET_SETTINGS = frozenset({"ca_private_key"})
"""Settings in ``credential_config`` that the API never returns."""
_RSA_BITS = (2048, 3072, 4096)


async def check_config(kind: str, config: Mapping[str, str]) -> dict[str, Any]:
    """Validate the ``credential_config`` for the credential type ``kind``, and return it with defaults applied.

    Settings that do not belong to the type are dropped. Raises InvalidRequest if a setting is invalid.
    """
    config = {name: value for name, value in config.items() if name in _SETTINGS_BY_TYPE[kind]}
    if kind == "client_certificate":
        certificates = await asyncio.to_thread(_import_certificates)  # The import is slow.
        checked: dict[str, Any] = await certificates.check_config(config)
        return checked
    if kind == "password":
        return dict(config)
    bits, key_format = config.get("key_bits") or "2048", config.get("format") or "pkcs8"
    if bits not in map(str, _RSA_BITS):
        raise InvalidRequest(f"credential_config: key_bits must be 2048, 3072 or 4096, not {bits[:64]!r}")
    if key_format != "pkcs8":
        raise InvalidRequest(f"credential_config: format must be pkcs8, not {key_format[:64]!r}")
    return {"format": key_format, "key_bits": int(bits)}


def config_warnings(kind: str, config: Mapping[str, str]) -> list[str]:
    """Return a warning if ``credential_config`` has settings that the credential type ``kind`` ignores."""
    ignored, supported = sorted(config.keys() - _SETTINGS_BY_TYPE[kind]), ", ".join(sorted(_SETTINGS_BY_TYPE[kind]))
    names = ", ".join(name[:64] for name in ignored)
    return (
        [f"credential_config ignored these unrecognized settings: [{names}]; {kind} supports {supported}"]
        if names
        else []
    )


def check_support(server: DatabaseServer, kind: str) -> None:
    """Raise InvalidRequest if the database does not support the credential type ``kind``."""
    if kind not in server.credential_types:
        raise InvalidRequest(
            f"unsupported credential_type {kind!r}: this database supports {', '.join(sorted(server.credential_types))}"
        )


async def generate_rsa_key(config: Mapping[str, Any]) -> str:
    """Generate an RSA private key, and return it as PKCS #8 PEM."""
    key = await run_keygen(rsa.generate_private_key, 65537, config["key_bits"])
    return key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()).decode()


def to_database_credential(kind: str, secret: str) -> Credential:
    """Return the credential to send to the database: the password itself, or the public key of a PEM private key."""
    if kind == "password":
        return Credential(secret)
    public = load_pem_private_key(secret.encode(), None, unsafe_skip_rsa_key_validation=True).public_key()
    return Credential(public_key=public.public_bytes(Encoding.PEM, PublicFormat.SubjectPublicKeyInfo).decode())


async def issue_client_certificate(
    config: Mapping[str, Any], common_name: str, not_before: float, not_after: float
) -> tuple[Credential, dict[str, str]]:
    """Issue a client certificate, and return the credential for the database and the response data for the client.

    The times are in seconds since the epoch. Raises InvalidRequest if the certificate cannot be issued.
    """
    certificates = await asyncio.to_thread(_import_certificates)
    issued: tuple[Credential, dict[str, str]] = await certificates.issue(config, common_name, not_before, not_after)
    return issued


def _import_certificates() -> Any:
    """Import and return the ``certificates`` module, which is slow to load."""
    from . import certificates

    return certificates
