"""TOTP keys are generated once, returned once, and deleted with their entity."""

from dataclasses import replace

import pytest
from caveau.common.errors import InvalidRequest, PermissionDenied
from caveau.framework.totp import Totp, parse_url

GENERATE = "identity/mfa/method/totp/generate"
ADMIN = "identity/mfa/method/totp/admin-generate"
DESTROY = "identity/mfa/method/totp/admin-destroy"
UNKNOWN_ID = "00000000-0000-0000-0000-000000000000"


async def test_a_key_is_shown_once(server):
    ids = {"method_id": server.method, "entity_id": server.ann}
    generated = (await server.call("update", ADMIN, ids)).data
    assert generated["url"].startswith(
        f"otpauth://totp/Caveau:{server.ann}?algorithm=SHA1&digits=6&issuer=Caveau&period=30&"
    )
    assert generated["barcode"].startswith("iVBOR")
    again = await server.call("update", ADMIN, ids)
    assert again.data is None
    assert again.warnings == ['Entity already has a secret for MFA method "phone"']
    await server.call("update", DESTROY, ids)
    assert (await server.call("update", ADMIN, ids)).data["url"] != generated["url"]


async def test_an_existing_key_can_be_imported(server):
    ids, key = {"method_id": server.method, "entity_id": server.ann}, "GEZDGNBVGY3TQOJQ"
    for wrong in ("not base32!", "A" * 300):
        with pytest.raises(InvalidRequest, match="the key must be in base32"):
            await server.call("update", ADMIN, ids | {"key": wrong})
    assert parse_url((await server.call("update", ADMIN, ids | {"key": key})).data["url"])["secret"] == key
    await server.enforce()
    assert (await server.log_in(f"phone:{server.code(Totp(key))}")).auth["client_token"]


async def test_users_can_generate_their_own_key_if_a_policy_allows_it(server):
    token = (await server.log_in()).auth["client_token"]
    with pytest.raises(PermissionDenied):
        await server.call("update", GENERATE, {"method_id": server.method}, token)
    await server.policy("p", f'path "{GENERATE}" {{ capabilities = ["update"] }}')
    generated = await server.call("update", GENERATE, {"method_id": server.method}, token)
    assert f":{server.ann}?" in generated.data["url"]


async def generate_unconfirmed_key(server, token):
    """Generate an unconfirmed key. Return the confirmation request body (without a code) and the authenticator."""
    body = {"method_id": server.method, "confirm": True}
    generated = await server.call("update", GENERATE, body, token)
    app = Totp(parse_url(generated.data["url"])["secret"])
    return body | {"key": app.key}, app


async def test_an_unconfirmed_key_takes_effect_only_after_its_first_code(server):
    await server.enforce(auth_method_types="userpass", with_key_only=True)
    await server.policy("p", f'path "{GENERATE}" {{ capabilities = ["update"] }}')
    token = (await server.log_in()).auth["client_token"]
    body, app = await generate_unconfirmed_key(server, token)
    for wrong, problem in (
        ({}, "the code is wrong"),
        ({"code": server.code(app, 5)}, "the code is wrong"),
        ({"code": server.code(app), "key": ""}, "the key does not match the method"),
        ({"code": server.code(app), "key": app.key[:8]}, "the key does not match the method"),
        ({"code": server.code(app), "key": "1" * 32}, "the key does not match the method"),
    ):
        with pytest.raises(InvalidRequest, match=problem):
            await server.call("update", GENERATE, body | wrong, token)
    assert (await server.log_in()).auth["client_token"]  # Enrollment is incomplete, so a password is enough.

    await server.call("update", GENERATE, body | {"code": server.code(app)}, token)
    assert (await server.log_in()).auth["mfa_requirement"]
    with pytest.raises(PermissionDenied):
        await server.log_in(f"phone:{server.code(app)}")  # each code is valid once
    assert (await server.log_in(f"phone:{server.code(app, 1)}")).auth["client_token"]


