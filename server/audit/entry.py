"""Formats entries as Vault does, with the options of a device."""

from __future__ import annotations

import hashlib
import os
from collections.abc import Mapping
from functools import lru_cache
from typing import TYPE_CHECKING, Any, Final

import orjson

from ...framework import Response, jsontext
from ...framework.clock import rfc3339
from ...framework.errors import (
    CaveauError,
    InvalidCredentials,
    InvalidRequest,
    LoginRefused,
    NotFound,
    PermissionDenied,
    RateLimited,
    ServiceUnreachable,
    Unavailable,
    UnsupportedOperation,
    UnsupportedPath,
)
from ...framework.messages import WrapInfo
from ...framework.regex import RegexError
from ..filters import condition, exclusions, without
from . import jsonx
from .hashing import Hash, Hasher, clear, hidden
from .options import Options
from .record import Entries, Frame

if TYPE_CHECKING:
    from ..mounts.mounts import Mount
    from ..policy import Decision
    from ..tokens.tokens import TokenEntry
    from .record import Record

_NOBODY: Final[Mapping[str, Any]] = {"token_type": "default"}
_ANYBODY: Final[Mapping[str, Any]] = {"policy_results": {"allowed": True}, "token_type": "default"}
_TIME: Final = b'{"time":"'
_REQUEST: Final = b'","type":"request","auth":%b,"request":'
_RESPONSE: Final = b'","type":"response","auth":%b,"request":'
_MOST_FRAMES: Final = 4096
_MOST_ANSWERS: Final = 2048
_LONGEST_ANSWER: Final = 2048  # bytes
_ERRORS: Final = (
    (NotFound, ""),
    (PermissionDenied, "permission denied"),
    (UnsupportedPath, "unsupported path"),
    (UnsupportedOperation, "unsupported operation"),
    (InvalidRequest, "invalid request"),
    (RateLimited, "request path rate limit quota exceeded"),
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
        self._filter = condition(text, on_legacy_pattern=on_filter_error) if (text := options.text("filter")) else None
        self._exclusions = exclusions(text, on_exclude_error) if (text := options.text("exclude")) else ()
        self.warnings = [
            *(f"filter: {error}; until it is rewritten, more entries are logged, and log_raw is off"
              for error in filter_errors),
            *(f"exclude: {error}; until it is rewritten, its fields are omitted from more entries"
              for error in exclude_errors),
        ]  # fmt: skip
        """Regular expressions that the operator has to rewrite, and the consequences."""
        # The filter may have kept secrets away from a device that logs them in plaintext.
        raw = options.flag("log_raw") and not filter_errors
        self._hash: Hash = clear if raw else self.hash
        self._accessor: Hash = self._hash if options.flag("hmac_accessor", True) else clear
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
        self._frames: dict[tuple[int, int, tuple[int, str] | None, str], Frame] = {}
        self._answers: dict[bytes, bytes] = {}
        self._digest = hashlib.blake2b(digest_size=16, salt=os.urandom(16))

    def entries(self, record: Record, now: bytes) -> Entries:
        """The entry of the request, unless it is already written, and that of its response or error, if it has one."""
        ended = record.ended
        if record.asked is not None:
            frame, request = (record.texts and record.texts.get(self)) or (None, b"")
            return b"", self._response(record, now, frame, request) if ended else b""
        refused = not record.began and (record.error is not None or record.gone)
        frame = self._frame(record, refused)
        request = self._request_json(record, frame)
        time = rfc3339(record.began).encode() if record.began else now
        problem = _error_json(record.refusal) if refused else b""
        line = b"".join((_TIME, time, frame.request_start, request, problem, b"}\n"))
        if not ended:
            record.texts = {**(record.texts or {}), self: (frame, request)}
        line = line if self._is_plain else self._wanted(line)
        return line, self._response(record, now, frame, request) if ended else b""

    def _response(self, record: Record, time: bytes, frame: Frame | None, request: bytes) -> bytes:
        """The entry of a response or an error. ``frame`` and ``request`` are from the request's entry, if any."""
        response, error = record.response, record.error
        if frame is None or error is not None:
            frame = self._frame(record, error is not None)
        start, problem = frame.response_start, b""
        if response is not None:
            fields = self._response_json(record, frame, response)
            if (auth := response.auth or (record.given and _wrapped_login(record.given))) and record.is_login:
                start = _RESPONSE % orjson.dumps(self._response_auth(record, auth))
        else:
            text, problem = str(error), _error_json(error)
            fields = b'"data":' + orjson.dumps({"error": self._hash(text)}) if text else b""
        line = b"".join(
            (
                _TIME, time, start, request or self._request_json(record, frame),
                b',"response":{', fields, frame.response_end if fields else frame.response_end[1:], b"}",
                problem, b"}\n",
            )
        )  # fmt: skip
        return line if self._is_plain else self._wanted(line)

    def test(self, now: float, request_id: str) -> bytes:
        """The test entry that is written when a device is enabled."""
        entry = {
            "time": rfc3339(now),
            "type": "request",
            "auth": _NOBODY,
            "request": {
                "id": request_id, "operation": "update", "namespace": {"id": "root"}, "path": "sys/audit/test",
            },
        }  # fmt: skip
        return self._written(entry)

    def _wanted(self, line: bytes) -> bytes:
        """Apply the prefix, filter, exclusions and format of the device to a line."""
        if self._filter is None and not self._exclusions and not self.is_xml:
            return self._prefix + line
        entry: dict[str, Any] = jsontext.loads(line)
        if self._filter is not None and not self._filter(entry):
            return b""
        return self._written(without(entry, self._exclusions))

    def _written(self, entry: Mapping[str, Any]) -> bytes:
        text = jsonx.dumps(entry) if self.is_xml else jsontext.dumps(entry, sort_keys=False)
        return self._prefix + text + b"\n"

    # Token and mount

    def _frame(self, record: Record, failed: bool) -> Frame:
        token, decision, mount = record.token, record.decision, record.mount
        about_mount = None if mount is None else (id(mount.entry), mount.version)
        key = (failed if token is None else id(token), id(decision), about_mount, record.op)
        comes_again = not record.incoming.token if token is None else token.key and not token.num_uses
        frame = self._frames.get(key) if comes_again else None
        if frame is None:
            frame = self._new_frame(record, failed)
            if mount is not None and comes_again:
                if len(self._frames) >= _MOST_FRAMES:
                    self._frames.clear()
                self._frames[key] = frame
        return frame

    def _new_frame(self, record: Record, failed: bool) -> Frame:
        token, mount, namespace, text = record.token, record.mount, record.namespace, record.incoming.token
        auth: Mapping[str, Any] = _NOBODY if failed else _ANYBODY
        fields: dict[str, Any] = {}
        end, keys = b"", (frozenset[str](), frozenset[str]())
        if token is not None:
            auth = self._token(token, text, record.decision, namespace.id)
            fields["client_id"] = token.client_id
        fields["operation"] = record.op
        if mount is not None:
            fields |= _mount(mount, "mount_running_version")
            end = b"," + orjson.dumps(_mount(mount, "mount_running_plugin_version"))[1:-1]
            config = mount.entry.config
            shown = config.audit_non_hmac_request_keys, config.audit_non_hmac_response_keys
            keys = frozenset(shown[0] or ()), frozenset(shown[1] or ())
        if text:
            fields["client_token"] = self._hash(text)
        if token is not None and token.accessor:
            fields["client_token_accessor"] = self._accessor(token.accessor)
        fields["namespace"] = {"id": namespace.id} | ({"path": namespace.path} if namespace.path else {})
        auth_json = orjson.dumps(auth)
        return Frame(
            (token, record.decision, None if mount is None else mount.entry),
            _REQUEST % auth_json,
            _RESPONSE % auth_json,
            b',%b,"path":' % orjson.dumps(fields)[1:-1],
            end,
            *keys,
        )

    def _token(self, token: TokenEntry, text: str, decision: Decision | None, namespace: str) -> dict[str, Any]:
        shown: dict[str, Any] = {"client_token": self._hash(text)}
        if token.accessor:
            shown["accessor"] = self._accessor(token.accessor)
        shown |= {
            "display_name": token.display_name,
            "policies": token.policies,
            "token_policies": token.policies,
            "metadata": token.meta or None,
            "entity_id": token.entity_id,
            "policy_results": {"allowed": True} if decision is None else _results(decision, namespace),
            "remaining_uses": token.num_uses + 1 if token.num_uses > 0 else -token.num_uses,
            "token_type": token.type,
            "token_ttl": token.granted or token.creation_ttl,
            "token_issue_time": rfc3339(int(token.creation_time)),
        }
        return {key: value for key, value in shown.items() if value or value is False}

    # The request

    def _request_json(self, record: Record, frame: Frame) -> bytes:
        incoming = record.incoming
        more = b"}"
        if headers := self._headers(record):
            more = b',"headers":%b}' % jsontext.dumps(headers, sort_keys=False)
        if incoming.wrap_ttl:
            more = b',"wrap_ttl":%d%b' % (incoming.wrap_ttl, more)
        if incoming.data:
            data = hidden(incoming.data, self._hash, frame.plain_request_keys, sent=True)
            more = b',"data":%b%b' % (jsontext.dumps(data, sort_keys=False), more)
        return b"".join(
            (
                b'{"id":', orjson.dumps(incoming.id), frame.request_fields, orjson.dumps(incoming.path),
                _client_json(incoming.remote_address, incoming.peer), more,
            )
        )  # fmt: skip

    def _headers(self, record: Record) -> dict[str, list[str]]:
        given = record.incoming.headers
        found = {}
        for name, hashed in record.headers.items():
            if name in given:
                values = given.getall(name) if hasattr(given, "getall") else [given[name]]
                # Headers are hashed even if the device has ``log_raw``.
                found[name] = list(map(self.hash, values)) if hashed else values
        return found

    # The response

    def _response_json(self, record: Record, frame: Frame, response: Response) -> bytes:
        """The fields of ``response`` without those of the mount, and without the braces."""
        if response.wrap_info is not None:
            return b'"wrap_info":' + orjson.dumps(self._wrap(response.wrap_info))
        fields = []
        if response.auth:
            fields.append(b'"auth":' + orjson.dumps(self._response_auth(record, response.auth)))
        if response.lease_id:
            fields.append(b'"secret":' + orjson.dumps({"lease_id": response.lease_id}))
        if response.body is not None:
            raw = {
                "http_content_type": self._hash(response.content_type),
                "http_raw_body": self._hash(response.body.decode("utf-8", "backslashreplace")),
                "http_status_code": response.status or 200,
            }
            fields.append(b'"data":' + orjson.dumps(raw))
        elif response.data is not None:
            fields.append(b'"data":' + self._data(record, frame.plain_response_keys, response))
        if response.warnings:
            fields.append(b'"warnings":' + orjson.dumps(list(response.warnings)))
        return b",".join(fields)

    def _wrap(self, wrap: WrapInfo) -> dict[str, Any]:
        info: dict[str, Any] = {
            "ttl": wrap.ttl,
            "token": self._hash(wrap.token),
            "accessor": self._accessor(wrap.accessor),
            "creation_time": rfc3339(wrap.creation_time),
            "creation_path": wrap.creation_path,
        }
        if wrap.wrapped_accessor:
            info["wrapped_accessor"] = self._accessor(wrap.wrapped_accessor)
        return info

    def _data(self, record: Record, keys: frozenset[str], response: Response) -> bytes:
        data, text = response.data, record.data_json
        stored = response.bare  # such as a response that was wrapped, with what a client has stored
        if self._elide and record.op in ("list", "scan") and isinstance(data, Mapping):
            text, data = (
                b"",
                {
                    key: len(value) if key in ("keys", "key_info") and hasattr(value, "__len__") else value
                    for key, value in data.items()
                },
            )
        if not keys or self._hash is clear:
            text = text or jsontext.dumps(data, sort_keys=False)
            if self._hash is clear:
                return text
            if len(text) <= _LONGEST_ANSWER and record.op == "read":
                return self._hashed_once(text, data, stored)
        return jsontext.dumps(hidden(data, self._hash, keys, sent=stored), sort_keys=False)

    def _hashed_once(self, text: bytes, data: Any, stored: bool) -> bytes:
        """Hash ``data``, whose JSON is ``text``. Results are cached, because most reads repeat earlier ones. The cache
        key is a digest, so that the cache contains no secrets."""
        hashed = self._digest.copy()
        if stored or type(data) is orjson.Fragment:
            hashed.update(b"stored")
        hashed.update(text)
        digest = hashed.digest()
        known = self._answers.get(digest)
        if known is None:
            known = jsontext.dumps(hidden(data, self._hash, sent=stored), sort_keys=False)
            if len(self._answers) >= _MOST_ANSWERS:
                self._answers.clear()
            self._answers[digest] = known
        return known

    def _response_auth(self, record: Record, auth: Mapping[str, Any]) -> dict[str, Any]:
        """The token in a response. ``auth`` is in wire format."""
        shown = {
            "client_token": self._hash(auth["client_token"]) if auth.get("client_token") else None,
            "accessor": self._accessor(auth["accessor"]) if auth.get("accessor") else None,
            "display_name": record.given.display_name if record.given is not None else "",
            "policies": auth.get("policies"),
            "token_policies": auth.get("token_policies"),
            "identity_policies": auth.get("identity_policies"),
            "metadata": auth.get("metadata"),
            "num_uses": auth.get("num_uses"),
            "entity_id": auth.get("entity_id"),
            "token_type": auth.get("token_type"),
            "token_ttl": auth.get("lease_duration"),
        }
        return {key: value for key, value in shown.items() if value}


def _wrapped_login(token: TokenEntry) -> Mapping[str, Any]:
    """The token of a login whose response is wrapped, in wire format without the token itself."""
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


def _mount(mount: Mount, version: str) -> dict[str, Any]:
    entry = mount.entry
    return {
        "mount_point": mount.point,
        "mount_type": entry.type,
        "mount_accessor": entry.accessor,
        version: mount.version,
        "mount_class": "auth" if entry.table == "auth" else "secret",
    }


def _results(decision: Decision, namespace: str) -> dict[str, Any]:
    """The policy decision. In addition to Vault's keys, it has the path of the ``rule`` that matched, and the reason
    for a denial."""
    policies = [{"name": name, "namespace_id": namespace, "type": "acl"} for name in decision.policies]
    found: dict[str, Any] = {"allowed": decision.allowed}
    if policies:
        found["granting_policies" if decision.allowed else "denying_policies"] = policies
    if decision.path:
        found["rule"] = decision.path
    if decision.reason:
        found["reason"] = decision.reason
    return found


def _error_json(error: CaveauError | None) -> bytes:
    """The kind of an error. Its message may quote the request, and is recorded as a hash with the response."""
    if error is None:
        return b""
    text = next(text for kind, text in _ERRORS if isinstance(error, kind))
    if isinstance(error, InvalidCredentials | LoginRefused | ServiceUnreachable) and error.reason:
        text += f": {error.reason}"
    return b',"error":' + orjson.dumps(f"1 error occurred:\n\t* {text}\n\n") if text else b""


@lru_cache(1024)
def _client_json(address: str, peer: object) -> bytes:
    """The client's address. ``peer`` is the other end of the connection, which may be a proxy."""
    shown = b',"remote_address":' + orjson.dumps(address) if address else b""
    return shown + b',"remote_port":%d' % peer[1] if isinstance(peer, tuple) else shown
