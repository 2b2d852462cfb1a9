"""Aliases whose names differ only in case."""

import json

import jwt
import pytest
from caveau.common.errors import InvalidRequest, PermissionDenied
from caveau.server.identity.store.records import name_key
from caveau.server.mounts.mounts import NOT_CHOSEN, MountEntry
from caveau.tests.server.harness import enable
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

KEY = ec.generate_private_key(ec.SECP256R1())
KELVIN = "\N{KELVIN SIGN}ate"


async def add_mount(server, *, is_new=True):
    """Enable a JWT auth method, or add one as an earlier release has stored it. Returns its accessor."""
    if is_new:
        await server.call("update", "sys/auth/jwt", {"type": "jwt"})
    else:
        await enable(server.tenant, MountEntry.new("jwt/", "jwt", table="auth"))
    pem = KEY.public_key().public_bytes(Encoding.PEM, PublicFormat.SubjectPublicKeyInfo).decode()
    await server.call("update", "auth/jwt/config", {"jwt_validation_pubkeys": [pem]})
    role = {"role_type": "jwt", "user_claim": "sub", "groups_claim": "groups", "bound_audiences": "home"}
    await server.call("update", "auth/jwt/role/people", role)
    return server.tenant.router["auth/jwt/"].entry.accessor


async def log_in(server, name, *groups):
    claims = {"sub": name, "groups": groups, "aud": "home", "exp": int(server.clock.time()) + 60}
    return await server.call(
        "update", "auth/jwt/login", {"role": "people", "jwt": jwt.encode(claims, KEY, "ES256")}, ""
    )


async def entities(server, *names):
    return [(await log_in(server, name)).auth["entity_id"] for name in names]


async def tune(server, value):
    await server.call("update", "sys/auth/jwt/tune", {"case_sensitive_alias": value})


@pytest.mark.advisory("GHSA-fgmw-h9wp-wc7g")
async def test_each_spelling_has_its_own_entity_and_group(server, caplog):
    accessor, names = await add_mount(server), ("kate", "KATE", KELVIN)
    await tune(server, True)
    ids = await entities(server, *names)
    assert len(set(ids)) == 3
    assert "which it does not match" in caplog.text
    assert await entities(server, *names) == ids
    for name, id_ in zip((*names, "Kate"), (*ids, None), strict=True):
        assert (await server.write("lookup/entity", alias_name=name, alias_mount_accessor=accessor)).get("id") == id_

    for name, policy in (("admins", "admin"), ("ADMINS", "guest")):
        group = await server.group(policy, type="external", policies=policy)
        await server.write("group-alias", name=name, mount_accessor=accessor, canonical_id=group)
    for name, policies in (("admins", ["admin"]), ("ADMINS", ["guest"]), ("Admins", [])):
        response = await log_in(server, "kate", name)
        assert (list(response.auth.get("identity_policies") or ()), list(response.warnings)) == (policies, [])


@pytest.mark.advisory("GHSA-fgmw-h9wp-wc7g")
@pytest.mark.parametrize("login", [["KATE"], ["kate", "users", "Guests"], ["ann", "Guests"]])
async def test_a_new_mount_rejects_another_spelling_until_an_operator_chooses(server, login):
    accessor = await add_mount(server)
    await server.write("group-alias", name="guests", mount_accessor=accessor)
    kate = (await log_in(server, "kate", "guests")).auth["entity_id"]
    await server.call("update", "sys/auth/jwt/tune", (await server.call("read", "sys/auth/jwt/tune")).data)
    with pytest.raises(InvalidRequest, match="tune case_sensitive_alias of auth/jwt/"):
        await log_in(server, *login)
    assert (await server.call("list", "identity/entity/id")).data["keys"] == [kate]
    await tune(server, False)
    assert (await log_in(server, *login)).auth["client_token"]


async def test_a_new_mount_neither_creates_nor_selects_an_alias_by_another_spelling(server):
    accessor = await add_mount(server)
    (kate,) = await entities(server, "Kate")
    former = (await server.write("entity", name="former", disabled=True))["id"]
    with pytest.raises(InvalidRequest, match="tune case_sensitive_alias"):
        await server.write("lookup/entity", alias_name="kate", alias_mount_accessor=accessor)
    with pytest.raises(InvalidRequest, match="tune case_sensitive_alias"):
        await server.write("entity-alias", name="kate", mount_accessor=accessor, canonical_id=former)
    assert await entities(server, "Kate") == [kate]


async def test_a_login_may_have_both_spellings_of_a_group(server):
    accessor = await add_mount(server)
    group = await server.group("ops", type="external", policies="ops")
    await server.write("group-alias", name="ops", mount_accessor=accessor, canonical_id=group)
    assert list((await log_in(server, "kate", "Ops", "ops")).auth["identity_policies"]) == ["ops"]


@pytest.mark.parametrize(("is_new", "shown"), [(True, None), (False, False)])
async def test_the_mount_table_shows_how_case_is_treated(server, is_new, shown):
    await add_mount(server, is_new=is_new)
    assert (await server.call("read", "sys/auth")).data["jwt/"]["config"]["case_sensitive_alias"] is shown


