"""Decrypts the data of an old server with its unseal key shares or its auto-unseal seal."""

import asyncio
import json
import re
from base64 import b64decode
from collections.abc import Callable, Mapping, Sequence
from typing import Any

from ....common.errors import InvalidRequest
from ....common.records import record_class
from ....storage.vault_data import (
    EntryCopy,
    OldBarrier,
    OpensOldData,
    WrongKeys,
    combine_unseal_key,
    decrypt_with_seals,
    unwrap_root_key,
)
from ...seal.init import ExistingKey
from ...seal.shares import ShareConfig, decode_share

ShareProvider = Callable[[str, ShareConfig, str], Sequence[bytes]]
"""Returns the key shares for a namespace, given its path (empty for the root), its share configuration, and the error
that the previous shares caused (empty on the first call). An empty result means that no shares, or no other shares, are
available.
"""

_SHAMIR_SEAL_TYPES = ("", "shamir")
_SHARE_LIST_FIELDS = ("unseal_keys_b64", "keys_base64", "unseal_keys_hex", "keys", "key_shares")
_SHARE_LINE = re.compile(r"(?:(?:unseal )?key(?: share)? \d+: *)?([\w+/=-]+)", re.IGNORECASE | re.ASCII)


@record_class(frozen=True, slots=True)
class DecryptedServer:
    """The old server's decrypted barrier, and the key that operators hold shares of (None if there are no shares)."""

    barrier: OldBarrier
    existing: ExistingKey | None
    shares_label: str = "unseal keys"  # the old server's name for the shares


def open_server(copy: EntryCopy, get_shares: ShareProvider, seals: Sequence[OpensOldData] = ()) -> DecryptedServer:
    """Decrypt the data of an old server, with unseal key shares or, if it used auto-unseal, with ``seals``.

    Raises WrongKeys if the keys are missing or wrong, and StoreError if the data cannot be read.
    """
    config = json.loads(copy.get("core/seal-config") or b"{}")
    if config.get("type", "") in _SHAMIR_SEAL_TYPES:
        share_config = _share_config(config)
        if (opened := _decrypt_with_shares(copy, get_shares, "", "", share_config)) is None:
            raise WrongKeys(f"{share_config.threshold} unseal keys are required, and none were given")
        return opened
    if not seals:
        raise WrongKeys(
            f'the old server used auto-unseal with seal "{config["type"]}": pass its configuration file, '
            "including that seal block, with -old-config"
        )
    return asyncio.run(_decrypt_with_seals(copy, seals))


async def _decrypt_with_seals(copy: EntryCopy, seals: Sequence[OpensOldData]) -> DecryptedServer:
    """Decrypt the root key, and the recovery key if there is one, with the old server's auto-unseal seals."""
    wrapped = copy.get("core/hsm/barrier-unseal-keys")
    if wrapped is None:
        raise WrongKeys("root key not found: check that the source snapshot or storage is from an initialized server")
    (root,) = json.loads(await decrypt_with_seals(wrapped, seals))
    barrier = OldBarrier(copy, b64decode(root))
    recovery = copy.get("core/recovery-key")
    recovery_config = json.loads(copy.get("core/recovery-config") or b"{}")
    if recovery is None or not recovery_config.get("secret_shares"):
        return DecryptedServer(barrier, None)
    return DecryptedServer(
        barrier, ExistingKey(await decrypt_with_seals(recovery, seals), _share_config(recovery_config)), "recovery keys"
    )


def open_namespace(
    copy: EntryCopy, parent_barrier: OldBarrier, get_shares: ShareProvider, path: str, prefix: str
) -> OldBarrier | None:
    """Decrypt the data of a namespace that has its own seal. ``prefix`` is the namespace's storage prefix.

    Return None if no unseal keys are available for it. Raises WrongKeys if they are wrong.
    """
    config = parent_barrier.json(f"{prefix}core/seal-config") or {}
    if config.get("type", "") not in _SHAMIR_SEAL_TYPES:
        return None
    try:
        opened = _decrypt_with_shares(copy, get_shares, path, prefix, _share_config(config))
    except WrongKeys as error:
        raise WrongKeys(f"namespace {path}: {error}") from None
    return opened.barrier if opened else None


def _share_config(config: Mapping[str, Any]) -> ShareConfig:
    """Return the number of shares and the threshold from a stored seal configuration."""
    return ShareConfig(int(config.get("secret_shares") or 1), int(config.get("secret_threshold") or 1))


def _decrypt_with_shares(
    copy: EntryCopy, get_shares: ShareProvider, path: str, prefix: str, share_config: ShareConfig
) -> DecryptedServer | None:
    """Decrypt the data with key shares from ``get_shares``, requesting others for as long as they are wrong.

    Return None if no shares are available. Raises WrongKeys if they are wrong and there are no others.
    """
    shares = get_shares(path, share_config, "")
    while shares:
        try:
            return _try_shares(copy, shares, prefix, share_config)
        except WrongKeys as error:
            others = get_shares(path, share_config, str(error))
            if not others or [*others] == [*shares]:
                raise
            shares = others
    return None


def _try_shares(copy: EntryCopy, provided: Sequence[bytes], prefix: str, share_config: ShareConfig) -> DecryptedServer:
    """Combine the shares and decrypt the barrier. Raises WrongKeys if there are too few or they are wrong."""
    shares = list(dict.fromkeys(provided))[: share_config.threshold]
    if len(shares) < share_config.threshold:
        raise WrongKeys(f"{share_config.threshold} different unseal keys are required, and {len(shares)} were given")
    try:
        key = combine_unseal_key(shares)
        barrier = OldBarrier(copy, unwrap_root_key(copy, key, prefix), prefix)
    except ValueError, InvalidRequest:  # for example shares of different lengths
        raise WrongKeys("the unseal keys are not from the same set of key shares") from None
    return DecryptedServer(barrier, ExistingKey(key, share_config))


def parse_shares(text: str) -> list[bytes]:
    """Parse saved unseal keys: one per line, or the output of ``operator init`` as text or JSON.

    Raises InvalidRequest if a key is malformed.
    """
    try:
        parsed = json.loads(text)
    except ValueError:
        parsed = None
    if isinstance(parsed, dict):
        parsed = next((parsed[name] for name in _SHARE_LIST_FIELDS if parsed.get(name)), None)
    if not isinstance(parsed, list):
        parsed = [match[1] for line in text.splitlines() if (match := _SHARE_LINE.fullmatch(line.strip()))]
    return [_parse_share(str(encoded)) for encoded in parsed]


def _parse_share(text: str) -> bytes:
    """Decode one unseal key share. Raises InvalidRequest if it is truncated or PGP-encrypted."""
    try:
        share = decode_share(text)
    except InvalidRequest:
        share = b""
    if not 16 <= len(share) <= 33:
        raise InvalidRequest("an unseal key is truncated or PGP-encrypted: provide the complete, decrypted key")
    return share
