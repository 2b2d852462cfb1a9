"""Clients log in with the same JWTs after a migration from Vault or OpenBao."""

import time

import pytest
from caveau.common.errors import InvalidRequest, NotFound
from caveau.tests.support.adopting import adopt_mount
from caveau.tests.support.tools import needs_cel

from .adopted import renew
from .test_jwt import pem, token

SECOND = 10**9
CONFIG = {"jwt_validation_pubkeys": [pem()], "bound_issuer": "https://issuer", "default_role": "ci",
          "oidc_client_secret": "", "provider_config": {}, "namespace_in_state": True}  # fmt: skip
ROLE = {"role_type": "jwt", "user_claim": "sub", "bound_audiences": ["vault"], "token_policies": ["app"],
        "bound_claims": {"groups": ["dev"]}, "claim_mappings": {"email": "mail"}, "oidc_scopes": None,
        "token_ttl": 60 * SECOND, "clock_skew_leeway": -1, "expiration_leeway": 9 * SECOND}  # fmt: skip
PROGRAM = {"expression": "claims.sub == 'ann' ? pb.Auth{policies: ['cel']} : pb.Auth{}"}
CEL = {"name": "ci", "cel_program": PROGRAM, "bound_audiences": ["vault"], "clock_skew_leeway": 60 * SECOND}


async def login(server, path="login", **data):
    server.clock.advance(time.time() - server.clock.time())
    return (await server.call("update", f"auth/jwt/{path}", {"jwt": token()} | data, token="")).auth


@needs_cel
async def test_tokens_log_in_as_before(server):
    entries = {"config": CONFIG, "role/ci": ROLE, "cel/role/ci": CEL}
    report = await adopt_mount(server, "jwt", entries, table="auth")
    assert not report.warnings
    auth = await login(server)
    assert (auth["policies"], auth["lease_duration"]) == (("app", "default"), 60)
    assert auth["metadata"] == {"mail": "ann@x.y", "role": "ci"}
    assert (await login(server, "cel/login"))["policies"] == ("cel", "default")
    data = (await server.call("read", "auth/jwt/role/ci")).data
    assert (data["clock_skew_leeway"], data["expiration_leeway"], data["not_before_leeway"]) == (-1, 9, 0)
    assert (await server.call("read", "auth/jwt/cel/role/ci")).data["clock_skew_leeway"] == 60


async def test_tokens_are_renewable_while_their_role_exists(server):
    await adopt_mount(server, "jwt", {"role/ci": ROLE, "cel/role/program": CEL | {"name": "program"}}, table="auth")
    assert (await renew(server, "jwt", {"role": "ci"}, {})).ttl == 60
    await renew(server, "jwt", {"role": "program", "role_type": "cel"}, {})
    with pytest.raises(InvalidRequest, match="role of this token has been deleted"):
        await renew(server, "jwt", {"role": "ci", "role_type": "cel"}, {})


async def test_a_role_does_not_lose_a_restriction(server):
    report = await adopt_mount(server, "jwt", {"role/ci": ROLE | {"bound_devices": ["phone"]}}, table="auth")
    assert [item.path for item in report.warnings] == ["auth/jwt/role/ci"]
    with pytest.raises(NotFound):
        await server.call("read", "auth/jwt/role/ci")


async def test_invalid_entries_are_migrated_and_reported(server):
    old = {key: value for key, value in ROLE.items() if key != "role_type"}  # predates OIDC logins
    entries = {
        "config": CONFIG | {"jwks_url": "http://127.0.0.1:1/", "unsupported_critical_cert_extensions": ["1.2"]},
        "role/old": old, "role/broken": {"role_type": ["jwt"], "user_claim": 1, "token_type": 9},
        "cel/role/ci": CEL | {"cel_program": {"expression": "("}},
    }  # fmt: skip
    report = await adopt_mount(server, "jwt", entries, table="auth", server_version="1.13.2")
    assert [(item.path, item.reason[:34]) for item in report.warnings] == [
        ("auth/jwt/config", "it has settings that this server d"),
        ("auth/jwt/config", "it was migrated, but must be corre"),
        ("auth/jwt/role/broken", "its data has an unknown format"),
        ("auth/jwt/cel/role/ci", "it was migrated, but must be corre"),
    ]
    assert (await server.call("read", "auth/jwt/role/old")).data["role_type"] == "jwt"
    assert (await server.call("read", "auth/jwt/config")).data["default_role"] == "ci"
