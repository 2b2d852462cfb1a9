"""Requests to STS, IAM and EC2 (AWS Query protocol).

Without credentials in the configuration, the server's own are used, but only for Amazon's own hosts.
"""

from __future__ import annotations

import hashlib
import re
from collections.abc import Mapping, Sequence
from functools import partial
from typing import Generic, TypeVar
from urllib.parse import urlencode, urlsplit
from xml.etree import ElementTree

from ...framework.clock import Clock
from ...framework.errors import InvalidRequest, ServiceFailed
from ...framework.http_client import BaseHttpClient, TransportError
from ...framework.records import dataclass
from ...framework.retries import FAULTS, AwsRetries
from ..aws_hosts import partition, regional_host
from ..own_credentials import Permission, check_recipients
from .arn import Principal
from .config import AwsConfig, url
from .identity import OwnCredentials
from .signature import Credentials, signed

Element = ElementTree.Element
C = TypeVar("C", bound=AwsConfig)

FORM = "application/x-www-form-urlencoded; charset=utf-8"
MISSING = "NoSuchEntity"
"""The code of the error if a user, key or policy does not exist."""

_VERSIONS = {"sts": "2011-06-15", "iam": "2010-05-08", "ec2": "2016-11-15"}
_NAMESPACE = re.compile(r"""\sxmlns=("[^"]*"|'[^']*')""")
_ONCE = frozenset({"CreateUser", "CreateAccessKey"})
"""Actions that must not be repeated if they may have had an effect."""
_OF_OLD_THINGS = ("Delete", "Detach", "List", "Remove")
"""How the names of actions begin for which something that is missing has not just been created."""
_RETRIES = 3
_SESSION = 900  # lifetime of the credentials of an assumed role, in seconds
_RESERVE = 60
_MOST_PAGES = 1000


class AwsError(ServiceFailed):
    """AWS cannot be reached, or has answered with an error. ``code``: the error's name, such as ``NoSuchEntity``; empty
    if it has none. ``refused``: whether AWS has certainly done nothing."""

    def __init__(self, message: str, code: str = "", *, status: int = 0) -> None:
        super().__init__(message, temporary=AwsRetries(0, awaits_new=False).is_temporary(status, code.encode()))
        self.code = code
        self.refused = status not in (0, *FAULTS)


@dataclass(frozen=True, slots=True)
class AssumedRole:
    """A role with which another account is asked, or the same one with other rights."""

    arn: str
    external_id: str = ""
    session: str = "caveau"


