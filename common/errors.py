"""All errors that clients can see. Each class has its HTTP status. Only the HTTP edge turns them into responses."""

# mypy: disable-error-code="explicit-override"

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import Any, TypeVar

T = TypeVar("T")


class CaveauError(Exception):
    """The base class of client-visible errors. ``str(error)`` goes into ``{"errors": [...]}``, unless it is empty."""

    status: int = 500  # an internal error; the message is logged and returned
    data: Mapping[str, Any] | None = None  # returned with the error, as Vault does for a deleted KV v2 version
    response: Any = None  # a ``Response`` to send instead, for protocols that have their own error format

    @property
    def messages(self) -> list[str]:
        """Return the ``errors`` list for the response body: this error's message, or nothing if it is empty."""
        text = str(self)
        return [text] if text else []


class InvalidRequest(CaveauError):
    status = 400  # invalid input; the message says what to change

    def during(self, task: str) -> InvalidRequest:
        """Return a copy of the error with ``task`` prefixed to its message."""
        error = InvalidRequest(f"{task}: {self}")
        error.status = self.status
        return error


class NotSet(InvalidRequest):
    """A setting is missing that could come from a variable or a file, which may exist only on the server."""


class InvalidCredentials(InvalidRequest):
    """A failed login.

    ``known`` is whether the user exists, which the client must not learn. ``reason`` tells operators why correct
    credentials were rejected, as in ``LoginRefused``. ``counts`` is whether the attempt counts toward user lockout.
    """

    def __init__(self, message: str, *, known: bool, reason: str = "", counts: bool = True) -> None:
        super().__init__(message)
        self.known = known
        self.reason = reason
        self.counts = counts


class MultipleErrors(InvalidRequest):
    """Several errors in the format of Go's multierror, which some clients parse."""

    def __init__(self, *errors: str) -> None:
        count = "1 error" if len(errors) == 1 else f"{len(errors)} errors"
        super().__init__(f"{count} occurred:\n" + "".join(f"\t* {e}\n" for e in errors) + "\n")


class ServiceFailed(InvalidRequest):
    """An external service failed. If ``temporary`` is set, the status is 500 instead of 400, so that clients retry."""

    def __init__(self, message: str, *, temporary: bool) -> None:
        super().__init__(message)
        if temporary:
            self.status = CaveauError.status


class ServiceUnreachable(ServiceFailed):
    """The external service that verifies a login is unreachable. ``reason`` is for operators, as in
    ``LoginRefused``.
    """

    def __init__(self, service: str, reason: str) -> None:
        super().__init__(f"{service} cannot be reached; see the server log for details", temporary=True)
        self.reason = reason


class PermissionDenied(CaveauError):
    """Access was denied. ``hint`` names the missing policy rule, and is returned as a second error."""

    status = 403  # no valid token, or its policies do not allow this

    def __init__(self, message: str = "permission denied", hint: str = "") -> None:
        super().__init__(message)
        self.hint = hint

    @property
    def messages(self) -> list[str]:
        return [str(self), self.hint] if self.hint else [str(self)]


class LoginRefused(PermissionDenied):
    """A proof of identity was rejected. ``reason`` goes to the server log and the audit log, but not to the client."""

    def __init__(self, reason: str) -> None:
        super().__init__()
        self.reason = reason


class NotFound(CaveauError):
    status = 404  # the path exists, but there is nothing at it


def existing(value: T | None) -> T:
    """Return ``value``. Raises NotFound if it is None or empty."""
    if not value:
        raise NotFound
    return value


class UnsupportedPath(CaveauError):
    status = 404  # the mount exists, but has no such path

    def __init__(self, message: str = "unsupported path") -> None:
        super().__init__(message)


class UnsupportedOperation(CaveauError):
    """The path does not support the operation. ``allowed`` lists the operations that it supports."""

    status = 405  # the path exists, but not for this operation

    def __init__(self, message: str = "unsupported operation", allowed: Collection[str] = ()) -> None:
        super().__init__(message)
        self.allowed = allowed


class PreconditionFailed(CaveauError):
    status = 412


