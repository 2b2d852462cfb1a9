"""Looks up EC2 instances and checks them against the constraints of a role."""

from collections.abc import Iterable, Mapping

from ...clouds.aws.arn import Principal
from ...common.errors import InvalidRequest
from ...common.records import record_class
from ...framework.storage import ReadView
from .roles import Role, Roles


@record_class(frozen=True, slots=True)
class Instance:
    """A running EC2 instance. ``profile`` is the ARN of its instance profile."""

    id: str
    account: str
    region: str
    ami: str
    vpc: str
    subnet: str
    profile: str
    tags: Mapping[str, str]


class Instances(Roles):
    async def describe_instance(self, storage: ReadView, id: str, region: str, account: str) -> Instance:
        """Look up an instance in EC2. Raises InvalidRequest if it does not exist or is not running."""
        api = await self.api(storage)
        role = (await self.get_account(storage, account)).role
        response = await api.ec2(region, api.config.endpoint, "DescribeInstances", role, **{"InstanceId.1": id})
        for reservation in response.iterfind("reservationSet/item"):
            for item in reservation.iterfind("instancesSet/item"):
                if item.findtext("instanceId") != id or reservation.findtext("ownerId") != account:
                    continue
                if item.findtext("instanceState/name") != "running":
                    raise InvalidRequest("instance is not in 'running' state")
                tags = {tag.findtext("key", ""): tag.findtext("value", "") for tag in item.iterfind("tagSet/item")}
                ami, vpc, subnet, profile = (
                    item.findtext(name, "") for name in ("imageId", "vpcId", "subnetId", "iamInstanceProfile/arn")
                )
                return Instance(id, account, region, ami, vpc, subnet, profile, tags)
        raise InvalidRequest(f"the instance does not exist in account {account}")

    async def check_instance(self, storage: ReadView, name: str, role: Role, instance: Instance) -> None:
        """Raise InvalidRequest unless the role ``name`` allows the instance."""
        for value, allowed, label in (
            (instance.id, role.bound_ec2_instance_id, "instance ID"),
            (instance.account, role.bound_account_id, "account ID"),
            (instance.region, role.bound_region, "Region"),
            (instance.ami, role.bound_ami_id, "AMI ID"),
            (instance.subnet, role.bound_subnet_id, "subnet ID"),
            (instance.vpc, role.bound_vpc_id, "VPC ID"),
        ):
            if allowed and value not in allowed:
                raise _constraint_error(label, value, name)
        if role.bound_iam_instance_profile_arn and not arn_matches(
            instance.profile, role.bound_iam_instance_profile_arn
        ):
            raise _constraint_error("IAM instance profile ARN", instance.profile, name)
        if role.bound_iam_role_arn:
            arn = await self._fetch_role_arn(storage, instance)
            if not arn_matches(arn, role.bound_iam_role_arn):
                raise _constraint_error("IAM role ARN", arn, name)

    async def _fetch_role_arn(self, storage: ReadView, instance: Instance) -> str:
        """Look up the ARN of the IAM role in an instance's profile. Raises InvalidRequest if there is no such
        profile.
        """
        if not instance.profile:
            raise InvalidRequest("the instance has no IAM instance profile")
        profile = Principal.parse(instance.profile)
        api, account = await self.api(storage), await self.get_account(storage, instance.account)
        response = await api.iam(
            "GetInstanceProfile", account.role, profile.partition, InstanceProfileName=profile.name
        )
        element = response.find("InstanceProfile")
        if element is None or element.findtext("Arn") != instance.profile:
            raise InvalidRequest("the instance profile of the instance was not found in IAM")
        return element.findtext("Roles/member/Arn", "")


def arn_matches(arn: str, patterns: Iterable[str]) -> bool:
    """Return whether an ARN matches any pattern. ``*`` is a wildcard only at the end, since names can contain it."""
    return any(arn == pattern or (pattern[-1:] == "*" and arn.startswith(pattern[:-1])) for pattern in patterns)


def _constraint_error(label: str, value: str, role: str) -> InvalidRequest:
    return InvalidRequest(f'{label} "{value}" does not satisfy the constraint on role "{role}"')
