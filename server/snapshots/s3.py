"""Buckets with Amazon's S3 protocol: AWS, MinIO, Ceph, Garage, and Google Cloud Storage in interoperability mode."""

from __future__ import annotations

import asyncio
import hashlib
import html
import os
import re
from base64 import b64encode
from collections.abc import AsyncGenerator, AsyncIterator, Mapping
from contextlib import aclosing, asynccontextmanager, suppress
from dataclasses import field
from pathlib import Path
from typing import IO, TYPE_CHECKING, Any
from urllib.parse import quote

from ...clouds.aws.identity import OwnCredentials, has_role
from ...clouds.aws.signature import EMPTY, Credentials, query_string, signed
from ...clouds.aws_hosts import PARTITIONS, partition_of
from ...framework.clock import Clock
from ...framework.errors import InvalidRequest, StoreError
from ...framework.http_client import HttpClient, TransportError, read_body
from ...framework.records import dataclass
from ...framework.retries import AwsRetries

if TYPE_CHECKING:
    from aiohttp import ClientResponse

_PART = 1 << 20
_SECONDS = 3600.0  # timeout for an upload
_RETRY_SECONDS = 60.0  # within which a request that the bucket refuses for now is repeated
_SILENT = 120.0  # timeout without any data, in seconds
_LONGEST = 4 << 20  # bytes; a listing has up to a thousand names
_NAME = re.compile(r"[a-z0-9][a-z0-9.-]{1,61}[a-z0-9]")
_REGION = re.compile(r"[a-z0-9-]{1,64}")
_HOST = re.compile(r"(\[[0-9a-f:.]+\]|[A-Za-z0-9.-]+)(:[0-9]{1,5})?")
_NO_CREDENTIALS = "aws_access_key_id and aws_secret_access_key are required, here or in the environment"


class _Denied(StoreError):
    """The credentials do not permit the operation."""


@dataclass(frozen=True, slots=True)
class Bucket:
    name: str
    folder: str  # of the snapshots; it ends in a slash, or is empty
    region: str
    credentials: Credentials | None  # None: those of the server's own role
    host: str  # with the port, unless it is AWS's default
    path_style: bool
    tls: bool
    encryption: Mapping[str, str]  # the headers that request encryption at rest
    own: OwnCredentials = field(default_factory=OwnCredentials)

    def url(self, name: str) -> str:
        return f"s3://{self.name}/{self.folder}{name}"

    async def put(self, clock: Clock, name: str, file: Path) -> None:
        """Upload a file. The bucket verifies its digests."""
        with await asyncio.to_thread(file.open, "rb") as content:
            digest, md5 = await asyncio.to_thread(_digests, content)
            headers = {
                "content-length": str(content.tell()), "content-type": "application/gzip", "content-md5": md5,
                **self.encryption,
            }  # fmt: skip
            async with self._ask(clock, "PUT", name, headers=headers, digest=digest, body=content):
                pass
        with suppress(_Denied):  # if the credentials only permit writes
            async with self._ask(clock, "HEAD", name) as answer:
                if answer.headers.get("Content-Length") != headers["content-length"]:
                    raise StoreError(f"{self.url(name)}: the object in the bucket has another size")

    async def delete(self, clock: Clock, name: str) -> None:
        async with self._ask(clock, "DELETE", name):
            pass

    async def names(self, clock: Clock, prefix: str) -> list[str]:
        found: list[str] = []
        query = {"list-type": "2", "prefix": self.folder + prefix}
        while True:
            async with self._ask(clock, "GET", "", query=query) as answer:
                text = (await _whole(answer)).decode("utf-8", "replace")
            found += map(html.unescape, re.findall(r"<Key>([^<]*)</Key>", text))
            more = re.search(r"<NextContinuationToken>([^<]+)</NextContinuationToken>", text)
            if more is None:
                return [key.removeprefix(self.folder) for key in found]
            query["continuation-token"] = html.unescape(more[1])

    async def _credentials(self, clock: Clock, http: HttpClient) -> Credentials:
        try:
            found = self.credentials or await self.own.get(clock, http)
        except ValueError as error:
            raise StoreError(str(error)) from None
        if found is None:
            raise StoreError(_NO_CREDENTIALS)
        return found

    @asynccontextmanager
    async def _ask(
        self,
        clock: Clock,
        method: str,
        name: str,
        *,
        query: Mapping[str, str] | None = None,
        headers: Mapping[str, str] | None = None,
        digest: str = EMPTY,
        body: IO[bytes] | None = None,
    ) -> AsyncIterator[ClientResponse]:
        """Send a request, and again if the bucket refuses it for now (docs.aws.amazon.com/AmazonS3/latest/userguide/
        optimizing-performance-guidelines.html)."""
        key = self.folder + name if name else ""
        host = self.host if self.path_style else f"{self.name}.{self.host}"
        path = f"/{self.name}/{key}" if self.path_style else f"/{key}"
        url = f"{'https' if self.tls else 'http'}://{host}{quote(path)}" + (f"?{query_string(query)}" if query else "")
        retries, http = AwsRetries(_RETRY_SECONDS), HttpClient()
        try:
            sent = signed(
                await self._credentials(clock, http), self.region, clock.time(), method, path, query or {},
                {"host": host, **(headers or {})}, digest,
            )  # fmt: skip
            while True:
                async with (
                    aclosing(_read(body)) as data,
                    http.stream(
                        method, url, headers=sent, body=data if body else None, timeout=_SECONDS, read_timeout=_SILENT
                    ) as answer,
                ):
                    if answer.status < 300:
                        yield answer
                        return
                    text = await _whole(answer)
                    pause = retries.pause(answer.status, answer.headers.get("Retry-After", ""), text)
                    if pause is None:
                        refusal = _Denied if answer.status == 403 else StoreError
                        raise refusal(f"s3://{self.name}/{key}: {_refusal(answer.status, text)}")
                await asyncio.sleep(pause)
        except TransportError as error:
            raise StoreError(f"s3://{self.name}/{key}: {error}") from None
        finally:
            await http.close()


