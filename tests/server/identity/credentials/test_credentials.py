"""Crosses every kind of credential with every event, and compares what still works with the table."""

import asyncio
from contextlib import suppress
from functools import partial

import jwt
import pytest
from caveau.common.errors import InvalidRequest, PermissionDenied
from caveau.framework.totp import Totp
from caveau.server.access.requests.request import CoreRequest
from caveau.server.access.tokens.join_tokens import JOIN_TOKEN_PREFIX
from caveau.server.cluster.admission import create_join_token
from caveau.server.cluster.proof import parse_token
from caveau.server.damage.lost_writes import LostWrites
from caveau.server.identity.credentials import actions, credentials, issued_join_codes
from caveau.server.identity.credentials.kinds import KINDS, Event
from caveau.server.mounts.layout import MACHINE_CERTIFICATES
from caveau.storage.damage.alarm import ALARM_FILE_NAME, Alarm
from caveau.storage.location import Location
from caveau.tests.server.damaging import damage
from caveau.tests.server.identity.accounts import PASSWORD, add_user, allow, log_in
from caveau.tests.server.identity.oidc.conftest import CALLBACK, Provider
from caveau.tests.server.identity.passkeys.conftest import PasskeyServer

TOTP_KEY = Totp("JBSWY3DPEHPK3PXPJBSWY3DPEHPK3PXP")
ENTITY = "identity/entity/id/"
USER_KINDS = [kind for kind in KINDS if kind.folder != MACHINE_CERTIFICATES]  # See machines/test_certificates.py.
EVENTS = 'path "none/*" { capabilities = ["list", "subscribe"] subscribe_event_types = ["*"] }'