class RequestTooLarge(CaveauError):
    status = 413


class UnsupportedMediaType(CaveauError):
    status = 415


class RateLimited(CaveauError):
    status = 429


class Unavailable(CaveauError):
    status = 503  # sealed, or the store is unreachable


class Sealed(Unavailable):
    def __init__(self, message: str = "Vault is sealed") -> None:
        super().__init__(message)


class NotActive(Unavailable):
    def __init__(self, message: str = "this node is no longer the cluster leader; try again") -> None:
        super().__init__(message)


class WrongTerm(NotActive):
    """A request was forwarded for a leadership that has ended. It was not started, so its sender may try again."""


class ClientGone(Unavailable):
    def __init__(self) -> None:
        super().__init__("the request was cancelled because the client disconnected")


class NoActiveNode(Unavailable):
    """The request reached no active node. ``reason`` explains why that may persist."""

    def __init__(self, reason: str = "") -> None:
        super().__init__(f"the cluster has no active node at the moment{reason and f': {reason}'}; try again")


class AlreadyInitialized(InvalidRequest):
    def __init__(self, message: str = "Vault is already initialized") -> None:
        super().__init__(message)


class NeedsLeader(Exception):
    """An internal signal to forward the request, because only the active node can handle it."""


class StoreError(CaveauError):
    """The physical store failed, and nothing of the batch was written."""


class StoreInUse(StoreError):
    """Another server is using the store, which only one server at a time can use."""


class StorageDamaged(StoreError):
    """Stored data has changed since it was written. The message names the command that repairs it."""


class CorruptEntry(StorageDamaged):
    """The entry at the storage key ``key`` does not decrypt. On a standby, its encryption key may not be loaded yet."""

    _ADVICE = (
        "it is damaged, or was changed outside the server; "
        "run `caveau operator verify -repair` or, if the server does not unseal, stop it and run "
        "`caveau operator repair`"
    )

    def __init__(self, key: str) -> None:
        super().__init__(f"the entry at {key!r} failed authentication: {self._ADVICE}")
        self.key = key

    @property
    def messages(self) -> list[str]:
        """Return the message without the key, which can name a secret or a user that the caller may not know about."""
        return [f"a storage entry failed authentication: {self._ADVICE}"]


class DamagedEntry(CorruptEntry):
    """The entry does not decrypt although the current keys are loaded, and no healthy node can take over. Its value is
    therefore lost, and callers may skip or replace it.
    """


class DamagedFile(StorageDamaged):
    """The structure of the file at ``path`` is damaged, so that it is unknown which entries are affected."""

    def __init__(self, path: object, message: str) -> None:
        super().__init__(message)
        self.path = str(path)


class StoreUnreachable(StoreError):
    status = 503


class OutcomeUnknown(StoreError):
    """A write in progress may or may not have been stored."""

    status = 503

    def __init__(self, cause: str) -> None:
        self.cause = cause
        super().__init__(f"{cause}: the write may or may not have been stored; read the data again to check")


class StoredByNewer(StoreError):
    """A newer version stored this record with unknown ``fields``. They are not ignored, since they could be
    restrictions.
    """

    status = 503

    def __init__(self, fields: Collection[str]) -> None:
        super().__init__(
            "this entry was stored by a newer version of Caveau, with settings that this version does "
            f"not support ({', '.join(fields)}): upgrade this server"
        )


class ReadOnlyStorage(CaveauError):
    """A handler without ``writes`` tried to write: a bug in the engine."""


class Conflict(CaveauError):
    """Another request changed data that this transaction had read, so the transaction is retried."""


def forget_traceback(error: BaseException) -> None:
    """Drop the traceback of a handled error, and those of its causes.

    The frames often refer back to the error, for example through an awaited future. Such a reference cycle keeps all of
    the request's data in memory until the garbage collector runs.
    """
    errors: list[BaseException | None] = [error]
    while errors:
        current = errors.pop()
        if current is not None and current.__traceback__ is not None:
            current.__traceback__ = None
            errors += current.__cause__, current.__context__
            if isinstance(current, BaseExceptionGroup):
                errors += current.exceptions
