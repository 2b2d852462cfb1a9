"""Encrypts key shares and root tokens with operators' OpenPGP keys (RFC 9580).

This uses pysequoia from the ``pgp`` extra, which is imported when the first key is used.
"""

import asyncio
import json
import os
import signal
import subprocess
import sys
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING

from ...common.errors import InvalidRequest
from ...framework.formats.base64text import decode_input

if TYPE_CHECKING:
    from pysequoia import Cert

_MAX_KEY_BYTES = 1 << 20
_TRIAL_CPU_SECONDS, _TRIAL_CPU_SECONDS_PER_KEY = 0.3, 0.01  # an ordinary key takes a few milliseconds
_TRIALS = ThreadPoolExecutor(1, "pgp")  # one process at a time, however many requests arrive


class PgpKey:
    """A public key for encryption. ``fingerprint`` is the primary key's fingerprint, in lowercase hex."""

    def __init__(self, text: str) -> None:
        """Parse a key that is base64-encoded, as in Vault's API, or ASCII-armored.

        Raises InvalidRequest if it is not an OpenPGP key, or if it cannot encrypt because it is expired, revoked or
        only for signing. Accepting such a key could make a share unreadable.
        """
        if text.startswith("keybase:"):
            raise InvalidRequest(
                "keybase: names must be resolved by the client; send the PGP key itself, base64-encoded or "
                "ASCII-armored"
            )
        from pysequoia import Cert

        raw = _decode(text)
        try:
            self._cert: Cert = Cert.from_bytes(raw)
        except Exception as error:  # pysequoia has no specific exception type
            raise InvalidRequest(f"error parsing given PGP key: {_reason(error)}") from None
        if self._cert.is_revoked:
            raise InvalidRequest("error setting up encryption for PGP message: the key is revoked")
        self.fingerprint: str = self._cert.fingerprint.lower()
        self.encrypt(b"")

    def encrypt(self, plaintext: bytes) -> bytes:
        """Encrypt ``plaintext`` to this key, and return the binary OpenPGP message."""
        import pysequoia

        try:
            message: bytes = pysequoia.encrypt(plaintext, recipients=[self._cert], armor=False)
        except Exception as error:
            raise InvalidRequest(f"error setting up encryption for PGP message: {_reason(error)}") from None
        return message


async def check_cost(texts: Sequence[str]) -> None:
    """Raise InvalidRequest if the keys take too long to use. Call this before parsing keys from a request.

    A caller needs no token to send a key with thousands of user IDs or signatures, which would block the event loop for
    minutes. The cost depends on the algorithms as well as the size, so a separate process tries the keys first.
    """
    keys = []
    with suppress(InvalidRequest):  # PgpKey reports this, before the later keys are parsed
        for text in filter(None, texts):
            keys.append(_decode(text).hex())  # noqa: PERF401
    if keys:
        # If RUST_BACKTRACE is set, the library spends most of its time on a backtrace for each bad packet.
        os.environ.setdefault("RUST_LIB_BACKTRACE", "0")
        await asyncio.get_running_loop().run_in_executor(_TRIALS, _run_trial, keys)


def _run_trial(keys: list[str]) -> None:
    seconds = _TRIAL_CPU_SECONDS + _TRIAL_CPU_SECONDS_PER_KEY * min(len(keys), 255)
    status = subprocess.run(  # noqa: S603
        [sys.executable, "-P", str(Path(__file__).with_name("pgp_trial.py")), str(seconds)],
        input=json.dumps(keys).encode(),
        capture_output=True,
        check=False,
    ).returncode
    if status == -signal.SIGPROF:
        raise InvalidRequest(
            "error parsing given PGP key: it takes too long to process; export it with "
            "gpg --export-options export-minimal"
        )
    if status:
        raise InvalidRequest(f"error parsing given PGP key: the parser exited with status {status}")


def _decode(text: str) -> bytes:
    if len(text) > _MAX_KEY_BYTES:
        raise InvalidRequest("error parsing given PGP key: larger than 1 MiB")
    return text.encode() if "-----BEGIN PGP" in text else decode_input(text, "error decoding given PGP key")


def _reason(error: Exception) -> str:
    """Return the first line of a pysequoia error. The rest is a Rust backtrace."""
    return (str(error).splitlines() or [type(error).__name__])[0]


def parse_keys(texts: Sequence[str]) -> list[PgpKey]:
    return [PgpKey(text) for text in texts]
