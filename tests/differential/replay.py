"""Replays the transcripts against two servers and collects the differences between their responses."""

import contextlib
import http.client
import itertools
from collections.abc import Callable, Iterable, Iterator
from contextlib import AbstractContextManager, suppress
from dataclasses import dataclass, field
from functools import cache
from typing import Any, Protocol

import orjson
from caveau.tests.engines.pki import appliances
from caveau.tests.support.peers import REFUSING_ADDRESS, Server
from caveau.tests.support.waiting import NeverTrueError, until
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat, PublicFormat

from .compare import Difference, Response, differences
from .script import Case, Request, substitute_variables

ServerFactory = Callable[[], AbstractContextManager[Server]]

_ALL_BUT_SUDO = 'path "*" { capabilities = ["create", "read", "update", "patch", "delete", "list"%s] }'
MOUNTS: dict[str, tuple[str, dict[str, object]]] = {
    **{name: ("", {"type": "kv", "options": {"version": name[-1]}}) for name in ("kv1", "kv2")},
    **{name: ("auth/", {"type": name}) for name in ("approle", "cert", "jwt", "kubernetes", "userpass")},
    "transit": ("", {"type": "transit"}),
    "database": ("", {"type": "database"}),
    "rabbitmq": ("", {"type": "rabbitmq"}),
    "kubesecrets": ("", {"type": "kubernetes"}),
    "ssh": ("", {"type": "ssh"}),
    "totp": ("", {"type": "totp"}),
    "pki": ("", {"type": "pki", "config": {"max_lease_ttl": "87600h"}}),
}
"""The mounts that a case can request, each with its path prefix and the body of the mount request."""
_READY_TIMEOUT_SECONDS = 60.0
_RESPONSE_TIMEOUT_SECONDS = 300.0  # only catches a hang: on a busy machine, generating an RSA key can take a minute
NOT_CAPTURED = "nothing-captured"

# Bodies that would not fit on a line.
LARGE_BODIES = {
    "strings_1000": orjson.dumps({"a": ["x"] * 999}).decode(),
    "strings_1001": orjson.dumps({"a": ["x"] * 1000}).decode(),
    "deep_100": '{"a":' * 100 + "1" + "}" * 100,
    "deep_10001": '{"a":' * 10001 + "1" + "}" * 10001,
    "megabyte": orjson.dumps({"a": "x" * 1_000_000}).decode(),
    "long_200": "x" * 200,
    "long_600": "x" * 600,
    "map_64": orjson.dumps({f"k{i}": "v" for i in range(64)}).decode(),
    "map_65": orjson.dumps({f"k{i}": "v" for i in range(65)}).decode(),
    "over_32_megabytes": orjson.dumps({"a": "x" * 33_600_000}).decode(),
}


def _ssh_key() -> dict[str, str]:
    """Return the transcript variables for a fixed SSH key pair."""
    key = Ed25519PrivateKey.from_private_bytes(bytes(32))
    private = key.private_bytes(Encoding.PEM, PrivateFormat.OpenSSH, NoEncryption()).decode()
    public = key.public_key().public_bytes(Encoding.OpenSSH, PublicFormat.OpenSSH).decode()
    return {"ssh_public": f"{public} ann@example.com", "ssh_private": orjson.dumps(private).decode()[1:-1]}


@cache
def _appliance_files() -> dict[str, str]:
    """Return the transcript variables for CSRs and CA certificates that deviate from DER."""
    files = {f"csr_{name}": appliances.request(**fields) for name, fields in appliances.REQUESTS.items()}
    files |= {f"root_{name}": appliances.root(**fields) for name, fields in appliances.ROOTS.items()}
    return {name: text.replace("\n", "\\n") for name, text in files.items()}


class Respondent(Protocol):
    """A live or recorded server that responds to transcript requests."""

    variables: dict[str, str]

    def send(self, request: Request) -> Response: ...


