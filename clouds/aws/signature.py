"""AWS Signature Version 4 (docs.aws.amazon.com/AmazonS3/latest/API/sig-v4-header-based-auth.html)."""

from __future__ import annotations

import hashlib
import hmac
from collections.abc import Mapping
from dataclasses import field
from datetime import UTC, datetime
from urllib.parse import quote

from ...common.records import record_class

EMPTY_BODY_DIGEST = hashlib.sha256().hexdigest()
"""The digest of an empty body."""


@record_class(frozen=True, slots=True)
class Credentials:
    key_id: str
    secret: str = field(repr=False)
    session: str = field(default="", repr=False)


def query_string(query: Mapping[str, str]) -> str:
    """Return the canonical query string: sorted and percent-encoded."""
    return "&".join(f"{quote(name, safe='')}={quote(value, safe='')}" for name, value in sorted(query.items()))


def sign_request(
    credentials: Credentials,
    region: str,
    now: float,
    method: str,
    path: str,
    query: Mapping[str, str],
    headers: Mapping[str, str],
    digest: str,
    service: str = "s3",
) -> dict[str, str]:
    """Sign a request, and return ``headers`` together with the signature headers.

    ``headers`` must include the host, and ``path`` must not be percent-encoded. ``digest`` is the hex SHA-256 of the
    body, and ``now`` is a Unix time.
    """
    time = datetime.fromtimestamp(now, UTC).strftime("%Y%m%dT%H%M%SZ")
    all_headers = {name.lower(): value.strip() for name, value in headers.items()}
    all_headers |= {"x-amz-content-sha256": digest, "x-amz-date": time}
    if credentials.session:
        all_headers["x-amz-security-token"] = credentials.session
    names = ";".join(sorted(all_headers))
    lines = "".join(f"{name}:{all_headers[name]}\n" for name in sorted(all_headers))
    canonical_request = "\n".join([method, quote(path), query_string(query), lines, names, digest])
    scope = f"{time[:8]}/{region}/{service}/aws4_request"
    string_to_sign = "\n".join(
        ["AWS4-HMAC-SHA256", time, scope, hashlib.sha256(canonical_request.encode()).hexdigest()]
    )
    key = f"AWS4{credentials.secret}".encode()
    for part in scope.split("/"):
        key = hmac.digest(key, part.encode(), "sha256")
    signature = hmac.new(key, string_to_sign.encode(), "sha256").hexdigest()
    all_headers["authorization"] = (
        f"AWS4-HMAC-SHA256 Credential={credentials.key_id}/{scope}, SignedHeaders={names}, Signature={signature}"
    )
    return all_headers
