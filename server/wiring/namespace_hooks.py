"""Connects the namespaces to the layers above them: the pipeline, the webhooks and the listeners."""

from collections.abc import Awaitable, Iterable
from typing import TYPE_CHECKING

from ...common.errors import Sealed
from ..namespaces.server import ServerHooks

if TYPE_CHECKING:
    from ...framework import Response
    from ..access.requests.request import LogicalRequest
    from ..mounts.layout import Namespace
    from .components import Components


def namespace_hooks(server: Components) -> ServerHooks:
    """Build the callbacks from the namespaces to ``server``.

    Each looks up the pipeline or the webhooks when it is called, so that a request that outlasts a seal or a role
    change cannot use the discarded ones.
    """

    async def handle(request: LogicalRequest) -> Response:
        return await server.handle(request)

    def handle_subrequest(request: LogicalRequest) -> Awaitable[Response]:
        if server.pipeline is None:
            raise Sealed
        return server.pipeline.handle(request)

    def count_certificate_client(namespace: Namespace, accessor: str, names: Iterable[str]) -> None:
        if server.client_counting.value.is_enabled and server.pipeline is not None:
            server.pipeline.clients.count_acme_client(namespace, accessor, names)

    def webhooks_owned_by(namespace: Namespace, entity_ids: set[str]) -> list[str]:
        return [] if server.webhooks is None else server.webhooks.owned_by(namespace, entity_ids)

    async def disable_webhooks(namespace: Namespace, entity_ids: set[str]) -> None:
        if server.webhooks is not None:
            await server.webhooks.disable_owned_by(namespace, entity_ids)

    async def delete_webhooks(namespace: Namespace) -> None:
        if server.webhooks is not None:  # otherwise they are deleted when they are loaded
            await server.webhooks.delete_for_namespace(namespace)

    def request_client_certificates() -> None:
        for listener in server.listeners:
            listener.request_client_certificates()

    return ServerHooks(
        handle=handle,
        handle_subrequest=handle_subrequest,
        count_certificate_client=count_certificate_client,
        webhooks_owned_by=webhooks_owned_by,
        webhook_advice=lambda req: [] if server.webhooks is None else server.webhooks.role_advice(req),
        disable_webhooks=disable_webhooks,
        delete_webhooks=delete_webhooks,
        request_client_certificates=request_client_certificates,
        is_held=lambda: server.restore_hold.is_holding,
        has_found_original=server.restore_hold.has_found_original,
    )
