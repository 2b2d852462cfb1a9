"""The Okta organization that users belong to (``config``)."""

import re
from dataclasses import field, replace
from typing import Annotated, Any, override

from ...common.errors import InvalidRequest, existing
from ...common.records import record_class
from ...framework import Field, NoParams, Request, Response, read, update
from ...framework.token_params import TokenParams
from ...framework.toolkit.stored_config import KEY, StoredConfig, changed_address_warnings
from ...framework.wire import LINE, PASTED
from ..roles import StoredRole

_DEFAULT_DOMAIN, PREVIEW_DOMAIN = "okta.com", "oktapreview.com"
_DNS_LABEL = r"[A-Za-z0-9]([A-Za-z0-9-]*[A-Za-z0-9])?"
_DNS_NAME = re.compile(rf"{_DNS_LABEL}(\.{_DNS_LABEL})*")
_HOST = re.compile(rf"{_DNS_NAME.pattern}(:[0-9]{{1,5}})?")


@record_class(frozen=True, slots=True)
class Config(StoredRole):
    """The stored configuration."""

    org_name: Annotated[
        str,
        Field("Name of the organization: acme, if users log in at acme.okta.com.", PASTED, aliases=("organization",)),
    ] = ""
    api_token: Annotated[
        str,
        Field(
            "API token of Okta, to read the groups of users. Without it, users have only the groups that users/NAME "
            "lists.",
            LINE,
            sensitive=True,
            aliases=("token",),
        ),
    ] = field(default="", repr=False)
    base_url: Annotated[str, Field("Domain of Okta, if it is not okta.com.", PASTED)] = ""
    bypass_okta_mfa: Annotated[bool, Field("If true, skip Okta MFA.")] = False

    @property
    def url(self) -> str:
        """The HTTPS base URL of the Okta organization, built from ``org_name`` and ``base_url`` (or the default
        domain).
        """
        return f"https://{self.org_name}.{self.base_url or _DEFAULT_DOMAIN}"

    @override
    def check(self) -> None:
        """Raise InvalidRequest if a setting is missing or invalid."""
        if not self.org_name:
            raise InvalidRequest("org_name is missing")
        if not _DNS_NAME.fullmatch(self.org_name):
            raise InvalidRequest("org_name must be the first part of a host name, such as acme in acme.okta.com")
        if self.base_url and not _HOST.fullmatch(self.base_url):
            raise InvalidRequest("base_url must be the domain without the organization, such as oktapreview.com")

    @override
    def wire(self) -> dict[str, Any]:
        """Return the configuration as API response data, with ``organization`` as an alias of ``org_name`` and without
        an unset ``base_url``.
        """
        data = StoredRole.wire(self) | {"organization": self.org_name}
        if not self.base_url:
            del data["base_url"]
        return data

    def warnings(self) -> list[str]:
        """Return a warning for the API response if ``bypass_okta_mfa`` is set."""
        if not self.bypass_okta_mfa:
            return []
        return ["bypass_okta_mfa is set: Okta MFA is skipped, and users whose password has expired may still log in"]


class ConfigParams(TokenParams, fields_of=Config, old=("max_ttl", "ttl")):
    production: Annotated[bool, Field("Use base_url instead; false means oktapreview.com.", deprecated=True)] = True


class ConfigRoutes(StoredConfig[Config]):
    """Configuration endpoints."""

    record = Config

    @read("config")
    async def read_config(self, req: Request, p: NoParams) -> Response:
        """Read the Okta configuration, without the API token."""
        config = existing(await self.config(req.storage))
        return Response(data=config.wire(), warnings=config.warnings())

    @update("config", exists="config_exists")
    async def write_config(self, req: Request, p: ConfigParams) -> Response | None:
        """Configure the Okta organization. Settings that are omitted keep their values."""
        old = await self.config(req.storage) or Config()
        config = old.changed(p, req.data)
        if "production" in p.given and config.base_url in ("", PREVIEW_DOMAIN):
            config = replace(config, base_url="" if p.production else PREVIEW_DOMAIN)
        warnings = config.warnings()
        if old.api_token and config.url != old.url:
            warnings += changed_address_warnings(p, "org_name or base_url", "api_token")
        req.storage.put(KEY, config.dump())
        return Response(warnings=warnings) if warnings else None

    async def config_exists(self, req: Request, p: ConfigParams) -> bool:
        return await self.config(req.storage) is not None
