"""Translates requests, responses, leases and errors between the engine framework and the plugin protocol."""

import base64
import binascii
import hashlib
import re
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import replace
from typing import Any, Final

import orjson

from ..common.errors import (
    CaveauError,
    InvalidRequest,
    MultipleErrors,
    NotFound,
    PermissionDenied,
    UnsupportedOperation,
    UnsupportedPath,
)
from ..framework.formats import jsonpieces, jsontext
from ..framework.formats.protobuf import Timestamp
from ..framework.messages import Auth, Lease, Request, Response
from .errors import PluginFailed
from .proto import backend, to_nanoseconds, to_seconds
from .response_headers import HeaderPolicy

LEASE_KIND: Final = "secret"
"""The kind of all leases of plugins. The plugin finds its own secret type in the lease's internal data."""

_FROM_LOGIN = "from-login"
"""The ID of the group aliases in a renewal request, to tell them from those that the plugin has looked up again."""

_STATUS_BY_ERROR_TYPE: Mapping[int, int] = {
    backend.ErrorType.BAD_REQUEST: 400,
    backend.ErrorType.UNSUPPORTED_OPERATION: 405,
    backend.ErrorType.UNSUPPORTED_PATH: 404,
    backend.ErrorType.INVALID_REQUEST: 400,
    backend.ErrorType.PERMISSION_DENIED: 403,
}
_STATUS_BY_ERROR_MESSAGE = {
    "permission denied": 403, "unsupported operation": 405, "unsupported path": 404, "invalid request": 400,
}  # fmt: skip
_ERROR_CLASSES = {400: InvalidRequest, 403: PermissionDenied, 404: UnsupportedPath, 405: UnsupportedOperation}
_RAW_RESPONSE_HEADERS = {
    "http_raw_cache_control": "Cache-Control", "http_raw_pragma": "Pragma", "http_www_authenticate": "WWW-Authenticate",
}  # fmt: skip


class RequestEncoder:
    """Builds the requests to the plugin of one mount."""

    def __init__(self, mount_point: str, mount_type: str, mount_accessor: str) -> None:
        self._mount_point, self._mount_type, self._mount_accessor = mount_point, mount_type, mount_accessor

    async def encode(
        self, req: Request, op: str, path: str, *, lease: backend.Secret | None = None, auth: backend.Auth | None = None
    ) -> backend.HandleRequestArgs:
        """Translate ``req`` for the operation ``op``. ``lease`` or ``auth`` is what it renews or revokes."""
        data = {**req.data}
        request = self._new_request()
        request.id, request.operation, request.path = req.id, op, path
        request.data = await jsonpieces.dumps_as_sent(data) if req.large else jsontext.dumps(data, sort_keys=False)
        request.secret, request.auth = lease, auth
        request.headers = {name.title(): backend.Header(header=[value]) for name, value in req.headers.items()}
        request.connection = _encode_connection(req)
        if (client := req.client) is None:
            request.unauthenticated = True
        else:
            request.client_token = self._token_pseudonym(client.accessor or client.client_id)
            request.client_token_accessor = client.accessor
            request.display_name = client.display_name
            request.entity_id = client.entity_id
        return backend.HandleRequestArgs(request=request)

    def _new_request(self) -> backend.Request:
        """Return a plugin request in which only the mount's path, type and accessor are set."""
        return backend.Request(
            mount_point=self._mount_point, mount_type=self._mount_type, mount_accessor=self._mount_accessor
        )

    def _token_pseudonym(self, token_identity: str) -> str:
        """Return what the plugin gets in place of a token: constant for each token and mount, and useless elsewhere.
        Plugins may use it as a storage key, so the formula must not change."""
        return hashlib.sha256(self._new_request().encode() + token_identity.encode()).hexdigest()[:40]


def _encode_connection(req: Request) -> backend.Connection | None:
    """Return the client's address and TLS certificate chain as a plugin protocol message, or None if the request has no
    remote address.
    """
    if not req.remote_address:
        return None
    connection = backend.Connection(remote_addr=req.remote_address)
    if req.peer_certificates:
        chain = backend.CertificateChain(
            certificates=[backend.Certificate(asn1_data=certificate) for certificate in req.peer_certificates]
        )
        connection.connection_state = backend.ConnectionState(handshake_complete=True, peer_certificates=chain)
    return connection


