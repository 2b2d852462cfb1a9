"""Formats audit entries in Vault's format, applying the options of a device."""

from base64 import b64encode
from collections.abc import Callable, Mapping, Sequence
from functools import lru_cache
from typing import TYPE_CHECKING, Any, Final

from ...common.clock import rfc3339
from ...common.errors import (
    CaveauError,
    InvalidCredentials,
    InvalidRequest,
    LoginRefused,
    NotFound,
    OutcomeUnknown,
    PermissionDenied,
    RateLimited,
    ServiceUnreachable,
    Unavailable,
    UnsupportedOperation,
    UnsupportedPath,
)
from ...common.formats.regex import RegexError
from ...framework import Response
from ...framework.formats import jsontext
from ...framework.formats.filters import apply_exclusions, compile_filter, parse_exclusions
from ...framework.formats.jsontext import dumps_lossy
from ...framework.messages import WrapInfo
from ...framework.recent_cache import SHORT_IDLE_SECONDS, RecentCache
from . import jsonx
from .hashing import Hash, Hasher, has_too_many_values, hash_values, no_hash
from .options import Options
from .record import Entries, Frame
from .response_cache import MAX_DATA_BYTES, ResponseCache

if TYPE_CHECKING:
    from ..access.policy import Decision
    from ..access.tokens.tokens import TokenEntry
    from ..mounts.mounts import Mount
    from .record import Record

_DENIED_ANONYMOUS_AUTH: Final[Mapping[str, Any]] = {"token_type": "default"}
_ALLOWED_ANONYMOUS_AUTH: Final[Mapping[str, Any]] = {"policy_results": {"allowed": True}, "token_type": "default"}
_TIME_PREFIX: Final = b'{"time":"'
_REQUEST_TEMPLATE: Final = b'","type":"request","auth":%b,"request":'
_RESPONSE_TEMPLATE: Final = b'","type":"response","auth":%b,"request":'
_FRAME_CACHE_SIZE: Final = 4096
# Without a valid token, a client must not be able to fill the log with a few requests.
_MAX_ANONYMOUS_TEXT_LENGTH: Final = 512
_MAX_ANONYMOUS_TEXTS: Final = 4  # the values of a header, or the warnings
_MAX_ANONYMOUS_DATA_BYTES: Final = 4096
_MAX_ANONYMOUS_DATA_VALUES: Final = 64
_SECRET_METADATA: Final = frozenset({"oauth2_access_token", "oauth2_id_token", "oauth2_refresh_token"})
_ERROR_LABELS: Final = (
    (NotFound, ""),
    (PermissionDenied, "permission denied"),
    (UnsupportedPath, "unsupported path"),
    (UnsupportedOperation, "unsupported operation"),
    (InvalidRequest, "invalid request"),
    (RateLimited, "request path rate limit quota exceeded"),
    (OutcomeUnknown, "the write may or may not have been stored"),
    (Unavailable, "unavailable"),
    (CaveauError, "internal error"),
)


