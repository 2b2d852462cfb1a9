"""Logins with JSON web tokens whose role is a CEL program."""

import time
from unittest.mock import patch

import pytest
from caveau.auth.jwt.cel import SCHEMA
from caveau.common.errors import InvalidRequest, NotFound
from caveau.framework.toolkit.cel.evaluator import Evaluator
from caveau.tests.auth.test_jwt import OTHER, pem, token
from caveau.tests.server.harness import Server
from caveau.tests.support.tools import needs_cel

pytestmark = needs_cel

MOUNT = "auth/jwt/"


@pytest.fixture(scope="module")
def programs():
    """One CEL evaluator process, shared by all tests."""
    programs = Evaluator(SCHEMA)
    yield programs
    programs.close()


@pytest.fixture
async def server(programs):
    server = await Server().start()
    server.clock.advance(time.time() - server.clock.time())
    await server.call("update", "sys/auth/jwt", {"type": "jwt"})
    await server.call("update", MOUNT + "config", {"jwt_validation_pubkeys": pem(), "bound_issuer": "https://issuer"})
    server.tenant.router.match(MOUNT)[0].engine.programs = programs
    return server


async def login_with_cel(server, expression, text=None, **role):
    """Write a role with the CEL program ``expression``, and log in with it."""
    role = {"cel_program": {"expression": expression}, "bound_audiences": "vault", **role}
    await server.call("update", MOUNT + "cel/role/R", role)
    return (await server.call("update", MOUNT + "cel/login", {"role": "r", "jwt": text or token()}, token="")).auth


async def test_a_program_decides_about_the_token(server):
    lease = "lease_options: pb.LeaseOptions{TTL: 60000000000, renewable: true, issue_time: now}"
    alias = "alias: logical.Alias{name: claims.sub, metadata: {'mail': claims.email}}"
    settings = f"display_name: claims.sub, metadata: {{'a': 'b'}}, {alias}, {lease}"
    auth = await login_with_cel(server, f"pb.Auth{{policies: claims.groups.map(g, 'of-' + g), {settings}}}")
    assert (auth["policies"], auth["metadata"]) == (("default", "of-dev", "of-ops"), {"a": "b"})
    assert (auth["lease_duration"], auth["renewable"]) == (60, True)
    entity = (await server.call("read", f"identity/entity/id/{auth['entity_id']}")).data
    assert entity["aliases"][0]["metadata"] == {"mail": "ann@x.y"}
    await server.call("update", "auth/token/renew-self", token=auth["client_token"])
    await server.call("delete", MOUNT + "cel/role/r")
    with pytest.raises(InvalidRequest, match="has been deleted"):
        await server.call("update", "auth/token/renew-self", token=auth["client_token"])
    assert not (await login_with_cel(server, "pb.Auth{}"))["renewable"]
    conditional = "size(claims.groups) > 0 ? pb.Auth{policies: claims.groups} : 'you are in no group'"
    assert (await login_with_cel(server, conditional))["policies"] == ("default", "dev", "ops")


async def test_regex_replace_follows_go(server):
    auth = await login_with_cel(server, r"pb.Auth{policies: [regex.replace(claims.sub, '([[:alpha:]]*)', r'of-\1')]}")
    assert auth["policies"] == ("default", "of-ann")
    for arguments in ("'(a', 'x'", r"'a', r'\1'", r"'a', r'\q'"):
        with pytest.raises(InvalidRequest, match=r"missing \)|unknown group|invalid escape"):
            await login_with_cel(server, f"pb.Auth{{policies: [regex.replace(claims.sub, {arguments})]}}")


async def test_regex_replace_accepts_the_escapes_of_earlier_releases(server):
    calls = {
        r"'a', r'\t\n\\\.\101'": "\t\n\\\\.Ann",
        r"'" + "()" * 9 + r"(a)', r'\10\10'": "aann",
        r"'(a)', r'\10'": "a0nn",
    }
    metadata = ", ".join(f"'{index}': regex.replace(claims.sub, {call})" for index, call in enumerate(calls))
    auth = await login_with_cel(server, f"pb.Auth{{metadata: {{{metadata}}}}}")
    assert [auth["metadata"][str(index)] for index in range(len(calls))] == list(calls.values())


