"""An object is replaced while its page is open, a response is lost, or a dialog is closed during its request."""

import pytest
from caveau.tests.clients.passkeys import scanned_code

pytestmark = pytest.mark.slow

_CHANGED = "so nothing was done"


def put(ui, name, **data):
    ui.api.write(f"secret/data/{name}", {"data": data})


def replace(ui, name, **data):
    """Put another secret in this one's place. Its version is 1 too."""
    ui.api.require("DELETE", f"secret/metadata/{name}")
    put(ui, name, **data)


def values(ui, name):
    return ui.api.read(f"secret/data/{name}")["data"]


def _audit_device(file):
    return {"type": "file", "options": {"file_path": file}}


def text(ui):
    return ui.probe("content")[0]


def lose_next_response(ui):
    ui.page.run("probe.losesResponse = true")


def test_save_does_not_overwrite_a_new_secret_of_the_same_name(ui):
    put(ui, "edited", username="old")
    ui.open("secrets/secret/edited", "Edit")
    replace(ui, "edited", host="theirs")
    ui.probe("submit", 0, [(1, "mine")])
    assert "Someone else changed this secret" in ui.probe("alerts")
    assert values(ui, "edited") == {"host": "theirs"}
    ui.probe("press", "Save as version 2")
    assert values(ui, "edited") == {"host": "theirs", "username": "mine"}


def test_delete_spares_a_new_secret_of_the_same_name(ui):
    put(ui, "deleted", username="old")
    ui.open("secrets/secret/deleted", "Delete")
    replace(ui, "deleted", username="theirs")
    ui.probe("press", "Delete")
    assert _CHANGED in ui.probe("toast")
    assert values(ui, "deleted") == {"username": "theirs"}


def test_destroy_spares_a_new_secret_of_the_same_name(ui):
    put(ui, "destroyed", username="old")
    ui.open("secrets/secret/destroyed", "Show versions")
    ui.probe("press", "Version 1")
    ui.probe("press", "Destroy version 1")
    replace(ui, "destroyed", username="theirs")
    ui.probe("press", "Destroy version 1")
    assert _CHANGED in ui.probe("toast")
    assert values(ui, "destroyed") == {"username": "theirs"}


def test_delete_spares_a_changed_secret_without_versions(ui):
    ui.api.write("sys/mounts/unversioned", {"type": "kv"})
    ui.api.write("unversioned/app", {"username": "old"})
    ui.open("secrets/unversioned/app", "Delete")
    ui.api.write("unversioned/app", {"username": "theirs"})
    ui.probe("press", "Delete")
    assert ui.api.read("unversioned/app") == {"username": "theirs"}
    ui.open("secrets/unversioned/app", "Delete")
    ui.probe("press", "Delete")
    assert not ui.api.call("GET", "unversioned/app").ok


def test_a_link_has_the_values_that_are_current_when_it_is_created(ui):
    put(ui, "shared", password="old")
    ui.open("share/secret/shared")
    put(ui, "shared", password="new")
    ui.probe("press", "Create link")
    assert _CHANGED in ui.probe("alerts")
    ui.probe("press", "Create link")
    token = ui.page.run("return document.querySelector('main').innerHTML + probe.content()").split("#/open/")[1]
    assert ui.api.write("sys/wrapping/unwrap", {"token": token.split("/")[0]}).data == {"password": "new"}


def test_save_does_not_overwrite_a_new_policy_of_the_same_name(ui):
    ui.api.policy("replaced", {"old": ["read"]})
    ui.open("policies/replaced")
    ui.api.require("DELETE", "sys/policies/acl/replaced")
    ui.probe("submit", 0, [(0, 'path "mine" { capabilities = ["read"] }')])
    assert "Someone else deleted this policy" in ui.probe("alerts")
    ui.api.policy("replaced", {"theirs": ["read"]})
    ui.probe("press", "Save")
    assert "Someone else changed this policy" in ui.probe("alerts")
    assert "theirs" in ui.api.read("sys/policies/acl/replaced")["policy"]


def test_disable_spares_a_new_mount_at_the_same_path(ui):
    ui.api.write("sys/mounts/replaced", {"type": "kv"})
    ui.open("engines/secret/replaced/", "Disable")
    ui.api.require("DELETE", "sys/mounts/replaced")
    ui.api.write("sys/mounts/replaced", {"type": "transit"})
    ui.probe("press", "Disable")
    assert "replaced meanwhile" in ui.probe("alerts")
    ui.open("engines/secret/replaced/", "Disable")
    assert ui.api.read("sys/mounts/replaced")["type"] == "transit"
    ui.probe("press", "Disable")
    assert not ui.api.call("GET", "sys/mounts/replaced").ok


@pytest.mark.parametrize(
    ("address", "button", "path", "first", "second"),
    [
        ("policies/swapped", "Delete", "sys/policies/acl/swapped", {"policy": "# first"}, {"policy": "# second"}),
        ("applications/swapped", "Delete application", "identity/oidc/client/swapped", {}, {}),
        ("authority/pki/", "Delete", "pki/roles/a", {"allowed_domains": "a.lan"}, {"allowed_domains": "b.lan"}),
        ("audit", "Disable", "sys/audit/swapped", _audit_device("discard"), _audit_device("stdout")),
    ],
)
def test_delete_spares_a_new_object_of_the_same_name(ui, address, button, path, first, second):
    ui.api.write(path, first)
    ui.open(address, button)
    ui.api.require("DELETE", path)
    ui.api.write(path, second)
    ui.probe("press", button)
    assert (_CHANGED in ui.probe("alerts"), ui.page.run("return probe.writes")) == (True, [])
    ui.open(address, button)
    ui.probe("press", button)
    assert ui.page.run("return probe.writes") == [{"path": path, "status": 204}]


