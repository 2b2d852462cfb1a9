"""Applications link accounts by email address, so only the first user with an address has it as verified."""

import pytest
from caveau.common.errors import InvalidRequest, NotFound
from caveau.tests.server.damaging import damage
from caveau.tests.server.identity.oidc.conftest import provider as provider

EMAIL = {"email": "ada@example.com"}


@pytest.fixture
async def server(provider):
    await provider.register(key="fast", standard_scopes=True)
    await provider.server.write(f"entity/id/{provider.id}", metadata=EMAIL)
    provider.server.provider = provider
    return provider.server


async def is_verified(server, entity_id):
    tokens = await server.provider.tokens(scope="openid email", token=await server.token_of(entity_id))
    return (await server.provider.userinfo(tokens["access_token"])).data["email_verified"]


def problems(server):
    return [problem.cause for problem in server.core.problems.current() if problem.kind == "shared_email"]


@pytest.mark.parametrize(
    "spelling", ["ada@example.com", " Ada@Example.com", "\N{FULLWIDTH LATIN SMALL LETTER A}da@example.com"]
)
async def test_the_identity_api_accepts_a_second_holder_with_a_warning(server, spelling):
    created = await server.call("update", "identity/entity", {"name": "eve", "metadata": {"email": spelling}})
    assert "Another entity has this email address" in created.warnings[0]
    assert [await is_verified(server, id_) for id_ in (server.provider.id, created.data["id"])] == [True, False]
    assert problems(server)[0].endswith("ada, eve")


async def test_another_address_and_a_repeated_write_cause_no_warning(server):
    for name, metadata in ("ada", EMAIL), ("bob", {"email": "bob@example.com"}), ("kim", {}), ("lee", {}):
        body = {"metadata": metadata, "unique_email": True}
        assert not (await server.call("update", f"identity/entity/name/{name}", body)).warnings
    assert await is_verified(server, (await server.read("entity/name/bob"))["id"])
    assert not problems(server)


@pytest.mark.parametrize(
    ("path", "body"),
    [
        ("identity/user", EMAIL | {"password": "a password"}),
        ("identity/entity", {"metadata": EMAIL, "unique_email": True}),
    ],
)
async def test_user_add_and_the_ui_reject_a_second_holder(server, path, body):
    await server.call("update", "sys/auth/userpass", {"type": "userpass"})
    with pytest.raises(InvalidRequest, match="another user has this email address"):
        await server.call("update", path, {"name": "eve", **body})
    with pytest.raises(NotFound):
        await server.read("entity/name/eve")


@pytest.mark.parametrize(("op", "body"), [("delete", {}), ("update", {"metadata": {"email": "other@example.com"}})])
async def test_the_second_holder_is_not_verified_until_its_address_is_set_again(server, op, body):
    eve = await server.entity("eve", metadata=EMAIL)
    await server.call(op, "identity/entity/name/ada", body)
    await server.seal()
    await server.unseal()
    assert not await is_verified(server, eve)
    assert problems(server)[0].endswith("not verified: eve")
    for metadata in {}, EMAIL:
        await server.write("entity/name/eve", metadata=metadata)
    assert await is_verified(server, eve)
    assert not problems(server)


@pytest.mark.parametrize("target", ["eve", "bob"])
async def test_a_merge_passes_the_address_only_to_the_same_person(server, target):
    ids = {"eve": await server.entity("eve", metadata=EMAIL), "bob": await server.entity("bob")}
    await server.write("entity/merge", from_entity_ids=[server.provider.id], to_entity_id=ids[target])
    assert (await is_verified(server, ids["eve"]), not problems(server)) == (target == "eve", target == "eve")


async def test_an_older_entity_does_not_take_the_address_from_its_first_holder(server):
    bob = await server.entity("bob", metadata={"email": "bob@example.com"})
    await server.write("entity/name/ada", metadata={"email": "bob@example.com"})
    await server.seal()
    await server.unseal()
    assert [await is_verified(server, id_) for id_ in (server.provider.id, bob)] == [False, True]
    assert problems(server)[0].endswith("bob, ada")


async def test_the_duplicates_from_before_an_upgrade_raise_a_problem(server):
    server.clock.advance(1)
    eve, _ = await server.entity("eve", metadata=EMAIL), await server.entity("bob")
    await server.tenant.store.change({key: None for key in await server.keys_stored() if "email" in key})
    assert await is_verified(server, server.provider.id)
    await server.seal()
    await server.unseal()
    assert problems(server)[0].endswith("ada, eve")
    assert [await is_verified(server, id_) for id_ in (server.provider.id, eve)] == [True, False]


async def test_an_entry_that_an_earlier_release_has_left_does_not_count(server):
    index = {key: value for key, value in (await server.plain()).items() if "/identity/email/" in key}
    await server.write("entity/name/ada", metadata={})
    eve = await server.entity("eve", metadata=EMAIL)
    await server.tenant.store.change(index)
    assert await is_verified(server, eve)


async def test_a_damaged_first_holder_keeps_its_place(server):
    for name in ("eve", "kim"):
        await server.entity(name, metadata=EMAIL)
    await damage(server, f"identity/entity/{server.provider.id}")
    await server.call("delete", "identity/entity/name/kim")
    assert problems(server)[0].endswith(f"{server.provider.id}, eve")


async def test_a_template_cannot_call_the_address_of_a_second_holder_verified(server):
    template = '{"email": {{identity.entity.metadata.email}}, "email_verified": true}'
    await server.write("oidc/scope/email", template=template)
    await server.write("oidc/provider/default", scopes_supported="email")
    eve = await server.entity("eve", metadata=EMAIL)
    assert [await is_verified(server, id_) for id_ in (server.provider.id, eve)] == [True, False]
