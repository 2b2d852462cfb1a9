"""The Google Cloud connection settings and the TTLs of keys: ``config``."""

import re
from typing import Annotated, Any, override

from ...clouds.gcp.config import GoogleConfig
from ...clouds.gcp.rotation import GoogleRotation
from ...common.errors import InvalidRequest, existing
from ...common.records import record_class
from ...framework import Field, NoParams, Params, Request, Response, read, update
from ...framework.wire import SECONDS
from ..name_templates import reject_old_syntax, render

_NO_FEDERATION_WARNING = (
    "identity_token_audience has no effect: Caveau has no workload identity federation. Without credentials, the "
    "server's own are used."
)
_REPEATING_NAMES_WARNING = (
    "username_template uses neither random nor unix_time, but each service account needs a different ID "
    "from the one before: rolesets cannot get new bindings or be rotated"
)
_ACCOUNT_ID = re.compile(r"(?=.{6,30}$)[a-z][-a-z0-9]*[a-z0-9]")
_MAX_ID_LENGTH = 30


@record_class(frozen=True, slots=True)
class Config(GoogleConfig):
    """The configuration as stored."""

    ttl: Annotated[int, Field("TTL of service account keys. 0 uses the mount's setting.", SECONDS)] = 0
    max_ttl: Annotated[int, Field("Maximum TTL of service account keys. 0 uses the mount's setting.", SECONDS)] = 0
    username_template: Annotated[
        str,
        Field(
            "Template for the IDs of new service accounts. By default, they consist of vault, the roleset name and "
            "the time. It can use .RoleName and .DisplayName, and must give 6 to 30 lowercase letters, digits and "
            "hyphens."
        ),
    ] = ""
    service_account_email: Annotated[
        str, Field("Accepted and ignored. Workload identity federation is not supported.")
    ] = ""
    identity_token_audience: Annotated[
        str, Field("Accepted and ignored. Workload identity federation is not supported.")
    ] = ""
    identity_token_ttl: Annotated[
        int, Field("Accepted and ignored. Workload identity federation is not supported.", SECONDS)
    ] = 0

    @override
    def check(self) -> None:
        """Raise InvalidRequest if the connection settings are invalid, or ``username_template`` does not produce a
        valid service account ID.
        """
        GoogleConfig.check(self)
        if self.username_template:
            self.account_id("my-roleset", "token", 0.0)

    def warnings(self) -> list[str]:
        """Return warnings if ``identity_token_audience`` is set, or if ``username_template`` has no random or time
        component and so repeats names.
        """
        names_repeat = self.username_template and not re.search("random|unix_time", self.username_template)
        return [_NO_FEDERATION_WARNING] * bool(self.identity_token_audience) + [_REPEATING_NAMES_WARNING] * bool(
            names_repeat
        )

    def account_id(self, roleset: str, display_name: str, now: float) -> str:
        """Generate the ID of a new service account, which is the local part of its email address.

        Raises InvalidRequest if ``username_template`` produces an invalid ID.
        """
        if not self.username_template:
            end = f"-{int(now)}"
            start = re.sub(r"[^a-z0-9-]+", "-", f"vault{roleset.lower()}")
            return start[: _MAX_ID_LENGTH - len(end)] + end
        id = render(self.username_template, {"DisplayName": display_name, "RoleName": roleset}, now)
        if not _ACCOUNT_ID.fullmatch(id):
            raise InvalidRequest(
                f"username_template produces {id[:64]!r}, but a service account ID must have 6 to 30 lower-case "
                "letters, digits and hyphens: use the template functions lowercase, replace and truncate"
            )
        return id


class ConfigParams(Params, fields_of=Config):
    pass


class ConfigRoutes(GoogleRotation[Config]):
    """The routes of the configuration."""

    record = Config
    explains = True

    @read("config")
    async def read_config(self, req: Request, p: NoParams) -> dict[str, Any]:
        """Read the configuration. The private key is not returned."""
        return existing(await self.config(req.storage)).wire()

    @update("config")
    async def write_config(self, req: Request, p: ConfigParams) -> Response | None:
        """Configure the connection to Google Cloud. Settings and services that are omitted keep their values."""
        old = await self.config_or_default(req.storage)
        config = old.changed(p)
        reject_old_syntax("username_template", config.username_template, old.username_template)
        self.save_config(req, old, config.with_next_rotation(old, self.clock.time()))
        req.notify("gcp/config-write")
        warnings = config.warnings() + config.endpoint_warnings(old, p)
        return Response(warnings=warnings) if warnings else None
