"""Logins, renewals and reloads apply what an external plugin returns."""

import shutil

import pytest
from caveau.tests.plugins.building import rooms
from caveau.tests.support.api import Api
from caveau.tests.support.peers import caveau_server

pytestmark = [pytest.mark.peer, pytest.mark.long]


@pytest.fixture
def api(tmp_path):
    """A server with the test plugin as an auth method, whose group has the policy "visitor", and as a database."""
    program = rooms()
    shutil.copy(program.path, tmp_path / "rooms")
    with caveau_server(f"-dev-plugin-dir={tmp_path}") as server:
        api = Api(server)
        for kind in ("auth", "database"):
            api.write(f"sys/plugins/catalog/{kind}/p", {"command": f"rooms {kind}", "sha256": program.sha256})
        api.write("sys/auth/p", {"type": "p"})
        group = api.write("identity/group", {"type": "external", "policies": "visitor"}).data["id"]
        accessor = api.read("sys/auth/p")["accessor"]
        api.write("identity/group-alias", {"name": "guests", "mount_accessor": accessor, "canonical_id": group})
        api.write("sys/mounts/db", {"type": "database"})
        unreachable = {"plugin_name": "p", "folder": str(tmp_path / "absent"), "verify_connection": False}
        api.write("db/config/files", unreachable)
        yield api


def log_in(api, **settings):
    api.write("auth/p/guest/ann", {"password": "x", "token_ttl": "5m", "token_max_ttl": "10m", **settings})
    return api.write("auth/p/login/ann", {"password": "x"}, "").auth


def renew(api, auth):
    return api.call("POST", "auth/token/renew-self", {}, auth["client_token"])


def test_logins_renewals_and_reloads_apply_the_result_of_the_plugin(api):
    log_in(api)
    auth = log_in(api, groupless=True)
    assert "visitor" not in auth["policies"]

    reply = renew(api, log_in(api, renewal="decline"))
    assert not reply.ok

    assert renew(api, log_in(api, renewal="unchanged")).auth["lease_duration"] <= 600

    api.write("sys/plugins/catalog/database/p", {"command": "rooms database", "sha256": "00" * 32})
    reply = api.call("POST", "sys/plugins/reload/database/p")
    assert reply.status == 400


def test_a_renewal_keeps_groups_and_a_reload_needs_no_database(api):
    groupless = log_in(api, groupless=True)
    member = log_in(api)
    for auth in (member, groupless):  # The plugin does not look up groups in a renewal, so the membership stays.
        renewed = renew(api, auth).auth
        assert (renewed["lease_duration"], renewed["policies"]) == (300, ["default", "visitor"])

    api.write("sys/plugins/reload/database/p")  # although the database is unreachable


def test_a_deregistered_override_does_not_become_the_built_in_plugin(api, tmp_path):
    name = "postgresql-database-plugin"
    settings = {"plugin_name": name, "plugin_version": "v1.0.0", "verify_connection": False}
    settings |= {"connection_url": "postgres://u:p@127.0.0.1:1/db", "folder": str(tmp_path)}
    api.write("db/config/built-in", settings)  # harmless: a version that was never registered
    api.write(f"db/reload/{name}")
    registration = {"command": "rooms database", "sha256": rooms().sha256, "version": "v1.0.0"}
    api.write(f"sys/plugins/catalog/database/{name}", registration)
    api.write("db/config/override", settings)
    api.require("DELETE", f"sys/plugins/catalog/database/{name}?version=v1.0.0")
    assert not api.call("POST", f"db/reload/{name}").ok


def test_registering_a_plugin_as_kv_returns_no_content(api):
    assert api.write("sys/plugins/catalog/secret/kv", {"command": "rooms", "sha256": rooms().sha256}).status == 204
