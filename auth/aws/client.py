"""The AWS client configuration (``config/client``): credentials and endpoints."""

from collections.abc import Sequence
from dataclasses import replace
from typing import Annotated, Any, override

from ...clouds.aws.config import AwsConfig
from ...clouds.aws.rotation import AwsRoot
from ...common.errors import existing
from ...common.records import record_class
from ...framework import Field, NoParams, Params, Request, Response, delete, read, update
from ...framework.stored_record import later_field
from ...framework.toolkit.stored_config import KEY


@record_class(frozen=True, slots=True)
class Client(AwsConfig):
    """The stored client configuration."""

    endpoint: Annotated[str, Field("Custom URL of the EC2 API.")] = ""
    use_sts_region_from_client: Annotated[
        bool, Field("Verify logins at Amazon's STS in the region for which the client has signed its request.")
    ] = False
    iam_server_id_header_value: Annotated[
        str, Field("Value that the signed header X-Vault-AWS-IAM-Server-ID must have in logins.")
    ] = ""
    allowed_sts_header_values: Annotated[
        tuple[str, ...], Field("Additional X-Amz-* headers that are allowed in signed requests.")
    ] = ()
    had_sts_headers: bool = later_field(False, ignorable=True)

    @override
    def endpoints(self) -> Sequence[tuple[str, str]]:
        return [("endpoint", self.endpoint), *AwsConfig.endpoints(self)]


class ClientParams(Params, fields_of=Client):
    pass


class ConfiguredClient(AwsRoot[Client]):
    """Endpoints for the client configuration."""

    record = Client

    @read("config/client")
    async def read_client(self, req: Request, p: NoParams) -> dict[str, Any]:
        """Read the AWS client configuration, without the secret key."""
        config = existing(await self.config(req.storage))
        data = config.wire()
        if not config.allowed_sts_header_values and not config.had_sts_headers:
            # vaultrs cannot parse a list. But Terraform ignores null, and would not notice that a list was emptied.
            data["allowed_sts_header_values"] = None
        return data

    @update("config/client")
    async def write_client(self, req: Request, p: ClientParams) -> Response | None:
        """Configure the AWS credentials and endpoints. Settings that are omitted keep their values."""
        old = await self.config(req.storage) or Client()
        config = old.apply_update(p, self.clock.time())
        if old.allowed_sts_header_values:
            config = replace(config, had_sts_headers=True)
        self.save_config(req, old, config)
        warnings = config.update_warnings(old, p)
        return Response(warnings=warnings) if warnings else None

    @delete("config/client")
    async def delete_client(self, req: Request, p: NoParams) -> None:
        """Restore the defaults: Amazon's endpoints, and the credentials from the server's environment."""
        self.store_config(req.storage, await self.config(req.storage) or Client(), Client())
        req.storage.delete(KEY)
