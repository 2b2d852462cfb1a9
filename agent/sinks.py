"""File sinks, which receive every new token, optionally response-wrapped or encrypted for one reader."""

import json
import logging
import os
from base64 import b64decode, b64encode
from pathlib import Path

from ..cli.http.client import Client
from ..common import durations
from ..common.host.files import write_private
from ..common.logs.logs import values
from ..server.config import ConfigError
from .config import SinkConfig

_log = logging.getLogger("caveau.agent.sink")
_KEY_BYTES = 32


class SinkError(Exception):
    """The token cannot be written yet. The message gives the reason."""


def with_wrap_ttl(client: Client, seconds: float) -> Client:
    """Return a client that requests response wrapping with a TTL of ``seconds``."""
    ttl = durations.format_go(round(seconds * durations.SECOND))
    return client.with_settings(headers={**client.settings.headers, "X-Vault-Wrap-TTL": ttl})


class Sink:
    def __init__(self, config: SinkConfig) -> None:
        self.config = config
        self.path = Path(config.path)
        self._keys: tuple[bytes, bytes] | None = None  # the shared key and our public key
        if not os.access(self.path.parent, os.W_OK | os.X_OK):
            raise ConfigError(f'sink "file": files cannot be created in {self.path.parent.absolute()}')

    def write(self, client: Client, token: str) -> None:
        """Write the token to the file, wrapped and encrypted as configured. Raises SinkError, OSError or
        ClientError.
        """
        if self.config.wrap_ttl:
            wrapping_client = with_wrap_ttl(client.with_settings(token=token), self.config.wrap_ttl)
            wrapped = (wrapping_client.write("sys/wrapping/wrap", {"token": token}) or {}).get("wrap_info")
            if not wrapped:
                raise SinkError("the server did not wrap the token")
            token = json.dumps(wrapped, separators=(",", ":")) + "\n"  # scripts search for "token":"
        if self.config.dh_type:
            token = self._encrypt(token)
        config = self.config
        required = config.owner, config.group
        wanted = (config.uid if config.owner < 0 else config.owner, config.gid if config.group < 0 else config.group)
        try:
            write_private(self.path, token.encode(), config.mode, *wanted)
        except OSError as error:
            if wanted == required:
                raise
            # An agent that may not change a file's owner must still deliver its token.
            write_private(self.path, token.encode(), config.mode, *required)
            _log.warning("cannot apply uid and gid to a sink", extra=values(path=str(self.path), error=error.strerror))

    def _encrypt(self, token: str) -> str:
        """Encrypt the token with AES-256-GCM for the owner of the key in ``dh_path``, and return the JSON envelope."""
        from cryptography.hazmat.primitives.ciphers.aead import AESGCM  # slow to import

        if self._keys is None:
            self._keys = self._exchange_keys()
        key, public = self._keys
        variable = self.config.aad_env_var
        aad = os.environ.get(variable, "") if variable else self.config.aad
        nonce = os.urandom(12)
        sealed = AESGCM(key).encrypt(nonce, token.encode(), aad.encode())
        parts = {"curve25519_public_key": public, "nonce": nonce, "encrypted_payload": sealed}
        encoded = {name: b64encode(part).decode() for name, part in parts.items()}
        return json.dumps(encoded, separators=(",", ":")) + "\n"

    def _exchange_keys(self) -> tuple[bytes, bytes]:
        """Perform the X25519 key exchange (RFC 7748), and return the shared key and our public key.

        The reader's key is read only once, so that it cannot be replaced later.
        """
        from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PrivateKey, X25519PublicKey
        from cryptography.hazmat.primitives.hashes import SHA256
        from cryptography.hazmat.primitives.kdf.hkdf import HKDF

        try:
            key_file = json.loads(Path(self.config.dh_path).read_bytes())
            peer_public = b64decode(key_file["curve25519_public_key"], validate=True)
            private_key = X25519PrivateKey.generate()
            local_public = private_key.public_key().public_bytes_raw()
            shared = private_key.exchange(X25519PublicKey.from_public_bytes(peer_public))
        except ValueError, KeyError, TypeError:
            raise SinkError(f"{self.config.dh_path} does not contain a Curve25519 public key") from None
        if self.config.derive_key:
            first, second = sorted((local_public, peer_public))
            shared = HKDF(SHA256(), _KEY_BYTES, salt=first, info=second).derive(shared)
        return shared, local_public
