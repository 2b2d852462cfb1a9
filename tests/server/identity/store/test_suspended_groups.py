"""Disabling an auth method ends what its external groups allow, but not what they require or deny."""

from contextlib import nullcontext, suppress

import jwt
import pytest
from caveau.common.errors import PermissionDenied, StorageDamaged
from caveau.tests.server.damaging import damage
from caveau.tests.server.harness import Server
from caveau.tests.server.identity.accounts import PASSWORD, add_user, allow, log_in
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

KEY = ec.generate_private_key(ec.SECP256R1())
STAFF = "identity/group/name/staff"


class Office(Server):
    """Ann has a password, and logs in through an identity provider that puts her in the external group ``staff``."""

    async def write(self, path, /, **data):
        return (await self.call("update", path, data)).data

    async def log_in_with_sso(self, *groups):
        claims = {"sub": "ann", "aud": "caveau", "groups": groups, "nbf": 1, "exp": 2**32}
        await self.call("update", "auth/sso/login", {"role": "any", "jwt": jwt.encode(claims, KEY, "ES256")}, "")

    async def require_mfa(self, group):
        method = (await self.write("identity/mfa/method/totp", issuer="home"))["method_id"]
        await self.write("identity/mfa/method/totp/admin-generate", method_id=method, entity_id=self.ann)
        await self.write("identity/mfa/login-enforcement/staff", mfa_method_ids=method, identity_group_ids=group)

    async def needs_mfa(self):
        login = await self.call("update", "auth/userpass/login/ann", {"password": PASSWORD}, "")
        return bool(login.auth.get("mfa_requirement"))

    async def readable(self):
        token, names = await log_in(self, "ann"), []
        for name in ("own", "staff", "denied"):
            with suppress(PermissionDenied):
                names += [name] if await self.call("read", f"kv/{name}", token=token) else []
        return names

    async def restore(self):
        (id_,) = (await self.call("list", "sys/deletions")).data["keys"]
        await self.write(f"sys/deletions/{id_}/restore")


@pytest.fixture
async def server():
    server = await Office(keep_deleted_for=3600).start(("kv",))
    for name in ("own", "staff", "denied"):
        await server.write(f"kv/{name}", value="a")
    server.ann = await add_user(server, "ann", allow("kv/own", "kv/denied"))
    await server.write("sys/auth/sso", type="jwt")
    public_key = KEY.public_key().public_bytes(Encoding.PEM, PublicFormat.SubjectPublicKeyInfo).decode()
    await server.write("auth/sso/config", jwt_validation_pubkeys=[public_key], jwt_supported_algs="ES256")
    role = {"role_type": "jwt", "user_claim": "sub", "groups_claim": "groups", "bound_audiences": "caveau"}
    await server.write("auth/sso/role/any", **role)
    await server.policy("staff", allow("kv/staff") + 'path "kv/denied" { capabilities = ["deny"] }')
    server.staff = (await server.write(STAFF, type="external", policies="staff"))["id"]
    accessor = server.tenant.router["auth/sso/"].entry.accessor
    alias = await server.write("identity/group-alias", name="staff", mount_accessor=accessor, canonical_id=server.staff)
    server.group_alias = alias["id"]
    await server.write("identity/entity-alias", name="ann", mount_accessor=accessor, canonical_id=server.ann)
    await server.log_in_with_sso("staff")
    yield server
    await server.core.stop()


@pytest.mark.parametrize("through_parent", [False, True])
async def test_the_password_alone_does_not_log_in_after_the_method_is_disabled(server, through_parent):
    parent = (await server.write("identity/group/name/all", member_group_ids=server.staff))["id"]
    await server.require_mfa(parent if through_parent else server.staff)
    await server.call("delete", "sys/auth/sso")
    assert await server.needs_mfa()
    entity = (await server.call("read", f"identity/entity/id/{server.ann}")).data
    assert (entity["group_ids"] or [], set(entity["suspended_group_ids"])) == ([], {server.staff, parent})


async def test_the_group_denies_as_before_and_allows_nothing(server):
    assert await server.readable() == ["own", "staff"]
    await server.call("delete", "sys/auth/sso")
    assert await server.readable() == ["own"]
    await server.restore()
    assert await server.readable() == ["own"]
    await server.log_in_with_sso("staff")
    assert await server.readable() == ["own", "staff"]


async def test_a_deny_rule_still_has_the_name_of_the_group_in_its_template(server):
    await server.write("kv/staff", value="a")
    template = f"kv/{{{{identity.groups.ids.{server.staff}.name}}}}"
    await server.policy("ann", allow("kv/*") + f'path "{template}" {{ capabilities = ["deny"] }}')
    await server.call("delete", "sys/auth/sso")
    assert await server.readable() == ["own"]


