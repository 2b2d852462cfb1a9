"""Adding, listing and removing machines, and their join codes."""

import orjson
import pytest
from caveau.cli.machines.join_code import decode_join_code
from caveau.common.clock import rfc3339
from caveau.common.errors import CaveauError, InvalidRequest, NotFound, PermissionDenied
from caveau.server.identity.machines import routes as machines
from caveau.tests.server.damaging import damage
from caveau.tests.server.harness import Server
from caveau.tests.server.identity.accounts import add_user, allow, log_in
from caveau.tests.server.identity.credentials.test_credentials import EVENTS

NAS, ROLE = "identity/machine/nas", "auth/approle/role/nas"


@pytest.fixture
async def server():
    server = await Server(api_addr="https://caveau.example:8200").start()
    await server.call("update", "sys/auth/approle", {"type": "approle"})
    await server.call("update", "sys/mounts/kv", {"type": "kv"})
    for name in ("immich", "bank"):
        await server.call("update", f"kv/{name}", {"password": name})
    yield server
    await server.core.stop()


async def add(server, token=None, **data):
    body = {"name": "nas", "grants": {"kv/immich": "reader"}} | data
    return await server.call("update", "identity/machine", body, token)


async def redeem(server, response):
    token = decode_join_code(response.data["join_code"]).wrapping_token
    data = (await server.call("update", "sys/wrapping/unwrap", token=token)).data["data"]
    return {name: data[name] for name in ("role_id", "secret_id")}


async def session(server, credential):
    return (await server.call("update", "auth/approle/login", credential, "")).auth["client_token"]


async def plain_credential(server):
    role_id = (await server.call("read", f"{ROLE}/role-id")).data
    return role_id | {"secret_id": (await server.call("update", f"{ROLE}/secret-id")).data["secret_id"]}


async def token_without(server, path):
    await server.policy("desk", allow("*") + f'path "{path}" {{ capabilities = ["deny"] }}')
    return await server.token(["desk"])


async def test_a_machine_reads_only_its_secrets_even_after_a_year(server):
    credential = await redeem(server, await add(server, name="NAS"))
    server.clock.advance(365 * 86400)
    token = await session(server, credential)
    assert orjson.dumps((await server.call("read", "kv/immich", token=token)).data) == b'{"password":"immich"}'
    for op, path in (("read", "kv/bank"), ("update", "kv/immich"), ("update", f"{NAS}/join-code")):
        with pytest.raises(PermissionDenied):
            await server.call(op, path, token=token)


async def test_a_code_works_once_and_expires(server):
    used, late = await add(server), await server.call("update", f"{NAS}/join-code", {"ttl": "1m"})
    await redeem(server, used)
    server.clock.advance(61)
    for response in (used, late):
        with pytest.raises(InvalidRequest, match="not valid"):
            await redeem(server, response)


@pytest.mark.parametrize(
    "data",
    [
        {"name": "a/role-id"},
        {"name": ""},
        {"ttl": "8d"},
        {"ca": "any"},
        {"ca": "server"},
        {"address": "nas"},
        {"grants": {"no/": "reader"}},
    ],
)
async def test_invalid_input_changes_nothing(server, data):
    before = await server.keys_stored()
    with pytest.raises(InvalidRequest):
        await add(server, **data)
    assert await server.keys_stored() == before


async def test_an_existing_role_or_entity_is_not_taken_over(server):
    await server.call("update", ROLE)
    await server.call("update", "identity/entity", {"name": "machine-pi"})
    for name in ("NAS", "pi"):
        with pytest.raises(InvalidRequest, match="already exists"):
            await add(server, name=name)
    with pytest.raises(NotFound, match="no AppRole auth method"):
        await add(server, mount="token")


@pytest.mark.parametrize(
    "path", [ROLE, f"{ROLE}/role-id", f"{ROLE}/secret-id", "identity/entity", "identity/entity-alias", "sys/policies/*"]
)
async def test_adding_needs_the_permission_for_each_step(server, path):
    desk, before = await token_without(server, path), await server.keys_stored()
    with pytest.raises(PermissionDenied):
        await add(server, desk)
    assert await server.keys_stored() == before


@pytest.mark.parametrize(
    ("action", "path"),
    [
        ("remove", ROLE),
        ("remove", "identity/entity/*"),
        ("remove", "auth/token/revoke-accessor"),
        ("join-code", f"{ROLE}/secret-id"),
        ("join-code", f"{ROLE}/secret-id-accessor/destroy"),
        ("join-code", "auth/token/revoke-accessor"),
    ],
)
async def test_a_denied_revocation_changes_nothing(server, action, path):
    credential = await redeem(server, await add(server))
    token, desk = await session(server, credential), await token_without(server, path)
    with pytest.raises(PermissionDenied):
        await server.call("update", f"{NAS}/{action}", {"revoke": True}, desk)
    assert await server.alive(token)
    assert await session(server, credential)