async def test_of_two_devices_the_first_to_confirm_its_key_keeps_it(server):
    await server.policy("p", f'path "{GENERATE}" {{ capabilities = ["update"] }}')
    token = (await server.log_in()).auth["client_token"]
    await server.enforce()
    (one, app), (two, late) = (
        await generate_unconfirmed_key(server, token),
        await generate_unconfirmed_key(server, token),
    )
    with pytest.raises(PermissionDenied):  # An unconfirmed key does not satisfy the enforcement.
        await server.log_in(f"phone:{server.code(app)}")
    await server.call("update", GENERATE, one | {"code": server.code(app)}, token)
    with pytest.raises(InvalidRequest, match="you already have a TOTP key"):
        await server.call("update", GENERATE, two | {"code": server.code(late)}, token)
    assert (await server.call("update", GENERATE, {"method_id": server.method, "confirm": True}, token)).data is None
    assert (await server.log_in(f"phone:{server.code(app, 1)}")).auth["client_token"]


async def test_a_user_whose_entity_was_merged_can_generate_a_key(server):
    await server.policy("p", f'path "{GENERATE}" {{ capabilities = ["update"] }}')
    token = (await server.log_in()).auth["client_token"]
    into = (await server.call("update", "identity/entity", {"name": "other"})).data["id"]
    await server.call("update", "identity/entity/merge", {"from_entity_ids": [server.ann], "to_entity_id": into})
    generated = await server.call("update", GENERATE, {"method_id": server.method}, token)
    assert f":{into}?" in generated.data["url"]


async def test_a_key_keeps_its_totp_parameters_when_the_method_changes(server):
    await server.enforce()
    app = await server.app()
    await server.call("update", f"identity/mfa/method/totp/{server.method}", {"issuer": "x", "period": 90, "digits": 8})
    assert await server.log_in(f"phone:{server.code(app)}")


@pytest.mark.parametrize(
    ("path", "body", "problem"),
    [
        (ADMIN, {}, "missing method ID"),
        (ADMIN, {"method_id": UNKNOWN_ID}, "missing entityID"),
        (ADMIN, {"method_id": "$method", "entity_id": UNKNOWN_ID}, "invalid entity ID"),
        (
            ADMIN,
            {"method_id": UNKNOWN_ID, "entity_id": "$ann"},
            f'configuration for method ID "{UNKNOWN_ID}" does not exist',
        ),
        (DESTROY, {}, "missing method ID"),
        (DESTROY, {"method_id": "$method"}, "missing entity ID"),
        (DESTROY, {"method_id": "$method", "entity_id": UNKNOWN_ID}, "invalid entity ID"),
        (GENERATE, {}, "missing method ID"),
        (GENERATE, {"method_id": "$method"}, "missing entityID"),
    ],
)
async def test_the_user_and_the_method_of_a_key_must_exist(server, path, body, problem):
    placeholders = {"$method": server.method, "$ann": server.ann}
    with pytest.raises(InvalidRequest, match=problem):
        await server.call("update", path, {name: placeholders.get(value, value) for name, value in body.items()})


async def test_without_a_barcode(server):
    ids = {"entity_id": server.ann}
    none = await server.totp("none", qr_size=0)
    assert (await server.call("update", ADMIN, ids | {"method_id": none})).data["barcode"] == ""
    long = await server.totp("long", issuer="ü" * 2000)
    with pytest.raises(InvalidRequest, match="set qr_size to 0"):
        await server.call("update", ADMIN, ids | {"method_id": long})


