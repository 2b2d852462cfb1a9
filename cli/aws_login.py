"""AWS IAM login: signs a ``GetCallerIdentity`` request, which the server forwards to STS to identify the caller."""

from __future__ import annotations

import hashlib
import json
import os
from base64 import b64encode
from collections.abc import Mapping

from ..clouds.aws import files
from ..clouds.aws.signature import Credentials, sign_request
from ..clouds.aws_hosts import sts_host

_BODY = b"Action=GetCallerIdentity&Version=2011-06-15"
_FORM_CONTENT_TYPE = "application/x-www-form-urlencoded; charset=utf-8"
_CREDENTIAL_ENV_VARS = {
    "aws_access_key_id": "AWS_ACCESS_KEY_ID", "aws_secret_access_key": "AWS_SECRET_ACCESS_KEY",
    "aws_security_token": "AWS_SESSION_TOKEN",
}  # fmt: skip
_DEFAULT_REGION = "us-east-1"


def build_login_body(options: Mapping[str, str], now: float) -> dict[str, str]:
    """Build the login request body from the command's K=V ``options``. Raises ValueError if there are no
    credentials.
    """
    credentials = _find_credentials(options)
    region = options.get("region") or _DEFAULT_REGION
    host = sts_host(region)
    headers = {"host": host, "content-type": _FORM_CONTENT_TYPE}
    if value := options.get("header_value"):
        headers["x-vault-aws-iam-server-id"] = value
    signed_headers = sign_request(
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
        "iam_request_url": _encode_base64(f"https://{host}/".encode()),
        "iam_request_body": _encode_base64(_BODY),
        "iam_request_headers": _encode_base64(json.dumps(signed_headers).encode()),
    }
    return login | ({"role": options["role"]} if options.get("role") else {})


def _find_credentials(options: Mapping[str, str]) -> Credentials:
    """Return the AWS credentials from ``options``, the environment or the shared AWS files, in that order.

    Raises ValueError if there are none, or if the first source that has any is incomplete.
    """
    in_environment = {name: os.environ.get(variable, "") for name, variable in _CREDENTIAL_ENV_VARS.items()}
    for source in (options, in_environment):
        key, secret, session = (source.get(name, "") for name in _CREDENTIAL_ENV_VARS)
        if key and secret:
            return Credentials(key, secret, session)
        if key or secret or session:
            break
    else:
        if credentials := files.load_credentials():
            return credentials
    raise ValueError(
        "no AWS credentials found: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or set AWS_PROFILE "
        "to a profile in ~/.aws/credentials"
    )


def _encode_base64(text: bytes) -> str:
    return b64encode(text).decode()
