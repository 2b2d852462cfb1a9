"""Signed ``GetCallerIdentity`` requests. The client signs one with its AWS credentials, and STS tells who it is.

The request is rebuilt from the parts that STS verifies, so a client cannot make the server ask anything else.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Any
from urllib.parse import urlsplit

from ...clouds.aws.api import FORM, AwsApi, AwsError
from ...clouds.aws.arn import Principal
from ...clouds.aws.config import url as url_of
from ...clouds.aws_hosts import PARTITIONS, is_host_of, regional_host
from ...framework.base64text import decode
from ...framework.errors import InvalidRequest
from ...framework.jsontext import loads
from ...framework.records import dataclass
from .client import Client

SERVER_ID = "X-Vault-AWS-IAM-Server-ID"
_VERSION = "Version=[0-9-]{10}"
_BODY = re.compile(rf"Action=GetCallerIdentity&{_VERSION}|{_VERSION}&Action=GetCallerIdentity")
_AUTHORIZATION = re.compile(
    r"AWS4-HMAC-SHA256 +Credential=[^\s,/]+/[0-9]{8}/(?P<region>[a-z0-9-]+)/sts/aws4_request, *"
    r"SignedHeaders=(?P<signed>[a-z0-9;_-]+), *Signature=[0-9a-f]+"
)
_USUAL = frozenset(
    f"x-amz-{name}"
    for name in ("algorithm", "content-sha256", "credential", "date", "security-token", "signature", "signedheaders",
                 "user-agent")
)  # fmt: skip
_OURS = frozenset({"connection", "content-length", "expect", "host", "te", "trailer", "transfer-encoding", "upgrade"})
"""Headers that belong to the connection to STS, and not to the client's request."""


@dataclass(frozen=True, slots=True)
class Signed:
    """A request that a client has signed. ``region``: where its signature is valid."""

    region: str
    headers: Mapping[str, str]
    body: bytes


async def identify(api: AwsApi[Client], request: Signed) -> Principal:
    """Ask STS who has signed a request. Raises InvalidRequest."""
    config = api.config
    url = "" if config.use_sts_region_from_client else url_of(config.sts_endpoint)
    if not url:  # the global host accepts only signatures for the first region
        is_global = request.region == PARTITIONS["aws"].home and not config.use_sts_region_from_client
        url = f"https://{'sts.amazonaws.com' if is_global else regional_host('sts', request.region)}"
    try:
        answer = await api.send(url.rstrip("/") + "/", request.headers, request.body)
    except AwsError as error:
        raise error.during("error making upstream request") from None
    arn, user = (answer.findtext(f"GetCallerIdentityResult/{name}", "") for name in ("Arn", "UserId"))
    if answer.tag != "GetCallerIdentityResponse" or not user:
        raise InvalidRequest("error making upstream request: error parsing STS response")
    return Principal.parse(arn, user)


def parse(method: str, url: str, body: str, headers: Any, config: Client) -> Signed:
    """Check the parts of a signed request, as the client sends them. Raises InvalidRequest."""
    if method != "POST":
        raise InvalidRequest("invalid iam_http_request_method; currently only 'POST' is supported")
    host = _host(_decoded("iam_request_url", url), config)
    text = _decoded("iam_request_body", body)
    if not _BODY.fullmatch(text):
        raise InvalidRequest("iam_request_body must be Action=GetCallerIdentity&Version=2011-06-15")
    given = _headers(headers)
    if given.get("host", host).lower() != host:
        raise InvalidRequest("the header Host is not the host of iam_request_url")
    found = _AUTHORIZATION.fullmatch(given.get("authorization", ""))
    if found is None:
        raise InvalidRequest("missing Authorization header with a signature of version 4 for STS")
    signed = found["signed"].split(";")
    allowed = _USUAL | {name.lower() for name in config.allowed_sts_header_values}
    for name in given:
        if name.startswith("x-amz-") and name not in allowed:
            raise InvalidRequest(f"invalid request header: {name[:64]}")
    if wanted := config.iam_server_id_header_value:
        _check_server_id(given.get(SERVER_ID.lower(), ""), wanted, signed)
    sent = {name: given[name] for name in signed if name in given and name not in _OURS}
    sent |= {"host": host, "authorization": given["authorization"]}
    sent.setdefault("content-type", FORM)
    return Signed(found["region"], sent, text.encode())


def _host(url: str, config: Client) -> str:
    """Return the host for which a request was signed. It must be Amazon's STS, or the configured one."""
    try:
        parts = urlsplit(url)
        host = parts.netloc.lower()
    except ValueError:
        raise InvalidRequest("error parsing iam_request_url") from None
    if parts.scheme not in ("https", "http") or parts.path not in ("", "/") or parts.query or parts.fragment:
        raise InvalidRequest("iam_request_url must be the URL of STS, without a path or a query")
    if not is_host_of("sts", host) and host != urlsplit(url_of(config.sts_endpoint)).netloc.lower():
        raise InvalidRequest("iam_request_url is not the URL of STS")
    return host


def _check_server_id(value: str, wanted: str, signed: list[str]) -> None:
    problem = ""
    if not value:
        problem = f'missing header "{SERVER_ID}"'
    elif value != wanted:
        problem = f'expected "{wanted}" but got "{value[:255]}"'
    elif SERVER_ID.lower() not in signed:
        problem = "vault header wasn't signed"
    if problem:
        raise InvalidRequest(f"error validating {SERVER_ID} header: {problem}")


def _headers(raw: Any) -> dict[str, str]:
    """Return the headers with names in lower case. They are an object, or its JSON, or that in base64. A value is a
    text, or a list of texts."""
    if isinstance(raw, str):
        text = raw if raw.lstrip().startswith("{") else _decoded("iam_request_headers", raw)
        try:
            raw = loads(text.encode())
        except ValueError:
            raw = None
    if not isinstance(raw, dict):
        raise InvalidRequest("iam_request_headers must be a JSON object")
    found = {}
    for name, value in raw.items():
        values = [str(each) for each in (value if isinstance(value, list) else [value])]
        if name.lower() in found or not all(each.isascii() and each.isprintable() for each in (name, *values)):
            raise InvalidRequest(f"invalid request header: {name[:64]!r}")
        found[name.lower()] = ",".join(values)
    return found


def _decoded(name: str, text: str) -> str:
    problem = f"failed to base64 decode {name}"
    try:
        return decode(text, problem).decode()
    except UnicodeDecodeError:
        raise InvalidRequest(problem) from None
