"""Control groups: requests that are held until other users approve them."""

import asyncio
from dataclasses import replace
from functools import partial
from unittest.mock import AsyncMock

import pytest
from caveau.common.errors import (
    CaveauError,
    InvalidRequest,
    NotFound,
    PermissionDenied,
)
from caveau.framework.formats import jsontext
from caveau.server.access.approvals import control_group
from caveau.server.access.requests.request import CoreRequest, LogicalRequest

RULES = """
path "kv-v1/*" {
  capabilities = ["create", "read", "update", "list"]
  control_group = {
    ttl = "4h"
    factor "managers" {
      controlled_capabilities = ["create", "read", "update"]
      identity { group_names = ["Managers"]  approvals = 1 }
    }
  }
}
path "sys/control-group/*" { capabilities = ["update"] }
"""


def rule(path, capabilities, factor):
    return f'path "{path}" {{ capabilities = ["{capabilities}"] control_group {{ {factor} }} }}'


class People:
    """Creates entities, tokens for them, and groups."""

    def __init__(self, server):
        self.server = server
        self.ids = {}

    async def start(self):
        self.accessor = (await self.server.call("read", "sys/auth/token")).data["accessor"]
        await self.server.call("update", "auth/token/roles/r", {"allowed_entity_aliases": ["*"]})
        await self.server.policy("p", RULES)
        await self.server.call("update", "kv-v1/a", {"x": "1"})
        return self

    async def token(self, name, policies=("p",), **params):
        if name not in self.ids:
            entity = await self.server.call("update", "identity/entity", {"name": name})
            self.ids[name] = entity.data["id"]
            alias = {"name": name, "canonical_id": self.ids[name], "mount_accessor": self.accessor}
            await self.server.call("update", "identity/entity-alias", alias)
        return await self.server.token(list(policies), at="auth/token/create/r", entity_alias=name, **params)

    async def group(self, name, *members, **params):
        ids = [self.ids[member] for member in members]
        created = await self.server.call("update", "identity/group", {"name": name, "member_entity_ids": ids, **params})
        return created.data["id"]

    async def waiting(self):
        """Create a held request by Ann. Return her token, that of the manager Bob, and the wrapping token and
        accessor.
        """
        requester, approver = await self.token("ann"), await self.token("bob")
        await self.group("managers", "bob")
        return requester, approver, *assert_held(await self.server.call("read", "kv-v1/a", token=requester))


@pytest.fixture
async def people(server):
    return await People(server).start()


def response_data(response):
    """Return the response data as plain values. KV returns it as raw JSON."""
    return jsontext.loads(jsontext.dumps(response.data))


def assert_held(response):
    """Assert that the request was held for approval, and return its wrapping token and accessor."""
    assert response.data is None
    return response.wrap_info.token, response.wrap_info.accessor


async def authorize(server, token, accessor):
    return (await server.call("update", "sys/control-group/authorize", {"accessor": accessor}, token)).data["approved"]


async def assert_not_counted(server, token, accessor, why):
    """Assert that the approval is not counted, with a warning that contains ``why``."""
    response = await server.call("update", "sys/control-group/authorize", {"accessor": accessor}, token)
    assert not response.data["approved"]
    assert why in response.warnings[0]


async def unwrap(server, token, by=None):
    if by is None:
        return await server.call("update", "sys/wrapping/unwrap", {}, token)
    return await server.call("update", "sys/wrapping/unwrap", {"token": token}, by)


async def assert_needs_approval(server, token, by=None):
    """Assert that unwrapping is denied because approvals are missing."""
    with pytest.raises(PermissionDenied, match="needs further approval"):
        await unwrap(server, token, by)


@pytest.mark.parametrize("by_itself", [True, False])
async def test_a_response_waits_for_approval_and_is_returned_once(server, people, by_itself):
    requester, approver = await people.token("ann"), await people.token("bob")
    await people.group("managers", "bob")
    response = await server.call("read", "kv-v1/a", token=requester)
    token, accessor = assert_held(response)
    assert (response.wrap_info.ttl, response.wrap_info.creation_path) == (4 * 3600, "kv-v1/a")
    by = None if by_itself else requester
    await assert_needs_approval(server, token, by)
    await assert_needs_approval(server, token, by)
    assert await authorize(server, approver, accessor)
    assert response_data(await unwrap(server, token, by)) == {"x": "1"}
    with pytest.raises(InvalidRequest, match="not valid or does not exist"):
        await unwrap(server, token, by)


