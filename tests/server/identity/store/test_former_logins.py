"""A revocation finds what a user has obtained, even if its alias has changed or its token is gone since."""

from itertools import product
from types import SimpleNamespace

import pytest
from caveau.common.errors import InvalidRequest, PermissionDenied
from caveau.server.access.leases.leases import pointer_keys
from caveau.server.access.logins import logins
from caveau.tests.server.harness import Server
from caveau.tests.server.identity.accounts import PASSWORD, add_user, allow, log_in
from caveau.tests.support.waiting import eventually

ENTITY, ALIAS, ANN = "identity/entity/id/", "identity/entity-alias", "auth/userpass/users/ann"
CHANGE = {"password": PASSWORD, "new_password": "another"}
EVENTS = {"reset-password": {}, "lost-phone": {}, "offboard": {}, "sessions/revoke": {"all": True}}


@pytest.fixture
async def server():
    server = await Server().start(("ssh",))
    await server.call("update", "ssh/roles/a", {"key_type": "otp", "default_user": "a", "cidr_list": "10.0.0.0/8"})
    await server.policy("user", allow("auth/token/create*", "identity/*", "ssh/creds/a", "auth/userpass/users/*"))
    await server.call("update", "auth/token/roles/job", {"allowed_entity_aliases": "*"})
    server.ann = await add_user(server, "ann", token_policies=["user"])
    server.accessor = server.tenant.router["auth/userpass/"].entry.accessor
    server.alias = (await server.call("read", ENTITY + server.ann)).data["aliases"][0]["id"]
    yield server
    await server.core.stop()


async def move(server, name="ann", accessor=""):
    """Give a name's alias to a new entity, and return that."""
    entity = (await server.call("update", "identity/entity")).data["id"]
    alias = {"name": name, "mount_accessor": accessor or server.accessor, "canonical_id": entity}
    await server.call("update", ALIAS, alias)
    return entity


async def move_twice(server):
    await move(server)
    return await move(server)


async def delete(server):
    await server.call("delete", f"{ALIAS}/id/{server.alias}")
    return (await server.lookup(await log_in(server, "ann")))["entity_id"]


async def rename(server):
    await server.call("update", f"{ALIAS}/id/{server.alias}", {"name": "kim"})
    return await move(server)


async def move_then_delete(server):
    entity = await move(server)
    await server.call("delete", f"{ALIAS}/id/{server.alias}")
    return entity


async def move_then_rename(server):
    entity = await move(server)
    await server.call("update", f"{ALIAS}/id/{server.alias}", {"name": "kim"})
    return entity


async def move_and_rename(server):
    entity = (await server.call("update", "identity/entity")).data["id"]
    await server.call("update", f"{ALIAS}/id/{server.alias}", {"name": "kim", "canonical_id": entity})
    return entity


async def rename_then_move(server):
    await server.call("update", f"{ALIAS}/id/{server.alias}", {"name": "kim"})
    return await move(server, "kim")


async def drop_in_merge(server):
    target = await move(server, "kim")
    kept = (await server.call("read", ENTITY + target)).data["aliases"][0]["id"]
    merge = {"from_entity_ids": server.ann, "to_entity_id": target, "conflicting_alias_ids_to_keep": kept}
    await server.call("update", "identity/entity/merge", merge)
    return await move(server)


async def obtain_all(server, name):
    """Return a user's tokens of each kind, which hold a lease each."""
    session = await log_in(server, name)
    await server.call("update", f"auth/userpass/users/{name}", {"token_type": "batch"})
    job = await server.token(by=session, at="auth/token/create/job", entity_alias="job")
    tokens = [session, await server.token(by=session), job, await log_in(server, name)]
    await server.call("update", f"auth/userpass/users/{name}", {"token_type": "service"})
    for token in tokens:
        await server.call("update", "ssh/creds/a", {"ip": "10.0.0.1"}, token)
    return tokens


async def alive(server, *tokens):
    return [await server.alive(token) for token in tokens]


async def lease_count(server):
    while await server.reap():
        pass
    return len(await server.keys_stored("namespaces/root/sys/lease/id/ssh/"))


