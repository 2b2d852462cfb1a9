"""Login for service accounts (role type ``iam``) and instances (role type ``gce``)."""

from collections.abc import Mapping
from dataclasses import replace
from typing import Annotated, Any, override

from ...clouds.gcp.api import GoogleClient, ServiceAccount
from ...common.errors import InvalidRequest, PermissionDenied
from ...framework import Auth, Context, Field, Params, Request, Response, update
from ...framework.stored_record import from_stored, stored_fields
from ...framework.wire import LOWER_NAME
from ..metadata import select_metadata
from .config import Config
from .instances import Instance, fetch_ancestry, fetch_labels, is_in_group
from .roles import Role, Roles
from .tokens import CLOCK_SKEW_SECONDS, TokenVerifier

_UNKNOWN_SOURCE_WARNING = (
    "allow_gce_inference=false does not stop an instance that sends an identity token without format=full, because it "
    "looks like Cloud Run. To deny both, set deny_identity_tokens=true on the role."
)


class LoginParams(Params):
    role: Annotated[str, Field("Name of the role.", LOWER_NAME)] = ""
    jwt: Annotated[
        str, Field("Identity token of an instance, or a token that a service account has signed.", sensitive=True)
    ] = ""


class GcpLogins(Roles):
    """Log in as a service account or an instance of Google Cloud."""

    def __init__(self, context: Context) -> None:
        super().__init__(context)
        # The base URL of the keys, and the verifier for it.
        self._cached_verifier: tuple[str, TokenVerifier] | None = None

    @update("login", auth=False)
    async def login(self, req: Request, p: LoginParams) -> Response:
        """Log in with a JWT of a Google Cloud service account or Compute Engine instance."""
        for name in ("role", "jwt"):
            if not getattr(p, name):
                raise InvalidRequest(f"{name} is required")
        role = await self.get_role(req.storage, p.role)
        if role is None:
            raise InvalidRequest(f'role "{p.role}" not found')
        if not role.settings.allows(req.remote_address):
            raise PermissionDenied
        google, config = await self.google(req.storage), await self.config_or_default(req.storage)
        token = await (await self._get_verifier(google)).verify(p.jwt.strip(), p.role)
        instance = token.instance
        if role.type == "iam":
            if token.by_google and role.deny_identity_tokens:
                raise InvalidRequest(f'role "{p.role}" denies identity tokens: sign a JWT as the service account')
            if instance is not None and not role.allow_gce_inference:
                raise InvalidRequest(f'Got GCE token but IAM role "{p.role}" does not allow GCE inference')
            if not token.by_google and token.expires_at > self.clock.time() + role.max_jwt_exp + CLOCK_SKEW_SECONDS:
                raise InvalidRequest(
                    f"role requires that service account JWTs expire within {role.max_jwt_exp} seconds"
                )
        elif instance is None:
            raise InvalidRequest("expected JWT to have claims with GCE metadata")
        account = await google.service_account(token.account)
        await _authorize(google, role, account, instance)
        auth = await _build_auth(req, google, config, p.role, role, account, instance)
        may_be_denied_instance = token.by_google and not role.allow_gce_inference
        return Response(auth=auth, warnings=[_UNKNOWN_SOURCE_WARNING] if may_be_denied_instance else [])

    @override
    async def login_role(self, req: Request, p: LoginParams) -> str:
        return p.role

    @override
    async def renew_login(self, req: Request, auth: Auth) -> Auth:
        """Check with Google Cloud that the token's service account and instance still satisfy its role, and return
        ``auth`` with the role's current TTLs for the renewal.
        """
        role = await self.role_for_token(req.storage, auth)
        google, instance_fields = await self.google(req.storage), auth.internal["instance"]
        account = await google.service_account(auth.internal["account"])
        await _authorize(google, role, account, from_stored(Instance, instance_fields) if instance_fields else None)
        return role.settings.renewed(auth)

    @override
    def adopted_login(self, internal: Mapping[str, Any], meta: Mapping[str, str]) -> Mapping[str, Any]:
        """Convert the internal data and metadata of a token migrated from Vault or OpenBao to the data needed to renew
        it.
        """
        from .adoption import adopted_login

        return adopted_login(internal, meta)

    async def _get_verifier(self, google: GoogleClient) -> TokenVerifier:
        """Return the JWT verifier, which is cached until the base URL of Google's keys changes."""
        url = google.config.url("api")
        if self._cached_verifier is None or self._cached_verifier[0] != url:
            old, self._cached_verifier = self._cached_verifier, (url, TokenVerifier(url, self.clock))
            if old is not None:
                await old[1].close()
        return self._cached_verifier[1]

    @override
    async def cleanup(self) -> None:
        """Release the mount's resources, including the cached JWT verifier."""
        await super().cleanup()
        if self._cached_verifier is not None:
            await self._cached_verifier[1].close()


async def _authorize(google: GoogleClient, role: Role, account: ServiceAccount, instance: Instance | None) -> None:
    """Raise InvalidRequest unless the role allows the service account and, for the type gce, the instance."""
    bound = role.bound_service_accounts
    if bound and bound != ("*",) and not {account.email, account.id} & set(bound):
        raise InvalidRequest(f"service account {account.email} (id: {account.id}) is not authorized for role")
    gce_instance = instance if role.type == "gce" else None
    project = gce_instance.project if gce_instance else account.project
    if role.bound_projects and project not in role.bound_projects:
        raise InvalidRequest(f'"{project}" is not in the bound projects')
    if gce_instance is None:
        return
    actual_labels = await fetch_labels(google, gce_instance)
    for name, value in role.labels.items():
        if actual_labels.get(name) != value:
            raise InvalidRequest(f'instance missing bound label "{name}:{value}"')
    if role.bound_zones:
        if gce_instance.zone not in role.bound_zones:
            raise InvalidRequest("instance not in bound zones")
    elif role.bound_regions and gce_instance.region not in role.bound_regions:
        raise InvalidRequest("instance not in bound regions")
    for group in role.bound_instance_groups:
        for regional in (False,) if role.bound_zones else (True, False):
            if await is_in_group(google, gce_instance, group, regional=regional):
                return
    if role.bound_instance_groups:
        raise InvalidRequest("instance is not part of the bound instance groups")


async def _build_auth(
    req: Request, google: GoogleClient, config: Config, name: str, role: Role, account: ServiceAccount,
    instance: Instance | None,
) -> Auth:  # fmt: skip
    """Build the ``Auth`` for an authorized login, with its alias, metadata and group aliases."""
    project = account.project
    values = {"role": name, "service_account_id": account.id, "service_account_email": account.email}
    if role.type == "gce":
        assert instance is not None, "login has checked it"
        project = instance.project
        values |= {
            "instance_creation_timestamp": instance.created, "instance_id": instance.id,
            "instance_name": instance.name, "project_number": instance.project_number, "zone": instance.zone,
        }  # fmt: skip
        meta_keys, display_name = config.gce_metadata, instance.name
        alias = instance.id if config.gce_alias == "instance_id" else role.role_id
    else:
        meta_keys, display_name = config.iam_metadata, account.email
        alias = account.id if config.iam_alias == "unique_id" else role.role_id
    meta = select_metadata({**values, "project_id": project}, meta_keys)
    auth = role.settings.auth(
        req.remote_address,
        display_name=display_name,
        meta=meta,
        alias_name=alias,
        alias_meta=meta,
        internal={"role": name, "account": account.id, "instance": stored_fields(instance) if instance else None},
    )
    return replace(auth, group_aliases=await fetch_ancestry(google, project)) if role.add_group_aliases else auth
