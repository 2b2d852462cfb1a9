"""The last values of a machine's KV secrets, with which a service starts while the server is unavailable.

Each secret has a file: a check value, a nonce, and the fields as JSON, encrypted with AES-256-GCM. The check value is
an HMAC of the ciphertext and the fields. It shows that the file is up to date without ``cryptography``, which takes
longer to import than the rest of the command. The file's time is when the server last confirmed the values. A second
file has their KV version, so that a server which has been restored from a backup does not replace newer values.

The copy of a path with a query, such as ``?version=1``, also has an empty file whose name joins that of the secret's
own copy with its own, so that it is deleted with the secret.
"""

from __future__ import annotations

import hashlib
import hmac
import json
import os
import time
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING, Any

from ..cli import values
from ..cli.machines.credentials import MachineCredential
from ..common.host.files import sync_path, write_private
from .versions import Version

if TYPE_CHECKING:
    from cryptography.hazmat.primitives.ciphers.aead import AESGCM

_CHECK_BYTES, _NONCE_BYTES = 32, 12
_LINK = ".includes."


class OfflineCopies:
    """The methods raise OSError."""

    def __init__(self, credential: MachineCredential) -> None:
        self._credential = credential
        self._directory = Path(credential.directory, "offline")

    def version(self, path: str) -> Version:
        """Return the version of a copy, which is 0 if it is unknown. This raises no error."""
        with suppress(OSError, ValueError, TypeError):
            return Version(*json.loads(self._version_file(path).read_bytes()))
        return Version()

    def save(self, path: str, fields: dict[str, Any], version: Version) -> None:
        self._save_fields(path, fields)
        if version != self.version(path):
            write_private(self._version_file(path), json.dumps(version).encode())

    def _save_fields(self, path: str, fields: dict[str, Any]) -> None:
        file, plaintext = self._file(path), values.to_compact_json(fields).encode(errors="surrogatepass")
        self._directory.mkdir(mode=0o700, exist_ok=True)
        if "?" in path:
            (self._directory / f"{self._file(path.partition('?')[0]).name}{_LINK}{file.name}").touch(0o600)
        with suppress(OSError):
            stored = file.read_bytes()
            if hmac.compare_digest(stored[:_CHECK_BYTES], self._check_value(path, stored[_CHECK_BYTES:], plaintext)):
                os.utime(file)
                return
        nonce = os.urandom(_NONCE_BYTES)
        sealed = nonce + self._cipher(path).encrypt(nonce, plaintext, None)
        write_private(file, self._check_value(path, sealed, plaintext) + sealed)
        sync_path(self._directory.parent)

    def load(self, path: str) -> tuple[dict[str, Any], float]:
        """Return the fields of a secret, and their age in seconds."""
        file = self._file(path)
        if not file.exists():
            raise OSError(f"there is no offline copy of {path}")
        sealed, cipher = file.read_bytes()[_CHECK_BYTES:], self._cipher(path)
        from cryptography.exceptions import InvalidTag

        try:
            plaintext = cipher.decrypt(sealed[:_NONCE_BYTES], sealed[_NONCE_BYTES:], None)
        except (InvalidTag, ValueError):
            raise OSError(f"the offline copy of {path} is damaged, or belongs to an earlier credential") from None
        return values.loads(plaintext), time.time() - file.stat().st_mtime

    def delete(self, path: str = "") -> None:
        """Delete the copies of one secret, or by default of all, with any temporary file that a crash has left."""
        for file in list(self._directory.glob(f"{self._file(path).name if path else ''}*")):
            if version := file.name.partition(_LINK)[2]:
                for copy in list(self._directory.glob(f"{version}*")):
                    copy.unlink(missing_ok=True)
            file.unlink(missing_ok=True)
            sync_path(self._directory)

    def _file(self, path: str) -> Path:
        """The name does not depend on the credential, so a copy replaces one from before the host joined again."""
        return self._directory / hashlib.sha256(os.fsencode(path)).hexdigest()

    def _version_file(self, path: str) -> Path:
        return self._file(path).with_suffix(".version")

    def _key(self, purpose: str, path: str) -> bytes:
        """A secret ID is random, so it needs no stretching."""
        context = json.dumps(["caveau offline copy 1", purpose, self._credential.role_id, path])
        return hmac.digest(self._credential.secret_id.encode(), context.encode(), "sha256")

    def _check_value(self, path: str, sealed: bytes, plaintext: bytes) -> bytes:
        return hmac.digest(self._key("check", path), sealed + plaintext, "sha256")

    def _cipher(self, path: str) -> AESGCM:
        try:
            from cryptography.hazmat.primitives.ciphers.aead import AESGCM
        except ImportError:
            raise OSError("install python3-cryptography, or pass -no-offline-copy") from None
        return AESGCM(self._key("encryption", path))