class Formatter:
    """Formats the entries for one device, with its salt and the options common to all devices.

    Two entries per request must cost much less than the request itself. So entries are assembled from JSON fragments,
    those for the token and mount are cached, and the entry of a response reuses that of its request.
    """

    def __init__(self, options: Options, salt: bytes, *, prefixes: bool, legacy_patterns: bool = False) -> None:
        """Read the options that all devices have. Raises InvalidRequest.

        ``prefixes`` is whether the server's configuration allows the option ``prefix``. ``legacy_patterns`` is for a
        stored or declared device, which must keep working if RE2 rejects a pattern that an earlier release accepted.
        """
        self.hash = Hasher(salt).hash
        filter_errors: list[RegexError] = []
        exclude_errors: list[RegexError] = []
        on_filter_error = filter_errors.append if legacy_patterns else None
        on_exclude_error = exclude_errors.append if legacy_patterns else None
        self._filter = (
            compile_filter(text, on_legacy_pattern=on_filter_error) if (text := options.text("filter")) else None
        )
        self._exclusions = parse_exclusions(text, on_exclude_error) if (text := options.text("exclude")) else ()
        self.warnings = [
            *(f"filter: {error}; until it is rewritten, more entries are logged, and log_raw is off"
              for error in filter_errors),
            *(f"exclude: {error}; until it is rewritten, its fields are omitted from more entries"
              for error in exclude_errors),
        ]  # fmt: skip
        """Regular expressions that the operator has to rewrite, and the consequences."""
        # The filter may have kept secrets away from a device that logs them in plaintext.
        self.is_raw = raw = options.flag("log_raw") and not filter_errors
        self._hash: Hash = no_hash if raw else self.hash
        self._hash_accessor: Hash = self._hash if options.flag("hmac_accessor", True) else no_hash
        self._elide = options.flag("elide_list_responses")
        prefix = options.text("prefix")
        if prefix and not prefixes:
            raise InvalidRequest("audit log prefixing is not allowed")
        self._prefix = prefix.encode()
        style = options.text("format", "json")
        if style.lower() not in ("json", "jsonx"):
            raise InvalidRequest(f'unknown format type "{style[:64]}"; use json or jsonx')
        self.is_xml = style.lower() == "jsonx"
        self._is_plain = self._filter is None and not self._exclusions and not prefix and not self.is_xml
        self._frames: RecentCache[tuple[object, ...], Frame] = RecentCache(_FRAME_CACHE_SIZE, SHORT_IDLE_SECONDS)
        self._response_cache = ResponseCache(self._hash)

    def format_entries(self, record: Record, now: bytes) -> Entries:
        """Format the request entry and the response entry of a record.

        The first is empty if it was already written, and the second if the request has not finished. An entry that the
        device's filter excludes is empty too.
        """
        ended = record.ended
        if record.request_groups is not None:
            frame, request = (record.request_fragments and record.request_fragments.get(self)) or (None, b"")
            return b"", self._format_response_entry(record, now, frame, request) if ended else b""
        rejected = not record.started_at and (record.error is not None or record.aborted)
        frame = self._get_frame(record, rejected)
        request = self._request_json(record, frame)
        time = rfc3339(record.started_at).encode() if record.started_at else now
        error_json = _error_json(record.rejection) if rejected else b""
        line = b"".join((_TIME_PREFIX, time, frame.request_start, request, error_json, b"}\n"))
        if not ended:
            record.request_fragments = {**(record.request_fragments or {}), self: (frame, request)}
        line = line if self._is_plain else self._apply_options(line)
        return line, self._format_response_entry(record, now, frame, request) if ended else b""

    def _format_response_entry(self, record: Record, time: bytes, frame: Frame | None, request: bytes) -> bytes:
        """Format the entry for a response or an error, reusing ``frame`` and ``request`` from the request entry if
        given.
        """
        response, error = record.response, record.error
        if frame is None or error is not None:
            frame = self._get_frame(record, error is not None)
        start, error_json = frame.response_start, b""
        if response is not None:
            fields = self._response_json(record, frame, response)
            if (
                auth := response.auth or (record.issued_token and _wrapped_login_auth(record.issued_token))
            ) and record.is_login:
                start = _RESPONSE_TEMPLATE % dumps_lossy(self._response_auth(record, auth))
        else:
            text, error_json = str(error), _error_json(error)
            fields = b'"data":' + dumps_lossy({"error": self._hash(text)}) if text else b""
        line = b"".join(
            (
                _TIME_PREFIX, time, start, request or self._request_json(record, frame),
                b',"response":{', fields, frame.response_end if fields else frame.response_end[1:], b"}",
                error_json, b"}\n",
            )
        )  # fmt: skip
        return line if self._is_plain else self._apply_options(line)

    def format_test_entry(self, now: float, request_id: str) -> bytes:
        """Format the test entry that is written when a device is enabled."""
        entry = {
            "time": rfc3339(now),
            "type": "request",
            "auth": _DENIED_ANONYMOUS_AUTH,
            "request": {
                "id": request_id, "operation": "update", "namespace": {"id": "root"}, "path": "sys/audit/test",
            },
        }  # fmt: skip
        return self._serialize(entry)

    def _apply_options(self, line: bytes) -> bytes:
        """Apply the device's prefix, filter, exclusions and format to a JSON line. Returns empty bytes if it is
        filtered out.
        """
        if self._filter is None and not self._exclusions and not self.is_xml:
            return self._prefix + line
        entry: dict[str, Any] = jsontext.loads(line)
        if self._filter is not None and not self._filter(entry):
            return b""
        return self._serialize(apply_exclusions(entry, self._exclusions))

    def _serialize(self, entry: Mapping[str, Any]) -> bytes:
        """Serialize an entry as one line of JSON or JSONx, with the device's prefix."""
        text = jsonx.dumps(entry) if self.is_xml else dumps_lossy(entry)
        return self._prefix + text + b"\n"

    # Token and mount

    def _get_frame(self, record: Record, failed: bool) -> Frame:
        """Return the JSON fragments for the record's token, policy decision and mount, cached unless they cannot
        recur.
        """
        token, decision, mount = record.token, record.decision, record.mount
        mount_key = None if mount is None else (id(mount.entry), mount.version)
        key = (failed if token is None else id(token), id(decision), mount_key, record.op)
        cacheable = not record.request.token if token is None else token.key and not token.num_uses
        frame = self._frames.get(key) if cacheable else None
        if frame is None:
            frame = self._build_frame(record, failed)
            if mount is not None and cacheable:
                self._frames.put(key, frame)
        return frame

    def _build_frame(self, record: Record, failed: bool) -> Frame:
        """Build the JSON fragments that depend only on the record's token, policy decision, mount and operation."""
        token, mount, namespace, client_token = record.token, record.mount, record.namespace, record.request.token
        auth: Mapping[str, Any] = _DENIED_ANONYMOUS_AUTH if failed else _ALLOWED_ANONYMOUS_AUTH
        fields: dict[str, Any] = {}
        end, keys = b"", (frozenset[str](), frozenset[str]())
        if token is not None:
            auth = self._request_auth(token, client_token, record.decision, namespace.id)
            fields["client_id"] = token.client_id
        fields["operation"] = record.op
        if mount is not None:
            fields |= _mount_fields(mount, "mount_running_version")
            end = b"," + dumps_lossy(_mount_fields(mount, "mount_running_plugin_version"))[1:-1]
            config = mount.entry.config
            unhashed_keys = config.audit_non_hmac_request_keys, config.audit_non_hmac_response_keys
            keys = frozenset(unhashed_keys[0] or ()), frozenset(unhashed_keys[1] or ())
        if client_token:
            fields["client_token"] = self._hash(client_token)
        if token is not None and token.accessor:
            fields["client_token_accessor"] = self._hash_accessor(token.accessor)
        fields["namespace"] = {"id": namespace.id} | ({"path": namespace.path} if namespace.path else {})
        auth_json = dumps_lossy(auth)
        return Frame(
            (token, record.decision, None if mount is None else mount.entry),
            _REQUEST_TEMPLATE % auth_json,
            _RESPONSE_TEMPLATE % auth_json,
            b',%b,"path":' % dumps_lossy(fields)[1:-1],
            end,
            *keys,
        )

    def _request_auth(
        self, token: TokenEntry, client_token: str, decision: Decision | None, namespace: str
    ) -> dict[str, Any]:
        """Build the ``auth`` object of an entry for the request's token, omitting empty fields."""
        fields: dict[str, Any] = {"client_token": self._hash(client_token)}
        if token.accessor:
            fields["accessor"] = self._hash_accessor(token.accessor)
        fields |= {
            "display_name": token.display_name,
            "policies": token.policies,
            "token_policies": token.policies,
            "metadata": self._metadata(token.meta),
            "entity_id": token.entity_id,
            "policy_results": {"allowed": True} if decision is None else _policy_results(decision, namespace),
            "remaining_uses": token.num_uses + 1 if token.num_uses > 0 else -token.num_uses,
            "token_type": token.type,
            "token_ttl": token.granted_ttl or token.creation_ttl,
            "token_issue_time": rfc3339(int(token.creation_time)),
        }
        return {key: value for key, value in fields.items() if value or value is False}

    def _metadata(self, meta: Mapping[str, str] | None) -> dict[str, str]:
        """Return a token's metadata, in which the credentials from an OIDC role's ``oauth2_metadata`` are hashed."""
        return {key: self._hash(value) if key in _SECRET_METADATA else value for key, value in (meta or {}).items()}

    # The request

    def _request_json(self, record: Record, frame: Frame) -> bytes:
        """Serialize the ``request`` object of an entry, with its data hashed."""
        request = record.request
        tail = b"}"
        if headers := self._audited_headers(record):
            tail = b',"headers":%b}' % dumps_lossy(headers)
        if request.wrap_ttl:
            tail = b',"wrap_ttl":%d%b' % (request.wrap_ttl, tail)
        if request.data:
            tail = b',"data":%b%b' % (self._request_data_json(record, frame.plain_request_keys), tail)
        path = request.path
        if len(path) > _MAX_ANONYMOUS_TEXT_LENGTH and record.is_anonymous:
            path = _cut(path)
        return b"".join(
            (
                b'{"id":', dumps_lossy(request.id), frame.request_fields, dumps_lossy(path),
                _client_json(request.remote_address, request.peer), tail,
            )
        )  # fmt: skip

    def _request_data_json(self, record: Record, plain_keys: frozenset[str]) -> bytes:
        def serialize(data: Any) -> bytes:
            is_small = record.has_small_request
            return dumps_lossy(hash_values(data, self._hash, plain_keys, from_client=True, is_small=is_small))

        return self._bounded(record.request.data, serialize) if record.is_anonymous else serialize(record.request.data)

    def _bounded(self, data: Any, serialize: Callable[[Any], bytes]) -> bytes:
        """Serialize the data of a request without a valid token, or replace it with one hash if it is large."""
        is_small = not has_too_many_values(data, _MAX_ANONYMOUS_DATA_VALUES)
        if is_small and len(text := serialize(data)) <= _MAX_ANONYMOUS_DATA_BYTES:
            return text
        return dumps_lossy(self.hash(dumps_lossy(data).decode()))

    def _audited_headers(self, record: Record) -> dict[str, list[str]]:
        """Return the values of the audited request headers, hashed where that is configured."""
        request_headers = record.request.headers
        audited = {}
        for name, hashed in record.headers.items():
            if name in request_headers:
                values = request_headers.getall(name) if hasattr(request_headers, "getall") else [request_headers[name]]
                if record.is_anonymous:
                    values = _cut_all(values)
                # Headers are hashed even if the device has ``log_raw``.
                audited[name] = list(map(self.hash, values)) if hashed else values
        return audited

    # The response

    def _response_json(self, record: Record, frame: Frame, response: Response) -> bytes:
        """Serialize the fields of the ``response`` object, without the mount fields and the enclosing braces."""
        if response.wrap_info is not None:
            held = {"awaits_approval": True} if record.awaits_approval else {}
            return b'"wrap_info":' + dumps_lossy(self._wrap_info_fields(response.wrap_info) | held)
        fields = []
        if response.auth:
            fields.append(b'"auth":' + dumps_lossy(self._response_auth(record, response.auth)))
        if response.lease_id:
            fields.append(b'"secret":' + dumps_lossy({"lease_id": response.lease_id}))
        if response.body is not None:
            raw = {
                "http_content_type": self._hash(response.content_type),
                "http_raw_body": self._hash(_body_text(response.body)),
                "http_status_code": response.status or 200,
            }
            fields.append(b'"data":' + (self._bounded(raw, dumps_lossy) if record.is_anonymous else dumps_lossy(raw)))
        elif response.data is not None and record.is_anonymous:
            keys = frame.plain_response_keys
            fields.append(
                b'"data":' + self._bounded(response.data, lambda _: self._response_data_json(record, keys, response))
            )
        elif response.data is not None:
            fields.append(b'"data":' + self._response_data_json(record, frame.plain_response_keys, response))
        if response.warnings:
            warnings = _cut_all(response.warnings) if record.is_anonymous else list(response.warnings)
            fields.append(b'"warnings":' + dumps_lossy(warnings))
        return b",".join(fields)

    def _wrap_info_fields(self, wrap: WrapInfo) -> dict[str, Any]:
        """Build the ``wrap_info`` object of an entry, with the token and accessors hashed."""
        info: dict[str, Any] = {
            "ttl": wrap.ttl,
            "token": self._hash(wrap.token),
            "accessor": self._hash_accessor(wrap.accessor),
            "creation_time": rfc3339(wrap.creation_time),
            "creation_path": wrap.creation_path,
        }
        if wrap.wrapped_accessor:
            info["wrapped_accessor"] = self._hash_accessor(wrap.wrapped_accessor)
        return info

    def _response_data_json(self, record: Record, keys: frozenset[str], response: Response) -> bytes:
        """Serialize the response data with its values hashed, except for those under ``keys``.

        If ``elide_list_responses`` is set, the keys in a list response are replaced by their count.
        """
        data, text = response.data, record.data_json
        stored = response.bare  # for example an unwrapped response, which contains data that a client stored
        if self._elide and record.op in ("list", "scan") and isinstance(data, Mapping):
            text, data = (
                b"",
                {
                    key: len(value) if key in ("keys", "key_info") and hasattr(value, "__len__") else value
                    for key, value in data.items()
                },
            )
        if not keys or self._hash is no_hash:
            text = text or dumps_lossy(data)
            if self._hash is no_hash:
                return text
            if len(text) <= MAX_DATA_BYTES and record.op in ("read", "list", "scan"):
                return self._response_cache.hashed_json(text, data, stored)
        hashed = hash_values(data, self._hash, keys, from_client=stored, is_small=bool(record.data_json))
        return dumps_lossy(hashed)

    def _response_auth(self, record: Record, auth: Mapping[str, Any]) -> dict[str, Any]:
        """Build the audit form of the token that a response returns. ``auth`` is in wire format."""
        fields = {
            "client_token": self._hash(auth["client_token"]) if auth.get("client_token") else None,
            "accessor": self._hash_accessor(auth["accessor"]) if auth.get("accessor") else None,
            "display_name": record.issued_token.display_name if record.issued_token is not None else "",
            "policies": auth.get("policies"),
            "token_policies": auth.get("token_policies"),
            "identity_policies": auth.get("identity_policies"),
            "metadata": self._metadata(auth.get("metadata")),
            "num_uses": auth.get("num_uses"),
            "entity_id": auth.get("entity_id"),
            "token_type": auth.get("token_type"),
            "token_ttl": auth.get("lease_duration"),
        }
        return {key: value for key, value in fields.items() if value}


