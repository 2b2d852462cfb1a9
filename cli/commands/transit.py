"""``transit``: import keys that were created elsewhere. They are wrapped before they are sent."""

from __future__ import annotations

import base64
import re
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from .. import files, pairs
from ..command import Command, Group
from ..errors import CommandError
from ..http.client import ClientError
from ..invocation import Invocation

_KEY_PATH = re.compile(r"(?P<mount>.+)/keys/(?P<name>[^/]+)")
_EXIT_REQUEST_FAILED = 3


def import_key(run: Invocation) -> int:
    return _wrap_and_import(run, "import")


def import_version(run: Invocation) -> int:
    return _wrap_and_import(run, "import_version")


def _wrap_and_import(run: Invocation, operation: str) -> int:
    """Wrap the key in the second argument with the mount's wrapping key, and send it to the endpoint ``operation``."""
    if len(run.args) < 2:
        expectation = f"(expected 2+, got {len(run.args)}). Wanted PATH to import into and KEY material."
        raise CommandError(f"Incorrect argument count {expectation}", 1)
    path, material, *rest = run.args
    match = _KEY_PATH.fullmatch(path.lstrip("/"))
    if match is None:
        raise CommandError("expected transit path and key name in the form :path:/keys/:name:", 1)
    key = _decode_key(material)
    run.echo("Retrieving wrapping key.")
    wrapping_key_pem = _fetch_wrapping_key(run, match["mount"])
    run.echo("Wrapping source key with ephemeral key.\nEncrypting ephemeral key with wrapping key.")
    try:
        options = pairs.parse(rest)
    except pairs.PairError as e:
        raise CommandError(f"Failed to parse extra K=V data: {e}", 1) from e
    options["ciphertext"] = _wrap_key(key, wrapping_key_pem, options.setdefault("hash_function", "SHA256"))
    run.echo("Submitting wrapped key.")
    with _handle_errors("failed to call import"):
        run.print_warnings(run.client.write(f"{match['mount']}/keys/{match['name']}/{operation}", options))
    return run.echo("Success!")


def _decode_key(material: str) -> bytes:
    """Decode the key in an argument: base64, or ``@`` and a file with base64."""
    if material.startswith("@"):
        try:
            material = files.read_text(material[1:])
        except files.Unreadable as e:
            raise CommandError(f"error reading key material file: {e}", 1) from e
    try:
        key = base64.b64decode("".join(material.split()), validate=True)
    except ValueError as e:
        raise CommandError("error base64 decoding source key material", 1) from e
    if not key:
        raise CommandError("the source key material is empty", 1)
    return key


def _fetch_wrapping_key(run: Invocation, mount: str) -> str:
    """Fetch the public wrapping key of a transit mount, as PEM."""
    with _handle_errors("failed to fetch wrapping key"):
        secret = run.client.read_strict(f"{mount}/wrapping_key")
    public = ((secret or {}).get("data") or {}).get("public_key")
    if not isinstance(public, str):
        raise CommandError(f"failed to fetch wrapping key: no mount found at {mount}", _EXIT_REQUEST_FAILED)
    return public


def _wrap_key(key: bytes, wrapping_key_pem: str, hash_function: Any) -> str:
    """Wrap ``key`` for import with the RSA wrapping key (AES key wrap and RSA-OAEP), and return it in base64."""
    from cryptography.hazmat.primitives.asymmetric.rsa import RSAPublicKey
    from cryptography.hazmat.primitives.serialization import load_pem_public_key

    from ...common.errors import InvalidRequest
    from ...engines.transit import key_wrapping

    try:
        recipient = load_pem_public_key(wrapping_key_pem.encode())
        padding = key_wrapping.oaep(str(hash_function))
    except (ValueError, InvalidRequest) as e:
        raise CommandError(f"failed to wrap the key: {e}", 1) from e
    if not isinstance(recipient, RSAPublicKey):
        raise CommandError("failed to wrap the key: the wrapping key is not an RSA key", 1)
    return base64.b64encode(key_wrapping.wrap(key, recipient, padding)).decode()


@contextmanager
def _handle_errors(prefix: str) -> Iterator[None]:
    """Convert a ClientError raised in the block to a CommandError with exit code 3, as the transit commands use."""
    try:
        yield
    except ClientError as e:
        raise CommandError(f"{prefix}: {e}", _EXIT_REQUEST_FAILED) from e


_KEY_HELP = (
    "KEY is a base64-encoded symmetric key, or a base64-encoded PKCS #8 DER private key.\n"
    "To keep the key out of the process list, use @FILE to read the key from a file.\n"
    "If your HSM can wrap keys (CKM_RSA_AES_KEY_WRAP in PKCS #11), wrap the key in the HSM\n"
    "instead of using this command."
)

TRANSIT = Group(
    "transit",
    "Imports externally generated keys into the transit secrets engine.",
    (
        Command(
            "import", import_key,
            "Imports a key into a transit secrets engine. The key is encrypted with the engine's "
            "wrapping key before it is\n"
            "sent. The arguments after KEY are settings of the new transit key.\n\n"
            "    $ caveau transit import transit/keys/orders @key.b64 type=rsa-2048\n\n"
            f"{_KEY_HELP}",
            summary="Import an external key as a new transit key", usage="PATH KEY [options...]", arity=None,
        ),
        Command(
            "import-version", import_version,
            "Imports a new version of a previously imported transit key.\n\n"
            "    $ caveau transit import-version transit/keys/orders @newer.b64\n\n"
            f"{_KEY_HELP}",
            summary="Import a new version of a transit key", usage="PATH KEY [...]", arity=None,
        ),
    ),
)  # fmt: skip
