"""A mount can give its new users their name and address from the provider, but never those of another user."""

import jwt
import pytest
from caveau.tests.server.identity.store.test_suspended_groups import KEY
from caveau.tests.server.identity.store.test_suspended_groups import server as server

VERIFIED = {"email": "kim@example.com", "email_verified": True}


@pytest.fixture(autouse=True)
async def use_profile(server):
    await server.write("sys/auth/sso/tune", options={"use_provider_profile": "true"})


async def entity_after_login(server, subject="1234", **claims):
    token = jwt.encode({"sub": subject, "aud": "caveau", "groups": [], "nbf": 1, "exp": 2**32} | claims, KEY, "ES256")
    auth = (await server.call("update", "auth/sso/login", {"role": "any", "jwt": token}, "")).auth
    entity = (await server.call("read", f"identity/entity/id/{auth['entity_id']}")).data
    return "" if entity["name"].startswith("entity_") else entity["name"], (entity["metadata"] or {}).get("email")


async def test_only_the_first_login_sets_them(server):
    assert await entity_after_login(server, preferred_username="Kim", **VERIFIED) == ("Kim", "kim@example.com")
    assert await entity_after_login(server, preferred_username="root") == ("Kim", "kim@example.com")
    assert await entity_after_login(server, "ann", preferred_username="other", **VERIFIED) == ("ann", None)


@pytest.mark.parametrize("name", ["ANN", "Account", "Alias", "\N{CYRILLIC SMALL LETTER A}nn", "ann ", "a,b", 1, None])
async def test_a_name_that_is_taken_or_could_imitate_one_is_not_used(server, name):
    await server.write("auth/userpass/users/account", password="a password")
    await entity_after_login(server, "alias")
    assert await entity_after_login(server, preferred_username=name, **VERIFIED) == ("", "kim@example.com")


@pytest.mark.parametrize(
    "claims", [{"email_verified": False}, {"email_verified": None}, {"email": "Ann@example.com"}, {"email": "a\n@b"}]
)
async def test_an_address_that_is_unverified_or_taken_is_not_used(server, claims):
    await server.write(f"identity/entity/id/{server.ann}", metadata={"email": "ann@example.com"})
    assert await entity_after_login(server, preferred_username="kim", **VERIFIED | claims) == ("kim", None)
