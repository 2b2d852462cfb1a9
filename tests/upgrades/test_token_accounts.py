"""The account to which a token belongs, if an earlier release has issued it."""

import pytest
from caveau.tests.support import released
from caveau.tests.support.installation import Installation
from caveau.tests.support.peers import CAVEAU
from caveau.tests.support.released import V0_2, V0_3
from caveau.tests.support.waiting import until
from caveau.tests.support.webhooks import HOOK, receives, watch

STORAGE = 'storage "sqlite" { path = "$HOME/data.db" }'
ACCOUNTS = {"userpass": "auth/userpass/users/ann", "approle": "auth/approle/role/app"}


@pytest.fixture
def run(tmp_path):
    """A function that runs a previous release, or else the current commit, always on the same storage."""
    installations = []

    def running(name=None):
        program = released.command(name) if name else CAVEAU
        installations.append(Installation(tmp_path, STORAGE, installations[0].token if installations else "", program))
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
def batch_webhooks(run, webhook_settings):
    """An upgraded server, and the webhooks that batch tokens from 0.3.0 have created on it."""
    with run(V0_3) as api:
        api.write("sys/mounts/secret", {"type": "kv-v2"})
        tokens = log_in(api, token_type="batch")
    with run() as api:
        yield api, watch(api, webhook_settings, tokens)


def test_a_recreated_account_stops_a_batch_webhook(batch_webhooks):
    api, hooks = batch_webhooks
    recreate_accounts(api)
    for hook in hooks:
        assert not receives(api, hook=hook)


def test_an_update_keeps_a_batch_webhook(batch_webhooks):
    api, hooks = batch_webhooks
    write_accounts(api, token_ttl="1h")
    assert all(receives(api, hook=hook) for hook in hooks)


def test_what_release_0_3_has_issued_follows_its_user(run, webhook_settings):
    with run(V0_3) as api:
        api.write("sys/mounts/secret", {"type": "kv-v2"})
        tokens = [api.log_in(name, token_policies="watch")["client_token"] for name in ("kept", "deleted", "demoted")]
        batch = api.log_in("deleted", token_type="batch")["client_token"]
        hooks = watch(api, webhook_settings, tokens)
    with run() as api:
        until(lambda: not any(api.require("GET", hook).warnings for hook in hooks))
        api.require("DELETE", "auth/userpass/users/deleted")
        api.write("auth/userpass/users/demoted", {"token_policies": "default"})
        assert [receives(api, hook=hook) for hook in hooks] == [True, False, False]
        assert api.call("POST", HOOK, webhook_settings, batch).status == 403


def renewals(api, tokens):
    return {api.call("POST", "auth/token/renew-self", {}, token).ok for token in tokens}


@pytest.mark.parametrize(("change", "is_renewed"), [(recreate_accounts, False), (write_accounts, True)])
def test_a_token_without_a_uid_is_renewed_unless_its_account_was_recreated(run, change, is_renewed):
    with run(V0_2) as api:
        tokens = log_in(api)
    with run(V0_3) as api:
        change(api)
    with run() as api:
        assert renewals(api, tokens) == {is_renewed}