@pytest.mark.parametrize("path", ["kv/staff", "kv/{{identity.groups.ids.ID.name}}"])
async def test_a_rule_that_allows_less_than_a_wider_one_still_overrides_it(server, path):
    await server.policy("ann", allow("kv/*"))
    await server.policy("staff", f'path "{path.replace("ID", server.staff)}" {{ capabilities = ["read"] }}')
    await server.call("delete", "sys/auth/sso")
    token = await log_in(server, "ann")
    assert await server.readable() == ["own", "staff", "denied"]
    await server.call("update", "kv/own", {"value": "b"}, token)
    with pytest.raises(PermissionDenied):
        await server.call("update", "kv/staff", {"value": "b"}, token)


async def log_in_without_the_group(server):
    await server.restore()
    await server.log_in_with_sso()


async def delete_the_group(server):
    await server.call("delete", STAFF)


async def delete_its_alias(server):
    await server.call("delete", f"identity/group-alias/id/{server.group_alias}")
    await server.needs_mfa()  # As in Vault, the members of such a group leave it at their next login.


@pytest.mark.parametrize("end", [log_in_without_the_group, delete_the_group, delete_its_alias])
async def test_the_restrictions_end_when_somebody_removes_them(server, end):
    await server.require_mfa(server.staff)
    await server.call("delete", "sys/auth/sso")
    await end(server)
    assert not await server.needs_mfa()
    assert await server.readable() == ["own", "denied"]


async def test_a_merge_carries_the_restrictions_along(server):
    await server.call("delete", "sys/auth/sso")
    target = (await server.write("identity/entity", policies="ann"))["id"]
    await server.write("identity/entity/merge", from_entity_ids=server.ann, to_entity_id=target)
    assert await server.readable() == ["own"]


async def test_a_damaged_record_lifts_nothing(server):
    await server.call("delete", "sys/auth/sso")
    await damage(server, f"suspended-groups/{server.ann}")
    with pytest.raises(StorageDamaged):
        await server.readable()


@pytest.mark.parametrize("is_template", [False, True])
@pytest.mark.parametrize("restriction", ['min_wrapping_ttl = "1s"', 'required_parameters = ["reason"]'])
async def test_a_restricted_path_does_not_become_unrestricted(server, restriction, is_template):
    name = f"{{{{identity.groups.ids.{server.staff}.name}}}}" if is_template else "staff"
    rule = f'path "kv/{name}" {{ capabilities = ["read"] {restriction} }}'
    await server.policy("ann", allow("kv/*") + rule * is_template)
    await server.policy("staff", "# none" if is_template else rule)
    assert await server.readable() == ["own", "denied"]
    await server.call("delete", "sys/auth/sso")
    assert await server.readable() == ["own", "denied"]


async def test_the_group_no_longer_widens_the_allowed_parameters(server):
    for name in ("ann", "staff"):
        await server.policy(
            name, f'path "kv/own" {{ capabilities = ["update"] allowed_parameters = {{value = ["{name}"]}} }}'
        )
    await server.call("delete", "sys/auth/sso")
    token = await log_in(server, "ann")
    await server.call("update", "kv/own", {"value": "ann"}, token)
    with pytest.raises(PermissionDenied):
        await server.call("update", "kv/own", {"value": "staff"}, token)


@pytest.mark.parametrize("own_filter", ["", "{{ .path }}{{ .key }}", "{{ .path }}/{{ .key }}"])
async def test_a_list_hides_what_the_group_has_hidden(server, own_filter):
    listing = 'path "kv/%s" { capabilities = ["read", "list"] %s }\n'
    setting = 'list_scan_response_keys_filter_path = "%s"'
    await server.policy("ann", listing % ("*", own_filter and setting % own_filter))
    await server.policy(
        "staff", listing % ("", setting % "{{ .path }}{{ .key }}") + 'path "kv/staff" { capabilities = ["update"] }'
    )
    await server.call("delete", "sys/auth/sso")
    token = await log_in(server, "ann")
    with pytest.raises(PermissionDenied) if "/" in own_filter else nullcontext():  # One of two filters would be lost.
        assert (await server.call("list", "kv/", token=token)).data["keys"] == ["denied", "own"]


