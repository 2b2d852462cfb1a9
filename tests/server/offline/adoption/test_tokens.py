"""Migrated tokens keep working, in every form that clients may hold."""

from typing import Any

import pytest
from caveau.common.errors import CaveauError, InvalidRequest, PermissionDenied
from caveau.framework import Auth, Engine, Request
from caveau.server.mounts.mounts import MountEntry
from caveau.tests.server.harness import Server, enable
from caveau.tests.server.offline.adoption.old_tokens import CREATED, NOW, SECOND, accessor, batch, name, signed, token
from caveau.tests.server.snapshots.snapshotting import on_disk, restore, save
from caveau.tests.support.adopting import adopt

ID, VAULT_ID, CUSTOM_ID = "s." + "a" * 24, "hvs." + "b" * 24, "chosen-by-a-user"


@pytest.fixture
async def server():
    server = await Server().start()
    yield server
    await server.core.stop()


async def lookup_self(server: Server, text: str) -> dict[str, Any]:
    return (await server.call("read", "auth/token/lookup-self", token=text)).data


async def test_token_lookup_returns_the_same_fields(server):
    await adopt(server, token(
        ID, ttl=7200, renewed=CREATED + 60, accessor="A" * 24, policies=["app", "default"], meta={"a": "b"}, num_uses=5,
        display_name="token-svc", explicit_max_ttl=9000 * SECOND, period=7200 * SECOND, role="ci",
        bound_cidrs=["127.0.0.0/8"], path="auth/token/create/ci",
    ))  # fmt: skip
    assert await lookup_self(server, ID) == {
        "accessor": "A" * 24, "creation_time": CREATED, "creation_ttl": 7200, "display_name": "token-svc",
        "entity_id": "", "expire_time": "2025-06-15T16:57:40Z", "explicit_max_ttl": 9000, "id": ID,
        "issue_time": "2025-06-15T14:56:40.25Z", "last_renewal": "2025-06-15T14:57:40Z",
        "last_renewal_time": CREATED + 60, "meta": {"a": "b"}, "num_uses": 4, "orphan": True,
        "path": "auth/token/create/ci", "period": 7200, "policies": ("app", "default"), "renewable": True, "role": "ci",
        "ttl": 7200 - 540, "type": "service", "bound_cidrs": ["127.0.0.0/8"],
    }  # fmt: skip


async def test_legacy_field_names_are_migrated(server):
    entries = token(
        ID, display_name="", num_uses=0, creation_time=0, DisplayName="old", NumUses=3, CreationTime=CREATED
    )
    await adopt(server, entries)
    lookup = await lookup_self(server, ID)
    assert (lookup["display_name"], lookup["num_uses"], lookup["creation_time"]) == ("old", 2, CREATED)


@pytest.mark.parametrize("text", [ID, VAULT_ID, signed(VAULT_ID), CUSTOM_ID])
async def test_every_form_of_a_token_can_be_looked_up_renewed_and_revoked(server, text):
    await adopt(server, token(ID) | token(VAULT_ID) | token(CUSTOM_ID), server_version="1.13.2")
    assert (await lookup_self(server, text))["id"] == text
    renewed = await server.call("update", "auth/token/renew-self", {"increment": 7200}, token=text)
    assert renewed.auth["lease_duration"] == 7200
    await server.call("update", "auth/token/revoke", {"token": text})
    with pytest.raises(PermissionDenied):
        await lookup_self(server, text)


async def test_both_forms_of_a_token_share_one_use_count(server):
    await adopt(server, token(VAULT_ID, num_uses=2))
    await lookup_self(server, signed(VAULT_ID))
    await lookup_self(server, VAULT_ID)
    for text in (VAULT_ID, signed(VAULT_ID)):
        with pytest.raises(PermissionDenied):
            await lookup_self(server, text)


@pytest.mark.parametrize(
    "text", ["hvs." + "C" * 91, "hvs.CAES" + "é" * 60, signed("hvs." + "x" * 24), "eyJ.W10." + "a" * 60]
)
async def test_other_long_strings_are_not_tokens(server, text):
    await adopt(server, token(VAULT_ID))
    with pytest.raises(PermissionDenied):
        await lookup_self(server, text)


async def test_accessors_stay_and_are_listed(server):
    uuid = "0e7a6e2c-2a0c-7b6f-9f5c-2b8f7f4f3a11"  # The accessor format of old versions.
    await adopt(server, token(ID) | token(CUSTOM_ID, accessor=uuid))
    new_token = await server.token()
    listed = (await server.call("list", "auth/token/accessors")).data["keys"]
    assert {accessor(ID), uuid, (await server.lookup(new_token))["accessor"]} < set(listed)
    assert len(listed) == 4
    for token_accessor in (accessor(ID), uuid):
        lookup = await server.call("update", "auth/token/lookup-accessor", {"accessor": token_accessor})
        assert lookup.data["accessor"] == token_accessor
        renewed = await server.call(
            "update", "auth/token/renew-accessor", {"accessor": token_accessor, "increment": 60}
        )
        assert renewed.auth["accessor"] == token_accessor
        await server.call("update", "auth/token/revoke-accessor", {"accessor": token_accessor})
    assert not await server.alive(ID)
    assert not await server.alive(CUSTOM_ID)
    assert len((await server.call("list", "auth/token/accessors")).data["keys"]) == 2
    assert not [key for key in await server.plain() if "/sys/token/accessor/" in key]


