"""The Google Cloud connection settings, and the mapping of logins to entity aliases (``config``)."""

from typing import Annotated, Any, override

from ...clouds.gcp.config import GoogleConfig, parse_key
from ...clouds.gcp.rotation import GoogleRotation
from ...common.errors import InvalidRequest
from ...common.records import record_class
from ...framework import Field, NoParams, Params, Request, Response, delete, read, update
from ...framework.toolkit.stored_config import KEY
from ..metadata import MetadataFields

_ACCOUNT_METADATA = ("project_id", "role", "service_account_id", "service_account_email")
_IAM_METADATA = MetadataFields("iam_metadata", _ACCOUNT_METADATA)
_GCE_METADATA = MetadataFields(
    "gce_metadata",
    ("instance_creation_timestamp", "instance_id", "instance_name", "project_number", "zone", *_ACCOUNT_METADATA),
)
_ALIASES = {"iam_alias": ("role_id", "unique_id"), "gce_alias": ("role_id", "instance_id")}
SERVICES = ("api", "iam", "crm", "compute")


@record_class(frozen=True, slots=True)
class Config(GoogleConfig):
    """The stored configuration."""

    iam_alias: Annotated[
        str,
        Field(
            "Entity alias of service accounts: role_id (of the Caveau role) or unique_id.",
            form_choices=("role_id", "unique_id"),
        ),
    ] = "role_id"
    iam_metadata: Annotated[
        tuple[str, ...], Field("Metadata of logins with roles of the type iam; default: all.", _IAM_METADATA.wire)
    ] = _IAM_METADATA.default_fields
    gce_alias: Annotated[
        str,
        Field(
            "Entity alias of instances: role_id (of the Caveau role) or instance_id.",
            form_choices=("role_id", "instance_id"),
        ),
    ] = "role_id"
    gce_metadata: Annotated[
        tuple[str, ...], Field("Metadata of logins with roles of the type gce; default: all.", _GCE_METADATA.wire)
    ] = _GCE_METADATA.default_fields

    @override
    def check(self) -> None:
        """Raise InvalidRequest if a setting is invalid."""
        for name, allowed in _ALIASES.items():
            if (value := getattr(self, name)) and value not in allowed:  # empty means role_id
                raise InvalidRequest(f'invalid {name} "{value[:64]}": must be one of {", ".join(allowed)}')
        if not self.custom_endpoint.keys() <= {*SERVICES}:
            raise InvalidRequest(f"custom_endpoint supports only {', '.join(SERVICES)}")
        if self.credentials:
            parse_key(self.credentials)
        GoogleConfig.check(self)


class ConfigParams(Params, fields_of=Config):
    google_certs_endpoint: Annotated[str, Field("Accepted for older clients.", deprecated=True)] = ""


class ConfigRoutes(GoogleRotation[Config]):
    """Configuration endpoints."""

    record = Config

    @read("config")
    async def read_config(self, req: Request, p: NoParams) -> dict[str, Any]:
        """Read the configuration, without the private key."""
        return (await self.config_or_default(req.storage)).wire()

    @update("config")
    async def write_config(self, req: Request, p: ConfigParams) -> Response | None:
        """Configure the connection to Google Cloud. Settings and custom endpoints that are omitted keep their
        values.
        """
        old = await self.config_or_default(req.storage)
        config = old.changed(p)
        self.save_config(req, old, config.with_next_rotation(old, self.clock.time()))
        warnings = config.endpoint_warnings(old, p)
        return Response(warnings=warnings) if warnings else None

    @delete("config", not_in_vault=True)
    async def delete_config(self, req: Request, p: NoParams) -> None:
        """Restore the default configuration."""
        self.store_config(req.storage, await self.config_or_default(req.storage), Config())
        req.storage.delete(KEY)