@pytest.mark.parametrize(
    ("change", "event"),
    [(move, event) for event in EVENTS]
    + [(each, "lost-phone") for each in (move_twice, delete, rename, drop_in_merge)]
    + [(each, "offboard") for each in (move_then_delete, move_then_rename, move_and_rename, rename_then_move)],
)
async def test_a_revocation_reaches_the_sessions_from_before_a_change_of_the_alias(server, change, event):
    tokens = await obtain_all(server, "ann")
    entity = await change(server)
    assert all(await alive(server, *tokens))
    response = await server.call("update", f"{ENTITY}{entity}/{event}", EVENTS[event])
    assert response.data["revoked_sessions"] == 1 + (change is delete)
    assert not any(await alive(server, *tokens))
    assert await lease_count(server) == 0


@pytest.mark.parametrize("event", ["lost-phone", "offboard"])
async def test_the_next_user_of_the_former_entity_keeps_their_sessions(server, event):
    stolen, entity = await log_in(server, "ann"), await rename(server)
    await server.call("update", "auth/userpass/users/kim", {"password": PASSWORD, "token_policies": "user"})
    tokens = await obtain_all(server, "kim")
    await server.call("update", f"{ENTITY}{entity}/{event}")
    assert await lease_count(server) == len(tokens)
    assert await alive(server, stolen, *tokens) == [False] + [True] * len(tokens)


async def test_an_entity_that_a_login_has_only_passed_through_does_not_revoke_it(server):
    token, entity = await log_in(server, "ann"), await move(server)
    await move(server)
    await server.call("update", f"{ENTITY}{entity}/offboard")
    assert await server.alive(token)


@pytest.mark.parametrize("is_deleted", [False, True])
async def test_an_unused_name_does_not_return_to_an_entity_that_its_alias_has_left(server, is_deleted):
    await move(server)
    tokens = await obtain_all(server, "ann")
    await server.call("delete" if is_deleted else "update", f"{ALIAS}/id/{server.alias}", {"name": "kim"})
    assert not (await server.call("read", f"{ENTITY}{server.ann}/sessions")).data["sessions"]
    report = (await server.call("update", f"{ENTITY}{server.ann}/offboard")).data
    assert (report["revoked_sessions"], report["revoked_leases"], report["not_revoked"]) == (0, 0, [])
    assert all(await alive(server, *tokens))
    assert await lease_count(server) == len(tokens)


ROLE = "auth/approle/role/app"


class History:
    """Changes the alias of an AppRole, and predicts whose sessions its logins are."""

    CHANGES = ("move", "rename", "delete", "recreate", "merge", "reuse")

    def __init__(self, server, name):
        self.server, self.first_name, self.name = server, name, name
        self.sessions, self.entities, self.last_aliases = [], [], {}
        self.alias = None

    async def log_in(self):
        await self.server.call("update", f"{ROLE}/role-id", {"role_id": self.name})
        auth = (await self.server.call("update", "auth/approle/login", {"role_id": self.name}, "")).auth
        self.sessions.append(SimpleNamespace(**auth, name=self.name))
        if auth["entity_id"] not in self.entities:  # The login has created an alias.
            self.entities.append(auth["entity_id"])
            (alias,) = (await self.server.call("read", ENTITY + auth["entity_id"])).data["aliases"]
            self.alias = SimpleNamespace(id=alias["id"], entity_id=auth["entity_id"])
        self.last_aliases[self.name] = self.sessions[-1].alias = self.alias

    def sessions_of(self, entity):
        """State the rule: a session is its entity's, its alias's, and that of the last alias that had its name."""
        return {
            each.accessor
            for each in self.sessions
            if entity in (each.entity_id, each.alias.entity_id, self.last_aliases[each.name].entity_id)
        }

    def possible_sessions_of(self, entity):
        """An alias that has had a session's name in between may be its user's too."""
        return self.sessions_of(entity) | {
            each.accessor
            for index, each in enumerate(self.sessions)
            if any((later.name, later.alias.entity_id) == (each.name, entity) for later in self.sessions[index:])
        }

    async def _new_entity(self):
        self.entities.append((await self.server.call("update", "identity/entity")).data["id"])
        return self.entities[-1]

    async def move(self):
        self.alias.entity_id = await self._new_entity()
        await self.server.call("update", f"{ALIAS}/id/{self.alias.id}", {"canonical_id": self.alias.entity_id})

    async def rename(self):
        self.name = f"{self.first_name}-{len(self.sessions)}"
        await self.server.call("update", f"{ALIAS}/id/{self.alias.id}", {"name": self.name})

    async def recreate(self):
        """Delete the alias, so that the next login creates it for a new entity."""
        await self.server.call("delete", f"{ALIAS}/id/{self.alias.id}")

    async def delete(self):
        """Delete the alias, and give its entity one with another name."""
        await self.recreate()
        self.name, entity = f"{self.first_name}-{len(self.sessions)}", self.alias.entity_id
        accessor = self.server.tenant.router["auth/approle/"].entry.accessor
        alias = {"name": self.name, "mount_accessor": accessor, "canonical_id": entity}
        self.alias = SimpleNamespace(id=(await self.server.call("update", ALIAS, alias)).data["id"], entity_id=entity)

    async def merge(self):
        source, target = self.alias.entity_id, await self._new_entity()
        await self.server.call("update", "identity/entity/merge", {"from_entity_ids": source, "to_entity_id": target})
        self.entities.remove(source)
        for each in (*self.sessions, *(session.alias for session in self.sessions)):
            each.entity_id = target if each.entity_id == source else each.entity_id

    async def reuse(self):
        """Log in with the first name again. If that is unused, another alias takes it."""
        self.name, self.alias = self.first_name, self.last_aliases[self.first_name]


