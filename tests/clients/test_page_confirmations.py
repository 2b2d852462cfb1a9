"""A confirmation in the web UI says what the server will do, and an undo or a deletion acts only on what was shown."""

import pytest
from caveau.tests.support.api import Api
from caveau.tests.support.peers import caveau_server
from caveau.tests.support.waiting import until

from .conftest import log_in

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def api(tmp_path_factory):
    config = tmp_path_factory.mktemp("config") / "server.hcl"
    config.write_text('keep_deleted_for = "720h"')
    with caveau_server(f"-config={config}") as server:
        api = Api(server)
        api.log_in("first")  # enables userpass
        yield api


@pytest.fixture
def visit(chromium, api):
    """Return a function that opens a route with the root token. Cards that are still loading move the buttons."""

    def visit(route):
        log_in(chromium, api.server)
        chromium.run("window.confirm = () => true; location.hash = arguments[0]", f"#/{route}")

    with chromium.using_keyboard():
        yield visit


def put(api, name, password="x"):
    api.write(f"secret/data/{name}", {"data": {"password": password}})


def names(api, folder):
    return api.read(f"secret/metadata/{folder}?list=true")["keys"]


def test_undoing_a_move_asks_before_it_leaves_a_grant_behind(chromium, accessible, api, visit):
    put(api, "kids/wifi")
    api.write("identity/group", {"name": "kids"})
    api.write("sys/grants/group/name/kids", {"grants": {"secret/kids/": "reader"}})
    visit("secrets/secret/kids/")
    chromium.click("Move, rename or copy kids")
    chromium.fill("New path", "secret/teens")
    chromium.click("Move")
    chromium.wait_for_text("Moved to secret/teens/.")
    put(api, "kids/bank")  # The grant cannot follow into a folder with other secrets.
    put(api, "teens/new")
    chromium.click("Undo")
    chromium.wait_for_text("reduces or removes the access granted to: group kids")
    chromium.wait_for_text("Secrets have been added to secret/teens/")
    accessible()
    assert names(api, "kids") == ["bank"]
    chromium.click("Undo anyway")
    until(lambda: names(api, "kids") == ["bank", "new", "wifi"])


def test_undoing_a_harmless_move_does_not_ask(chromium, api, visit):
    put(api, "shed/lock")
    visit("secrets/secret/shed/")
    chromium.click("Move, rename or copy shed")
    chromium.fill("New path", "secret/barn")
    chromium.click("Move")
    chromium.click("Undo")
    until(lambda: api.call("GET", "secret/data/shed/lock").ok)


def test_undoing_a_deletion_does_not_restore_another_secret(chromium, api, visit):
    put(api, "attic/key")
    put(api, "attic/other")
    visit("secrets/secret/attic/key")
    chromium.click("Delete")
    chromium.click("Delete")
    chromium.wait_for_text("key deleted.")
    put(api, "attic/key", "leaked")
    api.require("DELETE", "secret/metadata/attic/key")
    chromium.click("Undo")
    chromium.wait_for_text("nothing was done")
    assert names(api, "attic") == ["other"]


def test_a_selected_secret_that_was_replaced_is_not_deleted(chromium, api, visit):
    put(api, "cellar/key")
    visit("secrets/secret/cellar/")
    chromium.wait_for_text("version 1")
    chromium.click("Select multiple")
    chromium.run("document.querySelector('input[type=checkbox]').click()")
    api.require("DELETE", "secret/metadata/cellar/key")
    put(api, "cellar/key", "new")
    chromium.click("Delete 1 secret")
    chromium.click("Delete 1 secret")
    chromium.wait_for_text("could not be deleted")
    assert names(api, "cellar") == ["key"]


def test_deleting_a_user_without_an_alias_names_the_password_that_still_works(chromium, accessible, api, visit):
    entity = api.log_in("uma")["entity_id"]
    (alias,) = api.read(f"identity/entity/id/{entity}")["aliases"]
    api.require("DELETE", f"identity/entity-alias/id/{alias['id']}")
    visit(f"entity/{entity}")
    chromium.click("Delete")
    chromium.wait_for_text("uma at auth/userpass/: this former login can log in again")
    assert "no longer be able" not in chromium.text
    accessible()


def test_a_new_grant_row_grants_nothing_until_it_is_filled_in(chromium, api, visit):
    visit("people")
    chromium.click("Add user")
    chromium.fill("Username", "val")
    chromium.choose("read-only", within="Access level")
    chromium.click("Add")
    until(lambda: chromium.run("return document.querySelector('[aria-invalid=true]') !== null"))
    chromium.fill("Folder or secret", "val")
    chromium.click("Add another grant")
    chromium.wait_for_text("Remove this grant")
    chromium.click("Add")
    chromium.wait_for_text("User val added")
    assert api.read("sys/grants/entity/name/val")["grants"] == {"secret/val/": "reader"}
    chromium.click("Done")


def test_disabling_a_machine_says_that_it_revokes_the_certificates(chromium, api, visit):
    api.write("sys/auth/approle", {"type": "approle"})
    api.write("identity/machine", {"name": "nas"})
    visit(f"entity/{api.read('identity/machine/nas')['entity_id']}")
    chromium.click("Disable")
    chromium.wait_for_text("TLS certificates")
    assert "Disable nas?" in chromium.text


def test_a_disabled_user_gets_no_link(chromium, api, visit):
    entity = api.log_in("wes")["entity_id"]
    api.write(f"identity/entity/id/{entity}", {"disabled": True})
    visit(f"entity/{entity}")
    chromium.click("Reset password")
    chromium.wait_for_text("The user is disabled.")
    chromium.click("Reset and log out")
    chromium.wait_for_text("There is no link, because wes is disabled.")


def test_the_role_of_acme_is_deleted_with_a_warning(chromium, api, visit):
    api.write("sys/mounts/pki", {"type": "pki"})
    api.write("pki/roles/web", {"allow_any_name": True})
    api.write("pki/config/cluster", {"path": f"{api.server.address}/v1/pki"})
    api.write("pki/config/acme", {"enabled": True, "allowed_roles": "web"})
    visit("authority/pki/")
    chromium.click("Delete")
    chromium.wait_for_text("ACME uses this role.")
    chromium.click("Delete")
    chromium.wait_for_text("The role web no longer exists")


def test_an_offboarding_names_its_user_and_cannot_be_approved_after_a_logout(chromium, api, visit):
    held = 'control_group { factor "f" { identity { group_names = ["g"] } } }'
    rule = f'path "identity/entity/id/+/offboard" {{ capabilities = ["update"] {held} }}'
    api.write("sys/policies/acl/held", {"policy": rule})
    token = api.log_in("xena", token_policies="held")["client_token"]
    yuri = api.write("identity/entity", {"name": "yuri"}).data["id"]
    accessor = api.write(f"identity/entity/id/{yuri}/offboard", {}, token).body["wrap_info"]["accessor"]
    api.write("auth/token/revoke", {"token": token})
    visit(f"approve/{accessor}")
    chromium.wait_for_text("This request deletes the user yuri.")
    chromium.wait_for_text("This request cannot run")
