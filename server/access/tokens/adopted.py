"""Decodes tokens that were issued by a Vault or OpenBao server whose data was migrated.

A service token is stored like any other. Since Vault 1.10, clients hold a longer token that contains its ID. A batch
token is still encrypted with the old server's keyring, whose keys are kept at ``sys/token/batch-keys`` in each
namespace for this purpose only.
"""

import base64
from collections.abc import Callable, Mapping, Sequence

import orjson
from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM

from ....framework.formats.protobuf import Message, field
from ....framework.formats.web_tokens import WebToken
from ....framework.storage import ReadView
from ....framework.wire import whole_seconds
from .entry import TokenEntry

BATCH_PREFIX = "b."
"""The prefix of OpenBao's batch tokens. Those of Vault have the same one as ours."""
MAX_TOKEN_ID_LENGTH = 35
"""Length of the longest id that a server chooses, with a namespace."""
_NANOSECONDS = 1_000_000_000
_OIDC = "oidc/provider/"
"""The path of access tokens of the OIDC provider begins with this. They only give access to userinfo."""
_HEADER_BYTES, _NONCE_BYTES = 5, 12  # bytes: the key term and version; the nonce


class _SignedToken(Message):
    """The content of a server-side consistent token (``hvs.``). ``token`` is a serialized ``_Token``."""

    token: bytes = field(3)


class _Token(Message):
    random: str = field(1)  # the token's ID


class _BatchToken(Message):
    """The plaintext of a batch token: ``TokenEntry`` in Vault's SDK."""

    parent: str = field(3)
    policies: Sequence[str] = field(4)
    path: str = field(5)
    meta: Mapping[str, str] = field(6)
    display_name: str = field(7)
    creation_time: int = field(9)  # seconds since the epoch
    ttl: int = field(10)  # nanoseconds
    role: str = field(12)
    entity_id: str = field(14)
    bound_cidrs: Sequence[str] = field(15)
    namespace_id: str = field(16)
    internal_meta: Mapping[str, str] = field(19)
    no_identity_policies: bool = field(21)


def extract_token_id(text: str) -> str:
    """Extract the token ID from a signed Vault token or a JWT wrapping token. Any other text is returned unchanged.

    Only call this for tokens longer than `MAX_TOKEN_ID_LENGTH`. Signatures are not verified: forging one gains nothing,
    since the bare ID is accepted too.
    """
    try:
        if text.startswith("hvs."):
            return _Token.decode(_SignedToken.decode(decode_base64url(text[4:])).token).random or text
        if text.startswith("eyJ") and text.count(".") == 2:
            return str(WebToken.parse(text).claims.get("jti") or text)
    except ValueError, AttributeError:
        pass
    return text


def decode_base64url(text: str) -> bytes:
    """Decode base64url without padding. Raises ValueError."""
    return base64.b64decode(text + "=" * (-len(text) % 4), altchars=b"-_", validate=True)


def batch_keys(prefix: str) -> str:
    """Return the storage key of the old batch token keys, in the namespace with the storage ``prefix``."""
    return f"{prefix}sys/token/batch-keys"


def dump_keys(keys: Mapping[int, bytes]) -> bytes:
    """Serialize encryption keys by their term."""
    return orjson.dumps({str(term): base64.b64encode(key).decode() for term, key in keys.items()})


async def decrypt_batch_token(
    view: ReadView, prefix: str, namespace: str, sealed: bytes, hash_: Callable[[str], str]
) -> TokenEntry | None:
    """Decrypt a batch token that the old server issued, or return None if it is not valid for this namespace.

    ``prefix`` is the namespace's storage prefix, and ``namespace`` its ID. ``hash_`` converts the parent's ID to its
    key.
    """
    raw = await view.get(batch_keys(prefix))
    key = None if raw is None else orjson.loads(raw).get(str(int.from_bytes(sealed[:4], "big")))
    if key is None:
        return None
    try:
        plain = AESGCM(base64.b64decode(key)).decrypt(
            sealed[_HEADER_BYTES : _HEADER_BYTES + _NONCE_BYTES], sealed[_HEADER_BYTES + _NONCE_BYTES :], None
        )
    except InvalidTag, ValueError:
        return None
    return _to_entry(plain, namespace, hash_)


def _to_entry(plain: bytes, namespace: str, hash_: Callable[[str], str]) -> TokenEntry | None:
    """Convert the plaintext of a Vault batch token to an entry. Return None for another namespace or an unsupported
    kind.
    """
    token = _BatchToken.decode(plain)
    if token.namespace_id not in ((namespace,) if namespace else ("", "root")):
        return None
    policies, meta, entity_id, parent = tuple(token.policies), token.meta, token.entity_id, token.parent
    if token.no_identity_policies:
        if not token.path.startswith(_OIDC):
            return None
        policies, meta, entity_id = (), {**meta, **token.internal_meta, "entity_id": entity_id}, ""
    created, ttl = float(token.creation_time), whole_seconds(token.ttl / _NANOSECONDS)
    return TokenEntry(
        namespace=namespace,
        path=token.path,
        policies=policies,
        creation_time=created,
        creation_ttl=ttl,
        expire_time=created + ttl if ttl else 0.0,
        type="batch",
        parent=hash_(parent) if parent else "",
        display_name=token.display_name,
        meta=meta,
        bound_cidrs=tuple(token.bound_cidrs),
        role=token.role,
        entity_id=entity_id,
    )