class User:
    """A user with a session. Each method obtains a credential, and returns a function that tells whether it works."""

    def __init__(self, server, name):
        self.server, self.name, self.password = server, name, PASSWORD

    async def add(self):
        server = self.server
        self.id = await add_user(server, self.name, token_policies=["all"])
        self.session = await log_in(server, self.name)
        self.alias = (await server.call("read", ENTITY + self.id)).data["aliases"][0]["id"]
        return self

    async def post(self, path, /, **data):
        return await self.server.post(path, self.session, **data)

    async def admin(self, path, /, **data):
        return await self.server.post(path, self.server.root, **data)

    async def app(self, name):
        client = (await self.server.call("read", f"identity/oidc/client/{name}")).data
        return Provider(self.server, self.session, self.id, "", client)

    def accepts(self, token):
        return partial(self.server.call, "read", "auth/token/lookup-self", token=token)

    async def token(self):
        await self.admin("auth/token/roles/job", allowed_entity_aliases="*")
        role = {"at": "auth/token/create/job", "entity_alias": f"{self.name}-job"}
        job = await self.server.token(by=self.session, **role)
        nested = await self.server.token(by=job, **role | {"entity_alias": f"{self.name}-step"})
        children = [await self.server.token(by=self.session, type=kind) for kind in ("service", "batch")]
        return [self.accepts(token) for token in (self.session, *children, job, nested)]

    async def batch_token(self):
        return [self.accepts(await self.log_in_for_batch_token())]

    async def lease(self):
        otp = await self.post("ssh/creds/nas", ip="10.0.0.7")
        return [partial(self.server.post, "ssh/verify", otp=otp["key"])]

    async def log_in_for_batch_token(self):
        await self.admin(f"auth/userpass/users/{self.name}", token_type="batch")
        return await log_in(self.server, self.name)

    async def batch_lease(self):
        otp = await self.server.post("ssh/creds/nas", await self.log_in_for_batch_token(), ip="10.0.0.7")
        return [partial(self.server.post, "ssh/verify", otp=otp["key"])]

    async def orphan_token(self):
        orphan = await self.server.token(by=self.session, at="auth/token/create-orphan")
        wrapped = await self.server.call("update", "sys/wrapping/wrap", {"a": "b"}, self.session, wrap_ttl=600)
        return [self.accepts(orphan), partial(self.server.post, "sys/wrapping/lookup", token=wrapped.wrap_info.token)]

    async def assign_totp_key(self):
        key = {"method_id": self.server.method, "entity_id": self.id, "key": TOTP_KEY.key}
        await self.admin("identity/mfa/method/totp/admin-generate", **key)
        return {self.server.method: [TOTP_KEY.code(TOTP_KEY.counter(self.server.clock.time()))]}

    async def pending_login(self, mount="userpass"):
        payload = await self.assign_totp_key()
        rule = {"mfa_method_ids": [self.server.method], "identity_entity_ids": [self.id]}
        await self.admin(f"identity/mfa/login-enforcement/{self.name}", **rule)
        login = await self.server.call("update", f"auth/{mount}/login/{self.name}", {"password": PASSWORD}, "")
        return [partial(self.server.validate, login.auth, **payload)]

    async def approval(self):
        await self.admin("identity/group", name="approvers", member_entity_ids=[self.id])
        factor = 'factor "a" { identity { group_names = ["approvers"] } }'
        await self.server.policy(
            "held", f'path "sys/mounts" {{ capabilities = ["read"] control_group {{ {factor} }} }}'
        )
        await self.admin("auth/token/roles/requester", allowed_entity_aliases="requester", orphan=True)
        token = await self.server.token(["held"], at="auth/token/create/requester", entity_alias="requester")
        held = (await self.server.call("read", "sys/mounts", token=token)).wrap_info
        await self.post("sys/control-group/authorize", accessor=held.accessor)

        async def use():
            return (await self.admin("sys/control-group/request", accessor=held.accessor))["approved"]

        return [use]

    async def code(self):
        app = await self.app("plain")
        return [partial(succeeds, app.exchange, await app.code())]

    async def refresh_token(self):
        app = await self.app("refreshing")
        tokens = await app.tokens()
        refresh = partial(app.exchange, grant_type="refresh_token", refresh_token=tokens["refresh_token"])
        return [partial(succeeds, app.userinfo, tokens["access_token"]), partial(succeeds, refresh, "")]

    async def access_token(self):
        app = await self.app("plain")
        return [partial(succeeds, app.userinfo, (await app.tokens())["access_token"])]

    async def invitation(self):
        invitation = (await self.admin(f"{ENTITY}{self.id}/reset-password"))["invitation"]
        self.password = (await self.server.tenant.identity.invitations.get(self.server.tenant.store, self.id)).password
        self.session = await log_in(self.server, self.name, self.password)
        return [partial(self.server.post, "identity/invitation/accept", token=invitation["token"], password="mine")]

    async def issued_invitation(self):
        await self.admin("auth/token/roles/job", allowed_entity_aliases="*")
        job = await self.server.token(by=self.session, at="auth/token/create/job", entity_alias=f"{self.name}-job")
        uses = []
        for name, namespace, issuer in (("a", "", self.session), ("b", "team/", self.session), ("c", "", job)):
            user = await self.server.post(f"{namespace}identity/user", issuer, name=name, mount="guests")
            accept = f"{namespace}identity/invitation/accept"
            uses.append(partial(self.server.post, accept, token=user["invitation"]["token"], password="mine"))
        return uses

    async def join_code(self):
        uses = []
        for namespace in ("", "team/"):
            code = await self.post(f"{namespace}identity/machine/app/join-code", address="https://caveau.example")
            uses.append(partial(self.server.post, "sys/wrapping/unwrap", code["wrapping_token"]))
        return uses

    async def raft_join_token(self):
        """The route needs Raft storage. tests/server/cluster/test_admission.py uses it, and joins with the token."""
        entity_id = (await self.accepts(self.session)()).data["entity_id"]
        token = await self.server.tenant.store.run(lambda txn: create_join_token(txn, 2**32, [entity_id]))

        async def use():
            return await self.server.store.get(JOIN_TOKEN_PREFIX + parse_token(token)[0]) is not None

        return [use]

    async def passkey(self):
        return [partial(self.server.passkey_login, await self.server.add_passkey(token=self.session))]

    async def passkey_without_2fa(self):
        await self.server.add_passkey(token=self.session)

        async def use():
            tenant = self.server.tenant
            entity = await tenant.identity.resolve(tenant.store, self.id)
            return (
                bool(entity)
                and "existing_passkeys" in (await self.server.call("read", f"identity/mfa/status/{entity.id}")).data
            )

        return [use]

    async def second_factor(self):
        # This user also has an account on a mount that no event concerns, and logs in there afterwards.
        server = self.server
        await self.admin(f"auth/guests/users/{self.name}", password=PASSWORD)
        accessor = (await server.call("read", "sys/auth")).data["guests/"]["accessor"]
        await self.admin("identity/entity-alias", name=self.name, mount_accessor=accessor, canonical_id=self.id)
        payload = await self.assign_totp_key()

        async def use():
            rule = {"mfa_method_ids": [server.method], "auth_method_accessors": [accessor]}
            await self.admin("identity/mfa/login-enforcement/guests", **rule)
            login = await server.call("update", f"auth/guests/login/{self.name}", {"password": PASSWORD}, "")
            await server.validate(login.auth, **payload)

        return [use]

    async def webhook(self):
        await self.post("sys/events/webhooks/a", url="http://127.0.0.1:1/", event_types=["none/*"])

        async def use():
            response = await self.server.call("read", "sys/events/webhooks/a")
            return response.data["enabled"] and not response.warnings

        return [use]

    async def id_token(self):
        token = (await (await self.app("plain")).tokens())["id_token"]

        async def use():
            keys = (await self.server.call("read", "identity/oidc/provider/default/.well-known/keys", token="")).data
            key = jwt.PyJWKSet.from_dict(keys)[jwt.get_unverified_header(token)["kid"]]
            jwt.PyJWS().decode(token, key.key, ["ES256"])

        return [use]

    async def secret_id(self):
        secret_id = (await self.post("auth/approle/role/app/secret-id"))["secret_id"]
        return [partial(self.server.post, "auth/approle/login", role_id="app", secret_id=secret_id)]