async def test_a_write_is_carried_out_when_it_is_unwrapped(server, people):
    requester, approver = await people.token("ann"), await people.token("bob")
    await people.group("managers", "bob")
    token, accessor = assert_held(await server.call("update", "kv-v1/new", {"n": 12345678901234567890123}, requester))
    await authorize(server, approver, accessor)
    with pytest.raises(NotFound):
        await server.call("read", "kv-v1/new")
    await unwrap(server, token, requester)
    assert response_data(await server.call("read", "kv-v1/new")) == {"n": 12345678901234567890123}


async def test_approvers_see_the_held_request(server, people):
    requester, approver = await people.token("ann"), await people.token("bob")
    await people.group("managers", "bob")
    _, accessor = assert_held(await server.call("update", "kv-v1/new", {"x": "2"}, requester))
    details = await server.call("update", "sys/control-group/request", {"accessor": accessor}, approver)
    assert details.data == {
        "approved": False, "request_operation": "update", "request_path": "kv-v1/new", "request_data": {"x": "2"},
        "request_entity": {"id": people.ids["ann"], "name": "ann"}, "request_display_name": "token",
        "authorizations": [], "request_namespace": "",
    }  # fmt: skip
    await authorize(server, approver, accessor)
    await authorize(server, approver, accessor)
    details = await server.call("update", "sys/control-group/request", {"accessor": accessor}, approver)
    assert details.data["approved"]
    assert details.data["authorizations"] == [{"entity_id": people.ids["bob"], "entity_name": "bob"}]


async def test_only_others_in_the_group_approve(server, people):
    requester, approver, other = [await people.token(name) for name in ("ann", "bob", "eve")]
    await people.group("managers", "ann", "bob")
    token, accessor = assert_held(await server.call("read", "kv-v1/a", token=requester))
    await assert_not_counted(server, requester, accessor, "the request is your own")
    await assert_not_counted(server, other, accessor, "you are not in a group")
    for entityless in (server.root, await server.token(["p"])):
        with pytest.raises(InvalidRequest, match="empty entity ID"):
            await authorize(server, entityless, accessor)
    await assert_needs_approval(server, token, requester)
    assert await authorize(server, approver, accessor)


async def test_a_token_without_an_entity_is_denied_unless_self_authorization_is_allowed(server, people):
    requester = await people.token("ann")
    await people.group("managers", "ann")
    entityless = await server.token(["p"], at="auth/token/create-orphan")
    with pytest.raises(PermissionDenied, match="use a token with an entity"):
        await server.call("read", "kv-v1/a", token=entityless)
    await server.policy("p", RULES.replace("approvals = 1", "self_authorization = true"))
    token, accessor = assert_held(await server.call("read", "kv-v1/a", token=entityless))
    assert await authorize(server, requester, accessor)
    assert (await unwrap(server, token)).data


async def test_a_request_held_by_an_older_version_for_a_token_without_an_entity_gets_no_approval(server, people):
    """Older versions held such requests and accepted approval from anyone."""
    _asker, approver, token, accessor = await people.waiting()
    entry = await server.tenant.tokens.lookup(server.tenant.store, token)

    async def forget_entity(txn):
        waiting = await control_group.load_pending_request(txn, entry)
        txn.put(control_group._key(entry), replace(waiting, entity_id="").dump())

    await server.tenant.store.run(forget_entity)
    await assert_not_counted(server, approver, accessor, "the request may be your own")


async def test_an_approval_with_the_factor_names_of_an_earlier_release_counts(server, people):
    asker, approver, token, accessor = await people.waiting()
    await authorize(server, approver, accessor)
    key = control_group._key(await server.tenant.tokens.lookup(server.tenant.store, token))

    async def add_names(txn):
        stored = jsontext.loads(await txn.get(key))
        stored["approvals"][0]["factors"] = ["ops"]
        txn.put(key, jsontext.dumps(stored))

    await server.tenant.store.run(add_names)
    assert await unwrap(server, token, asker)


async def test_a_policy_can_let_requesters_approve_their_own_requests(server, people):
    requester = await people.token("ann")
    await people.group("managers", "ann")
    await server.policy("p", RULES.replace("approvals = 1", "self_authorization = true"))
    token, accessor = assert_held(await server.call("read", "kv-v1/a", token=requester))
    assert await authorize(server, requester, accessor)
    assert (await unwrap(server, token)).data


