"""The endpoint and credentials that the AWS KMS client uses. These tests send no real requests."""

import pytest
from caveau.clouds.server_credentials import ANYWHERE
from caveau.common.errors import InvalidRequest, StoreError
from caveau.storage.seals.awskms_client import AwsKms
from caveau.storage.seals.rest import Transport
from caveau.tests.clouds.conftest import FakeHttpClient

from .fake_kms import serve_json

ROLE_CREDENTIALS = {
    "AccessKeyId": "ASIA1",
    "SecretAccessKey": "s3cret",
    "Token": "session",
    "Expiration": "2030-01-01T00:00:00Z",
}
METADATA = {"/latest/api/token": "t", "-credentials/": "unseal", "-credentials/unseal": ROLE_CREDENTIALS}


def recorded_requests(**settings: str) -> list[tuple[str, str, dict[str, str]]]:
    """Return the HTTP requests that one Encrypt call makes."""
    client = FakeHttpClient({"": {"KeyId": "k"}} | METADATA)
    AwsKms(Transport(lambda _: client), server_credentials=ANYWHERE, **settings).call("Encrypt", KeyId="k")
    return client.seen


@pytest.mark.parametrize(("environment", "url"), [
    ({}, "https://kms.us-east-1.amazonaws.com/"),
    ({"AWS_REGION": "eu-west-1"}, "https://kms.eu-west-1.amazonaws.com/"),
    ({"AWS_REGION": "us-gov-west-1", "AWS_USE_FIPS_ENDPOINT": "true"}, "https://kms-fips.us-gov-west-1.amazonaws.com/"),
    ({"AWS_REGION": "eu-west-1", "AWS_USE_DUALSTACK_ENDPOINT": "true"}, "https://kms.eu-west-1.api.aws/"),
    ({"AWS_ENDPOINT_URL_KMS": "https://kms.example.com"}, "https://kms.example.com/"),
])  # fmt: skip
def test_the_environment_selects_the_endpoint(environment, url, monkeypatch):
    for name, value in environment.items():
        monkeypatch.setenv(name, value)
    [(_, actual_url, headers)] = recorded_requests(access_key="AKIA1", secret_key="s3cret")
    assert actual_url == url
    assert headers["x-amz-target"] == "TrentService.Encrypt"


def test_the_instance_role_is_used_unless_disabled(monkeypatch):
    with pytest.raises(StoreError, match="no AWS credentials are available"):
        recorded_requests()
    monkeypatch.delenv("AWS_EC2_METADATA_DISABLED")
    *metadata_requests, (_, _, headers) = recorded_requests()
    assert {url.partition("/latest/")[0] for _, url, _ in metadata_requests} == {"http://169.254.169.254"}
    assert headers["x-amz-security-token"] == "session"


def test_a_missing_profile_is_reported():
    with pytest.raises(InvalidRequest, match="profile work not found"):
        recorded_requests(profile="work")


def test_a_response_that_is_not_from_aws_is_reported():
    with serve_json(lambda *_: b"<html>Welcome</html>") as address:
        settings = {"endpoint": f"http://{address}", "access_key": "AKIA1", "secret_key": "s3cret"}
        with pytest.raises(StoreError, match="returned status 200 without a JSON object"):
            AwsKms(Transport(), server_credentials=ANYWHERE, **settings).call("Encrypt", KeyId="k")
