"""Tests for dynamic AWS credentials, against a strict mock that verifies signatures and policies."""

import asyncio
import json
import re

import pytest
from caveau.common.errors import InvalidRequest
from caveau.tests.auth.amazon import ACCOUNT
from caveau.tests.engines.aws.conftest import MANAGED, POLICY


@pytest.fixture
def group(engine):
    """A group with an inline and a managed policy."""
    if "shop" not in engine.amazon.iam.groups:
        engine.amazon.iam.create_group("shop", "/")
        engine.amazon.iam.put_group_policy("shop", "p", json.dumps(POLICY))
        engine.amazon.iam.attach_group_policy(MANAGED, "shop")
    return "shop"


async def test_iam_user_matches_its_role_and_is_deleted_on_expiry(engine, group):
    await engine(
        "update", "roles/web", credential_type="iam_user", policy_document=json.dumps(POLICY, indent=4),
        iam_groups=group, policy_arns=MANAGED, iam_tags=["team=shop", "a=b"], user_path="/apps/",
        permissions_boundary_arn=MANAGED,
    )  # fmt: skip
    response = await engine.call("read", "creds/web")
    assert response.data.keys() == {"access_key", "secret_key", "session_token", "security_token"}
    assert response.data["session_token"] is None
    (name,) = engine.users()
    assert re.fullmatch(r"vault-root-web-\d{10}-\w{20}", name)
    user = engine.amazon.iam.users[name]
    assert [key.access_key_id for key in user.access_keys] == [response.data["access_key"]]
    assert user.path == "/apps/"
    assert engine.iam.asked[engine.iam.seen.index("CreateUser")]["PermissionsBoundary"] == MANAGED  # unknown to moto
    assert json.loads(user.policies["web"]) == POLICY
    assert [*user.managed_policies] == [MANAGED]
    assert user in engine.amazon.iam.groups[group].users
    assert engine.amazon.iam.list_user_tags(name) == [{"Key": "team", "Value": "shop"}, {"Key": "a", "Value": "b"}]
    engine.server.clock.advance(40 * 86400)
    await engine.server.reap()
    assert not engine.users()


async def test_a_user_that_is_gone_can_be_revoked(engine):
    await engine("update", "roles/web", credential_type="iam_user", policy_arns=MANAGED)
    response = await engine.call("read", "creds/web")
    (name,) = engine.users()
    user = engine.amazon.iam.users[name]
    user.managed_policies.clear()
    engine.amazon.iam.delete_user(name)
    await engine.server.call("update", "sys/leases/revoke", {"lease_id": response.lease_id, "sync": True})


async def test_iam_user_lease_config(engine):
    await engine("update", "config/lease", lease="30m", lease_max="1h")
    assert await engine("read", "config/lease") == {"lease": "30m0s", "lease_max": "1h0m0s"}
    await engine("update", "roles/web", credential_type="iam_user", policy_arns=MANAGED)
    response = await engine.call("read", "creds/web")
    assert response.lease_duration == 1800
    await engine("update", "config/lease", lease="40m", lease_max="1h")
    renewed = await engine.server.call("update", "sys/leases/renew", {"lease_id": response.lease_id})
    assert renewed.lease_duration == 2400
    await engine("delete", "roles/web")
    with pytest.raises(InvalidRequest, match="'web' no longer exists"):
        await engine.server.call("update", "sys/leases/renew", {"lease_id": response.lease_id})
    await engine.server.call("update", "sys/leases/revoke", {"lease_id": response.lease_id, "sync": True})
    assert not engine.users()


STEPS = ["CreateUser", "AttachUserPolicy", "PutUserPolicy", "AddUserToGroup", "TagUser", "CreateAccessKey"]


