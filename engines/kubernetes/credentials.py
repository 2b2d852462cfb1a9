"""Tokens of service accounts: ``creds``."""

from dataclasses import field
from functools import partial
from typing import Annotated, Any

from ...common.durations import format_duration
from ...common.errors import InvalidRequest
from ...framework import Context, Field, Lease, Request, Response, revoke, update
from ...framework.clients.json_api import ApiError
from ...framework.clients.kubernetes_api import ApiServer, parse_selector, path_of, selector_matches
from ...framework.concurrency.offload import run_in_thread
from ...framework.concurrency.tasks import NamedLocks
from ...framework.wire import SECONDS
from ..failures import notify_on_failure
from ..issuing_server import report_if_elsewhere, with_server
from . import manifests
from .config import ConfigRoutes
from .manifests import Manifest
from .roles import MIN_TOKEN_TTL_SECONDS, KubernetesRoles, Role, RoleName, object_name

_CREATE_EVENT = "kubernetes/creds-create"


class CredentialParams(RoleName):
    kubernetes_namespace: Annotated[
        str, Field("Kubernetes namespace of the service account. Default: that of the role, if it has only one.")
    ] = ""
    cluster_role_binding: Annotated[
        bool, Field("If true, grant the permissions of a ClusterRole in the whole cluster, not only in this namespace.")
    ] = False
    ttl: Annotated[int, Field("TTL of the token. 0 uses the role's TTL.", SECONDS)] = 0
    audiences: Annotated[list[str], Field("Audiences of the token. Default: those of the role.")] = field(
        default_factory=list
    )


class CredentialRoutes(ConfigRoutes, KubernetesRoles):
    def __init__(self, context: Context) -> None:
        super().__init__(context)
        self._locks = NamedLocks()

    @update("creds/{name}", external=True)
    async def create_token(self, req: Request, p: CredentialParams) -> Response:
        """Create a service account token. Any objects generated for it are deleted when the lease expires or is
        revoked.
        """
        with notify_on_failure(self.system, [_CREATE_EVENT], req.path, {"name": p.name}):
            response = await self._create_token(req, p)
        req.notify(_CREATE_EVENT, lambda: {"name": p.name})
        return response

    async def _create_token(self, req: Request, p: CredentialParams) -> Response:
        """Create a service account token for the role ``p.name``, and return it with a non-renewable lease. Unless the
        role names an existing service account, first create one with its RBAC objects, which are deleted with the
        lease.
        """
        role = await self.system.transact(lambda view: self.role(view, p.name))
        if role is None:
            raise InvalidRequest(f"role '{p.name}' does not exist")
        server = await self.api_server()
        namespace = await _resolve_namespace(server, role, p.kubernetes_namespace)
        if p.cluster_role_binding and role.bound_kind == "Role":
            raise InvalidRequest("a ClusterRoleBinding cannot ref a Role")
        ttl, warnings = self._token_ttl(role, p.ttl)
        account, created = role.service_account_name, list[str]()
        if not account:
            account = object_name(role, p.name, req.client.display_name if req.client else "", self.clock.time())
            created = await self._create_account(req, server, role, namespace, account, p.cluster_role_binding)
        audiences = p.audiences or role.token_default_audiences
        token, granted = await _new_token(server, namespace, account, ttl, audiences)
        if granted < ttl:
            warnings.append(f"the API server limits the lifetime of tokens to {format_duration(granted)}")
        elif granted > ttl and not created:
            warnings.append(f"the token remains valid for {format_duration(granted)}, the minimum of Kubernetes")
        lease = Lease("creds", min(ttl, granted), role.token_max_ttl, renewable=False, internal={"objects": created})
        return Response(
            data={
                "service_account_name": account, "service_account_namespace": namespace, "service_account_token": token,
            },
            lease=with_server(lease, server.cluster.url) if created else lease,  # Otherwise nothing can be left behind.
            warnings=warnings,
        )  # fmt: skip

    def _token_ttl(self, role: Role, requested: int) -> tuple[int, list[str]]:
        """Return the TTL of a new token in seconds, and warnings if it was capped.

        Raises InvalidRequest if a maximum TTL is below the minimum of Kubernetes and cannot be enforced.
        """
        ttl, warnings = requested or role.token_default_ttl or self.system.default_ttl(), []
        for limit, max_ttl in (
            ("the role's token_max_ttl of", role.token_max_ttl), ("Vault's max lease ttl", self.system.max_ttl())
        ):  # fmt: skip
            if 0 < max_ttl < ttl:
                text = f"ttl of {format_duration(ttl)} is greater than {limit} {format_duration(max_ttl)}"
                warnings.append(f"{text}; capping accordingly")
                ttl = max_ttl
            if 0 < max_ttl < MIN_TOKEN_TTL_SECONDS and role.service_account_name:  # its token cannot be revoked
                raise InvalidRequest(
                    f"Kubernetes requires a token TTL of at least 10 minutes, which is more than {limit} "
                    f"{format_duration(max_ttl)}"
                )
        return ttl, warnings

    async def _create_account(
        self, req: Request, server: ApiServer, role: Role, namespace: str, name: str, cluster_wide: bool
    ) -> list[str]:
        """Create a service account and its RBAC objects, and return their paths. Raises InvalidRequest on failure."""
        try:
            generated = partial(manifests.build_manifests, role, namespace, name, cluster_wide=cluster_wide)
            (first_list, first), *others = await run_in_thread(generated)
        except ValueError as error:
            raise InvalidRequest(f"generated_role_rules: {error}") from None
        # If this request fails, the first object is deleted, and Kubernetes deletes the others with it. A template may
        # repeat a name, so the dry run ensures that the intent never refers to an object that already existed.
        async with self._locks(name):
            await _create_object(server, (f"{first_list}?dryRun=All", first))
            await req.intend("creds", {"objects": [path_of(first_list, name)]})
            owner = await _create_object(server, (first_list, first))
        for collection, manifest in others:
            await _create_object(server, (collection, manifests.with_owner(manifest, owner)))
        return [path_of(collection, name) for collection, _ in ((first_list, first), *others)]

    @revoke("creds", external=True)
    async def delete_objects(self, req: Request, lease: Lease) -> None:
        """Delete the objects of a lease or, after a failed request, the object that owns the others."""
        if lease.internal["objects"]:
            server = await self.api_server()
            errors, deleted = [], []
            for path in lease.internal["objects"]:  # Deleting any of them ends the access, so all are tried.
                try:
                    await server.request("DELETE", path)
                    deleted.append(path)
                except ApiError as error:
                    if not _is_already_deleted(error):
                        errors.append(error)
            if errors:
                raise errors[0]

            async def existed() -> bool:  # The mount's account needs no permission to read the objects.
                return bool(deleted)

            await report_if_elsewhere(self.system, req, lease, server.cluster.url, existed)


