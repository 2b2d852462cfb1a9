"""The pages for users, applications, machines and tokens change only what was edited, and say what happened."""

from dataclasses import replace

import pytest
from caveau.tests.support.api import Api
from caveau.tests.support.peers import caveau_server
from caveau.tests.support.waiting import until

from .conftest import log_in, log_out
from .test_page_guides import fail_requests

pytestmark = pytest.mark.slow

SUBMIT_DIALOG = "document.querySelector('dialog form').requestSubmit()"
DECLINE = "window.asked = ''; window.confirm = (question) => { window.asked = question; return false; }"


@pytest.fixture(scope="module")
def api():
    with caveau_server() as server:
        api = Api(server)
        api.log_in("first")  # enables userpass
        yield api


@pytest.fixture
def visit(chromium, api):
    """Return a function that opens a route, by default with the root token."""

    def visit(route, token=api.server.token):
        log_in(chromium, replace(api.server, token=token))
        chromium.run("location.hash = arguments[0]", f"#/{route}")

    return visit


def add(api, kind, name, **fields):
    return api.write(f"identity/{kind}", {"name": name, **fields}).data["id"]


def test_a_second_save_does_not_bring_back_a_removed_member(chromium, api, visit):
    _, bea = add(api, "entity", "abe"), add(api, "entity", "bea")
    path = f"identity/group/id/{add(api, 'group', 'choir')}"
    visit(f"group/{path.rpartition('/')[2]}")
    chromium.toggle("abe")
    chromium.click("Save")
    chromium.wait_for_text("Saved.")
    api.write(path, {"member_entity_ids": []})
    chromium.toggle("bea")
    chromium.click("Save")
    until(lambda: api.read(path)["member_entity_ids"] == [bea])


def test_a_profile_and_its_policies_keep_what_was_changed_elsewhere(chromium, api, visit):
    entity = add(api, "entity", "cleo", policies=["old"], metadata={"email": "old@example.com"})
    path = f"identity/entity/id/{entity}"
    visit(f"entity/{entity}")
    chromium.fill("Full name", "Cleo Hall")
    chromium.fill("Policies", "old, added")
    api.write(path, {"policies": [], "metadata": {"email": "new@example.com"}})
    chromium.press("Enter")
    until(lambda: api.read(path)["policies"] == ["added"])
    chromium.click("Save")
    until(lambda: api.read(path)["metadata"] == {"name": "Cleo Hall", "email": "new@example.com"})


def test_a_group_is_not_replaced_in_another_letter_case(chromium, api, visit):
    group = add(api, "group", "kids")
    visit("people")
    chromium.click("New group")
    chromium.fill("Name", " Kids ")
    chromium.click("Create")
    chromium.wait_for_text("This name is already taken.")
    assert api.read(f"identity/group/id/{group}")["name"] == "kids"
    chromium.fill("Name", " teens ")
    chromium.click("Create")
    until(lambda: api.call("GET", "identity/group/name/teens").ok)


def test_adding_an_alias_or_a_user_does_not_take_over_a_login(chromium, api, visit):
    dan = api.log_in("dan")
    visit(f"entity/{add(api, 'entity', 'other')}")
    chromium.click("Add alias")
    chromium.fill("Name in the auth method", "dan")
    chromium.click("Add")
    chromium.wait_for_text("This alias already belongs to an entity.")
    assert api.read(f"identity/entity/id/{dan['entity_id']}")["aliases"]

    api.policy("desk", {"auth/userpass/users/*": ["create", "update", "list"]})
    visit("engines/auth/userpass/", api.token("desk", "default"))
    chromium.click("Add user")
    chromium.fill("Username", "Dan")
    chromium.fill("New password", "taken over")
    chromium.click("Save")
    chromium.wait_for_text("A user named Dan already exists.")
    assert not api.call("POST", "auth/userpass/login/dan", {"password": "taken over"}).ok


def test_a_deleted_group_is_announced_and_can_be_cleared_from_its_application(chromium, api, visit):
    gone, removed, added = (add(api, "group", name) for name in ("gone", "removed", "added"))
    assignment = "identity/oidc/assignment/app-wiki"
    api.write(assignment, {"group_ids": [gone, removed]})
    api.write("identity/oidc/client/wiki", {"assignments": ["app-wiki"], "redirect_uris": ["https://wiki.test/back"]})
    visit(f"group/{gone}")
    chromium.click("Delete")
    chromium.wait_for_text("log in to these applications: wiki.")
    chromium.run(SUBMIT_DIALOG)
    chromium.wait_for_text("New group")
    chromium.run("location.hash = '#/applications/wiki'")
    chromium.toggle(f"Deleted group {gone[:8]}")
    chromium.toggle("added")
    api.write(assignment, {"group_ids": [gone]})
    chromium.click("Save")
    until(lambda: api.read(assignment)["group_ids"] == [added])


def test_access_is_taken_away_where_it_is_shown(chromium, accessible, api, visit):
    grants = f"sys/grants/entity/id/{add(api, 'entity', 'eli')}"
    api.write("secret/data/home/wifi", {"data": {"password": "x"}})
    api.write(grants, {"grants": {"secret/home/": "reader", "secret/work/": "reader"}})
    with chromium.as_phone():
        visit("secrets/secret/home/wifi")
        chromium.click("Manage access to this secret")
        chromium.wait_for_text("Currently, eli")
        accessible()
        chromium.click("Remove the access of eli to secret/home/")
        chromium.wait_for_text("access of eli to everything in secret/home/?")
        chromium.run("document.querySelector('dialog dialog form').requestSubmit()")
        until(lambda: "Currently, eli" not in chromium.text and "Has read-only access" not in chromium.text)
    assert api.read(grants)["grants"] == {"secret/work/": "reader"}


