"""AWS: logins of IAM users, roles and EC2 instances, against a server that verifies signatures and policies."""

import asyncio
import base64
import json
import subprocess
import time

import pytest
from botocore.credentials import Credentials
from caveau.auth.aws import certificates
from caveau.cli import aws_login
from caveau.common.errors import InvalidRequest, NotFound, RateLimited
from caveau.framework import Intent, Request
from caveau.storage.transactions.prefix import PrefixView
from caveau.tests.server.harness import Server
from caveau.tests.storage.seals.fake_kms import ErrorResponse, serve_json
from caveau.tests.support.tools import require

from .amazon import ACCOUNT, ENVIRONMENT, REGION, aws, iam_login_params
from .loopback import only_loopback

MOUNT = "auth/aws/"


@pytest.fixture(scope="module")
def moto():
    with only_loopback(**ENVIRONMENT), aws() as account:
        yield account


@pytest.fixture
def amazon(moto):
    moto.reset()
    moto.ann = moto.user("ann", path="/people/")
    moto.web = moto.role("web", "/apps/")
    moto.pod = moto.session(moto.web, "pod-1")
    moto.machine = moto.instance("web")
    return moto


@pytest.fixture
async def server(amazon):
    server = await Server().start()
    server.clock.advance(time.time() - server.clock.time())  # AWS uses the real time
    await server.call("update", "sys/auth/aws", {"type": "aws"})
    endpoints = dict.fromkeys(("endpoint", "iam_endpoint", "sts_endpoint"), amazon.endpoint)
    keys = {"access_key": amazon.server.access_key, "secret_key": amazon.server.secret_key}
    await server.call("update", MOUNT + "config/client", {**endpoints, **keys, "max_retries": 0})
    yield server
    await server.seal()


async def write_role(server, name, **settings):
    await server.call("update", MOUNT + f"role/{name}", {"policies": "p", **settings})


async def login(server, data, **more):
    return (await server.call("update", MOUNT + "login", {**data, **more}, token="")).auth


async def test_the_older_type_is_the_same_method(server):
    await server.call("update", "sys/auth/old", {"type": "aws-ec2"})
    assert (await server.call("read", "sys/auth/old")).data["type"] == "aws-ec2"
    await server.call("update", "auth/old/config/client", {"max_retries": 0})


async def test_repeated_logins_of_a_user_map_to_the_same_entity(server, amazon):
    arn = f"arn:aws:iam::{ACCOUNT}:user/people/ann"
    await write_role(server, "People", bound_iam_principal_arn=arn)
    auth = await login(server, iam_login_params(amazon.ann), role="people")
    data = (await server.call("read", MOUNT + "role/people")).data
    assert auth["policies"] == ("default", "p")
    assert auth["metadata"] == {"account_id": ACCOUNT, "auth_type": "iam", "role_id": data["role_id"]}
    assert (await server.lookup(auth["client_token"]))["display_name"] == "aws-ann"
    length = {"Content-Length": "43"}  # Go clients sign this header too
    again = await login(server, iam_login_params(amazon.ann, url=amazon.endpoint, headers=length), role="PEOPLE")
    assert again["entity_id"] == auth["entity_id"]
    assert data["bound_iam_principal_arn"] == (arn,)
    assert len(data["bound_iam_principal_id"]) == 1
    assert "tag_key" not in data


async def test_the_role_defaults_to_the_name_of_the_principal(server, amazon):
    await write_role(server, "ann", bound_iam_principal_arn=f"arn:aws:iam::{ACCOUNT}:*")
    await login(server, iam_login_params(amazon.ann))
    with pytest.raises(InvalidRequest, match="entry for role web not found"):
        await login(server, iam_login_params(amazon.pod))


async def test_quotas_of_a_role_count_logins_that_do_not_name_it(server, amazon):
    await write_role(server, "ann", bound_iam_principal_arn="arn:aws:iam::*")
    quota = {"path": "auth/aws/", "role": "ann", "max_leases": 1}
    await server.call("update", "sys/quotas/lease-count/q", quota)
    await login(server, iam_login_params(amazon.ann))
    with pytest.raises(RateLimited):
        await login(server, iam_login_params(amazon.ann))