@pytest.mark.slow
@pytest.mark.parametrize("order", [list, reversed])  # A revocation hides what a later one would do to its sessions.
async def test_a_session_belongs_to_its_alias_and_to_the_last_one_that_had_its_name(server, order):
    await server.call("update", "sys/auth/approle", {"type": "approle"})
    await server.call("update", ROLE, {"bind_secret_id": False, "secret_id_bound_cidrs": "127.0.0.0/8"})
    # A shorter sequence is one that starts with "reuse", which changes nothing there.
    for changes in product(History.CHANGES, repeat=3):
        history = History(server, "-".join(changes))
        await history.log_in()
        for change in changes:
            await getattr(history, change)()
            await history.log_in()
        listed = {}
        for entity in history.entities:
            sessions = (await server.call("read", f"{ENTITY}{entity}/sessions")).data["sessions"]
            listed[entity] = {each["accessor"] for each in sessions}
            assert history.sessions_of(entity) <= listed[entity] <= history.possible_sessions_of(entity), changes
        valid = history.sessions
        for entity in order(history.entities):
            await server.call("update", f"{ENTITY}{entity}/sessions/revoke", {"all": True})
            expected = [each for each in valid if each.accessor not in listed[entity]]
            assert [each for each in valid if await server.alive(each.client_token)] == expected, changes
            valid = expected


async def test_a_userpass_session_of_an_earlier_release_is_attributed_by_its_username(server, monkeypatch):
    await server.call("update", "auth/userpass/users/kim", {"password": PASSWORD})
    with monkeypatch.context() as patch:
        patch.setattr(logins, "LOGIN", "unused?")  # Release 0.4.0 does not record the login.
        tokens = [await log_in(server, "ANN"), await log_in(server, "kim")]
    response = await server.call("update", f"{ENTITY}{await drop_in_merge(server)}/lost-phone")
    assert response.data["revoked_sessions"] == 1
    assert await alive(server, *tokens) == [False, True]


@pytest.mark.parametrize("is_sensitive", [False, True])
async def test_another_spelling_is_another_login_only_on_a_case_sensitive_mount(server, is_sensitive):
    async def log_in_as(role_id):
        return (await server.call("update", "auth/approle/login", {"role_id": role_id}, "")).auth

    mount = {"type": "approle", "config": {"case_sensitive_alias": is_sensitive}}
    await server.call("update", "sys/auth/approle", mount)
    for number, role_id in enumerate(("app", "APP")):
        role = {"role_id": role_id, "bind_secret_id": False, "secret_id_bound_cidrs": "127.0.0.0/8"}
        await server.call("update", f"auth/approle/role/{number}", role)
    token = (await log_in_as("app"))["client_token"]
    await move(server, "app", server.tenant.router["auth/approle/"].entry.accessor)
    await server.call("update", f"{ENTITY}{(await log_in_as('APP'))['entity_id']}/lost-phone")
    assert await server.alive(token) == is_sensitive


