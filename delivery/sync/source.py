"""The requests of one machine: its report, whose response says which secrets have changed, and the reads."""

from __future__ import annotations

import os
import pwd
import re
import shlex
import socket
import time
from collections.abc import Callable, Iterable
from contextlib import suppress
from typing import Any, NamedTuple, TypeVar

from ... import __version__
from ...agent.held_secret import SecretNotFound, read_version
from ...agent.kv_versions import History, Version, version_of
from ...agent.lifetimes import SuspendAwareClock
from ...cli import terminal
from ...cli.errors import CommandError
from ...cli.http.client import APIError, Client, ClientError
from ...cli.machines.credentials import load_credential
from ...common.host.files import write_private
from ..offline_copies import OfflineCopies
from ..reading import Mount, find_mount, history_of, read_fields
from ..session import LoginDenied, MachineSession
from .errors import Diagnosis, Outage, ProjectError, Reason
from .project import CERTIFICATE_FIELDS, FILE_NAME, MAX_NAME_LENGTH, certificate_names
from .state import State

_MAX_HOST_LENGTH = 128
_MAX_MESSAGE_LENGTH = 400
_MAX_COMPARED_VERSIONS = 10  # as many as a secret keeps by default
_MAX_REPORTED_SERVICES = 20
_SERVICE_NAME = re.compile(r"[A-Za-z0-9][A-Za-z0-9_.-]{0,62}")
_T = TypeVar("_T")


class Fetched(NamedTuple):
    """``history`` is what the server knows of the delivered version."""

    fields: dict[str, Any]
    version: Version
    history: History = History.UNKNOWN

    @property
    def is_rolled_back(self) -> bool:
        return self.history is History.LOST


class _Receipt(NamedTuple):
    """The last full report, and the server's response."""

    body: dict[str, Any]
    data: dict[str, Any]


class Source:
    def __init__(self, machine: str) -> None:
        self._machine = machine
        self._session: MachineSession | None = None
        self._client: Client | None = None
        self._mounts: dict[str, Mount] = {}  # by the path of the secret
        self._reported: dict[str, Any] | None = None  # None unless the last report was accepted
        self._receipt: _Receipt | None = None
        self._outage = self._rejection = ""
        self._revisions: dict[str, int] = {}

    def start_pass(self, states: Iterable[State]) -> None:
        self._outage, self._reported = "", None
        self.report(states)

    def report(self, states: Iterable[State]) -> bool:
        """Report this machine's projects unless this pass already has, and return whether the server has accepted."""
        projects = {
            _label(state.directory, MAX_NAME_LENGTH): _summary(state)
            for state in states
            if state.machine == self._machine
        }
        if projects == self._reported:
            return True
        host = _label(f"{user_name()}@{socket.gethostname()}", _MAX_HOST_LENGTH)
        body = {"client_version": __version__, "host": host, "projects": projects}
        self._reported, self._revisions = None, {}
        try:
            data = self._call(lambda client: self._send_report(client, body))
        except (ClientError, Outage) as error:
            if isinstance(error, APIError) and error.status == 400 and error.reason != self._rejection:
                self._rejection = error.reason
                terminal.warn(f"The server has rejected this host's report: {_one_line(error)}")
            return False
        self._reported = projects
        if isinstance(revisions := data.get("revisions"), dict):
            self._revisions = revisions
        return True

    def read(self, path: str, state: State) -> Fetched:
        """Raises ProjectError or Outage."""
        try:
            return self._call(lambda client: self._read(client, path, state.versions.get(path, Version())))
        except SecretNotFound as error:
            advice = f"Check the path in {FILE_NAME}. To see the secret's versions, its owner can run:"
            command = f"caveau kv metadata get {shlex.quote(path)}"
            raise ProjectError("missing", f"Cannot read {path}: {error}. {advice} {command}") from None
        except ClientError as error:
            if isinstance(error, APIError) and error.status == 403:
                grant = f"caveau grant add -user=machine-{self._machine} {path}"
                advice = f"If that is the right path of a KV secret, its owner can run: {grant}"
                raise ProjectError("denied", f"This machine may not read {path}. {advice}") from None
            raise self._failure(error, "other", f"Cannot read {path}") from None

    def revision(self, path: str, state: State) -> int | None:
        """Return a number that changes when the project needs a delivery, or None if the server has sent none."""
        if not (names := certificate_names(path)):
            return self._revisions.get(path)
        id_ = state.versions.get(path, Version()).number
        revision = self._revisions.get(f"certificate:{','.join(names)}:{id_}")
        return revision and revision + id_  # The next certificate may be revoked before the next pass.

    def is_certificate_due(self, path: str, held: Version) -> bool:
        """Raises ProjectError, also if the certificate is due and could not be issued, or Outage."""
        return bool(self._request_certificate("check", path, id=held.number)["due"])

    def issue_certificate(self, path: str) -> Fetched:
        """Raises ProjectError or Outage."""
        data = self._request_certificate("issue", path)
        return Fetched({name: data[name] for name in CERTIFICATE_FIELDS}, Version(data["id"]))

    def names_removed_by_rollback(self, path: str, held: int, latest: int) -> set[str]:
        """Return the fields of the version ``held`` that a later restoration of an earlier version has removed."""

        def read(number: int) -> dict[str, Any]:
            try:
                return self._call(lambda client: read_version(client, self._mounts[path].api_path(path), number))[0]
            except ClientError as error:
                raise ProjectError("other", f"Cannot read {path}: {_one_line(error)}") from None

        if not 1 < held < latest or not (delivered := read(held)):
            return set()
        earlier, later = (
            list(filter(None, map(read, numbers[-_MAX_COMPARED_VERSIONS:])))
            for numbers in (range(1, held), range(held + 1, latest + 1))
        )
        return {name for fields in later if fields in earlier for name in delivered.keys() - fields.keys()}

    def connection_flags(self) -> list[str]:
        """Return the flags with which the CLI reaches and verifies the server from this host. Raises OSError."""
        credential = load_credential(self._machine)
        flags = {"address": credential.address, "namespace": credential.namespace}
        if credential.ca_pem:
            flags["ca-cert"] = os.path.join(credential.directory, "ca.pem")
            write_private(flags["ca-cert"], credential.ca_pem.encode())
        return [f"-{name}={value}" for name, value in flags.items() if value]

    def log_out(self) -> None:
        """Revoke the token, so that passes from cron do not accumulate them."""
        if self._client and not self._outage:
            with suppress(ClientError):
                self._client.write("auth/token/revoke-self")

    def _request_certificate(self, action: str, path: str, **fields: int) -> dict[str, Any]:
        def send(client: Client) -> dict[str, Any]:
            body = {"names": certificate_names(path), "time": int(time.time()), **fields}
            return client.request_data("POST", f"identity/machine-certificate/{action}", body=body)

        names = ",".join(certificate_names(path))
        try:
            return self._call(send)
        except ClientError as error:
            if isinstance(error, APIError) and error.status == 403:
                advice = (
                    "Its owner can run the next command, with all other names that the machine must keep: "
                    f"caveau machine tune {self._machine} -certificates={names}"
                )
                raise ProjectError("denied", f"This machine may not get a certificate for {names}. {advice}") from None
            raise self._failure(error, "certificate", f"Cannot get a certificate for {names}") from None

    def _failure(self, error: ClientError, reason: Reason, problem: str) -> ProjectError | Outage:
        if self._reported is not None or (isinstance(error, APIError) and error.status != 503):
            return ProjectError(reason, f"{problem}: {_one_line(error)}")
        self._outage = _one_line(error)  # The other projects of this pass need not wait for the same timeout.
        return Outage(self._outage)

    def _send_report(self, client: Client, body: dict[str, Any]) -> dict[str, Any]:
        """While nothing changes, a digest stands for the report and its response, which keeps the audit log small."""
        if self._receipt and self._receipt.body == body and (digest := self._receipt.data.get("digest")):
            with suppress(APIError):  # The server rejects it if it no longer has this host's report.
                short = {"unchanged_host": body["host"]}
                if client.request_data("POST", "identity/machine-report", body=short).get("digest") == digest:
                    return self._receipt.data
        self._receipt = _Receipt(body, client.request_data("POST", "identity/machine-report", body=body))
        return self._receipt.data

    def _read(self, client: Client, path: str, held: Version) -> Fetched:
        # The mount is looked up again after a failure, because it may have been upgraded or replaced.
        mount = self._mounts.pop(path, None) or find_mount(client, path)
        if not mount.is_kv:
            raise ProjectError("config", f'{path} is not a KV secret. For secrets with leases, use "caveau agent".')
        fields, metadata, _ = read_fields(client, mount, path)
        self._mounts[path] = mount
        offered = version_of(metadata)
        return Fetched(fields, offered, history_of(client, mount, path, held, offered))

    def _call(self, request: Callable[[Client], _T]) -> _T:
        try:
            return request(self._log_in())
        except APIError as error:
            if not (error.status == 403 and self._session and self._session.discard_invalid_token()):
                raise
        return request(self._log_in())

    def _log_in(self) -> Client:
        if not self._outage:
            try:
                self._session = self._session or MachineSession(self._machine, SuspendAwareClock())
                self._client = self._session.client()
            except (ClientError, CommandError) as error:
                self._outage = _one_line(error)
                if isinstance(error, LoginDenied) and self._session:
                    try:
                        OfflineCopies(self._session.credential).set_aside()
                    except OSError as failure:
                        self._outage += f" Its offline copies cannot be set aside: {failure.strerror}."
            else:
                return self._client
        raise Outage(self._outage)


