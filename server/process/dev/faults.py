"""The faults that a test can inject into the requests to a dev server: errors, delays and dropped connections."""

import json
import re
from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import TYPE_CHECKING, Any, NamedTuple, NoReturn

from ....common.errors import CaveauError, InvalidRequest
from ....common.formats.globs import matches
from ....common.records import record_class
from ....framework.wire import parse_duration
from ...http.edge.parsing import parse_query, pop_read_operation
from ...http.http_request import HttpRequest
from ...http.request_headers import RequestHeaders
from ...http.response import HttpResponse

if TYPE_CHECKING:
    from ...namespaces.namespaces import Namespaces

_MAX_DELAY_SECONDS = 60.0
_FIELDS = ("path", "method", "status", "body", "headers", "delay", "drop", "times")
_STEP_FIELDS = ("status", "body", "headers")
_DROPS = ("", "response", "request")  # A later one prevents the earlier ones.
_DEFAULT_BODY = {"errors": ["this failure was injected by a test"]}
_HEADER_NAME = re.compile(r"[\w!#$%&'*+.^`|~-]+", re.ASCII)


class Step(NamedTuple):
    """The response to one request. If ``body`` is None, the server handles the request, and adds the ``headers``."""

    status: int
    body: bytes | None
    headers: Mapping[str, str]


@record_class(slots=True)
class Fault:
    """An injected fault for the requests that match ``path``."""

    path: str
    steps: tuple[Step, ...]  # for successive requests; a single one is repeated, and none means a normal response
    delay: float  # seconds
    drop: str  # what is lost when the connection is dropped: "request" or "response"; empty to keep the connection
    times: int  # number of requests to affect; negative for no limit
    methods: frozenset[str]  # empty for all
    triggered: int = 0  # number of requests affected so far

    def applies_to(self, request: HttpRequest, api_path: str, secret_path: str | None) -> bool:
        """Return whether a request is affected. ``secret_path`` is the result of ``kv_secret_path`` for it."""
        if self.methods and self.methods.isdisjoint(_methods_of(request)):
            return False
        return self.triggered != self.times and (
            matches(api_path, [self.path])
            or (secret_path is not None and matches(secret_path.rstrip("/"), [self.path.rstrip("/")]))
        )

    @classmethod
    def parse(cls, spec: Any) -> Fault:
        """Parse a fault from a JSON object. Raises InvalidRequest if it is invalid."""
        try:
            path, status, delay = str(spec.get("path", "*")), spec.get("status"), _seconds(spec.get("delay", 0))
            is_sequence = isinstance(status, list)
            steps = _parse_steps(spec)
            times, drop = int(spec.get("times", len(steps) if is_sequence else -1)), spec.get("drop", "")
        except AttributeError, TypeError, ValueError:
            raise InvalidRequest("path must be a string, and status, delay and times must be numbers") from None
        if unknown := spec.keys() - _FIELDS:
            raise InvalidRequest(f"unknown field {min(unknown)}: valid fields are {', '.join(_FIELDS)}")
        if is_sequence and (not steps or "times" in spec):
            raise InvalidRequest("a list as status must have one for each request, and cannot be combined with times")
        if not 0 <= delay <= _MAX_DELAY_SECONDS:
            raise InvalidRequest(f"delay must be between 0 and {_MAX_DELAY_SECONDS:g} seconds")
        if drop not in _DROPS:
            raise InvalidRequest('drop must be "request" or "response"')
        path = path.removeprefix("/").removeprefix("v1/")
        return cls(path, steps, delay, drop, times, _parse_methods(spec.get("method", [])))


def _parse_steps(spec: Mapping[str, Any]) -> tuple[Step, ...]:
    """Parse the ``status``, ``body`` and ``headers`` of a fault."""
    status = spec.get("status")
    shared = {name: spec[name] for name in ("body", "headers") if name in spec}
    if not isinstance(status, list):
        if not shared and status and not 400 <= int(status) <= 599:
            raise InvalidRequest("status must be between 400 and 599, unless the fault has a body or headers")
        return (_parse_step({"status": status or 0, **shared}),) if status or shared else ()
    steps = [step if isinstance(step, dict) else {"status": step} for step in status]
    # The shared body and headers describe the failures, and not a success between them. A list without any other
    # status can only mean them for its 200s, as for a proxy's login page.
    successes = [int(step.get("status", 0)) == 200 for step in steps]
    return tuple(
        _parse_step(step if is_success and not all(successes) else shared | step)
        for step, is_success in zip(steps, successes, strict=True)
    )