async def test_every_factor_needs_its_approvals_of_different_people(server, people):
    tokens = {name: await people.token(name) for name in ("ann", "bob", "cat", "dan")}
    leads = await people.group("leads", "cat", "dan")
    await people.group("managers", member_group_ids=[await people.group("inner", "bob", "cat")])
    two = f'identity {{ group_ids = ["{leads}"] approvals = 2 }}'
    await server.policy("p", RULES.replace("    factor", f'    factor "leads" {{ {two} }}\n    factor'))
    token, accessor = assert_held(await server.call("read", "kv-v1/a", token=tokens["ann"]))
    assert not await authorize(server, tokens["cat"], accessor)  # Counts for both factors.
    assert not await authorize(server, tokens["cat"], accessor)
    assert not await authorize(server, tokens["bob"], accessor)
    await assert_needs_approval(server, token)
    assert await authorize(server, tokens["dan"], accessor)
    assert response_data(await unwrap(server, token)) == {"x": "1"}


async def test_factors_of_all_policies_add_up(server, people):
    requester, bob, cat = [await people.token(name, ("p", "q")) for name in ("ann", "bob", "cat")]
    await people.group("managers", "bob")
    await people.group("leads", "cat")
    await server.policy("q", rule("kv-v1/*", "read", 'factor "q" { identity { group_names = ["leads"] } }'))
    _, accessor = assert_held(await server.call("read", "kv-v1/a", token=requester))
    assert not await authorize(server, bob, accessor)
    assert await authorize(server, cat, accessor)


async def test_only_controlled_capabilities_wait(server, people):
    requester = await people.token("ann")
    assert (await server.call("list", "kv-v1", token=requester)).data == {"keys": ["a"]}
    only_sudo = 'factor "s" { controlled_capabilities = ["sudo"] identity { group_names = ["managers"] } }'
    await server.policy("s", rule("sys/*", 'read", "sudo', only_sudo))
    token = await people.token("bob", ("s",))
    assert (await server.call("read", "sys/host-info", token=token)).data
    assert_held(await server.call("read", "sys/internal/inspect/router/root", token=token))


async def test_root_tokens_need_no_approval(server, people):
    assert (await server.call("read", "kv-v1/a")).data


async def test_an_approval_expires(server, people):
    requester, approver = await people.token("ann"), await people.token("bob")
    await people.group("managers", "bob")
    await server.policy("p", RULES.replace("approvals = 1", 'ttl = "10m"'))
    token, accessor = assert_held(await server.call("read", "kv-v1/a", token=requester))
    assert await authorize(server, approver, accessor)
    server.clock.advance(600)
    await assert_needs_approval(server, token)
    assert await authorize(server, approver, accessor)
    assert (await unwrap(server, token)).data


async def test_an_approval_counts_only_as_long_as_its_approver_could_give_it(server, people):
    """The approval counts again once the approver is eligible again."""
    requester, _, token, accessor = await people.waiting()
    approver = await people.token("bob")
    assert await authorize(server, approver, accessor)
    group, entity = "identity/group/name/managers", "identity/entity/name/bob"
    for path, without, again in (
        (group, {"member_entity_ids": []}, {"member_entity_ids": [people.ids["bob"]]}),
        (entity, {"disabled": True}, {"disabled": False}),
    ):
        await server.call("update", path, without)
        await assert_needs_approval(server, token)
        details = (await server.call("update", "sys/control-group/request", {"accessor": accessor}, requester)).data
        assert (details["approved"], details["authorizations"]) == (False, [])
        await server.call("update", path, again)
    assert (await unwrap(server, token)).data


@pytest.mark.parametrize("into", ["ann", "cat"])
async def test_entities_that_are_merged_after_an_approval_are_one_person(server, people, into):
    """If merged with the requester, the approval is a self-approval. Two merged approvers count once."""
    await server.policy("p", RULES.replace("approvals = 1", "approvals = 2"))
    tokens = {name: await people.token(name) for name in ("ann", "bob", "cat")}
    await people.group("managers", "bob", "cat")
    token, accessor = assert_held(await server.call("read", "kv-v1/a", token=tokens["ann"]))
    assert [await authorize(server, tokens[name], accessor) for name in ("bob", "cat")] == [False, True]
    aliases = (await server.call("read", f"identity/entity/id/{people.ids[into]}")).data["aliases"]
    merged = {"from_entity_ids": [people.ids["bob"]], "to_entity_id": people.ids[into]}
    kept = {"conflicting_alias_ids_to_keep": [aliases[0]["id"]]}
    assert (await server.call("update", "identity/entity/merge", merged | kept)).data is None
    await assert_needs_approval(server, token)


