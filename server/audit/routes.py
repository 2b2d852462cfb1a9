"""``sys/audit``, ``sys/audit-hash`` and ``sys/config/auditing``: the audit devices."""

import asyncio
from collections.abc import Callable
from dataclasses import field
from typing import Annotated

from ...common.errors import InvalidRequest
from ...framework import Field, NoParams, Params, Response, delete, read, update
from ...framework.leniency import vault_would_reject
from ...framework.messages import Advice
from ...framework.wire import ANY_CASE, PAIRS, PATH_NAME, name_wire, strip_pasted
from ...storage.transactions.store import Store
from ..access.namespaces.routing import Routing
from ..access.requests.privileged import root_view
from ..access.requests.request import CoreRequest
from ..config import ServerConfig
from ..mounts import plugins
from ..mounts.mounts import clean_path
from ..mounts.route_groups import RouteGroup
from . import Broker
from .devices import Entry
from .record import Record

_SECRET_HEADERS = frozenset({"authorization", "cookie", "proxy-authorization", "x-vault-token"})
"""These headers are always hashed."""
_DESTINATION_OPTIONS = frozenset({"file_path", "path", "address", "uri", "tls_ca_file"})
_HEADER_NAME = name_wire(str.lower, ignores_case=True)


class DevicePath(Params):
    path: Annotated[str, Field("Path of the device.", PATH_NAME)]


class EnableDevice(DevicePath):
    type: Annotated[str, Field("Type of the device: file, socket, syslog, http, or a plugin type.")] = ""
    description: Annotated[str, Field("Description of the device.")] = ""
    options: Annotated[dict[str, str], Field("The options of the device.", PAIRS)] = field(default_factory=dict)
    local: Annotated[bool, Field("Whether the device is local to this cluster.")] = False


class HashInput(DevicePath):
    input: Annotated[str, Field("The text to hash.", sensitive=True)] = ""


class HeaderName(Params):
    header: Annotated[str, Field("Name of the request header.", _HEADER_NAME)]


class CasePreservingHeaderName(Params):
    header: Annotated[str, Field("Name of the request header.", ANY_CASE)]  # clients look for it in the response


class HeaderParams(HeaderName):
    hmac: Annotated[bool, Field("If true, the header's values are hashed with HMAC.", response_type="null")] = False


class AuditRoutes(RouteGroup):
    audit: Broker
    store: Store
    routing: Routing
    config: Callable[[], ServerConfig]

    @read("audit", sudo=True, node="any")
    async def audit_devices(self, req: CoreRequest, p: NoParams) -> Response:
        """List the audit devices."""
        devices = self.audit.devices
        return Response(data={path: device.entry.to_api() for path, device in devices.items()}, flat=True)

    @update("audit/{path:some}", sudo=True, writes=False, external=True, checks_absence=True)
    async def enable_audit_device(self, req: CoreRequest, p: EnableDevice) -> Response | None:
        """Enable an audit device. A test entry is written to it first."""
        if not self.config().unsafe_allow_api_audit_creation:
            raise InvalidRequest(
                "cannot enable audit device via API; use declarative, config-based audit device management instead"
            )
        point = await asyncio.to_thread(plugins.find, "audit", p.type)
        pasted = _DESTINATION_OPTIONS if point and plugins.is_builtin(point) else ()  # A plugin's options are its own.
        options = {name: strip_pasted(text) if name in pasted else text for name, text in p.options.items()}
        entry = Entry(clean_path(p.path), p.type, p.description, p.local, options)
        broker = self.audit
        if entry.path in broker.devices:
            req.forbid_replacement()
        warnings: list[str] = []
        if entry.file not in ("", "stdout") and not entry.file.startswith("/"):
            warnings.append(Advice("file_path is relative to the server's working directory, and ~ is not expanded."))
        if options.get("socket_type") == "udp":
            warnings.append(Advice("Delivery over UDP cannot be confirmed: check that the test entry has arrived."))
        paths = {other.entry.options.get("file_path") for other in broker.devices.values()} - {None}
        vault_would_reject("another audit device has the same file_path", when=options.get("file_path") in paths)
        if entry.file and any(
            other.entry.file == entry.file for at, other in broker.devices.items() if at != entry.path
        ):
            raise InvalidRequest("file_path already in use")
        if ignored := await broker.enable(self.store, entry):
            warnings.append(f"The audit device ignored these unrecognized options: {', '.join(ignored)[:200]}")
        if req.logical_request.outcome.audit is None:
            req.logical_request.outcome.audit = Record.for_first_device(broker, req, self.routing, self.clock)
        return Response(warnings=warnings) if warnings else None

    @delete("audit/{path:some}", sudo=True, loses="details")
    async def disable_audit_device(self, req: CoreRequest, p: DevicePath) -> None:
        """Disable an audit device. Its log is not deleted."""
        channel = self.audit.disable(root_view(req), clean_path(p.path))
        if channel is not None:
            req.after_commit.append(channel.close)

    @update("audit-hash/{path:some}", writes=False, node="any")
    async def audit_hash(self, req: CoreRequest, p: HashInput) -> Response:
        """Hash a value with an audit device's salt, so that you can search for it in the device's log."""
        if not p.input:
            raise InvalidRequest('the "input" parameter is empty')
        path = clean_path(p.path)
        device = self.audit.devices.get(path)
        if device is None:
            raise InvalidRequest(f'unknown audit backend "{path}"')
        return Response(data={"hash": device.formatter.hash(p.input)}, flat=True)

    @read("config/auditing/request-headers", sudo=True, node="any")
    async def audited_headers(self, req: CoreRequest, p: NoParams) -> Response:
        """List the request headers that are recorded in audit entries."""
        headers = {name: {"hmac": hashed} for name, hashed in sorted(self.audit.headers.items())}
        return Response(data={"headers": headers}, flat=True)

    @read("config/auditing/request-headers/{header:some}", sudo=True, node="any")
    async def audited_header(self, req: CoreRequest, p: CasePreservingHeaderName) -> Response:
        """Read whether a request header is recorded in audit entries, and whether it is hashed."""
        hashed = self.audit.headers.get(p.header.lower())
        if hashed is None:
            raise InvalidRequest("Could not find header in config")
        return Response(data={p.header: {"hmac": hashed}}, flat=True)

    @update("config/auditing/request-headers/{header:some}", sudo=True, checks_absence=True)
    async def audit_header(self, req: CoreRequest, p: HeaderParams) -> None:
        """Record a request header in audit entries."""
        headers = await self.audit.stored_headers(root_view(req))
        if p.header in headers:
            req.forbid_replacement()
        if len(headers) >= 100 or len(p.header) > 256:
            raise InvalidRequest("at most 100 headers can be recorded, with names of at most 256 characters")
        self.audit.set_headers(root_view(req), {**headers, p.header: p.hmac or p.header in _SECRET_HEADERS})

    @delete("config/auditing/request-headers/{header:some}", sudo=True)
    async def forget_header(self, req: CoreRequest, p: HeaderName) -> None:
        """Stop recording a request header in audit entries."""
        headers = await self.audit.stored_headers(root_view(req))
        remaining = {name: hashed for name, hashed in headers.items() if name != p.header}
        self.audit.set_headers(root_view(req), remaining)