@pytest.mark.parametrize(("settings", "allowed"), [
    ({"bound_iam_principal_arn": "arn:aws:iam::{account}:role/apps/web"}, True),
    ({"bound_iam_principal_arn": "arn:aws:iam::{account}:role/apps/*"}, True),
    ({"bound_iam_principal_arn": "arn:aws:iam::{account}:role/*"}, True),
    ({"bound_iam_principal_arn": "arn:aws:iam::{account}:role/web*"}, False),
    ({"bound_iam_principal_arn": "arn:aws:iam::{account}:user/*"}, False),
    ({"bound_iam_principal_arn": "arn:aws:iam::999999999999:*"}, False),
    ({"bound_iam_principal_arn": "arn:aws:iam::{account}:role/web", "resolve_aws_unique_ids": False}, True),
    ({"bound_iam_principal_arn": "arn:aws:iam::{account}:role/other", "resolve_aws_unique_ids": False}, False),
])  # fmt: skip
async def test_which_principals_a_role_allows(server, amazon, settings, allowed):
    settings = {**settings, "bound_iam_principal_arn": settings["bound_iam_principal_arn"].format(account=ACCOUNT)}
    await write_role(server, "r", **settings)
    if allowed:
        auth = await login(server, iam_login_params(amazon.pod), role="r")
        assert (await server.lookup(auth["client_token"]))["display_name"] == "aws-web/pod-1"
    else:
        with pytest.raises(InvalidRequest, match=r'assumed-role/web/pod-1" does not belong to the role "r"'):
            await login(server, iam_login_params(amazon.pod), role="r")


@pytest.mark.parametrize(("changes", "problem"), [
    ({"body": "Action=GetAccountSummary&Version=2010-05-08"}, "iam_request_body must be Action=GetCallerIdentity"),
    ({"body": "Action=GetCallerIdentity&Version=2011-06-15&Action=x"}, "iam_request_body must be"),
    ({"url": "https://sts.amazonaws.com/?Action=AssumeRole"}, "without a path or a query"),
    ({"url": "https://sts.amazonaws.com.example.com/"}, "iam_request_url is not an AWS STS endpoint"),
    ({"url": "https://example.com/"}, "iam_request_url is not an AWS STS endpoint"),
    ({"headers": {"X-Amz-Target": "x"}}, "invalid request header: x-amz-target"),
    ({"headers": {"Host": "example.com"}}, "the Host header in iam_request_headers does not match"),
])  # fmt: skip
async def test_only_requests_for_the_callers_identity_are_sent(server, amazon, changes, problem):
    await write_role(server, "r", bound_iam_principal_arn="arn:aws:iam::*")
    with pytest.raises(InvalidRequest, match=problem):
        await login(server, iam_login_params(amazon.ann, **changes), role="r")


async def test_aws_verifies_the_signature(server, amazon):
    await write_role(server, "r", bound_iam_principal_arn="arn:aws:iam::*")
    wrong = Credentials(amazon.ann.access_key, "x" * 40)
    with pytest.raises(InvalidRequest, match=r"upstream request: received error code 403 .*SignatureDoesNotMatch"):
        await login(server, iam_login_params(wrong), role="r")
    with pytest.raises(InvalidRequest, match="InvalidClientTokenId"):
        await login(server, iam_login_params(Credentials("AKIAUNKNOWN", "x")), role="r")
    await login(server, iam_login_params(amazon.ann), role="r")


@pytest.fixture
def throttling_sts():
    """A throttling STS. Yields its URL and a list of the errors to return before it succeeds."""
    errors = []
    identity = f"<Arn>arn:aws:iam::{ACCOUNT}:user/ann</Arn><UserId>AIDA</UserId>"
    result = f"<GetCallerIdentityResult>{identity}</GetCallerIdentityResult>"

    def handle(request, body):
        if errors:
            status, code = errors.pop(0)
            raise ErrorResponse(status, f"<ErrorResponse><Error><Code>{code}</Code></Error></ErrorResponse>".encode())
        return f"<GetCallerIdentityResponse>{result}</GetCallerIdentityResponse>".encode()

    with serve_json(handle) as address:
        yield f"http://{address}", errors


async def test_a_throttled_login_is_retried(server, amazon, throttling_sts):
    url, errors = throttling_sts
    await write_role(server, "r", bound_iam_principal_arn="arn:aws:iam::*")
    config = {"sts_endpoint": url, "secret_key": amazon.server.secret_key}
    await server.call("update", MOUNT + "config/client", {**config, "max_retries": 1})
    errors += [(503, "RequestLimitExceeded"), (400, "Throttling")]
    with pytest.raises(InvalidRequest, match="received error code 400 from AWS: Throttling") as caught:
        await login(server, iam_login_params(amazon.ann), role="r")
    assert caught.value.status == 500  # so that clients retry
    await server.call("update", MOUNT + "config/client", {"max_retries": -1})
    errors += [(400, "Throttling"), (429, "TooManyRequestsException")]
    await login(server, iam_login_params(amazon.ann), role="r")
    assert not errors


