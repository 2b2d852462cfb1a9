"""Requests and answers of secrets engines and auth methods, as Vault's protocol for plugins has them.

The numbers are those of the fields in its messages. Durations are in nanoseconds there.
"""

from __future__ import annotations

import base64
import binascii
import hashlib
import re
from collections.abc import Mapping
from contextlib import suppress
from functools import lru_cache
from typing import Any, Final

import orjson

from ..framework import jsonpieces, jsontext
from ..framework.errors import (
    CaveauError,
    InvalidRequest,
    MultipleErrors,
    NotFound,
    PermissionDenied,
    UnsupportedOperation,
    UnsupportedPath,
)
from ..framework.messages import Auth, Lease, Request, Response
from ..framework.protobuf import Message, Value, written
from .guest import PluginFailed

SECOND: Final = 10**9
SECRET: Final = "secret"
"""The kind of all leases of plugins. What it is exactly, the plugin finds in the lease's data."""

_TOKEN_TYPES = ("default", "service", "batch", "default-service", "default-batch")
_RAW = ("http_content_type", "http_raw_body", "http_status_code")
_STATUS = {4: 400, 5: 405, 6: 404, 7: 400, 8: 403}  # by the type of an error
_KNOWN_TEXTS = {"permission denied": 403, "unsupported operation": 405, "unsupported path": 404, "invalid request": 400}
_CLASSES = {400: InvalidRequest, 403: PermissionDenied, 404: UnsupportedPath, 405: UnsupportedOperation}


def encoded_mount(point: str, kind: str, accessor: str) -> bytes:
    """The part of a request that is the same in all requests to a mount."""
    return written({12: point, 13: kind, 14: accessor})


async def encoded_request(req: Request, op: str, path: str, mount: bytes, more: Mapping[int, Value]) -> bytes:
    """``mount``: from ``encoded_mount``."""
    data = {**req.data}
    client = req.client
    return (
        written(
            {
                1: req.id,
                3: op,
                4: path,
                5: await jsonpieces.dumps_as_sent(data) if req.large else jsontext.dumps(data, sort_keys=False),
                8: [written({1: name.title(), 2: written({1: value})}) for name, value in req.headers.items()],
                9: _salted(client.accessor or client.client_id, mount) if client else "",
                10: client.accessor if client else "",
                11: client.display_name if client else "",
                17: client.entity_id if client else "",
                19: client is None,
                20: _connection(req),
                **more,
            }
        )
        + mount
    )


@lru_cache(1024)
def _salted(token: str, mount: bytes) -> str:
    """What a plugin gets instead of a token: always the same for this one, and of no use elsewhere."""
    return hashlib.sha256(mount + token.encode()).hexdigest()[:40]


def _connection(req: Request) -> bytes | None:
    if not req.remote_address:
        return None
    chain = written({1: [written({1: certificate}) for certificate in req.peer_certificates]})
    return written({1: req.remote_address, 2: written({2: True, 8: chain}) if req.peer_certificates else None})


def encoded_lease(lease: Lease, increment: int = 0) -> bytes:
    """A lease as the plugin gets it to renew or revoke."""
    options = _lease_options(lease.ttl, lease.max_ttl, lease.renewable, lease.issue_time, increment)
    return written({1: options, 2: orjson.dumps(lease.internal.get("internal")), 3: lease.id})


def encoded_auth(auth: Auth, increment: int = 0) -> bytes:
    """The result of a login, as the plugin gets it to renew the token."""
    kept: Mapping[str, Any] = auth.internal
    return written(
        {
            1: _lease_options(auth.ttl, auth.max_ttl, auth.renewable, kept.get("issue_time", 0.0), increment),
            2: orjson.dumps(kept.get("internal")),
            3: auth.display_name,
            4: auth.policies,
            5: auth.meta,
            8: auth.period * SECOND,
            9: auth.num_uses,
            11: written({3: auth.alias_name, 4: auth.alias_meta}) if auth.alias_name else None,
            12: [written({3: name}) for name in auth.group_aliases or ()],
            13: auth.bound_cidrs,
            14: auth.policies,
            16: auth.explicit_max_ttl * SECOND,
            17: _TOKEN_TYPES.index(auth.token_type),
            18: auth.no_default_policy,
        }
    )


def _lease_options(ttl: int, max_ttl: int, renewable: bool, issue_time: float, increment: int) -> bytes:
    seconds = int(issue_time)
    time = written({1: seconds, 2: int((issue_time - seconds) * SECOND)})
    return written({1: ttl * SECOND, 2: renewable, 3: increment * SECOND, 4: time, 5: max_ttl * SECOND})


