"""Users still log in with their passwords after a migration from Vault or OpenBao."""

from base64 import b64encode

import bcrypt
import pytest
from caveau.common.errors import InvalidCredentials
from caveau.tests.support.adopting import adopt_mount

HASH = b64encode(bcrypt.hashpw(b"secret", bcrypt.gensalt(4, b"2a"))).decode()


async def login(server, name, password="secret"):
    return (await server.call("update", f"auth/userpass/login/{name}", {"password": password}, token="")).auth


async def test_users_keep_their_passwords_and_settings(server):
    ann = {"PasswordHash": HASH, "token_policies": ["app"], "token_ttl": 3600 * 10**9, "token_type": 1,
           "token_bound_cidrs": ["127.0.0.0/8"], "Policies": None, "TTL": 0}  # fmt: skip
    report = await adopt_mount(server, "userpass", {"user/ann": ann}, table="auth")
    assert not report.warnings
    auth = await login(server, "Ann")
    assert (auth["policies"], auth["lease_duration"]) == (("app", "default"), 3600)
    with pytest.raises(InvalidCredentials):
        await login(server, "ann", "wrong")
    data = (await server.call("read", "auth/userpass/users/ann")).data
    assert data["token_bound_cidrs"] == ["127.0.0.0/8"]
    assert data["token_type"] == "service"
    assert "policies" not in data


async def test_older_names_count_if_the_newer_ones_are_empty(server):
    old = {"PasswordHash": HASH, "Policies": ["a"], "TTL": 60 * 10**9, "MaxTTL": 90 * 10**9, "BoundCIDRs": ["::1"]}
    both = old | {"token_policies": ["b"], "token_ttl": 0}
    await adopt_mount(server, "userpass", {"user/old": old, "user/both": both}, table="auth")
    data = (await server.call("read", "auth/userpass/users/old")).data
    assert data["policies"] == data["token_policies"] == ("a",)
    assert (data["ttl"], data["token_max_ttl"], data["bound_cidrs"]) == (60, 90, ["::1"])
    data = (await server.call("read", "auth/userpass/users/both")).data
    assert (data["token_policies"], data["token_ttl"]) == (("b",), 60)


async def test_passwords_that_were_not_hashed(server):
    users = {"user/first": {"Password": "secret", "PasswordHash": None}, "user/none": {"PasswordHash": None}}
    report = await adopt_mount(server, "userpass", users, table="auth", server_version="1.13.2")
    assert await login(server, "first")
    assert [item.path for item in report.warnings] == ["auth/userpass/users/none"]