async def test_the_server_id_header_must_match_and_be_signed(server, amazon):
    await write_role(server, "r", bound_iam_principal_arn="arn:aws:iam::*")
    await server.call("update", MOUNT + "config/client", {"iam_server_id_header_value": "vault.example.com"})
    for headers, problem in (
        ({}, 'missing header "X-Vault-AWS-IAM-Server-ID"'),
        ({"X-Vault-AWS-IAM-Server-ID": "other"}, 'expected "vault.example.com" but got "other"'),
    ):
        with pytest.raises(InvalidRequest, match=problem):
            await login(server, iam_login_params(amazon.ann, headers=headers), role="r")
    unsigned = iam_login_params(amazon.ann)
    unsigned["iam_request_headers"] = {**_headers(unsigned), "X-Vault-AWS-IAM-Server-ID": "vault.example.com"}
    with pytest.raises(InvalidRequest, match="wasn't signed"):
        await login(server, unsigned, role="r")
    await login(
        server, iam_login_params(amazon.ann, headers={"X-Vault-AWS-IAM-Server-ID": "vault.example.com"}), role="r"
    )


def _headers(data):
    return json.loads(base64.b64decode(data["iam_request_headers"]))


@pytest.mark.parametrize(("data", "problem"), [
    ({}, "didn't supply required authentication values"),
    ({"pkcs7": "x", "iam_request_url": "x"}, "supplied auth values for both ec2 and iam"),
    ({"iam_request_url": "x"}, "missing iam_http_request_method"),
    ({"identity": "x"}, "send either pkcs7, or identity and signature"),
    ({"iam_http_request_method": "GET", "iam_request_url": "x", "iam_request_body": "x", "iam_request_headers": "x"},
     "only 'POST' is supported"),
    ({"iam_http_request_method": "POST", "iam_request_url": "?", "iam_request_body": "x", "iam_request_headers": "x"},
     "failed to base64 decode iam_request_url"),
])  # fmt: skip
async def test_malformed_login_requests_are_rejected(server, data, problem):
    with pytest.raises(InvalidRequest, match=problem):
        await login(server, data, role="r")


async def test_aliases_and_metadata_are_configurable(server, amazon):
    await write_role(server, "r", bound_iam_principal_arn="arn:aws:iam::*")
    config = {"iam_alias": "full_arn", "iam_metadata": "default,client_arn"}
    await server.call("update", MOUNT + "config/identity", config)
    assert (await server.call("read", MOUNT + "config/identity")).data == {
        "iam_alias": "full_arn", "iam_metadata": ("account_id", "auth_type", "client_arn"),
        "ec2_alias": "role_id", "ec2_metadata": ("account_id", "auth_type"),
    }  # fmt: skip
    auth = await login(server, iam_login_params(amazon.ann), role="r")
    entity = (await server.call("read", f"identity/entity/id/{auth['entity_id']}")).data
    arn = f"arn:aws:iam::{ACCOUNT}:user/people/ann"
    assert entity["aliases"][0]["name"] == arn
    assert entity["aliases"][0]["metadata"] == {"account_id": ACCOUNT, "auth_type": "iam", "client_arn": arn}
    await server.call("update", MOUNT + "config/identity", {"iam_alias": "canonical_arn"})
    auth = await login(server, iam_login_params(amazon.pod), role="r")
    entity = (await server.call("read", f"identity/entity/id/{auth['entity_id']}")).data
    assert entity["aliases"][0]["name"] == f"arn:aws:iam::{ACCOUNT}:role/web"
    for wrong in ({"iam_alias": "x"}, {"ec2_metadata": "client_arn"}):
        with pytest.raises(
            InvalidRequest, match=r"allowed values|contains an unavailable field, please select from: default"
        ):
            await server.call("update", MOUNT + "config/identity", wrong)


@pytest.mark.advisory("HCSEC-2025-30", "CVE-2025-11621", "CVE-2025-59048")
async def test_a_recreated_user_with_the_same_name_is_a_different_principal(server, amazon):
    old = await asyncio.to_thread(amazon.user, "joe")
    arn = f"arn:aws:iam::{ACCOUNT}:user/joe"
    await write_role(server, "r", bound_iam_principal_arn=arn)
    auth = await login(server, iam_login_params(old), role="r")

    def replace_user():
        amazon.iam.delete_access_key(old.access_key, "joe")
        amazon.iam.delete_user("joe")
        return amazon.user("joe")

    new = await asyncio.to_thread(replace_user)
    with pytest.raises(InvalidRequest, match="does not belong to the role"):
        await login(server, iam_login_params(new), role="r")
    await server.call("update", "auth/token/renew-self", token=auth["client_token"])
    await write_role(server, "r", bound_iam_principal_arn=arn)  # resolves the unique ID again
    await login(server, iam_login_params(new), role="r")
    with pytest.raises(InvalidRequest, match="no longer bound to ARN"):
        await server.call("update", "auth/token/renew-self", token=auth["client_token"])
    with pytest.raises(InvalidRequest, match=r'unable to resolve ARN .*user/nobody" to internal ID: .*NoSuchEntity'):
        await write_role(server, "r", bound_iam_principal_arn=f"arn:aws:iam::{ACCOUNT}:user/nobody")


