"""Queries the Kubernetes API server about tokens, namespaces and service accounts."""

import re
from collections.abc import Mapping
from typing import Any

from ...common.clock import Clock
from ...common.errors import LoginRefused, ServiceUnreachable
from ...framework.clients.json_api import ApiError
from ...framework.clients.kubernetes_api import ApiServer, path_of
from ...framework.problems import Job
from .config import REVIEW, REVIEWS_PATH, Config
from .tokens import ServiceAccount

_SERVICE = "the Kubernetes API server"
_REPLACED = "the service account was replaced by another one of the same name"
# How the API server reports a service account that is missing, replaced or being deleted. A TokenReview has no error
# codes, and the status 404 alone may come from a proxy whose API server is down.
_ACCOUNT_DELETED = re.compile(
    r'serviceaccounts? "[^"]+" not found|service ?account (UID \S+ does not match|\S+ has been deleted)', re.IGNORECASE
)


class AccountDeleted(LoginRefused):
    """The API server has reported that the service account no longer exists."""


class TokenReviewer(ApiServer):
    """An API server client for logins. Its methods raise ServiceUnreachable if the API server is unavailable."""

    def __init__(self, config: Config, clock: Clock, rejection: Job, *, server_credentials: bool) -> None:
        """``rejection`` fails while the API server rejects the reviewer token.

        See ``Context`` for ``server_credentials``.
        """
        super().__init__(config, config.token_reviewer_jwt, clock, server_credentials=server_credentials)
        self._rejection = rejection

    async def review(self, token: str, account: ServiceAccount, audience: str) -> None:
        """Raise LoginRefused unless a TokenReview confirms that the token is valid and belongs to ``account``."""
        spec: dict[str, Any] = {"token": token}
        if audiences := [audience] if audience else list(account.audiences):
            spec["audiences"] = audiences
        response = await self._call_api("POST", REVIEWS_PATH, token, REVIEW | {"spec": spec})
        self._rejection.clear()
        status = response.get("status")
        if not isinstance(status, dict) or status.get("authenticated") is not True:
            reason = status.get("error") if isinstance(status, dict) else ""
            error = AccountDeleted if _ACCOUNT_DELETED.search(str(reason)) else LoginRefused
            raise error(f"the API server does not accept the token: {reason or 'no reason given'}")
        user = status.get("user") or {}
        if user.get("username") != f"system:serviceaccount:{account.namespace}:{account.name}":
            raise LoginRefused("the API server reports that the token belongs to a different user")
        if user.get("uid") != account.uid:
            raise AccountDeleted(_REPLACED)
        if audience and audience not in (status.get("audiences") or [audience]):
            raise LoginRefused(f"the API server did not confirm the audience {audience!r}")

    async def confirm(self, account: ServiceAccount) -> None:
        """Read the service account. Raises AccountDeleted if it is gone, and LoginRefused if it cannot be read."""
        try:
            path = path_of("/api/v1/namespaces", account.namespace, "serviceaccounts", account.name)
            metadata = (await self.request("GET", path)).get("metadata")
        except ApiError as error:
            if error.upstream_status == 404 and _ACCOUNT_DELETED.search(error.code):
                raise AccountDeleted(str(error)) from None
            raise _login_error(error) from None
        uid = metadata.get("uid") if isinstance(metadata, dict) else None
        if not (uid and account.uid):
            raise LoginRefused("the UID of the service account is unknown")
        if uid != account.uid:
            raise AccountDeleted(_REPLACED)

    async def labels(self, namespace: str, token: str) -> Mapping[str, str]:
        """Fetch the labels of a namespace. Raises LoginRefused if the request is rejected."""
        return await self._fetch_metadata("labels", token, namespace)

    async def annotations(self, account: ServiceAccount, token: str) -> Mapping[str, str]:
        """Fetch the annotations of a service account. Raises LoginRefused if the request is rejected."""
        return await self._fetch_metadata("annotations", token, account.namespace, "serviceaccounts", account.name)

    async def _fetch_metadata(self, kind: str, token: str, *names: str) -> Mapping[str, str]:
        """Fetch the ``labels`` or ``annotations`` of the object at the path ``names`` under ``/api/v1/namespaces``."""
        try:
            path = path_of("/api/v1/namespaces", *names)
        except ApiError as error:
            raise LoginRefused(str(error)) from None
        metadata = (await self._call_api("GET", path, token)).get("metadata")
        values = metadata.get(kind) if isinstance(metadata, dict) else None
        return values if isinstance(values, dict) else {}

    async def _call_api(
        self, method: str, path: str, client_token: str, body: Mapping[str, Any] | None = None
    ) -> Mapping[str, Any]:
        """Call the API server, authenticating with ``client_token`` if there is no reviewer token.

        Raises ServiceUnreachable for temporary failures, and LoginRefused for other errors.
        """
        try:
            return await self.request(method, path, body, other_token=client_token)
        except ApiError as error:
            hint = ""
            # The verdict on the client's token is in a successful response, so a client cannot cause this problem.
            if self.has_token and (
                error.upstream_status == 401 or (error.upstream_status, path) == (403, REVIEWS_PATH)
            ):
                self._rejection.fail("the reviewer token is rejected, so no pod can log in", error)
            if error.upstream_status == 401 and not self.has_token:
                hint = (
                    "; set token_reviewer_jwt, because a client's token can call the API server only if that "
                    "is its audience"
                )
            raise _login_error(error, hint) from None


def _login_error(error: ApiError, hint: str = "") -> LoginRefused | ServiceUnreachable:
    if error.upstream_status in (0, 429) or error.upstream_status >= 500:
        return ServiceUnreachable(_SERVICE, str(error))
    return LoginRefused(f"{error}{hint}")
