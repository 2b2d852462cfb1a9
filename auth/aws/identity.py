"""The identity configuration (``config/identity``), which selects the entity alias and metadata of logins."""

from typing import Annotated, Any, override

from ...common.errors import InvalidRequest
from ...common.records import record_class
from ...framework import Engine, Field, NoParams, Params, Request, read, update
from ...framework.settings import Settings
from ...framework.storage import ReadView
from ..metadata import MetadataFields

KEY = "identity"
_ALIASES = {
    "iam_alias": ("role_id", "unique_id", "canonical_arn", "full_arn"),
    "ec2_alias": ("role_id", "instance_id", "image_id"),
}
_IAM_METADATA = MetadataFields(
    "iam_metadata", ("account_id", "auth_type"),
    ("canonical_arn", "client_arn", "client_user_id", "inferred_aws_region", "inferred_entity_id",
     "inferred_entity_type"),
)  # fmt: skip
_EC2_METADATA = MetadataFields("ec2_metadata", ("account_id", "auth_type"), ("ami_id", "instance_id", "region"))


@record_class(frozen=True, slots=True)
class Identity(Settings):
    """The stored identity configuration."""

    iam_alias: Annotated[
        str,
        Field(
            "Entity alias of IAM principals: role_id (of the Caveau role), unique_id, full_arn, or "
            "canonical_arn, which is the same for all sessions of an IAM role.",
            form_choices=("role_id", "unique_id", "full_arn", "canonical_arn"),
        ),
    ] = "role_id"
    iam_metadata: Annotated[
        tuple[str, ...], Field("Metadata of iam logins; default: account_id and auth_type.", _IAM_METADATA.wire)
    ] = _IAM_METADATA.default_fields
    ec2_alias: Annotated[
        str,
        Field(
            "Entity alias of instances: role_id (of the Caveau role), instance_id, or image_id.",
            form_choices=("role_id", "instance_id", "image_id"),
        ),
    ] = "role_id"
    ec2_metadata: Annotated[
        tuple[str, ...], Field("Metadata of ec2 logins; default: account_id and auth_type.", _EC2_METADATA.wire)
    ] = _EC2_METADATA.default_fields

    @override
    def check(self) -> None:
        """Raise InvalidRequest if a setting that selects the entity alias has an unsupported value."""
        for name, allowed in _ALIASES.items():
            if (value := getattr(self, name)) not in allowed:
                raise InvalidRequest(f'{name} of "{value[:64]}" not in set of allowed values: {list(allowed)}')


class IdentityParams(Params, fields_of=Identity):
    pass


class ConfiguredIdentity(Engine):
    """Endpoints for the identity configuration."""

    async def get_identity_config(self, storage: ReadView) -> Identity:
        """Return the stored identity configuration, or the defaults."""
        raw = await storage.get(KEY)
        return Identity() if raw is None else Identity.load(raw)

    @read("config/identity")
    async def read_identity(self, req: Request, p: NoParams) -> dict[str, Any]:
        """Read how logins are mapped to entity aliases."""
        return (await self.get_identity_config(req.storage)).wire()

    @update("config/identity")
    async def write_identity(self, req: Request, p: IdentityParams) -> None:
        """Configure how logins are mapped to entity aliases. Settings that are omitted keep their values."""
        req.storage.put(KEY, (await self.get_identity_config(req.storage)).changed(p).dump())
