"""Logins and identity tokens from before a lockdown."""

import asyncio
from dataclasses import replace

import pytest
from caveau.tests.auth.test_oidc import DIRECT, Provider
from caveau.tests.support.api import Api
from caveau.tests.support.peers import caveau_server, caveau_server_sealed
from caveau.tests.support.waiting import until

SHARES = {"secret_shares": 1, "secret_threshold": 1}


@pytest.fixture(scope="module")
def provider():
    with caveau_server() as server:
        yield Provider(server.address, server.token)


def lock_down(api, keys):
    started = api.write("sys/lockdown", {"keys": keys, **SHARES}).data
    api.write(started["verification_path"], {"key": started["keys"][0], "nonce": started["verification_nonce"]})
    until(lambda: api.accepts(started["root_token"]))
    return Api(replace(api.server, token=started["root_token"]))


def test_a_lockdown_ends_earlier_sso_logins_and_identity_tokens_but_not_later_ones(provider):
    def confirm_login():
        body = {"role": "r", "redirect_uri": DIRECT, "client_nonce": "mine"}
        started = api.write("auth/oidc/oidc/auth_url", body, "").data
        callback = asyncio.run(provider.authorize(started["auth_url"]))
        api.require("GET", f"auth/oidc/oidc/callback?state={callback['state']}&code={callback['code']}", token="")
        return {"state": started["state"], "client_nonce": "mine"}

    def identity_token():
        session = api.write("auth/oidc/oidc/poll", confirm_login(), "").auth["client_token"]
        return {"token": api.read("identity/oidc/token/app", session)["token"]}

    with caveau_server_sealed() as server:
        keys = Api(server).write("sys/init", SHARES).body
        api = Api(replace(server, token=keys["root_token"]))
        api.write("sys/unseal", {"key": keys["keys"][0]})
        api.policy("app", {"identity/oidc/token/app": ["read"]})
        api.write("identity/oidc/key/app", {"algorithm": "ES256", "allowed_client_ids": "*"})
        api.write("identity/oidc/role/app", {"key": "app"})
        api.write("sys/auth/oidc", {"type": "oidc"})
        api.write("auth/oidc/config", provider.config)
        role = {"user_claim": "sub", "allowed_redirect_uris": DIRECT, "callback_mode": "direct", "policies": "app"}
        api.write("auth/oidc/role/r", role | {"oidc_disable_confirmation": True})
        token, pending = identity_token(), confirm_login()
        api = lock_down(api, keys["keys"])
        reply = api.call("POST", "auth/oidc/oidc/poll", pending, "")
        assert not reply.ok
        reply = api.call("POST", "identity/oidc/introspect", token)
        assert not reply.body["active"]
        assert api.write("identity/oidc/introspect", identity_token()).body["active"]
