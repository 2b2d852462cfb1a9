"""The web UI changes the secret that it shows, and only what the user has edited."""

from dataclasses import replace

import pytest
from caveau.tests.support.waiting import until

from .conftest import log_in

pytestmark = pytest.mark.slow


@pytest.fixture
def put(client):
    """A function that writes a secret to the mount ``own``."""
    client.sys.enable_secrets_engine("kv-v2", path="own")
    yield lambda name, **data: client.write_data(f"own/data/{name}", data={"data": data or {"password": "a"}})
    client.sys.disable_secrets_engine("own")  # the other tests use the same server


@pytest.fixture
def guests(client):
    """The API path of a group's grants."""
    client.write_data("identity/group", data={"name": "guests"})
    yield "sys/grants/group/name/guests"
    client.delete("identity/group/name/guests")


def names(client, folder: str = "") -> list[str]:
    return client.list(f"own/metadata/{folder}")["data"]["keys"]


def test_a_folder_moves_without_the_secret_of_the_same_name(put, guests, page, client):
    for name in ("grafana", "grafana/admin", "shared/wifi"):
        put(name)
    client.write_data(guests, data={"grants": {"own/shared/": "reader"}})
    page.run("location.hash = '#/secrets/own/grafana/'")
    page.click("Move, rename or copy grafana")
    page.fill("New path", "own/shared")
    page.click("Move")
    page.wait_for_text("increases the access granted to: group guests")
    page.click("Move anyway")
    page.wait_for_text("Moved to own/shared/.")
    assert "Undo" not in page.text  # It would also move wifi.
    assert (names(client), names(client, "shared")) == (["grafana", "shared/"], ["admin", "wifi"])


def test_a_copy_into_a_shared_folder_must_be_confirmed(put, guests, page, client):
    put("private/bank")
    client.write_data(guests, data={"grants": {"own/shared/": "reader"}})
    page.run("location.hash = '#/secrets/own/private/'")
    page.click("Move, rename or copy private")
    page.fill("New path", "own/shared")
    page.click("Copy instead")
    page.wait_for_text("The copy increases the access granted to: group guests")
    assert names(client) == ["private/"]
    page.click("Copy anyway")
    page.wait_for_text("Copied to own/shared/.")
    assert names(client) == ["private/", "shared/"]


def test_saving_does_not_bring_back_a_secret_that_was_moved(put, page, client):
    put("mail")
    page.run("location.hash = '#/secrets/own/mail'")
    with page.using_keyboard():
        page.click("Edit")
    page.fill("Value of password", "b")
    page.press("Enter")
    page.wait_for_text("Version 2")
    assert client.read("own/data/mail")["data"]["data"] == {"password": "b"}
    with page.using_keyboard():
        page.click("Edit")
    page.fill("Value of password", "c")
    client.write_data("sys/move", data={"from": "own/mail", "to": "own/post"})
    page.click("Save")
    page.wait_for_text("was moved or deleted while you were editing it")
    assert names(client) == ["post"]
    page.click("Cancel")


def test_notes_that_were_changed_elsewhere_survive_a_save(put, page, client):
    put("mail")
    client.write_data("own/metadata/mail", data={"custom_metadata": {"a": "1", "b": "1", "expires": "2040-01-01"}})
    page.run("location.hash = '#/secrets/own/mail'")
    with page.using_keyboard():
        page.click("Tools")
        page.click("Notes and expiry")
    page.fill("Text of note 1", "2")
    client.write_data("own/metadata/mail", data={"custom_metadata": {"a": "1", "b": "3"}})
    page.click("Save")
    until(lambda: client.read("own/metadata/mail")["data"]["custom_metadata"] == {"a": "2", "b": "3"})


def test_a_deleted_secret_leaves_its_page_and_the_favourites(put, page):
    put("mail", username="ann")
    put("shop")
    for name in ("shop", "mail"):
        page.run("location.hash = arguments[0]", f"#/secrets/own/{name}")
        with page.using_keyboard():
            page.click(f"Add {name} to favourites")
    page.click("Select multiple")
    page.run("document.querySelector('input[type=checkbox]').click()")
    page.click("Delete 1 secret")
    page.wait_for_text("Delete mail?")
    page.click("Delete 1 secret")
    page.wait_for_text("This secret was deleted")
    page.click("Dashboard")
    page.wait_for_text("Favourites")
    assert not page.run("return document.querySelectorAll('a[href$=\"own/mail\"]').length")


def test_an_editor_of_a_folder_restores_its_secrets(put, page, page_server, client):
    put("family/wifi", username="guests")
    client.delete("own/metadata/family/wifi")
    client.sys.create_or_update_policy(
        "own-family", 'path "own/+/family/*" { capabilities = ["create", "read", "update", "delete", "list"] }'
    )
    token = client.auth.token.create(policies=["own-family"])["auth"]["client_token"]
    log_in(page, replace(page_server, token=token))
    page.run("location.hash = '#/secrets/own/family/'")
    page.click("Deleted secrets")
    page.click("Restore")
    page.wait_for_text("guests")
    client.sys.delete_policy("own-family")


def test_a_search_says_that_it_was_cut_off_and_survives_back(put, page):
    for number in range(101):
        put(f"sites/{number}", username="annabel")
    page.click("Secrets")
    page.fill("Search", "annabel")
    page.wait_for_text("100 secrets, and there may be more.")
    page.press("Enter")
    page.wait_for_text("Show versions")
    page.run("history.back()")
    page.wait_for_text("100 secrets, and there may be more.")


def test_back_on_a_phone_returns_to_the_row_of_the_secret(put, page):
    for number in range(10, 70):
        put(f"site{number}")
    with page.as_phone():
        page.run("location.hash = '#/secrets/own/'")
        page.wait_for_text("site10")
        page.run("location.hash = '#/secrets/own/site50'")
        page.wait_for_text("Show versions")
        page.run("history.back()")
        top = "return document.querySelector('li a[href$=site50]').getBoundingClientRect().top"
        until(lambda: 0 < page.run(top) < 700)


def test_a_secret_moves_into_a_folder_that_is_named_without_a_slash(page, client):
    for name in ("loose", "crew/ann"):
        client.write_data(f"secret/data/harbour/{name}", data={"data": {"v": "1"}})
    page.run("location.hash = '#/secrets/secret/harbour/loose'")
    page.click("Tools")
    page.click("Move, rename or copy")
    page.fill("New path", "secret/harbour//crew")
    page.press("Enter")
    page.wait_for_text("Moved to secret/harbour/crew/loose.")
    assert client.list("secret/metadata/harbour")["data"]["keys"] == ["crew/"]