@pytest.mark.advisory("HCSEC-2025-30", "CVE-2025-11621", "CVE-2025-59048")
async def test_another_account_is_queried_through_its_sts_role(server, amazon):
    arn = "arn:aws:iam::999999999999:role/web"
    with pytest.raises(InvalidRequest, match="set config/sts/999999999999"):
        await write_role(server, "r", bound_iam_principal_arn=arn)
    with pytest.raises(InvalidRequest, match="missing sts role"):
        await server.call("update", MOUNT + "config/sts/999999999999", {})
    other = {"sts_role": "arn:aws:iam::999999999999:role/caveau", "external_id": "x"}
    await server.call("update", MOUNT + "config/sts/999999999999", other)
    assert (await server.call("list", MOUNT + "config/sts")).data == {"keys": ["999999999999"]}
    assert (await server.call("read", MOUNT + "config/sts/999999999999")).data == other
    await server.call("update", MOUNT + f"config/sts/{ACCOUNT}", {"sts_role": amazon.web})
    await write_role(server, "r", bound_iam_principal_arn=amazon.web)  # with the credentials of the assumed role
    await server.call("delete", MOUNT + "config/sts/999999999999")
    with pytest.raises(NotFound):
        await server.call("read", MOUNT + "config/sts/999999999999")


async def test_instances_are_inferred_from_their_sessions(server, amazon):
    inferred = {"inferred_entity_type": "ec2_instance", "inferred_aws_region": REGION}
    await write_role(server, "r", bound_ami_id="ami-1", **inferred)
    session = amazon.session(amazon.web, amazon.machine)
    auth = await login(server, iam_login_params(session), role="r")
    await server.call("update", "auth/token/renew-self", token=auth["client_token"])
    with pytest.raises(InvalidRequest, match=r'failed to verify "pod-1" as a valid EC2 instance in region eu-west-1'):
        await login(server, iam_login_params(amazon.pod), role="r")
    await write_role(server, "r", bound_ami_id="ami-2")
    with pytest.raises(InvalidRequest, match='AMI ID "ami-1" does not satisfy the constraint on role "r"'):
        await login(server, iam_login_params(session), role="r")


@pytest.fixture
async def instances(server, amazon):
    """A server on which the role "r" allows instances."""
    for kind in ("pkcs7", "identity"):
        certificate = {"aws_public_cert": amazon.certificate, "type": kind}
        await server.call("update", MOUNT + f"config/certificate/{kind}", certificate)
    await write_role(server, "r", auth_type="ec2", bound_ami_id="ami-1")
    return server


async def test_an_instance_needs_its_nonce_to_log_in_again(instances, amazon):
    document = amazon.signature(amazon.document(amazon.machine))
    auth = await login(instances, document, role="r")
    nonce = auth["metadata"]["nonce"]
    assert auth["metadata"] == {
        "account_id": ACCOUNT, "auth_type": "ec2", "nonce": nonce, "role": "r", "role_tag_max_ttl": "0s",
    }  # fmt: skip
    for wrong in ({}, {"nonce": "other"}):
        with pytest.raises(InvalidRequest, match="client nonce mismatch"):
            await login(instances, document, role="r", **wrong)
    again = await login(instances, {"pkcs7": amazon.pkcs7(amazon.document(amazon.machine))}, role="r", nonce=nonce)
    assert again["entity_id"] == auth["entity_id"]
    assert "nonce" not in again["metadata"]
    old = amazon.signature(amazon.document(amazon.machine, pendingTime="2025-01-01T00:00:00Z"))
    with pytest.raises(InvalidRequest, match="older than the one used for previous login"):
        await login(instances, old, role="r", nonce=nonce)
    await write_role(instances, "r", allow_instance_migration=True)
    with pytest.raises(InvalidRequest, match="meta-data incorrect"):
        await login(instances, document, role="r", nonce="new")
    restarted = amazon.signature(amazon.document(amazon.machine, pendingTime="2026-02-01T00:00:00Z"))
    await login(instances, restarted, role="r", nonce="new")
    await login(instances, restarted, role="r", nonce="new")  # the new nonce is now the valid one