@dataclass(slots=True)
class Side:
    """A connection to one of the two compared servers, with its own transcript variables."""

    server: Server
    variables: dict[str, str] = field(default_factory=dict)
    _connection: http.client.HTTPConnection = field(init=False)

    def __post_init__(self) -> None:
        self._connection = http.client.HTTPConnection(self.server.netloc, timeout=_RESPONSE_TIMEOUT_SECONDS)
        self.variables |= {"root": self.server.token, "anon": "", "nowhere": REFUSING_ADDRESS} | LARGE_BODIES
        self.variables["address"] = self.server.address
        self.variables |= _ssh_key() | _appliance_files()

    def close(self) -> None:
        self._connection.close()

    def send(self, request: Request) -> Response:
        """Substitute variables in ``request``, send it, and store the values that it captures from the response."""
        path = substitute_variables(request.path, self.variables)
        headers = {name: substitute_variables(value, self.variables) for name, value in request.headers}
        if token := self.variables.get(request.who, f"no-{request.who}"):
            headers.setdefault("X-Vault-Token", token)
        body = substitute_variables(request.body, self.variables).encode()
        response = self._send_raw(request.verb, path if path.startswith("/") else f"/v1/{path}", body, headers)
        for name, json_path in request.capture:
            self.variables[name] = _extract_value(response, json_path)
        return response

    def _send_raw(self, verb: str, path: str, body: bytes, headers: dict[str, str]) -> Response:
        """Send a raw request. A connection error is returned as a response with status 0."""
        connection = self._connection
        try:
            connection.putrequest(verb, path)
            for name, value in headers.items():
                connection.putheader(name, value)
            if body:
                connection.putheader("Content-Length", str(len(body)))
            # A server that rejects a large body responds and closes the connection before it has read all of it.
            with contextlib.suppress(BrokenPipeError, ConnectionResetError):
                connection.endheaders(body or None)
            response = connection.getresponse()
            response_headers = {name.lower(): value for name, value in response.getheaders()}
            return Response(response.status, response_headers, response.read())
        except TimeoutError:
            raise  # as a failed request, it would hide the results of the rest of the case
        except (OSError, http.client.HTTPException) as error:
            connection.close()
            return Response(0, {}, repr(error).encode())


def _extract_value(response: Response, json_path: str) -> str:
    """Return the value at a dotted JSON path in the response, or ``NOT_CAPTURED`` if there is none."""
    try:
        value: Any = response.json
        for step in json_path.split("."):
            value = value[int(step)] if isinstance(value, list) else value[step]
    except ValueError, KeyError, IndexError, TypeError:
        return NOT_CAPTURED
    return str(value).replace("\n", "\\n")  # Escaped for use inside a JSON string.


@dataclass(frozen=True, slots=True)
class Observation:
    """A request that was sent to both servers, with all differences between their responses."""

    case: Case
    request: Request
    differences: list[Difference]


class BrokenScript(AssertionError):
    """The transcript is wrong: a setup request failed on the reference server, or a captured value was missing."""


def _requests_with_mounts(case: Case, name: str) -> Iterator[Request]:
    """Yield the case's requests, preceded by those that mount the engines it needs and followed by the unmounts."""
    mounts = sorted(case.needs & MOUNTS.keys())
    for mount in mounts:
        yield Request(
            f"mount {mount}",
            "POST",
            f"sys/{MOUNTS[mount][0] or 'mounts/'}{mount}-{name}",
            body=orjson.dumps(MOUNTS[mount][1]).decode(),
            setup=True,
        )
        if mount == "kv2":
            # OpenBao briefly rejects requests while it initializes a new KV v2 mount.
            yield Request("wait for kv2", "GET", f"{mount}-{name}/config", setup=True, wait=True)
    yield from case.requests
    yield from _unmount_requests(case, name)


def _unmount_requests(case: Case, name: str) -> Iterator[Request]:
    for mount in sorted(case.needs & MOUNTS.keys()):
        yield Request(f"unmount {mount}", "DELETE", f"sys/{MOUNTS[mount][0] or 'mounts/'}{mount}-{name}", setup=True)


def remove_mounts(case: Case, name: str, side: Side) -> None:
    """Remove the mounts of a case that was aborted."""
    for request in _unmount_requests(case, name):
        side.send(request)


def play_alone(case: Case, name: str, side: Side) -> list[tuple[Request, Response]]:
    """Send the requests of a case to one server, and return them with its responses. ``name``: the value of ``$n``."""
    side.variables |= _case_variables(case, name)
    return [
        (request, _send_until_ready(side, request) if request.wait else side.send(request))
        for request in _requests_with_mounts(case, name)
    ]