async def test_a_held_request_expires_after_the_control_group_ttl(server, people):
    requester, approver, token, accessor = await people.waiting()
    looked_up = (await server.call("update", "sys/wrapping/lookup", {"token": token}, "")).data
    assert (looked_up["creation_path"], looked_up["creation_ttl"]) == ("kv-v1/a", 4 * 3600)
    server.clock.advance(4 * 3600)
    with pytest.raises(InvalidRequest, match="invalid accessor"):
        await authorize(server, approver, accessor)
    with pytest.raises(InvalidRequest):
        await unwrap(server, token, requester)
    await server.reap()
    assert not [key for key in await server.keys_stored() if key.endswith("control-group")]


async def test_an_approval_does_not_bypass_the_acl(server, people):
    _asker, approver, token, accessor = await people.waiting()
    await authorize(server, approver, accessor)
    await server.policy("p", RULES.replace('"read", "update", "list"]', '"update", "list"]').replace('"read", ', ""))
    with pytest.raises(PermissionDenied):
        await unwrap(server, token)


async def test_a_stricter_policy_applies_to_requests_that_were_already_approved(server, people):
    _asker, approver, token, accessor = await people.waiting()
    await authorize(server, approver, accessor)
    await server.policy("p", RULES.replace("approvals = 1", "approvals = 2"))
    again, _ = assert_held(await unwrap(server, token))
    await assert_needs_approval(server, again)


async def test_a_held_request_fails_after_its_token_is_revoked(server, people):
    requester, approver, token, accessor = await people.waiting()
    await authorize(server, approver, accessor)
    await server.call("update", "auth/token/revoke", {"token": requester})
    with pytest.raises(PermissionDenied):
        await unwrap(server, token)


async def test_a_request_whose_token_is_revoked_cannot_be_approved(server, people):
    requester, approver, _, accessor = await people.waiting()
    status = partial(server.call, "update", "sys/control-group/request", {"accessor": accessor})
    assert "requester_token_invalid" not in (await status()).data
    await server.call("update", "auth/token/revoke", {"token": requester})
    await assert_not_counted(server, approver, accessor, "was revoked")
    assert (await status()).data["requester_token_invalid"]


async def test_a_request_cannot_be_approved_while_its_requester_is_disabled(server, people):
    requester, approver, token, accessor = await people.waiting()
    entity_id = (await server.call("read", "auth/token/lookup-self", token=requester)).data["entity_id"]
    await server.call("update", f"identity/entity/id/{entity_id}", {"disabled": True})
    await assert_not_counted(server, approver, accessor, "requester is disabled")
    assert (await server.call("update", "sys/control-group/request", {"accessor": accessor})).data[
        "requester_token_invalid"
    ]
    await server.call("update", f"identity/entity/id/{entity_id}", {"disabled": False})
    await assert_needs_approval(server, token)
    await authorize(server, approver, accessor)
    await unwrap(server, token)


async def test_the_token_can_do_nothing_else(server, people):
    requester = await people.token("ann")
    for op, path in (("read", "kv-v1/a"), ("read", "cubbyhole/control-group"), ("read", "auth/token/lookup-self")):
        token, _ = assert_held(await server.call("read", "kv-v1/a", token=requester))
        with pytest.raises(PermissionDenied):
            await server.call(op, path, token=token)
        assert not await server.alive(token)
    token, _ = assert_held(await server.call("read", "kv-v1/a", token=requester))
    with pytest.raises(InvalidRequest, match="not valid"):
        await server.call("update", "sys/wrapping/rewrap", {"token": token}, requester)


async def test_an_approved_request_runs_once_even_if_many_unwrap_it(server, people):
    requester, approver = await people.token("ann"), await people.token("bob")
    await people.group("managers", "bob")
    factor = 'factor "m" { identity { group_names = ["managers"] } }'
    await server.policy("t", rule("auth/token/create", "update", factor))
    maker = await people.token("ann", ("p", "t"))
    token, accessor = assert_held(await server.call("update", "auth/token/create", {"policies": ["p"]}, maker))
    await authorize(server, approver, accessor)
    results = await asyncio.gather(
        *(unwrap(server, token, by) for by in (None, requester, None, requester)), return_exceptions=True
    )
    assert sorted(isinstance(result, CaveauError) for result in results) == [False, True, True, True]


