"""The host names of AWS services in all partitions.

Customers also control hosts in these domains, such as EC2 instances and load balancers. Only the names listed here
belong to the services themselves. See docs.aws.amazon.com/whitepapers/latest/aws-fault-isolation-boundaries.
"""

from __future__ import annotations

import re

from ..common.errors import InvalidRequest
from ..common.records import record_class


@record_class(frozen=True, slots=True)
class Partition:
    """An AWS partition, which has its own accounts and regions.

    ``dual_stack`` is the domain of the hosts that also support IPv6. ``home`` is the signing region for IAM requests,
    and ``iam`` is the IAM host.
    """

    regions: re.Pattern[str]
    domain: str
    dual_stack: str
    home: str
    iam: str


def _partition(regions: str, domain: str, dual_stack: str, home: str, iam: str = "") -> Partition:
    """Build the description of an AWS partition. ``regions`` is a regular expression for the prefix of its region
    names, ``home`` is its default region, and ``iam`` is its IAM host, by default ``iam.HOME.DOMAIN``.
    """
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


def get_partition(name: str) -> Partition:
    """Return the partition with this name. Raises InvalidRequest if there is none."""
    if name not in PARTITIONS:
        raise InvalidRequest(f"{name[:64]!r} is not a partition of AWS")
    return PARTITIONS[name]


def partition_of(region: str) -> str:
    """Return the name of the partition that contains a region, or ``aws`` if none does."""
    return next((name for name, candidate in PARTITIONS.items() if candidate.regions.fullmatch(region)), "aws")


def regional_host(service: str, region: str, *, dual_stack: bool = False) -> str:
    """Return the host of a service in a region. ``dual_stack`` selects the host that also supports IPv6.

    Raises InvalidRequest if the region name is not valid in any partition.
    """
    for candidate in PARTITIONS.values():
        if candidate.regions.fullmatch(region):
            return f"{service}.{region}.{candidate.dual_stack if dual_stack else candidate.domain}"
    raise InvalidRequest(f"{region[:64]!r} is not a region of AWS")


def sts_host(region: str) -> str:
    """Return the host of STS in a region, or the global one."""
    is_global = region in ("", PARTITIONS["aws"].home)
    return "sts.amazonaws.com" if is_global else f"sts.{region}.{PARTITIONS[partition_of(region)].domain}"


def is_service_host(service: str, host: str) -> bool:
    """Return whether ``host`` is an Amazon endpoint, public or in a VPC, for a service such as ``sts`` or ``sts|iam``.

    See docs.aws.amazon.com/vpc/latest/privatelink/privatelink-access-aws-services.html.
    """
    for candidate in PARTITIONS.values():
        regions, domains = candidate.regions.pattern, "|".join(map(re.escape, (candidate.domain, candidate.dual_stack)))
        public = rf"({service})(-fips)?(\.({regions}|global|us-gov))?"  # The last two serve a whole partition.
        if re.fullmatch(rf"({public}|vpce-[0-9a-z-]+\.({service})\.{regions}\.vpce)\.({domains})", host):
            return True
    return False
