"""Deleting a userpass user, an AppRole or an auth method revokes its access, and a new account inherits nothing."""

import asyncio
from contextlib import suppress
from dataclasses import replace

import jwt
import pytest
from caveau.common.errors import InvalidRequest, PermissionDenied
from caveau.server.access.tokens import mount_generations
from caveau.server.damage.lost_tokens import revoke_lost_token
from caveau.tests.server.damaging import damage
from caveau.tests.server.identity.accounts import PASSWORD, add_user, allow, log_in
from caveau.tests.server.identity.passkeys.conftest import PasskeyServer
from caveau.tests.support.tools import needs_cel
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

MIA, ROLE = "auth/userpass/users/mia", "auth/approle/role/nas"
GRANTS = {"kv/": "reader"}
KINDS = ["service", "batch"]


class Home(PasskeyServer):
    async def admin(self, path, /, **data):
        return await self.post(path, self.root, **data)

    async def add_mia(self):
        self.ann = (await self.admin("identity/user", name="mia", password=PASSWORD, grants=GRANTS))["entity_id"]
        self.session = await log_in(self, "mia")
        return self.ann

    async def recreate_mia(self):
        await self.call("delete", MIA)
        await self.admin(MIA, password=PASSWORD)
        return (await self.call("update", "auth/userpass/login/mia", {"password": PASSWORD}, "")).auth

    async def log_in_as_role(self, name="nas"):
        role_id = (await self.call("read", f"auth/approle/role/{name}/role-id")).data["role_id"]
        secret_id = (await self.admin(f"auth/approle/role/{name}/secret-id"))["secret_id"]
        login = await self.call("update", "auth/approle/login", {"role_id": role_id, "secret_id": secret_id}, "")
        return login.auth["client_token"]

    async def reads(self, token):
        with suppress(PermissionDenied):
            return bool(await self.call("read", "kv/bank", token=token))
        return False

    async def lease(self, token):
        return (await self.call("update", "ssh/creds/nas", {"ip": "10.0.0.7"}, token)).lease_id

    async def has_lease(self, lease_id):
        await self.reap()
        with suppress(InvalidRequest):
            return bool(await self.admin("sys/leases/lookup", lease_id=lease_id))
        return False

    async def as_from_earlier_release(self, entity_id):
        entities = self.tenant.identity.entities

        async def rewrite(txn):
            entity = await entities.get(txn, entity_id)
            await entities.save(txn, entity.with_alias(replace(entity.aliases[0], creator="")), entity)

        await self.tenant.store.run(rewrite)


@pytest.fixture
async def server(monkeypatch):
    monkeypatch.setattr("caveau.auth.password_hashes.BCRYPT_COST", 4)
    server = await Home(keep_deleted_for=3600).prepare()
    await server.policy("all", allow("*"))
    for path, data in {
        "sys/mounts/kv": {"type": "kv"},
        "kv/bank": {"password": "private"},
        "sys/mounts/ssh": {"type": "ssh"},
        "ssh/roles/nas": {"key_type": "otp", "default_user": "ann", "cidr_list": "10.0.0.0/8"},
        "sys/auth/approle": {"type": "approle"},
    }.items():
        await server.call("update", path, data)
    yield server
    await server.core.stop()


@pytest.mark.parametrize("kind", KINDS)
async def test_deleting_a_role_revokes_the_tokens_and_leases_of_all_its_role_ids(server, kind):
    for name in ("nas", "other"):
        await server.admin(f"auth/approle/role/{name}", token_policies="all", token_type=kind)
    tokens = [await server.log_in_as_role("other"), await server.log_in_as_role()]
    await server.admin(f"{ROLE}/role-id", role_id="second")
    tokens.append(await server.log_in_as_role())
    leases = [await server.lease(token) for token in tokens]
    await server.call("delete", ROLE)
    assert [await server.reads(token) for token in tokens] == [True, False, False]
    assert [await server.has_lease(lease) for lease in leases] == [True, False, False]
    await server.admin(ROLE, role_id="second", token_policies="all", token_type=kind)
    assert await server.reads(await server.log_in_as_role())
    assert not await server.reads(tokens[2])