async def test_a_request_is_not_held_on_the_last_use_of_its_token(server, people):
    with pytest.raises(PermissionDenied, match="has no uses left"):
        await server.call("read", "kv-v1/a", token=await people.token("ann", num_uses=1))


async def test_wrapping_and_limited_uses_are_kept(server, people):
    requester, approver = await people.token("ann", num_uses=2), await people.token("bob")
    await people.group("managers", "bob")
    token, accessor = assert_held(await server.call("read", "kv-v1/a", token=requester, wrap_ttl=60.0))
    await authorize(server, approver, accessor)
    wrapped = (await unwrap(server, token)).wrap_info
    assert wrapped.ttl == 60
    assert (await unwrap(server, wrapped.token)).data["data"] == {"x": "1"}
    assert not await server.alive(requester)


async def test_approvals_come_from_the_namespace_of_the_policy(server, people):
    approver = await people.token("bob")
    await people.group("managers", "bob")
    await server.call("update", "sys/namespaces/ns")
    await server.call("update", "ns/sys/mounts/kv-v1", {"type": "kv-v1"})
    await server.call("update", "ns/sys/policies/acl/p", {"policy": RULES})
    await server.call("update", "ns/auth/token/roles/r", {"allowed_entity_aliases": ["*"]})
    created = await server.call("update", "ns/auth/token/create/r", {"policies": ["p"], "entity_alias": "cat"})
    token, accessor = assert_held(await server.call("update", "ns/kv-v1/a", {"x": "2"}, created.auth["client_token"]))
    await server.policy("p", RULES + RULES.replace('"kv-v1', '"ns/kv-v1').replace('"sys/c', '"ns/sys/c'))
    with pytest.raises(InvalidRequest, match="belong to the namespace of the policy"):
        await server.call("update", "ns/sys/control-group/authorize", {"accessor": accessor}, approver)
    with pytest.raises(InvalidRequest, match="invalid accessor"):
        await server.call("update", "sys/control-group/authorize", {"accessor": "nonsense"}, approver)
    await assert_needs_approval(server, token)
    requester = await people.token("ann")
    token, accessor = assert_held(await server.call("update", "ns/kv-v1/a", {"x": "3"}, requester))
    approved = await server.call("update", "ns/sys/control-group/authorize", {"accessor": accessor}, approver)
    assert approved.data["approved"]
    await unwrap(server, token)
    assert response_data(await server.call("read", "ns/kv-v1/a")) == {"x": "3"}


async def test_explain_says_that_a_request_waits(server, people):
    requester = await people.token("ann")
    for operation, waits_for in (("read", ", after approval by: managers"), ("list", "")):
        params = {"token": requester, "path": "kv-v1/a", "operation": operation}
        explanation = (await server.call("update", "sys/internal/acl/explain", params)).data
        assert (explanation["allowed"], explanation["reason"]) == (True, f"the rule grants {operation}{waits_for}")


async def test_only_the_requester_and_approvers_see_the_data_of_a_held_request(server, people):
    requester, approver, other = [await people.token(name) for name in ("ann", "bob", "eve")]
    await people.group("managers", "bob")
    _, accessor = assert_held(await server.call("update", "kv-v1/new", {"x": "2"}, requester))
    for caller, data in (
        (requester, {"x": "2"}), (approver, {"x": "2"}), (server.root, {"x": "2"}),
        (other, None), (await server.token(["default"]), None),
    ):  # fmt: skip
        details = await server.call("update", "sys/control-group/request", {"accessor": accessor}, caller)
        assert (details.data["request_path"], details.data["request_data"]) == ("kv-v1/new", data)


