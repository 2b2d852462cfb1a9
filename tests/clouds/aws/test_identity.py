"""Where the server looks for its own AWS credentials. These tests send no network requests."""

from __future__ import annotations

import asyncio
import json
import sys
from typing import Any

import pytest
from caveau.clouds.aws.files import profile
from caveau.clouds.aws.identity import OwnCredentials
from caveau.clouds.aws.signature import Credentials
from caveau.clouds.aws_hosts import sts_host
from caveau.framework.clock import FakeClock
from caveau.tests.clouds.conftest import Asked

LENT = {"AccessKeyId": "ASIA1", "SecretAccessKey": "s3cret", "Token": "session", "Expiration": "2030-01-01T00:00:00Z"}
LENT_BY_ALL = {"": LENT}
OF_ROLE = Credentials("ASIA1", "s3cret", "session")
XML = "<r><Credentials><AccessKeyId>ASIA1</AccessKeyId><SecretAccessKey>s3cret</SecretAccessKey>{}</Credentials></r>"
KEYS = "aws_access_key_id = AKIA1\naws_secret_access_key = s3cret\n"


async def found(http: Asked, **options: Any) -> Credentials | None:
    return await OwnCredentials(**options).get(FakeClock(), http)


async def test_a_task_of_ecs(monkeypatch):
    monkeypatch.setenv("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI", "/v2/credentials/1")
    assert await found(http := Asked(LENT_BY_ALL)) == OF_ROLE
    assert http.seen == [("GET", "http://169.254.170.2/v2/credentials/1", {})]


async def test_without_a_variable_nobody_is_asked():
    assert await found(http := Asked(LENT_BY_ALL)) is None
    assert not http.seen


async def test_an_sts_that_answers_only_in_xml(monkeypatch, tmp_path):
    await asyncio.to_thread((tmp_path / "token").write_text, "of the pod")
    monkeypatch.setenv("AWS_WEB_IDENTITY_TOKEN_FILE", str(tmp_path / "token"))
    response = XML.format("<SessionToken>session</SessionToken><Expiration>2030-01-01T00:00:00Z</Expiration>")
    assert await found(Asked(LENT_BY_ALL | {"sts.amazonaws.com": response})) == OF_ROLE


@pytest.mark.parametrize("v1_enabled", [True, False])
async def test_version_1_of_the_metadata_service_where_version_2_does_not_answer(v1_enabled, monkeypatch):
    monkeypatch.setenv("AWS_EC2_METADATA_SERVICE_ENDPOINT", "http://metadata")
    monkeypatch.setenv("AWS_EC2_METADATA_V1_DISABLED", str(not v1_enabled))
    http = Asked(LENT_BY_ALL | {"/api/token": None, "-credentials/": "web", "-credentials/web": LENT})
    if v1_enabled:
        assert await found(http) == OF_ROLE
        assert http.seen[-1] == ("GET", "http://metadata/latest/meta-data/iam/security-credentials/web", {})
    else:
        with pytest.raises(ValueError, match="cannot be asked for credentials"):
            await found(http)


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
    assert await found(Asked(LENT_BY_ALL | responses), files_first=True) == (in_file if first == "file" else OF_ROLE)
    assert await found(Asked(LENT_BY_ALL | responses)) == (OF_ROLE if variable else in_file)


async def test_a_program_that_a_profile_names(monkeypatch, tmp_path):
    program = tmp_path / "program.py"
    output = {"Version": 1, "AccessKeyId": "ASIA1", "SecretAccessKey": "s3cret", "SessionToken": "session"}
    await asyncio.to_thread(program.write_text, f"print({json.dumps(output)!r})")
    config = f"[profile work]\nregion = eu-west-1\ncredential_process = {sys.executable} {program}\n"
    await asyncio.to_thread((tmp_path / "config").write_text, config)
    monkeypatch.setenv("AWS_CONFIG_FILE", str(tmp_path / "config"))
    assert await found(Asked(LENT_BY_ALL), profile="work") == OF_ROLE
    monkeypatch.setenv("AWS_PROFILE", "work")
    assert await found(Asked(LENT_BY_ALL)) == OF_ROLE
    assert (await asyncio.to_thread(profile))["region"] == "eu-west-1"
    with pytest.raises(ValueError, match="there is no profile other"):
        await found(Asked(LENT_BY_ALL), profile="other")


@pytest.mark.parametrize(("region", "host"), [
    ("", "sts.amazonaws.com"),
    ("us-east-1", "sts.amazonaws.com"),
    ("eu-west-1", "sts.eu-west-1.amazonaws.com"),
    ("cn-north-1", "sts.cn-north-1.amazonaws.com.cn"),
    ("eusc-de-east-1", "sts.eusc-de-east-1.amazonaws.eu"),
])  # fmt: skip
def test_the_sts_of_a_region(region, host):
    assert sts_host(region) == host
