"""A client for S3-compatible object storage: AWS, MinIO, Ceph, Garage, and Google Cloud Storage's XML API."""

import asyncio
import hashlib
import html
import io
import os
import re
from base64 import b64decode, b64encode
from collections.abc import AsyncGenerator, AsyncIterator, Mapping
from contextlib import aclosing, asynccontextmanager, suppress
from dataclasses import field
from pathlib import Path
from typing import IO, TYPE_CHECKING, Any, NamedTuple
from urllib.parse import quote

from ...clouds.aws.identity import AmbientCredentials, has_role
from ...clouds.aws.signature import EMPTY_BODY_DIGEST, Credentials, query_string, sign_request
from ...clouds.aws_hosts import PARTITIONS, partition_of
from ...common.clock import Clock
from ...common.errors import InvalidRequest, StoreError
from ...common.records import record_class
from ...framework.clients.http_client import HttpClient, TransportError, read_body
from ...framework.clients.retries import AwsRetries
from ...framework.wire import LINE
from ...storage.snapshot_file import read_meta
from .errors import NameTaken
from .place import Place

if TYPE_CHECKING:
    from aiohttp import ClientResponse

_CHUNK_BYTES = 1 << 20
_META_BYTES = 16 << 10  # the start of a snapshot, which has its metadata
_REQUEST_TIMEOUT_SECONDS = 3600.0  # for a whole request, such as an upload
_RETRY_SECONDS = 60.0  # how long transient errors are retried
_READ_TIMEOUT_SECONDS = 120.0  # without receiving any data
_MAX_RESPONSE_BYTES = 4 << 20  # a listing has up to a thousand names
_BUCKET_NAME = re.compile(r"[a-z0-9][a-z0-9.-]{1,61}[a-z0-9]")
_REGION = re.compile(r"[a-z0-9-]{1,64}")
_HOST = re.compile(r"(\[[0-9a-f:.]+\]|[A-Za-z0-9.-]+)(:[0-9]{1,5})?")
_IP_HOST = re.compile(r"(\[.*\]|[0-9.]+)(:[0-9]+)?")
_NO_CREDENTIALS = "aws_access_key_id and aws_secret_access_key are required, here or in the environment"
_DIGEST_HEADER = "x-amz-meta-sha256"  # Unlike the content, user metadata can be read without kms:Decrypt.
_UNKNOWN_OWNER = (
    "is taken, and this server cannot tell whether by its own upload or another server's, so it will not delete it: "
    "allow s3:GetObject, and give each server its own file_prefix"
)


class _AccessDenied(StoreError):
    """The credentials or the service do not permit the operation."""


class _Missing(StoreError):
    """There is no such object or bucket, or the object is empty."""


class _MissingBucket(_Missing):
    """The objects may still exist, for example at another endpoint."""


class _Conflict(StoreError):
    """A conditional write has found an object, or another upload of it."""


class _Contended(_Conflict):
    """Another request for the object was in progress. That does not mean that the name is taken."""


_ERROR_CLASSES: dict[int, type[StoreError]] = {
    **dict.fromkeys((401, 403, 405, 501), _AccessDenied),
    **dict.fromkeys((404, 416), _Missing),
    409: _Contended,
    412: _Conflict,
}


class _Object(NamedTuple):
    """What S3 has reported about an object. An unknown field is empty."""

    size: str
    etag: str
    sha256: str = ""