async def test_the_use_of_sudo_for_a_parameter_waits_for_approval(server, people):
    """The path does not need sudo, but a token with a period does."""
    only_sudo = 'factor "s" { controlled_capabilities = ["sudo"] identity { group_names = ["managers"] } }'
    await server.policy("s", rule("auth/token/create", 'update", "sudo', only_sudo))
    requester, approver = await people.token("ann", ("s",)), await people.token("bob")
    await people.group("managers", "bob")
    assert (await server.call("update", "auth/token/create", {"ttl": "1h"}, requester)).auth
    response = await server.call("update", "auth/token/create", {"period": "1h"}, requester)
    assert response.auth is None
    token, accessor = assert_held(response)
    assert await authorize(server, approver, accessor)
    created = await unwrap(server, token)
    assert (await server.lookup(created.auth["client_token"]))["period"] == 3600


async def test_a_caller_from_another_namespace_does_not_see_the_data_of_a_request(server, people):
    _, approver, wrapping_token, _ = await people.waiting()
    tenant = server.tenant
    caller, entry = [await tenant.tokens.lookup(tenant.store, token) for token in (approver, wrapping_token)]
    pending = await control_group.load_pending_request(tenant.store, entry)
    req = CoreRequest("update", "", None, token=caller, logical_request=LogicalRequest("id", "update", ""))
    assert await tenant.control_groups.is_participant(req, entry, pending)
    assert not await tenant.control_groups.is_participant(req, entry, replace(pending, home="other"))
    with pytest.raises(InvalidRequest, match="invalid wrapping token"):
        await control_group.load_pending_request(tenant.store, caller)


async def test_an_approver_whose_entity_has_just_been_deleted_is_denied(server, people, monkeypatch):
    _, approver, _, accessor = await people.waiting()
    monkeypatch.setattr(control_group.ControlGroups, "entity_profile", AsyncMock(return_value=None))
    with pytest.raises(PermissionDenied):
        await server.call("update", "sys/control-group/authorize", {"accessor": accessor}, approver)


async def test_factors_with_one_name_each_need_their_approval(server, people):
    for group in ("ops", "security"):
        factor = f'factor "approvers" {{ identity {{ group_names = ["{group}"] }} }}'
        await server.policy(group, rule("kv-v1/a", "read", factor))
    ann, bob, cy = await people.token("ann", ["ops", "security"]), await people.token("bob"), await people.token("cy")
    await people.group("ops", "bob")
    security = await people.group("security", "cy")
    token, accessor = assert_held(await server.call("read", "kv-v1/a", token=ann))
    assert [await authorize(server, approver, accessor) for approver in (bob, cy)] == [False, True]
    await server.call("update", f"identity/group/id/{security}", {"member_entity_ids": []})
    await assert_needs_approval(server, token)


async def test_renaming_a_factor_does_not_undo_its_approvals(server, people):
    _, approver, token, accessor = await people.waiting()
    assert await authorize(server, approver, accessor)
    await server.policy("p", RULES.replace('factor "managers"', 'factor "bosses"'))
    assert response_data(await unwrap(server, token)) == {"x": "1"}


async def test_the_approver_sees_the_namespace_of_the_request(server, people):
    await server.call("update", "sys/namespaces/prod")
    await server.call("update", "prod/sys/mounts/kv-v1", {"type": "kv"})
    await server.policy("p", RULES.replace('"kv-v1/*"', '"+/kv-v1/*"'))
    requester, approver = await people.token("ann"), await people.token("bob")
    _, accessor = assert_held(await server.call("read", "prod/kv-v1/a", token=requester))
    details = (await server.call("update", "sys/control-group/request", {"accessor": accessor}, approver)).data
    assert (details["request_namespace"], details["request_path"]) == ("prod/", "kv-v1/a")


@pytest.mark.parametrize("child", ["requests", "approves"])
async def test_a_child_token_with_another_entity_is_not_another_user(server, people, child):
    await server.policy("p", RULES + 'path "auth/token/create/r" { capabilities = ["update"] }')
    parent, _ = await people.token("ann"), await people.token("job")
    await people.group("managers", "ann", "job")
    created = await server.token(["p"], at="auth/token/create/r", by=parent, entity_alias="job")
    requester, approver = (created, parent) if child == "requests" else (parent, created)
    token, accessor = assert_held(await server.call("read", "kv-v1/a", token=requester))
    await assert_not_counted(server, approver, accessor, "your own" if child == "requests" else "created your token")
    await assert_needs_approval(server, token)


async def test_an_upload_is_denied_because_it_could_never_be_executed(server, people):
    async def content():
        yield b"a snapshot"

    with pytest.raises(PermissionDenied, match="an upload cannot be held"):
        await server.call("update", "kv-v1/a", token=await people.token("ann"), content=content())
