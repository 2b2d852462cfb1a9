"""A client for STS, IAM and EC2 (AWS Query protocol).

If the configuration has no credentials, the server's ambient credentials are used, but only for Amazon's own hosts.
"""

import hashlib
import re
from collections.abc import Mapping, Sequence
from functools import partial
from urllib.parse import urlencode, urlsplit
from xml.etree import ElementTree

from ...common.clock import Clock
from ...common.errors import InvalidRequest, ServiceFailed
from ...common.records import record_class
from ...framework.clients.http_client import BaseHttpClient, TransportError
from ...framework.clients.retries import TRANSIENT_STATUSES, AwsRetries
from ..aws_hosts import get_partition, regional_host
from ..server_credentials import Permission, check_recipients
from .arn import Principal
from .config import AwsConfig, normalize_url
from .identity import AmbientCredentials
from .signature import Credentials, sign_request

Element = ElementTree.Element

FORM_CONTENT_TYPE = "application/x-www-form-urlencoded; charset=utf-8"
NO_SUCH_ENTITY = "NoSuchEntity"
"""The error code for a user, key or policy that does not exist."""

_VERSIONS = {"sts": "2011-06-15", "iam": "2010-05-08", "ec2": "2016-11-15"}
_NAMESPACE = re.compile(r"""\sxmlns=("[^"]*"|'[^']*')""")
_NON_IDEMPOTENT_ACTIONS = frozenset({"CreateUser", "CreateAccessKey"})
"""Actions that must not be retried if they may have taken effect."""
_EXISTING_ENTITY_ACTIONS = ("Delete", "Detach", "List", "Remove")
"""Prefixes of the actions for which a missing entity is not retried as an eventual consistency delay."""
_DEFAULT_MAX_RETRIES = 3
_SESSION_TTL_SECONDS = 900  # Lifetime of assumed role credentials.
_EXPIRY_MARGIN_SECONDS = 60
_MAX_PAGES = 1000


class AwsError(ServiceFailed):
    """AWS is unreachable or returned an error.

    ``code`` is the AWS error code, such as ``NoSuchEntity``, or empty. ``refused`` is true if AWS definitely did not
    perform the action.
    """

    def __init__(self, message: str, code: str = "", *, status: int = 0) -> None:
        super().__init__(message, temporary=AwsRetries(0, awaits_new=False).is_temporary(status, code.encode()))
        self.code = code
        self.refused = status not in (0, *TRANSIENT_STATUSES)


@record_class(frozen=True, slots=True)
class AssumedRole:
    """An IAM role to assume, for access to another account or for different permissions in the same one."""

    arn: str
    external_id: str = ""
    session: str = "caveau"


