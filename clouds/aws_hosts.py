"""Amazon's own hosts, in all partitions of AWS (docs.aws.amazon.com/whitepapers/latest/aws-fault-isolation-boundaries).

Customers have hosts in the same domains, such as those of EC2 and of load balancers. Only names that are listed here
belong to the services themselves.
"""

from __future__ import annotations

import re

from ..framework.errors import InvalidRequest
from ..framework.records import dataclass


@dataclass(frozen=True, slots=True)
class Partition:
    """A part of AWS with its own accounts and regions. ``dual_stack``: the domain of hosts with IPv6 addresses, too.
    ``home``: the region for which requests to IAM are signed. ``iam``: the host of IAM."""

    regions: re.Pattern[str]
    domain: str
    dual_stack: str
    home: str
    iam: str


def _partition(regions: str, domain: str, dual_stack: str, home: str, iam: str = "") -> Partition:
    return Partition(
        re.compile(rf"{regions}-[a-z]+-[0-9]{{1,2}}"), domain, dual_stack, home, iam or f"iam.{home}.{domain}"
    )


PARTITIONS = {
    "aws": _partition("(us|eu|ap|sa|ca|me|af|il|mx)", "amazonaws.com", "api.aws", "us-east-1", "iam.amazonaws.com"),
    "aws-cn": _partition("cn", "amazonaws.com.cn", "api.amazonwebservices.com.cn", "cn-north-1"),
    "aws-eusc": _partition("eusc-de", "amazonaws.eu", "api.amazonwebservices.eu", "eusc-de-east-1"),
    "aws-iso": _partition("us-iso", "c2s.ic.gov", "api.aws.ic.gov", "us-iso-east-1"),
    "aws-iso-b": _partition("us-isob", "sc2s.sgov.gov", "api.aws.scloud", "us-isob-east-1"),
    "aws-iso-e": _partition("eu-isoe", "cloud.adc-e.uk", "api.cloud-aws.adc-e.uk", "eu-isoe-west-1"),
    "aws-iso-f": _partition("us-isof", "csp.hci.ic.gov", "api.aws.hci.ic.gov", "us-isof-south-1"),
    "aws-us-gov": _partition("us-gov", "amazonaws.com", "api.aws", "us-gov-west-1", "iam.us-gov.amazonaws.com"),
}


def partition(name: str) -> Partition:
    """Raises InvalidRequest if there is no such partition."""
    if name not in PARTITIONS:
        raise InvalidRequest(f"{name[:64]!r} is not a partition of AWS")
    return PARTITIONS[name]


def partition_of(region: str) -> str:
    """Return the name of the partition with a region; by default ``aws``."""
    return next((name for name, place in PARTITIONS.items() if place.regions.fullmatch(region)), "aws")


def regional_host(service: str, region: str, *, dual_stack: bool = False) -> str:
    """Return the host of a service in a region. ``dual_stack``: the one that also has IPv6 addresses. Raises
    InvalidRequest if there can be no such region."""
    for each in PARTITIONS.values():
        if each.regions.fullmatch(region):
            return f"{service}.{region}.{each.dual_stack if dual_stack else each.domain}"
    raise InvalidRequest(f"{region[:64]!r} is not a region of AWS")


def sts_host(region: str) -> str:
    """Return the host of STS in a region, or the global one."""
    home = region in ("", PARTITIONS["aws"].home)
    return "sts.amazonaws.com" if home else f"sts.{region}.{PARTITIONS[partition_of(region)].domain}"


def is_host_of(service: str, host: str) -> bool:
    """Return whether this is the name of one of Amazon's hosts for a service such as ``sts`` or ``sts|iam``, or of an
    endpoint for it in a VPC (docs.aws.amazon.com/vpc/latest/privatelink/privatelink-access-aws-services.html)."""
    for each in PARTITIONS.values():
        regions, domains = each.regions.pattern, "|".join(map(re.escape, (each.domain, each.dual_stack)))
        public = rf"({service})(-fips)?(\.({regions}|global|us-gov))?"  # the last two serve a whole partition
        if re.fullmatch(rf"({public}|vpce-[0-9a-z-]+\.({service})\.{regions}\.vpce)\.({domains})", host):
            return True
    return False
