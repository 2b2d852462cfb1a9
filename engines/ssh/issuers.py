"""The issuers of a mount: the keys that sign certificates."""

import base64
from collections.abc import Mapping
from dataclasses import field, replace
from typing import Any, override

import orjson
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

from ...common.errors import InvalidRequest
from ...common.records import record_class
from ..private_keys import load_private_key
from .keys import PrivateKey

DEFAULT = "default"


class NoDefaultIssuer(InvalidRequest):
    """The mount has no CA yet. Clients recognize that by OpenBao's message or by Vault's, and then create one."""

    @property
    @override
    def messages(self) -> list[str]:
        return [str(self), "keys haven't been configured yet"]


@record_class(frozen=True, slots=True)
class Issuer:
    """An SSH CA key. ``public_key`` is the OpenSSH public key line that servers and clients trust."""

    id: str
    name: str
    public_key: str
    key: PrivateKey = field(repr=False)

    def describe(self) -> dict[str, str]:
        return {"issuer_id": self.id, "issuer_name": self.name, "public_key": self.public_key}


@record_class(frozen=True, slots=True)
class Issuers:
    """All issuers of a mount by ID. ``default`` is the ID of the default issuer, or empty if there is none."""

    all: Mapping[str, Issuer] = field(default_factory=dict)
    default: str = ""

    def find(self, reference: str) -> Issuer:
        """Return the issuer with this name or id, or the default. Raises InvalidRequest."""
        if reference == DEFAULT:
            if not self.default:
                raise NoDefaultIssuer("no default issuer currently configured")
            return self.all[self.default]
        for issuer in self.all.values():
            if reference in (issuer.id, issuer.name):
                return issuer
        raise InvalidRequest(f"unable to find issuer for reference: {reference}")

    def with_issuer(self, issuer: Issuer) -> Issuers:
        """Return a copy with ``issuer`` added or replaced."""
        return replace(self, all={**self.all, issuer.id: issuer})

    def without(self, issuer: Issuer) -> Issuers:
        """Return a copy without ``issuer``. If it was the default, the copy has no default."""
        remaining = {id_: other for id_, other in self.all.items() if id_ != issuer.id}
        return Issuers(remaining, self.default if self.default in remaining else "")

    def encode(self) -> bytes:
        """Serialize the issuers, including their private keys, and the default issuer's ID as JSON for storage."""
        return orjson.dumps(
            {"default": self.default, "issuers": [_encode_issuer(issuer) for issuer in self.all.values()]}
        )

    @classmethod
    def decode(cls, raw: bytes) -> Issuers:
        """Restore the issuers from the stored JSON that ``encode`` produced."""
        values = orjson.loads(raw)
        return cls({stored["id"]: _decode_issuer(stored) for stored in values["issuers"]}, values["default"])


def _encode_issuer(issuer: Issuer) -> dict[str, str]:
    """Return the stored form of an issuer, with its private key as base64-encoded PKCS #8."""
    key = issuer.key.private_bytes(Encoding.DER, PrivateFormat.PKCS8, NoEncryption())
    return {"id": issuer.id, "name": issuer.name, "public_key": issuer.public_key,
            "key": base64.b64encode(key).decode()}  # fmt: skip


def _decode_issuer(values: dict[str, Any]) -> Issuer:
    """Restore an issuer, including its private key, from the stored form that ``_encode_issuer`` produced."""
    key = load_private_key(base64.b64decode(values["key"]))
    assert isinstance(key, PrivateKey)
    return Issuer(values["id"], values["name"], values["public_key"], key)