def _case_variables(case: Case, name: str) -> dict[str, str]:
    """Return the variables of a case: its mount paths, and ``n``, its unique name."""
    return {mount: f"{MOUNTS[mount][0]}{mount}-{name}" for mount in case.needs & MOUNTS.keys()} | {"n": name}


def play(case: Case, name: str, ours: Side, theirs: Respondent) -> Iterator[Observation]:
    """Send the requests of a case to both sides and yield the comparisons. ``name`` is the value of ``$n``.

    Raises BrokenScript if a setup request or a capture fails on ``theirs``.
    """
    for side in (ours, theirs):
        side.variables |= _case_variables(case, name)
    for request in _requests_with_mounts(case, name):
        mine, other = (
            _send_until_ready(side, request) if request.wait else side.send(request) for side in (ours, theirs)
        )
        if (request.setup and not 200 <= other.status < 300) or any(
            theirs.variables[name] == NOT_CAPTURED for name, _ in request.capture
        ):
            raise BrokenScript(f"{case.area}: {case.name}: {request.line}: {other.status} {other.body!r:.500}")
        if not request.setup:
            yield Observation(
                case, request, differences(mine, other, depth=request.depth, values=not request.shape_only)
            )
        elif not 200 <= mine.status < 300:
            yield Observation(case, request, differences(mine, other, values=False))


def _send_until_ready(side: Respondent, request: Request) -> Response:
    """Retry a request until it succeeds or the timeout expires, and return the last response."""
    responses: list[Response] = []

    def succeeds() -> bool:
        responses.append(side.send(request))
        return responses[-1].status < 400

    with suppress(NeverTrueError):
        until(succeeds, _READY_TIMEOUT_SECONDS)
    return responses[-1]


def create_test_tokens(side: Side, *, scans: bool = True) -> Side:
    """Create the tokens ``weak`` and ``nosudo`` that the transcripts use, and return ``side``.

    ``scans`` is whether the server supports the ``scan`` capability; Vault does not.
    """
    policy = _ALL_BUT_SUDO % (', "scan"' if scans else "")
    for request in (
        Request("", "POST", "sys/policies/acl/nosudo", body=orjson.dumps({"policy": policy}).decode()),
        Request(
            "",
            "POST",
            "auth/token/create",
            body='{"policies":["default"]}',
            capture=(("weak", "auth.client_token"), ("weak_accessor", "auth.accessor")),
        ),
        Request(
            "",
            "POST",
            "auth/token/create",
            body='{"policies":["nosudo"]}',
            capture=(("nosudo", "auth.client_token"), ("nosudo_accessor", "auth.accessor")),
        ),
        Request("", "GET", "secret/config", wait=True),
    ):
        response = _send_until_ready(side, request)
        if response.status >= 400:
            raise AssertionError(f"{side.server.address}: {request.path}: {response.status} {response.body!r}")
    return side


@contextlib.contextmanager
def start_side(factory: ServerFactory) -> Iterator[Side]:
    """Start a server and yield a connection to it."""
    with factory() as server, contextlib.closing(Side(server)) as side:
        yield side


def replay(
    cases: Iterable[Case],
    ours: tuple[ServerFactory, ServerFactory],
    theirs: tuple[ServerFactory, ServerFactory],
    **variables: str,
) -> list[Observation]:
    """Run every case against both sides, on shared dev servers or, for ``[sealed]`` cases, on new uninitialised ones.

    ``ours`` and ``theirs`` are pairs of factories for a dev server and an uninitialised server. ``variables`` are
    additional transcript variables.
    """
    observed: list[Observation] = []
    names = (f"c{number}" for number in itertools.count(1))
    with start_side(ours[0]) as mine, start_side(theirs[0]) as other:
        dev_sides = mine, other
        for side in dev_sides:
            create_test_tokens(side)
            side.variables |= variables
        for case in cases:
            if case.sealed:
                with start_side(ours[1]) as mine, start_side(theirs[1]) as other:
                    observed += play(case, next(names), mine, other)
            else:
                observed += play(case, next(names), *dev_sides)
    return observed