async def test_an_instance_may_log_in_only_once(instances, amazon):
    document = amazon.signature(amazon.document(amazon.machine))
    auth = await login(instances, document, role="r", nonce="")
    with pytest.raises(InvalidRequest, match="reauthentication is disabled"):
        await login(instances, document, role="r", nonce="")
    entry = (await instances.call("read", MOUNT + f"identity-accesslist/{amazon.machine}")).data
    assert entry["pending_time"] == "2026-01-02T03:04:05Z"
    assert (entry["role"], entry["disallow_reauthentication"]) == ("r", True)
    assert (await instances.call("list", MOUNT + "identity-whitelist")).data == {"keys": [amazon.machine]}
    await instances.call("update", "auth/token/renew-self", token=auth["client_token"])
    await instances.call("delete", MOUNT + f"identity-accesslist/{amazon.machine}")
    with pytest.raises(InvalidRequest, match="no longer in identity-accesslist"):
        await instances.call("update", "auth/token/renew-self", token=auth["client_token"])
    await login(instances, document, role="r")


async def test_a_forged_document_is_rejected(instances, amazon):
    document = amazon.signature(amazon.document(amazon.machine))
    other = amazon.signature(amazon.document("i-other"))
    with pytest.raises(InvalidRequest, match="RSA signature is unsuccessful"):
        await login(instances, {**document, "identity": other["identity"]}, role="r")
    with pytest.raises(InvalidRequest, match=r"failed to verify instance ID: .*i-other"):
        await login(instances, other, role="r")
    message = amazon.pkcs7(amazon.document(amazon.machine))
    for text in ("", "AAAA", message[:-40], "MIAGCSqGSIb3DQEHAqCA"):
        with pytest.raises(InvalidRequest, match=r"failed to|send either"):
            await login(instances, {"pkcs7": text}, role="r")
    await instances.call("delete", MOUNT + "config/certificate/pkcs7")
    with pytest.raises(InvalidRequest, match="failed to verify the signature"):
        await login(instances, {"pkcs7": message}, role="r")


@pytest.mark.parametrize(("settings", "problem"), [
    ({"bound_iam_role_arn": "arn:aws:iam::{account}:role/apps/*"}, ""),
    ({"bound_iam_role_arn": "arn:aws:iam::{account}:role/web"}, "IAM role ARN"),
    ({"bound_iam_instance_profile_arn": "arn:aws:iam::{account}:instance-profile/web"}, ""),
    ({"bound_iam_instance_profile_arn": "arn:aws:iam::{account}:instance-profile/other*"}, "IAM instance profile ARN"),
    ({"bound_account_id": "{account}", "bound_region": "eu-west-1,eu-west-2"}, ""),
    ({"bound_region": "eu-west-2"}, "Region"),
    ({"bound_vpc_id": "vpc-1"}, "VPC ID"),
    ({"bound_ec2_instance_id": "i-1"}, "instance ID"),
])  # fmt: skip
async def test_which_instances_a_role_allows(instances, amazon, settings, problem):
    await write_role(instances, "r", **{name: value.format(account=ACCOUNT) for name, value in settings.items()})
    document = amazon.signature(amazon.document(amazon.machine))
    if problem:
        with pytest.raises(InvalidRequest, match=f'{problem} ".*" does not satisfy the constraint on role "r"'):
            await login(instances, document, role="r")
    else:
        await login(instances, document, role="r")


async def test_tags_restrict_instances_further(instances, amazon):
    machine = await asyncio.to_thread(amazon.instance, "web")
    document = amazon.signature(amazon.document(machine))
    await write_role(instances, "r", policies="p,q", role_tag="Vault")

    async def apply_tag(**settings):
        tag_data = (await instances.call("update", MOUNT + "role/r/tag", settings)).data
        amazon.ec2.create_tags([machine], {tag_data["tag_key"]: tag_data["tag_value"]})
        return tag_data["tag_value"]

    with pytest.raises(InvalidRequest, match='missing tag with key "Vault" on the instance'):
        await login(instances, document, role="r")
    tag = await apply_tag(policies="q", max_ttl="10m", instance_id=machine)
    auth = await login(instances, document, role="r", nonce="n")
    assert (auth["policies"], auth["lease_duration"]) == (("default", "q"), 600)
    assert auth["metadata"]["role_tag_max_ttl"] == "10m0s"
    await instances.call("update", MOUNT + f"roletag-denylist/{tag}")
    assert (await instances.call("list", MOUNT + "roletag-denylist")).data == {"keys": [tag]}
    assert (await instances.call("read", MOUNT + f"roletag-blacklist/{tag}")).data.keys() == {
        "creation_time", "expiration_time",
    }  # fmt: skip
    with pytest.raises(InvalidRequest, match="role tag is deny listed"):
        await login(instances, document, role="r", nonce="n")
    await apply_tag(instance_id="i-other")
    with pytest.raises(InvalidRequest, match="used by an unauthorized instance"):
        await login(instances, document, role="r", nonce="n")
    await apply_tag(policies="root")
    with pytest.raises(InvalidRequest, match="must be subset of policies on the role"):
        await login(instances, document, role="r", nonce="n")
    amazon.ec2.create_tags([machine], {"Vault": tag.replace("p=q", "p=p")})
    with pytest.raises(InvalidRequest, match="role tag signature verification failed"):
        await login(instances, document, role="r", nonce="n")