def test_purging_spares_a_secret_that_was_deleted_later(ui):
    button = "Permanently delete old-secret"
    ui.open("deleted/secret/", button)
    put(ui, "old-secret", username="theirs")
    ui.api.require("DELETE", "secret/metadata/old-secret")
    ui.probe("press", button)
    assert _CHANGED in ui.probe("alerts")
    ui.open("deleted/secret/", button)
    assert "1 earlier secret" in text(ui)
    ui.probe("press", button)
    assert not ui.api.call("GET", "secret/deleted/old-secret").ok


def test_a_transit_key_is_neither_created_again_nor_deleted_unseen(ui):
    def create():
        ui.api.write("transit/keys/a")
        ui.api.write("transit/keys/a/config", {"deletion_allowed": True})

    create()
    ui.open("encryption")
    ui.api.require("DELETE", "transit/keys/a")
    ui.probe("submit", 0, [(0, "text")])
    assert "not found" in ui.probe("alerts")
    assert not ui.api.call("GET", "transit/keys/a").ok
    create()
    ui.api.write("transit/keys/a/rotate")
    ui.probe("press", "Delete key")
    ui.probe("press", "Delete key")
    assert _CHANGED in ui.probe("alerts")
    assert ui.api.call("GET", "transit/keys/a").ok


def test_ones_own_write_of_a_secret_is_no_conflict(ui):
    put(ui, "lost", username="old")
    ui.open("secrets/secret/lost", "Edit")
    lose_next_response(ui)
    ui.probe("submit", 0, [(1, "mine")])
    assert (ui.probe("alerts"), values(ui, "lost")) == ("", {"username": "mine"})
    assert "saved" in ui.probe("toast")


def test_ones_own_write_of_a_policy_is_no_conflict(ui):
    ui.open("policies/first")
    lose_next_response(ui)
    ui.probe("submit", 0, [(0, 'path "mine" { capabilities = ["read"] }\n\n')])
    assert "may have succeeded" in ui.probe("alerts")
    ui.probe("press", "Save")
    assert "All changes saved." in text(ui)
    ui.probe("submit", 0, [(0, 'path "next" { capabilities = ["read"] }')])
    assert "next" in ui.api.read("sys/policies/acl/first")["policy"]


def test_a_list_shows_what_a_request_without_a_response_has_created(ui):
    ui.open("people", "New group")
    lose_next_response(ui)
    ui.probe("submit", 0, [(0, "unconfirmed")])
    assert "may have succeeded" in ui.probe("alerts")
    ui.probe("press", "Cancel")
    assert "unconfirmed" in text(ui)


def test_an_application_can_be_restricted_after_opening_it_was_interrupted(ui):
    ui.api.write("identity/oidc/client/wiki", {"assignments": ["allow_all"]})  # Its own assignment is left over.
    ui.open("applications/wiki")
    ui.page.choose("Members of selected groups")
    ui.page.toggle("children")
    ui.probe("press", "Save")
    assert ui.api.read("identity/oidc/client/wiki")["assignments"] == ["app-wiki"]
    children = ui.api.read("identity/group/name/children")["id"]
    assert ui.api.read("identity/oidc/assignment/app-wiki")["group_ids"] == [children]


@pytest.mark.parametrize("button", ["Cancel", "Close"])
def test_closing_a_dialog_during_its_request_must_be_confirmed(ui, button):
    ui.open("people", "New group")
    ui.page.fill("Name", "slow")
    ui.page.run("""window.fetch = () => new Promise(() => {});
        window.confirm = (question) => void (window.question = question);
        document.querySelector('dialog form').requestSubmit()""")
    ui.probe("press", button)
    assert "still running" in ui.page.run("return window.question")
    assert ui.page.run("return document.querySelector('dialog').open")


@pytest.mark.parametrize("address", ["audit", "seal", "snapshots", "tokens"])
def test_a_page_says_what_the_user_may_not_see(ui, address):
    with ui.page.in_new_tab():
        ui.prepare_tab()
        ui.page.run_before_each_page(f"if (window.probe) localStorage['caveau-token'] = '{ui.api.token('default')}'")
        ui.load(address)
        assert "You do not have permission" in text(ui)


def test_a_lost_response_does_not_hide_that_2fa_is_on(ui):
    token = ui.api.log_in("careful")["client_token"]
    with ui.page.in_new_tab():
        ui.prepare_tab()
        ui.page.run_before_each_page(f"if (window.probe) localStorage['caveau-token'] = '{token}'")
        ui.open("account", "Set up authenticator")
        ui.page.fill("Code from the app", scanned_code(ui.page))
        lose_next_response(ui)
        ui.probe("press", "Verify code")
        ui.probe("press", "Verify code")
        assert "already on" in ui.probe("alerts")
        ui.page.run("window.confirm = (question) => void (window.question = question)")
        ui.probe("press", "Close")
        assert "keep it in your app" in ui.page.run("return window.question")