async def test_child_tokens_are_revoked_with_their_parents(server):
    child, grandchild = "s." + "c" * 24, "s." + "d" * 24
    await adopt(server, token(grandchild, parent=child) | token(child, parent=ID) | token(ID) | token(CUSTOM_ID))
    assert not (await lookup_self(server, child))["orphan"]
    await server.call("update", "auth/token/revoke", {"token": ID})
    assert [await server.alive(token_id) for token_id in (child, grandchild, CUSTOM_ID)] == [False, False, True]


async def test_a_token_keeps_its_expiration_time(server):
    await adopt(server, token(ID, ttl=700) | token(CUSTOM_ID, ttl=500))
    assert not await server.alive(CUSTOM_ID)
    server.clock.advance(99)
    assert await server.alive(ID)
    server.clock.advance(2)
    assert not await server.alive(ID)
    await server.reap()
    assert not [key for key in await server.plain() if "/sys/lease/id/auth/token/create/" in key]


async def test_only_root_tokens_live_without_a_lease(server):
    root = "s." + "r" * 24
    await adopt(server, token(root, ttl=0, lease=False, policies=["root"], path="auth/token/root")
                | token(ID, lease=False) | token(CUSTOM_ID, num_uses=-1))  # fmt: skip
    assert [await server.alive(skipped) for skipped in (root, ID, CUSTOM_ID)] == [True, False, False]
    assert (await lookup_self(server, root))["expire_time"] is None


async def test_leases_of_tokens_keep_their_ids(server):
    await adopt(server, token(ID) | token(CUSTOM_ID))
    id_ = f"auth/token/create/{name(ID)}"
    lookup = (await server.call("update", "sys/leases/lookup", {"lease_id": id_})).data
    assert (lookup["id"], lookup["ttl"], lookup["path"]) == (id_, 3000, "auth/token/create")
    assert name(ID) in (await server.call("list", "sys/leases/lookup/auth/token/create")).data["keys"]
    await server.call("update", "sys/leases/revoke", {"lease_id": id_})
    assert not await server.alive(ID)
    await server.call("update", "sys/leases/revoke-prefix/auth/token/create")
    assert not await server.alive(CUSTOM_ID)


async def test_tidying_leaves_valid_leases(server):
    await adopt(server, token(ID))
    assert await server.tenant.revocations.tidy() == 0
    assert await server.alive(ID)


class Login(Engine):
    """An auth method that needs the username to renew a token."""

    def adopted_login(self, internal: Any, meta: Any) -> Any:
        return {"user": meta["username"], "role": internal["role"]}

    async def renew_login(self, req: Request, auth: Auth) -> Auth:
        if auth.internal != {"user": "ann", "role": "web"}:
            raise InvalidRequest(f"unknown: {auth.internal}")
        auth.ttl = 1234
        return auth


async def test_renewals_still_go_through_the_auth_method(server):
    server.core.core_engines["login"] = Login
    await enable(server.tenant, MountEntry.new("login/", "login", table="auth"))
    fields = {"path": "auth/login/login/ann", "meta": {"username": "ann"}}
    await adopt(server, token(ID, auth={"internal_data": {"role": "web"}}, **fields))
    response = await server.call("update", "auth/token/renew-self", token=ID)
    assert response.auth["lease_duration"] == 1234


async def test_token_roles(server):
    await adopt(server, {"sys/token/roles/ci": {
        "token_bound_cidrs": None, "token_explicit_max_ttl": 0, "token_period": 86400 * SECOND, "token_type": 3,
        "token_num_uses": 0, "token_no_default_policy": True, "name": "ci", "allowed_policies": ["app"],
        "disallowed_policies": [], "allowed_policies_glob": ["x*"], "disallowed_policies_glob": [], "orphan": True,
        "period": 0, "path_suffix": "", "renewable": True, "explicit_max_ttl": 60 * SECOND, "bound_cidrs": None,
        "allowed_entity_aliases": None,
    }})  # fmt: skip
    role = (await server.call("read", "auth/token/roles/ci")).data
    expected = {"token_period": 86400, "token_explicit_max_ttl": 60, "explicit_max_ttl": 60, "orphan": True,
                "token_type": "default-service", "allowed_policies": ("app",), "allowed_policies_glob": ("x*",),
                "renewable": True, "allowed_entity_aliases": None, "token_no_default_policy": True}  # fmt: skip
    assert {key: role[key] for key in expected} == expected
    created = await server.call("update", "auth/token/create/ci")
    assert (created.auth["token_policies"], created.auth["orphan"]) == (("app",), True)


