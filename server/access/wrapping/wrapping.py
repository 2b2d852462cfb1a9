"""Response wrapping: a response is stored, and the client gets a token that can fetch it once.

The response is stored in the cubbyhole of the wrapping token as ``response``, and its metadata as ``wrapinfo``. The
token has one use and the requested lifetime, and can only fetch the response. If it is already used up, the recipient
knows that someone else has fetched the response.
"""

from base64 import b64decode, b64encode
from collections.abc import Mapping
from dataclasses import replace
from typing import Any

import orjson

from ....common.clock import Clock
from ....common.errors import CaveauError, InvalidRequest, MultipleErrors, PermissionDenied
from ....common.records import record_class
from ....framework import Response, View
from ....framework.formats import jsontext
from ....framework.messages import WrapInfo
from ....framework.storage import ReadView
from ....framework.stored_record import from_stored, later_field, stored_fields
from ....framework.wire import parse_token
from ....storage.transactions.store import Store
from ...mounts.layout import token_cubbyhole_prefix
from ..namespaces.routing import Routing
from ..requests.envelope import envelope, is_empty
from ..requests.privileged import root_view
from ..requests.request import CoreRequest, LogicalRequest
from ..tokens.entry import WRAPPING_POLICY
from ..tokens.tokens import TokenEntry, TokenStore
from .sent_links import record_use

UNWRAP, _REWRAP = "sys/wrapping/unwrap", "sys/wrapping/rewrap"
CONSUMING_PATHS = frozenset({UNWRAP, _REWRAP})
WRAPPING_TOKEN_PATHS = CONSUMING_PATHS | {"sys/wrapping/lookup"}
"""Paths of requests about a wrapping token."""
CONTROL_POLICY = "control-group"
"""Policy of tokens that represent a request waiting for approvals, not a response."""
_MAX_PUBLIC_BYTES = 16 << 10
_VALIDATION_ERROR_PREFIX = "error validating wrapping token: "
_RESPONSE, _WRAP_INFO = "response", "wrapinfo"
_INVALID = "wrapping token is not valid or does not exist"
_INVALID_TOKEN = MultipleErrors("permission denied", "invalid token").args[0]
"""Vault's agent and proxy look for these words, and then log in again."""


@record_class(frozen=True, slots=True)
class WrappedResponse:
    """A stored response as JSON text, with its metadata. Times are in seconds.

    ``raw`` says that the data describes a response without an envelope. The data itself cannot say so: clients choose
    the data of ``sys/wrapping/wrap``, and could make the server return a page with headers of their choice.
    """

    response: str
    creation_path: str
    creation_time: float
    creation_ttl: int
    wrapped_accessor: str = ""
    raw: bool = later_field(False, ignorable=True)
    is_join_code: bool = later_field(False, ignorable=True)


def has_content(response: Response) -> bool:
    """Return whether a response has content that a client must not get directly if it requested wrapping.

    Errors are never wrapped. Neither are responses that consist of a status, headers and warnings.
    """
    if response.wrap_info is not None or response.status >= 400:
        return False
    if response.stream is not None or response.body is not None:
        return response.body != b""
    if response.bare or response.status not in (0, 200):
        return response.data is not None or bool(response.auth)
    return not is_empty(response)


