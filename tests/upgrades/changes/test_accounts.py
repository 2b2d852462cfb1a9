"""The account to which a token belongs, if a plugin or an older release has issued it."""

from __future__ import annotations

import pytest
from caveau.tests.support.peers import caveau_server
from caveau.tests.support.released import V0_2, V0_3, V0_4, python
from caveau.tests.support.waiting import until

from .comparison import CURRENT, Api, Release, compared_with
from .installation import Installation
from .test_webhooks import CONTROL, HOOK, WATCH, receives

pytestmark = pytest.mark.heavy

PLUGINS = '''
from caveau.auth.sdk import Request, Response, RoleName, StoredRole, StoredRoles, TokenParams, update

class BadgeParams(RoleName, TokenParams, fields_of=StoredRole): ...

class NoRole(StoredRoles[StoredRole]):
    """Log in with a badge."""

    stored = StoredRole

    @update("role/{name}", exists="role_exists")
    async def write_role(self, req: Request, p: BadgeParams) -> None:
        """Write a badge."""
        await self.upsert_role(req, p)

    @update("login", auth=False)
    async def login(self, req: Request, p: RoleName) -> Response:
        """Log in."""
        role = await self.get_role(req.storage, p.name)
        return Response(auth=role.settings.auth(req.remote_address, alias_name="ann", internal={"badge": p.name}))

class OwnAccounts(NoRole):
    """Log in with a personal badge."""

    def login_account(self, internal):
        return "ann", internal["badge"]

    async def has_account(self, storage, account):
        return await self.get_role(storage, account[1]) is not None
'''
STORAGE = 'storage "sqlite" { path = "$HOME/data.db" }'
ACCOUNTS = {"userpass": "auth/userpass/users/ann", "approle": "auth/approle/role/app"}


def watch(api, settings, tokens):
    """Create a webhook with each token, and return their paths."""
    api.write("sys/policies/acl/watch", {"policy": WATCH})
    api.write(CONTROL, settings)
    hooks = [f"{HOOK}{number}" for number in range(len(tokens))]
    for hook, token in zip(hooks, tokens, strict=True):
        api.write(hook, settings, token)
    return hooks


@compared_with(V0_3)
def test_the_login_of_a_plugin_creates_a_webhook(release, releases, settings, tmp_path):
    (tmp_path / "badges.py").write_text(PLUGINS)
    (metadata := tmp_path / "badges-1.dist-info").mkdir()
    (metadata / "METADATA").write_text("Metadata-Version: 2.1\nName: badges\nVersion: 1\n")
    (metadata / "entry_points.txt").write_text("[caveau.auth]\nplain = badges:NoRole\nown = badges:OwnAccounts\n")
    search_path = tmp_path if release.is_current else f"{tmp_path}:{releases[release.name]}"
    with caveau_server(program=[*python(search_path), "-m", "caveau"]) as server:
        api, tokens = Api(server), []
        for plugin in ("plain", "own"):
            api.write(f"sys/auth/{plugin}", {"type": plugin})
            for kind in ("service", "batch"):
                api.write(f"auth/{plugin}/role/{kind}", {"token_policies": ["watch"], "token_type": kind})
                tokens.append(api.write(f"auth/{plugin}/login", {"name": kind}, "").auth["client_token"])
        assert all(receives(api, hook=hook) for hook in watch(api, settings, tokens))


@pytest.fixture
def run(releases, release, tmp_path):
    """A function that runs a previous release, or else the release under test, always on the same storage."""
    installations = []

    def running(name=None):
        chosen = Release(name, tuple(python(releases[name]))) if name else release
        installations.append(Installation(chosen, tmp_path, STORAGE, installations[0].token if installations else ""))
        return installations[-1].running()

    return running


def write_accounts(api, **settings):
    settings["token_policies"] = ["watch"]
    api.write(ACCOUNTS["userpass"], {"password": "secret", **settings})
    api.write(ACCOUNTS["approle"], {"role_id": "app", **settings})


def recreate_accounts(api):
    for path in ACCOUNTS.values():
        api.require("DELETE", path)
    write_accounts(api)


def log_in(api, **settings):
    """Create a user and an AppRole, and return a token of each."""
    for method in ACCOUNTS:
        api.write(f"sys/auth/{method}", {"type": method})
    write_accounts(api, **settings)
    secret_id = api.write(ACCOUNTS["approle"] + "/secret-id").data["secret_id"]
    logins = {"userpass/login/ANN": {"password": "secret"}, "approle/login": {"role_id": "app", "secret_id": secret_id}}
    return [api.write(f"auth/{path}", body, "").auth["client_token"] for path, body in logins.items()]


@pytest.fixture
def batch_webhooks(run, settings):
    """A server of the release under test, and the webhooks that batch tokens from 0.3.0 have created on it."""
    with run(V0_3) as api:
        api.write("sys/mounts/secret", {"type": "kv-v2"})
        tokens = log_in(api, token_type="batch")
    with run() as api:
        yield api, watch(api, settings, tokens)


@compared_with(V0_3)
def test_a_recreated_account_stops_a_batch_webhook(release, batch_webhooks):
    api, hooks = batch_webhooks
    recreate_accounts(api)
    for hook in hooks:
        received = receives(api, hook=hook)
        with release.fixed():
            assert not received


@compared_with(V0_3)
def test_an_update_keeps_a_batch_webhook(batch_webhooks):
    api, hooks = batch_webhooks
    write_accounts(api, token_ttl="1h")
    assert all(receives(api, hook=hook) for hook in hooks)


@compared_with(V0_4)
def test_what_release_0_3_has_issued_follows_its_user(run, settings):
    with run(V0_3) as api:
        api.write("sys/mounts/secret", {"type": "kv-v2"})
        tokens = [api.log_in(name, token_policies="watch")["client_token"] for name in ("kept", "deleted", "demoted")]
        batch = api.log_in("deleted", token_type="batch")["client_token"]
        hooks = watch(api, settings, tokens)
    with run() as api:
        until(lambda: not any(api.require("GET", hook).warnings for hook in hooks))
        api.require("DELETE", "auth/userpass/users/deleted")
        api.write("auth/userpass/users/demoted", {"token_policies": "default"})
        assert [receives(api, hook=hook) for hook in hooks] == [True, False, False]
        assert api.call("POST", HOOK, settings, batch).status == 403


def renewals(api, tokens):
    return {api.call("POST", "auth/token/renew-self", {}, token).ok for token in tokens}


@pytest.mark.parametrize("release", [CURRENT], indirect=True)
@pytest.mark.parametrize(("change", "is_renewed"), [(recreate_accounts, False), (write_accounts, True)])
def test_a_token_without_a_uid_is_renewed_as_in_release_0_3(run, change, is_renewed):
    with run(V0_2) as api:
        tokens = log_in(api)
    with run(V0_3) as api:
        change(api)
        assert renewals(api, tokens) == {is_renewed}
    with run() as api:
        assert renewals(api, tokens) == {is_renewed}
