"""The token that reads the secrets: that of the CLI, or one for which a machine logs in."""

# mypy: disable-error-code="explicit-override"

from __future__ import annotations

import time
from collections.abc import Callable
from contextlib import suppress
from math import inf
from typing import Any

from ..agent.held_secret import HeldSecret
from ..agent.lifetimes import RenewalPlan, is_temporary, plan_renewal
from ..agent.tokens import INVALID_TOKEN_STATUSES, Token, is_token_valid, look_up_token
from ..cli import token_store, values
from ..cli.http.client import APIError, Client, ClientError, retry_delay
from ..cli.http.settings import Settings
from ..cli.http.transport import Headers, Response, TransportError
from ..cli.machines.credentials import MachineCredential, load_credential

RENEWAL_THRESHOLD = 0.8
MACHINE_TIMEOUT_SECONDS = 20.0
_FIRST_LOOKUP_RETRIES = 6


class LoginDenied(ClientError):
    """The server itself has rejected the machine's credential."""


class Session:
    """Renews the CLI's token. When that expires, it looks for a new one, for example from ``caveau login``."""

    def __init__(self, client: Client, clock: Callable[[], float]) -> None:
        self._client, self._clock = client, clock
        self._token: HeldSecret | None = None

    @property
    def due(self) -> float:
        return self._token.plan.due if self._token else 0.0

    def client(self) -> Client:
        """Return a client with a token, after a renewal or login if one is due. Raises ClientError."""
        if self._token is None or (
            self.due <= self._clock() and not self._token.renew(self._client, self._clock, RENEWAL_THRESHOLD)
        ):
            requested = self._clock()
            text, ttl, renewable, _ = self._log_in()
            plan = plan_renewal(requested, ttl, ttl, renewable) if ttl else RenewalPlan(inf, False, 0)
            self._token = HeldSecret(None, plan, token=text, first_ttl=ttl)
        return self._client.with_settings(token=self._token.token)

    def discard_invalid_token(self) -> bool:
        """Return whether the token has expired or was revoked. If so, ``client`` obtains another."""
        if self._token and not is_token_valid(self._client.with_settings(token=self._token.token)):
            self._token = None
        return self._token is None

    def _log_in(self) -> Token:
        text = token_store.current_token()
        try:
            return self._look_up(text)
        except APIError as error:
            if is_temporary(error.status):
                raise
            return Token(text, 0, False)  # It may lack the default policy. If it is invalid, the reads will say so.

    def _look_up(self, text: str) -> Token:
        """Outlast a rate limit or an election at the start, where a failure is final."""
        for attempt in range(0 if self._token else _FIRST_LOOKUP_RETRIES):
            try:
                return look_up_token(self._client, text)
            except APIError as error:
                if error.status not in (429, 503) or (error.status == 503 and self._is_sealed()):
                    raise
                time.sleep(retry_delay(attempt + 1, error.retry_after))
        return look_up_token(self._client, text)

    def _is_sealed(self) -> bool:
        with suppress(ClientError):
            return bool(self._client.with_settings(namespace="").request_data("GET", "sys/seal-status").get("sealed"))
        return False


class _ServerOnlyClient(Client):
    """Treats any response that does not have the API's form, such as a proxy's error page, as a failed connection."""

    def __init__(self, settings: Settings, connection: Client) -> None:
        super().__init__(settings)
        self._connection = connection

    def with_settings(self, **changes: Any) -> Client:
        return _ServerOnlyClient(self.settings._replace(**changes), self._connection)

    def _send(self, method: str, url: str, headers: Headers, content: bytes | None) -> Response:
        response = self._connection._send(method, url, headers, content)
        with suppress(ValueError):
            match values.loads(response.body):
                case {"request_id": _, "lease_id": _}:
                    return response
                case {"errors": [*errors]} if response.status >= 400 and all(isinstance(text, str) for text in errors):
                    return response
        raise TransportError(f"the response with status {response.status} is not from the server")


def _client_of(credential: MachineCredential, timeout: float) -> Client:
    connection = credential.client(timeout)
    return _ServerOnlyClient(connection.settings, connection)


class MachineSession(Session):
    """Logs in with the credential of ``caveau machine join``. Raises CommandError if there is none."""

    def __init__(self, name: str, clock: Callable[[], float], timeout: float = MACHINE_TIMEOUT_SECONDS) -> None:
        self.credential, self._timeout = load_credential(name), timeout
        super().__init__(_client_of(self.credential, timeout), clock)

    def client(self) -> Client:
        if (credential := load_credential(self.credential.name)) != self.credential:  # The host has joined again.
            self.credential, self._client, self._token = credential, _client_of(credential, self._timeout), None
        return super().client()

    def _log_in(self) -> Token:
        try:
            auth = self.credential.log_in(self._client)
        except APIError as error:
            if error.status not in INVALID_TOKEN_STATUSES:
                raise
            name = self.credential.name
            raise LoginDenied(
                f"The server denied the login of the machine {name}: {error.reason}. If the machine still exists, get "
                f'a code with "caveau machine new-code {name}", and run "caveau machine join" on this host.'
            ) from None
        return Token(auth["client_token"], float(auth.get("lease_duration") or 0), bool(auth.get("renewable")))