@record_class(frozen=True, slots=True)
class Bucket:
    name: str
    key_prefix: str  # key prefix of the snapshots; ends in a slash or is empty
    region: str
    credentials: Credentials | None  # None: use the server's AWS role
    host: str  # with the port, unless it is AWS's default
    path_style: bool
    tls: bool
    encryption: Mapping[str, str]  # the headers that request encryption at rest
    place: Place
    role_credentials: AmbientCredentials = field(default_factory=AmbientCredentials)

    def url(self, name: str) -> str:
        return f"s3://{self.name}/{self.key_prefix}{name}"

    async def put(self, clock: Clock, name: str, file: Path, *, replace: bool) -> None:
        """Upload a file with checksums for S3 to verify, and then check the size of the object."""
        with await asyncio.to_thread(file.open, "rb") as content:
            digest, md5 = await asyncio.to_thread(_digests, content)
            headers = {
                "content-length": str(content.tell()), "content-type": "application/gzip", "content-md5": md5,
                **self.encryption,
            }  # fmt: skip

            async def upload(condition: Mapping[str, str]) -> None:
                async with self._request(
                    clock, "PUT", name, headers={**headers, **condition}, digest=digest, body=content
                ):
                    pass

            sent = _Object(headers["content-length"], b64decode(md5).hex(), digest)
            if replace:
                await upload({})
            elif await self._find(clock, name):  # some services ignore the condition
                raise NameTaken(self.url(name))
            else:
                try:
                    await upload({"if-none-match": "*", _DIGEST_HEADER: digest})
                except _Contended:
                    if not await self._has_arrived(clock, name, sent):
                        raise
                except _Conflict:
                    if not await self._has_arrived(clock, name, sent):  # a retry conflicts with the first attempt
                        raise NameTaken(self.url(name), _UNKNOWN_OWNER) from None
                except StoreError as error:
                    # Services that reject these headers do so with various statuses, or by closing the connection.
                    # During an outage, however, the condition must stay, so only a denied lookup is tolerated.
                    try:
                        has_arrived = await self._has_arrived(clock, name, sent, _AccessDenied)
                    except NameTaken:
                        raise
                    except StoreError:  # The response to a HEAD has no body, so only the upload's error has a reason.
                        raise error from None
                    if not has_arrived:
                        await upload({})
        with suppress(_AccessDenied):  # the credentials may permit only writes
            async with self._request(clock, "HEAD", name) as response:
                if response.headers.get("Content-Length") != headers["content-length"]:
                    raise StoreError(f"{self.url(name)}: the size of the uploaded object does not match the snapshot")

    async def _has_arrived(
        self, clock: Clock, name: str, sent: _Object, tolerated: type[StoreError] = StoreError
    ) -> bool:
        """Return whether the object is known to exist. Raises NameTaken unless it provably has the sent content."""
        if not (stored := await self._find(clock, name, tolerated)):
            return False
        if stored.sha256 == sent.sha256 or stored.etag == sent.etag:
            return True
        # A different ETag proves nothing. It is not the MD5 with SSE-KMS, which can also be the bucket's default.
        if stored.sha256 or stored.size not in ("", sent.size):
            raise NameTaken(self.url(name))
        raise NameTaken(self.url(name), _UNKNOWN_OWNER)

    async def _find(self, clock: Clock, name: str, tolerated: type[StoreError] = StoreError) -> _Object | None:
        """Return None if the object is missing, or if the lookup fails in a ``tolerated`` way and no listing has it."""
        try:
            async with self._request(clock, "HEAD", name) as response:
                size, etag, sha256 = (
                    response.headers.get(each, "") for each in ("Content-Length", "ETag", _DIGEST_HEADER)
                )
                return _Object(size, etag.strip('"'), sha256)
        except _Missing:
            return None
        except tolerated:  # A failed lookup must neither block a conditional upload nor hide its 412.
            key = self.key_prefix + name
        with suppress(StoreError):  # uploads must not depend on listings
            async with self._request(clock, "GET", "", query={"list-type": "2", "prefix": key}) as response:
                text = (await _read_response(response)).decode("utf-8", "replace")
            for entry in text.split("<Contents>")[1:]:
                fields = {tag: html.unescape(value) for tag, value in re.findall(r"<(Key|Size|ETag)>([^<]*)", entry)}
                if fields.get("Key") == key:
                    return _Object(fields.get("Size", ""), fields.get("ETag", "").strip('"'))
        return None

    async def get(self, clock: Clock, name: str) -> AsyncGenerator[bytes]:
        """Download an object in chunks."""
        async with self._request(clock, "GET", name) as response:
            async for chunk in response.content.iter_chunked(_CHUNK_BYTES):
                yield chunk

    async def cluster_id(self, clock: Clock, name: str) -> str | None:
        """Return the ID of a snapshot's cluster, "" if there is no such snapshot, or None if reading is denied."""
        try:
            async with self._request(clock, "GET", name, headers={"range": f"bytes=0-{_META_BYTES - 1}"}) as response:
                start = await read_body(response, _META_BYTES)
        except _AccessDenied:
            return None
        except _Missing:
            return ""
        return str((await asyncio.to_thread(read_meta, io.BytesIO(start))).get("cluster_id", ""))

    async def delete(self, clock: Clock, name: str) -> bool:
        try:
            async with self._request(clock, "DELETE", name):
                return True
        except _MissingBucket:
            raise
        except _Missing:  # AWS returns 204 for a missing object, but Google Cloud Storage returns 404
            return True

    async def names(self, clock: Clock, prefix: str) -> list[str]:
        """List the names of all objects that begin with ``prefix``, following pagination."""
        keys: list[str] = []
        query = {"list-type": "2", "prefix": self.key_prefix + prefix}
        while True:
            async with self._request(clock, "GET", "", query=query) as response:
                text = (await _read_response(response)).decode("utf-8", "replace")
            keys += map(html.unescape, re.findall(r"<Key>([^<]*)</Key>", text))
            next_page = re.search(r"<NextContinuationToken>([^<]+)</NextContinuationToken>", text)
            if next_page is None:
                return [key.removeprefix(self.key_prefix) for key in keys]
            query["continuation-token"] = html.unescape(next_page[1])

    async def _credentials(self, clock: Clock, http: HttpClient) -> Credentials:
        """Return the configured credentials, or else those of the server's AWS role. Raises StoreError if none
        exist.
        """
        try:
            credentials = self.credentials or await self.role_credentials.get(clock, http)
        except ValueError as error:
            raise StoreError(str(error)) from None
        if credentials is None:
            raise StoreError(_NO_CREDENTIALS)
        return credentials

    @asynccontextmanager
    async def _request(
        self,
        clock: Clock,
        method: str,
        name: str,
        *,
        query: Mapping[str, str] | None = None,
        headers: Mapping[str, str] | None = None,
        digest: str = EMPTY_BODY_DIGEST,
        body: IO[bytes] | None = None,
    ) -> AsyncIterator[ClientResponse]:
        """Send a signed request and yield the response, retrying transient errors. Raises StoreError on failure.

        See docs.aws.amazon.com/AmazonS3/latest/userguide/optimizing-performance-guidelines.html.
        """
        key = self.key_prefix + name if name else ""
        host = self.host if self.path_style else f"{self.name}.{self.host}"
        path = f"/{self.name}/{key}" if self.path_style else f"/{key}"
        url = f"{'https' if self.tls else 'http'}://{host}{quote(path)}" + (f"?{query_string(query)}" if query else "")
        retries, http = AwsRetries(_RETRY_SECONDS), HttpClient()
        try:
            signed_headers = sign_request(
                await self._credentials(clock, http), self.region, clock.time(), method, path, query or {},
                {"host": host, **(headers or {})}, digest,
            )  # fmt: skip
            while True:
                async with (
                    aclosing(_read_chunks(body)) as data,
                    http.stream(
                        method,
                        url,
                        headers=signed_headers,
                        body=data if body else None,
                        timeout=_REQUEST_TIMEOUT_SECONDS,
                        read_timeout=_READ_TIMEOUT_SECONDS,
                    ) as response,
                ):
                    if response.status < 300:
                        yield response
                        return
                    text = await _read_response(response)
                    delay = retries.next_delay(response.status, response.headers.get("Retry-After", ""), text)
                    if delay is None:
                        error_class = _ERROR_CLASSES.get(response.status, StoreError)
                        if error_class is _Missing and b"<Code>NoSuchBucket</Code>" in text:
                            error_class = _MissingBucket
                        raise error_class(f"s3://{self.name}/{key}: {_error_message(response.status, text)}")
                await asyncio.sleep(delay)
        except TransportError as error:
            hint = "" if self.path_style else "; services such as MinIO need aws_s3_force_path_style=true"
            raise StoreError(f"s3://{self.name}/{key}: {error} (at {host}{hint})") from None
        finally:
            await http.close()