async def test_every_view_of_the_users_access_agrees(server):
    events = 'path "kv/%s" { capabilities = ["read", "list", "subscribe"] subscribe_event_types = ["%s"] }\n'
    await server.policy("ann", events % ("*", "*"))
    await server.policy("staff", events % ("staff", "kv-v1/write") + 'path "kv/denied" { capabilities = ["deny"] }')
    await server.write(f"sys/grants/entity/id/{server.ann}", grants={"kv/": "reader"})
    await server.call("delete", "sys/auth/sso")
    token = await log_in(server, "ann")
    assert (await server.call("update", "sys/capabilities-self", {"paths": "kv/denied"}, token)).data["kv/denied"] == [
        "deny"
    ]
    assert "kv/" in (await server.call("read", "sys/internal/ui/mounts", token=token)).data["secret"]
    assert "kv/" in (await server.call("read", "sys/internal/ui/resultant-acl", token=token)).data["glob_paths"]
    acl = await server.tenant.acl(await server.tenant.tokens.lookup(server.tenant.store, token))
    assert [acl.may_subscribe("kv/staff", f"kv-v1/{kind}") for kind in ("write", "delete")] == [True, False]
    assert (acl.is_uniform("kv/"), acl.is_uniform("kv/folder/"), acl.allow("read", "kv/denied").allowed) == (
        False,
        True,
        False,
    )
    assert acl.deny_rules().find("kv/denied")
    assert acl.kv_grant_sources("read", "kv/own")
    route = server.tenant.router["kv/"].engine.routes[0]
    assert not acl.decide_without_body("read", "kv/denied", route).allowed


async def test_a_restriction_denies_no_more_than_it_did(server):
    await server.policy("ann", allow("*"))
    await server.policy("staff", 'path "kv/*" { capabilities = ["read", "list"] pagination_limit = 1000 }')
    await server.call("delete", "sys/auth/sso")
    assert await server.readable() == ["own", "staff", "denied"]


@pytest.mark.parametrize(
    ("old", "new"),
    [
        ('"kv/team/staff" { capabilities = ["deny"] }', 'capabilities = ["update"] denied_parameters = {"x" = []}'),
        ('"kv/*" { capabilities = ["read"] min_wrapping_ttl = "1s" }', 'capabilities = ["list"]'),
    ],
)
async def test_a_move_does_not_free_a_grant_for_the_time_after_the_restore(server, old, new):
    await server.write("kv/team/staff", value="a")
    await server.write(f"sys/grants/entity/id/{server.ann}", grants={"kv/team/": "reader"})
    await server.policy("staff", f'path {old} path "kv/crew/*" {{ {new} }}')
    for alias in (await server.call("read", f"identity/entity/id/{server.ann}")).data["aliases"][1:]:
        await server.call("delete", f"identity/entity-alias/id/{alias['id']}")  # Its logins could add any policy.
    await server.call("delete", "sys/auth/sso")
    await server.write("sys/move", **{"from": "kv/team/", "to": "kv/crew/"})
    await server.restore()
    accessor = server.tenant.router["auth/sso/"].entry.accessor
    await server.write("identity/entity-alias", name="ann", mount_accessor=accessor, canonical_id=server.ann)
    await server.log_in_with_sso("staff")
    with pytest.raises(PermissionDenied):
        await server.call("read", "kv/crew/staff", token=await log_in(server, "ann"))


@pytest.mark.parametrize("is_template", [False, True])
async def test_a_move_does_not_take_a_grant_out_from_under_the_deny_rule(server, is_template):
    await server.write("kv/team/staff", value="a")
    name = f"{{{{identity.groups.ids.{server.staff}.name}}}}" if is_template else "staff"
    await server.policy("ann" if is_template else "staff", f'path "kv/team/{name}" {{ capabilities = ["deny"] }}')
    await server.write(f"sys/grants/entity/id/{server.ann}", grants={"kv/team/": "reader"})
    await server.call("delete", "sys/auth/sso")
    for alias in (await server.call("read", f"identity/entity/id/{server.ann}")).data["aliases"][1:]:
        await server.call("delete", f"identity/entity-alias/id/{alias['id']}")
    await server.write("sys/move", **{"from": "kv/team/", "to": "kv/crew/"})
    with pytest.raises(PermissionDenied):
        await server.call("read", "kv/crew/staff", token=await log_in(server, "ann"))


async def test_a_new_grant_does_not_cover_an_earlier_deletion_during_a_suspension(server):
    await server.write("sys/mounts/v2", type="kv-v2")
    await server.write("v2/data/app", data={"a": "b"})
    await server.call("delete", "v2/metadata/app")
    await server.call("delete", "sys/auth/sso")
    server.clock.advance(1)
    await server.write(f"sys/grants/entity/id/{server.ann}", grants={"v2/": "editor"})
    with pytest.raises(PermissionDenied, match="deleted before you were granted"):
        await server.call("update", "v2/restore/app", token=await log_in(server, "ann"))
