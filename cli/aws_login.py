"""AWS IAM login: signs a ``GetCallerIdentity`` request, which the server forwards to STS to identify the caller."""

from __future__ import annotations

import hashlib
import json
import os
from base64 import b64encode
from collections.abc import Mapping

from ..clouds.aws import files
from ..clouds.aws.signature import Credentials, signed
from ..clouds.aws_hosts import sts_host

_BODY = b"Action=GetCallerIdentity&Version=2011-06-15"
_FORM = "application/x-www-form-urlencoded; charset=utf-8"
_CREDENTIALS = {
    "aws_access_key_id": "AWS_ACCESS_KEY_ID", "aws_secret_access_key": "AWS_SECRET_ACCESS_KEY",
    "aws_security_token": "AWS_SESSION_TOKEN",
}  # fmt: skip
_MAIN = "us-east-1"


def parameters(options: Mapping[str, str], now: float) -> dict[str, str]:
    """Build the login request body from the command's K=V ``options``. Raises ValueError if there are no
    credentials.
    """
    credentials = _credentials(options)
    region = options.get("region") or _MAIN
    host = sts_host(region)
    headers = {"host": host, "content-type": _FORM}
    if value := options.get("header_value"):
        headers["x-vault-aws-iam-server-id"] = value
    signed_headers = signed(
        credentials,
        region,
        now,
        "POST",
        "/",
        {},
        headers,
        hashlib.sha256(_BODY).hexdigest(),
        "sts",
    )
    login = {
        "iam_http_request_method": "POST",
        "iam_request_url": _encoded(f"https://{host}/".encode()),
        "iam_request_body": _encoded(_BODY),
        "iam_request_headers": _encoded(json.dumps(signed_headers).encode()),
    }
    return login | ({"role": options["role"]} if options.get("role") else {})


def _credentials(options: Mapping[str, str]) -> Credentials:
    """Return the AWS credentials from ``options``, the environment or the shared AWS files, in that order.

    Raises ValueError if there are none, or if the first source that has any is incomplete.
    """
    in_environment = {name: os.environ.get(variable, "") for name, variable in _CREDENTIALS.items()}
    for source in (options, in_environment):
        key, secret, session = (source.get(name, "") for name in _CREDENTIALS)
        if key and secret:
            return Credentials(key, secret, session)
        if key or secret or session:
            break
    else:
        if credentials := files.credentials():
            return credentials
    raise ValueError(
        "there are no AWS credentials: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or AWS_PROFILE for those in"
        " ~/.aws/credentials"
    )


def _encoded(text: bytes) -> str:
    return b64encode(text).decode()
