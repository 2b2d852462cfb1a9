"""Okta's Authentication API (https://developer.okta.com/docs/reference/api/authn/), and the groups of users."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from typing import Any
from urllib.parse import quote

import orjson

from ...framework.http_client import HttpClient, TransportError
from ...framework.messages import NOTHING
from ...framework.records import dataclass

_ABOUT_API_TOKEN = ("E0000005", "E0000006", "E0000011")
"""Codes of errors with status 401 or 403 that are not about the user's password or passcode."""
_PAGES = 50


class ApiError(Exception):
    """Okta cannot be reached, or answers with an error. The message is for operators."""


class Refused(Exception):
    """Okta does not accept a password or passcode. The message is for the user."""


@dataclass(frozen=True, slots=True)
class Factor:
    """A second factor of a user. ``kind`` is ``push`` or ``token:software:totp``, among others."""

    id: str
    kind: str
    provider: str


@dataclass(frozen=True, slots=True)
class Transaction:
    """How far a login at Okta is. ``status`` and ``result`` are Okta's own words. ``login``: the
    full name of the user, who may have typed a shorter one. ``number``: what the user must choose
    on their phone, if Okta demands this."""

    status: str
    user: str
    login: str = ""
    token: str = ""
    factors: tuple[Factor, ...] = ()
    result: str = ""
    number: int | None = None


class Okta:
    """The organization at ``url``. Its methods raise ApiError."""

    def __init__(self, client: HttpClient, url: str, api_token: str) -> None:
        self._client, self._base = client, f"{url}/api/v1/"
        self._headers = {"Accept": "application/json", "User-Agent": "caveau"}
        if api_token:
            self._headers["Authorization"] = f"SSWS {api_token}"

    async def log_in(self, username: str, password: str) -> Transaction:
        """Begin a login. Raises Refused."""
        return await self._proceed("authn", {"username": username, "password": password})

    async def verify(
        self, begun: Transaction, factor: Factor, passcode: str = "", *, forwarded_for: str = ""
    ) -> Transaction:
        """Check a passcode, or send a push. Called again, this asks for the result of the push. Raises Refused.

        ``forwarded_for``: the address that Okta shows to the user.
        """
        body = {"stateToken": begun.token} | ({"passCode": passcode} if passcode else {})
        headers = {"X-Forwarded-For": forwarded_for} if forwarded_for else {}
        answer = await self._proceed(f"authn/factors/{quote(factor.id, safe='')}/verify", body, headers)
        return replace(answer, user=begun.user, login=begun.login)

    async def groups(self, user: str) -> list[str]:
        """Return the names of the groups of a user."""
        found: list[str] = []
        url = f"{self._base}users/{quote(user, safe='')}/groups"
        for _ in range(_PAGES):
            links: dict[str, str] = {}
            page = await self._ask("GET", url, links=links)
            try:
                found += [str(each["profile"]["name"]) for each in page]
            except (KeyError, TypeError):
                raise ApiError("Okta's answer about groups cannot be read") from None
            if "next" not in links:
                break
            url = links["next"]
            if not url.startswith(self._base):  # it would get the API token
                raise ApiError("the next page of groups has another address")
        return found

    async def _proceed(self, path: str, body: Mapping[str, str], headers: Mapping[str, str] = NOTHING) -> Transaction:
        answer = await self._ask("POST", self._base + path, orjson.dumps(body), headers=headers)
        try:
            inner = answer.get("_embedded") or {}
            challenge = ((inner.get("factor") or {}).get("_embedded") or {}).get("challenge") or {}
            number, user = challenge.get("correctAnswer"), inner.get("user") or {}
            return Transaction(
                status=str(answer["status"]),
                user=str(user.get("id", "")),
                login=str((user.get("profile") or {}).get("login", "")),
                token=str(answer.get("stateToken", "")),
                factors=tuple(
                    Factor(str(each["id"]), str(each["factorType"]), str(each["provider"]))
                    for each in inner.get("factors") or ()
                ),
                result=str(answer.get("factorResult", "")),
                number=None if number is None else int(number),
            )
        except (AttributeError, KeyError, TypeError, ValueError):
            raise ApiError("Okta's answer cannot be read: check org_name and base_url") from None

    async def _ask(
        self,
        method: str,
        url: str,
        body: bytes | None = None,
        *,
        headers: Mapping[str, str] = NOTHING,
        links: dict[str, str] | None = None,
    ) -> Any:
        """Send a request and return the decoded JSON. Raises Refused."""
        kind = {"Content-Type": "application/json"} if body else {}
        try:
            response = await self._client.request(method, url, headers={**self._headers, **kind, **headers}, body=body)
            if links is not None:
                links |= response.links()
            answer = orjson.loads(response.body)
        except TransportError as error:
            raise ApiError(f"Okta cannot be reached: {error}") from None
        except orjson.JSONDecodeError:
            raise ApiError("Okta did not answer with JSON: check org_name and base_url") from None
        except ValueError:
            raise ApiError("Okta's response has a malformed Link header") from None
        if response.status == 200:
            return answer
        code, summary = (
            (str(answer.get(name, ""))[:200] for name in ("errorCode", "errorSummary"))
            if isinstance(answer, dict)
            else ("", "")
        )
        if response.status in (401, 403) and code not in _ABOUT_API_TOKEN:
            raise Refused(f"{summary} (code={code})")
        raise ApiError(f"Okta answered {response.status}: {summary or 'no reason given'} {code}".rstrip())
