"""The keys that open the data of an old server: the shares that people have."""

from __future__ import annotations

import asyncio
import json
import re
from base64 import b64decode
from collections.abc import Callable, Mapping, Sequence
from typing import Any

from ...framework.errors import InvalidRequest
from ...framework.records import dataclass
from ...storage.vault_data import Copy, OldBarrier, OpensOldData, WrongKeys, root_key, unseal_key, unsealed
from ..seal.init import ExistingKey
from ..seal.shares import ShareConfig, decode_share

AskShares = Callable[[str, ShareConfig, str], Sequence[bytes]]
"""Returns the shares for a namespace, given its path (empty for the server itself), and how many there are. The text is
what was wrong with the shares that it returned before, if it is asked again. Nothing means that nobody has them, or no
others."""

_SHAMIR = ("", "shamir")
_LISTS = ("unseal_keys_b64", "keys_base64", "unseal_keys_hex", "keys", "key_shares")
_LINE = re.compile(r"(?:(?:unseal )?key(?: share)? \d+: *)?([\w+/=-]+)", re.IGNORECASE | re.ASCII)


@dataclass(frozen=True, slots=True)
class Opened:
    """The decrypted data, and the key that people have in shares; None if they have none."""

    barrier: OldBarrier
    existing: ExistingKey | None
    shares: str = "unseal keys"  # what the old server calls these


def open_server(copy: Copy, ask: AskShares, seals: Sequence[OpensOldData] = ()) -> Opened:
    """Decrypt the data of a server. ``seals`` are those that have unsealed it, if it did that by itself. Raises
    WrongKeys and StoreError."""
    config = json.loads(copy.get("core/seal-config") or b"{}")
    if config.get("type", "") in _SHAMIR:
        numbers = _numbers(config)
        if (opened := _by_shares(copy, ask, "", "", numbers)) is None:
            raise WrongKeys(f"{numbers.threshold} unseal keys are required, and none were given")
        return opened
    if not seals:
        raise WrongKeys(
            f'the old server was unsealed by seal "{config["type"]}": name its configuration, with that seal, in '
            "-old-config"
        )
    return asyncio.run(_by_seals(copy, seals))


async def _by_seals(copy: Copy, seals: Sequence[OpensOldData]) -> Opened:
    wrapped = copy.get("core/hsm/barrier-unseal-keys")
    if wrapped is None:
        raise WrongKeys("there is no root key: is this the data of an initialized server?")
    (root,) = json.loads(await unsealed(wrapped, seals))
    barrier = OldBarrier(copy, b64decode(root))
    recovery = copy.get("core/recovery-key")
    numbers = json.loads(copy.get("core/recovery-config") or b"{}")
    if recovery is None or not numbers.get("secret_shares"):
        return Opened(barrier, None)
    return Opened(barrier, ExistingKey(await unsealed(recovery, seals), _numbers(numbers)), "recovery keys")


def open_namespace(copy: Copy, above: OldBarrier, ask: AskShares, path: str, prefix: str) -> OldBarrier | None:
    """Decrypt the data of a namespace that has a seal of its own. ``prefix`` is that of its keys. Returns None if
    nobody has its unseal keys. Raises WrongKeys."""
    config = above.json(f"{prefix}core/seal-config") or {}
    if config.get("type", "") not in _SHAMIR:
        return None
    try:
        opened = _by_shares(copy, ask, path, prefix, _numbers(config))
    except WrongKeys as error:
        raise WrongKeys(f"namespace {path}: {error}") from None
    return opened.barrier if opened else None


def _numbers(config: Mapping[str, Any]) -> ShareConfig:
    return ShareConfig(int(config.get("secret_shares") or 1), int(config.get("secret_threshold") or 1))


def _by_shares(copy: Copy, ask: AskShares, path: str, prefix: str, numbers: ShareConfig) -> Opened | None:
    """Decrypt the data with shares of its key. As long as they are wrong, ask for others. Returns None if nobody has
    any. Raises WrongKeys."""
    shares = ask(path, numbers, "")
    while shares:
        try:
            return _opened(copy, shares, prefix, numbers)
        except WrongKeys as error:
            others = ask(path, numbers, str(error))
            if not others or [*others] == [*shares]:
                raise
            shares = others
    return None


def _opened(copy: Copy, given: Sequence[bytes], prefix: str, numbers: ShareConfig) -> Opened:
    shares = list(dict.fromkeys(given))[: numbers.threshold]
    if len(shares) < numbers.threshold:
        raise WrongKeys(f"{numbers.threshold} different unseal keys are required, and {len(shares)} were given")
    try:
        key = unseal_key(shares)
        barrier = OldBarrier(copy, root_key(copy, key, prefix), prefix)
    except (ValueError, InvalidRequest):  # for example shares of different lengths
        raise WrongKeys("the unseal keys do not belong together") from None
    return Opened(barrier, ExistingKey(key, numbers))


def parse_shares(text: str) -> list[bytes]:
    """Read unseal keys as people save them: one in each line, or the answer of ``operator init`` as text or JSON.

    Raises InvalidRequest."""
    try:
        found = json.loads(text)
    except ValueError:
        found = None
    if isinstance(found, dict):
        found = next((found[name] for name in _LISTS if found.get(name)), None)
    if not isinstance(found, list):
        found = [match[1] for line in text.splitlines() if (match := _LINE.fullmatch(line.strip()))]
    return [_share(str(each)) for each in found]


def _share(text: str) -> bytes:
    try:
        share = decode_share(text)
    except InvalidRequest:
        share = b""
    if not 16 <= len(share) <= 33:
        raise InvalidRequest("an unseal key is not complete, or encrypted with PGP: decrypt it first")
    return share