class AwsApi(Generic[C]):
    """A client for AWS, with the credentials of assumed roles."""

    def __init__(self, config: C, clock: Clock, http: BaseHttpClient, *, server_credentials: Permission) -> None:
        """``server_credentials``: whether the server's own credentials may be used."""
        self.config = config
        self.now = clock.time
        self._clock, self._http = clock, http
        self._own, self._may_use_own = OwnCredentials(), server_credentials
        self._assumed: dict[AssumedRole, tuple[Credentials, float]] = {}

    async def iam(self, action: str, role: AssumedRole | None = None, place: str = "", /, **parameters: str) -> Element:
        """Ask IAM, and return the result of the action. ``place``: the partition of AWS, if it is not that of the
        configured region. Raises AwsError and InvalidRequest."""
        there = partition(place or self.config.partition)
        address = url(self.config.iam_endpoint) or f"https://{there.iam}"
        credentials = await self._credentials(role, address)
        answer = await self._ask("iam", address, there.home, credentials, action, parameters)
        result = answer.find(f"{action}Result")
        return answer if result is None else result  # many actions have no result

    async def iam_list(
        self, action: str, items: str, role: AssumedRole | None = None, /, **parameters: str
    ) -> list[Element]:
        """Ask IAM for a list, and return the items of all its pages. ``items``: the name of the list in the result."""
        found: list[Element] = []
        for _ in range(_MOST_PAGES):
            result = await self.iam(action, role, **parameters)
            found += result.iterfind(f"{items}/member")
            if result.findtext("IsTruncated") != "true":
                break
            parameters["Marker"] = result.findtext("Marker", "")
        return found

    async def ec2(
        self, region: str, endpoint: str, action: str, role: AssumedRole | None = None, **parameters: str
    ) -> Element:
        """Ask EC2 in a region, and return its answer. ``endpoint``: its address, if that is not Amazon's. Raises
        AwsError and InvalidRequest."""
        address = url(endpoint) or f"https://{regional_host('ec2', region)}"
        return await self._ask("ec2", address, region, await self._credentials(role, address), action, parameters)

    async def sts(self, action: str, **parameters: str) -> Element:
        """Ask STS with the configured credentials, and return the result of the action. Raises AwsError and
        InvalidRequest."""
        places = self.config.sts_places(self.config.partition)
        return await self._ask_sts(places, await self._configured(*(each for each, _ in places)), action, parameters)

    async def send(self, address: str, headers: Mapping[str, str], body: bytes, action: str = "") -> Element:
        """Send a signed request and return the XML of the answer. Raises AwsError."""
        retries = partial(
            AwsRetries,
            most=_RETRIES if self.config.max_retries < 0 else self.config.max_retries,
            repeatable=action not in _ONCE,
            awaits_new=not action.startswith(_OF_OLD_THINGS),
        )
        try:
            response = await self._http.request("POST", address, headers=headers, body=body, retries=retries)
        except TransportError as error:
            raise AwsError(f"AWS cannot be reached: {error}") from None
        found = _parse(response.body)
        if response.status != 200 or found is None:
            code, reason = _reason(found)
            raise AwsError(f"received error code {response.status} from AWS: {reason}", code, status=response.status)
        return found

    async def _configured(self, *urls: str) -> Credentials:
        """Return the credentials for requests to ``urls``: those of the configuration, or the server's own."""
        return self.config.credentials() or await own_credentials(
            self._own, self._clock, self._http, *urls, allowed=self._may_use_own
        )

    async def _credentials(self, role: AssumedRole | None, address: str) -> Credentials:
        """Return the credentials for a request to ``address``, which is sent with a role."""
        if role is None:
            return await self._configured(address)
        places = self.config.sts_places(Principal.parse(role.arn).partition)
        own = await self._configured(address, *(each for each, _ in places))
        now = self._clock.time()
        known = self._assumed.get(role)
        if known is None or known[1] <= now:
            parameters = {"RoleArn": role.arn, "RoleSessionName": role.session, "DurationSeconds": str(_SESSION)}
            if role.external_id:
                parameters["ExternalId"] = role.external_id
            result = await self._ask_sts(places, own, "AssumeRole", parameters)
            known = self._assumed[role] = temporary(result), now + _SESSION - _RESERVE
        return known[0]

    async def _ask_sts(
        self, places: Sequence[tuple[str, str]], credentials: Credentials, action: str, parameters: Mapping[str, str]
    ) -> Element:
        """Ask the first of several addresses of STS that answers."""
        for address, region in places[:-1]:
            try:
                return await self._result_of_sts(address, region, credentials, action, parameters)
            except AwsError as error:
                if error.refused:
                    raise
        return await self._result_of_sts(*places[-1], credentials, action, parameters)

    async def _result_of_sts(
        self, address: str, region: str, credentials: Credentials, action: str, parameters: Mapping[str, str]
    ) -> Element:
        answer = await self._ask("sts", address, region, credentials, action, parameters)
        result = answer.find(f"{action}Result")
        if result is None:
            raise AwsError(f"AWS has answered {action} without a result")
        return result

    async def _ask(
        self, service: str, address: str, region: str, credentials: Credentials, action: str,
        parameters: Mapping[str, str],
    ) -> Element:  # fmt: skip
        body = urlencode({"Action": action, "Version": _VERSIONS[service], **parameters}).encode()
        headers = signed(
            credentials, region, self._clock.time(), "POST", "/", {},
            {"host": urlsplit(address).netloc, "content-type": FORM}, hashlib.sha256(body).hexdigest(), service,
        )  # fmt: skip
        return await self.send(address.rstrip("/") + "/", headers, body, action)


async def own_credentials(
    own: OwnCredentials, clock: Clock, http: BaseHttpClient, *urls: str, allowed: Permission
) -> Credentials:
    """Return the server's own credentials for requests to ``urls``. Raises InvalidRequest."""
    try:
        found = await own.get(clock, http)
    except ValueError as error:
        raise AwsError(str(error)) from None
    if found is None:
        raise InvalidRequest("there are no credentials for AWS: set access_key and secret_key in its configuration")
    check_recipients("AWS", *urls, allowed=allowed)
    return found


def temporary(result: Element) -> Credentials:
    """Return the credentials in a result of STS. Raises AwsError."""
    key, secret, token = (
        result.findtext(f"Credentials/{name}", "") for name in ("AccessKeyId", "SecretAccessKey", "SessionToken")
    )
    if not (key and secret and token):
        raise AwsError("AWS has answered without credentials")
    return Credentials(key, secret, token)


def _parse(raw: bytes) -> Element | None:
    """Parse XML, and remove its namespace. Returns None for anything else."""
    text = raw.decode("utf-8", "replace")
    if "<!" in text:  # AWS sends no declarations; in them, a few bytes could define a text of any length
        return None
    try:
        return ElementTree.fromstring(_NAMESPACE.sub("", text, count=1))  # noqa: S314 # see above
    except ElementTree.ParseError:
        return None


def _reason(answer: Element | None) -> tuple[str, str]:
    """Return the code of an error, and what it says."""
    error = None if answer is None else answer.find(".//Error")
    if error is None:
        return "", "the answer is not XML that AWS documents"
    code = error.findtext("Code", "")
    return code, f"{code}: {error.findtext('Message', '')}"[:500]
