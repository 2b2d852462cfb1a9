"""A client for Okta's Authentication API (https://developer.okta.com/docs/reference/api/authn/) and user groups."""

from collections.abc import Mapping
from dataclasses import replace
from typing import Any
from urllib.parse import quote

import orjson

from ...common.records import record_class
from ...framework.clients.http_client import HttpClient, TransportError
from ...framework.messages import NOTHING

_API_TOKEN_ERROR_CODES = ("E0000005", "E0000006", "E0000011")
"""Error codes in 401 and 403 responses that concern the API token, not the user's password or passcode."""
_MAX_PAGES = 50


class ApiError(Exception):
    """Okta is unreachable or returned an error. The message is intended for operators."""


class CredentialsRejected(Exception):
    """Okta rejected a password or passcode. The message is intended for the user."""


@record_class(frozen=True, slots=True)
class Factor:
    """An MFA factor of a user. ``kind`` is Okta's factor type, such as ``push`` or ``token:software:totp``."""

    id: str
    kind: str
    provider: str


@record_class(frozen=True, slots=True)
class Transaction:
    """The state of an Okta authentication transaction.

    ``status`` and ``result`` are Okta's ``status`` and ``factorResult``. ``login`` is the full username; the user may
    have typed a shorter form. ``number`` is the correct choice in a number challenge, if there is one.
    """

    status: str
    user: str
    login: str = ""
    token: str = ""
    factors: tuple[Factor, ...] = ()
    result: str = ""
    number: int | None = None


class Okta:
    """An API client for the Okta organization at ``url``. Its methods raise ApiError if a request fails."""

    def __init__(self, client: HttpClient, url: str, api_token: str) -> None:
        self._client, self._base = client, f"{url}/api/v1/"
        self._headers = {"Accept": "application/json"}
        if api_token:
            self._headers["Authorization"] = f"SSWS {api_token}"

    async def log_in(self, username: str, password: str) -> Transaction:
        """Start an authentication transaction. Raises CredentialsRejected if the password is wrong."""
        return await self._post_transaction("authn", {"username": username, "password": password})

    async def verify(
        self, transaction: Transaction, factor: Factor, passcode: str = "", *, forwarded_for: str = ""
    ) -> Transaction:
        """Verify a passcode or send a push notification. Calling this again polls for the result of the push.

        ``forwarded_for`` is the client address that Okta shows to the user. Raises CredentialsRejected if Okta rejects
        the passcode.
        """
        body = {"stateToken": transaction.token} | ({"passCode": passcode} if passcode else {})
        headers = {"X-Forwarded-For": forwarded_for} if forwarded_for else {}
        updated = await self._post_transaction(f"authn/factors/{quote(factor.id, safe='')}/verify", body, headers)
        return replace(updated, user=transaction.user, login=transaction.login)

    async def groups(self, user: str) -> list[str]:
        """Fetch the names of a user's groups."""
        names: list[str] = []
        url = f"{self._base}users/{quote(user, safe='')}/groups"
        for _ in range(_MAX_PAGES):
            links: dict[str, str] = {}
            page = await self._request_json("GET", url, links=links)
            try:
                names += [str(group["profile"]["name"]) for group in page]
            except KeyError, TypeError:
                raise ApiError("Okta's groups response cannot be read") from None
            if "next" not in links:
                break
            url = links["next"]
            if not url.startswith(self._base):  # The API token must not be sent to another host.
                raise ApiError("Okta's link to the next page of groups points outside the configured Okta URL")
        return names

    async def _post_transaction(
        self, path: str, body: Mapping[str, str], headers: Mapping[str, str] = NOTHING
    ) -> Transaction:
        """POST to the Authentication API and parse the response as a transaction."""
        response = await self._request_json("POST", self._base + path, orjson.dumps(body), headers=headers)
        try:
            embedded = response.get("_embedded") or {}
            challenge = ((embedded.get("factor") or {}).get("_embedded") or {}).get("challenge") or {}
            number, user = challenge.get("correctAnswer"), embedded.get("user") or {}
            return Transaction(
                status=str(response["status"]),
                user=str(user.get("id", "")),
                login=str((user.get("profile") or {}).get("login", "")),
                token=str(response.get("stateToken", "")),
                factors=tuple(
                    Factor(str(factor["id"]), str(factor["factorType"]), str(factor["provider"]))
                    for factor in embedded.get("factors") or ()
                ),
                result=str(response.get("factorResult", "")),
                number=None if number is None else int(number),
            )
        except AttributeError, KeyError, TypeError, ValueError:
            raise ApiError("Okta's response cannot be read: check org_name and base_url") from None

    async def _request_json(
        self,
        method: str,
        url: str,
        body: bytes | None = None,
        *,
        headers: Mapping[str, str] = NOTHING,
        links: dict[str, str] | None = None,
    ) -> Any:
        """Send a request and return the decoded JSON. ``links``, if given, is updated from the Link header.

        Raises CredentialsRejected if Okta rejects the user's credentials.
        """
        content_type = {"Content-Type": "application/json"} if body else {}
        try:
            response = await self._client.request(
                method, url, headers={**self._headers, **content_type, **headers}, body=body
            )
            if links is not None:
                links |= response.links()
            data = orjson.loads(response.body)
        except TransportError as error:
            raise ApiError(f"Okta cannot be reached: {error}") from None
        except orjson.JSONDecodeError:
            raise ApiError("Okta did not respond with JSON: check org_name and base_url") from None
        except ValueError:
            raise ApiError("Okta's response has a malformed Link header") from None
        if response.status == 200:
            return data
        code, summary = (
            (str(data.get(name, ""))[:200] for name in ("errorCode", "errorSummary"))
            if isinstance(data, dict)
            else ("", "")
        )
        if response.status in (401, 403) and code not in _API_TOKEN_ERROR_CODES:
            raise CredentialsRejected(f"{summary} (code={code})")
        raise ApiError(f"Okta returned {response.status}: {summary or 'no reason given'} {code}".rstrip())