def user_name() -> str:
    try:
        return pwd.getpwuid(os.geteuid()).pw_name
    except KeyError:
        return str(os.geteuid())


def split_versions(state: State) -> tuple[dict[str, int], dict[str, int]]:
    """Return the versions of the secrets by path, and the IDs of the certificates by their names."""
    secrets, certificates = {}, {}
    for path, version in state.versions.items():
        if names := certificate_names(path):
            certificates[",".join(names)] = version.number
        else:
            secrets[path] = version.number
    return secrets, certificates


def _summary(state: State) -> dict[str, Any]:
    failure = state.failure or ("pending" if state.is_command_due else "")
    versions, certificates = split_versions(state)
    details = {
        "certificates": certificates,
        "failure": failure,
        "edited": bool(state.edited_files),
        "files_only": not state.has_command,
    }
    if state.diagnosis and failure in ("command", "restart"):
        details |= _diagnosis_fields(state.diagnosis)
    return {"secrets": versions} | {name: value for name, value in details.items() if value}


def _diagnosis_fields(diagnosis: Diagnosis) -> dict[str, Any]:
    """The names come from labels, which can hold any text. Recreating only some services could cut off the others."""
    services, recreate = (
        list(filter(_SERVICE_NAME.fullmatch, names))[:_MAX_REPORTED_SERVICES]
        for names in (diagnosis.services, diagnosis.recreate)
    )
    is_complete = len(recreate) == len(diagnosis.recreate)
    return {"cause": diagnosis.cause, "services": services, "recreate": recreate if is_complete else []}


def _label(text: str, length: int) -> str:
    return "".join(character if character.isprintable() else "?" for character in text[-length:])


def _one_line(error: Exception) -> str:
    return " ".join((error.reason if isinstance(error, APIError) else str(error)).split())[:_MAX_MESSAGE_LENGTH]
