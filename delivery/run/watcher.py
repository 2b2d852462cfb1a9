"""Reads the secrets of a program, keeps them valid, and maintains a machine's offline copies."""

from __future__ import annotations

import logging
import shlex
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from typing import Any, NamedTuple

from ...agent.errors import format_error
from ...agent.held_secret import HeldSecret, SecretNotFound
from ...agent.kv_versions import History, Version, version_of
from ...agent.lifetimes import MAX_SLEEP_SECONDS, TOKEN_REPLACED, is_namespace_locked
from ...cli.errors import CommandError
from ...cli.http.client import APIError, Client, ClientError
from ...cli.token_store import TokenStoreError
from ...common.backoff import Backoff
from ..offline_copies import OfflineCopies
from ..reading import Mount, denial_advice, find_mount, history_of, read_fields
from ..session import RENEWAL_THRESHOLD, LoginDenied, MachineSession, Session

_log = logging.getLogger("caveau.agent.run")
_BACKOFF = Backoff(0.25, 60.0)
_OUTDATED = (
    "the server no longer has the version %d of %s, usually because it was restored from a backup. Using the offline "
    'copy, which may be the only copy of the newer values. To keep them, print them with "caveau exec -secret=PATH -- '
    'printenv", and store them with "caveau kv put". To take the server\'s values, run once with -no-offline-copy.'
)

Secrets = dict[str, dict[str, Any]]
"""The fields of each secret, by its path as in ``caveau kv``."""


class Failure(NamedTuple):
    """``is_denial`` means that the server itself has denied the login or the secret, or says that it does not exist."""

    message: str
    is_denial: bool
    exit_code: int = 2