OBTAIN = {
    "Token, with its child tokens": User.token,
    "Batch token from a login": User.batch_token,
    "Lease, such as a database login": User.lease,
    "Lease of a batch token from a login": User.batch_lease,
    "Orphan token or wrapping token": User.orphan_token,
    "Login that waits for MFA": User.pending_login,
    "OIDC authorization code": User.code,
    "OIDC refresh token with its access tokens, or login to a protected application": User.refresh_token,
    "OIDC access token without a refresh token": User.access_token,
    "Invitation for the user": User.invitation,
    "Invitation that the user issued": User.issued_invitation,
    "Approval that the user gave to a pending request": User.approval,
    "Unused join code that the user issued": User.join_code,
    "Unused Raft join token that the user issued": User.raft_join_token,
    "Passkey in place of a password": User.passkey,
    "Passkey of a user without 2FA, as a future second factor": User.passkey_without_2fa,
    "Second factor: TOTP key, recovery code or passkey": User.second_factor,
    "Webhook": User.webhook,
    "ID token or identity token": User.id_token,
    "AppRole secret ID that the user generated, or another certificate without a lease": User.secret_id,
}


async def succeeds(request, *args):
    return "error" not in (await request(*args)).data


async def works(use):
    with suppress(InvalidRequest, PermissionDenied):
        return await use() is not False
    return False


async def merge(user):
    target = (await user.admin("identity/entity"))["id"]
    await user.admin("identity/entity/merge", from_entity_ids=[user.id], to_entity_id=target)


async def restore_mount(server, _):
    deletions = (await server.call("list", "sys/deletions")).data["keys"]
    await server.call("update", f"sys/deletions/{deletions[0]}/restore")


async def repair(server, directory):
    location = Location(directory, is_raft=True)
    await asyncio.to_thread(Alarm(revoke_tokens=True).save, location.side_file(ALARM_FILE_NAME))
    server.core.lost_writes = LostWrites(location, server.core.storage_health)
    await server.core.lost_writes.load()
    await server.seal()
    await server.unseal()
    server.root = await server.tenant.create_root_token()


