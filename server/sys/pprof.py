"""``sys/pprof``: text profiles, for those of Go's profiles that have an equivalent in Python."""

import asyncio
from typing import Annotated

from ...common.errors import InvalidRequest, RateLimited
from ...framework import Field, NoParams, Params, Response, read
from ...framework.wire import NUMBER
from ..access.requests.request import CoreRequest
from ..mounts.route_groups import RouteGroup
from ..telemetry import profiles
from .base import unsupported_path

_MAX_PROFILE_SECONDS = 60.0
_AVAILABLE_PROFILES = {
    "goroutine": "stacks of all tasks and threads",
    "heap": "number of objects by type",
    "profile": "CPU time by stack; the parameter seconds is its duration (default 30, at most 60)",
}
_GO_ONLY_PROFILES = frozenset({"allocs", "block", "cmdline", "mutex", "symbol", "threadcreate", "trace"})
_profile_lock = asyncio.Lock()


class ProfileName(Params):
    name: Annotated[str, Field("Name of the profile: goroutine, heap or profile.")]


class ProfileTime(Params):
    seconds: Annotated[float, Field("Duration of the profile, at most 60 seconds.", NUMBER)] = 30.0


class ProfileRoutes(RouteGroup):
    @read("pprof[/]", node="this", setting="unauthenticated_pprof_access")
    async def profiles(self, req: CoreRequest, p: NoParams) -> Response:
        """List the available profiles."""
        return _text_response("".join(f"{name}: {description}\n" for name, description in _AVAILABLE_PROFILES.items()))

    @read("pprof/goroutine", node="this", setting="unauthenticated_pprof_access")
    async def tasks(self, req: CoreRequest, p: NoParams) -> Response:
        """Show the stacks of all tasks and threads."""
        return _text_response(profiles.tasks())

    @read("pprof/heap", node="this", setting="unauthenticated_pprof_access")
    async def heap(self, req: CoreRequest, p: NoParams) -> Response:
        """Show the number of objects by type."""
        return _text_response(await asyncio.to_thread(profiles.heap))

    @read("pprof/profile", node="this", setting="unauthenticated_pprof_access")
    async def profile(self, req: CoreRequest, p: ProfileTime) -> Response:
        """Show a CPU profile: each line has a stack and how often it was sampled.

        This is the "folded" format for flame graphs.
        """
        if not 0 < p.seconds <= _MAX_PROFILE_SECONDS:
            raise InvalidRequest(f"seconds must be more than 0 and at most {_MAX_PROFILE_SECONDS:g}")
        if _profile_lock.locked():
            raise RateLimited("a profile is already running; try again when it has finished")
        async with _profile_lock:
            return _text_response(await asyncio.to_thread(profiles.cpu_profile, p.seconds))

    @read("pprof/{name:segment}", node="this", setting="unauthenticated_pprof_access")
    async def other(self, req: CoreRequest, p: ProfileName) -> Response:
        """Reject a request for an unavailable profile, and list the available ones."""
        if p.name not in _GO_ONLY_PROFILES:
            raise unsupported_path()
        raise InvalidRequest(
            f"{p.name} is only available in Go's runtime; available here: {', '.join(_AVAILABLE_PROFILES)}"
        )


def _text_response(text: str) -> Response:
    return Response(status=200, body=text.encode(), content_type="text/plain; charset=utf-8")
