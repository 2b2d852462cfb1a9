"""Builds tokens and leases in the storage format of a source server."""

import base64
import hashlib
import hmac
import os
from typing import Any

from caveau.common.clock import rfc3339
from caveau.tests.support.adopting import BATCH_KEY, protobuf
from cryptography.hazmat.primitives.ciphers.aead import AESGCM

NOW = 1_750_000_000  # The current time on the destination server.
CREATED = NOW - 600
NEVER = "0001-01-01T00:00:00Z"
SECOND = 10**9


def token(
    id_: str, *, ttl: int = 3600, lease: bool = True, auth: dict[str, Any] | None = None, prefix: str = "",
    renewed: int = 0, **fields: Any,
) -> dict[str, Any]:  # fmt: skip
    """Build the storage entries of a token that was created ten minutes ago, including its lease unless ``lease`` is
    false.
    """
    namespace = fields.get("namespace_id", "root")
    suffix = "" if namespace == "root" else f".{namespace}"
    salted = name(id_)
    stored = {
        "type": 1, "id": id_, "accessor": accessor(id_) + suffix, "parent": "", "policies": ["default"],
        "inline_policy": "", "path": "auth/token/create", "meta": None, "internal_meta": None, "display_name": "token",
        "num_uses": 0, "creation_time": CREATED, "ttl": ttl * SECOND, "explicit_max_ttl": 0, "role": "", "period": 0,
        "DisplayName": "", "NumUses": 0, "CreationTime": 0, "ExplicitMaxTTL": 0, "entity_id": "",
        "no_identity_policies": False, "bound_cidrs": None, "namespace_id": namespace, "cubbyhole_id": f"of-{id_}",
    } | fields  # fmt: skip
    entries: dict[str, Any] = {f"{prefix}sys/token/id/{salted}": stored}
    if lease:
        lease_id = f"{stored['path']}/{salted}{suffix}"
        entries[f"{prefix}sys/expire/id/{lease_id}"] = {
            "lease_id": lease_id, "client_token": id_, "token_type": 0, "path": stored["path"], "data": None,
            "secret": None, "auth": {"renewable": ttl > 0, "internal_data": None} | (auth or {}),
            "issue_time": rfc3339(CREATED + 0.25), "last_renewal_time": rfc3339(renewed) if renewed else NEVER,
            "expire_time": rfc3339((renewed or CREATED) + ttl) if ttl else NEVER, "login_role": "", "revokeErr": "",
        }  # fmt: skip
    return entries


def name(id_: str) -> str:
    """Return the salted ID under which the source server stores a token."""
    return "h" + hashlib.sha256(id_.encode()).hexdigest()


def accessor(id_: str) -> str:
    return hashlib.sha256(id_.encode()).hexdigest()[:24]


def signed(id_: str) -> str:
    """Return a token in the signed ``hvs.`` form that Vault gives to clients."""
    inner = protobuf({1: id_})
    text = protobuf({1: 1, 2: hmac.digest(b"key", inner, "sha256"), 3: inner})
    return "hvs." + base64.urlsafe_b64encode(text).decode().rstrip("=")


def batch(prefix: str = "b.", **fields: Any) -> str:
    """Build a batch token that was created ten minutes ago with a TTL of one hour. ``fields`` override protobuf fields
    by number, such as ``f3``.
    """
    message = {4: ["default"], 5: "auth/token/create", 7: "token", 9: CREATED, 10: 3600 * SECOND, 16: "root", 18: 2}
    nonce = os.urandom(12)
    plain = protobuf(dict(sorted((message | {int(key[1:]): value for key, value in fields.items()}).items())))
    sealed = b"\0\0\0\1\2" + nonce + AESGCM(BATCH_KEY).encrypt(nonce, plain, b"")
    return prefix + base64.urlsafe_b64encode(sealed).decode().rstrip("=")


def lease(id_: str, client_token: str = "", *, ttl: int = 3600, prefix: str = "", **fields: Any) -> dict[str, Any]:
    """Build the storage entry of a lease for the database user ``ann``, issued ten minutes ago."""
    return {
        f"{prefix}sys/expire/id/{id_}": {
            "lease_id": id_, "client_token": client_token, "token_type": 1, "path": id_.rpartition("/")[0],
            "data": {"username": "ann"}, "auth": None, "issue_time": rfc3339(CREATED),
            "secret": {
                "lease": ttl * SECOND, "max_ttl": 0, "renewable": True,
                "internal_data": {"secret_type": "creds", "username": "ann"},
            },
            "expire_time": rfc3339(CREATED + ttl), "last_renewal_time": NEVER, "login_role": "", "revokeErr": "",
        } | fields
    }  # fmt: skip