async def decoded_reply(reply: Message, op: str, *, public: bool = False) -> Response | None:
    """The answer to a request. ``public``: whether its path needs no token, for which Vault shows errors as they are.

    Raises the error that it has, and PluginFailed if it cannot be read."""
    found = reply.message(1) if reply.has(1) else None
    data = await _mapping(found.raw(3)) if found else None
    text = data.get("error") if data else None
    headers = found and {each.text(1): ", ".join(each.message(2).texts(1)) for each in found.messages(7)}
    logs_in = found is not None and found.has(2)  # then any error counts, so that a failed login creates no token
    if reply.has(2) or (text and (logs_in or set(data or ()) <= {"error", "data"})):
        problem = decoded_error(
            reply.message(2) if reply.has(2) else None, str(text or ""), answered=found is not None, public=public
        )
        if headers:
            answer = {"errors": problem.messages}
            problem.response = Response(data=answer, bare=True, status=problem.status, headers=headers)
        raise problem
    if found is None:
        if op in ("read", "header", "list"):
            raise NotFound
        return None
    if op == "list" and not found.has(6) and not (data and (data.get("keys") or "keys" not in data)):
        raise NotFound
    response = Response(data=data, warnings=found.texts(5), headers=headers or {}, status=200)
    if data and _RAW[2] in data:
        _make_raw(response, data)
    if found.has(6):
        response.wrap_ttl = found.message(6).number(1) // SECOND
    if found.has(1):
        response.lease = await _lease(found.message(1), data)
    if found.has(2):
        response.auth = await _auth(found.message(2))
    return response


def decoded_error(
    error: Message | None, text: str = "", *, answered: bool = False, public: bool = False
) -> CaveauError:
    """``text``: what the answer says about the error, which is better than the error itself. ``answered``: whether
    there is an answer at all. ``public``: as for ``decoded_reply``."""
    status = 400 if answered else 500
    if error is not None:
        own = error.text(2)
        status = _STATUS.get(error.number(1)) or _KNOWN_TEXTS.get(own) or status
        if error.number(1) == 3:
            status = error.number(3)
        text = text or (own if answered or public else str(MultipleErrors(own)))
    made: CaveauError = _CLASSES.get(status, PluginFailed)(text)
    made.status = status if 400 <= status < 600 else 500
    return made


def _make_raw(response: Response, data: Mapping[str, Any]) -> None:
    """The plugin has written the body itself."""
    content_type, body, status = (data.get(name) for name in _RAW)
    if not re.fullmatch(r"[2-5]\d\d", str(status or 200)):
        raise PluginFailed("the plugin has sent an invalid HTTP status")
    raw = str(body or "").encode()
    with suppress(binascii.Error):  # otherwise it was a text
        raw = base64.b64decode(raw, validate=True)
    response.data, response.body, response.content_type = None, raw, str(content_type or "")
    response.status = int(status or 200)


async def _lease(secret: Message, data: Mapping[str, Any] | None) -> Lease:
    options = secret.message(1)
    internal = {"internal": await _mapping(secret.raw(2)), "data": data}
    return Lease(
        SECRET, options.number(1) // SECOND, options.number(5) // SECOND, options.flag(2), internal,
    )  # fmt: skip


async def _auth(auth: Message) -> Auth:
    options, alias = auth.message(1), auth.message(11)
    return Auth(
        policies=auth.texts(4),
        display_name=auth.text(3),
        meta=auth.pairs(5),
        ttl=options.number(1) // SECOND,
        max_ttl=options.number(5) // SECOND,
        explicit_max_ttl=auth.number(16) // SECOND,
        period=auth.number(8) // SECOND,
        renewable=options.flag(2),
        num_uses=auth.number(9),
        bound_cidrs=auth.texts(13),
        token_type=_TOKEN_TYPES[auth.number(17)] if auth.number(17) < len(_TOKEN_TYPES) else "default",
        no_default_policy=auth.flag(18),
        alias_name=alias.text(3),
        alias_meta=alias.pairs(4),
        new_alias_custom=alias.pairs(7),
        group_aliases=[group.text(3) for group in auth.messages(12)] if auth.has(12) else None,
        internal={"internal": await _mapping(auth.raw(2))},
    )


async def _mapping(text: bytes) -> dict[str, Any] | None:
    """A JSON object, or null."""
    try:
        found = await jsonpieces.loads_stored(text) if text else None
    except ValueError:
        raise PluginFailed("the plugin has sent data that is not JSON") from None
    if found is not None and not isinstance(found, dict):
        raise PluginFailed("the plugin has sent data that is not a JSON object")
    return found