def _parse_step(spec: Mapping[str, Any]) -> Step:
    if unknown := spec.keys() - _STEP_FIELDS:
        raise InvalidRequest(f"unknown field {min(unknown)} in a step: valid fields are {', '.join(_STEP_FIELDS)}")
    status, headers = int(spec.get("status", 0)), _parse_headers(spec.get("headers", {}))
    if not 200 <= status <= 599:
        raise InvalidRequest("a step, a body or headers need a status between 200 and 599")
    if status == 200 and "body" not in spec:
        return Step(status, None, headers)
    if status < 400 and spec.keys() == {"status"}:
        raise InvalidRequest(f"the status {status} needs a body or headers. To let a request succeed, use 200")
    body = spec.get("body", _DEFAULT_BODY if status >= 400 else "")
    text = body if isinstance(body, str) else json.dumps(body, separators=(",", ":"))
    return Step(status, text.encode(), headers)


class Effect(NamedTuple):
    """What happens to one request. Without a ``response``, the server handles it. Either way, ``headers`` are added."""

    delay: float
    drop: str
    response: HttpResponse | None
    headers: Mapping[str, str]


def trigger(faults: Sequence[Fault]) -> Effect:
    """Combine the faults that apply to a request, and count it for those that the client will notice.

    Delays add up, but a request has only one outcome: a dropped request, a dropped response, or else the last step.
    The other faults remain for later requests.
    """
    outcomes = [fault for fault in reversed(faults) if fault.drop or fault.steps]
    outcome = max(outcomes, key=lambda fault: _DROPS.index(fault.drop), default=None)
    step = outcome.steps[outcome.triggered % len(outcome.steps)] if outcome and outcome.steps else Step(200, None, {})
    response = None if step.body is None else HttpResponse(step.status, step.body)
    used = [fault for fault in faults if fault is outcome or not (fault.drop or fault.steps)]
    for fault in used:
        fault.triggered += 1
    return Effect(sum(fault.delay for fault in used), outcome.drop if outcome else "", response, step.headers)


def _same_method(method: str) -> str:
    """The API treats PUT as POST, and each client uses only one of them."""
    return "POST" if method == "PUT" else method


def _methods_of(request: HttpRequest) -> set[str]:
    """Return the methods that select a request. Many clients list with GET and ``?list=true``."""
    methods = {_same_method(request.method)}
    if request.method == "GET":
        with suppress(InvalidRequest):  # the request will fail for the same reason
            methods.add(pop_read_operation(parse_query(request.raw_path.partition("?")[2])).upper())
    return methods


def _parse_methods(value: Any) -> frozenset[str]:
    methods = value if isinstance(value, list) else [value]
    if not all(isinstance(method, str) and method.isalpha() for method in methods):
        raise InvalidRequest("method must be an HTTP method, such as POST, or a list of them")
    return frozenset(_same_method(method.upper()) for method in methods)


def _parse_headers(value: Any) -> dict[str, str]:
    if not isinstance(value, dict) or not all(isinstance(text, str | int) for text in value.values()):
        raise InvalidRequest("headers must map names to strings")
    headers = {name: str(text) for name, text in value.items()}
    if not all(_HEADER_NAME.fullmatch(name) and text.isprintable() for name, text in headers.items()):
        raise InvalidRequest("a header has a name or a control character that HTTP does not allow")
    if any(name.lower() in ("content-length", "transfer-encoding") for name in headers):
        raise InvalidRequest("the server sets the headers Content-Length and Transfer-Encoding itself")
    return headers


def _seconds(delay: Any) -> float:
    try:
        return float(delay)
    except ValueError:
        return parse_duration(delay)


async def kv_secret_path(namespaces: Namespaces, request: HttpRequest, api_path: str) -> str | None:
    """Return the path that ``caveau kv`` and ``seed`` use for the KV version 2 secret of a request, if it has one.

    For example, ``secret/data/shop/db`` and ``secret/metadata/shop/db`` both give ``secret/shop/db``.
    """
    try:
        header = "" if namespaces.tree.unused else RequestHeaders.read(request.headers).namespace
        namespace, path = namespaces.tree.find(header, api_path)
        match = (await namespaces.tenant(namespace)).router.match(path)
    except CaveauError:  # the request will fail for the same reason
        return None
    if match is None:
        return None
    mount, rest = match
    _, slash, name = rest.partition("/")
    if not slash or mount.entry.type != "kv" or (mount.entry.options or {}).get("version") != "2":
        return None
    return api_path.removesuffix(rest) + name


def drop_connection(request: HttpRequest) -> NoReturn:
    """Close the request's connection without a response. Raises ConnectionResetError, which stops the connection's
    task as if the client had disconnected.
    """
    connection = request.protocol
    connection.outbox.flush()  # the responses to earlier requests
    if connection.transport is not None:
        connection.transport.abort()
        connection.transport = None
    raise ConnectionResetError("the connection was dropped by a test")