def bucket(options: Mapping[str, Any]) -> Bucket:
    """Create a bucket from the fields of a schedule and AWS's environment variables. Raises InvalidRequest."""
    name, region = options["aws_s3_bucket"], options["aws_s3_region"] or os.environ.get("AWS_REGION", "us-east-1")
    if not _NAME.fullmatch(name):
        raise InvalidRequest("aws_s3_bucket is missing or not a valid name")
    if not _REGION.fullmatch(region):
        raise InvalidRequest("aws_s3_region is not a valid name")
    endpoint = options["aws_s3_endpoint"]
    scheme, _, host = endpoint.rpartition("://")
    host = host.rstrip("/") or f"s3.{region}.{PARTITIONS[partition_of(region)].domain}"
    if scheme not in ("", "http", "https") or not _HOST.fullmatch(host):
        raise InvalidRequest("aws_s3_endpoint must be a host with an optional port")
    credentials, encryption = _given_credentials(options), _encryption(options)
    sent = [*encryption.values(), *((credentials.key_id, credentials.session) if credentials else ())]
    if not all(text.isascii() and text.isprintable() for text in sent):
        raise InvalidRequest(
            "aws_access_key_id, aws_session_token and aws_s3_kms_key are sent in headers: use printable ASCII"
        )
    tls = scheme != "http" and not options["aws_s3_disable_tls"]
    # wildcard certificates only cover one label
    path_style = options["aws_s3_force_path_style"] or (tls and "." in name)
    folder = options["path_prefix"].strip("/")
    return Bucket(name, f"{folder}/" if folder else "", region, credentials, host, path_style, tls, encryption)


def _given_credentials(options: Mapping[str, Any]) -> Credentials | None:
    """The credentials in a schedule or the environment. None if those of the server's AWS role are to be used. Raises
    InvalidRequest if there are neither."""
    key, secret, session = (
        options[f"aws_{field}"] or os.environ.get(f"AWS_{field.upper()}", "")
        for field in ("access_key_id", "secret_access_key", "session_token")
    )
    if key and secret:
        return Credentials(key, secret, session)
    if key or secret or not has_role(os.environ):
        raise InvalidRequest(_NO_CREDENTIALS)
    return None


def _encryption(options: Mapping[str, Any]) -> dict[str, str]:
    """The headers that tell the bucket how to encrypt an object."""
    if options["aws_s3_enable_kms"]:
        key = options["aws_s3_kms_key"]
        named = {"x-amz-server-side-encryption-aws-kms-key-id": key} if key else {}
        return {"x-amz-server-side-encryption": "aws:kms", **named}
    if options["aws_s3_server_side_encryption"]:
        return {"x-amz-server-side-encryption": "AES256"}
    return {}


def _refusal(status: int, answer: bytes) -> str:
    """The error in the bucket's answer, from the fields Code and Message of its XML."""
    text = answer[:10_000].decode("utf-8", "replace")
    said = [html.unescape(each) for each in re.findall(r"<(?:Code|Message)>([^<]{1,500})", text)]
    return f"HTTP {status}" + "".join(f": {each}" for each in said)


async def _whole(answer: ClientResponse) -> bytes:
    text = await read_body(answer, _LONGEST + 1)
    if len(text) > _LONGEST:
        raise StoreError("the bucket's answer is too long")
    return text


async def _read(content: IO[bytes] | None) -> AsyncGenerator[bytes, None]:
    """Read a file from its beginning."""
    if content is not None:
        content.seek(0)
        while part := await asyncio.to_thread(content.read, _PART):
            yield part


def _digests(content: IO[bytes]) -> tuple[str, str]:
    """Read a file. Returns its SHA-256 in hex for the signature, and its MD5 in base64. Buckets with Object Lock demand
    the second one or an ``x-amz-checksum-`` header, which not every service knows that speaks Amazon's protocol."""
    sha256, md5 = hashlib.sha256(), hashlib.md5(usedforsecurity=False)
    while part := content.read(_PART):
        sha256.update(part)
        md5.update(part)
    return sha256.hexdigest(), b64encode(md5.digest()).decode()