def _cut(text: str) -> str:
    return text if len(text) <= _MAX_ANONYMOUS_TEXT_LENGTH else f"{text[:_MAX_ANONYMOUS_TEXT_LENGTH]}..."


def _cut_all(texts: Sequence[str]) -> list[str]:
    return [_cut(text) for text in texts[:_MAX_ANONYMOUS_TEXTS]]


def _wrapped_login_auth(token: TokenEntry) -> Mapping[str, Any]:
    """Describe the token of a login whose response is wrapped, in wire format but without the token itself."""
    return {
        "accessor": token.accessor,
        "policies": token.policies,
        "token_policies": token.policies,
        "metadata": token.meta,
        "num_uses": token.num_uses,
        "entity_id": token.entity_id,
        "token_type": token.type,
        "lease_duration": token.creation_ttl,
    }


def _mount_fields(mount: Mount, version_key: str) -> dict[str, Any]:
    """Return the ``mount_*`` fields of an entry, with the mount's version under ``version_key``."""
    entry = mount.entry
    return {
        "mount_point": mount.point,
        "mount_type": entry.type,
        "mount_accessor": entry.accessor,
        version_key: mount.version,
        "mount_class": "auth" if entry.table == "auth" else "secret",
    }


def _policy_results(decision: Decision, namespace: str) -> dict[str, Any]:
    """Build the ``policy_results`` object. Beyond Vault's fields, it has the matching ``rule`` and the reason for a
    denial.
    """
    policies = [{"name": name, "namespace_id": namespace, "type": "acl"} for name in decision.policies]
    results: dict[str, Any] = {"allowed": decision.allowed}
    if policies:
        results["granting_policies" if decision.allowed else "denying_policies"] = policies
    if decision.path:
        results["rule"] = decision.path
    if decision.reason:
        results["reason"] = decision.reason
    return results


def _error_json(error: CaveauError | None) -> bytes:
    """Serialize the ``error`` field, which names only the kind of error.

    The message may quote the request, so it is recorded as a hash in the response entry instead.
    """
    if error is None:
        return b""
    text = next(text for kind, text in _ERROR_LABELS if isinstance(error, kind))
    if isinstance(error, InvalidCredentials | LoginRefused | ServiceUnreachable) and error.reason:
        text += f": {_cut(error.reason)}"
    return b',"error":' + dumps_lossy(f"1 error occurred:\n\t* {text}\n\n") if text else b""


@lru_cache(256)
def _client_json(address: str, peer: object) -> bytes:
    """Serialize the ``remote_address`` and ``remote_port`` fields. ``peer`` is the socket's peer, which may be a
    proxy.
    """
    address_json = b',"remote_address":' + dumps_lossy(_cut(address)) if address else b""
    return address_json + b',"remote_port":%d' % peer[1] if isinstance(peer, tuple) else address_json


def _body_text(body: bytes) -> str:
    """Return a raw response as text, or in base64 if it is binary, such as a CRL."""
    try:
        return body.decode()
    except UnicodeDecodeError:
        return b64encode(body).decode()