FOR_EACH_USER = {
    Event.LOGGED_OUT: lambda u: u.post("auth/token/revoke-self"),
    Event.SESSIONS_REVOKED: lambda u: u.admin(f"{ENTITY}{u.id}/sessions/revoke", all=True),
    Event.PASSWORD_CHANGED: lambda u: u.admin(
        f"auth/userpass/users/{u.name}/change-password", password=u.password, new_password="new"
    ),
    Event.PASSWORD_RESET: lambda u: u.admin(f"{ENTITY}{u.id}/reset-password", mount="userpass"),
    Event.LOST_PHONE: lambda u: u.admin(f"{ENTITY}{u.id}/lost-phone"),
    Event.PASSWORD_OVERWRITTEN: lambda u: u.admin(f"auth/userpass/users/{u.name}", password="new"),
    Event.ACCOUNT_DELETED: lambda u: u.server.call("delete", f"auth/userpass/users/{u.name}"),
    Event.ALIAS_REMOVED: lambda u: u.admin(f"identity/entity-alias/id/{u.alias}", name=f"{u.name}-renamed"),
    Event.DISABLED: lambda u: u.admin(ENTITY + u.id, disabled=True),
    Event.MERGED: merge,
    Event.DELETED: lambda u: u.server.call("delete", ENTITY + u.id),
    Event.OFFBOARDED: lambda u: u.admin(f"{ENTITY}{u.id}/offboard"),
}
FOR_ALL_USERS = {
    Event.AUTH_DISABLED: lambda server, _: server.call("delete", "sys/auth/userpass"),
    Event.REPAIRED: repair,
}
UNDO_FOR_EACH_USER = {
    Event.ALIAS_REMOVED: lambda u: u.admin(f"identity/entity-alias/id/{u.alias}", name=u.name),
    Event.DISABLED: lambda u: u.admin(ENTITY + u.id, disabled=False),
}
UNDO_FOR_ALL_USERS = {Event.AUTH_DISABLED: restore_mount}


async def test_a_lost_phone_names_the_webhooks_that_it_disables(server):
    user = await User(server, "bob").add()
    await user.webhook()
    assert len((await user.admin(f"{ENTITY}{user.id}/lost-phone"))["disabled_webhooks"]) == 1


async def recreate_account(user):
    await user.server.call("delete", f"auth/userpass/users/{user.name}")
    await user.admin(f"auth/userpass/users/{user.name}", password=PASSWORD, token_policies=["all"])


async def move_alias_and_back(user):
    for entity_id in ((await user.admin("identity/entity"))["id"], user.id):
        await user.admin(f"identity/entity-alias/id/{user.alias}", canonical_id=entity_id)


async def recreate_alias(user):
    await user.server.call("delete", f"identity/entity-alias/id/{user.alias}")
    await user.admin("identity/entity-alias", name=user.name, mount_accessor=user.server.accessor, canonical_id=user.id)


@pytest.fixture
def new_server():
    return PasskeyServer(keep_deleted_for=3600)


@pytest.fixture
async def server(monkeypatch, new_server):
    monkeypatch.setattr("caveau.auth.password_hashes.BCRYPT_COST", 4)
    monkeypatch.setattr(actions, "_BATCH_SIZE", 1)
    server = await new_server.prepare()
    await server.policy("all", allow("*") + EVENTS)
    client = {"key": "fast", "redirect_uris": CALLBACK, "assignments": "allow_all"}
    for path, data in {
        "sys/namespaces/team": {},
        "sys/auth/guests": {"type": "userpass"},
        "team/sys/auth/guests": {"type": "userpass"},
        "sys/auth/approle": {"type": "approle"},
        "auth/approle/role/app": {"role_id": "app"},
        "team/sys/auth/approle": {"type": "approle"},
        "team/auth/approle/role/app": {},
        "sys/mounts/ssh": {"type": "ssh"},
        "ssh/roles/nas": {"key_type": "otp", "default_user": "ann", "cidr_list": "10.0.0.0/8"},
        "identity/oidc/key/fast": {"algorithm": "ES256", "allowed_client_ids": "*"},
        "identity/oidc/client/plain": client,
        "identity/oidc/client/refreshing": client | {"refresh_token_ttl": "720h"},
    }.items():
        await server.call("update", path, data)
    server.method = (await server.post("identity/mfa/method/totp", server.root, issuer="a", qr_size=0))["method_id"]
    yield server
    await server.core.stop()


