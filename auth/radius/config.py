"""The connection settings for the RADIUS server (``config``)."""

from collections.abc import Iterable
from dataclasses import field
from typing import Annotated, override

from ...common.errors import InvalidRequest
from ...common.records import record_class
from ...framework import Field, Request, Response, update
from ...framework.token_params import TokenParams
from ...framework.toolkit.stored_config import KEY, ReadableConfig, changed_address_warnings
from ...framework.wire import LINE, PASTED, SECONDS
from ..roles import StoredRole

_MAX_IDENTIFIER_BYTES = 253  # The limit for any attribute (RFC 2865 section 5).
_MAX_TIMEOUT_SECONDS = 300


@record_class(frozen=True, slots=True)
class Config(StoredRole):
    """The stored configuration."""

    host: Annotated[str, Field("Name or address of the RADIUS server.", PASTED, form_required=True)] = ""
    port: Annotated[int, Field("UDP port of the RADIUS server.")] = 1812
    secret: Annotated[str, Field("RADIUS shared secret.", LINE, sensitive=True, form_required=True)] = field(
        default="", repr=False
    )
    unregistered_user_policies: Annotated[
        tuple[str, ...], Field("Policies of users that have none of their own.", names_policy="acl")
    ] = ()
    dial_timeout: Annotated[int, Field("Timeout for resolving the host. 0 means 10 seconds.", SECONDS)] = 10
    read_timeout: Annotated[int, Field("Timeout for a response. 0 means 10 seconds.", SECONDS)] = 10
    nas_port: Annotated[int, Field("Attribute NAS-Port of the requests.")] = 10
    nas_identifier: Annotated[str, Field("Attribute NAS-Identifier of the requests.")] = ""
    require_message_authenticator: Annotated[
        bool, Field("If true, reject responses without a Message-Authenticator, which can be forged (CVE-2024-3596).")
    ] = True

    @override
    def check(self) -> None:
        """Raise InvalidRequest if a setting is missing or invalid."""
        for name in ("host", "secret"):
            if not getattr(self, name):
                raise InvalidRequest(f"config parameter `{name}` cannot be empty")
        if not 0 < self.port < 1 << 16:
            raise InvalidRequest("port must be between 1 and 65535")
        if not 0 <= self.nas_port < 1 << 32:
            raise InvalidRequest("nas_port must be between 0 and 4294967295")
        if len(self.nas_identifier.encode("utf-8", "surrogatepass")) > _MAX_IDENTIFIER_BYTES:
            raise InvalidRequest(f"nas_identifier has more than {_MAX_IDENTIFIER_BYTES} bytes")
        if max(self.dial_timeout, self.read_timeout) > _MAX_TIMEOUT_SECONDS:
            raise InvalidRequest(f"dial_timeout and read_timeout can be at most {_MAX_TIMEOUT_SECONDS} seconds")
        reject_root_policy(self.unregistered_user_policies)


class ConfigParams(TokenParams, fields_of=Config):
    pass


def reject_root_policy(policies: Iterable[str]) -> None:
    """Raise InvalidRequest if the root policy is among ``policies``."""
    if "root" in (name.lower() for name in policies):
        raise InvalidRequest("root policy cannot be granted by an auth method")


class ConfigRoutes(ReadableConfig[Config]):
    """Configuration endpoints."""

    record = Config

    @update("config", exists="config_exists")
    async def write_config(self, req: Request, p: ConfigParams) -> Response | None:
        """Configure the RADIUS server. Settings that are omitted keep their values."""
        old = await self.config(req.storage) or Config()
        config = old.changed(p, req.data)
        req.storage.put(KEY, config.dump())
        warnings = changed_address_warnings(p, "host", "secret") if old.secret and config.host != old.host else []
        return Response(warnings=warnings) if warnings else None

    async def config_exists(self, req: Request, p: ConfigParams) -> bool:
        return await self.config(req.storage) is not None
