"""The last values of a machine's KV secrets, with which a service starts while the server is unavailable.

Each secret has a file: a check value, a nonce, and the fields as JSON, encrypted with AES-256-GCM. The check value is
an HMAC of the ciphertext and the fields. It shows that the file is up to date without ``cryptography``, which takes
longer to import than the rest of the command. The file's time is when the server last confirmed the values. A second
file has their KV version, so that a server which has been restored from a backup does not replace newer values.

The copy of a path with a query, such as ``?version=1``, also has an empty file whose name joins that of the secret's
own copy with its own, so that it is deleted with the secret.

A server that denies a secret, or does not know it, may have been restored from a backup that lacks the secret, the
grant or the machine. The copy is then set aside: no program starts from it, but its owner can still print it.
"""

from __future__ import annotations

import hashlib
import hmac
import json
import os
import re
import time
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING, Any

from ..agent.kv_versions import Version, surplus_copies
from ..cli import values
from ..cli.machines.credentials import OFFLINE_DIRECTORY, SET_ASIDE_DIRECTORY, MachineCredential, former_credentials
from ..common.host.files import sync_path, write_private

if TYPE_CHECKING:
    from cryptography.hazmat.primitives.ciphers.aead import AESGCM

_CHECK_BYTES, _NONCE_BYTES = 32, 12
_LINK = ".includes."
_COPY_NAME = re.compile("[0-9a-f]{64}")


class OfflineCopies:
    """The methods raise OSError."""

    def __init__(self, credential: MachineCredential) -> None:
        self._credential = credential
        self._directory = Path(credential.directory, OFFLINE_DIRECTORY)
        self._aside = Path(credential.directory, SET_ASIDE_DIRECTORY)

    def version(self, path: str) -> Version:
        """Return the version of a copy, which is 0 if it is unknown. This raises no error."""
        with suppress(OSError, ValueError, TypeError):
            return Version(*json.loads(self._version_file(path).read_bytes()))
        return Version()

    def save(self, path: str, fields: dict[str, Any], version: Version, *, is_seen: bool = False) -> None:
        """Replace a copy. The old one is set aside, unless its version ``is_seen`` in the server's history."""
        file, plaintext = self._file(path), values.to_compact_json(fields).encode(errors="surrogatepass")
        self._directory.mkdir(mode=0o700, exist_ok=True)
        self._aside.mkdir(mode=0o700, exist_ok=True)  # A denial must also take effect on a full disk.
        if "?" in path:
            (self._directory / f"{self._file(path.partition('?')[0]).name}{_LINK}{file.name}").touch(0o600)
        if self._has_content(file, path, plaintext):
            os.utime(file)
        else:
            if not is_seen:
                self._move_aside(file)
            self._write(file, path, plaintext)
            for surplus in surplus_copies(self.set_aside_files(path), lambda copy: self._fields_to_keep(copy, path)):
                surplus.unlink(missing_ok=True)
        if version != self.version(path):
            write_private(self._version_file(path), json.dumps(version).encode())
        for copy in self.set_aside_files(path):  # These values are on the server again.
            if any(reader._has_content(copy, path, plaintext) for reader in self._readers()):
                copy.unlink(missing_ok=True)

    def _fields_to_keep(self, copy: Path, path: str) -> dict[str, Any]:
        try:
            return self.load_set_aside(copy, path)
        except OSError:  # Its credential may still turn up in a backup of this host.
            return {"": copy.name}

    def _has_content(self, file: Path, path: str, plaintext: bytes) -> bool:
        with suppress(OSError):
            stored = file.read_bytes()
            return hmac.compare_digest(stored[:_CHECK_BYTES], self._check_value(path, stored[_CHECK_BYTES:], plaintext))
        return False

    def _write(self, file: Path, path: str, plaintext: bytes) -> None:
        nonce = os.urandom(_NONCE_BYTES)
        sealed = nonce + self._cipher(path).encrypt(nonce, plaintext, None)
        write_private(file, self._check_value(path, sealed, plaintext) + sealed)
        sync_path(self._directory.parent)

    def load(self, path: str) -> tuple[dict[str, Any], float]:
        """Return the fields of a secret, and their age in seconds."""
        file = self._file(path)
        if not file.exists():
            raise OSError(f"there is no offline copy of {path}")
        return self._decrypt(file, path), time.time() - file.stat().st_mtime

    def load_set_aside(self, file: Path, path: str) -> dict[str, Any]:
        """Return the fields in one of the `set_aside_files`."""
        for reader in self._readers()[1:]:
            with suppress(OSError):
                return reader._decrypt(file, path)
        return self._decrypt(file, path)

    def _readers(self) -> list[OfflineCopies]:
        return [self, *map(OfflineCopies, former_credentials(self._credential))]

    def _decrypt(self, file: Path, path: str) -> dict[str, Any]:
        sealed, cipher = file.read_bytes()[_CHECK_BYTES:], self._cipher(path)
        from cryptography.exceptions import InvalidTag

        try:
            plaintext = cipher.decrypt(sealed[:_NONCE_BYTES], sealed[_NONCE_BYTES:], None)
        except (InvalidTag, ValueError):
            raise OSError(f"the offline copy of {path} is damaged, or belongs to an earlier credential") from None
        fields: dict[str, Any] = values.loads(plaintext)
        return fields

    def delete(self, path: str) -> None:
        """Delete the copies of a secret, with any temporary file that a crash has left. Those set aside stay."""
        for file in self._files_of(path):
            file.unlink(missing_ok=True)
            sync_path(self._directory)

    def set_aside(self, path: str = "") -> None:
        """Stop using the copies of one secret, or by default of all. Their versions stay, to recognize a restore."""
        for file in self._files_of(path):
            if _COPY_NAME.fullmatch(file.name):
                self._move_aside(file)
            elif file.suffix != ".version":
                file.unlink(missing_ok=True)

    def set_aside_files(self, path: str) -> list[Path]:
        """Return the copies of a secret that have been set aside, the oldest first."""
        return self._series(self._file(path))

    def _series(self, file: Path) -> list[Path]:
        return sorted(self._aside.glob(f"{file.name}.{'[0-9]' * 9}"))

    def _move_aside(self, file: Path) -> None:
        if not file.exists():
            return
        self._aside.mkdir(mode=0o700, exist_ok=True)
        series = self._series(file)
        number = int(series[-1].suffix[1:]) + 1 if series else 1  # The clock may be wrong during a boot.
        with suppress(FileNotFoundError):  # Another job has just moved it.
            file.replace(self._aside / f"{file.name}.{number:09}")
        for directory in (self._aside, self._aside.parent, self._directory):
            sync_path(directory)

    def _files_of(self, path: str) -> list[Path]:
        """Return the files of a secret and of its single versions, which come first, so that a crash loses no link."""
        own = list(self._directory.glob(f"{self._file(path).name if path else ''}*"))
        linked = [name for file in own if (name := file.name.partition(_LINK)[2])]
        return [*(file for name in linked for file in self._directory.glob(f"{name}*")), *own]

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
