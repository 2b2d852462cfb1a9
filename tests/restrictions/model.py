"""Describes the restricting fields of an engine and its modes, and tries each field in each mode."""

import time
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass, field
from typing import Any

from caveau.common.errors import CaveauError, InvalidRequest
from caveau.tests.server.harness import Server

ABSENT = object()
ELSEWHERE = "192.0.2.0/24"
"""A network from which no request of these tests comes."""


@dataclass(frozen=True)
class Restriction:
    """A request that succeeds with the value ``lax``, and must fail with ``strict``.

    ``given`` are other settings of both attempts, and ``request`` is passed to the mode. ``then`` continues the
    attempt, with the trial and the mode's result. ``exempt`` says why the field has no meaning in a mode.
    """

    strict: Any
    lax: Any = ABSENT
    given: Mapping[str, Any] = field(default_factory=dict)
    request: Mapping[str, Any] = field(default_factory=dict)
    then: Callable[[Trial, Any], Awaitable[object]] | None = None
    exempt: Mapping[str, str] = field(default_factory=dict)


@dataclass(frozen=True)
class Mode:
    """One way to use an engine. ``objects`` has the settings to write, by path, and ``send`` makes the request.

    A setting can be a function, which gets the trial.
    """

    objects: Mapping[str, Mapping[str, Any]]
    send: Callable[..., Awaitable[Any]]


@dataclass(frozen=True)
class Subject:
    """``harmless`` has the other fields, separated by spaces, by the reason why they need no case.

    ``routes`` limits the fields to those of some routes. By default, all routes that need a token count.
    """

    mount: str
    modes: Mapping[str, Mode]
    restrictions: Mapping[str, Restriction]
    harmless: Mapping[str, str]
    routes: tuple[str, ...] = ()


class Rejected(Exception):
    """The server does not accept the settings."""


class Trial:
    """A new mount of the subject on ``server``. ``peers`` has the other services, and ``written`` the responses."""

    def __init__(self, server: Server, subject: Subject, peers: Any) -> None:
        self.subject, self.peers, self.server = subject, peers, server
        self._mount_path = (
            f"sys/{subject.mount}" if subject.mount.startswith("auth/") else f"sys/mounts/{subject.mount}"
        )
        self.written: dict[str, Any] = {}

    async def __aenter__(self) -> Trial:
        self.server.clock.advance(time.time() - self.server.clock.time())  # The other services use the real time.
        mount = self.subject.mount
        if mount != "auth/token":
            await self.server.call("update", self._mount_path, {"type": mount.removeprefix("auth/")})
        self.engine = self.server.tenant.router.match(f"{mount}/")[0].engine
        return self

    async def __aexit__(self, *error: object) -> None:
        await self.server.call(
            "delete", "auth/token/roles/r" if self.subject.mount == "auth/token" else self._mount_path
        )

    async def post(self, path: str, data: Mapping[str, Any], **options: Any) -> Any:
        return await self.server.call("update", f"{self.subject.mount}/{path}", dict(data), **options)

    async def log_in(self, data: Mapping[str, Any], path: str = "login", **options: Any) -> Any:
        return (await self.post(path, data, token="", **options)).auth

    async def configure(self, mode: Mode, settings: Mapping[str, Any]) -> None:
        """Write the mode's objects. Each of ``settings`` goes to the first object that has such a field."""
        remaining = dict(settings)
        for path, own in mode.objects.items():
            names = self.engine.match("update", path)[0].params.specs
            body = {**own, **{name: remaining.pop(name) for name in names if name in remaining}}
            body = {name: value(self) if callable(value) else value for name, value in body.items()}
            try:
                self.written[path] = await self.post(path, {k: v for k, v in body.items() if v is not ABSENT})
            except InvalidRequest as error:
                raise Rejected(error) from None
        assert not remaining, f"no object has the fields {list(remaining)}"

    def fields(self) -> set[str]:
        """Return the fields that a request body can set."""
        routes = [route for route in self.engine.routes if route.op in ("update", "patch") and route.auth]
        return {
            spec.key
            for route in routes
            if not self.subject.routes or route.template in self.subject.routes
            for spec in route.params.specs.values()
            if f"{{{spec.name}" not in route.template
        }


async def outcome(server: Server, subject: Subject, peers: Any, mode: Mode, name: str, value: Any) -> str:
    """Return "allowed", or else "rejected" for the settings or "denied" for the request, with the message."""
    restriction = subject.restrictions[name]
    settings = {**restriction.given, **({} if value is ABSENT else {name: value})}
    async with Trial(server, subject, peers) as trial:
        try:
            await trial.configure(mode, settings)
            result = await mode.send(trial, **restriction.request)
            if restriction.then:
                await restriction.then(trial, result)
        except Rejected as error:
            return f"rejected: {error}"
        except CaveauError as error:
            return f"denied: {error}"
    return "allowed"


def require(condition: object, message: str) -> None:
    """Deny a request as a relying party would, such as a TLS client that gets an expired certificate."""
    if not condition:
        raise InvalidRequest(message)
