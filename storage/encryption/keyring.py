"""The keyring contains the keys that encrypt entries, one for each term, and the root key that encrypts the keyring.

New entries are encrypted with the active term. Older terms are kept to decrypt what they encrypted. All objects here
are immutable: a change creates a new keyring, and the barrier decides when it takes effect.
"""

import base64
import os
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, replace
from types import MappingProxyType

import orjson

from ...common.clock import is_from_future, parse_rfc3339, rfc3339
from ...common.errors import InvalidRequest, StoreError
from ...framework.stored_record import from_stored

KEY_SIZE = 32
"""Length of every key in bytes: AES-256."""

MIN_OPERATIONS = 1_000_000
MAX_OPERATIONS = 3_865_470_566
"""90 % of 2^32, the limit in NIST SP 800-38D section 8.3 for one AES-GCM key with random nonces."""
MIN_INTERVAL_SECONDS = 24 * 3600

_VERSION = 1


@dataclass(frozen=True, slots=True)
class Term:
    """One encryption key. ``installed``: when it was created, in seconds since the epoch. ``encryptions``: how many
    entries it had encrypted when the keyring was last stored; after a crash, the real number can be higher."""

    key: bytes = field(repr=False)
    installed: float
    encryptions: int = 0


@dataclass(frozen=True, slots=True)
class RotationConfig:
    """When to replace the active term automatically. ``interval``: maximum age in seconds; 0: no limit."""

    enabled: bool = True
    max_operations: int = MAX_OPERATIONS
    interval: int = 0

    def __post_init__(self) -> None:
        if not MIN_OPERATIONS <= self.max_operations <= MAX_OPERATIONS:
            raise InvalidRequest(f"max_operations must be in the range [{MIN_OPERATIONS},{MAX_OPERATIONS}]")
        if self.interval and self.interval < MIN_INTERVAL_SECONDS:
            raise InvalidRequest("interval must be greater or equal to 24h0m0s")


@dataclass(frozen=True, slots=True)
class Keyring:
    root_key: bytes = field(repr=False)
    terms: Mapping[int, Term]
    active: int
    rotation: RotationConfig = RotationConfig()

    def __post_init__(self) -> None:
        assert self.active in self.terms, "the active term has a key"
        object.__setattr__(self, "terms", MappingProxyType(dict(self.terms)))

    @classmethod
    def generate(cls, root_key: bytes, now: float, random_bytes: Callable[[int], bytes] = os.urandom) -> Keyring:
        """Create the first keyring, with term 1."""
        return cls(root_key, {1: Term(random_bytes(KEY_SIZE), now)}, active=1)

    @property
    def active_term(self) -> Term:
        return self.terms[self.active]

    def rotate(self, now: float, random_bytes: Callable[[int], bytes] = os.urandom) -> Keyring:
        """Return a keyring with a new active term, whose number is one higher. The old terms stay."""
        number = self.active + 1
        return replace(self, terms={**self.terms, number: Term(random_bytes(KEY_SIZE), now)}, active=number)

    def with_encryptions(self, count: int) -> Keyring:
        """Return a keyring with ``count`` encryptions for the active term."""
        return replace(self, terms={**self.terms, self.active: replace(self.active_term, encryptions=count)})

    def rotation_due(self, now: float, encryptions: int) -> bool:
        """Return whether the active term must be rotated, because of its number of ``encryptions`` or its age."""
        rotation = self.rotation
        if not rotation.enabled:
            return False
        installed = self.active_term.installed
        aged = rotation.interval > 0 and (now - installed >= rotation.interval or is_from_future(installed, now))
        return aged or encryptions >= rotation.max_operations

    def dump(self) -> bytes:
        """Serialize the keyring as plaintext, which the barrier encrypts with the root key."""
        return orjson.dumps(
            {
                "version": _VERSION,
                "root_key": base64.b64encode(self.root_key).decode(),
                "active": self.active,
                "terms": {
                    str(number): {
                        "key": base64.b64encode(term.key).decode(),
                        "installed": rfc3339(term.installed),
                        "encryptions": term.encryptions,
                    }
                    for number, term in sorted(self.terms.items())
                },
                "rotation": {
                    "enabled": self.rotation.enabled,
                    "max_operations": self.rotation.max_operations,
                    "interval": self.rotation.interval,
                },
            }
        )

    @classmethod
    def load(cls, data: bytes) -> Keyring:
        """Read the output of ``dump``. Raises StoreError if it is from a newer version."""
        stored = orjson.loads(data)
        if stored["version"] != _VERSION:
            raise StoreError(
                f"the keyring has format {stored['version']}, which was written by a newer Caveau: upgrade this server"
            )
        terms = {
            int(number): Term(base64.b64decode(term["key"]), parse_rfc3339(term["installed"]), term["encryptions"])
            for number, term in stored["terms"].items()
        }
        rotation = from_stored(RotationConfig, stored["rotation"])
        return cls(base64.b64decode(stored["root_key"]), terms, stored["active"], rotation)
