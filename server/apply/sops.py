"""Encrypts and decrypts files with the ``sops`` binary, which finds its keys in the environment."""

import subprocess
from collections.abc import Iterable, Iterator
from pathlib import Path

from .documents import DocumentItem, parse
from .entry import ConfigFilesError
from .references import literal

_TIMEOUT_SECONDS = 60
_FORMATS = {".json": "json", ".yaml": "yaml", ".yml": "yaml"}


def is_encrypted(parts: Iterable[DocumentItem]) -> bool:
    """Return whether a document's top-level items contain SOPS metadata."""
    return any(part.key == "sops" and isinstance(part.value, dict) and "mac" in part.value for part in parts)


def decrypt_file(name: str, text: str) -> Iterator[DocumentItem]:
    """Decrypt a file's ``text`` and yield its top-level items. Raises ConfigFilesError if decryption fails.

    References in the values are not expanded, because a secret may contain any text.
    """
    format_ = _FORMATS.get(Path(name).suffix.lower(), "binary")
    plain = _run_sops(name, "decrypt", "--input-type", format_, "--output-type", "json", "/dev/stdin", content=text)
    for part in parse(f"{name}.json", plain):
        yield part._replace(value=literal(part.value))


def encrypt_file(path: Path, text: str) -> str:
    """Encrypt ``text`` for the recipients in ``.sops.yaml`` or the environment. Raises ConfigFilesError on failure."""
    return _run_sops(path.name, "encrypt", "--filename-override", str(path), content=text)


def _run_sops(name: str, *args: str, content: str = "") -> str:
    """Run ``sops`` with ``content`` as its input, and return its output. ``name`` is the file name for errors."""
    try:
        result = subprocess.run(  # noqa: S603
            ["sops", *args],  # noqa: S607
            input=content.encode(), capture_output=True, timeout=_TIMEOUT_SECONDS, check=False,
        )  # fmt: skip
    except FileNotFoundError:
        raise ConfigFilesError(f"{name} requires the sops binary, which is not installed") from None
    except subprocess.TimeoutExpired:
        raise ConfigFilesError(f"{name}: sops timed out after {_TIMEOUT_SECONDS} seconds") from None
    if result.returncode:
        reason = result.stderr.decode(errors="replace").strip()
        raise ConfigFilesError(f"{name}: sops failed to {args[0]} the file:\n{reason}")
    return result.stdout.decode()