class AwsApi[C: AwsConfig]:
    """An AWS client that caches the credentials of assumed roles."""

    def __init__(self, config: C, clock: Clock, http: BaseHttpClient, *, server_credentials: Permission) -> None:
        """Create a client. ``server_credentials`` controls whether the server's ambient credentials may be used."""
        self.config = config
        self.now = clock.time
        self._clock, self._http = clock, http
        self._ambient_credentials, self._ambient_permission = AmbientCredentials(), server_credentials
        self._assumed: dict[AssumedRole, tuple[Credentials, float]] = {}

    async def iam(
        self, action: str, role: AssumedRole | None = None, partition_name: str = "", /, **parameters: str
    ) -> Element:
        """Call an IAM action, optionally as an assumed ``role``, and return its result element.

        ``partition_name`` defaults to the partition of the configured region. Raises AwsError or InvalidRequest on
        failure.
        """
        target = get_partition(partition_name or self.config.partition)
        address = normalize_url(self.config.iam_endpoint) or f"https://{target.iam}"
        credentials = await self._request_credentials(role, address)
        response = await self._call("iam", address, target.home, credentials, action, parameters)
        result = response.find(f"{action}Result")
        return response if result is None else result  # Many actions have no result element.

    async def iam_list(
        self, action: str, items: str, role: AssumedRole | None = None, /, **parameters: str
    ) -> list[Element]:
        """Call a paginated IAM action, and return the members of the list named ``items`` from all pages."""
        members: list[Element] = []
        for _ in range(_MAX_PAGES):
            result = await self.iam(action, role, **parameters)
            members += result.iterfind(f"{items}/member")
            if result.findtext("IsTruncated") != "true":
                break
            parameters["Marker"] = result.findtext("Marker", "")
        return members

    async def ec2(
        self, region: str, endpoint: str, action: str, role: AssumedRole | None = None, **parameters: str
    ) -> Element:
        """Call an EC2 action in a region and return the response. ``endpoint``, if set, replaces Amazon's URL.

        Raises AwsError or InvalidRequest on failure.
        """
        address = normalize_url(endpoint) or f"https://{regional_host('ec2', region)}"
        return await self._call(
            "ec2", address, region, await self._request_credentials(role, address), action, parameters
        )

    async def sts(self, action: str, **parameters: str) -> Element:
        """Call an STS action with the configured credentials and return its result element.

        Raises AwsError or InvalidRequest on failure.
        """
        endpoints = self.config.sts_endpoints(self.config.partition)
        return await self._call_sts(
            endpoints, await self._base_credentials(*(endpoint for endpoint, _ in endpoints)), action, parameters
        )

    async def send(self, address: str, headers: Mapping[str, str], body: bytes, action: str = "") -> Element:
        """Send a signed request, with retries, and return the parsed XML response. Raises AwsError on failure."""
        retries = partial(
            AwsRetries,
            most=_DEFAULT_MAX_RETRIES if self.config.max_retries < 0 else self.config.max_retries,
            repeatable=action not in _NON_IDEMPOTENT_ACTIONS,
            awaits_new=not action.startswith(_EXISTING_ENTITY_ACTIONS),
        )
        try:
            response = await self._http.request("POST", address, headers=headers, body=body, retries=retries)
        except TransportError as error:
            raise AwsError(f"AWS cannot be reached: {error}") from None
        root = _parse_xml(response.body)
        if response.status != 200 or root is None:
            code, reason = _parse_error(root)
            raise AwsError(f"received error code {response.status} from AWS: {reason}", code, status=response.status)
        return root

    async def _base_credentials(self, *urls: str) -> Credentials:
        """Return the configured credentials, or else the server's ambient credentials if they may be sent to
        ``urls``.
        """
        return self.config.credentials() or await get_ambient_credentials(
            self._ambient_credentials, self._clock, self._http, *urls, allowed=self._ambient_permission
        )

    async def _request_credentials(self, role: AssumedRole | None, address: str) -> Credentials:
        """Return the credentials for a request to ``address``, assuming ``role`` if one is given."""
        if role is None:
            return await self._base_credentials(address)
        endpoints = self.config.sts_endpoints(Principal.parse(role.arn).partition)
        source_credentials = await self._base_credentials(address, *(endpoint for endpoint, _ in endpoints))
        now = self._clock.time()
        cached = self._assumed.get(role)
        if cached is None or cached[1] <= now:
            parameters = {
                "RoleArn": role.arn,
                "RoleSessionName": role.session,
                "DurationSeconds": str(_SESSION_TTL_SECONDS),
            }
            if role.external_id:
                parameters["ExternalId"] = role.external_id
            result = await self._call_sts(endpoints, source_credentials, "AssumeRole", parameters)
            cached = self._assumed[role] = (
                parse_sts_credentials(result),
                now + _SESSION_TTL_SECONDS - _EXPIRY_MARGIN_SECONDS,
            )
        return cached[0]

    async def _call_sts(
        self, endpoints: Sequence[tuple[str, str]], credentials: Credentials, action: str, parameters: Mapping[str, str]
    ) -> Element:
        """Call an STS action, failing over to the next endpoint if one is unavailable."""
        for address, region in endpoints[:-1]:
            try:
                return await self._call_sts_endpoint(address, region, credentials, action, parameters)
            except AwsError as error:
                if error.refused:
                    raise
        return await self._call_sts_endpoint(*endpoints[-1], credentials, action, parameters)

    async def _call_sts_endpoint(
        self, address: str, region: str, credentials: Credentials, action: str, parameters: Mapping[str, str]
    ) -> Element:
        """Call an action at one STS endpoint and return its result element."""
        response = await self._call("sts", address, region, credentials, action, parameters)
        result = response.find(f"{action}Result")
        if result is None:
            raise AwsError(f"the AWS response to {action} contains no result")
        return result

    async def _call(
        self, service: str, address: str, region: str, credentials: Credentials, action: str,
        parameters: Mapping[str, str],
    ) -> Element:  # fmt: skip
        """Sign and send a Query API request, and return the parsed response."""
        body = urlencode({"Action": action, "Version": _VERSIONS[service], **parameters}).encode()
        headers = sign_request(
            credentials,
            region,
            self._clock.time(),
            "POST",
            "/",
            {},
            {"host": urlsplit(address).netloc, "content-type": FORM_CONTENT_TYPE},
            hashlib.sha256(body).hexdigest(),
            service,
        )
        return await self.send(address.rstrip("/") + "/", headers, body, action)


async def get_ambient_credentials(
    provider: AmbientCredentials, clock: Clock, http: BaseHttpClient, *urls: str, allowed: Permission
) -> Credentials:
    """Return the server's ambient credentials for requests to ``urls``.

    Raises InvalidRequest if there are none, or if they may not be sent there.
    """
    try:
        credentials = await provider.get(clock, http)
    except ValueError as error:
        raise AwsError(str(error)) from None
    if credentials is None:
        raise InvalidRequest("no AWS credentials are available: set access_key and secret_key in the configuration")
    check_recipients("AWS", *urls, allowed=allowed)
    return credentials


def parse_sts_credentials(result: Element) -> Credentials:
    """Extract the temporary credentials from an STS result. Raises AwsError if they are missing."""
    key, secret, token = (
        result.findtext(f"Credentials/{name}", "") for name in ("AccessKeyId", "SecretAccessKey", "SessionToken")
    )
    if not (key and secret and token):
        raise AwsError("the AWS response contains no credentials")
    return Credentials(key, secret, token)


def _parse_xml(raw: bytes) -> Element | None:
    """Parse an XML response and strip its namespace. Return None if it is malformed or contains declarations."""
    text = raw.decode("utf-8", "replace")
    if "<!" in text:  # AWS never sends DTD declarations, and they would allow entity expansion attacks.
        return None
    try:
        return ElementTree.fromstring(_NAMESPACE.sub("", text, count=1))  # noqa: S314 # see above
    except ElementTree.ParseError:
        return None


def _parse_error(response: Element | None) -> tuple[str, str]:
    """Return the error code and message of an error response."""
    error = None if response is None else response.find(".//Error")
    if error is None:
        return "", "the response is not in the expected XML format"
    code = error.findtext("Code", "")
    return code, f"{code}: {error.findtext('Message', '')}"[:500]