async def obtain_all(server):
    """Give each kind its own user, so that using one credential cannot affect another."""
    users = [await User(server, f"user{number}").add() for number in range(len(USER_KINDS))]
    return users, {kind.name: await OBTAIN[kind.name](user) for kind, user in zip(USER_KINDS, users, strict=True)}


async def check(server, uses, event, *, undone):
    await server.reap()
    actual = {name: {await works(use) for use in uses[name]} for name in uses}
    assert actual == {
        kind.name: {event not in {*kind.revoked_by, *kind.invalid_after, *(() if undone else kind.suspended_by)}}
        for kind in USER_KINDS
    }


@pytest.mark.parametrize(
    ("event", "undone"),
    # A machine has no password. See test_revocation_table.py.
    [(event, False) for event in Event if event is not Event.MACHINE_REVOKED]
    + [(event, True) for event in (*UNDO_FOR_EACH_USER, *UNDO_FOR_ALL_USERS)],
)
async def test_an_event_revokes_what_the_table_says(server, tmp_path, event, undone):
    users, uses = await obtain_all(server)
    for for_each, for_all in [(FOR_EACH_USER, FOR_ALL_USERS), (UNDO_FOR_EACH_USER, UNDO_FOR_ALL_USERS)][: 1 + undone]:
        if event in for_all:
            await for_all[event](server, tmp_path)
        else:
            for user in users:
                await for_each[event](user)
    await check(server, uses, event, undone=undone)


@pytest.mark.parametrize(
    ("event", "cause"),
    [
        (Event.ACCOUNT_DELETED, recreate_account),
        (Event.ALIAS_REMOVED, move_alias_and_back),
        (Event.ALIAS_REMOVED, recreate_alias),
    ],
)
async def test_other_causes_of_an_event_revoke_the_same(server, event, cause):
    users, uses = await obtain_all(server)
    for user in users:
        await cause(user)
    await check(server, uses, event, undone=True)


async def test_a_restored_auth_method_revives_no_refresh_token_of_an_expired_session(server):
    user = await User(server, "bob").add()
    await user.admin("auth/userpass/users/bob", token_ttl=60)
    user.session = await log_in(server, "bob")
    _, refresh = await user.refresh_token()
    server.clock.advance(3600)
    await server.reap()
    await server.call("delete", "sys/auth/userpass")
    await restore_mount(server, None)
    assert not await works(refresh)


@pytest.mark.parametrize("obtain", [User.invitation, User.refresh_token])
@pytest.mark.parametrize("earlier_step", ["disable", "restore"])
async def test_nothing_is_revived_if_an_earlier_release_disables_or_restores(server, monkeypatch, obtain, earlier_step):
    user = await User(server, "bob").add()
    await user.admin("auth/userpass/users/bob", token_ttl=60)
    user.session = await log_in(server, "bob")
    uses = await obtain(user)
    server.clock.advance(120)
    await server.reap()
    for step, run in (("disable", FOR_ALL_USERS[Event.AUTH_DISABLED]), ("restore", restore_mount)):
        with monkeypatch.context() as patch:
            patch.setattr(credentials, "KINDS", () if step == earlier_step else KINDS)
            await run(server, None)
    assert not any([await works(use) for use in uses])


async def test_the_logins_of_a_user_have_the_running_engine_of_an_enabled_method(server):
    user, tenant = await User(server, "bob").add(), server.tenant
    entity = await tenant.identity.entities.get(tenant.store, user.id)
    (login,) = await tenant.accounts.logins(CoreRequest("read", "", tenant.store), entity, former=False)
    assert login.point == "auth/userpass/"
    assert any(login.mount is running for running in tenant.router)