async def test_an_existing_mount_keeps_its_users_and_warns(server, caplog):
    accessor = await add_mount(server, is_new=False)
    kate = (await server.write("entity-alias", name="Kate", mount_accessor=accessor))["canonical_id"]
    await server.write("group-alias", name="Admins", mount_accessor=accessor)
    for login, warnings in ((["Kate", "Admins"], 0), (["kate"], 1), (["Kate", "admins"], 1)):
        response = await log_in(server, *login)
        assert (response.auth["entity_id"], len(response.warnings)) == (kate, warnings)
    assert f"alias of entity {kate}, which it matches" in caplog.text
    assert await entities(server, KELVIN) != [kate]
    await tune(server, False)
    response = await log_in(server, "KATE")
    assert (response.auth["entity_id"], list(response.warnings)) == (kate, [])


async def test_every_alias_keeps_its_entity_when_the_setting_changes(server):
    await add_mount(server, is_new=False)
    (kate,) = await entities(server, "kate")
    await tune(server, True)
    first, other = await entities(server, "kate", "KATE")
    assert first == kate != other
    await tune(server, False)
    assert await entities(server, "kate", "KATE", "Kate") == [kate, other, kate]


@pytest.mark.parametrize("removed", ["kate", "KATE", "Kate"])
@pytest.mark.parametrize("how", ["delete", "merge"])
async def test_removing_one_spelling_keeps_the_others(server, removed, how):
    accessor, names = await add_mount(server), ["kate", "KATE", "Kate"]
    await tune(server, True)
    ids = dict(zip(names, await entities(server, *names), strict=True))
    source = ids.pop(removed)
    if how == "delete":
        await server.call("delete", f"identity/entity/id/{source}")
    else:
        target = [*ids.values()][-1]
        keep = (await server.read(f"entity/id/{target}"))["aliases"][0]["id"]
        await server.write(
            "entity/merge", from_entity_ids=source, to_entity_id=target, conflicting_alias_ids_to_keep=keep
        )
    assert await entities(server, *ids) == [*ids.values()]
    assert len(await server.keys_stored(f"namespaces/root/identity/alias-name/{accessor}/")) == 2
    assert (await entities(server, removed))[0] not in (source, *ids.values())


async def test_changing_the_case_of_an_alias_replaces_the_login(server):
    accessor = await add_mount(server)
    await tune(server, True)
    kate, _ = await entities(server, "kate", "KATE")
    path = "identity/entity-alias/id/" + (await server.read(f"entity/id/{kate}"))["aliases"][0]["id"]
    with pytest.raises(InvalidRequest, match="already exists"):
        await server.call("update", path, {"name": "KATE"})
    method = (await server.write("mfa/method/totp", issuer="home"))["method_id"]
    await server.write("mfa/method/totp/admin-generate", method_id=method, entity_id=kate)
    await server.policy("desk", 'path "identity/entity-alias/*" { capabilities = ["update"] }')
    with pytest.raises(PermissionDenied, match="admin-destroy"):
        await server.call("update", path, {"name": "Kate"}, await server.token(["desk"]))
    await server.call("update", path, {"name": "Kate"})
    assert [id_ == kate for id_ in await entities(server, "Kate", "kate")] == [True, False]
    shared_entry = f"namespaces/root/identity/alias-name/{accessor}/{name_key('kate')}"
    assert await server.tenant.store.get(shared_entry) == kate.encode()  # which earlier releases read


async def test_the_setting_has_no_effect_on_userpass(server):
    await server.call("update", "sys/auth/up", {"type": "userpass", "config": {"case_sensitive_alias": True}})
    server.mounts["up"] = server.tenant.router["auth/up/"].entry
    alias = await server.write("entity-alias", name="Kate", mount_accessor=server.accessor("up"))
    assert await server.login("kate", "up") == alias["canonical_id"]


@pytest.mark.parametrize("value", [True, False, NOT_CHOSEN])
def test_the_setting_is_stored_without_a_new_field(value):
    entry = MountEntry.new("jwt/", "jwt", table="auth", options={"a": "b"})
    stored = entry.tuned(case_sensitive_alias=value).dump()
    assert json.loads(stored)["config"] == json.loads(entry.dump())["config"]
    assert MountEntry.load(stored) == entry.tuned(case_sensitive_alias=value)


async def test_a_new_mount_of_another_type_accepts_any_spelling(server):
    await server.call("update", "sys/auth/up", {"type": "userpass"})
    accessor = server.tenant.router["auth/up/"].entry.accessor
    alias = await server.write("entity-alias", name="Kate", mount_accessor=accessor)
    await server.call("update", "auth/up/users/kate", {"password": "secret"})
    response = await server.call("update", "auth/up/login/kate", {"password": "secret"}, "")
    assert response.auth["entity_id"] == alias["canonical_id"]


async def test_another_spelling_selects_the_alias_of_the_entity_that_the_request_names(server):
    accessor = await add_mount(server)
    (kate,) = await entities(server, "Kate")
    await server.write("entity-alias", name="kate", mount_accessor=accessor, canonical_id=kate)
    assert await entities(server, "kate") == [kate]
