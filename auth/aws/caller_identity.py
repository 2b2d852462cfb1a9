"""Signed ``GetCallerIdentity`` requests. The client signs one with its AWS credentials, and STS identifies the signer.

The request is rebuilt from the parts that STS verifies, so a client cannot make the server send any other request.
"""

import re
from collections.abc import Mapping
from typing import Any
from urllib.parse import urlsplit

from ...clouds.aws.api import FORM_CONTENT_TYPE, AwsApi, AwsError
from ...clouds.aws.arn import Principal
from ...clouds.aws.config import normalize_url as url_of
from ...clouds.aws_hosts import PARTITIONS, is_service_host, regional_host
from ...common.errors import InvalidRequest
from ...common.records import record_class
from ...framework.formats.base64text import decode
from ...framework.formats.jsontext import loads
from .client import Client

SERVER_ID_HEADER = "X-Vault-AWS-IAM-Server-ID"
_VERSION = "Version=[0-9-]{10}"
_BODY = re.compile(rf"Action=GetCallerIdentity&{_VERSION}|{_VERSION}&Action=GetCallerIdentity")
_AUTHORIZATION = re.compile(
    r"AWS4-HMAC-SHA256 +Credential=[^\s,/]+/[0-9]{8}/(?P<region>[a-z0-9-]+)/sts/aws4_request, *"
    r"SignedHeaders=(?P<signed>[a-z0-9;_-]+), *Signature=[0-9a-f]+"
)
_DEFAULT_ALLOWED_HEADERS = frozenset(
    f"x-amz-{name}"
    for name in ("algorithm", "content-sha256", "credential", "date", "security-token", "signature", "signedheaders",
                 "user-agent")
)  # fmt: skip
_CONNECTION_HEADERS = frozenset(
    {"connection", "content-length", "expect", "host", "te", "trailer", "transfer-encoding", "upgrade"}
)
"""Headers that belong to the connection to STS, and are therefore not copied from the client's request."""


@record_class(frozen=True, slots=True)
class SignedRequest:
    """A request signed by a client. ``region`` is the region for which the signature is valid."""

    region: str
    headers: Mapping[str, str]
    body: bytes


async def identify(api: AwsApi[Client], request: SignedRequest) -> Principal:
    """Send a signed request to STS and return the principal that signed it. Raises InvalidRequest on failure."""
    config = api.config
    url = "" if config.use_sts_region_from_client else url_of(config.sts_endpoint)
    if not url:  # The global endpoint only accepts signatures for the home region.
        is_global = request.region == PARTITIONS["aws"].home and not config.use_sts_region_from_client
        url = f"https://{'sts.amazonaws.com' if is_global else regional_host('sts', request.region)}"
    try:
        response = await api.send(url.rstrip("/") + "/", request.headers, request.body)
    except AwsError as error:
        raise error.during("error making upstream request") from None
    arn, user_id = (response.findtext(f"GetCallerIdentityResult/{name}", "") for name in ("Arn", "UserId"))
    if response.tag != "GetCallerIdentityResponse" or not user_id:
        raise InvalidRequest("error making upstream request: error parsing STS response")
    return Principal.parse(arn, user_id)


def parse(method: str, url: str, body: str, headers: Any, config: Client) -> SignedRequest:
    """Validate the parts of a signed request from a login, and rebuild the request for STS.

    Raises InvalidRequest unless it is a SigV4-signed ``GetCallerIdentity`` POST whose headers are allowed.
    """
    if method != "POST":
        raise InvalidRequest("invalid iam_http_request_method; currently only 'POST' is supported")
    host = _parse_sts_host(_decode_base64("iam_request_url", url), config)
    text = _decode_base64("iam_request_body", body)
    if not _BODY.fullmatch(text):
        raise InvalidRequest("iam_request_body must be Action=GetCallerIdentity&Version=2011-06-15")
    client_headers = _parse_headers(headers)
    if client_headers.get("host", host).lower() != host:
        raise InvalidRequest("the Host header in iam_request_headers does not match the host of iam_request_url")
    authorization = _AUTHORIZATION.fullmatch(client_headers.get("authorization", ""))
    if authorization is None:
        raise InvalidRequest("missing Authorization header with a Signature Version 4 signature for STS")
    signed_headers = authorization["signed"].split(";")
    allowed = _DEFAULT_ALLOWED_HEADERS | {name.lower() for name in config.allowed_sts_header_values}
    for name in client_headers:
        if name.startswith("x-amz-") and name not in allowed:
            raise InvalidRequest(f"invalid request header: {name[:64]}")
    if server_id := config.iam_server_id_header_value:
        _check_server_id(client_headers.get(SERVER_ID_HEADER.lower(), ""), server_id, signed_headers)
    forwarded = {
        name: client_headers[name]
        for name in signed_headers
        if name in client_headers and name not in _CONNECTION_HEADERS
    }
    forwarded |= {"host": host, "authorization": client_headers["authorization"]}
    forwarded.setdefault("content-type", FORM_CONTENT_TYPE)
    return SignedRequest(authorization["region"], forwarded, text.encode())


def _parse_sts_host(url: str, config: Client) -> str:
    """Return the host of a signed request's URL. Raises InvalidRequest unless it is Amazon's or the configured STS."""
    try:
        parts = urlsplit(url)
        host = parts.netloc.lower()
    except ValueError:
        raise InvalidRequest("error parsing iam_request_url") from None
    if parts.scheme not in ("https", "http") or parts.path not in ("", "/") or parts.query or parts.fragment:
        raise InvalidRequest("iam_request_url must be the URL of STS, without a path or a query")
    if not is_service_host("sts", host) and host != urlsplit(url_of(config.sts_endpoint)).netloc.lower():
        raise InvalidRequest("iam_request_url is not an AWS STS endpoint or the configured sts_endpoint")
    return host


def _check_server_id(value: str, expected: str, signed_headers: list[str]) -> None:
    """Raise InvalidRequest unless the server ID header has the expected value and is covered by the signature."""
    problem = ""
    if not value:
        problem = f'missing header "{SERVER_ID_HEADER}"'
    elif value != expected:
        problem = f'expected "{expected}" but got "{value[:255]}"'
    elif SERVER_ID_HEADER.lower() not in signed_headers:
        problem = "vault header wasn't signed"
    if problem:
        raise InvalidRequest(f"error validating {SERVER_ID_HEADER} header: {problem}")


def _parse_headers(raw: Any) -> dict[str, str]:
    """Parse ``iam_request_headers`` into a dict with lowercase names.

    The input is an object, its JSON, or that JSON in base64. Each value is a string or a list of strings.
    """
    if isinstance(raw, str):
        text = raw if raw.lstrip().startswith("{") else _decode_base64("iam_request_headers", raw)
        try:
            raw = loads(text.encode())
        except ValueError:
            raw = None
    if not isinstance(raw, dict):
        raise InvalidRequest("iam_request_headers must be a JSON object")
    headers = {}
    for name, value in raw.items():
        values = [str(item) for item in (value if isinstance(value, list) else [value])]
        if name.lower() in headers or not all(item.isascii() and item.isprintable() for item in (name, *values)):
            raise InvalidRequest(f"invalid request header: {name[:64]!r}")
        headers[name.lower()] = ",".join(values)
    return headers


def _decode_base64(name: str, text: str) -> str:
    """Decode the base64 value of the parameter ``name`` as UTF-8. Raises InvalidRequest if it is malformed."""
    problem = f"failed to base64 decode {name}"
    try:
        return decode(text, problem).decode()
    except UnicodeDecodeError:
        raise InvalidRequest(problem) from None
