"""Signs a ``GetCallerIdentity`` request with AWS credentials. The server sends it to STS, to learn whose they are."""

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


def parameters(given: Mapping[str, str], now: float) -> dict[str, str]:
    """Return the parameters of the login request. ``given``: those of the command. Raises ValueError."""
    credentials = _credentials(given)
    region = given.get("region") or _MAIN
    host = sts_host(region)
    headers = {"host": host, "content-type": _FORM}
    if value := given.get("header_value"):
        headers["x-vault-aws-iam-server-id"] = value
    sent = signed(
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
        "iam_request_headers": _encoded(json.dumps(sent).encode()),
    }
    return login | ({"role": given["role"]} if given.get("role") else {})


def _credentials(given: Mapping[str, str]) -> Credentials:
    """Return the credentials in the command, in the environment, or in the files of Amazon's own tools. Raises
    ValueError."""
    in_environment = {name: os.environ.get(variable, "") for name, variable in _CREDENTIALS.items()}
    for source in (given, in_environment):
        key, secret, session = (source.get(name, "") for name in _CREDENTIALS)
        if key and secret:
            return Credentials(key, secret, session)
        if key or secret or session:
            break
    else:
        if found := files.credentials():
            return found
    raise ValueError(
        "there are no AWS credentials: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or AWS_PROFILE for those in"
        " ~/.aws/credentials"
    )


def _encoded(text: bytes) -> str:
    return b64encode(text).decode()
