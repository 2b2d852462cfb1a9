"""The Azure connection settings: ``config``."""

from typing import Annotated, Any, override

from ...clouds.azure.api import AzureClient
from ...clouds.azure.config import AzureAccess
from ...clouds.azure.rotation import RotatedApplication
from ...common.clock import rfc3339
from ...common.errors import InvalidRequest
from ...common.records import record_class
from ...framework import Context, Field, NoParams, Params, Request, Response, delete, read, update
from ...framework.concurrency.tasks import NamedLocks
from ...framework.toolkit.stored_config import KEY
from ...framework.wire import PASTED, SECONDS

_NO_FEDERATION_WARNING = (
    "identity_token_audience has no effect: Caveau has no workload identity federation. Without client_secret, the "
    "server's own credentials are used."
)


@record_class(frozen=True, slots=True)
class Config(AzureAccess):
    """The configuration as stored."""

    subscription_id: Annotated[str, Field("Accepted and ignored. Each role specifies its own scopes.", PASTED)] = ""
    identity_token_audience: Annotated[str, Field("Accepted and ignored.")] = ""
    identity_token_ttl: Annotated[int, Field("Accepted and ignored.", SECONDS)] = 0
    seamless_rotation: Annotated[
        bool,
        Field(
            "If true, new static roles rotate their secret before it expires, and both secrets are valid for "
            "a grace period."
        ),
    ] = True

    @override
    def check(self) -> None:
        """Raise InvalidRequest if the connection settings are invalid, or both ``client_secret`` and
        ``identity_token_audience`` are set.
        """
        AzureAccess.check(self)
        if self.identity_token_audience and self.client_secret:
            raise InvalidRequest("only one of 'client_secret' or 'identity_token_audience' can be set")

    def warnings(self) -> list[str]:
        """Return warnings about settings that are missing or have no effect."""
        warnings = [_NO_FEDERATION_WARNING] if self.identity_token_audience else []
        try:
            self.with_defaults()
        except InvalidRequest as error:
            warnings.append(f"{error}. Until it is set, this engine cannot be used.")
        return warnings

    @override
    def wire(self) -> dict[str, Any]:
        """Return the configuration as API response data, with the client secret's expiration date if it is known."""
        data = AzureAccess.wire(self)
        if self.client_secret_ends:
            data["root_password_expiration_date"] = rfc3339(int(self.client_secret_ends))
        return data


class ConfigParams(Params, fields_of=Config):
    pass


class ConfigRoutes(RotatedApplication[Config]):
    record = Config

    def __init__(self, context: Context) -> None:
        super().__init__(context)
        self._cached_client: tuple[Config, AzureClient] | None = None
        self.locks = NamedLocks()  # serializes changes to each role, by path

    async def azure(self) -> AzureClient:
        """Return the client for Azure. It is reused until the configuration changes. Raises InvalidRequest.

        The configuration is not read in the transaction of the request, which would fail if the configuration changed.
        """
        config = await self.system.transact(self.config) or Config()
        if self._cached_client is None or self._cached_client[0] != config:
            self._cached_client = config, self.create_azure_client(config)
        return self._cached_client[1]

    async def reject_root_application(self, client_id: str) -> None:
        """Raise InvalidRequest if ``client_id`` is the application that this server authenticates to Azure as.

        A secret for that application would give clients all of the server's permissions in Azure.
        """
        if client_id and client_id.lower() == (await self.azure()).access.client_id.lower():
            raise InvalidRequest(
                "a role cannot use the application whose client_id is in the mount's configuration, because Caveau "
                "uses that application to manage Azure"
            )

    @read("config")
    async def read_config(self, req: Request, p: NoParams) -> dict[str, Any]:
        """Read the Azure connection settings, without the client secret. As in Vault, they are empty if not
        configured.
        """
        return (await self.config(req.storage) or Config(root_password_ttl=0)).wire()

    async def is_configured(self, req: Request, p: Params) -> bool:
        return await self.config(req.storage) is not None

    @update("config", exists="is_configured")
    async def write_config(self, req: Request, p: ConfigParams) -> Response | None:
        """Configure the connection to Azure. Settings that are omitted keep their values."""
        old = await self.config(req.storage) or Config()
        config = old.apply_update(p, self.clock.time())
        self.save_config(req, old, config)
        req.notify("azure/config-write")
        warnings = config.warnings() + config.endpoint_warnings(old, p) + config.rotation_warnings()
        return Response(warnings=warnings) if warnings else None

    @delete("config")
    async def delete_config(self, req: Request, p: NoParams) -> None:
        """Delete the configuration. Resources that were created in Azure are not deleted."""
        self.store_config(req.storage, await self.config(req.storage) or Config(), Config())
        req.storage.delete(KEY)
        req.notify("azure/config-delete")