@pytest.mark.parametrize("pattern", ["'(n)(?!n)'", "pattern", "['(n),)', '(n)' + '(?!n)'][1]"])
async def test_only_a_stored_program_may_have_a_pattern_that_re2_rejects(server, programs, pattern):
    expression = rf"pb.Auth{{policies: [regex.replace(claims.sub, {pattern}, r'-\1')]}}"
    program = {"variables": [{"name": "pattern", "expression": "r'(n)(?!n)'"}], "expression": expression}
    with pytest.raises(InvalidRequest, match="no lookaround"):
        await server.call("update", MOUNT + "cel/role/r", {"cel_program": program})
    with patch.object(programs, "check"):  # as release 0.11.0 has stored it
        await server.call("update", MOUNT + "cel/role/r", {"cel_program": program})
    assert (await login_with_cel(server, "", cel_program=program))["policies"] == ("an-n", "default")


async def test_a_pattern_may_depend_on_the_request(server):
    expression = "pb.Auth{policies: claims.groups.map(g, regex.replace(regex.replace(g, g, 'x'), claims.sub, '(?!'))}"
    assert (await login_with_cel(server, expression))["policies"] == ("default", "x")


async def test_a_renewal_honours_the_ttls_of_the_program(server):
    lease = "lease_options: pb.LeaseOptions{TTL: 60000000000, MaxTTL: 100000000000, renewable: true}"
    token = (await login_with_cel(server, f"pb.Auth{{{lease}}}"))["client_token"]
    for increment, expected in ((0, 60), (3600, 100)):
        renewed = await server.call("update", "auth/token/renew-self", {"increment": increment}, token)
        assert renewed.auth["lease_duration"] == expected


@pytest.mark.parametrize(("expression", "problem"), [
    ("'not you, ' + claims.sub", "with message: not you, ann"),
    ("false", "closed today"),
    ("true", "must return a pb.Auth"),
    ("logical.Alias{name: 'x'}", "must return a pb.Auth"),
    ("claims.nosuch == 1", "nosuch"),
    ("pb.Auth{policies: ['root']}", "cannot create root tokens"),
    ("pb.Auth{alias: logical.Alias{}}", "missing name in alias"),
    ("pb.Auth{num_uses: -1}", "num_uses cannot be negative"),
    ("pb.Auth{period: -1}", "period cannot be negative"),
    ("pb.Auth{token_type: 9u}", "token_type must be"),
    ("pb.Auth{bound_cidrs: ['x']}", "x"),
    ("pb.Auth{entity_id: 'x'}", "entity_id"),
    ("pb.Auth{", "CEL program"),
    ("claims.sub == 'bob' ? pb.Auth{} : 'only for bob'", "with message: only for bob"),
    ("1 ? pb.Auth{} : 'x'", "no matching overload"),
    ("claims.sub == 'bob' ? pb.Auth{nosuch: 1} : 'x'", "nosuch"),
])  # fmt: skip
async def test_rejected_logins(server, expression, problem):
    with pytest.raises(InvalidRequest, match=problem):
        await login_with_cel(server, expression, message="closed today")


@pytest.mark.parametrize(("text", "problem"), [  # lambdas, because tokens created at collection could expire
    (lambda: token(OTHER), "no known key"), (lambda: token(iss="x"), "invalid issuer"),
    (lambda: token(aud="x"), "invalid audience"), (lambda: token(exp=1), "token is expired"),
    (lambda: "x", "error validating token"),
])  # fmt: skip
async def test_tokens_are_checked_before_the_program_runs(server, text, problem):
    with pytest.raises(InvalidRequest, match=problem):
        await login_with_cel(server, "pb.Auth{}", text())


async def test_roles_can_be_patched(server):
    with pytest.raises(InvalidRequest, match="Unable to fetch"):
        await server.call("patch", MOUNT + "cel/role/r", {"message": "x"})
    await login_with_cel(server, "pb.Auth{}")
    changed = (await server.call("patch", MOUNT + "cel/role/r", {"clock_skew_leeway": "5m"})).data
    assert changed == (await server.call("read", MOUNT + "cel/role/r")).data
    assert (changed["clock_skew_leeway"], changed["bound_audiences"]) == (300, ["vault"])
    assert (await server.call("list", MOUNT + "cel/role")).data["keys"] == ["r"]
    await server.call("delete", MOUNT + "cel/role/r")
    with pytest.raises(NotFound):
        await server.call("read", MOUNT + "cel/role/r")