def bucket_from_options(options: Mapping[str, Any]) -> Bucket:
    """Create a bucket from the fields of a schedule and AWS's environment variables. Raises InvalidRequest."""
    name, region = options["aws_s3_bucket"], _region(options)
    if not _BUCKET_NAME.fullmatch(name):
        raise InvalidRequest("aws_s3_bucket is missing or not a valid name")
    if not _REGION.fullmatch(region):
        raise InvalidRequest("aws_s3_region is not a valid name")
    scheme, host = _scheme_and_host(options)
    if scheme not in ("", "http", "https") or not _HOST.fullmatch(host):
        raise InvalidRequest("aws_s3_endpoint must be a host with an optional port")
    credentials, encryption = _static_credentials(options), _encryption_headers(options)
    header_values = [*encryption.values(), *((credentials.key_id, credentials.session) if credentials else ())]
    if not all(text.isascii() and text.isprintable() for text in header_values):
        raise InvalidRequest(
            "aws_access_key_id, aws_session_token and aws_s3_kms_key are sent in headers: use printable ASCII"
        )
    tls = scheme != "http" and not options["aws_s3_disable_tls"]
    # wildcard certificates only cover one label, and an IP address has no subdomains
    path_style = options["aws_s3_force_path_style"] or (tls and "." in name) or bool(_IP_HOST.fullmatch(host))
    place = bucket_place(options)
    return Bucket(name, _key_prefix(options), region, credentials, host, path_style, tls, encryption, place)