async def test_expired_entries_are_removed(instances, amazon):
    await login(instances, amazon.signature(amazon.document(amazon.machine)), role="r")
    await instances.call("update", MOUNT + "config/tidy/identity-accesslist", {"safety_buffer": "1h"})
    assert (await instances.call("read", MOUNT + "config/tidy/identity-whitelist")).data == {
        "safety_buffer": 3600, "disable_periodic_tidy": False,
    }  # fmt: skip
    engine = instances.tenant.router.get(MOUNT).engine
    for days, left in ((34, 1), (2, 0)):
        instances.clock.advance(days * 86400)
        assert (await instances.call("update", MOUNT + "tidy/identity-accesslist")).status == 202
        await engine.sweeper.task
        assert len(await instances.keys_stored(instances.tenant.router.get(MOUNT).prefix + "instance/")) == left


async def test_the_access_key_is_rotated_as_soon_as_aws_accepts_the_new_one(server, amazon):
    keys = await asyncio.to_thread(amazon.user, "rotated", {"Effect": "Allow", "Action": "*", "Resource": "*"})
    config = {"access_key": keys.access_key, "secret_key": keys.secret_key}
    await server.call("update", MOUNT + "config/client", config)
    new = (await server.call("update", MOUNT + "config/rotate-root")).data["access_key"]
    with pytest.raises(
        InvalidRequest, match="the previous rotation is pending until the cloud provider accepts the new secret"
    ):
        await server.call("update", MOUNT + "config/rotate-root")
    iam_keys = amazon.iam.users["rotated"].access_keys
    unpropagated_key = iam_keys.pop()
    for used in (keys.access_key, new):
        server.clock.advance(61)
        await server.reap()
        assert (await server.call("read", MOUNT + "config/client")).data["access_key"] == used
        assert [key.access_key_id for key in iam_keys] == [used]
        await write_role(server, "r", bound_iam_principal_arn=amazon.web)
        if used != new:
            iam_keys.append(unpropagated_key)
    assert "secret_key" not in (await server.call("read", MOUNT + "config/client")).data


async def test_credentials_are_removed_as_terraform_does_it(server):
    response = await server.call(
        "update", MOUNT + "config/client", {"access_key": "", "allowed_sts_header_values": None}
    )
    assert not response.warnings
    data = (await server.call("read", MOUNT + "config/client")).data
    assert (data["access_key"], data["allowed_sts_header_values"]) == ("", None)
    for headers in (("X-Amz-A",), ()):
        await server.call("update", MOUNT + "config/client", {"allowed_sts_header_values": list(headers)})
        assert (await server.call("read", MOUNT + "config/client")).data["allowed_sts_header_values"] == headers


async def test_the_access_key_and_its_secret_may_come_one_after_the_other(server, amazon):
    await server.call("update", MOUNT + "config/client", {"access_key": ""})
    for name, missing in (("access_key", "secret_key"), ("secret_key", "")):
        params = {name: getattr(amazon.server, name)}
        response = await server.call("update", MOUNT + "config/client", params)
        assert [warning.split()[0] for warning in response.warnings] == ([missing] if missing else [])
    await write_role(server, "r", bound_iam_principal_arn=amazon.web)  # this calls AWS


async def test_changing_an_endpoint_warns_about_the_stored_secret(server):
    for name in ("endpoint", "iam_endpoint", "sts_endpoint"):
        moved = await server.call("update", MOUNT + "config/client", {name: "https://iam.example.com"})
        assert moved.warnings == [f"{name} has changed: requests there now use the stored secret_key"]
    for amazon in ("https://sts.eu-west-1.amazonaws.com", "sts.eu-west-1.amazonaws.com"):
        assert not (await server.call("update", MOUNT + "config/client", {"sts_endpoint": amazon})).warnings