async def test_the_revocation_of_one_former_login_does_not_undo_that_of_another(server):
    await server.call("update", "auth/userpass/users/kim", {"password": PASSWORD, "token_policies": "user"})
    tokens, ann = await obtain_all(server, "ann"), await rename(server)
    tokens += await obtain_all(server, "kim")
    for entity in (ann, await move(server, "kim")):
        await server.call("update", f"{ENTITY}{entity}/lost-phone")
    assert not any(await alive(server, *tokens))


@pytest.mark.parametrize("has_alias", [False, True])
async def test_an_earlier_session_changes_the_password_and_stays_valid(server, has_alias):
    current, other = await log_in(server, "ann"), await log_in(server, "ann")
    await (move(server) if has_alias else server.call("delete", f"{ALIAS}/id/{server.alias}"))
    await server.call("update", f"{ANN}/change-password", CHANGE, current)
    assert await alive(server, current, other) == [True, False]


async def test_an_earlier_session_is_listed_and_cannot_offboard_its_user(server):
    token, entity = await log_in(server, "ann"), await move(server)
    with pytest.raises(InvalidRequest, match="yourself"):
        await server.call("update", f"{ENTITY}{entity}/offboard", token=token)
    (session,) = (await server.call("read", f"{ENTITY}{entity}/sessions")).data["sessions"]
    await server.call("update", f"{ENTITY}{entity}/sessions/revoke", {"accessor": session["accessor"]})
    assert not await server.alive(token)


async def test_a_recovery_withdraws_the_invitations_that_an_earlier_session_has_issued(server):
    await server.policy("user", allow("*"))
    token, entity = await log_in(server, "ann"), await move(server)
    await server.call("update", f"{ENTITY}{entity}/lost-phone", token=token)  # It spares this session.
    invitation = (await server.call("update", "identity/user", {"name": "eve"}, token)).data["invitation"]
    await server.call("update", f"{ENTITY}{entity}/lost-phone")
    with pytest.raises((InvalidRequest, PermissionDenied)):
        await server.call("update", "identity/invitation/accept", {"token": invitation["token"], "password": "a"}, "")


async def test_moving_the_alias_of_a_token_role_takes_no_lease_of_the_former_entity(server):
    accessor = server.tenant.router["auth/token/"].entry.accessor
    await server.call("update", ALIAS, {"name": "build", "mount_accessor": accessor, "canonical_id": server.ann})
    tokens = await obtain_all(server, "ann")
    await server.call("update", f"{ENTITY}{await move(server, 'build', accessor)}/offboard")
    assert await lease_count(server) == len(tokens)


@pytest.mark.parametrize("change", [move, move_then_delete, rename_then_move])
async def test_deleting_its_entities_forgets_a_former_login(server, change):
    entity = await change(server)
    assert await server.keys_stored("namespaces/root/identity/former-")
    await server.call("update", "identity/entity/batch-delete", {"entity_ids": [server.ann, entity]})
    assert not await server.keys_stored("namespaces/root/identity/former-")


@pytest.mark.parametrize("is_moved", [False, True])
async def test_offboarding_reports_the_leases_that_have_outlived_their_tokens(server, monkeypatch, is_moved):
    async def fail(*arguments):
        raise OSError("unreachable")

    tokens = await obtain_all(server, "ann")
    with monkeypatch.context() as patch:
        patch.setattr(server.tenant.router["ssh/"].engine, "revoke", fail)
        await server.call("update", f"{ENTITY}{server.ann}/lost-phone")
        assert await lease_count(server) == len(tokens)
        entity = await move(server) if is_moved else server.ann
        report = (await server.call("update", f"{ENTITY}{entity}/offboard")).data
    assert [item["kind"] for item in report["not_revoked"]] == ["lease"] * len(tokens)
    server.clock.advance(3600)
    assert await lease_count(server) == 0
    assert not await server.keys_stored("namespaces/root/sys/lease/entity/")