@pytest.mark.parametrize("kind", KINDS)
async def test_terraform_can_destroy_the_role_with_which_it_has_logged_in(server, kind):
    await server.admin(ROLE, token_policies="all", token_type=kind)
    earlier, login = await server.log_in_as_role(), await server.log_in_as_role()
    caller = await server.token(by=login) if kind == "service" else login
    lease = await server.lease(caller)
    assert not (await server.call("delete", ROLE, token=caller)).warnings
    assert [await server.reads(token) for token in (earlier, login, caller)] == [False, True, True]
    assert await server.has_lease(lease)


async def test_deleting_a_user_needs_no_permission_to_revoke_tokens_and_spares_their_other_logins(server):
    entity_id = await server.add_mia()
    await server.admin(ROLE, role_id="nas")
    accessor = (await server.call("read", "sys/auth")).data["approle/"]["accessor"]
    await server.admin("identity/entity-alias", name="nas", mount_accessor=accessor, canonical_id=entity_id)
    other = await server.log_in_as_role()
    await server.policy("desk", allow(MIA))
    await server.call("delete", MIA, token=await server.token(["desk"]))
    assert [await server.reads(token) for token in (server.session, other)] == [False, True]


async def test_deleting_a_user_revokes_the_tokens_from_before_their_alias_was_moved(server):
    entity_id = await server.add_mia()
    alias = (await server.call("read", f"identity/entity/id/{entity_id}")).data["aliases"][0]["id"]
    await server.admin(f"identity/entity-alias/id/{alias}", canonical_id=(await server.admin("identity/entity"))["id"])
    await server.call("delete", MIA)
    assert not await server.alive(server.session)


@pytest.mark.parametrize("kind", KINDS)
async def test_a_login_during_the_deletion_gets_no_lasting_token(server, kind):
    await server.admin(MIA, password=PASSWORD, token_policies="all", token_type=kind)
    await log_in(server, "mia")
    token, _ = await asyncio.gather(log_in(server, "mia"), server.call("delete", MIA), return_exceptions=True)
    assert isinstance(token, InvalidRequest) or not await server.reads(token)


async def test_overwriting_a_password_keeps_the_tokens_and_the_entity(server):
    await server.add_mia()
    await server.admin(MIA, password="another")
    assert await server.reads(server.session)
    assert await server.reads(await log_in(server, "mia", "another"))


@pytest.mark.parametrize("is_earlier", [False, True])
async def test_a_new_account_inherits_nothing_from_a_user_that_our_command_has_created(server, is_earlier):
    entity_id = await server.add_mia()
    await server.add_passkey()  # It is no second factor.
    if is_earlier:
        await server.as_from_earlier_release(entity_id)
    auth = await server.recreate_mia()
    assert auth["entity_id"] != entity_id
    assert not await server.reads(auth["client_token"])


@pytest.mark.parametrize("is_earlier", [False, True])
async def test_a_new_role_with_the_role_id_of_a_deleted_machine_inherits_nothing(server, is_earlier):
    machine = await server.admin("identity/machine", name="nas", grants=GRANTS, address="https://caveau.example")
    if is_earlier:
        await server.as_from_earlier_release(machine["entity_id"])
    role_id = (await server.call("read", f"{ROLE}/role-id")).data["role_id"]
    assert await server.reads(await server.log_in_as_role())
    await server.call("delete", ROLE)
    await server.admin(ROLE, role_id=role_id)
    assert not await server.reads(await server.log_in_as_role())


@pytest.mark.parametrize("is_earlier", [False, True])
async def test_an_alias_that_terraform_manages_stays(server, is_earlier):
    entity_id = await add_user(server, "mia")
    if is_earlier:
        await server.as_from_earlier_release(entity_id)
    else:  # This gives the entity the policy by which the users of earlier releases are recognized.
        await server.admin(f"identity/entity/id/{entity_id}/reset-password")
    assert (await server.recreate_mia())["entity_id"] == entity_id


