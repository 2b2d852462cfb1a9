"""Sessions with a PKCS #11 token: an HSM, a smart card or a USB key."""

import threading
from collections.abc import Iterator
from contextlib import contextmanager
from typing import TYPE_CHECKING

from ...common.errors import StoreError
from .kms import REQUEST_SECONDS

if TYPE_CHECKING:
    from pkcs11 import Session, Slot, Token

_session_lock = threading.Lock()
"""Allows one session at a time, since a module has one state for the whole process, such as the login."""


class Pkcs11Token:
    def __init__(
        self, library: str, pin: str, *, slot: int | None = None, label: str = "", serial: str = "",
        writes: bool = False,
    ) -> None:  # fmt: skip
        """Select a token of the module at the path ``library`` by its slot, label or serial number.

        With ``writes``, every session is opened read-write, which some modules require.
        """
        self._library, self._pin, self._writes = library, pin, writes
        self._slot, self._label, self._serial = slot, label, serial
        self._pin_error = ""

    @contextmanager
    def session(self) -> Iterator[Session]:
        """Open a session. This initializes the module again, since many modules do not find a reconnected device
        otherwise. Raises StoreError."""
        import pkcs11

        if self._pin_error:
            raise StoreError(self._pin_error)
        if not _session_lock.acquire(timeout=REQUEST_SECONDS):
            raise StoreError(f"{self._library} is still processing an earlier request")
        try:
            module = pkcs11.lib(self._library)
            try:
                with self._open(self._find_token(module.get_slots(token_present=True))) as session:
                    yield session
            finally:
                module.finalize()
        except pkcs11.PinIncorrect:
            # A token locks itself after a few wrong PINs
            self._pin_error = "the token rejected the PIN; it will not be retried until the server restarts"
            raise StoreError(self._pin_error) from None
        except pkcs11.PKCS11Error as error:
            raise StoreError(f"{self._library}: {str(error) or type(error).__name__}") from None
        except AttributeError as error:  # keys only have the methods that their attributes in the token allow
            raise StoreError(f"{self._library}: the key does not allow the operation {error.name!r}") from None
        finally:
            _session_lock.release()

    def _open(self, token: Token) -> Session:
        """Open a session and log in, falling back to a read-write session if a read-only one fails."""
        import pkcs11

        try:
            return token.open(self._writes, self._pin)
        except pkcs11.FunctionFailed:  # AWS CloudHSM supports only read-write sessions
            if self._writes:
                raise
            return token.open(True, self._pin)

    def _find_token(self, slots: list[Slot]) -> Token:
        """Return the first token that matches the slot, label and serial number. Raises StoreError if none does."""
        for slot in slots:
            if self._slot in (None, slot.slot_id):
                token = slot.get_token()
                serial = token.serial.decode(errors="replace").strip()
                if self._label in ("", token.label) and self._serial in ("", serial):
                    return token
        raise StoreError(f"{self._library} has no such token: {self._label or self._serial or self._slot}")
