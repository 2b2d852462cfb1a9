"""Which hosts belong to AWS services, as opposed to AWS customers."""

import pytest
from botocore.session import Session
from caveau.clouds.aws_hosts import PARTITIONS, get_partition, is_service_host, partition_of, regional_host
from caveau.common.errors import InvalidRequest


@pytest.mark.parametrize("host", [
    "sts.amazonaws.com", "sts.eu-west-1.amazonaws.com", "sts-fips.us-east-1.api.aws", "sts.cn-north-1.amazonaws.com.cn",
    "sts.eusc-de-east-1.amazonaws.eu", "iam.us-gov.amazonaws.com", "iam.global.api.aws",
    "vpce-0fe5b17a-29p5708s.sts.us-east-1.vpce.amazonaws.com",
    "vpce-0fe5b17a-29p5708s-us-east-1a.iam.us-east-1.vpce.amazonaws.com",
])  # fmt: skip
def test_hosts_of_amazon(host):
    assert is_service_host("sts|iam", host)


@pytest.mark.parametrize("host", [
    "sts.example.com", "sts.amazonaws.com.example.com", "x.sts.amazonaws.com", "ec2.amazonaws.com",
    "sts.us-east-1amazonaws.com", "sts.amazonaws.com:8443", "stsXamazonaws.com", "sts.us-east-1.elb.amazonaws.com",
    "ec2-1-2-3-4.compute-1.amazonaws.com", "vpce-0fe5b17a-29p5708s.vpce-svc-01.us-east-1.vpce.amazonaws.com",
    "vpce-x.sts.us-east-1.amazonaws.com", "",
])  # fmt: skip
def test_hosts_of_others(host):
    assert not is_service_host("sts|iam", host)


def test_the_table_of_partitions_is_complete():
    """botocore has the same one, which Amazon maintains."""
    session = Session()
    assert set(session.get_available_partitions()) == PARTITIONS.keys()
    for name in PARTITIONS:
        for region in session.get_available_regions("ec2", name):
            assert partition_of(region) == name


@pytest.mark.parametrize("name", PARTITIONS)
def test_hosts_of_a_partition(name):
    home = get_partition(name).home
    for service, host in (("kms", regional_host("kms", home)), ("iam", get_partition(name).iam)):
        client = Session().create_client(service, home, aws_access_key_id="a", aws_secret_access_key="b")
        assert client.meta.endpoint_url == f"https://{host}"
        assert is_service_host(service, host)


@pytest.mark.parametrize("region", ["", "eu-west-1.example.com#", "s3-eu-west-1", "eu-west-1/x", "EU-WEST-1"])
def test_invalid_regions_are_rejected(region):
    with pytest.raises(InvalidRequest, match="is not a region of AWS"):
        regional_host("sts", region)
    with pytest.raises(InvalidRequest, match="is not a partition of AWS"):
        get_partition(region)
