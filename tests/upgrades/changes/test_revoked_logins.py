"""Logins that outlived a lockdown or a lost phone, and their harmless neighbours."""

import asyncio
from dataclasses import replace

import pytest
from caveau.tests.auth.test_oidc import DIRECT, Provider
from caveau.tests.server.identity.passkeys.authenticator import ORIGIN, Authenticator
from caveau.tests.support.peers import caveau_server, caveau_server_sealed
from caveau.tests.support.released import V0_9
from caveau.tests.support.waiting import until

from .comparison import Api, compared_with
from .test_second_factors import add_passkey, passkey_login, start_login, user_with_passkey

pytestmark = pytest.mark.heavy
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


@compared_with(V0_9)
def test_a_lockdown_ends_earlier_sso_logins_and_identity_tokens_but_not_later_ones(release, provider):
    def confirm_login():
        body = {"role": "r", "redirect_uri": DIRECT, "client_nonce": "mine"}
        started = api.write("auth/oidc/oidc/auth_url", body, "").data
        callback = asyncio.run(provider.authorize(started["auth_url"]))
        api.require("GET", f"auth/oidc/oidc/callback?state={callback['state']}&code={callback['code']}", token="")
        return {"state": started["state"], "client_nonce": "mine"}

    def identity_token():
        session = api.write("auth/oidc/oidc/poll", confirm_login(), "").auth["client_token"]
        return {"token": api.read("identity/oidc/token/app", session)["token"]}

    with caveau_server_sealed(program=release.command) as server:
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
        with release.fixed():
            assert not reply.ok
        reply = api.call("POST", "identity/oidc/introspect", token)
        with release.fixed():
            assert not reply.body["active"]
        assert api.write("identity/oidc/introspect", identity_token()).body["active"]


@pytest.fixture
def device(api):
    api.write("identity/passkey/config", {"origins": [ORIGIN]})
    return Authenticator()


@compared_with(V0_9)
def test_a_lost_phone_reaches_the_passkey_of_an_earlier_entity(release, api, device):
    first = user_with_passkey(api, device)["entity_id"]
    alias = f"identity/entity-alias/id/{api.read(f'identity/entity/id/{first}')['aliases'][0]['id']}"
    second = api.write("identity/entity").data["id"]
    api.write(alias, {"canonical_id": second})
    api.write(f"identity/entity/id/{second}/lost-phone")
    api.write(alias, {"canonical_id": first})
    reply = passkey_login(api, device)
    with release.fixed():
        assert not reply.ok


@compared_with(V0_9)
def test_a_new_passkey_works_after_a_lost_phone(api, device):
    api.write(f"identity/entity/id/{user_with_passkey(api, device)['entity_id']}/lost-phone")
    add_passkey(api, start_login(api)["client_token"], new_device := Authenticator())
    assert passkey_login(api, new_device).auth["client_token"]
