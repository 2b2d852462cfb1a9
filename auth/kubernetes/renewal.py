"""Checks whether the service account of a login has been deleted when its token is renewed.

The server reads the service account from the API server. ``system:auth-delegator`` does not allow that, so the fallback
is another TokenReview of the login's JWT. The JWT is a reusable credential, and is stored only for that fallback.
"""

import asyncio
import logging
from contextlib import suppress

from ...common.errors import InvalidRequest, LoginRefused, ServiceUnreachable
from ...framework import Auth
from .api import AccountDeleted, TokenReviewer
from .config import Config
from .tokens import ServiceAccount, parse

_log = logging.getLogger(__name__)
_WARNING_INTERVAL_SECONDS = 60.0  # A cluster may renew thousands of tokens in this time.
_CHECK_TIMEOUT_SECONDS = 5.0  # The token must not expire, nor its client give up, while the API server is silent.


class UncheckedRenewals:
    """Tells the operator that a mount renews tokens without a check."""

    def __init__(self) -> None:
        self._warned_at = float("-inf")

    def warn(self, mount_point: str, problem: str, now: float) -> None:
        """Log a warning, unless one was logged recently. ``now`` is the monotonic time."""
        if now - self._warned_at >= _WARNING_INTERVAL_SECONDS:
            self._warned_at = now
            _log.warning("%s renews tokens without checking their service accounts: %s", mount_point, problem)


async def data_for_renewal(server: TokenReviewer, account: ServiceAccount, jwt: str) -> dict[str, str]:
    """Return what ``check_account`` needs in ``Auth.internal``, after a successful TokenReview of ``jwt``."""
    if server.has_token:
        with suppress(LoginRefused, ServiceUnreachable):
            await server.confirm(account)
            return {}
    return {"jwt": jwt}


async def check_account(server: TokenReviewer, config: Config, auth: Auth, now: float) -> str:
    """Raise InvalidRequest if the API server reports that the login's service account is gone.

    Returns why the account could not be checked, or an empty string if it exists. A failed check must not prevent the
    renewal, because clients then abandon the token, and running pods lose their leases.
    """
    try:
        async with asyncio.timeout(_CHECK_TIMEOUT_SECONDS):
            await _confirm_account(server, config, auth, now)
    except AccountDeleted:
        raise InvalidRequest(
            "the service account of this token has been deleted, so the token cannot be renewed"
        ) from None
    except LoginRefused as error:
        return f"allow the reviewer token to get service accounts ({error.reason})"
    except ServiceUnreachable as error:
        return error.reason
    except TimeoutError:
        return f"the API server did not respond within {_CHECK_TIMEOUT_SECONDS:g} seconds"
    return ""


async def _confirm_account(server: TokenReviewer, config: Config, auth: Auth, now: float) -> None:
    if jwt := auth.internal.get("jwt"):
        try:
            await server.review(jwt, parse(jwt, config, "", now), "")
        except AccountDeleted:
            raise
        except LoginRefused:
            pass  # The JWT may have expired or lost its pod, and the permission may have been granted since the login.
        else:
            return
    # Tokens from Vault have this metadata too.
    namespace, name, uid = (auth.meta.get(f"service_account_{part}", "") for part in ("namespace", "name", "uid"))
    await server.confirm(ServiceAccount(namespace, name, uid))
