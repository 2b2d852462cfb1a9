"""``sys/loggers`` and ``sys/monitor``: log levels, and a stream of the log."""

from collections.abc import Callable
from typing import Annotated

from ...common.errors import InvalidRequest
from ...common.logs import log_levels, logs
from ...common.logs.log_levels import LEVEL_NAMES
from ...framework import Field, NoParams, Params, Response, delete, read, update
from ...framework.messages import JSON_LINES
from ..access.requests.request import CoreRequest
from ..mounts.route_groups import RouteGroup
from ..telemetry.monitor import Monitor

_FORMATS = {"": "standard", "standard": "standard", "json": "json"}


class LoggerName(Params):
    name: Annotated[str, Field("Name of the logger, as in log lines.")]


class LogLevelParams(Params):
    name: Annotated[str, Field("Name of the logger, as in log lines.", path=True)] = ""
    level: Annotated[str, Field("Log level: trace, debug, info, warn or error.")] = ""


class MonitorParams(Params):
    log_level: Annotated[str, Field("The lowest level to show; info by default.")] = ""
    log_format: Annotated[str, Field("Log format: standard or json.")] = ""


class LoggerRoutes(RouteGroup):
    """Logging. Levels that are set here apply until the server stops or they are changed again."""

    must_close_streams: Callable[[], bool]  # after a seal or a change of role, and at shutdown

    @read("loggers", node="this")
    async def read_loggers(self, req: CoreRequest, p: NoParams) -> dict[str, str]:
        """Show all loggers with their levels."""
        return {name: LEVEL_NAMES[level] for name, level in log_levels.logger_levels().items()}

    @read("loggers/{name:segment}", node="this")
    async def read_logger(self, req: CoreRequest, p: LoggerName) -> dict[str, str]:
        """Show the level of a logger."""
        level = log_levels.logger_level(p.name)
        return {} if level is None else {p.name: LEVEL_NAMES[level]}

    @update("loggers[/{name:segment}]", writes=False, node="this")
    async def update_loggers(self, req: CoreRequest, p: LogLevelParams) -> None:
        """Set the level of a logger and the loggers below it, or of all loggers."""
        if not p.level:
            raise InvalidRequest("level is required")
        try:
            _set_level(p.name, log_levels.parse(p.level))
        except ValueError as error:
            raise InvalidRequest(f"invalid level provided: {error}") from None

    @delete("loggers[/{name:segment}]", writes=False, node="this")
    async def delete_loggers(self, req: CoreRequest, p: LogLevelParams) -> None:
        """Reset a logger, or all of them, to the configured level."""
        _set_level(p.name, None)

    @read("monitor", node="this")
    async def monitor(self, req: CoreRequest, p: MonitorParams) -> Response:
        """Stream the log until the client disconnects.

        Clients that read too slowly are disconnected.
        """
        if (level := log_levels.LEVELS.get(p.log_level.strip().lower() or "info")) is None:
            raise InvalidRequest("unknown log level")
        if (format := _FORMATS.get(p.log_format.strip().lower())) is None:
            raise InvalidRequest("unknown log format")
        watcher = Monitor(level, logs.FORMATS[format]())
        lines = watcher.lines(self.must_close_streams, req.authorize_again)
        content_type = JSON_LINES if format == "json" else "text/plain; charset=utf-8"
        return Response(stream=lines, headers={"Content-Type": content_type})


def _set_level(name: str, level: int | None) -> None:
    """Set the level of one logger, or of all if ``name`` is empty. A level of None restores the configured level."""
    if not name:
        log_levels.set_all_levels(level)
        return
    try:
        log_levels.set_logger_level(name, level)
    except KeyError:
        raise InvalidRequest(f'logger "{name[:128]}" not found') from None