def test_escape_does_not_discard_the_secrets_to_rotate(chromium, api, visit):
    api.write("secret/data/nas/disk", {"data": {"password": "x"}})
    user = api.write("identity/user", {"name": "fay", "grants": {"secret/nas/": "reader"}}).data
    visit(f"entity/{user['entity_id']}")
    chromium.click("Delete")
    chromium.run(SUBMIT_DIALOG)
    chromium.wait_for_text("Rotate these secrets")
    chromium.run(DECLINE)
    chromium.press("Escape")
    until(lambda: "will not be shown again" in chromium.run("return window.asked"))
    chromium.wait_for_text("nas/disk")
    chromium.click("Done")
    chromium.wait_for_text("New group")


def test_a_pending_invitation_is_shown_and_revoked(chromium, api, visit):
    user = api.write("identity/user", {"name": "gus"}).data
    visit(f"entity/{user['entity_id']}")
    chromium.wait_for_text("has not accepted their invitation yet")
    chromium.click("Revoke invitation")
    chromium.run(SUBMIT_DIALOG)
    until(lambda: "invitation" not in chromium.text)
    assert not api.call("POST", "identity/invitation/lookup", {"token": user["invitation"]["token"]}, "").ok


def test_a_failed_login_after_an_invitation_and_a_failed_logout_are_explained(chromium, api):
    token = api.write("identity/user", {"name": "hal"}).data["invitation"]["token"]
    log_out(chromium, api.server)
    chromium.run("location.hash = arguments[0]", f"#/invitation/{token}")
    chromium.wait_for_text("Choose a password")
    fail_requests(chromium, "/login/")
    chromium.fill("Password", "only Hal knows")
    chromium.click("Log in")
    chromium.wait_for_text("Your password is saved")
    fail_requests(chromium, "^$")
    chromium.click("Go to the login page")
    chromium.fill("Username", "hal")
    chromium.fill("Password", "only Hal knows")
    chromium.click("Log in")
    chromium.wait_for_text("Dashboard")
    session = chromium.run("return localStorage.getItem('caveau-token')")

    fail_requests(chromium, ".")
    chromium.run(DECLINE)
    chromium.click("Log out")
    until(lambda: "may still be valid" in chromium.run("return window.asked"))
    assert api.accepts(session)
    fail_requests(chromium, "^$")
    chromium.click("Log out")
    chromium.wait_for_text("Other ways to log in")
    assert not api.accepts(session)


def test_a_new_token_shows_its_warnings_and_is_found_among_many(chromium, api, visit):
    api.policy("my family", {"secret/*": ["read"]})
    for _ in range(205):
        api.token("default")
    with chromium.as_phone():
        visit("tokens")
        chromium.wait_for_text("your token")
        chromium.click("New token")
        chromium.wait_for_text("my family")
        chromium.fill("Name", "zebra-backup-on-the-old-laptop")
        chromium.fill("Policies", "my family, mistyped")
        chromium.fill("Lifetime", "90d")
        chromium.click("Create")
        chromium.wait_for_text("It expires in 32 days.")
        assert "mistyped" in chromium.warnings
        chromium.click("Done")
        chromium.click("Load all tokens")
        until(lambda: "Showing the first 200" in chromium.text and "Load all tokens" not in chromium.text)
        chromium.fill("Search tokens", "zebra")
        chromium.wait_for_text("mistyped, my family")
        cut = "[...document.querySelectorAll('main .names > *')].some((each) => each.scrollWidth > each.clientWidth)"
        assert not chromium.run(f"return {cut}")


def test_an_approval_is_for_the_request_that_is_shown_and_says_what_is_missing(chromium, api, visit):
    factor = 'control_group { factor "two" { identity { group_names = ["keepers"] approvals = 2 } } }'
    rules = f"""
        path "secret/data/vault/*" {{ capabilities = ["read"] {factor} }}
        path "sys/control-group/authorize" {{ capabilities = ["update"] }}
    """
    api.write("sys/policies/acl/held", {"policy": rules})
    ida, jon = (api.log_in(name, token_policies="held") for name in ("ida", "jon"))
    add(api, "group", "keepers", member_entity_ids=[jon["entity_id"]])
    first, second = (
        api.require("GET", f"secret/data/vault/{name}", token=ida["client_token"]).body["wrap_info"]["accessor"]
        for name in ("first", "second")
    )
    visit(f"approve/{first}", jon["client_token"])
    chromium.wait_for_text("vault/first")
    chromium.run("location.hash = arguments[0]", f"#/approve/{second}")
    chromium.wait_for_text("vault/second")
    chromium.click("Approve")
    chromium.wait_for_text("You have approved this request. It needs more approvals")
    statuses = [api.write("sys/control-group/request", {"accessor": each}).data for each in (first, second)]
    assert [len(status["authorizations"]) for status in statuses] == [0, 1]

    visit(f"approve/{first}", ida["client_token"])
    chromium.wait_for_text("This is your own request")


def test_a_disabled_user_is_not_only_told_to_wait(chromium, api):
    user = api.write("identity/user", {"name": "kim", "password": "of kim"}).data
    api.write(f"identity/entity/id/{user['entity_id']}", {"disabled": True})
    api.write("sys/auth/userpass/tune", {"listing_visibility": "unauth"})
    log_out(chromium, api.server)
    for name, message in (("kim@example.com", "is not your email address"), ("kim", "Your account is disabled")):
        chromium.fill("Username", name)
        chromium.fill("Password", "of kim")
        chromium.click("Log in")
        chromium.wait_for_text(message)