@pytest.fixture(params=["dsa", "rsa"])
def message(amazon, tmp_path, request):
    """A document in Amazon's format (BER with indefinite lengths, SHA-1), and its certificate. Mocks sign with RSA."""
    require("openssl")
    (tmp_path / "document").write_bytes(amazon.document(amazon.machine))
    certificate = amazon.write_signer(tmp_path / "signer.pem", request.param)
    command = "smime -sign -nodetach -binary -nocerts -stream -md sha1 -signer signer.pem -in document -outform DER"
    result = subprocess.run(["openssl", *command.split()], cwd=tmp_path, capture_output=True, check=True)
    return base64.b64encode(result.stdout).decode(), certificate


async def test_documents_in_the_form_that_amazon_sends(instances, message):
    text, certificate = message
    assert text.startswith("MIAGCSqGSIb3DQEHAqCA")
    with pytest.raises(InvalidRequest, match="failed to verify the signature"):
        await login(instances, {"pkcs7": text}, role="r")
    await instances.call("update", MOUNT + "config/certificate/new", {"aws_public_cert": certificate})
    await login(instances, {"pkcs7": text}, role="r")


@pytest.fixture
def built_in_signer(message, tmp_path, monkeypatch):
    """Bundle the signer of ``message`` in place of Amazon's certificates, and return its detached signatures."""
    _, certificate = message
    (tmp_path / "certificates.pem").write_text(certificate)
    monkeypatch.setattr(certificates, "__file__", str(tmp_path / "certificates.py"))
    monkeypatch.setattr(certificates, "_BUILTIN_KEYS", certificates._load_builtin_keys())

    def detached(digest):
        signature = subprocess.check_output(["openssl", digest, "-sign", "signer.pem", "document"], cwd=tmp_path)
        fields = {"identity": (tmp_path / "document").read_bytes(), "signature": signature}
        return {name: base64.b64encode(value).decode() for name, value in fields.items()}

    return {digest: detached(digest) for digest in ("sha1", "sha256")}


@pytest.mark.parametrize("message", ["rsa"], indirect=True)
async def test_a_built_in_rsa_certificate_does_not_verify_sha1(instances, message, built_in_signer):
    for proof in ({"pkcs7": message[0]}, built_in_signer["sha1"]):
        with pytest.raises(InvalidRequest, match="verif"):
            await login(instances, proof, role="r")
    await login(instances, built_in_signer["sha256"], role="r")


async def test_the_command_line_signs_too(server, amazon):
    await write_role(server, "ann", bound_iam_principal_arn="arn:aws:iam::*")
    await server.call("update", MOUNT + "config/client", {"iam_server_id_header_value": "vault"})
    params = {"aws_access_key_id": amazon.ann.access_key, "aws_secret_access_key": amazon.ann.secret_key}
    await login(server, aws_login.build_login_body({**params, "header_value": "vault", "region": REGION}, time.time()))
    with pytest.raises(ValueError, match="no AWS credentials found"):
        aws_login.build_login_body({}, time.time())


@pytest.mark.parametrize("profile", ["default", "work"])
async def test_the_command_line_finds_the_credentials_of_amazons_tools(server, amazon, profile, tmp_path, monkeypatch):
    await write_role(server, "ann", bound_iam_principal_arn="arn:aws:iam::*")
    secret = f"aws_access_key_id={amazon.ann.access_key}\naws_secret_access_key = {amazon.ann.secret_key}\n"
    await asyncio.to_thread((tmp_path / "credentials").write_text, f"[other]\nregion = x\n[{profile}]\n{secret}")
    monkeypatch.setenv("AWS_SHARED_CREDENTIALS_FILE", str(tmp_path / "credentials"))
    if profile != "default":
        monkeypatch.setenv("AWS_PROFILE", profile)
    await login(server, await asyncio.to_thread(aws_login.build_login_body, {}, time.time()))


@pytest.mark.parametrize(("settings", "problem"), [
    ({}, "at least one bound parameter"),
    ({"auth_type": "x", "bound_ami_id": "a"}, "unrecognized auth_type: x"),
    ({"bound_ami_id": "a"}, "specified bound_ami_id but not specifying ec2 auth_type or inferring"),
    ({"bound_region": "a"}, "specified bound_region but not specifying ec2 auth_type"),
    ({"auth_type": "ec2", "bound_iam_principal_arn": "a*"}, "specified bound_iam_principal_arn but not specifying iam"),
    ({"bound_ami_id": "a", "inferred_entity_type": "ec2_instance"}, "must be set together"),
    ({"auth_type": "ec2", "bound_ami_id": "a", "allow_instance_migration": True, "disallow_reauthentication": True},
     "cannot specify both"),
])  # fmt: skip
async def test_invalid_roles_are_rejected(server, settings, problem):
    with pytest.raises(InvalidRequest, match=problem):
        await server.call("update", MOUNT + "role/new", settings)


