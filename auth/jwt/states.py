"""The OIDC ``state`` parameter, which carries the encrypted state of a login.

The server does not store this state, so unfinished logins cannot fill the storage, and any node of the cluster can
complete a login. A ``state`` is recorded only once used, until it expires, to prevent replay.
"""

import hashlib
import os
from base64 import urlsafe_b64decode

import orjson
from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM

from ...common.errors import InvalidRequest
from ...common.records import record_class
from ...framework import View
from ...framework.formats.base64text import encode_urlsafe
from ...framework.stored_record import from_stored, to_stored

TTL_SECONDS = 600
_NONCE_BYTES = 12
_KEY = "state-key"
_USED_PREFIX = "used/"
_SWEEP_BATCH_SIZE = 20  # Maximum number of expired entries that are removed with each new one.


@record_class(frozen=True, slots=True, kw_only=True)
class State:
    """The state of an OIDC login.

    ``page`` is the UI page that completes the login, if the provider first sends the browser elsewhere. ``nonce`` is
    expected in the ID token, and ``verifier`` is the PKCE code verifier (RFC 7636). ``client_nonce`` is the secret of
    the client that started the login, and ``device`` is the device code (RFC 8628). ``ends`` is the expiry as a Unix
    time.
    """

    role: str
    ends: int
    client_nonce: str = ""
    redirect_uri: str = ""
    page: str = ""
    nonce: str = ""
    verifier: str = ""
    device: str = ""
    address: str = ""


async def ensure_key(storage: View) -> None:
    """Create the encryption key, if the mount is new."""
    if await storage.get(_KEY) is None:
        storage.put(_KEY, os.urandom(32))


async def encrypt(storage: View, state: State) -> str:
    """Encrypt a state with the mount's key, and encode it for use in a URL."""
    nonce = os.urandom(_NONCE_BYTES)
    ciphertext = nonce + (await _cipher(storage)).encrypt(nonce, to_stored(state), None)
    return encode_urlsafe(ciphertext)


async def decrypt(storage: View, text: str, now: float) -> State:
    """Decrypt a state. Raises InvalidRequest if it is invalid, has expired or was already used."""
    try:
        raw = urlsafe_b64decode(text.encode() + b"=" * (-len(text) % 4))
        state = from_stored(
            State, orjson.loads((await _cipher(storage)).decrypt(raw[:_NONCE_BYTES], raw[_NONCE_BYTES:], None))
        )
    except ValueError, InvalidTag:
        raise expired_error() from None
    if state.ends <= now or await storage.get(_used_key(state)) is not None:
        raise expired_error()
    return state


async def mark_used(storage: View, state: State, now: float) -> None:
    """Record that a state was used, so that it cannot be used again."""
    storage.put(_used_key(state), b"")
    await sweep(storage, _USED_PREFIX, now)


async def sweep(storage: View, prefix: str, now: float) -> None:
    """Delete one batch of expired entries under ``prefix``. Their names begin with the expiry time of the state."""
    cutoff = f"{int(now):012x}"
    for name in await storage.list(prefix, limit=_SWEEP_BATCH_SIZE):
        if name[:12] <= cutoff:
            storage.delete(prefix + name)


def _used_key(state: State) -> str:
    """Return the storage key that marks a state as used.

    It is derived from the contents, since several encodings decode to the same state.
    """
    return f"{_USED_PREFIX}{state.ends:012x}.{hashlib.sha256(to_stored(state)).hexdigest()}"


async def _cipher(storage: View) -> AESGCM:
    """Return an AES-GCM cipher with the mount's stored key for encrypting OIDC ``state`` parameters."""
    key = await storage.get(_KEY)
    assert key is not None, "setup has made it"
    return AESGCM(key)


def expired_error() -> InvalidRequest:
    return InvalidRequest("Vault login failed. Expired or missing OAuth state.")
