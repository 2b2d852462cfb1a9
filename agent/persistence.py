"""The persistent cache, which keeps the auto-auth token and leased secrets across agent restarts.

They are stored in one file, encrypted with AES-256-GCM under a key derived from the pod's service account token and a
random salt. Only agents with the same token can read it, so it is rewritten when Kubernetes rotates the token.
"""

import json
import logging
import os
import time
from collections.abc import Iterator, Mapping
from pathlib import Path
from threading import Event
from typing import Any, override

from ..common.host.files import write_private
from ..common.logs.logs import values
from ..server.config import ConfigError
from .config import PersistConfig
from .errors import format_error
from .methods import NoCredentials
from .methods.files import read_credential_file

_log = logging.getLogger("caveau.agent.cache")

_FILE_NAME = "vault-agent-cache.db"  # as in Vault
_FORMAT = b"caveau agent cache 1\n"
_SALT_BYTES, _NONCE_BYTES = 16, 12
_WRITE_INTERVAL_SECONDS = 0.2
_TOKEN_POLL_SECONDS = 30.0
"""How often to check for a new service account token. The old one stays valid for a few more minutes."""


class Persistence:
    """The persistence interface. This base class stores nothing. ``restored`` has the previous run's values by name."""

    def __init__(self) -> None:
        self.restored: dict[str, Any] = {}

    def put(self, name: str, value: Mapping[str, Any]) -> None:
        """Save a value, replacing any with the same name."""

    def remove(self, name: str) -> None:
        """Delete a saved value."""

    def restored_with_prefix(self, prefix: str) -> Iterator[tuple[str, Any]]:
        """Return the restored values whose names start with ``prefix``, each with the rest of its name."""
        return ((name.removeprefix(prefix), value) for name, value in self.restored.items() if name.startswith(prefix))

    def discard_restored(self, prefix: str) -> None:
        """Discard the restored values whose names start with ``prefix``."""
        for name in [key for key in self.restored if key.startswith(prefix)]:
            del self.restored[name]
            self.remove(name)


class FilePersistence(Persistence):
    """A thread-safe cache in an encrypted file, which ``run`` writes.

    Raises ConfigError if the file cannot be written, or if it cannot be restored and ``exit_on_err`` is set.
    """

    def __init__(self, config: PersistConfig) -> None:
        super().__init__()
        self._config = config
        self._path = Path(config.path) / _FILE_NAME
        self._encryption_token = self._read_account_token()
        self._changed, self._stopping = Event(), False
        self._values: dict[str, str] = {}  # as JSON
        if self._restore() and not config.keep_after_import:
            self._path.unlink()
            self._is_writing = False
            return
        self._is_writing = True
        try:
            self._write()
        except OSError as error:
            raise ConfigError(f"persist: {self._path} cannot be written: {error.strerror}") from None

    def _read_account_token(self) -> str:
        """Read the service account token. Raises ConfigError if it is missing or unreadable."""
        file = self._config.service_account_token_file
        try:
            if token := read_credential_file(file):
                return token
        except (OSError, NoCredentials) as error:
            raise ConfigError(f"persist: {error}") from None
        raise ConfigError(f"persist: no service account token found in {file}")

    def _restore(self) -> bool:
        """Read the file. Returns False if it is missing or unusable."""
        from cryptography.exceptions import InvalidTag

        try:
            self._values = json.loads(_decrypt(self._path.read_bytes(), self._encryption_token))
        except FileNotFoundError, NotADirectoryError:
            return False
        except (OSError, ValueError, InvalidTag) as error:
            reason = "it was written with another service account token" if isinstance(error, InvalidTag) else error
            if self._config.exit_on_err:
                raise ConfigError(f"persist: {self._path} cannot be restored: {reason}") from None
            _log.error("the cache cannot be restored", extra=values(path=str(self._path), error=str(reason)))
            return False
        self.restored = {name: json.loads(value) for name, value in self._values.items()}
        _log.info("restored the cache", extra=values(path=str(self._path), entries=len(self.restored)))
        return True

    @override
    def put(self, name: str, value: Mapping[str, Any]) -> None:
        """Store ``value`` under ``name``, and have the background thread save it to the file. Do nothing if writing is
        disabled.
        """
        if self._is_writing:
            self._values[name] = json.dumps(value)
            self._changed.set()

    @override
    def remove(self, name: str) -> None:
        if self._values.pop(name, None) is not None:
            self._changed.set()

    def run(self) -> None:
        """Write changes to the file until ``stop`` is called, so that the next agent in this pod can restore them."""
        while True:
            changed = self._changed.wait(_TOKEN_POLL_SECONDS)
            self._changed.clear()
            stopping = self._stopping
            if self._is_writing:
                try:
                    token = self._read_account_token()
                    if changed or token != self._encryption_token:
                        self._encryption_token = token
                        self._write()
                except (OSError, ConfigError) as error:
                    _log.error("cannot save the cache", extra=values(path=str(self._path), error=format_error(error)))
            if stopping:
                return
            time.sleep(_WRITE_INTERVAL_SECONDS)

    def stop(self) -> None:
        """Make ``run`` save the pending changes and return. This does not wait for it."""
        self._stopping = True
        self._changed.set()

    def _write(self) -> None:
        """Encrypt all values and write them to the cache file, which only its owner can read."""
        text = json.dumps(dict(self._values))  # a copy, because other threads may change it
        write_private(self._path, _encrypt(text.encode(), self._encryption_token))


def _encrypt(text: bytes, account_token: str) -> bytes:
    """Encrypt ``text`` with AES-GCM, using a key derived from the service account token. Return the format marker,
    salt, nonce and ciphertext, concatenated.
    """
    from cryptography.hazmat.primitives.ciphers.aead import AESGCM  # slow to import

    salt, nonce = os.urandom(_SALT_BYTES), os.urandom(_NONCE_BYTES)
    return _FORMAT + salt + nonce + AESGCM(_derive_key(account_token, salt)).encrypt(nonce, text, _FORMAT)


def _decrypt(blob: bytes, account_token: str) -> bytes:
    """Decrypt a cache file. Raises ValueError if the format is unknown, and InvalidTag if authentication fails."""
    from cryptography.hazmat.primitives.ciphers.aead import AESGCM

    if not blob.startswith(_FORMAT):
        raise ValueError("unknown file format")
    sealed = blob.removeprefix(_FORMAT)
    salt, nonce, text = (
        sealed[:_SALT_BYTES],
        sealed[_SALT_BYTES : _SALT_BYTES + _NONCE_BYTES],
        sealed[_SALT_BYTES + _NONCE_BYTES :],
    )
    return AESGCM(_derive_key(account_token, salt)).decrypt(nonce, text, _FORMAT)


def _derive_key(account_token: str, salt: bytes) -> bytes:
    """Derive the cache's 256-bit encryption key from the service account token with HKDF-SHA256."""
    from cryptography.hazmat.primitives.hashes import SHA256
    from cryptography.hazmat.primitives.kdf.hkdf import HKDF

    return HKDF(SHA256(), 32, salt=salt, info=_FORMAT).derive(account_token.encode())
