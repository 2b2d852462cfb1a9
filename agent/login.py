"""Auto-auth: logs in, renews the token, writes it to the sinks, and logs in again before it expires."""

import logging
from collections.abc import Callable, Iterable
from json import dumps
from math import inf
from threading import Event

from ..cli.http.client import APIError, Client, ClientError
from ..common.backoff import Backoff
from ..common.logs.logs import values
from .config import AutoAuthConfig
from .errors import format_error
from .lifetimes import (
    MAX_SLEEP_SECONDS,
    RenewalPlan,
    SuspendAwareClock,
    plan_renewal,
)
from .methods import Method, NoCredentials
from .persistence import Persistence
from .sinks import Sink, SinkError, with_wrap_ttl
from .tokens import INVALID_TOKEN_STATUSES, Token, is_token_valid, look_up_token

_log = logging.getLogger("caveau.agent.auth")

_SINK_RETRY_SECONDS = 2.0
_MIN_BACKOFF, _MAX_BACKOFF = 1.0, 300.0
_SAVED_TOKEN_KEY = "token"


class LoginFailed(Exception):
    """The login failed, and the method has ``exit_on_err``."""


class Login:
    """The auto-auth loop.

    ``on_token`` is called with each new unwrapped token, and ``on_written`` once all sinks have it. If ``saved`` has
    the token of a previous agent run, that is tried first.
    """

    def __init__(
        self,
        config: AutoAuthConfig,
        client: Client,
        on_token: Callable[[str], None],
        on_written: Callable[[], None],
        saved: Persistence,
        clock: Callable[[], float] | None = None,
    ) -> None:
        self._config, self._client, self._clock = config, client, clock or SuspendAwareClock()
        self._on_token, self._on_written = on_token, on_written
        self._method: Method = config.method.method
        self._saved = saved
        self._restored_token = str(saved.restored.get(_SAVED_TOKEN_KEY, {}).get("token") or "")
        self._backoff = Backoff(config.method.min_backoff or _MIN_BACKOFF, config.method.max_backoff or _MAX_BACKOFF)
        self._consecutive_failures = 0
        self._sinks = [Sink(sink_config) for sink_config in config.sinks]
        self._woken, self._stopped = Event(), Event()
        self._token_check_requested = False
        self.successes = self.failures = 0

    def stop(self) -> None:
        """Signal the auto-auth loop to exit, and wake it if it is sleeping. This does not wait for it."""
        self._stopped.set()
        self._woken.set()

    def request_token_check(self) -> None:
        """Ask the loop to check whether the token is still valid, because the server has denied a request with it."""
        self._token_check_requested = True
        self._woken.set()

    def run(self) -> None:
        """Stay logged in until ``stop``. Raises LoginFailed."""
        while not self._stopped.is_set():
            requested = self._clock()  # The TTL may already run while the machine is suspended during the request.
            if (token := self._log_in()) is not None:
                self._maintain_token(token, requested)

    def _pause(self, seconds: float) -> None:
        """Sleep for ``seconds``, but at most ``MAX_SLEEP_SECONDS``, or until another thread wakes the loop."""
        self._woken.wait(min(seconds, MAX_SLEEP_SECONDS))
        self._woken.clear()

    def _retry_delay(self, retry_after: str = "") -> float:
        """Count a failure, and return the seconds to wait."""
        self._consecutive_failures += 1
        return self._backoff.capped_delay(self._consecutive_failures, retry_after)

    def _log_in(self) -> Token | None:
        """Log in and return the token. After an error, back off and return None."""
        _log.info("authenticating")
        try:
            token = self._new_token()
        except (ClientError, NoCredentials, OSError) as error:
            self.failures += 1
            if self._config.method.exit_on_err:
                raise LoginFailed(format_error(error)) from None
            pause = self._retry_delay(error.retry_after if isinstance(error, APIError) else "")
            _log.error("error authenticating", extra=values(error=format_error(error), backoff=f"{pause:.2f}s"))
            self._stopped.wait(pause)
            return None
        self.successes += 1
        _log.info("authentication successful")
        self._consecutive_failures = 0
        self._token_check_requested = False
        self._restored_token = ""
        if not token.wrapped:
            self._saved.put(_SAVED_TOKEN_KEY, {"token": token.text})
        return token

    def _new_token(self) -> Token:
        """Return the restored token if it is still valid, or else log in with the configured auth method."""
        if self._restored_token:
            try:
                return look_up_token(self._client, self._restored_token)
            except APIError as error:
                if error.status not in INVALID_TOKEN_STATUSES:
                    raise
                _log.info("the restored token has expired")
                self._restored_token = ""
        path, params = self._method.login(self._client)
        client = self._method.client(self._client)
        if not path:
            return look_up_token(client, params["token"])
        mount = f"{self._config.method.mount_path}/{path}"
        if seconds := self._config.method.wrap_ttl:
            wrapped = (with_wrap_ttl(client, seconds).write(mount, params) or {}).get("wrap_info")
            if not wrapped:
                raise NoCredentials("the server did not wrap the token")
            return Token(dumps(wrapped) + "\n", 0, renewable=False, wrapped=True)
        auth = (client.write(mount, params) or {}).get("auth") or {}
        if not auth.get("client_token"):
            raise NoCredentials("the login requires MFA, or the server returned no token")
        return Token(auth["client_token"], float(auth.get("lease_duration") or 0), bool(auth.get("renewable")))

    def _maintain_token(self, token: Token, requested: float) -> None:
        """Publish a token and keep renewing it. Returns when a new login is needed or the agent stops."""
        if not token.wrapped:
            self._on_token(token.text)
        unwritten = self._write_sinks(self._sinks, token.text)
        client = self._method.client(self._client).with_settings(token=token.text)
        check = self._method.check_seconds if self._config.enable_reauth_on_new_credentials else 0.0
        next_plan = (
            plan_renewal(requested, token.ttl, token.ttl, token.renewable) if token.ttl else RenewalPlan(inf, False, 0)
        )
        while True:
            now = self._clock()
            waits = [next_plan.due - now, *([_SINK_RETRY_SECONDS] if unwritten else []), *([check] if check else [])]
            self._pause(max(0.0, min(waits)))
            if self._stopped.is_set():
                return
            if check and self._has_new_credentials():
                _log.info("found new credentials, re-authenticating")
                return
            if self._token_check_requested and not token.wrapped:
                self._token_check_requested = False
                if not is_token_valid(client):
                    _log.info("the token is no longer valid, re-authenticating")
                    return
            if self._clock() >= next_plan.due:
                renewed = self._renew(client, token, next_plan) if next_plan.renews else None
                if renewed is None:
                    _log.info("the token can no longer be renewed, re-authenticating")
                    return
                next_plan = renewed
            if unwritten:  # This comes last, because a sink can be slow to fail.
                unwritten = self._write_sinks(unwritten, token.text)

    def _renew(self, client: Client, token: Token, current_plan: RenewalPlan) -> RenewalPlan | None:
        """Renew the token and return the next plan, which is a retry after a transient error.

        Returns None if the token has expired or was revoked.
        """
        requested = self._clock()
        try:
            auth = (client.write("auth/token/renew-self", {}) or {}).get("auth") or {}
        except ClientError as error:
            now = self._clock()
            if now >= current_plan.ends or (isinstance(error, APIError) and error.status in INVALID_TOKEN_STATUSES):
                _log.warning("cannot renew the token", extra=values(error=format_error(error)))
                return None
            # Retry-After is ignored, because the token and all of its leases could expire in the meantime.
            pause = min(self._retry_delay(), max(current_plan.ends - now, 0.0))
            _log.warning("cannot renew the token", extra=values(error=format_error(error), backoff=f"{pause:.2f}s"))
            return RenewalPlan(now + pause, True, current_plan.ends)
        self._consecutive_failures = 0
        _log.info("renewed the token")
        return plan_renewal(requested, float(auth.get("lease_duration") or 0), token.ttl, bool(auth.get("renewable")))

    def _has_new_credentials(self) -> bool:
        """Return whether the auth method has new credentials to log in with. If they cannot be read, log a warning and
        return False.
        """
        try:
            return self._method.has_new_credentials()
        except (OSError, NoCredentials) as error:
            _log.warning("cannot read the credentials", extra=values(error=format_error(error)))
            return False

    def _write_sinks(self, sinks: Iterable[Sink], text: str) -> list[Sink]:
        """Write the token to ``sinks``, and return those that failed."""
        failed = []
        for sink in sinks:
            try:
                sink.write(self._client, text)
                _log.info("token written", extra=values(path=str(sink.path)))
            except (ClientError, SinkError, OSError) as error:
                failed.append(sink)
                _log.error("cannot write to a sink", extra=values(path=str(sink.path), error=format_error(error)))
        if not failed:
            self._on_written()
        return failed
