"""The connection to the Kubernetes API server: ``config``."""

from contextlib import suppress
from dataclasses import field
from functools import partial
from typing import Annotated, Any, override

from ...common.clock import rfc3339
from ...common.errors import InvalidRequest, StorageDamaged
from ...common.host.pod import SERVICE_ACCOUNT_DIRECTORY, pod_file
from ...common.records import record_class
from ...common.trust import certificates_in, public_keys
from ...framework import Context, Field, Params, Request, Response, update
from ...framework.clients.kubernetes_api import ApiServer, Cluster
from ...framework.clients.probe import probe
from ...framework.leniency import vault_would_reject
from ...framework.messages import Advice, Trial
from ...framework.problems import Job
from ...framework.settings import Settings
from ...framework.storage import View
from ...framework.toolkit.stored_config import KEY, ReadableConfig
from ...framework.vault_types import pem_list_problem
from .reviewer_expiry import ReviewerExpiry, validity

REVIEWS_PATH = "/apis/authentication.k8s.io/v1/tokenreviews"
REVIEW: dict[str, Any] = {"apiVersion": "authentication.k8s.io/v1", "kind": "TokenReview"}
_ISSUER_WARNING = "the issuer of tokens is not checked: issuer needs disable_iss_validation=false"


@record_class(frozen=True, slots=True)
class Config(Cluster):
    """The stored configuration."""

    token_reviewer_jwt: Annotated[
        str,
        Field(
            "Service account token for the TokenReview API. Defaults to the token of this server's pod "
            "or, outside a cluster, the client's token.",
            sensitive=True,
        ),
    ] = field(default="", repr=False)
    pem_keys: Annotated[
        tuple[str, ...],
        Field(
            "PEM-encoded public keys or certificates that verify tokens before the API server is called.",
            vault_check=pem_list_problem,
        ),
    ] = ()
    issuer: Annotated[str, Field("The issuer that tokens must have.", deprecated=True)] = ""
    disable_iss_validation: Annotated[bool, Field("Do not check the issuer of tokens.", deprecated=True)] = True
    use_annotations_as_alias_metadata: Annotated[
        bool,
        Field(
            "Add annotations of the service account, vault.hashicorp.com/alias-metadata-*, to its alias. This "
            "requires the permission to get service accounts."
        ),
    ] = False

    @override
    def wire(self) -> dict[str, Any]:
        return Settings.wire(self) | {"token_reviewer_jwt_set": bool(self.token_reviewer_jwt)}

    @override
    def check(self) -> None:
        """Raise InvalidRequest if a setting is missing or invalid."""
        if not self.kubernetes_host:
            raise InvalidRequest("no host provided")
        try:
            for pem in self.pem_keys:
                public_keys(pem)
        except ValueError:
            raise InvalidRequest("data does not contain any valid public keys") from None


class ConfigParams(Params, fields_of=Config):
    pass


class ConfigRoutes(ReadableConfig[Config]):
    """Configuration endpoints."""

    record = Config

    def __init__(self, context: Context) -> None:
        super().__init__(context)
        self.reviewer_expiry = ReviewerExpiry(context)

    @property
    def reviewer_rejection(self) -> Job:
        return self.context.job("login", "reviewer_token")

    @override
    async def setup(self, storage: View) -> None:
        await super().setup(storage)
        with suppress(StorageDamaged):  # The mount must start, so that the configuration can be written again.
            self.reviewer_expiry.watch((await self.config(storage) or Config()).token_reviewer_jwt)

    @update("config")
    async def write_config(self, req: Request, p: ConfigParams) -> Response | None:
        """Configure the connection to the API server. Settings that are omitted are reset to their defaults."""
        config = Config.given(p)
        if not (config.kubernetes_ca_cert or config.disable_local_ca_jwt or await pod_file("ca.crt")):
            raise InvalidRequest(
                f"kubernetes_ca_cert must be given outside a pod: {SERVICE_ACCOUNT_DIRECTORY}/ca.crt does not exist"
            )
        req.storage.put(KEY, config.dump())
        warnings = [_ISSUER_WARNING] if config.issuer and config.disable_iss_validation else []
        self.reviewer_expiry.watch(config.token_reviewer_jwt)
        self.reviewer_rejection.clear()
        if times := validity(config.token_reviewer_jwt):
            warnings.append(Advice(f"token_reviewer_jwt expires at {rfc3339(times[1])}, and then no pod can log in"))
        if config.kubernetes_ca_cert and not certificates_in(config.kubernetes_ca_cert):
            vault_would_reject("kubernetes_ca_cert contains no valid certificates")
            warnings.append("kubernetes_ca_cert contains no valid certificates, so HTTPS connections will fail")
        elif config.token_reviewer_jwt:
            attempt = partial(self._review_own_token, config)
            req.try_setting(Trial("a TokenReview at kubernetes_host", attempt, (config.url,)))
        elif config.kubernetes_ca_cert or config.disable_local_ca_jwt:
            attempt = partial(probe, config.url, trusted=config.kubernetes_ca_cert)
            req.try_setting(Trial("connecting to kubernetes_host", attempt, (config.url,)))
        return Response(warnings=warnings) if warnings else None

    async def _review_own_token(self, config: Config) -> None:
        """Raise ApiError unless the reviewer may create a TokenReview, which the API server does not store."""
        token = config.token_reviewer_jwt.strip()
        server = ApiServer(config, token, self.clock, server_credentials=self.context.server_credentials)
        try:
            await server.request("POST", REVIEWS_PATH, REVIEW | {"spec": {"token": token}})
        finally:
            await server.close()