async def test_a_revocation_that_would_leave_batch_tokens_is_denied(server):
    await add(server)
    desk = await token_without(server, "auth/token/revoke-accessor")
    with pytest.raises(PermissionDenied):
        await server.call("update", f"{NAS}/join-code", {"revoke": True}, desk)


async def test_a_new_code_revokes_the_old_credentials_only_on_request(server):
    old = await redeem(server, await add(server))
    unused = await server.call("update", f"{NAS}/join-code")
    token = await session(server, old)
    new = await redeem(server, await server.call("update", f"{NAS}/join-code", {"revoke": True}))
    assert not await server.alive(token)
    for credential in (old, await redeem(server, unused)):
        with pytest.raises(CaveauError, match="invalid role or secret ID"):
            await session(server, credential)
    assert await server.alive(await session(server, new))


@pytest.mark.parametrize("spelling", [str.lower, str.upper])
async def test_failed_logins_lock_out_other_secret_ids_but_not_a_joined_host(server, spelling):
    joined, plain = await redeem(server, await add(server)), await plain_credential(server)
    for _ in range(6):
        with pytest.raises(CaveauError):
            await session(server, {"role_id": spelling(joined["role_id"]), "secret_id": "guess"})
    assert await session(server, joined)
    with pytest.raises(PermissionDenied):
        await session(server, plain)


async def test_the_last_login_outlives_its_token(server):
    credential = await redeem(server, await add(server))
    assert (await server.call("read", NAS)).data["last_login"] is None
    for seconds in (1, 3600):
        server.clock.advance(seconds)
        await server.call("update", "auth/token/revoke-self", token=await session(server, credential))
        assert (await server.call("read", NAS)).data["last_login"] == rfc3339(server.clock.time())


async def test_the_list_has_all_approles_with_their_access(server):
    assert (await server.call("read", "identity/machine")).data == {"machines": []}
    entity_id = (await add(server, name="pi", policies=["db"])).data["entity_id"]
    await server.call("update", "identity/group", {"name": "hosts", "member_entity_ids": [entity_id]})
    await server.call("update", ROLE, {"token_policies": "backup"})
    await session(server, await plain_credential(server))
    await server.call("update", "sys/auth/other", {"type": "approle"})
    await server.call("update", "auth/other/role/ci")
    nas, pi, ci = (await server.call("read", "identity/machine")).data["machines"]
    assert (nas["name"], nas["policies"], nas["last_login"]) == ("nas", ["backup"], rfc3339(server.clock.time()))
    assert (pi["grants"], pi["policies"], pi["groups"]) == ({"kv/immich": "reader"}, ["db"], ["hosts"])
    assert ci == (await server.call("read", "identity/machine/ci", {"mount": "other"})).data


async def test_the_list_says_what_the_caller_may_not_see(server):
    await session(server, await redeem(server, await add(server)))
    for path in (ROLE, "auth/approle/*"):
        response = await server.call("read", "identity/machine", token=await token_without(server, path))
        assert not response.data["machines"]
        assert "may be incomplete" in response.warnings[0]
    await server.policy("roles", allow(NAS, ROLE))
    nas = (await server.call("read", NAS, token=await server.token(["roles"]))).data
    assert (nas["incomplete"], nas["grants"], nas["entity_id"], nas["last_login"]) == (True, {}, "", None)


async def test_limits_are_reported(server, monkeypatch):
    monkeypatch.setattr(machines, "_MAX_LISTED_MACHINES", 1)
    monkeypatch.setattr(machines, "_MAX_REVOKED_SECRET_IDS", 2)
    await add(server)
    await add(server, name="pi", grants={})
    listed = await server.call("read", "identity/machine")
    assert len(listed.data["machines"]) == 1
    assert "Only the first 1" in listed.warnings[0]
    for _ in range(2):
        await plain_credential(server)
    with pytest.raises(InvalidRequest, match="more than 2 secret IDs"):
        await server.call("update", f"{NAS}/join-code", {"revoke": True})


@pytest.mark.parametrize("token_type", ["service", "batch"])
async def test_removing_ends_all_access_and_lists_the_secrets_to_rotate(server, token_type):
    credential = await redeem(server, await add(server))
    await server.call("update", ROLE, {"token_type": token_type})
    token = await session(server, credential)
    response = await server.call("update", f"{NAS}/remove")
    assert (response.data["readable_secrets"], response.data["not_revoked"]) == (["kv/immich"], [])
    assert not response.warnings
    with pytest.raises(NotFound, match="no machine named nas"):
        await server.call("update", f"{NAS}/remove")
    await add(server)  # The name is free again, and the old host gains nothing from that.
    await server.reap()
    for path in ("kv/immich", "auth/token/lookup-self"):
        with pytest.raises(PermissionDenied):
            await server.call("read", path, token=token)
    with pytest.raises(CaveauError, match="invalid role or secret ID"):
        await session(server, credential)


