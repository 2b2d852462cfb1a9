"""Login with a service account token."""

from typing import Annotated, override

from ...common.errors import InvalidRequest, LoginRefused
from ...common.formats.globs import matches
from ...framework import Auth, Context, Field, Params, Request, Response, update
from ...framework.clients.kubernetes_api import selector_matches
from ...framework.vault_types import padding_problem
from .api import TokenReviewer
from .config import Config
from .renewal import UncheckedRenewals, check_account, data_for_renewal
from .roles import Role, Roles, allows_namespace, parse_namespace_selector
from .tokens import ServiceAccount, parse

_ANNOTATION_PREFIX = "vault.hashicorp.com/alias-metadata-"


class LoginParams(Params):
    role: Annotated[str, Field("Name of the role.")] = ""
    jwt: Annotated[str, Field("Token of a service account.", sensitive=True, vault_check=padding_problem)] = ""


class Kubernetes(Roles):
    """Log in with the token of a Kubernetes service account."""

    def __init__(self, context: Context) -> None:
        super().__init__(context)
        self._reviewer: TokenReviewer | None = None
        self._unchecked = UncheckedRenewals()

    @update("login", auth=False)
    async def login(self, req: Request, p: LoginParams) -> Response:
        """Log in with a Kubernetes service account token."""
        if not p.role:
            raise InvalidRequest("missing role")
        if not p.jwt:
            raise InvalidRequest("missing jwt")
        role = await self.get_role(req.storage, p.role.lower())
        if role is None:
            raise InvalidRequest(f'invalid role name "{p.role[:255]}"')
        config = await self.config(req.storage)
        if config is None:
            raise InvalidRequest("could not load backend configuration")
        token = p.jwt.strip()
        if not role.settings.allows(req.remote_address):
            raise LoginRefused("the role does not allow logins from this address")
        account = parse(token, config, role.audience, self.clock.time())
        if not matches(account.name, role.bound_service_account_names):
            raise LoginRefused(f"the role does not allow the service account {account.name!r}")
        server = await self._get_reviewer(config)
        await self._check_namespace(server, role, account, token)
        await server.review(token, account, role.audience)
        meta = {
            "service_account_name": account.name,
            "service_account_namespace": account.namespace,
            "service_account_secret_name": account.secret,
            "service_account_uid": account.uid,
        }
        annotations = {}
        if config.use_annotations_as_alias_metadata:
            annotations = {
                name.removeprefix(_ANNOTATION_PREFIX): str(value)
                for name, value in (await server.annotations(account, token)).items()
                if name.startswith(_ANNOTATION_PREFIX)
            }
        by_uid = role.alias_name_source == "serviceaccount_uid"
        return Response(
            auth=role.settings.auth(
                req.remote_address,
                display_name=f"{account.namespace}-{account.name}",
                meta={**meta, "role": p.role},
                alias_name=account.uid if by_uid else f"{account.namespace}/{account.name}",
                alias_meta={**annotations, **meta},
                internal={"role": p.role.lower(), **await data_for_renewal(server, account, token)},
            )
        )

    @override
    async def renew_login(self, req: Request, auth: Auth) -> Auth:
        renewed = await super().renew_login(req, auth)
        config = await self.config(req.storage)
        now, problem = self.clock.time(), "the auth method is not configured"
        if config is not None:
            problem = await check_account(await self._get_reviewer(config), config, auth, now)
        if problem:
            self._unchecked.warn(req.mount_point, problem, self.clock.monotonic())
        return renewed

    @override
    async def login_role(self, req: Request, p: LoginParams) -> str:
        return p.role.lower()

    @override
    async def cleanup(self) -> None:
        self.reviewer_expiry.stop()
        if self._reviewer is not None:
            await self._reviewer.close()

    async def _check_namespace(self, server: TokenReviewer, role: Role, account: ServiceAccount, token: str) -> None:
        """Raise LoginRefused unless the role allows the account's namespace, by name or by label selector."""
        if allows_namespace(role, account.namespace):
            return
        text = role.bound_service_account_namespace_selector
        if not text or not selector_matches(
            parse_namespace_selector(text), await server.labels(account.namespace, token)
        ):
            raise LoginRefused(f"the role does not allow the namespace {account.namespace!r}")

    async def _get_reviewer(self, config: Config) -> TokenReviewer:
        """Return the API server client, which is cached until the configuration changes."""
        if self._reviewer is None or self._reviewer.cluster != config:
            old, self._reviewer = (
                self._reviewer,
                TokenReviewer(
                    config, self.clock, self.reviewer_rejection, server_credentials=self.context.server_credentials
                ),
            )
            if old is not None:
                await old.close()
        return self._reviewer
