"""The Google Cloud connection settings, and the mapping of logins to entity aliases (``config``)."""

from __future__ import annotations

from typing import Annotated, Any

from ...clouds.gcp.config import GoogleConfig
from ...clouds.gcp.rotation import GoogleRotation
from ...framework import Field, NoParams, Params, Request, Response, delete, read, update
from ...framework.errors import InvalidRequest
from ...framework.records import dataclass
from ...framework.stored_config import KEY
from ..metadata import Selectable

_ACCOUNT = ("project_id", "role", "service_account_id", "service_account_email")
_OF_IAM = Selectable("iam_metadata", _ACCOUNT)
_OF_GCE = Selectable(
    "gce_metadata",
    ("instance_creation_timestamp", "instance_id", "instance_name", "project_number", "zone", *_ACCOUNT),
)
_ALIASES = {"iam_alias": ("role_id", "unique_id"), "gce_alias": ("role_id", "instance_id")}
SERVICES = ("api", "iam", "crm", "compute")


@dataclass(frozen=True, slots=True)
class Config(GoogleConfig):
    """The stored configuration."""

    iam_alias: Annotated[str, Field("What identifies a service account: role_id for the role here, or unique_id.")] = (
        "role_id"
    )
    iam_metadata: Annotated[
        tuple[str, ...], Field("Metadata of logins with roles of the type iam; default: all.", _OF_IAM.wire)
    ] = _OF_IAM.usual
    gce_alias: Annotated[str, Field("What identifies an instance: role_id for the role here, or instance_id.")] = (
        "role_id"
    )
    gce_metadata: Annotated[
        tuple[str, ...], Field("Metadata of logins with roles of the type gce; default: all.", _OF_GCE.wire)
    ] = _OF_GCE.usual

    def check(self) -> None:
        """Raise InvalidRequest if a setting is invalid."""
        for name, allowed in _ALIASES.items():
            if (value := getattr(self, name)) not in allowed:
                raise InvalidRequest(f'invalid {name} "{value[:64]}": must be one of {", ".join(allowed)}')
        if not self.custom_endpoint.keys() <= {*SERVICES}:
            raise InvalidRequest(f"custom_endpoint has only {', '.join(SERVICES)}")
        GoogleConfig.check(self)


class ConfigParams(Params, fields_of=Config):
    google_certs_endpoint: Annotated[str, Field("Accepted for older clients.", deprecated=True)] = ""


class Configured(GoogleRotation[Config]):
    """Configuration endpoints."""

    record = Config

    @read("config")
    async def read_config(self, req: Request, p: NoParams) -> dict[str, Any]:
        """Read the configuration, without the private key."""
        return (await self.configured(req.storage)).wire()

    @update("config")
    async def write_config(self, req: Request, p: ConfigParams) -> Response | None:
        """Configure the connection to Google Cloud. Settings and custom endpoints that are omitted keep their
        values.
        """
        old = await self.configured(req.storage)
        config = old.changed(p)
        self.keep(req.storage, old, config.scheduled(old, self.clock.time()))
        warnings = config.moved(old, p)
        return Response(warnings=warnings) if warnings else None

    @delete("config")
    async def delete_config(self, req: Request, p: NoParams) -> None:
        """Restore the default configuration."""
        self.keep(req.storage, await self.configured(req.storage), Config())
        req.storage.delete(KEY)
