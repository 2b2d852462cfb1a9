"""The AWS connection settings that secrets engines and auth methods share."""

from collections.abc import Sequence
from dataclasses import field, replace
from typing import Annotated, Self

from ...common.records import record_class
from ...framework.params import Field, Params
from ...framework.toolkit.schedules import AutomatedRotation, normalize_schedule_changes
from ...framework.toolkit.stored_config import changed_address_warnings, check_url
from ...framework.wire import PASTED
from ..aws_hosts import get_partition, is_service_host, partition_of, regional_host
from .signature import Credentials


@record_class(frozen=True, slots=True)
class AwsConfig(AutomatedRotation):
    """The stored AWS connection settings."""

    access_key: Annotated[
        str, Field("AWS access key ID. If omitted, the server's own credentials are used.", PASTED)
    ] = ""
    secret_key: Annotated[str, Field("AWS secret access key.", PASTED, sensitive=True)] = field(default="", repr=False)
    iam_endpoint: Annotated[str, Field("Custom URL of the IAM API.", PASTED)] = ""
    sts_endpoint: Annotated[str, Field("Custom URL of the STS API.", PASTED)] = ""
    sts_region: Annotated[str, Field("Region of sts_endpoint.", PASTED)] = ""
    max_retries: Annotated[
        int,
        Field(
            "Maximum number of retries of a failed request to AWS, within the request timeout. -1 means the "
            "default of 3."
        ),
    ] = -1

    @property
    def partition(self) -> str:
        """The AWS partition of the configured region."""
        return partition_of(self.sts_region)

    def credentials(self) -> Credentials | None:
        """Return the configured credentials, or None if they are incomplete."""
        return Credentials(self.access_key, self.secret_key) if self.access_key and self.secret_key else None

    def endpoints(self) -> Sequence[tuple[str, str]]:
        """Return the name and value of each custom endpoint setting."""
        return [("iam_endpoint", self.iam_endpoint), ("sts_endpoint", self.sts_endpoint)]

    def sts_endpoints(self, partition_name: str) -> list[tuple[str, str]]:
        """Return the URL and region of each STS endpoint, in failover order.

        Raises InvalidRequest if the partition or region is unknown.
        """
        region = self.sts_region or get_partition(partition_name).home
        return [(normalize_url(self.sts_endpoint) or f"https://{regional_host('sts', region)}", region)]

    def apply_update(self, p: Params, now: float) -> Self:
        """Return the configuration with a request's changes applied. Raises InvalidRequest if the result is invalid."""
        updates = {name: getattr(p, name) for name in p.given & self.specs().keys()}
        config = replace(self, **normalize_schedule_changes(updates))
        config.check()
        config = config.with_next_rotation(self, now)
        if "access_key" in p.given and not config.access_key and "secret_key" not in p.given:
            config = replace(config, secret_key="")  # This is how Terraform removes credentials.
        for name, address in config.endpoints():
            if address and (name, address) not in self.endpoints():
                check_url(name, normalize_url(address))
        return config

    def warnings(self) -> list[str]:
        """Return a warning if only one of ``access_key`` and ``secret_key`` is set, because the server's own
        credentials are then used.
        """
        if bool(self.access_key) == bool(self.secret_key):
            return []
        missing = "secret_key" if self.access_key else "access_key"
        return [f"{missing} is missing: until it is set, the server's own credentials are used."]

    def update_warnings(self, old: Self, p: Params) -> list[str]:
        """Return the warnings for an update from ``old``, including one for each new endpoint that gets the stored
        key.
        """
        changed = [
            name
            for name, address in self.endpoints()
            if address
            and (name, address) not in old.endpoints()
            and not is_service_host("sts|iam|ec2", address.removeprefix("https://").rstrip("/"))
        ]
        has_credentials = old.credentials() and self.credentials()
        return [
            *self.warnings(),
            *(
                warning
                for name in changed
                if has_credentials
                for warning in changed_address_warnings(p, name, "secret_key")
            ),
        ]


def normalize_url(address: str) -> str:
    """Return an endpoint setting as a URL, adding ``https://`` if it is only a host."""
    return f"https://{address}" if address and "://" not in address else address