def encode_lease(lease: Lease, increment: int = 0) -> backend.Secret:
    """Translate a lease that the plugin is to renew, by ``increment`` seconds, or to revoke."""
    return backend.Secret(
        lease_options=_encode_lease_options(lease, lease.issue_time, increment),
        internal_data=orjson.dumps(lease.internal.get("internal")),
        lease_id=lease.id,
    )


def remember_login(auth: Auth, now: float) -> None:
    """Add to ``auth.internal`` what a plugin expects back in a renewal, and a token does not store otherwise."""
    login = {name: getattr(auth, name) for name in ("ttl", "max_ttl", "alias_name", "alias_meta", "group_aliases")}
    auth.internal = {**auth.internal, "issue_time": now, "login": login}


def renewed_groups(sent: backend.Auth, returned: backend.Auth) -> list[str] | None:
    """Return the user's groups according to a renewal, or None if the plugin has not looked them up.

    Most plugins return the groups of the login unchanged. Applying those would restore memberships that a later login
    has ended.
    """
    groups = returned.group_aliases
    if looked_up := [group.name for group in groups if group.id != _FROM_LOGIN]:
        return looked_up
    return None if len(groups) == len(sent.group_aliases) else [group.name for group in groups]


def encode_auth(auth: Auth) -> backend.Auth:
    """Translate the login of a token that the plugin is to renew."""
    auth = replace(auth, **auth.internal.get("login", {}))  # missing in tokens from Vault
    return backend.Auth(
        lease_options=_encode_lease_options(auth, auth.internal.get("issue_time", 0.0)),
        internal_data=orjson.dumps(auth.internal.get("internal")),
        display_name=auth.display_name,
        policies=auth.policies,
        metadata=auth.meta,
        period=to_nanoseconds(auth.period),
        num_uses=auth.num_uses,
        alias=backend.Alias(name=auth.alias_name, metadata=auth.alias_meta) if auth.alias_name else None,
        group_aliases=[backend.Alias(name=name, id=_FROM_LOGIN) for name in auth.group_aliases or ()],
        bound_cidrs=auth.bound_cidrs,
        token_policies=auth.policies,
        explicit_max_ttl=to_nanoseconds(auth.explicit_max_ttl),
        token_type=backend.TOKEN_TYPES.index(auth.token_type),
        no_default_policy=auth.no_default_policy,
    )


def _encode_lease_options(leased: Lease | Auth, issue_time: float, increment: int = 0) -> backend.LeaseOptions:
    """Return the TTLs and renewability of a lease or token as a plugin protocol message. ``increment`` is the requested
    extension in seconds.
    """
    return backend.LeaseOptions(
        ttl=to_nanoseconds(leased.ttl),
        renewable=leased.renewable,
        increment=to_nanoseconds(increment),
        issue_time=Timestamp.from_seconds(issue_time),
        max_ttl=to_nanoseconds(leased.max_ttl),
    )


async def decode_reply(
    reply: backend.HandleRequestReply, op: str, header_policy: HeaderPolicy, *, unauthenticated: bool = False
) -> Response | None:
    """Translate the plugin's reply to the operation ``op``. ``unauthenticated``: whether the path needs no token.

    Raises the error that the plugin reports, NotFound if a read has no result, and PluginFailed if the reply is
    invalid.
    """
    message = reply.response or backend.Response()
    data = await _decode_json_object(message.data)
    headers = header_policy.allowed({name: ", ".join(values.header) for name, values in message.headers.items()})
    error_text = data.get("error") if data else None
    # Next to other data, a field named "error" is ordinary data, except in a login: a failed one must create no token.
    if reply.err is not None or (error_text and (message.auth is not None or set(data or ()) <= {"error", "data"})):
        error = decode_error(
            reply.err, str(error_text or ""), has_response=reply.response is not None, unauthenticated=unauthenticated
        )
        if message.headers:
            error.response = Response(data={"errors": error.messages}, bare=True, status=error.status, headers=headers)
            header_policy.restrict(error.response)
        raise error
    if reply.response is None:
        if op in ("read", "header", "list"):
            raise NotFound
        return None
    is_empty_list = op == "list" and not (data and (data.get("keys") or "keys" not in data))
    if is_empty_list and message.wrap_info is None and not message.redirect:
        raise NotFound
    response = Response(data=data, warnings=list(message.warnings), headers=headers, status=200)
    if message.wrap_info is not None:
        response.wrap_ttl = to_seconds(message.wrap_info.ttl)
    if message.secret is not None:
        response.lease = await _decode_lease(message.secret, data)
    if message.auth is not None:
        response.auth = await _decode_auth(message.auth)
    if message.redirect:
        header_policy.redirect(response, message.redirect)
    elif data and "http_status_code" in data:
        _decode_raw_response(response, data)
    header_policy.restrict(response)
    return response