def bucket_place(options: Mapping[str, Any]) -> Place:
    """Return the place of a schedule's bucket. All regional endpoints of an AWS partition have the same buckets."""
    host = re.sub(r"\.?(:(80|443))?$", "", _scheme_and_host(options)[1].lower())
    domain = PARTITIONS[partition_of(_region(options))].domain
    endpoint = partition_of(_region(options)) if host.endswith(f".{domain}") else host
    return Place.of_file(f"s3://{options['aws_s3_bucket']}/{_key_prefix(options)}", endpoint)


def _region(options: Mapping[str, Any]) -> str:
    return options["aws_s3_region"] or os.environ.get("AWS_REGION", "us-east-1")


def _scheme_and_host(options: Mapping[str, Any]) -> tuple[str, str]:
    (scheme, _, host), region = options["aws_s3_endpoint"].rpartition("://"), _region(options)
    return scheme, host.rstrip("/") or f"s3.{region}.{PARTITIONS[partition_of(region)].domain}"


def _key_prefix(options: Mapping[str, Any]) -> str:
    prefix = options["path_prefix"].strip("/")
    return f"{prefix}/" if prefix else ""


def _static_credentials(options: Mapping[str, Any]) -> Credentials | None:
    """Return the credentials from a schedule or the environment, or None to use the server's AWS role.

    Raises InvalidRequest if they are incomplete, or if there is no role either.
    """
    key, secret, session = (
        # Stored schedules and the environment can have a key with the line ending of its file. Spaces stay, because
        # the secret key of a service such as MinIO is a password that a user has chosen.
        LINE.parse(options[f"aws_{field}"] or os.environ.get(f"AWS_{field.upper()}", ""))
        for field in ("access_key_id", "secret_access_key", "session_token")
    )
    if key and secret:
        return Credentials(key, secret, session)
    if key or secret or not has_role(os.environ):
        raise InvalidRequest(_NO_CREDENTIALS)
    return None


def _encryption_headers(options: Mapping[str, Any]) -> dict[str, str]:
    if options["aws_s3_enable_kms"]:
        key = options["aws_s3_kms_key"]
        key_header = {"x-amz-server-side-encryption-aws-kms-key-id": key} if key else {}
        return {"x-amz-server-side-encryption": "aws:kms", **key_header}
    if options["aws_s3_server_side_encryption"]:
        return {"x-amz-server-side-encryption": "AES256"}
    return {}


def _error_message(status: int, body: bytes) -> str:
    text = body[:10_000].decode("utf-8", "replace")
    details = [html.unescape(detail) for detail in re.findall(r"<(?:Code|Message)>([^<]{1,500})", text)]
    return f"HTTP {status}" + "".join(f": {detail}" for detail in details)


async def _read_response(response: ClientResponse) -> bytes:
    """Read the whole body of a response. Raises StoreError if it is too large."""
    text = await read_body(response, _MAX_RESPONSE_BYTES + 1)
    if len(text) > _MAX_RESPONSE_BYTES:
        raise StoreError("the S3 response is too large")
    return text


async def _read_chunks(content: IO[bytes] | None) -> AsyncGenerator[bytes]:
    if content is not None:
        content.seek(0)
        while chunk := await asyncio.to_thread(content.read, _CHUNK_BYTES):
            yield chunk


def _digests(content: IO[bytes]) -> tuple[str, str]:
    """Return a file's SHA-256 in hex, for the signature, and its MD5 in base64.

    Buckets with Object Lock require the MD5 or an ``x-amz-checksum-`` header, and not every S3-compatible service
    supports the latter.
    """
    sha256, md5 = hashlib.sha256(), hashlib.md5(usedforsecurity=False)
    while chunk := content.read(_CHUNK_BYTES):
        sha256.update(chunk)
        md5.update(chunk)
    return sha256.hexdigest(), b64encode(md5.digest()).decode()
