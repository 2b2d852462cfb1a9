"""The connection to the API server: ``config`` and ``check``."""

import asyncio
from dataclasses import field, replace
from functools import partial
from typing import Annotated, Any, override

from ...clouds.server_credentials import check_recipients
from ...common.errors import InvalidRequest, NotSet
from ...common.host.pod import api_address
from ...common.records import record_class
from ...common.trust import certificates_in
from ...framework import Context, Field, NoParams, Params, Request, Response, System, delete, read, update
from ...framework.clients.kubernetes_api import ApiServer, Cluster
from ...framework.clients.probe import probe
from ...framework.leniency import vault_would_reject
from ...framework.messages import Trial
from ...framework.toolkit.stored_config import KEY, ReadableConfig, changed_address_warnings, check_url

_RBAC = "rbac.authorization.k8s.io"
_REQUIRED_PERMISSIONS = (
    ("create", "", "serviceaccounts/token"),
    *(
        (verb, group, resource)
        for group, resource in (
            ("", "serviceaccounts"), (_RBAC, "rolebindings"), (_RBAC, "clusterrolebindings"), (_RBAC, "roles"),
            (_RBAC, "clusterroles"),
        )
        for verb in ("create", "delete")
    ),
    ("get", "", "namespaces"),
)  # fmt: skip
"""All permissions that roles can need: verb, API group and resource."""


@record_class(frozen=True, slots=True)
class Config(Cluster):
    """The configuration as stored. Without ``kubernetes_host``, it is for the cluster of this server's pod."""

    service_account_jwt: Annotated[
        str,
        Field(
            "Token of the service account that manages the others. Defaults to the token of this server's pod.",
            sensitive=True,
        ),
    ] = field(default="", repr=False)

    @override
    def check(self) -> None:
        """Raise InvalidRequest if the address is not a valid URL."""
        if self.kubernetes_host:
            check_url("kubernetes_host", self.url)

    def with_resolved_host(self) -> Config:
        """Return the configuration with the API server's address, taken from the pod's environment if it is not set.

        Raises InvalidRequest if there is no address.
        """
        if self.kubernetes_host:
            return self
        try:
            return replace(self, kubernetes_host=api_address())
        except NotSet:
            raise InvalidRequest(
                "kubernetes_host was unset and could not be determined from environment variables"
            ) from None

    def warnings(self) -> list[str]:
        """Return warnings if the API server's address cannot be determined or does not use TLS, or
        ``kubernetes_ca_cert`` contains no certificate.
        """
        warnings = []
        try:
            url = self.with_resolved_host().url
        except InvalidRequest as error:
            url = ""
            warnings.append(str(error))
        if url.startswith("http://"):
            warnings.append("kubernetes_host does not use TLS: others on the network can read the token")
        if self.kubernetes_ca_cert and not certificates_in(self.kubernetes_ca_cert):
            warnings.append("kubernetes_ca_cert contains no certificate in PEM")
        return warnings


class ConfigParams(Params, fields_of=Config):
    pass


class CheckParams(Params):
    kubernetes_namespace: Annotated[
        str, Field("Kubernetes namespace in which to look for permissions; by default the whole cluster.")
    ] = ""


class ConfigRoutes(ReadableConfig[Config]):
    """The routes of the configuration."""

    record = Config

    def __init__(self, context: Context) -> None:
        super().__init__(context)
        self._server: tuple[Config, ApiServer] | None = None

    @property
    @override
    def system(self) -> System:
        """The mount's interface to the server, which provides transactions, intents and timers."""
        assert self.context.system is not None
        return self.context.system

    @override
    async def cleanup(self) -> None:
        if self._server is not None:
            await self._server[1].close()

    async def api_server(self) -> ApiServer:
        """Return the API server. Its connections are reused until the configuration changes. Raises InvalidRequest.

        This reads outside of the request's transaction. Otherwise, requests would fail whenever the configuration
        changes.
        """
        config = (await self.system.transact(self.config) or Config()).with_resolved_host()
        allowed = self.context.server_credentials
        if not config.service_account_jwt:  # others in this namespace could gain the pod's permissions
            check_recipients("Kubernetes", allowed=allowed)
        if self._server is None or self._server[0] != config:
            server = ApiServer(config, config.service_account_jwt, self.clock, server_credentials=allowed)
            old, self._server = self._server, (config, server)
            if old is not None:
                await old[1].close()
        return self._server[1]

    async def config_exists(self, req: Request, p: ConfigParams) -> bool:
        return await self.config(req.storage) is not None

    @update("config", exists="config_exists")
    async def write_config(self, req: Request, p: ConfigParams) -> Response | None:
        """Configure the connection to the API server. Settings that are omitted keep their values."""
        old = await self.config(req.storage)
        config = (old or Config()).changed(p)
        if "kubernetes_host" not in p.given:  # as in Vault, it can be empty until it is needed
            config.with_resolved_host()
            vault_would_reject("outside a pod, every write needs kubernetes_host", when=bool(config.kubernetes_host))
        req.storage.put(KEY, config.dump())
        req.notify("kubernetes/config-write")
        if config.kubernetes_host and (config.kubernetes_ca_cert or config.disable_local_ca_jwt):
            attempt = partial(probe, config.url, trusted=config.kubernetes_ca_cert)
            req.try_setting(Trial("connecting to kubernetes_host", attempt, (config.url,)))
        warnings = config.warnings()
        if old is not None and old.service_account_jwt and old.kubernetes_host != config.kubernetes_host:
            warnings += changed_address_warnings(p, "kubernetes_host", "service_account_jwt")
        return Response(warnings=warnings) if warnings else None

    @delete("config")
    async def delete_config(self, req: Request, p: NoParams) -> None:
        """Delete the configuration. What was created with it can no longer be removed automatically."""
        req.storage.delete(KEY)
        req.notify("kubernetes/config-delete")

    @read("check", external=True)
    async def check(self, req: Request, p: CheckParams) -> dict[str, Any]:
        """Check which of the permissions that this engine needs are granted by the API server."""
        if await self.config(req.storage) is None:
            api_address()  # raises an error if this server is not in a pod
        server = await self.api_server()
        allowed = await asyncio.gather(
            *(_has_permission(server, p.kubernetes_namespace, *permission) for permission in _REQUIRED_PERMISSIONS)
        )
        report: dict[str, list[str]] = {"allowed": [], "missing": []}
        for (verb, _, resource), is_allowed in zip(_REQUIRED_PERMISSIONS, allowed, strict=True):
            report["allowed" if is_allowed else "missing"].append(f"{verb} {resource}")
        return {"kubernetes_host": server.cluster.url, **report}


async def _has_permission(server: ApiServer, namespace: str, verb: str, group: str, resource: str) -> bool:
    """Return whether the engine's service account has a permission. Raises ApiError."""
    name, _, subresource = resource.partition("/")
    attributes = {"namespace": namespace, "verb": verb, "group": group, "resource": name, "subresource": subresource}
    review = {
        "apiVersion": "authorization.k8s.io/v1", "kind": "SelfSubjectAccessReview",
        "spec": {"resourceAttributes": attributes},
    }  # fmt: skip
    response = await server.request("POST", "/apis/authorization.k8s.io/v1/selfsubjectaccessreviews", review)
    return (response.get("status") or {}).get("allowed") is True