async def test_a_tidy_deletes_the_pointer_to_a_lease_that_an_earlier_release_has_revoked(server, monkeypatch):
    token = await log_in(server, "ann")
    kept, revoked = [(await server.call("update", "ssh/creds/a", {"ip": "10.0.0.1"}, token)).lease.id for _ in range(2)]
    with monkeypatch.context() as patch:
        # Release 0.4.0 has only the first.
        patch.setattr("caveau.server.access.leases.leases.pointer_keys", lambda *lease: pointer_keys(*lease)[:1])
        await server.call("update", "sys/leases/revoke", {"lease_id": revoked, "sync": True})
    folder = "namespaces/root/sys/lease/entity/"
    assert len(await server.keys_stored(folder)) == 2
    await server.call("update", "sys/leases/tidy")

    async def is_tidy():
        return [key[-24:] for key in await server.keys_stored(folder)] == [kept[-24:]]

    await eventually(is_tidy)


@pytest.mark.parametrize("path", [ALIAS, "identity/group-alias"])
async def test_deleting_an_unknown_alias_succeeds_and_records_nothing(server, path):
    await server.call("delete", f"{path}/id/unknown")
    assert not await server.keys_stored("namespaces/root/identity/former-")


async def test_a_revocation_ends_the_access_tokens_of_a_former_entity(server):
    """An OIDC access token is valid only while its entity has the generation that it was issued with."""
    await log_in(server, "ann")
    entities, generations = (server.ann, await move(server)), server.tenant.identity.access_token_generations
    before = {await generations.current(server.tenant.store, entity) for entity in entities}
    await server.call("update", f"{ENTITY}{entities[1]}/lost-phone")
    assert before.isdisjoint([await generations.current(server.tenant.store, entity) for entity in entities])


@pytest.mark.parametrize("revoked", ["Ann", "ann"])
async def test_two_spellings_that_have_left_one_entity_are_both_remembered(server, revoked):
    await server.call("update", "sys/auth/approle", {"type": "approle", "config": {"case_sensitive_alias": True}})
    accessor, tokens, entities = server.tenant.router["auth/approle/"].entry.accessor, {}, {}
    for number, name in enumerate(("Ann", "ann")):
        role = {"role_id": name, "bind_secret_id": False, "secret_id_bound_cidrs": "127.0.0.0/8"}
        await server.call("update", f"auth/approle/role/{number}", role)
        await server.call("update", ALIAS, {"name": name, "mount_accessor": accessor, "canonical_id": server.ann})
        tokens[name] = (await server.call("update", "auth/approle/login", {"role_id": name}, "")).auth["client_token"]
        entities[name] = await move(server, name, accessor)
    await server.call("update", f"{ENTITY}{entities[revoked]}/lost-phone")
    assert not await server.alive(tokens[revoked])
    await server.call("delete", ENTITY + server.ann)
    assert not await server.tenant.identity.former_logins.named(server.tenant.store, accessor, "ann", None)


@pytest.mark.parametrize("event", EVENTS)
async def test_a_user_keeps_their_earlier_sessions_if_a_new_user_gets_their_name(server, event):
    earlier, ann = await log_in(server, "ann"), await move(server)
    await server.call("update", "auth/userpass/users/asmith", {"password": PASSWORD})
    await server.call("update", f"{ALIAS}/id/{server.alias}", {"name": "asmith"})
    await move(server)
    newcomer = await log_in(server, "ann")
    await server.call("update", f"{ENTITY}{ann}/{event}", EVENTS[event])
    assert (await server.alive(earlier), await server.alive(newcomer)) == (False, True)


@pytest.mark.parametrize("change", ["move", "rename"])
async def test_a_client_keeps_its_token_and_leases_when_it_changes_its_own_alias(server, change):
    """Terraform's provider sends this with a child of its login's token, and then goes on."""
    token = await server.token(by=await log_in(server, "ann"))
    lease_id = (await server.call("update", "ssh/creds/a", {"ip": "10.0.0.1"}, token)).lease_id
    entity = (await server.call("update", "identity/entity", token=token)).data["id"]
    alias = {"name": "ann", "mount_accessor": server.accessor, "canonical_id": server.ann}
    alias |= {"canonical_id": entity} if change == "move" else {"name": "asmith"}
    await server.call("update", f"{ALIAS}/id/{server.alias}", alias, token)
    await server.reap()
    assert (await server.call("read", f"{ALIAS}/id/{server.alias}", token=token)).data.items() >= alias.items()
    assert await server.call("update", "sys/leases/lookup", {"lease_id": lease_id})