def _is_already_deleted(error: ApiError) -> bool:
    """Return whether Kubernetes says that the object does not exist. A 404 from a proxy names no object."""
    details = error.body.get("details")
    return error.upstream_status == 404 and isinstance(details, dict) and bool(details.get("name"))


async def _resolve_namespace(server: ApiServer, role: Role, requested: str) -> str:
    """Return the Kubernetes namespace for a new token. Raises InvalidRequest if the role does not allow it."""
    allowed, selector_text = role.allowed_kubernetes_namespaces, role.allowed_kubernetes_namespace_selector
    if not requested:
        if selector_text or len(allowed) != 1 or "*" in allowed:
            raise InvalidRequest("'kubernetes_namespace' is required unless the role has a single namespace specified")
        return allowed[0]
    if "*" in allowed or requested in allowed:
        return requested
    if selector_text:
        selector = await run_in_thread(parse_selector, selector_text)
        try:
            namespace = await server.request("GET", path_of("/api/v1/namespaces", requested))
        except ApiError as error:
            raise error.during("error verifying namespace") from None
        if selector_matches(selector, namespace["metadata"].get("labels") or {}):
            return requested
    raise InvalidRequest(
        f"kubernetes_namespace '{requested[:64]}' is not present in role's allowed_kubernetes_namespaces or does not "
        "match"
        " role's label selector allowed_kubernetes_namespace_selector"
    )


async def _create_object(server: ApiServer, manifest: Manifest) -> dict[str, Any]:
    """Create an object, and return it. Raises InvalidRequest."""
    collection, body = manifest
    try:
        return await server.request("POST", collection, body)
    except ApiError as error:
        kind, name = body["kind"], body["metadata"]["name"]
        problem = str(error)
        if error.upstream_status == 409:
            problem += "; add {{random 20}} to the name_template of the role"
        elif error.upstream_status == 404 and "roleRef" in body:
            problem += f"; is there a {body['roleRef']['kind']} {body['roleRef']['name']!r}?"
        raise ApiError(f"failed to create {kind} '{name}': {problem}", error.upstream_status) from None


async def _new_token(server: ApiServer, namespace: str, account: str, ttl: int, audiences: Any) -> tuple[str, int]:
    """Create a token, and return it with its TTL in seconds. Raises InvalidRequest on failure."""
    spec = {"expirationSeconds": max(ttl, MIN_TOKEN_TTL_SECONDS), "audiences": list(audiences or ())}
    body = {"apiVersion": "authentication.k8s.io/v1", "kind": "TokenRequest", "spec": spec}
    try:
        response = await server.request(
            "POST", path_of(manifests.service_accounts_path(namespace), account, "token"), body
        )
    except ApiError as error:
        raise error.during(f"failed to create a service account token for {namespace}/{account}") from None
    return response["status"]["token"], int(response["spec"]["expirationSeconds"])
