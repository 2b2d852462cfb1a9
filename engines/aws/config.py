"""The AWS connection settings and the lease of IAM users: ``config/root`` and ``config/lease``."""

import os
from collections.abc import Sequence
from typing import Annotated, Any, override

from ...clouds.aws.config import AwsConfig, normalize_url
from ...clouds.aws.rotation import AwsRoot
from ...clouds.aws_hosts import PARTITIONS, partition_of, regional_host
from ...common.durations import format_duration
from ...common.errors import InvalidRequest, NotFound, existing
from ...common.records import record_class
from ...framework import Field, NoParams, Params, Request, Response, read, update
from ...framework.settings import Settings
from ...framework.storage import ReadView
from ...framework.wire import PASTED, SECONDS
from ..name_templates import reject_old_syntax, render

DEFAULT_USERNAME_TEMPLATE = (
    '{{if (eq .Type "STS")}}{{printf "vault-%s-%s" (unix_time) (random 20) | truncate 32}}{{else}}'
    '{{printf "vault-%s-%s-%s" (printf "%s-%s" .DisplayName .PolicyName | truncate 42) (unix_time) (random 20)'
    " | truncate 64}}{{end}}"
)
"""The default username template, the same as Vault's."""

_NO_FEDERATION_WARNING = (
    "identity_token_audience has no effect: Caveau has no workload identity federation. Without access_key, the "
    "server's own credentials are used."
)
LEASE_CONFIG_KEY = "lease"


@record_class(frozen=True, slots=True)
class RootConfig(AwsConfig):
    """The configuration as stored."""

    region: Annotated[
        str, Field("AWS region. Defaults to the server's AWS_REGION or AWS_DEFAULT_REGION, or us-east-1.", PASTED)
    ] = ""
    sts_fallback_endpoints: Annotated[
        tuple[str, ...], Field("URLs of STS that are tried in this order if sts_endpoint cannot be reached.")
    ] = ()
    sts_fallback_regions: Annotated[tuple[str, ...], Field("Region of each URL in sts_fallback_endpoints.")] = ()
    username_template: Annotated[
        str,
        Field(
            "Template for the names of users and sessions. It can use .DisplayName, .PolicyName (the role) and .Type "
            "(IAM or STS). Names are limited to 64 characters, or 32 for federation tokens."
        ),
    ] = DEFAULT_USERNAME_TEMPLATE
    role_arn: Annotated[str, Field("Accepted and ignored. Workload identity federation is not supported.")] = ""
    identity_token_audience: Annotated[
        str, Field("Accepted and ignored. Workload identity federation is not supported.")
    ] = ""
    identity_token_ttl: Annotated[
        int, Field("Accepted and ignored. Workload identity federation is not supported.", SECONDS)
    ] = 0

    @property
    def home_region(self) -> str:
        """The default AWS region: the configured one, or else that from the environment, or else that of the standard
        partition.
        """
        variables = (os.environ.get(name) for name in ("AWS_REGION", "AWS_DEFAULT_REGION"))
        return self.region or next(filter(None, variables), PARTITIONS["aws"].home)

    @property
    @override
    def partition(self) -> str:
        return partition_of(self.home_region)

    @override
    def endpoints(self) -> Sequence[tuple[str, str]]:
        """Return the setting name and URL of each custom endpoint, including the STS fallback endpoints."""
        fallback = [("sts_fallback_endpoints", endpoint) for endpoint in self.sts_fallback_endpoints]
        return [*AwsConfig.endpoints(self), *fallback]

    @override
    def sts_endpoints(self, partition_name: str) -> list[tuple[str, str]]:
        """Return the STS endpoints to try, in order, each with its region."""
        region = self.sts_region or self.home_region
        first = normalize_url(self.sts_endpoint) or f"https://{regional_host('sts', region)}"
        return [
            (first, region),
            *zip(map(normalize_url, self.sts_fallback_endpoints), self.sts_fallback_regions, strict=True),
        ]

    @override
    def check(self) -> None:
        """Raise InvalidRequest if the connection settings are invalid, the STS fallback endpoints and regions differ in
        number, or the username template cannot be rendered.
        """
        AwsConfig.check(self)
        if len(self.sts_fallback_endpoints) != len(self.sts_fallback_regions):
            raise InvalidRequest("sts_fallback_endpoints and sts_fallback_regions must have the same length")
        for kind in ("IAM", "STS"):
            generate_username(self.username_template, kind, "token", "role", 0.0)

    @override
    def warnings(self) -> list[str]:
        return AwsConfig.warnings(self) + [_NO_FEDERATION_WARNING] * bool(self.identity_token_audience)


def generate_username(template: str, kind: str, display_name: str, role: str, now: float) -> str:
    """Generate the name of a new user or session. ``kind`` is IAM or STS. Raises InvalidRequest if the template
    fails.
    """
    return render(
        template or DEFAULT_USERNAME_TEMPLATE, {"Type": kind, "DisplayName": display_name, "PolicyName": role}, now
    )


@record_class(frozen=True, slots=True)
class LeaseConfig(Settings):
    """``config/lease`` as stored."""

    lease: Annotated[
        int, Field("Lease duration of IAM users. 0 uses the mount's setting.", SECONDS, response_type="string")
    ] = 0
    lease_max: Annotated[
        int, Field("Maximum lease duration of IAM users. 0 uses the mount's setting.", SECONDS, response_type="string")
    ] = 0


class RootParams(Params, fields_of=RootConfig):
    pass


class LifetimeParams(Params, fields_of=LeaseConfig):
    pass


class ConfigRoutes(AwsRoot[RootConfig]):
    record = RootConfig

    @read("config/root")
    async def read_root(self, req: Request, p: NoParams) -> dict[str, Any]:
        """Read the AWS connection settings. The secret key is not returned."""
        return existing(await self.config(req.storage)).wire()

    async def is_configured(self, req: Request, p: Params) -> bool:
        return await self.config(req.storage) is not None

    @update("config/root", exists="is_configured")
    async def write_root(self, req: Request, p: RootParams) -> Response | None:
        """Configure the connection to AWS. Settings that are omitted keep their values."""
        old = await self.config(req.storage) or RootConfig()
        config = old.apply_update(p, self.clock.time())
        reject_old_syntax("username_template", config.username_template, old.username_template)
        self.save_config(req, old, config)
        req.notify("aws/config-write")
        warnings = config.update_warnings(old, p)
        return Response(warnings=warnings) if warnings else None

    async def lease_config(self, storage: ReadView) -> LeaseConfig:
        """Return the lease settings for IAM users (``config/lease``), or the defaults if none are stored."""
        raw = await storage.get(LEASE_CONFIG_KEY)
        return LeaseConfig() if raw is None else LeaseConfig.load(raw)

    @read("config/lease")
    async def read_lease(self, req: Request, p: NoParams) -> dict[str, Any]:
        """Read the default and maximum lease durations of IAM users."""
        if await req.storage.get(LEASE_CONFIG_KEY) is None:
            raise NotFound
        return {name: format_duration(value) for name, value in (await self.lease_config(req.storage)).wire().items()}

    @update("config/lease")
    async def write_lease(self, req: Request, p: LifetimeParams) -> None:
        """Set the default and maximum lease durations of IAM users."""
        for name in LeaseConfig.specs():
            if name not in p.given:
                raise InvalidRequest(f"'{name}' is a required parameter")
        req.storage.put(LEASE_CONFIG_KEY, LeaseConfig.given(p).dump())