class Watcher:
    def __init__(
        self, session: Session, paths: Sequence[str], interval: float, clock: Callable[[], float], *, keeps_copies: bool
    ) -> None:
        self._session, self._paths, self._interval, self._clock = session, paths, interval, clock
        self._keeps_copies = keeps_copies
        self._held: dict[str, HeldSecret] = {}
        self._mounts: dict[str, Mount] = {}  # by the path of the secret
        self._outdated: set[str] = set()  # the paths for which a warning has said that the copy is newer
        self._token = self._copy_error = ""

    def read_once(self) -> Iterator[Secrets | Failure]:
        """Read or renew what is due. Yield each failure as it happens, and then the secrets that are known."""
        yield from self._refresh()
        yield {path: held.value for path, held in self._held.items()}

    def watch(self) -> Iterator[Secrets | Failure]:
        """Repeat ``read_once`` whenever something is due. This never ends."""
        failed_rounds = 0
        while True:
            has_failed = False
            for event in self.read_once():
                has_failed |= isinstance(event, Failure)
                yield event
            failed_rounds = failed_rounds + 1 if has_failed else 0
            now = self._clock()
            times = [self._session.due, *(held.plan.due for held in self._held.values())]
            if has_failed:  # Only what has failed is still due. It must not delay the renewal of the other leases.
                times = [now + _BACKOFF.delay(failed_rounds), *(due for due in times if due > now)]
            time.sleep(min(max(min(times) - now, 0), MAX_SLEEP_SECONDS))

    def _refresh(self, *, is_retry: bool = False) -> Iterator[Failure]:
        try:
            client = self._session.client()
        except LoginDenied as error:
            yield Failure(f"{error}{self._set_all_aside()}", True)
            return
        except (ClientError, CommandError, TokenStoreError) as error:
            is_denial = _is_locked_out(error)
            advice = self._set_all_aside() if is_denial else ""
            yield Failure(f"Error finding {self._paths[0]}: {error}{advice}", is_denial)
            return
        if client.settings.token != self._token:  # Leases are revoked with the token that created them.
            self._token = client.settings.token
            for held in self._held.values():
                held.give_up(TOKEN_REPLACED)
            self._held.clear()
        for path in self._paths:
            try:
                self._refresh_secret(client, path)
            except (ClientError, SecretNotFound) as error:
                is_forbidden = isinstance(error, APIError) and error.status == 403
                if is_forbidden and not is_retry and self._session.discard_invalid_token():
                    yield from self._refresh(is_retry=True)
                    return
                if is_denial := is_forbidden or isinstance(error, SecretNotFound) or _is_locked_out(error):
                    self._retire_copy(client, path, error)
                # The mount is looked up again, because it may have been upgraded or replaced.
                mount = self._mounts.pop(path, None)
                step, exit_code = ("reading", 1) if mount else ("finding", 2)
                message = f"Error {step} {path}: {error}"
                if is_forbidden and isinstance(self._session, MachineSession):
                    message = f"{message.rstrip()}\n\n{denial_advice(self._session.credential.name, path, mount)}"
                yield Failure(message + self._advice(path) if is_denial else message, is_denial, exit_code)

    def _refresh_secret(self, client: Client, path: str) -> None:
        held = self._held.get(path)
        if held and (held.plan.due > self._clock() or held.renew(client, self._clock, RENEWAL_THRESHOLD)):
            return
        if path not in self._mounts:
            self._mounts[path] = find_mount(client, path)
        requested = self._clock()
        mount = self._mounts[path]
        fields, metadata, response = read_fields(client, mount, path)
        version = version_of(metadata)
        history = self._history(client, path, version)
        newer = self._newer_copy(path, fields) if history is History.LOST else None
        self._held[path] = held = HeldSecret.from_response(
            response,
            fields if newer is None else newer,
            requested,
            self._interval,
            RENEWAL_THRESHOLD,
            is_kv=mount.is_kv,
        ).replacing(held)
        if newer is None:
            self._outdated.discard(path)
            self._update_copy(path, fields, version, history)

    def _history(self, client: Client, path: str, offered: Version) -> History:
        if not (self._keeps_copies and (copies := self._copies())):
            return History.UNKNOWN
        return history_of(client, self._mounts[path], path, copies.version(path), offered)

    def _newer_copy(self, path: str, fields: dict[str, Any]) -> dict[str, Any] | None:
        """Return the offline copy, whose version the server has lost, if it differs from the server's ``fields``."""
        with suppress(OSError):  # It has been set aside, or is about to be.
            if (copies := self._copies()) and (copied := copies.load(path)[0]) != fields:
                if path not in self._outdated:
                    _log.warning(_OUTDATED, copies.version(path).number, path)
                self._outdated.add(path)
                return copied
        return None

    def _update_copy(self, path: str, fields: dict[str, Any], version: Version, history: History) -> None:
        if not (copies := self._copies()):
            return
        with self._logging_copy_errors():
            if not self._keeps_copies:
                copies.delete(path)
            elif not self._mounts[path].is_kv or self._held[path].lease:
                copies.set_aside(path)
            else:
                held = copies.version(path)
                copies.save(path, fields, version, is_seen=history is History.SEEN)
                # An unknown history is no reason for a warning, because every rotation can have one.
                if history in (History.LOST, History.RECREATED) and (advice := self._advice(path)):
                    _log.warning("the server no longer has the version %d of %s.%s", held.number, path, advice)

    def _retire_copy(self, client: Client, path: str, error: Exception) -> None:
        """Delete the copy only if the server has deleted its version, or a later one. Otherwise, set it aside."""
        if not (copies := self._copies()):
            return
        is_deleted = False
        with suppress(ClientError):
            if isinstance(error, SecretNotFound) and (mount := self._mounts[path]).version == 2:
                held, deleted = copies.version(path), version_of(error.metadata)
                is_deleted = history_of(client, mount, path, held, deleted) is History.SEEN
        with self._logging_copy_errors():
            if is_deleted:
                copies.delete(path)
            else:
                copies.set_aside(path)

    def _set_all_aside(self) -> str:
        """Return the advice for this program's secrets."""
        if copies := self._copies():
            with self._logging_copy_errors():
                copies.set_aside()
        return "".join(map(self._advice, self._paths))

    def _advice(self, path: str) -> str:
        """Return a line that says how to get the values of a copy that was set aside, if there is one."""
        if not (isinstance(self._session, MachineSession) and (copies := self._copies())):
            return ""
        command = shlex.join(["caveau", "machine", "set-aside", f"-machine={self._session.credential.name}", path])
        return f"\nAn offline copy has been set aside. To print it, run: {command}" * bool(copies.set_aside_files(path))

    def _copies(self) -> OfflineCopies | None:
        """The credential changes when the host joins again."""
        return OfflineCopies(self._session.credential) if isinstance(self._session, MachineSession) else None

    @contextmanager
    def _logging_copy_errors(self) -> Iterator[None]:
        try:
            yield
        except OSError as error:  # A full disk must not keep the service from starting.
            if (reason := error.strerror or str(error)) != self._copy_error:
                _log.warning("cannot update the offline copy for outages of the server: %s", format_error(error))
            self._copy_error = reason


def _is_locked_out(error: Exception) -> bool:
    return isinstance(error, APIError) and is_namespace_locked(error.reason)