async def test_a_key_moves_on_merge_and_is_deleted_with_its_entity(server):
    app = await server.app()
    other = await server.entity("bob")
    await server.call("update", "identity/entity/merge", {
        "to_entity_id": other, "from_entity_ids": [server.ann],
        "conflicting_alias_ids_to_keep": [
            (await server.call("read", f"identity/entity/id/{server.ann}")).data["aliases"][0]["id"]
        ],
    })  # fmt: skip
    await server.enforce()
    assert (await server.log_in(f"phone:{server.code(app)}")).auth["entity_id"] == other
    await server.call("delete", f"identity/entity/id/{other}")
    assert await server.tenant.store.list(server.tenant.identity.mfa.secrets(server.method).path) == []


async def entity_without_alias(server):
    return (await server.call("update", "identity/entity", {})).data["id"]


@pytest.mark.parametrize("holders", [(0, 1), (0, 2), (1, 2)], ids=str)
async def test_a_merge_deletes_a_key_only_with_force(server, holders):
    target, *sources = entities = [await entity_without_alias(server) for _ in range(3)]
    for holder in holders:
        await server.call("update", ADMIN, {"method_id": server.method, "entity_id": entities[holder]})

    async def keys():
        return [await server.tenant.identity.mfa.keys_of(server.tenant.store, entity) for entity in entities]

    before, merge = await keys(), {"to_entity_id": target, "from_entity_ids": sources}
    with pytest.raises(InvalidRequest, match=f'conflicting MFA config ID "{server.method}".*{entities[holders[1]]}'):
        await server.call("update", "identity/entity/merge", merge)
    assert await keys() == before
    await server.call("update", "identity/entity/merge", merge | {"force": True})
    assert await keys() == [before[holders[0]], {}, {}]


async def test_a_caller_who_may_not_move_keys_does_not_learn_of_a_conflict(server):
    target, source = entities = [await entity_without_alias(server) for _ in range(2)]
    for entity in entities:
        await server.call("update", ADMIN, {"method_id": server.method, "entity_id": entity})
    await server.policy("merger", 'path "identity/entity/merge" { capabilities = ["update"] }')
    merge = {"to_entity_id": target, "from_entity_ids": [source]}
    with pytest.raises(PermissionDenied, match=DESTROY):
        await server.call("update", "identity/entity/merge", merge, await server.token(["merger"]))


async def test_a_merge_combines_the_keys_for_different_methods(server):
    bob, tablet = await entity_without_alias(server), await server.totp("tablet")
    for method, entity in ((server.method, server.ann), (tablet, bob)):
        await server.call("update", ADMIN, {"method_id": method, "entity_id": entity})
    await server.call("update", "identity/entity/merge", {"to_entity_id": server.ann, "from_entity_ids": [bob]})
    assert set(await server.tenant.identity.mfa.keys_of(server.tenant.store, server.ann)) == {server.method, tablet}


@pytest.mark.parametrize("source_has", ["passkey", "recovery codes", "app"])
@pytest.mark.parametrize("target_has", ["passkey", "recovery codes", "app"])
async def test_the_hidden_key_of_a_passkey_user_does_not_count_in_a_merge(server, target_has, source_has):
    mfa, store = server.tenant.identity.mfa, server.tenant.store

    async def entity_with(factor):
        entity = await entity_without_alias(server)
        await server.call("update", ADMIN, {"method_id": server.method, "entity_id": entity})
        key = await mfa.key(store, server.method, entity)
        key = replace(key, passkey_only=factor != "app", recovery_hashes=("hash",) * (factor == "recovery codes"))

        async def save(txn):
            mfa.secrets(server.method).put(txn, entity, key)

        await store.run(save)
        return entity, key

    (target, target_key), (source, source_key) = await entity_with(target_has), await entity_with(source_has)
    merge = {"to_entity_id": target, "from_entity_ids": [source]}
    if "passkey" not in (target_has, source_has):
        with pytest.raises(InvalidRequest, match="conflicting MFA config ID"):
            await server.call("update", "identity/entity/merge", merge)
        merge["force"] = True
    await server.call("update", "identity/entity/merge", merge)
    assert await mfa.key(store, server.method, target) == (source_key if target_has == "passkey" else target_key)
