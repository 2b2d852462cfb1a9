"""Seals protect the root key in the store. Each built-in seal has its own module and is registered in the entry-point
group ``caveau.seals``. Other packages can register their seals there too.
"""

from collections.abc import Mapping
from typing import ClassVar, Protocol, Self, runtime_checkable

from ...common.errors import StoreError

LOCAL_SEAL_TYPES = frozenset({"shamir", "static"})
"""The seals that depend on no device and no other server."""


class WrongSealKey(StoreError):
    """The data was wrapped with another key, or was changed."""

    def __init__(self, reason: str = "cipher: message authentication failed") -> None:
        super().__init__(f"failed to decrypt keys from storage: {reason}")


class Seal(Protocol):
    """Wraps (encrypts) the root key, so that it can be kept in the store.

    A seal that has access to its key (a key file, a cloud KMS, another server's transit engine) unseals the server
    automatically at startup. Operators then hold *recovery* shares, which can only authorize operations. For
    ``shamir``, the key is combined from the operators' shares: see ``storage/seals/shamir.py``.

    A seal's entry point names its class. ``from_config`` creates an instance from the ``seal`` block of the
    configuration.
    """

    type: ClassVar[str]
    """The name in the configuration and in ``sys/seal-status``: ``shamir``, ``static``, ``transit``, ..."""

    @classmethod
    def from_config(cls, config: Mapping[str, object]) -> Self:
        """Create a seal from its configuration block. Raises InvalidRequest, naming the missing or invalid setting."""
        ...

    async def wrap(self, plaintext: bytes) -> bytes:
        """Encrypt ``plaintext`` (usually 32 bytes) for storage, with authentication. The result includes everything
        that ``unwrap`` needs to know (key id, version). Raises StoreError if the seal cannot be reached."""
        ...

    async def unwrap(self, wrapped: bytes) -> bytes:
        """Return the plaintext. Raises WrongSealKey if it was wrapped with another key, and StoreError if the seal
        cannot be reached."""
        ...

    async def close(self) -> None:
        """Release connections and keys."""
        ...


@runtime_checkable
class Versioned(Protocol):
    """An optional interface for seals whose key has versions."""

    async def is_current(self, wrapped: bytes) -> bool:
        """Return whether ``wrapped`` was wrapped with the newest version of the key.

        If not, an unsealed server rewraps its root key. Raises StoreError if the seal cannot be reached.
        """
        ...