async def test_revoking_all_tokens_after_a_repair_is_not_stopped_by_a_damaged_session(server, tmp_path):
    user = await User(server, "bob").add()
    _, refresh = await user.refresh_token()
    for key in [key for key in await server.keys_stored() if credentials.SESSIONS_FOLDER in key]:
        await damage(server, key)
    await repair(server, tmp_path)
    assert not await works(refresh)
    assert not [key for key in await server.keys_stored() if credentials.SESSIONS_FOLDER in key]


async def test_a_reset_reaches_the_passkeys_of_a_disabled_auth_method(server):
    user = await User(server, "bob").add()
    (use,) = await user.passkey()
    accessor = (await server.call("read", "sys/auth")).data["guests/"]["accessor"]
    await user.admin("identity/entity-alias", name="bob", mount_accessor=accessor, canonical_id=user.id)
    await server.call("delete", "sys/auth/userpass")
    await user.admin(f"{ENTITY}{user.id}/reset-password")
    await restore_mount(server, None)
    assert not await works(use)


@pytest.mark.parametrize("is_purged", [True, False])
async def test_offboarding_deletes_the_account_of_a_disabled_auth_method(server, is_purged):
    user, _ = await User(server, "bob").add(), await User(server, "eve").add()
    await server.policy("desk", allow("identity/*", "auth/token/*", "auth/userpass/users/bob"))
    desk = await server.token(["desk"])
    purge = await server.tenant.store.run(lambda txn: server.tenant.mounts.disable(txn, "auth/userpass/"))
    if is_purged:
        await purge()
    report = await server.post(f"{ENTITY}{user.id}/offboard", desk)
    assert "login" not in [item["kind"] for item in report["not_revoked"]]
    if not is_purged:
        await purge()
    await restore_mount(server, None)
    assert [await works(partial(log_in, server, name)) for name in ("bob", "eve")] == [False, True]


async def test_offboarding_reports_an_account_of_a_disabled_auth_method_that_the_caller_may_not_delete(server):
    user = await User(server, "bob").add()
    await server.policy("desk", allow("identity/*", "auth/token/*", "auth/userpass/users/eve"))
    await server.call("delete", "sys/auth/userpass")
    report = await server.post(f"{ENTITY}{user.id}/offboard", await server.token(["desk"]))
    assert "bob at auth/userpass/" in [item["name"] for item in report["not_revoked"] if item["kind"] == "login"]
    await restore_mount(server, None)
    assert await works(partial(log_in, server, "bob"))


@pytest.mark.parametrize("is_purged", [True, False])
@pytest.mark.parametrize("path", [ENTITY + "{0.id}", "identity/entity-alias/id/{0.alias}"])
async def test_a_login_of_a_disabled_auth_method_loses_its_requirement_only_with_permission(server, path, is_purged):
    user = await User(server, "bob").add()
    await user.admin("identity/mfa/login-enforcement/a", mfa_method_ids=[server.method], identity_entity_ids=[user.id])
    await server.policy("desk", allow("identity/entity*"))
    purge = await server.tenant.store.run(lambda txn: server.tenant.mounts.disable(txn, "auth/userpass/"))
    if is_purged:
        await purge()
    with pytest.raises(PermissionDenied, match="admin-destroy"):
        await server.call("delete", path.format(user), token=await server.token(["desk"]))


@pytest.mark.parametrize("event", [Event.PASSWORD_RESET, Event.SESSIONS_REVOKED, Event.DISABLED])
@pytest.mark.parametrize("merged", [False, True])
async def test_the_code_of_a_batch_login_is_revoked(server, event, merged):
    user = await User(server, "bob").add()
    user.session = await user.log_in_for_batch_token()
    (use,) = await user.code()
    await FOR_EACH_USER[event](user)
    await user.admin(ENTITY + user.id, disabled=False)
    if merged:
        await merge(user)
    assert not await works(use)
    await user.admin("auth/userpass/users/bob", password=PASSWORD)
    user.session = await log_in(server, "bob")
    assert await works(*await user.code())


