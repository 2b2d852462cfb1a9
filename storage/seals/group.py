"""The auto-unseal seals of a server. Each wraps the root key, and any one of them can unseal the server."""

import asyncio
import logging
from base64 import b64encode
from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import suppress
from itertools import product
from typing import Final

import orjson

from ...common.errors import InvalidRequest, StoreError
from ...common.records import record_class
from ...framework.formats import base64text
from . import Seal, Versioned, WrongSealKey
from .shamir import ShamirSeal

_log = logging.getLogger(__name__)

MULTISEAL_TYPE: Final = "multiseal"
"""The seal type of several seals combined, as in Vault."""
_MAGIC = b"caveau seals 1\n"
_PROBE = b"can this be wrapped"


@record_class(frozen=True, slots=True)
class SealHealth:
    """The result of checking the seals against a wrapped key.

    ``complete`` is whether every working seal has wrapped it with its newest key version and has unwrapped it, and no
    seal outside the group has wrapped it. ``failures`` holds the errors of the other seals, by name. ``wrong_keys``
    names those among them that have responded, but do not have the key that wrapped their part.
    """

    complete: bool
    failures: Mapping[str, str]
    wrong_keys: frozenset[str] = frozenset()


class SealGroup:
    """One or more seals by name. To unwrap, they are tried in this order.

    Wrapped form: for one seal, its own wrapped form. For several, the magic line, then JSON with the wrapped form of
    each seal in base64, by name.

    ``variants`` create the seals that are tried if those of the same name fail: see ``with_stripped_variant``.
    """

    def __init__(
        self, seals: Mapping[str, Seal], variants: Mapping[str, Callable[[], Seal | None]] | None = None
    ) -> None:
        self._seals, self._variants = dict(seals), dict(variants or {})

    @property
    def type(self) -> str:
        return MULTISEAL_TYPE if len(self._seals) > 1 else next(iter(self._seals.values())).type

    @property
    def names(self) -> Sequence[str]:
        return tuple(self._seals)

    def may_unwrap(self, type_: str) -> bool:
        """Return whether one of these seals may have wrapped a value with the seal type ``type_``.

        The parts of several seals have no types, and their names prove nothing, because a seal can be renamed.
        """
        return type_ == MULTISEAL_TYPE or any(seal.type == type_ for seal in self._seals.values())

    def is_named_in(self, wrapped: bytes) -> bool:
        return not self._seals.keys().isdisjoint(_split_by_seal(wrapped))

    async def wrap(self, plaintext: bytes) -> bytes:
        """Wrap with every reachable seal. Raises StoreError if none is reachable.

        Unreachable seals are left out until a later ``check_health`` leads to a rewrap.
        """
        if len(self._seals) == 1:
            return await next(iter(self._seals.values())).wrap(plaintext)
        wrapped, failures = await _gather_by_name({name: seal.wrap(plaintext) for name, seal in self._seals.items()})
        for name, error in failures.items():
            _log.warning("seal %s is currently unable to unseal this server: %s", name, error)
        if not wrapped:
            raise _combine_errors(failures)
        return _MAGIC + orjson.dumps({name: b64encode(part).decode() for name, part in wrapped.items()})

    async def unwrap(self, wrapped: bytes) -> bytes:
        """Unwrap with the first seal that can. Raises WrongSealKey if no seal has the right key, and StoreError if one
        that may have it cannot be reached."""
        parts = _split_by_seal(wrapped)
        failures: dict[str, StoreError] = {}
        for name in self._seals:
            part = parts.get(name) if parts else wrapped
            if part is None:
                continue
            try:
                return await self._unwrap_with(name, part)
            except StoreError as error:
                failures[name] = error
        if not failures:
            return await self._unwrap_renamed(parts)
        for name in failures:
            if (plaintext := await self._unwrap_former_part(name, parts)) is not None:
                return plaintext
        raise _combine_errors(failures)

    async def _unwrap_former_part(self, name: str, parts: Mapping[str, bytes]) -> bytes | None:
        """Try a seal on the parts whose names no seal has. It may have taken the name of a seal that was removed."""
        for former_name in parts.keys() - self._seals.keys():
            with suppress(StoreError):
                return await self._unwrap_with(name, parts[former_name])
        return None

    async def _unwrap_renamed(self, parts: Mapping[str, bytes]) -> bytes:
        """Try each seal on each part, because none has its name. The last seal of a server no longer needs a name."""
        message = (
            f"the value was wrapped by {_format_names(parts)}, but the configuration has {_format_names(self._seals)}"
        )
        error: StoreError = WrongSealKey(message)
        for name, part in product(self._seals, parts.values()):
            try:
                with suppress(WrongSealKey):
                    return await self._unwrap_with(name, part)
            except StoreError as failure:  # an unreachable seal is worth a retry
                error = StoreError(f"{message}: {failure}")
        raise error

    async def _unwrap_with(self, name: str, wrapped: bytes) -> bytes:
        """Unwrap with one seal, or else with its variant, which then takes its place."""
        seal = self._seals[name]
        try:
            return await seal.unwrap(wrapped)
        except Exception:  # A plugin may pass on the error of its library.
            with suppress(Exception):
                if name in self._variants and (variant := self._variants[name]()) is not None:
                    plaintext = await variant.unwrap(wrapped)
                    self._seals[name], self._variants[name] = variant, lambda: seal
                    return plaintext
            raise

    async def check_health(self, wrapped: bytes) -> SealHealth:
        """Check which seals can unwrap a key now, each on its own."""
        if len(self._seals) == 1 and not wrapped.startswith(_MAGIC):
            parts = dict.fromkeys(self._seals, wrapped)
        else:
            parts = _split_by_seal(wrapped)
        checks = {name: self._check_part(name, parts.get(name)) for name in self._seals}
        current, failures = await _gather_by_name(checks)
        for name in [*failures]:
            if await self._unwrap_former_part(name, parts) is not None:
                del failures[name]
        complete = all(current.values()) and parts.keys() <= self._seals.keys()
        if any(isinstance(failures.get(name), WrongSealKey) for name in parts):
            # The rewrap waits for the owner. Until then, a rotated seal can only unseal with its previous key.
            outdated = {name: self._unwrap_with(name, parts[name]) for name in parts if current.get(name) is False}
            failures |= (await _gather_by_name(outdated))[1]
        wrong_keys = frozenset(name for name in parts if isinstance(failures.get(name), WrongSealKey))
        return SealHealth(complete, {name: str(error) for name, error in failures.items()}, wrong_keys)

    async def _check_part(self, name: str, part: bytes | None) -> bool:
        """Return whether a seal unwraps its part, which its newest key has wrapped, or False if a rewrap would help.

        Raises StoreError if the seal does not work. That includes a wrong key under the right name: a rewrap would hide
        it, and lock out the other nodes and the owner's copy of the right key.
        """
        seal = self._seals[name]
        if part is not None and (not isinstance(seal, Versioned) or await seal.is_current(part)):
            await self._unwrap_with(name, part)
            return True
        # A seal that encrypts but cannot decrypt would otherwise cause a rewrap at every check.
        await seal.unwrap(await seal.wrap(_PROBE))
        return False

    def renewal_errors(self) -> dict[str, str]:
        """Return why seals that renew their credentials cannot do so, by name."""
        return {name: error for name, seal in self._seals.items() if (error := getattr(seal, "renewal_error", ""))}

    async def close(self) -> None:
        for seal in self._seals.values():
            await seal.close()


