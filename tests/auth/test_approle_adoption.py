"""Role IDs and secret IDs that were migrated from Vault or OpenBao still log in."""

import hashlib
import hmac
from typing import Any

import pytest
from caveau.common.errors import InvalidCredentials, InvalidRequest
from caveau.tests.support.adopting import adopt_mount

KEY, NEVER = "the-key-of-the-role", "0001-01-01T00:00:00Z"
CREATED = "2025-06-15T12:00:00.123456789+02:00"  # the clock of the server shows 15:06:40 UTC of this day
ROLE = {"role_id": "web-id", "hmac_key": KEY, "bind_secret_id": True, "lower_case_role_name": True,
        "token_policies": ["app"], "secret_id_num_uses": 10, "secret_id_ttl": 86400 * 10**9,
        "secret_id_prefix": "secret_id/"}  # fmt: skip


def hashed(text: str) -> str:
    return hmac.digest(KEY.encode(), text.encode(), "sha256").hex()


def secret_id(text: str, role: str = "web", folder: str = "secret_id/", **stored: Any) -> dict[str, Any]:
    entry = {"secret_id_accessor": f"accessor of {text}", "secret_id_num_uses": 0, "secret_id_ttl": 0,
             "creation_time": CREATED, "expiration_time": NEVER, "last_updated_time": CREATED,
             "metadata": None, "cidr_list": None, "token_cidr_list": None}  # fmt: skip
    return {f"{folder}{hashed(role)}/{hashed(text)}": entry | stored}


async def login(server, text, role_id="web-id", **request_fields):
    body = {"role_id": role_id, "secret_id": text}
    return (await server.call("update", "auth/approle/login", body, token="", **request_fields)).auth


async def call_role(server, path, **data):
    return (await server.call("update", f"auth/approle/role/web/{path}", data)).data


async def test_secret_ids_keep_their_uses_expiry_and_addresses(server):
    entries = {
        "role/web": ROLE,
        **secret_id("twice", secret_id_num_uses=2, metadata={"host": "a"}, token_cidr_list=["127.0.0.0/8"]),
        **secret_id("soon", expiration_time="2025-06-15T15:07:40Z", secret_id_ttl=60 * 10**9),
        **secret_id("elsewhere", cidr_list=["10.0.0.0/8"]),
    }
    report = await adopt_mount(server, "approle", entries, table="auth")
    assert not report.warnings
    auth = await login(server, "twice\n")
    assert auth["metadata"] == {"host": "a", "role_name": "web"}
    assert (await server.lookup(auth["client_token"]))["bound_cidrs"] == ["127.0.0.0/8"]
    assert (await call_role(server, "secret-id/lookup", secret_id="twice"))["secret_id_num_uses"] == 1
    await login(server, "twice")
    await login(server, "soon")
    await login(server, "elsewhere", remote_address="10.1.1.1")
    server.clock.advance(61)
    for text in ("twice", "soon", "elsewhere", "other"):
        with pytest.raises(InvalidCredentials):
            await login(server, text)


async def test_accessors_find_and_destroy_secret_ids(server):
    await adopt_mount(server, "approle", {"role/web": ROLE, **secret_id("a"), **secret_id("b")}, table="auth")
    keys = (await server.call("list", "auth/approle/role/web/secret-id")).data["keys"]
    assert keys == ["accessor of a", "accessor of b"]
    entry = await call_role(server, "secret-id-accessor/lookup", secret_id_accessor="accessor of a")
    assert entry["creation_time"] == "2025-06-15T10:00:00.123456Z"
    await call_role(server, "secret-id-accessor/destroy", secret_id_accessor="accessor of a")
    with pytest.raises(InvalidCredentials):
        await login(server, "a")
    await call_role(server, "secret-id/destroy", secret_id="b")
    with pytest.raises(InvalidCredentials):
        await login(server, "b")


async def test_an_adopted_role_gets_more_secret_ids(server):
    await adopt_mount(server, "approle", {"role/web": ROLE, **secret_id("old")}, table="auth")
    issued = await call_role(server, "secret-id")
    assert (issued["secret_id_num_uses"], issued["secret_id_ttl"]) == (10, 86400)
    assert await login(server, issued["secret_id"])
    with pytest.raises(InvalidRequest, match="already registered"):
        await call_role(server, "custom-secret-id", secret_id="old")


async def test_roles_of_older_versions(server):
    index = hashlib.sha256(b"salty" + b"web-id").hexdigest()
    role = ROLE | {"lower_case_role_name": False, "secret_id_prefix": "", "bound_cidr_list": "127.0.0.1,::1"}
    local = ROLE | {"role_id": "local-id", "secret_id_prefix": "secret_id_local/", "token_type": "default-batch"}
    entries = {
        "role/web": role, "role/local": local, "salt": b"salty", f"role_id/{index}": {"name": "Web"},
        **secret_id("a", role="Web", SecretIDNumUses=3), **secret_id("b", "local", "secret_id_local/"),
    }  # fmt: skip
    report = await adopt_mount(server, "approle", entries, table="auth", server_version="1.13.2")
    assert not report.warnings
    assert await login(server, "a")
    assert (await call_role(server, "secret-id/lookup", secret_id="a"))["secret_id_num_uses"] == 2
    assert (await server.call("read", "auth/approle/role/web")).data["secret_id_bound_cidrs"] == ("127.0.0.1", "::1")
    assert (await login(server, "b", "local-id"))["token_type"] == "batch"
    assert (await server.call("read", "auth/approle/role/local/local-secret-ids")).data["local_secret_ids"]