@pytest.mark.parametrize("cause", ["sys/auth/guests", "identity/entity-alias/id/{id}"])
async def test_removing_one_login_keeps_what_another_has_obtained(server, cause):
    user = await User(server, "bob").add()
    uses = await user.invitation()
    uses = await user.refresh_token() + uses
    accessor = (await server.call("read", "sys/auth")).data["guests/"]["accessor"]
    alias = await user.admin("identity/entity-alias", name="bob", mount_accessor=accessor, canonical_id=user.id)
    await server.call("delete", cause.format(id=alias["id"]))
    assert all([await works(use) for use in uses])


async def test_credentials_that_are_obtained_after_a_revocation_work(server):
    user = await User(server, "bob").add()
    for disabled in (True, False):
        await user.admin(ENTITY + user.id, disabled=disabled)
    uses = await user.access_token() + await user.issued_invitation() + await user.join_code()
    await user.admin(ENTITY + user.id, disabled=False, metadata={"a": "b"})
    assert all([await works(use) for use in uses])
    await user.admin(ENTITY + user.id, disabled=True)
    await server.call("delete", ENTITY + user.id)
    await server.reap()
    assert not [key for key in await server.keys_stored() if "/identity/" in key and user.id in key]
    assert not [key for key in await server.keys_stored() if "/generation/" in key and user.id in key]


async def test_a_join_code_cannot_escape_a_revocation_by_being_rewrapped(server):
    user = await User(server, "bob").add()
    code = await user.post("identity/machine/app/join-code", address="https://caveau.example")
    with pytest.raises(InvalidRequest, match="cannot be rewrapped"):
        await user.post("sys/wrapping/rewrap", token=code["wrapping_token"])
    assert await server.post("sys/wrapping/lookup", token=code["wrapping_token"])
    secret_id = await server.call("update", "auth/approle/role/app/secret-id", wrap_ttl=600)
    assert (await server.call("update", "sys/wrapping/rewrap", {"token": secret_id.wrap_info.token})).wrap_info


async def test_a_join_code_cannot_escape_a_revocation_behind_newer_ones(server, monkeypatch):
    monkeypatch.setattr(issued_join_codes, "_MAX_CODES", 2)
    user = await User(server, "bob").add()
    uses = await user.join_code()
    with pytest.raises(InvalidRequest, match="2 unused join codes"):
        await user.join_code()
    await uses[1]()
    assert await user.post("identity/machine/app/join-code", address="https://caveau.example")
    await user.admin(f"{ENTITY}{user.id}/offboard")
    assert not await works(uses[0])


@pytest.mark.parametrize("token_type", ["service", "batch"])
async def test_requiring_a_second_factor_ends_what_a_session_without_one_has_authorized(server, token_type):
    bob, kim = await User(server, "bob").add(), await User(server, "kim").add()
    if token_type == "batch":
        bob.session = await bob.log_in_for_batch_token()
    uses, others = [*await bob.code(), *await bob.access_token()], await kim.access_token()
    uses += await bob.refresh_token() if token_type == "service" else []
    await bob.admin("identity/mfa/login-enforcement/bob", mfa_method_ids=server.method, identity_entity_ids=bob.id)
    assert [await works(use) for use in (*others, *uses)] == [True, *[False] * len(uses)]
    assert (await (await bob.app("plain")).authorize()).data["error"] == "login_required"


async def test_a_batch_token_without_a_second_factor_is_recognized_after_its_mount_has_moved(server):
    bob = await User(server, "bob").add()
    bob.session = await bob.log_in_for_batch_token()
    await bob.admin("sys/remount", **{"from": "auth/userpass", "to": "auth/moved"})
    await bob.admin("sys/auth/userpass", type="userpass")
    rule = {"mfa_method_ids": server.method, "auth_method_accessors": server.accessor}
    await bob.admin("identity/mfa/login-enforcement/moved", **rule)
    assert (await (await bob.app("plain")).authorize()).data["error"] == "login_required"


async def test_disabling_an_auth_method_ends_what_its_batch_token_has_authorized(server):
    bob = await User(server, "bob").add()
    bob.session = await bob.log_in_for_batch_token()
    uses = [*await bob.code(), *await bob.access_token()]
    await server.call("delete", "sys/auth/userpass")
    await restore_mount(server, None)
    assert [await works(use) for use in uses] == [False, False]
