"""A fake S3 bucket that keeps objects in memory and, like S3, accepts only correctly signed requests."""

import hashlib
import hmac
import re
from base64 import b64encode
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from urllib.parse import parse_qsl, quote, unquote

from aiohttp import web

KEY_ID, SECRET, REGION = "AKID", "s3-secret-key", "eu-test-1"


class Bucket:
    def __init__(self) -> None:
        self.objects: dict[str, bytes] = {}
        self.headers: dict[str, str] = {}  # The headers of the last upload.
        self.address = ""
        self.page = 2  # The number of keys per page of a listing.
        self.full = False
        self.is_google = False  # Whether deleting a missing object is an error.
        self.denied: set[str] = set()  # The methods that the credentials do not allow.
        self.rejected: set[str] = set()  # The methods that a faulty proxy rejects.
        self.readable = True  # Whether the credentials have s3:GetObject.
        self.listable = True  # Whether they have s3:ListBucket.
        self.kms = False  # Whether the bucket encrypts with SSE-KMS by default.
        self.locked = False  # Whether Object Lock is enabled.
        self.busy = 0  # The number of upcoming requests to throttle.
        self.conditions: str | int = "supported"  # If-None-Match can also be "ignored", or rejected with a status.
        self.conflicts = 0  # The number of upcoming conditional uploads that meet another request for the key.
        self.before_upload: Callable[[], object] = lambda: None
        self.lost_responses = 0  # The number of upcoming uploads that succeed, but return 502.
        self.disconnects = 0  # The number of upcoming uploads whose connection is closed instead of any response.
        self.accepts_metadata = True
        self._uploads: dict[tuple[str, bytes], dict[str, str]] = {}  # The headers, by key and content.

    async def handle(self, request: web.Request) -> web.Response:
        response = await self._respond(request)
        if request.method == "PUT" and self.disconnects:
            self.disconnects -= 1
            assert request.transport is not None
            request.transport.abort()
        return response

    async def _respond(self, request: web.Request) -> web.Response:
        body = await request.read()
        if request.method in self.rejected:
            return web.Response(status=400)
        if not self._has_valid_signature(request, body):
            return _error(403, "SignatureDoesNotMatch", "The request signature we calculated does not match")
        raw = request.raw_path.partition("?")[0]
        name, _, key = unquote(raw).lstrip("/").partition("/")
        if name != "backups":
            return _error(404, "NoSuchBucket", "The specified bucket does not exist")
        if request.method in self.denied or (key and request.method in ("GET", "HEAD") and not self.readable):
            return _error(403, "AccessDenied", "Access Denied")
        if request.method in ("GET", "HEAD") and key not in self.objects and not self.listable:
            return _error(403, "AccessDenied", "Access Denied")  # A 404 would also reveal which keys exist.
        if self.busy:
            self.busy -= 1
            return _error(503, "SlowDown", "Please reduce your request rate.")
        if request.method == "PUT":
            md5 = request.headers.get("Content-MD5")
            if md5 is None and self.locked:
                return _error(400, "InvalidRequest", "Content-MD5 OR x-amz-checksum- HTTP header is required for Put "
                              "Object requests with Object Lock parameters")  # fmt: skip
            if md5 not in (None, b64encode(hashlib.md5(body).digest()).decode()):
                return _error(400, "BadDigest", "The Content-MD5 you specified did not match what we received.")
            if self.full:
                return _error(507, "XMinioStorageFull", "Storage backend has reached its minimum free drive threshold")
            if not self.accepts_metadata and any(name.lower().startswith("x-amz-meta-") for name in request.headers):
                return _error(501, "NotImplemented", "A header is not supported.")
            self.before_upload()
            if request.headers.get("If-None-Match") == "*":
                if self.conflicts:
                    self.conflicts -= 1
                    response = _error(409, "ConditionalRequestConflict", "A conflicting operation occurred.")
                    response.headers["Retry-After"] = "0"
                    return response
                if isinstance(self.conditions, int):
                    return _error(self.conditions, "NotImplemented", "A header is not supported.")
                if self.conditions == "supported" and key in self.objects:
                    return _error(412, "PreconditionFailed", "The object exists.")
            self.objects[key] = body
            self.headers = {name.lower(): value for name, value in request.headers.items()}
            self._uploads[key, body] = self.headers
            if self.lost_responses:
                self.lost_responses -= 1
                return web.Response(status=502)
            return web.Response()
        if request.method == "HEAD":
            if key not in self.objects:
                return web.Response(status=404)
            uploaded = self._uploads.get((key, self.objects[key]), {})
            headers = {name: value for name, value in uploaded.items() if name.startswith("x-amz-meta-")}
            headers |= {"Content-Length": str(len(self.objects[key])), "ETag": f'"{self._etag(key)}"'}
            return web.Response(headers=headers)
        if request.method == "DELETE":
            if self.is_google and key not in self.objects:
                return _error(404, "NoSuchKey", "The specified key does not exist.")
            self.objects.pop(key, None)
            return web.Response(status=204)
        if key:
            if key not in self.objects:
                return _error(404, "NoSuchKey", "The specified key does not exist.")
            status = 206 if "Range" in request.headers else 200
            return web.Response(status=status, body=self.objects[key][request.http_range])
        query = dict(parse_qsl(request.query_string))
        assert query["list-type"] == "2"
        after = query.get("continuation-token", "")
        keys = [key for key in sorted(self.objects) if key.startswith(query["prefix"]) and key > after]
        continuation = (
            f"<NextContinuationToken>{keys[self.page - 1]}</NextContinuationToken>" if len(keys) > self.page else ""
        )
        text = "".join(
            f"<Contents><Key>{key}</Key><ETag>&quot;{self._etag(key)}&quot;</ETag>"
            f"<Size>{len(self.objects[key])}</Size></Contents>"
            for key in keys[: self.page]
        )
        return web.Response(
            text=f"<ListBucketResult>{continuation}{text}</ListBucketResult>", content_type="application/xml"
        )

    def _etag(self, key: str) -> str:
        """With SSE-KMS, an ETag looks like the MD5 of the content, but is not."""
        content = self.objects[key]
        is_kms = self.kms or self._uploads.get((key, content), {}).get("x-amz-server-side-encryption") == "aws:kms"
        return hashlib.md5(b"encrypted" * is_kms + content).hexdigest()

    def _has_valid_signature(self, request: web.Request, body: bytes) -> bool:
        """Verify the AWS Signature Version 4 by recomputing it from the request as it was received."""
        match = re.fullmatch(
            r"AWS4-HMAC-SHA256 Credential=(\S+), SignedHeaders=(\S+), Signature=(\S+)",
            request.headers["Authorization"],
        )
        assert match is not None
        credential, names, signature = match.groups()
        key_id, day, region, service, terminator = credential.split("/")
        if (key_id, region, service, terminator) != (KEY_ID, REGION, "s3", "aws4_request"):
            return False
        if {name.lower() for name in request.headers if name.lower().startswith("x-amz-")} - {*names.split(";")}:
            return False
        digest = hashlib.sha256(body).hexdigest()
        path, _, query = request.raw_path.partition("?")
        pairs = sorted(parse_qsl(query, keep_blank_values=True))
        canonical = "\n".join([
            request.method, path, "&".join(f"{quote(k, safe='')}={quote(v, safe='')}" for k, v in pairs),
            *(f"{name}:{request.headers[name].strip()}" for name in names.split(";")), "", names, digest,
        ])  # fmt: skip
        text = "\n".join([
            "AWS4-HMAC-SHA256", request.headers["x-amz-date"], f"{day}/{region}/s3/aws4_request",
            hashlib.sha256(canonical.encode()).hexdigest(),
        ])  # fmt: skip
        key = f"AWS4{SECRET}".encode()
        for part in (day, region, "s3", "aws4_request"):
            key = hmac.new(key, part.encode(), hashlib.sha256).digest()
        return hmac.compare_digest(hmac.new(key, text.encode(), hashlib.sha256).hexdigest(), signature)


def _error(status: int, code: str, message: str) -> web.Response:
    return web.Response(status=status, text=f"<Error><Code>{code}</Code><Message>{message}</Message></Error>")


@asynccontextmanager
async def serving_bucket(port: int = 0) -> AsyncIterator[Bucket]:
    bucket = Bucket()
    server = web.Server(bucket.handle)
    runner = web.ServerRunner(server)
    await runner.setup()
    site = web.TCPSite(runner, "127.0.0.1", port)
    await site.start()
    host, port = runner.addresses[0][:2]
    bucket.address = f"{host}:{port}"
    try:
        yield bucket
    finally:
        await runner.cleanup()
