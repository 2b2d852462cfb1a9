"""Helpers for the commands that handle key shares: reading PGP keys and prompting for shares."""

from __future__ import annotations

import base64

from ...common.text import NOT_TEXT_MESSAGE, decode_file_text, unix_newlines
from .. import files
from ..errors import CommandError
from ..invocation import Invocation


def read_pgp_keys(run: Invocation, flag: str) -> list[str]:
    """Read the PGP public keys from the comma-separated files in ``flag``, and return them in base64.

    Returns an empty list if the flag is not set. An empty value raises CommandError, because the user would otherwise
    receive the key shares in plaintext.
    """
    if not run.flags.is_set(flag):
        return []
    paths = [path.strip() for path in run.flags.get_string(flag).split(",")]
    if not all(paths):
        raise CommandError(f'invalid value "{run.flags.get_string(flag)}" for flag -{flag}: empty path', 1)
    return [_read_pgp_key(path) for path in paths]


def _read_pgp_key(path: str) -> str:
    """Read a binary, base64 or ASCII-armored PGP public key file, and return the key in base64."""
    if path.startswith("keybase:"):
        raise CommandError(f"{path}: Keybase is not supported; save the public key to a file, and use its name", 1)
    path = path.removeprefix("@")
    try:
        raw = files.read_bytes(path)
    except files.Unreadable as e:
        raise CommandError(f"error reading PGP key: {e}", 1) from e
    if not raw.strip():
        raise CommandError(f"error reading PGP key: {path} is empty", 1)
    try:
        text = unix_newlines(decode_file_text(raw))
    except UnicodeDecodeError:
        if _ARMOR_HEADER.encode() in raw:
            raise CommandError(f"error reading PGP key: {path} {NOT_TEXT_MESSAGE}", 1) from None
        return base64.b64encode(raw).decode("ascii")  # a binary key
    if _ARMOR_HEADER in text:
        return _strip_armor(text[text.index(_ARMOR_HEADER) :], path)
    try:
        base64.b64decode(joined := "".join(text.split()), validate=True)
    except ValueError:
        return base64.b64encode(raw).decode("ascii")
    return joined


_ARMOR_HEADER = "-----BEGIN PGP PUBLIC KEY BLOCK-----"


def _strip_armor(armored: str, path: str) -> str:
    """Return the base64 body of ASCII armor (RFC 9580 section 6.2), without its headers and checksum."""
    lines = [line.strip() for line in armored.strip().splitlines()]
    body = lines[lines.index("") + 1 :] if "" in lines else lines[1:]
    joined = "".join(line for line in body if line and not line.startswith(("-----", "=")))
    try:
        base64.b64decode(joined, validate=True)
    except ValueError as e:
        raise CommandError(f"error reading PGP key: {path} is damaged: {e}", 1) from e
    return joined


def share_argument(run: Invocation, nonce_line: str, nonce: str, label: str = "Unseal Key") -> tuple[str, str]:
    """Read a key share from the argument or a prompt, and return it with the nonce of the operation.

    A share from the command line or standard input requires ``-nonce``, so that it cannot count towards an operation
    that someone else started. On a terminal, ``nonce_line`` is printed before the prompt.
    """
    flag_nonce = run.flags.get_string("nonce").strip()
    if run.args:
        if not flag_nonce:
            raise CommandError("Missing nonce value: specify it via the -nonce flag", 1)
        share = files.read_argument(run.args[0])
        return share, flag_nonce
    print(nonce_line, flush=True)
    share = run.prompt(
        f"{label} (will be hidden): ",
        lambda reason: (
            "An error occurred attempting to ask for the unseal key. Run the command from a terminal, or "
            f'pass "-" as the argument to read the key from standard input. The raw error was: {reason}'
        ),
    ).strip()
    return share, flag_nonce or nonce
