"""Builds a small store of a migration source: encrypted entries, and the unseal keys that decrypt them."""

import hashlib
import io
import json
import os
import tarfile
from base64 import b64encode
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from caveau.server.offline.adoption.old_server import OldServer
from caveau.storage.encryption import shamir
from caveau.storage.vault_data import OldBarrier
from caveau.tests.support.adopting import InMemoryCopy, protobuf, varint
from cryptography.hazmat.primitives.ciphers.aead import AESGCM

Value = bytes | Mapping[str, Any] | list[Any]
"""Mappings and lists are stored as JSON."""


class OldData:
    """The store of a source server with a Shamir seal.

    ``entries`` are plaintext, and the seal's own entries are added. With a ``prefix``, this is the data of a namespace
    that has its own seal.
    """

    def __init__(self, entries: Mapping[str, Value], shares: int = 3, threshold: int = 2, prefix: str = "") -> None:
        self.root, key, self._term_key = (os.urandom(32) for _ in range(3))
        self.shares = shamir.split(key, shares, threshold) if shares > 1 else [key]
        nonce = os.urandom(12)
        wrapped = nonce + AESGCM(key).encrypt(nonce, json.dumps([b64encode(self.root).decode()]).encode(), None)
        keyring = {
            "Keys": [{"Term": 1, "Version": 1, "Value": b64encode(self._term_key).decode()}],
            "RotationConfig": {"Disabled": False, "MaxOperations": 3_000_000_000, "Interval": 0},
        }
        keyring_path = f"{prefix}core/keyring"
        self.seal_config = {"type": "shamir", "secret_shares": shares, "secret_threshold": threshold}
        self.stored = {
            "core/seal-config": json.dumps(self.seal_config).encode(),
            f"{prefix}core/hsm/barrier-unseal-keys": protobuf({1: wrapped}),
            keyring_path: _encrypt(self.root, keyring_path, json.dumps(keyring).encode()),
        }
        for path, value in ({"core/versions/2.7.2": {}} | dict(entries)).items():
            self.put(path, value)

    def put(self, path: str, value: Value) -> None:
        raw = value if isinstance(value, bytes) else json.dumps(value).encode()
        self.stored[path] = _encrypt(self._term_key, path, raw)

    @property
    def keys(self) -> str:
        """The unseal keys, one per line."""
        return "\n".join(b64encode(share).decode() for share in self.shares)

    def snapshot(self, path: Path) -> Path:
        """Write the data to ``path`` in the format of ``operator raft snapshot save``."""
        state = bytearray()  # With bytes, every append would copy the whole buffer.
        for key in sorted(self.stored):
            entry = protobuf({1: key, 2: self.stored[key]})
            state += varint(len(entry)) + entry
        sums = f"{hashlib.sha256(state).hexdigest()}  state.bin\n".encode()
        with tarfile.open(path, "w:gz") as archive:
            for name, content in {"meta.json": b"{}", "state.bin": state, "SHA256SUMS": sums}.items():
                member = tarfile.TarInfo(name)
                member.size, member.mtime = len(content), 1_750_000_000
                archive.addfile(member, io.BytesIO(content))
        return path

    def server(self) -> OldServer:
        """Return a view of the data that decrypts its entries."""
        copy = InMemoryCopy(self.stored)
        return OldServer(copy, OldBarrier(copy, self.root))


def mount(path: str, type_: str, uuid: str, *, table: str = "mounts", **rest: Any) -> dict[str, Any]:
    """Build an OpenBao mount table entry, which is stored at ``core/<table>/<uuid>``."""
    return {"table": table, "path": path, "type": type_, "uuid": uuid, "accessor": f"{type_}_{uuid}", **rest}


def _encrypt(key: bytes, path: str, value: bytes) -> bytes:
    nonce = os.urandom(12)
    return b"\0\0\0\1\2" + nonce + AESGCM(key).encrypt(nonce, value, path.encode())