@pytest.mark.parametrize("step", STEPS)
async def test_an_outage_at_any_step_leaves_no_user(engine, group, step):
    await engine.configure(max_retries=0)
    await engine(
        "update", "roles/web", credential_type="iam_user", policy_document=json.dumps(POLICY), iam_groups=group,
        policy_arns=MANAGED, iam_tags="a=b",
    )  # fmt: skip
    down = []

    def inject_error(action):
        if action == step:
            down.append(step)
        return (503, "ServiceUnavailable") if down else None

    engine.iam.refuse = inject_error
    engine.iam.hides_new_users = False  # so that no step is retried
    with pytest.raises(InvalidRequest, match="503"):
        await engine.call("read", "creds/web")
    assert len(engine.users()) == (step != "CreateUser")
    engine.iam.reset()
    await engine.recovered()
    assert not engine.users()


async def test_existing_user_with_the_same_name_is_kept(engine):
    await engine.configure(username_template="vault-{{.PolicyName}}")
    await engine("update", "roles/web", credential_type="iam_user", policy_arns=MANAGED)
    await asyncio.to_thread(engine.amazon.user, "vault-web")
    with pytest.raises(InvalidRequest, match=r"the user vault-web already exists: add \{\{random 20\}\}"):
        await engine.call("read", "creds/web")
    await engine.recovered()
    engine.server.clock.advance(300)
    await engine.server.reap()
    assert engine.users() == ["vault-web"]


async def test_throttled_requests_are_retried(engine):
    await engine("update", "roles/web", credential_type="iam_user", policy_arns=MANAGED)
    actions = []

    def inject_error(action):
        actions.append(action)
        return (400, "Throttling") if actions.count(action) == 1 else None

    engine.iam.refuse = inject_error
    response = await engine.call("read", "creds/web")
    engine.iam.reset()
    await engine.server.call("update", "sys/leases/revoke", {"lease_id": response.lease_id, "sync": True})
    assert not engine.users()


async def test_assumed_role(engine):
    role = await asyncio.to_thread(engine.amazon.role, "ops")
    await engine(
        "update", "roles/ops", credential_type="assumed_role", role_arns=[role, "arn:aws:iam::1:role/x"],
        session_tags={"team": "shop"}, external_id="x-1", default_sts_ttl="20m", max_sts_ttl="30m",
        policy_arns=MANAGED,
    )  # fmt: skip
    with pytest.raises(InvalidRequest, match="did not supply a role_arn parameter and unable to determine one"):
        await engine("read", "creds/ops")
    with pytest.raises(InvalidRequest, match='not in allowed role arns for Vault role "ops"'):
        await engine("read", "creds/ops", role_arn="arn:aws:iam::1:role/other")
    response = await engine.call("read", "creds/ops", {"role_arn": role})
    assert response.data["security_token"] == response.data["session_token"]
    assert response.data["arn"].startswith(f"arn:aws:sts::{ACCOUNT}:assumed-role/ops/vault-root-ops-")
    assert 1190 <= response.lease_duration <= 1200
    assert not response.renewable
    params = engine.iam.asked[-1]
    assert params["ExternalId"] == "x-1"
    assert (params["Tags.member.1.Key"], params["Tags.member.1.Value"]) == ("team", "shop")
    assert params["PolicyArns.member.1.arn"] == MANAGED
    named = await engine("update", "sts/ops", role_arn=role, role_session_name="ann at home" * 9, ttl="1h")
    assert named["arn"].endswith("/" + ("ann_at_home" * 9)[:64])
    assert 1790 <= named["ttl"] <= 1800
    await engine.server.call("update", "sys/leases/revoke", {"lease_id": response.lease_id, "sync": True})


async def test_assumed_role_is_limited_by_mount_and_groups(engine):
    role = await asyncio.to_thread(engine.amazon.role, "limited")
    limited = {"credential_type": "assumed_role", "role_arns": role, "max_sts_ttl": "12h"}
    await engine("update", "roles/limited", limited)
    await engine.server.call("update", "sys/mounts/aws/tune", {"max_lease_ttl": "30m"})
    assert (await engine("read", "creds/limited", ttl="12h"))["ttl"] <= 1800
    engine.amazon.iam.create_group("empty", "/")
    await engine("update", "roles/limited", iam_groups="empty")
    with pytest.raises(InvalidRequest, match="the groups in iam_groups have no policies"):
        await engine("read", "creds/limited")


