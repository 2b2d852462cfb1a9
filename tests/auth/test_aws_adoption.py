"""IAM users, roles and EC2 instances still log in after a migration from Vault."""

import asyncio
import hmac
import time
from base64 import b64encode

import pytest
from caveau.common.errors import InvalidRequest
from caveau.tests.support.adopting import adopt_mount

from .adopted import renew
from .amazon import ACCOUNT, REGION, iam_login_params
from .test_aws import amazon, login, moto  # noqa: F401

KEY = "the-key-of-the-role"
LATER, BEFORE, NEVER = "2100-01-01T00:00:00Z", "2026-01-02T03:04:05Z", "0001-01-01T00:00:00Z"
EC2 = {"role_id": "2", "auth_type": "ec2", "bound_ami_id_list": ["ami-1"], "role_tag": "Vault", "hmac_key": KEY,
       "resolve_aws_unique_ids": True, "token_policies": ["p", "q"], "version": 3}  # fmt: skip


def tag(text: str) -> str:
    return f"{text}:{b64encode(hmac.digest(KEY.encode(), text.encode(), 'sha256')).decode()}"


@pytest.fixture
def adopt(server, amazon):  # noqa: F811
    """A function that migrates storage entries, together with a client configuration that points to the AWS mock."""
    endpoints = dict.fromkeys(("endpoint", "iam_endpoint", "sts_endpoint"), amazon.endpoint)
    keys = {"access_key": amazon.server.access_key, "secret_key": amazon.server.secret_key}
    server.clock.advance(time.time() - server.clock.time())

    async def work(entries):
        config = {"config/client": {**endpoints, **keys, "allowed_sts_header_values": None, "max_retries": 0}}
        return await adopt_mount(server, "aws", config | entries, table="auth", server_version="1.13.2")

    return work


async def test_iam(server, amazon, adopt):  # noqa: F811
    canonical, id = f"arn:aws:iam::{ACCOUNT}:role/web", amazon.iam.get_role("web").id
    role = {"role_id": "1", "auth_type": "iam", "bound_iam_principal_arn_list": [amazon.web], "hmac_key": KEY,
            "bound_iam_principal_id_list": [id], "resolve_aws_unique_ids": True, "token_policies": ["p"]}  # fmt: skip
    handler = {"auth_metadata": ["client_user_id"]}
    identity = {"iam_alias": "unique_id", "ec2_alias": "", "iam_auth_metadata_handler": handler,
                "ec2_auth_metadata_handler": {"auth_metadata": None}}  # fmt: skip
    other = {"config/sts/999999999999": {"sts_role": "arn:aws:iam::999999999999:role/x"}}
    report = await adopt({"config/identity": identity, "role/web": role, **other})
    assert not report.warnings
    auth = await login(server, iam_login_params(amazon.pod))
    assert auth["policies"] == ("default", "p")
    assert auth["metadata"] == {"client_user_id": id, "role_id": "1"}
    assert (await server.call("read", "auth/aws/config/identity")).data["ec2_metadata"] == ("account_id", "auth_type")
    assert (await server.call("list", "auth/aws/config/sts")).data["keys"] == ["999999999999"]
    internal = {"role_name": "web", "canonical_arn": canonical, "client_user_id": id, "inferred_entity_id": "",
                "inferred_aws_region": "", "account_id": ACCOUNT}  # fmt: skip
    await renew(server, "aws", internal, {"role_id": "1"})
    with pytest.raises(InvalidRequest, match="no longer bound"):
        await renew(server, "aws", internal | {"client_user_id": "AROAOTHER"}, {})


async def test_instances_need_the_nonce_that_they_have(server, amazon, adopt):  # noqa: F811
    machine = await asyncio.to_thread(amazon.instance, "web")
    access_entry = {"role": "r", "client_nonce": "n", "creation_time": BEFORE, "disallow_reauthentication": False,
             "pending_time": BEFORE, "expiration_time": LATER, "last_updated_time": BEFORE}  # fmt: skip
    certificate = {"aws_public_cert": amazon.certificate, "type": "identity"}
    old = {"role_id": "3", "auth_type": "ec2", "bound_ami_id": "ami-1", "policies": ["old"]}
    denied = tag("v1:+/+/:r=r:d=false:m=false")
    entries = {
        "role/r": EC2,
        "role/old": old,
        f"whitelist/identity/{machine}": access_entry,
        "config/certificate/own": certificate,
        f"blacklist/roletag/{b64encode(denied.encode()).decode()}": {"creation_time": BEFORE, "expiration_time": LATER},
        "config/tidy/identity-whitelist": {"safety_buffer": 3600, "disable_periodic_tidy": True},
    }
    report = await adopt(entries)
    assert not report.warnings
    document = amazon.signature(amazon.document(machine))
    amazon.ec2.create_tags([machine], {"Vault": tag("v1:abc:r=r:d=false:m=false:p=q:t=600")})
    with pytest.raises(InvalidRequest, match="client nonce mismatch"):
        await login(server, document, role="r", nonce="other")
    auth = await login(server, document, role="r", nonce="n")
    assert (auth["policies"], auth["lease_duration"]) == (("default", "q"), 600)
    internal = {"instance_id": machine, "region": REGION, "account_id": ACCOUNT}
    assert (await renew(server, "aws", internal, {"role": "r", "role_tag_max_ttl": "10m0s"})).max_ttl == 600
    amazon.ec2.create_tags([machine], {"Vault": denied})
    with pytest.raises(InvalidRequest, match="role tag is deny listed"):
        await login(server, document, role="r", nonce="n")
    assert (await server.call("read", "auth/aws/role/old")).data["bound_ami_id"] == ("ami-1",)
    tidy = (await server.call("read", "auth/aws/config/tidy/identity-accesslist")).data
    assert tidy == {"safety_buffer": 3600, "disable_periodic_tidy": True}