async def test_a_recreated_account_still_needs_the_second_factor(server):
    await server.add_mia()
    await server.enable_app()
    assert "user offboard" in (await server.call("delete", MIA)).warnings[0]
    auth = await server.recreate_mia()
    assert auth["mfa_requirement"]
    assert not auth["client_token"]


async def test_a_second_factor_that_the_new_user_could_set_up_does_not_keep_the_entity(server):
    entity_id = await server.add_mia()
    method = (await server.admin("identity/mfa/method/totp", issuer="a"))["method_id"]
    rule = {"mfa_method_ids": [method], "identity_entity_ids": [entity_id], "self_enrollment": True}
    await server.admin("identity/mfa/login-enforcement/a", **rule)
    assert not await server.reads((await server.recreate_mia())["client_token"])
    assert not (await server.call("read", f"identity/entity/id/{entity_id}")).data["aliases"]


async def test_a_damaged_second_factor_keeps_the_entity_but_not_the_tokens(server):
    entity_id = await server.add_mia()
    await server.enable_app()
    (key,) = [key for key in await server.keys_stored() if "/identity/mfa/" in key and key.endswith(entity_id)]
    await damage(server, key)
    await server.call("delete", MIA)
    assert not await server.alive(server.session)
    assert (await server.call("read", f"identity/entity/id/{entity_id}")).data["aliases"]


async def restore(server):
    (deletion,) = (await server.call("list", "sys/deletions")).data["keys"]
    await server.admin(f"sys/deletions/{deletion}/restore")


async def test_disabling_an_auth_method_revokes_its_batch_tokens_except_the_callers(server, monkeypatch):
    monkeypatch.setattr(mount_generations, "_PAGE_SIZE", 1)
    await server.admin(ROLE, token_policies="all", token_type="batch")
    await server.admin(MIA, password=PASSWORD, token_policies="all", token_type="batch")
    tokens = [await server.log_in_as_role(), await log_in(server, "mia")]
    server.clock.advance(1)
    tokens.append(await server.log_in_as_role())
    leases = [await server.lease(token) for token in tokens]
    await server.call("delete", "sys/auth/approle", token=tokens[2])
    assert [await server.has_lease(lease) for lease in leases] == [False, True, True]
    for _ in range(2):
        assert [await server.reads(token) for token in tokens] == [False, True, True]
        await restore(server)
        tokens[0] = await server.log_in_as_role()
        assert await server.reads(tokens[0])
        await server.call("delete", "sys/auth/approle", token=tokens[2])
    await restore(server)
    await server.call("delete", "sys/auth/approle")
    assert not await server.reads(tokens[2])


@needs_cel
@pytest.mark.slow
async def test_disabling_an_auth_method_revokes_a_batch_token_without_an_entity(server):
    key = ec.generate_private_key(ec.SECP256R1())
    public = key.public_key().public_bytes(Encoding.PEM, PublicFormat.SubjectPublicKeyInfo).decode()
    await server.admin("sys/auth/jwt", type="jwt", config={"token_type": "batch"})
    await server.admin("auth/jwt/config", jwt_validation_pubkeys=[public])
    await server.admin("auth/jwt/cel/role/job", cel_program={"expression": "pb.Auth{policies: ['all']}"})
    body = {"role": "job", "jwt": jwt.encode({"sub": "job", "exp": server.clock.time() + 60}, key, "ES256")}
    auth = (await server.call("update", "auth/jwt/cel/login", body, "")).auth
    assert (auth["token_type"], auth["entity_id"]) == ("batch", "")
    lease = await server.lease(auth["client_token"])
    await server.call("delete", "sys/auth/jwt")
    assert not await server.reads(auth["client_token"])
    assert not await server.has_lease(lease)


