"""What ends with a machine's credential or with the issuer of a join code, and which certificate a join accepts."""

from __future__ import annotations

import subprocess

import pytest
from caveau.tests.cli import conftest
from caveau.tests.cli.commands import test_machine
from caveau.tests.support.peers import clean_environment
from caveau.tests.support.released import V0_6

from .comparison import Api, compared_with
from .test_webhooks import WATCH

pytestmark = [pytest.mark.heavy, compared_with(V0_6)]
site, certificate = test_machine.site, conftest.certificate


def add(api, name, token=None, **fields):
    api.call("POST", "sys/auth/approle", {"type": "approle"})
    return api.write("identity/machine", {"name": name, **fields}, token).data


def unwrap(api, code):
    return api.call("POST", "sys/wrapping/unwrap", token=code["wrapping_token"])


def log_in(api, credential):
    return api.write("auth/approle/login", credential.data, "").auth["client_token"]


def test_offboarding_ends_unused_join_codes_but_not_joined_hosts(release, api):
    api.policy("admin", {"*": ["create", "read", "update"]})
    ada = api.log_in("ada", token_policies=["admin"])
    unused, joined = add(api, "nas", ada["client_token"]), unwrap(api, add(api, "pi", ada["client_token"]))
    of_another = add(api, "tv")
    api.write(f"identity/entity/id/{ada['entity_id']}/offboard")
    assert log_in(api, joined)
    assert unwrap(api, of_another).ok
    reply = unwrap(api, unused)
    with release.fixed():
        assert not reply.ok


def test_only_a_code_with_revoke_ends_the_webhook_and_the_tokens_of_an_old_role_id(release, api, settings):
    api.write("sys/policies/acl/watch", {"policy": WATCH})
    tokens = {name: log_in(api, unwrap(api, add(api, name, policies=["watch"]))) for name in ("nas", "pi")}
    api.write("sys/events/webhooks/nas", settings, tokens["nas"])
    api.write("auth/approle/role/pi/role-id", {"role_id": "new"})

    def survivors(revoke):
        for name in tokens:
            api.write(f"identity/machine/{name}/join-code", {"revoke": revoke})
        return api.read("sys/events/webhooks/nas")["enabled"], api.accepts(tokens["pi"])

    assert all(survivors(revoke=False))
    for survives in survivors(revoke=True):
        with release.fixed():
            assert not survives


def test_a_public_certificate_is_accepted_only_from_a_proxy(release, site, certificate, tmp_path):
    """The codes are from the current server, and the client is the release under test."""
    api, proxy = Api(site[0]), site[2]
    environment = clean_environment(tmp_path) | {"SSL_CERT_FILE": certificate.cert}

    def joins(name, **fields):
        code = add(api, f"{name}-{release.name}", **fields)["join_code"]
        command = [*release.command, "machine", "join"]
        return not subprocess.run(command, input=code, env=environment, text=True, check=False).returncode

    assert joins("direct")
    assert joins("proxied", address=proxy)
    is_deceived = joins("pinned", address=proxy, ca="server")
    with release.fixed():
        assert not is_deceived