ServerSeal = ShamirSeal | SealGroup
"""The seal of a server: either Shamir key shares, or a group of auto-unseal seals."""


async def _gather_by_name[T](work: Mapping[str, Awaitable[T]]) -> tuple[dict[str, T], dict[str, StoreError]]:
    """Run ``work`` concurrently. Return the results and the StoreErrors, both by name."""
    succeeded: dict[str, T] = {}
    failures: dict[str, StoreError] = {}
    results = await asyncio.gather(*work.values(), return_exceptions=True)
    for name, result in zip(work, results, strict=True):
        if isinstance(result, StoreError):
            failures[name] = result
        elif isinstance(result, BaseException):
            raise result
        else:
            succeeded[name] = result
    return succeeded, failures


def _split_by_seal(wrapped: bytes) -> dict[str, bytes]:
    """Return each seal's wrapped form by name, or an empty mapping if a single seal wrapped the value.

    Raises WrongSealKey if the value is corrupt.
    """
    if not wrapped.startswith(_MAGIC):
        return {}
    try:
        return {name: base64text.decode(part) for name, part in orjson.loads(wrapped[len(_MAGIC) :]).items()}
    except ValueError, TypeError, AttributeError, InvalidRequest:
        raise WrongSealKey("the stored value is damaged") from None


def _combine_errors(failures: Mapping[str, StoreError]) -> StoreError:
    """Combine the seals' errors into one.

    It is WrongSealKey only if every key was wrong, because an unreachable seal is worth a retry.
    """
    if len(failures) == 1:
        return next(iter(failures.values()))
    text = "; ".join(f"{name}: {error}" for name, error in failures.items())
    if all(isinstance(error, WrongSealKey) for error in failures.values()):
        return WrongSealKey(text)
    return StoreError(f"no seal could unseal this server: {text}")


def _format_names(names: Mapping[str, object]) -> str:
    return " and ".join(map(repr, names))
