"""What the edge needs from the server behind it. ``Core`` implements this."""

from collections.abc import Awaitable, Mapping, Sequence
from typing import TYPE_CHECKING, Protocol

if TYPE_CHECKING:
    from ....framework import Response
    from ....framework.metrics import Metrics
    from ....framework.routes import Route
    from ...access.requests.request import LogicalRequest
    from ...config import ServerConfig
    from ...config.settings import Setting
    from ..body_budget import BodyBudgets
    from ..cors import Cors
    from ..http_request import HttpRequest


class Role(Protocol):
    can_forward: bool

    @property
    def is_standby(self) -> bool: ...
    async def catch_up(self) -> None: ...


class Pipeline(Protocol):
    async def check_sender(self, request: LogicalRequest) -> str: ...
    async def apply_rate_limit(self, request: LogicalRequest) -> None: ...
    async def audit_rejection(self, request: LogicalRequest, problem: str, *, is_counted: bool = False) -> None: ...


class SealedApi(Protocol):
    @property
    def routes(self) -> Sequence[Route]: ...
    def is_public(self, path: str) -> bool: ...
    async def handle(self, logical_request: LogicalRequest) -> Response: ...


class Backend(Protocol):
    bodies: BodyBudgets
    cors: Setting[Cors]
    metrics: Metrics
    ui_headers: Setting[Mapping[str, str]]

    @property
    def config(self) -> ServerConfig: ...
    @property
    def role(self) -> Role: ...
    @property
    def pipeline(self) -> Pipeline | None: ...
    @property
    def sealed_api(self) -> SealedApi: ...
    def check_available(self, op: str, path: str) -> None: ...
    def normalized_path(self, request: LogicalRequest) -> str: ...
    def dispatch(self, request: HttpRequest, logical_request: LogicalRequest) -> Awaitable[Response]: ...
    async def handle(self, request: LogicalRequest) -> Response: ...
    async def is_oidc_client_origin(self, path: str, origin: str) -> bool: ...
