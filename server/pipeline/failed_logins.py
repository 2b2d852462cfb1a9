"""Logs failed logins for tools such as fail2ban. The line's format is stable, and has no text from the client."""

import logging
from collections.abc import Sequence
from typing import Final

from ...common.logs import logs
from ...common.logs.floods import FloodSummary
from .call import Call

_log = logging.getLogger("caveau.server.login")
_LOGINS_OUTSIDE_AUTH_METHODS: Final = frozenset({"identity/passkey/login", "sys/mfa/validate"})
_POLL_ROUTE: Final = "oidc/poll"  # returns errors until the user has logged in at the provider


class FailedLogins:
    def __init__(self) -> None:
        self._unchecked = FloodSummary(_log_summary)

    def log_if_login(self, call: Call) -> None:
        """Log a request that was rejected or denied, if it is a step of a login."""
        request, route = call.request, call.route
        if call.needs_token or request.parent is not None:
            return
        if request.path in _LOGINS_OUTSIDE_AUTH_METHODS:
            method = request.path
        elif call.mount.entry.table == "auth" and route.writes and route.template != _POLL_ROUTE:
            method = call.mount.point
        else:
            return
        if call.has_reached_engine or self._unchecked.admit(request.remote_address):
            line = logs.values(client_address=request.remote_address, method=call.tenant.namespace.path + method)
            _log.info("login failed", extra=line)


def _log_summary(count: int, addresses: Sequence[str]) -> None:
    _log.info("more logins were refused unchecked", extra=logs.values(count=count, addresses=",".join(addresses)))