def decode_error(
    error: backend.ProtoError | None, text: str = "", *, has_response: bool = False, unauthenticated: bool = False
) -> CaveauError:
    """Translate an error that a plugin reports, with the status and the message that Vault would return.

    ``text`` is the error message in the response's data, which takes precedence. ``has_response``: whether the plugin
    also returned a response. ``unauthenticated``: whether the path needs no token.
    """
    status = 400 if has_response else 500
    if error is not None:
        status = _STATUS_BY_ERROR_TYPE.get(error.err_type) or _STATUS_BY_ERROR_MESSAGE.get(error.err_msg) or status
        if error.err_type == backend.ErrorType.CODED:
            status = error.err_code
        text = text or (error.err_msg if has_response or unauthenticated else str(MultipleErrors(error.err_msg)))
    translated: CaveauError = _ERROR_CLASSES.get(status, CaveauError)(text)
    translated.status = status if 400 <= status < 600 else 500
    return translated


def _decode_raw_response(response: Response, data: Mapping[str, Any]) -> None:
    """Replace the JSON envelope with the status, headers and body that the plugin has put into ``data``."""
    status = data["http_status_code"] or 200
    if not re.fullmatch(r"[2-5]\d\d", str(status)):
        raise PluginFailed("the plugin has sent an invalid HTTP status")
    body = str(data.get("http_raw_body") or "").encode()
    with suppress(binascii.Error):  # Go encodes a byte slice as base64, and a string as it is
        body = base64.b64decode(body, validate=True)
    response.data, response.body, response.status = None, body, int(status)
    response.content_type = str(data.get("http_content_type") or "")
    raw_headers = {name: str(data[key]) for key, name in _RAW_RESPONSE_HEADERS.items() if data.get(key)}
    overridden = {name.lower() for name in raw_headers}
    response.headers = {
        name: value for name, value in response.headers.items() if name.lower() not in overridden
    } | raw_headers


async def _decode_lease(secret: backend.Secret, data: Mapping[str, Any] | None) -> Lease:
    """Translate a new or renewed lease. It keeps the response's data, which the plugin gets back with the lease."""
    options = secret.lease_options
    internal = {"internal": await _decode_json_object(secret.internal_data), "data": data}
    return Lease(LEASE_KIND, to_seconds(options.ttl), to_seconds(options.max_ttl), options.renewable, internal)


async def _decode_auth(auth: backend.Auth) -> Auth:
    """Convert the auth block of a plugin's response to the framework's ``Auth``. An unknown token type becomes
    ``default``.
    """
    options, alias = auth.lease_options, auth.alias or backend.Alias()
    is_known_type = 0 <= auth.token_type < len(backend.TOKEN_TYPES)
    return Auth(
        policies=list(auth.policies),
        display_name=auth.display_name,
        meta=auth.metadata,
        ttl=to_seconds(options.ttl),
        max_ttl=to_seconds(options.max_ttl),
        explicit_max_ttl=to_seconds(auth.explicit_max_ttl),
        period=to_seconds(auth.period),
        renewable=options.renewable,
        num_uses=auth.num_uses,
        bound_cidrs=list(auth.bound_cidrs),
        token_type=backend.TOKEN_TYPES[auth.token_type] if is_known_type else "default",
        no_default_policy=auth.no_default_policy,
        alias_name=alias.name,
        alias_meta=dict(alias.metadata),
        new_alias_custom=alias.custom_metadata,
        group_aliases=[group.name for group in auth.group_aliases],  # none: the user has left the last one
        internal={"internal": await _decode_json_object(auth.internal_data)},
    )


async def _decode_json_object(text: bytes) -> dict[str, Any] | None:
    """Parse a JSON object. Return None for ``null`` or an empty field. Raises PluginFailed for anything else."""
    try:
        value = await jsonpieces.loads_stored(text) if text else None
    except ValueError:
        raise PluginFailed("the plugin has sent data that is not JSON") from None
    if value is not None and not isinstance(value, dict):
        raise PluginFailed("the plugin has sent data that is not a JSON object")
    return value
