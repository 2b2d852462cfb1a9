import pytest
from caveau.common.clock import rfc3339
from caveau.common.errors import InvalidRequest, NotFound
from caveau.tests.server.harness import Server
from caveau.tests.support.adopting import adopt

from .conftest import restart

RULE = 'path "secret/a" { capabilities = ["read"] }'


async def test_policies_keep_text_version_and_expiration(server: Server) -> None:
    now = server.clock.time()
    await adopt(
        server,
        {
            "sys/policy/default": {"DataVersion": 1, "Raw": RULE},
            "sys/policy/team/app": {
                "DataVersion": 7,
                "Raw": RULE,
                "CASRequired": True,
                "Modified": "2026-01-02T03:04:05Z",
            },
            "sys/policy/short": {"DataVersion": 1, "Raw": RULE, "Expiration": rfc3339(now + 60)},
            "sys/policy/over": {"DataVersion": 1, "Raw": RULE, "Expiration": rfc3339(now - 60)},
            "sys/policy/response-wrapping": {"DataVersion": 1, "Raw": "not read"},
        },
    )
    await restart(server)
    policy = (await server.call("read", "sys/policies/acl/team/app")).data
    assert (policy["policy"], policy["version"], policy["modified"]) == (RULE, 7, "2026-01-02T03:04:05Z")
    with pytest.raises(InvalidRequest, match="check-and-set"):
        await server.policy("team/app", RULE)
    assert (await server.call("read", "sys/policies/acl/default")).data["policy"] == RULE
    names = (await server.call("list", "sys/policies/acl")).data["keys"]
    assert "over" not in names
    server.clock.advance(61)
    await server.reap()
    assert "short" in names
    assert "short" not in (await server.call("list", "sys/policies/acl")).data["keys"]


@pytest.mark.parametrize(
    ("version", "built", "named"),
    [
        ("1.21.0", "2025-10-20", True), ("2.0.1", "2026-05-04", True),
        ("2.0.1", "2024-09-03", False), ("2.7.2", "2026-10-26", False),  # OpenBao, which does not add wildcards either.
    ],
)  # fmt: skip
async def test_templates_that_behave_differently_are_reported_only_for_vault(server, version, built, named):
    rule = 'path "a/{{identity.entity.metadata.team}}" { capabilities = ["read"] }'
    entries = {
        f"core/versions/{version}": {"Version": version, "BuildDate": f"{built}T00:00:00Z"},
        "sys/policy/templated": {"Version": 2, "Raw": rule},
    }
    report = await adopt(server, entries, server_version=version)
    assert [skipped.path for skipped in report.warnings] == ["sys/policies/acl/templated"] * named


async def test_invalid_and_unsupported_policies_are_reported(server: Server) -> None:
    report = await adopt(
        server,
        {
            "sys/policy/broken": {"Version": 2, "Raw": "path {"},
            "sys/policy/templated": {
                "Version": 2, "Raw": 'path "a/{{identity.entity.metadata.team}}" { capabilities = ["read"] }',
            },
            "sys/policy/by-id": {
                "Version": 2, "Raw": 'path "a/{{identity.entity.id}}" { capabilities = ["read"] }',
            },
            "sys/policy/guarded": {
                "Version": 2, "Raw": 'path "a" { capabilities = ["read"] mfa_methods = ["phone"] }',
            },
            "sys/policy-egp/sentinel": {},
            "sys/password_policy/broken": {"policy": "length = 1"},
        },
        server_version="1.13.2",
    )  # fmt: skip
    assert [skipped.path for skipped in report.warnings] == [
        "sys/policies/acl/broken", "sys/policies/acl/guarded", "sys/policies/acl/templated",
        "sys/policies/egp/sentinel",
        "sys/policies/password/broken",
    ]  # fmt: skip
    assert report.warnings[0].reason.endswith("Its deny rules no longer apply to tokens that have this policy")
    with pytest.raises(NotFound):
        await server.call("read", "sys/policies/acl/broken")
    await server.call("read", "sys/policies/acl/templated")


async def test_password_policies(server: Server) -> None:
    text = 'length = 12\nrule "charset" { charset = "ab" }'
    await adopt(server, {"sys/password_policy/short": {"policy": text}})
    assert (await server.call("read", "sys/policies/password/short")).data == {"policy": text}