class Wrapping:
    def __init__(self, routing: Routing, store: Store, tokens: TokenStore, clock: Clock) -> None:
        self._routing = routing
        self._store = store
        self._tokens = tokens
        self._clock = clock

    async def wrap(
        self,
        view: View,
        response: Response,
        path: str,
        ttl: float,
        request_id: str,
        *,
        public: bool = False,
        is_join_code: bool = False,
    ) -> Response:
        """Store ``response``, and return a response with its wrapping token.

        Raises InvalidRequest for a stream, and for a large ``public`` response, with which an unauthenticated caller
        could fill the store.
        """
        if response.stream is not None:
            raise InvalidRequest(
                "this response is a stream and cannot be wrapped: send the request without a wrapping TTL"
            )
        accessor = response.auth["accessor"] if response.auth else response.accessor
        is_raw = response.body is not None or response.bare
        text = jsontext.dumps(envelope(_as_data(response) if is_raw else response, request_id))
        if public and len(text) > _MAX_PUBLIC_BYTES:
            raise InvalidRequest(
                "this response is too large to wrap without a login: request it without a wrapping TTL"
            )
        wrapped = WrappedResponse(
            text.decode(), path, self._clock.time(), max(1, int(ttl)), accessor, is_raw, is_join_code
        )
        return await self._store_wrapped(view, wrapped, self._routing.namespace.token_id)

    async def _store_wrapped(self, view: View, wrapped: WrappedResponse, namespace: str) -> Response:
        """Create a wrapping token, store ``wrapped`` in its cubbyhole, and return the response with its wrap info."""
        entry, info = await self.issue_token(
            view, WRAPPING_POLICY, wrapped.creation_path, wrapped.creation_ttl, wrapped.creation_time, namespace
        )
        prefix, metadata = token_cubbyhole_prefix(entry.key), stored_fields(wrapped)
        view.put(prefix + _RESPONSE, orjson.dumps({"response": metadata.pop("response")}))
        view.put(prefix + _WRAP_INFO, orjson.dumps(metadata))
        info.wrapped_accessor = wrapped.wrapped_accessor
        return Response(wrap_info=info)

    async def issue_token(
        self, view: View, policy: str, path: str, ttl: int, now: float, namespace: str
    ) -> tuple[TokenEntry, WrapInfo]:
        """Create a single-use token for the response of ``path``. Returns it with the information for the client."""
        ttl = min(ttl, self._routing.ttls("auth/token/")[1])
        entry = TokenEntry(
            "", (policy,), path, now, num_uses=1, creation_ttl=ttl, explicit_max_ttl=ttl, namespace=namespace
        )
        entry, token = await self._tokens.create(view, entry)
        return entry, WrapInfo(token, entry.accessor, ttl, now, path)

    async def look_up(self, view: ReadView, token: str) -> tuple[TokenEntry, WrappedResponse]:
        """Return a wrapping token's entry and its stored response. Raises InvalidRequest if it is not valid."""
        entry = await self._tokens.lookup(view, token)
        if entry is None or not entry.is_wrapping:
            raise InvalidRequest(_INVALID)
        return entry, await load_wrapped(view, entry)

    async def check_token(self, request: LogicalRequest) -> TokenEntry | None:
        """Validate the wrapping token of a request to one of `WRAPPING_TOKEN_PATHS`.

        This runs before the caller's token is checked, so that a used token gets a different error than missing
        permissions. Returns the token if it is a control group token that is being unwrapped.

        Raises InvalidRequest if it is invalid, PermissionDenied if there is no token, and Unavailable if its namespace
        is locked.
        """
        token = wrapping_token_of(request)
        entry = await self._tokens.lookup(self._store, token)
        if entry is not None:
            self._routing.tree.check_lock(self._routing.tree.of_token(entry))
        if entry is None or entry.policies != (CONTROL_POLICY,) or request.path == _REWRAP:
            await self.look_up(self._store, token)
            return None
        return entry if request.path == UNWRAP else None

    async def consume(self, view: View, token: str) -> tuple[TokenEntry, WrappedResponse]:
        """Like ``look_up``, and revoke the token."""
        entry, wrapped = await self.look_up(view, token)
        await self._tokens.trees.revoke(view, entry.key)
        await record_use(view, entry)
        return entry, wrapped

    async def rewrap(self, view: View, token: str) -> Response:
        """Move the response of ``token`` to a new wrapping token, and restart its TTL."""
        entry, wrapped = await self.consume(view, token)
        if wrapped.is_join_code:  # Revoking its creator would not find the new token.
            raise InvalidRequest("a join code cannot be rewrapped: create a new one with caveau machine new-code")
        fresh = replace(wrapped, creation_time=self._clock.time())
        return await self._store_wrapped(view, fresh, entry.namespace)

    async def unwrap_response(self, req: CoreRequest, wrapped: WrappedResponse) -> Response:
        """Return the stored response as the response to this request, wrapping it again if that is requested."""
        ttl = req.logical_request.wrap_ttl
        if ttl:
            path, now = req.logical_request.path, self._clock.time()
            rewrapped = replace(wrapped, creation_path=path, creation_time=now, creation_ttl=max(1, int(ttl)))
            return await self._store_wrapped(root_view(req), rewrapped, req.namespace.token_id)
        body: dict[str, Any] = jsontext.loads(wrapped.response.encode())
        if wrapped.raw:
            return _from_data(body["data"])
        return Response(data=body | {"request_id": req.id}, bare=True)


def _as_data(raw: Response) -> Response:
    """Describe a response without an envelope in the data of another, with the field names that Vault uses."""
    body = jsontext.dumps_line(raw.data) if raw.body is None else raw.body
    data = {
        "http_raw_body": b64encode(body).decode(),
        "http_content_type": raw.content_type,
        "http_status_code": raw.status or 200,
        "http_headers": dict(raw.headers),
    }
    return replace(raw, data=data)


def _from_data(data: Mapping[str, Any]) -> Response:
    """Restore the response that ``_as_data`` has described."""
    return Response(
        body=b64decode(data["http_raw_body"]),
        content_type=data["http_content_type"],
        status=data["http_status_code"],
        headers=data["http_headers"],
    )


def invalid_token_error(request: LogicalRequest) -> CaveauError:
    """Return the error for a request whose own token is not valid.

    If it is a wrapping token that passed `Wrapping.check_token`, another request has used it in the meantime, and the
    client must be told.
    """
    if request.path in WRAPPING_TOKEN_PATHS and wrapping_token_of(request) == request.token:
        return InvalidRequest(_INVALID)
    return PermissionDenied(_INVALID_TOKEN) if request.outcome.invalid_token else PermissionDenied()


def wrapping_token_of(request: LogicalRequest) -> str:
    """Return the ``token`` parameter of a request, or else the caller's token. Raises PermissionDenied."""
    token = request.data.get("token")
    if token is None:
        if not request.token:
            raise PermissionDenied(f"{_VALIDATION_ERROR_PREFIX}token is empty")
        return request.token
    if not isinstance(token, str):
        raise PermissionDenied(f"{_VALIDATION_ERROR_PREFIX}could not decode token in request body")
    if not token:
        raise PermissionDenied(f"{_VALIDATION_ERROR_PREFIX}empty token in request body")
    return parse_token(token)


async def load_wrapped(view: ReadView, entry: TokenEntry) -> WrappedResponse:
    """Load the stored response of a wrapping token. Raises InvalidRequest if there is none."""
    prefix = token_cubbyhole_prefix(entry.key)
    response, metadata = await view.get(prefix + _RESPONSE), await view.get(prefix + _WRAP_INFO)
    if response is None or metadata is None:
        raise InvalidRequest(_INVALID)
    return from_stored(WrappedResponse, orjson.loads(response) | orjson.loads(metadata))