async def test_a_federation_token_has_the_policies_of_role_and_groups(engine, group):
    await engine("update", "roles/fed", credential_type="federation_token")
    with pytest.raises(InvalidRequest, match="must specify at least one of policy_arns or policy_document"):
        await engine("read", "creds/fed")
    await engine("update", "roles/fed", policy_document=json.dumps(POLICY), iam_groups=group)
    creds = await engine("read", "sts/fed")
    assert creds["session_token"]
    params = engine.iam.asked[-1]
    assert re.fullmatch(r"vault-\d{10}-\w{15}", params["Name"])
    assert json.loads(params["Policy"]) == {**POLICY, "Statement": POLICY["Statement"] * 2}
    assert params["PolicyArns.member.1.arn"] == MANAGED
    await engine("update", "roles/fed", policy_document="")
    await engine("read", "sts/fed")
    # whitespace counts towards AWS's size limit
    assert engine.iam.asked[-1]["Policy"] == json.dumps(POLICY, separators=(",", ":"))


async def test_session_token_can_require_mfa(engine):
    await engine("update", "roles/me", credential_type="session_token", mfa_serial_number="arn:aws:iam::1:mfa/ann")
    with pytest.raises(InvalidRequest, match="mfa_code is required"):
        await engine("read", "creds/me")
    assert (await engine("read", "creds/me", mfa_code="123456"))["session_token"]
    assert (engine.iam.asked[-1]["SerialNumber"], engine.iam.asked[-1]["TokenCode"]) == (
        "arn:aws:iam::1:mfa/ann", "123456",
    )  # fmt: skip


async def test_path_selects_the_credential_type_of_legacy_roles(engine):
    response = await engine.call("update", "roles/old", {"policy": json.dumps(POLICY)})
    assert "deprecated parameters" in response.warnings[0]
    assert (await engine("read", "roles/old"))["credential_type"] == "iam_user,federation_token"
    assert (await engine("read", "sts/old"))["session_token"]
    user = await engine.call("read", "creds/old")
    assert user.data["session_token"] is None
    await engine.server.call("update", "sys/leases/revoke", {"lease_id": user.lease_id, "sync": True})
    await engine("update", "roles/old", default_sts_ttl="30m")
    assert (await engine("read", "sts/old"))["session_token"]
    await engine("update", "roles/old", arn=MANAGED)
    with pytest.raises(InvalidRequest, match="iam_user credentials through the sts path; this is not allowed"):
        await engine("read", "sts/old")
    await engine("update", "roles/old", arn="arn:aws:iam::1:role/x")
    with pytest.raises(InvalidRequest, match="assumed_role credentials through the creds path; this is not allowed"):
        await engine("read", "creds/old")


async def test_sts_fallback_endpoint_is_used(engine):
    await engine.configure(
        sts_endpoint="http://127.0.0.1:1", sts_region="eu-west-1", max_retries=0,
        sts_fallback_endpoints=["http://127.0.0.1:1", engine.amazon.endpoint],
        sts_fallback_regions="eu-west-2,us-east-1",
    )  # fmt: skip
    await engine("update", "roles/me", credential_type="session_token")
    assert (await engine("read", "sts/me"))["session_token"]


async def test_the_second_cleanup_of_a_lease_keeps_a_later_user_with_the_same_name(engine):
    await engine.configure(username_template="vault-{{.PolicyName}}")
    await engine("update", "roles/web", credential_type="iam_user", policy_arns=MANAGED)
    first = await engine.call("read", "creds/web")
    await engine.server.call("update", "sys/leases/revoke", {"lease_id": first.lease_id, "sync": True})
    await engine.call("read", "creds/web")
    engine.server.clock.advance(181)
    await engine.server.reap()
    assert engine.users() == ["vault-web"]