async def test_a_failed_rotation_leaves_no_key_behind(server, amazon, monkeypatch):
    keys = await asyncio.to_thread(amazon.user, "kept", {"Effect": "Allow", "Action": "*", "Resource": "*"})
    config = {"access_key": keys.access_key, "secret_key": keys.secret_key}
    await server.call("update", MOUNT + "config/client", config)
    mount = server.tenant.router.get(MOUNT)

    async def fail(*args):
        assert len(amazon.iam.list_access_keys("kept")) == 2
        raise InvalidRequest("the store is down")

    monkeypatch.setattr(mount.engine, "store_pending", fail)
    with pytest.raises(InvalidRequest, match="the store is down"):
        await server.call("update", MOUNT + "config/rotate-root")
    await server.wait_for_intents()
    assert [key.access_key_id for key in amazon.iam.list_access_keys("kept")] == [keys.access_key]

    await asyncio.to_thread(amazon.iam.create_access_key, "kept")  # A key created at another time is unrelated.
    request = Request("update", "config/rotate-root", PrefixView(server.tenant.store, mount.prefix))
    await mount.engine.settle_rotation(request, Intent("rotation", {"user": "kept"}, time=time.time() - 3600))
    assert len(amazon.iam.list_access_keys("kept")) == 2


@pytest.fixture
def pod_identity(amazon):
    """The URL of a mock EKS Pod Identity agent, which serves the credentials of the pod's role."""
    session = amazon.session(amazon.web, "caveau")
    response = {"AccessKeyId": session.access_key, "SecretAccessKey": session.secret_key, "Token": session.token}
    with serve_json(lambda request, body: response) as address:
        yield f"http://{address}/v1/credentials"


async def test_the_server_calls_aws_with_the_role_of_its_pod(server, pod_identity, amazon, monkeypatch):
    await server.call("update", MOUNT + "config/client", {"access_key": "", "secret_key": ""})
    arn = f"arn:aws:iam::{ACCOUNT}:user/people/ann"
    with pytest.raises(InvalidRequest, match="no AWS credentials are available"):
        await write_role(server, "people", bound_iam_principal_arn=arn)
    monkeypatch.setenv("AWS_CONTAINER_CREDENTIALS_FULL_URI", pod_identity)
    monkeypatch.setenv("AWS_ENDPOINT_URL_IAM", amazon.endpoint)
    await write_role(server, "people", bound_iam_principal_arn=arn)
    assert (await server.call("read", MOUNT + "role/people")).data["bound_iam_principal_id"]


@pytest.fixture
def own_credentials(monkeypatch):
    """Set the server's own credentials. Yields the URL of an untrusted endpoint and the headers that it receives."""
    monkeypatch.setenv("AWS_ACCESS_KEY_ID", "AKIASERVER")
    monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", "s3cret")
    seen = []
    with serve_json(lambda request, body: seen.append(request.headers)) as address:
        yield f"http://{address}", seen


@pytest.mark.parametrize("changed", ["iam_endpoint", "sts_endpoint"])
async def test_the_servers_own_credentials_are_only_for_amazon(server, own_credentials, amazon, changed, monkeypatch):
    untrusted_url, seen = own_credentials
    monkeypatch.setenv("AWS_ENDPOINT_URL", amazon.endpoint)
    await server.call("update", MOUNT + f"config/sts/{ACCOUNT}", {"sts_role": amazon.web})
    await server.call("update", MOUNT + "config/client", {"access_key": "", "secret_key": "", changed: untrusted_url})
    with pytest.raises(InvalidRequest, match=f"own credentials for AWS are not sent to {untrusted_url}"):
        await write_role(server, "r", bound_iam_principal_arn=amazon.web)
    assert not seen


@pytest.mark.parametrize("namespaces", [(), ("tea", "other"), ("team",), ("*",)])
async def test_other_namespaces_get_the_servers_own_credentials_only_if_the_operator_allows_it(
    own_credentials, amazon, namespaces, monkeypatch
):
    monkeypatch.setenv("AWS_ENDPOINT_URL", amazon.endpoint)
    server = await Server(namespaces_with_server_credentials=namespaces).start()
    await server.call("update", "sys/namespaces/team")
    await server.call("update", "team/sys/auth/aws", {"type": "aws"})
    await server.call("update", f"team/{MOUNT}config/client", {"iam_endpoint": amazon.endpoint, "max_retries": 0})
    allowed = namespaces in (("team",), ("*",))
    problem = (
        "InvalidClientTokenId" if allowed else "outside the root namespace, credentials for AWS must be set"
    )  # the first error comes from AWS
    with pytest.raises(InvalidRequest, match=problem):
        await server.call("update", f"team/{MOUNT}role/r", {"bound_iam_principal_arn": amazon.web})
    await server.seal()