async def test_a_role_that_never_logged_in_gets_a_code_and_can_be_removed(server):
    await server.call("update", ROLE, {"token_policies": "backup", "secret_id_ttl": "1h"})
    assert "secret_id_ttl" in (await server.call("update", f"{NAS}/join-code", {"revoke": True})).warnings[0]
    assert "not listed. Its policies were: backup" in (await server.call("update", f"{NAS}/remove")).warnings[0]
    with pytest.raises(NotFound):
        await server.call("read", ROLE)


@pytest.mark.parametrize("logs_in_again", [False, True])
@pytest.mark.parametrize(("action", "data"), [("remove", {}), ("join-code", {"revoke": True})])
async def test_tokens_from_an_earlier_role_id_are_revoked(server, action, data, logs_in_again):
    credential = await redeem(server, await add(server))
    tokens = [await session(server, credential)]
    await server.call("update", f"{ROLE}/role-id", {"role_id": "new"})
    if logs_in_again:
        tokens.append(await session(server, credential | {"role_id": "new"}))
    other = await session(server, await redeem(server, await add(server, name="pi")))
    report = (await server.call("update", f"{NAS}/{action}", data)).data
    assert (report["name"], report["readable_secrets"], report["revoked_sessions"]) == (
        "nas",
        ["kv/immich"],
        len(tokens),
    )
    assert not any([await server.alive(token) for token in tokens])
    assert await server.alive(other)


async def test_a_code_ends_with_the_user_who_created_its_issuers_token(server):
    ann = await add_user(server, "ann", allow("*"))
    await server.call("update", "auth/token/roles/job", {"allowed_entity_aliases": "*"})
    await server.policy("default", allow("*"))
    job = await server.token(by=await log_in(server, "ann"), at="auth/token/create/job", entity_alias="job")
    code = await add(server, job, grants={})
    assert code.data["expire_time"] == rfc3339(server.clock.time() + 3600)
    await server.call("update", f"identity/entity/id/{ann}/offboard")
    with pytest.raises(InvalidRequest, match="not valid"):
        await redeem(server, code)


async def test_a_damaged_entity_of_another_machine_does_not_block_a_removal(server):
    await add(server)
    other = (await add(server, name="pi")).data["entity_id"]
    await damage(server, server.tenant.identity.entities.path + other)
    assert (await server.call("update", f"{NAS}/remove")).data["name"] == "nas"


async def test_removing_names_the_other_engines_that_the_machine_could_use(server):
    for engine in ("database", "transit"):
        await server.call("update", f"sys/mounts/{engine}", {"type": engine})
    await server.policy("shop", allow("database/static-creds/shop"))
    await add(server, policies=["shop"])
    for action, data in (("join-code", {"revoke": True}), ("remove", {})):
        assert "permissions at database/, where" in (await server.call("update", f"{NAS}/{action}", data)).warnings[0]


@pytest.mark.parametrize(("action", "data"), [("remove", {}), ("join-code", {"revoke": True})])
async def test_tokens_from_a_deleted_alias_are_reported(server, action, data):
    token = await session(server, await redeem(server, await add(server)))
    (alias,) = (await server.call("read", "identity/entity/name/machine-nas")).data["aliases"]
    await server.call("delete", f"identity/entity-alias/id/{alias['id']}")
    warning = (await server.call("update", f"{NAS}/{action}", data)).warnings[0]
    assert "machine-nas were not revoked" in warning
    await server.call("update", warning.split()[-1])
    assert not await server.alive(token)


async def test_removing_keeps_a_user_who_shares_the_entity(server):
    ann, added = await add_user(server, "ann", allow("kv/bank")), await add(server, grants={})
    merge = {"from_entity_ids": [added.data["entity_id"]], "to_entity_id": ann}
    await server.call("update", "identity/entity/merge", merge)
    machine, user = await session(server, await redeem(server, added)), await log_in(server, "ann")
    await server.policy("default", allow("sys/events/*", "auth/token/lookup-self") + EVENTS)
    for name, token in (("machine", machine), ("user", user)):
        hook = {"url": "http://127.0.0.1:1/", "event_types": ["none/*"]}
        await server.call("update", f"sys/events/webhooks/{name}", hook, token)
    response = await server.call("update", f"{NAS}/remove")
    assert response.data["disabled_webhooks"] == ["sys/events/webhooks/machine"]
    assert response.data["readable_secrets"] == ["kv/bank"]
    assert "were kept" in response.warnings[0]
    assert await server.alive(user)
    assert not await server.alive(machine)


async def test_a_kubernetes_secrets_engine_does_not_prevent_a_removal(server):
    await server.call("update", "sys/mounts/kubernetes", {"type": "kubernetes"})
    await server.call("update", "identity/machine", {"name": "other", "address": "https://vault.example"})
    assert [each["name"] for each in (await server.call("read", "identity/machine")).data["machines"]] == ["other"]
    response = await server.call("update", "identity/machine/other/remove")
    assert (response.data["not_revoked"], response.warnings) == ([], [])