async def test_tokens_and_roles_with_unknown_restrictions_are_skipped(server):
    role = {"name": "ci", "orphan": True, "allowed_moons": ["io"]}
    report = await adopt(server, {**token(ID, bound_moons=["io"]), "sys/token/roles/ci": role})
    assert {skipped.reason for skipped in report.warnings} == {
        f"migrating it would grant more access than before, because this server does not support {name}"
        for name in ("allowed_moons", "bound_moons")
    }
    with pytest.raises(PermissionDenied):
        await lookup_self(server, ID)


@pytest.mark.parametrize("prefix", ["b.", "hvb."])
async def test_batch_tokens_work_until_they_expire(server, prefix):
    await adopt(server, {})
    text = batch(prefix, f6=[{1: "a", 2: "b"}], f15=["127.0.0.0/8"])
    lookup = await lookup_self(server, text)
    assert (lookup["type"], lookup["ttl"], lookup["meta"], lookup["policies"]) == (
        "batch",
        3000,
        {"a": "b"},
        ("default",),
    )
    assert lookup["bound_cidrs"] == ["127.0.0.0/8"]
    with pytest.raises(InvalidRequest, match="batch tokens cannot be revoked"):
        await server.call("update", "auth/token/revoke", {"token": text})
    server.clock.advance(3000)
    with pytest.raises(PermissionDenied):
        await lookup_self(server, text)


async def test_a_batch_token_is_revoked_with_its_parent(server):
    await adopt(server, token(ID))
    text = batch(f3=ID)
    assert not (await lookup_self(server, text))["orphan"]
    await server.call("update", "auth/token/revoke", {"token": ID})
    with pytest.raises(PermissionDenied):
        await lookup_self(server, text)


@pytest.mark.parametrize(
    "text", [batch()[:-2], batch(f16="abcdef"), batch() + ".abcdef", "b.", "b.AAAA", "b.é", "hvb.AAAA"]
)
async def test_invalid_batch_tokens_are_rejected(server, text):
    await adopt(server, {})
    with pytest.raises(PermissionDenied):
        await lookup_self(server, text)


async def test_partially_migrated_tokens_are_reported(server):
    report = await adopt(server, token(ID, policies=["control-group"]) | token(CUSTOM_ID, inline_policy="path {}"))
    assert {skipped.path: skipped.reason for skipped in report.warnings} == {
        f"auth/token/accessors/{accessor(ID)}": "the token belongs to a pending control group request, "
        "which must be submitted "
        "again",
        f"auth/token/accessors/{accessor(CUSTOM_ID)}": "the token was migrated without its inline policy",
    }
    assert report.migrated == {"auth/token/": 1}


async def test_an_unknown_form_of_a_token_is_reported(server):
    report = await adopt(server, token(ID, explicit_max_ttl="long") | token(CUSTOM_ID))
    assert [(skipped.path, skipped.reason) for skipped in report.warnings] == [
        (f"auth/token/accessors/{accessor(ID)}", "its data has an unknown format")
    ]
    assert await server.alive(CUSTOM_ID)


async def test_everything_is_still_there_after_a_restart(server):
    await adopt(server, token(VAULT_ID) | token(ID, policies=["root"]))
    await server.seal()
    await server.unseal()
    assert (await lookup_self(server, signed(VAULT_ID)))["accessor"] == accessor(VAULT_ID)
    assert (await lookup_self(server, batch()))["type"] == "batch"
    lookup = await server.call("update", "auth/token/lookup-accessor", {"accessor": accessor(VAULT_ID)}, token=ID)
    assert lookup.data["creation_time"] == CREATED < NOW


async def test_everything_is_still_there_after_a_restore(tmp_path):
    async with on_disk("sqlite", tmp_path) as server:
        await adopt(server, token(VAULT_ID))
        saved = await save(server)
        await server.call("update", "auth/token/revoke", {"token": VAULT_ID})
        await restore(server, saved)
        for text in (VAULT_ID, signed(VAULT_ID), batch(f3=VAULT_ID)):
            assert await server.alive(text)
        listed = (await server.call("list", "auth/token/accessors")).data["keys"]
        assert accessor(VAULT_ID) in listed


async def test_an_unknown_accessor_is_a_client_error(server):
    for text in ("A" * 24, "A" * 24 + ".abcdef", "a/b", "\0", ""):
        with pytest.raises(CaveauError) as error:
            await server.call("update", "auth/token/lookup-accessor", {"accessor": text})
        assert error.value.status < 500