async def test_a_user_does_not_count_as_deleted_because_another_account_lacks_it(engine):
    from moto.iam.models import iam_backends

    await engine("update", "roles/web", credential_type="iam_user", policy_arns=MANAGED)
    revocation = {"lease_id": (await engine.call("read", "creds/web")).lease_id, "sync": True}
    other = iam_backends["210987654321"]["aws"]
    other.reset()
    other.create_user("us-east-1", "admin")
    statement = {"Effect": "Allow", "Action": "*", "Resource": "*"}
    other.put_user_policy("admin", "all", json.dumps(POLICY | {"Statement": [statement]}))
    key = other.create_access_key("admin")
    await engine.configure(access_key=key.access_key_id, secret_key=key.secret_access_key)
    with pytest.raises(InvalidRequest, match=f"belongs to the AWS account {ACCOUNT}"):
        await engine.server.call("update", "sys/leases/revoke", revocation)
    await engine.configure()
    await engine.server.call("update", "sys/leases/revoke", revocation)
    assert not engine.users()


@pytest.mark.parametrize("error", [None, (503, "ServiceUnavailable")])
async def test_failed_requests_keep_the_user_of_a_lease(engine, error):
    await engine.configure(username_template="vault-{{.PolicyName}}", max_retries=0)
    await engine("update", "roles/web", credential_type="iam_user", policy_arns=MANAGED)
    engine.iam.hides_new_users = False
    key = (await engine("read", "creds/web"))["access_key"]
    engine.iam.refuse = lambda action: error if action == "CreateUser" else None
    outcomes = await asyncio.gather(*(engine("read", "creds/web") for _ in range(4)), return_exceptions=True)
    assert all(isinstance(outcome, InvalidRequest) for outcome in outcomes)
    await engine.recovered()
    engine.server.clock.advance(300)
    await engine.server.reap()
    assert [key.access_key_id for key in engine.amazon.iam.users["vault-web"].access_keys] == [key]


async def test_a_revocation_keeps_a_later_user_with_the_same_name(engine):
    await engine.configure(username_template="vault-{{.PolicyName}}")
    await engine("update", "roles/web", credential_type="iam_user", policy_arns=MANAGED)
    engine.iam.hides_new_users = False
    first = await engine.call("read", "creds/web")
    del engine.amazon.iam.users["vault-web"]
    second = await engine.call("read", "creds/web")
    for response, users in ((first, ["vault-web"]), (second, [])):
        await engine.server.call("update", "sys/leases/revoke", {"lease_id": response.lease_id, "sync": True})
        assert engine.users() == users


async def test_a_user_is_deleted_if_the_response_to_its_creation_is_lost(engine):
    def lose_response(action):
        if action == "CreateUser":
            engine.amazon.iam.create_user("us-east-1", engine.iam.asked[-1]["UserName"])
            return 503, "ServiceUnavailable"
        return None

    await engine("update", "roles/web", credential_type="iam_user", policy_arns=MANAGED)
    engine.iam.refuse = lose_response
    with pytest.raises(InvalidRequest, match="503"):
        await engine("read", "creds/web")
    await engine.recovered()
    assert not engine.users()


async def test_merged_policies_have_no_repeated_statement_id(engine):
    labelled = json.dumps(POLICY | {"Statement": [statement | {"Sid": "a"} for statement in POLICY["Statement"]]})
    engine.amazon.iam.create_group("labelled")
    engine.amazon.iam.put_group_policy("labelled", "a", labelled)
    role = {"credential_type": "federation_token", "policy_document": labelled, "iam_groups": "labelled"}
    await engine("update", "roles/fed", role)
    await engine("read", "sts/fed")
    assert json.loads(engine.iam.asked[-1]["Policy"])["Statement"] == POLICY["Statement"] * 2