async def test_a_repair_that_loses_the_record_of_a_disabled_auth_method_revives_no_batch_token(server):
    await server.admin(ROLE, token_policies="all", token_type="batch")
    token, store = await server.log_in_as_role(), server.tenant.store
    await server.call("delete", "sys/auth/approle", token=token)
    (key,) = [key for key in await server.keys_stored() if mount_generations.FOLDER in key]
    assert await store.run(lambda txn: revoke_lost_token(txn, store, key, server.clock.time()))
    assert not await server.reads(token)


async def rename_alias(server, token, name):
    entity = (await server.call("read", f"identity/entity/id/{(await server.lookup(token))['entity_id']}")).data
    await server.admin(f"identity/entity-alias/id/{entity['aliases'][0]['id']}", name=name)


@pytest.mark.parametrize("is_recorded", [True, False], ids=["now", "before 0.12.0"])
@pytest.mark.parametrize("kind", KINDS)
async def test_deleting_a_role_revokes_its_tokens_although_its_alias_was_renamed(server, kind, is_recorded):
    await server.admin(ROLE, role_id="first", token_policies="all", token_type=kind)
    lease = await server.lease(token := await server.log_in_as_role())
    await server.admin(f"{ROLE}/role-id", role_id="second")
    await rename_alias(server, token, "second")
    if not is_recorded:
        await server.tenant.store.change({key: None for key in await server.keys_stored() if "former-role-id" in key})
    assert await server.reads(token)
    await server.call("delete", ROLE)
    assert (await server.reads(token), await server.has_lease(lease)) == (False, False)
    assert not [key for key in await server.keys_stored() if "former-role-id" in key]


@pytest.mark.parametrize("role_id", ["first", "FIRST"])
@pytest.mark.parametrize("deleted", ["nas", "other"])
@pytest.mark.parametrize("kind", KINDS)
async def test_deleting_a_role_spares_another_one_that_has_had_its_role_id(server, kind, deleted, role_id):
    await server.admin("sys/auth/approle/tune", case_sensitive_alias=False)
    await server.admin(ROLE, role_id="first", token_policies="all", token_type=kind)
    tokens = {"nas": await server.log_in_as_role()}
    await server.admin(f"{ROLE}/role-id", role_id="second")
    await server.admin("auth/approle/role/other", role_id=role_id, token_policies="all", token_type=kind)
    tokens["other"] = await server.log_in_as_role("other")
    leases = {name: await server.lease(token) for name, token in tokens.items()}
    await server.call("delete", f"auth/approle/role/{deleted}")
    for name, token in tokens.items():
        assert (await server.reads(token), await server.has_lease(leases[name])) == (name != deleted,) * 2


async def test_revoking_a_machine_revokes_the_tokens_of_its_former_role_id(server):
    await server.admin("identity/machine", name="nas", grants=GRANTS, address="https://caveau.example")
    await server.admin(ROLE, token_policies="all")
    await server.admin(f"{ROLE}/role-id", role_id="first")
    token = await server.log_in_as_role()
    await server.admin(f"{ROLE}/role-id", role_id="second")
    current = await server.log_in_as_role()
    await server.admin("identity/machine/nas/join-code", revoke=True, address="https://caveau.example")
    assert (await server.reads(token), await server.reads(current)) == (False, False)


async def test_a_damaged_record_of_a_former_role_id_is_reported(server):
    await server.admin(ROLE, role_id="first")
    await server.admin(f"{ROLE}/role-id", role_id="second")
    await damage(server, next(key for key in await server.keys_stored() if "former-role-id" in key))
    assert "former role IDs is damaged" in (await server.call("delete", ROLE)).warnings[0]


@pytest.mark.parametrize("seconds", [1, 4, 600])
async def test_disabling_an_auth_method_revokes_a_token_from_before_the_clock_was_set_back(server, seconds):
    await server.add_mia()
    server.clock.step(-seconds)
    await server.call("delete", "sys/auth/userpass")
    await add_user(server, "eve", token_policies="all")
    later = await log_in(server, "eve")
    server.clock.advance(seconds + 1)
    await server.reap()
    assert (await server.reads(server.session), await server.reads(later)) == (False, True)
