"""Where the server looks for its own AWS credentials. These tests send no network requests."""

import asyncio
import json
import sys
from typing import Any

import pytest
from caveau.clouds.aws.files import load_profile
from caveau.clouds.aws.identity import AmbientCredentials
from caveau.clouds.aws.signature import Credentials
from caveau.clouds.aws_hosts import sts_host
from caveau.common.clock import FakeClock
from caveau.tests.clouds.conftest import FakeHttpClient

ROLE_RESPONSE = {
    "AccessKeyId": "ASIA1",
    "SecretAccessKey": "s3cret",
    "Token": "session",
    "Expiration": "2030-01-01T00:00:00Z",
}
DEFAULT_RESPONSES = {"": ROLE_RESPONSE}
ROLE_CREDENTIALS = Credentials("ASIA1", "s3cret", "session")
XML = "<r><Credentials><AccessKeyId>ASIA1</AccessKeyId><SecretAccessKey>s3cret</SecretAccessKey>{}</Credentials></r>"
KEYS = "aws_access_key_id = AKIA1\naws_secret_access_key = s3cret\n"


async def resolve_credentials(http: FakeHttpClient, **options: Any) -> Credentials | None:
    return await AmbientCredentials(**options).get(FakeClock(), http)


async def test_a_task_of_ecs(monkeypatch):
    monkeypatch.setenv("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI", "/v2/credentials/1")
    assert await resolve_credentials(http := FakeHttpClient(DEFAULT_RESPONSES)) == ROLE_CREDENTIALS
    assert http.seen == [("GET", "http://169.254.170.2/v2/credentials/1", {})]


async def test_without_a_variable_no_request_is_sent():
    assert await resolve_credentials(http := FakeHttpClient(DEFAULT_RESPONSES)) is None
    assert not http.seen


async def test_an_sts_that_responds_only_in_xml(monkeypatch, tmp_path):
    await asyncio.to_thread((tmp_path / "token").write_text, "of the pod")
    monkeypatch.setenv("AWS_WEB_IDENTITY_TOKEN_FILE", str(tmp_path / "token"))
    response = XML.format("<SessionToken>session</SessionToken><Expiration>2030-01-01T00:00:00Z</Expiration>")
    assert (
        await resolve_credentials(FakeHttpClient(DEFAULT_RESPONSES | {"sts.amazonaws.com": response}))
        == ROLE_CREDENTIALS
    )


@pytest.mark.parametrize("v1_enabled", [True, False])
async def test_fallback_to_imdsv1(v1_enabled, monkeypatch):
    monkeypatch.setenv("AWS_EC2_METADATA_SERVICE_ENDPOINT", "http://metadata")
    monkeypatch.setenv("AWS_EC2_METADATA_V1_DISABLED", str(not v1_enabled))
    http = FakeHttpClient(
        DEFAULT_RESPONSES | {"/api/token": None, "-credentials/": "web", "-credentials/web": ROLE_RESPONSE}
    )
    if v1_enabled:
        assert await resolve_credentials(http) == ROLE_CREDENTIALS
        assert http.seen[-1] == ("GET", "http://metadata/latest/meta-data/iam/security-credentials/web", {})
    else:
        with pytest.raises(ValueError, match="failed to request credentials from"):
            await resolve_credentials(http)


@pytest.mark.parametrize(("variable", "first"), [
    ("", "file"), ("CONTAINER_CREDENTIALS_FULL_URI", "file"), ("WEB_IDENTITY_TOKEN_FILE", "role"),
])  # fmt: skip
async def test_the_files_of_amazons_tools(variable, first, monkeypatch, tmp_path):
    """Seals use the same order as Amazon's tools. Mounts have always preferred a role that the environment names."""
    file = tmp_path / "credentials"
    await asyncio.to_thread(file.write_text, f"[default]\n{KEYS}")
    monkeypatch.setenv("AWS_SHARED_CREDENTIALS_FILE", str(file))
    if variable:
        monkeypatch.setenv(f"AWS_{variable}", str(file))
    in_file = Credentials("AKIA1", "s3cret")
    responses = {"sts.amazonaws.com": XML.format("<SessionToken>session</SessionToken>")}
    assert await resolve_credentials(FakeHttpClient(DEFAULT_RESPONSES | responses), files_first=True) == (
        in_file if first == "file" else ROLE_CREDENTIALS
    )
    assert await resolve_credentials(FakeHttpClient(DEFAULT_RESPONSES | responses)) == (
        ROLE_CREDENTIALS if variable else in_file
    )


async def test_the_credential_process_of_a_profile(monkeypatch, tmp_path):
    program = tmp_path / "program.py"
    output = {"Version": 1, "AccessKeyId": "ASIA1", "SecretAccessKey": "s3cret", "SessionToken": "session"}
    await asyncio.to_thread(program.write_text, f"print({json.dumps(output)!r})")
    config = f"[profile work]\nregion = eu-west-1\ncredential_process = {sys.executable} {program}\n"
    await asyncio.to_thread((tmp_path / "config").write_text, config)
    monkeypatch.setenv("AWS_CONFIG_FILE", str(tmp_path / "config"))
    assert await resolve_credentials(FakeHttpClient(DEFAULT_RESPONSES), profile="work") == ROLE_CREDENTIALS
    monkeypatch.setenv("AWS_PROFILE", "work")
    assert await resolve_credentials(FakeHttpClient(DEFAULT_RESPONSES)) == ROLE_CREDENTIALS
    assert (await asyncio.to_thread(load_profile))["region"] == "eu-west-1"
    with pytest.raises(ValueError, match="profile other not found"):
        await resolve_credentials(FakeHttpClient(DEFAULT_RESPONSES), profile="other")


@pytest.mark.parametrize(("region", "host"), [
    ("", "sts.amazonaws.com"),
    ("us-east-1", "sts.amazonaws.com"),
    ("eu-west-1", "sts.eu-west-1.amazonaws.com"),
    ("cn-north-1", "sts.cn-north-1.amazonaws.com.cn"),
    ("eusc-de-east-1", "sts.eusc-de-east-1.amazonaws.eu"),
])  # fmt: skip
def test_the_sts_of_a_region(region, host):
    assert sts_host(region) == host
