"""Operations on whole secrets and mounts in the web UI."""

import os
import signal
from datetime import UTC, datetime, timedelta

import pytest
from caveau.tests.support.waiting import until

pytestmark = pytest.mark.slow


def confirm(page, label: str) -> None:
    """Click a button, and then the button with the same label in the confirmation dialog."""
    page.click(label)
    page.wait_for_text("Cancel")
    page.click(label)


def test_deleted_secrets_and_mounts_are_restored(page, client, accessible):
    client.sys.enable_secrets_engine("kv-v2", path="lost")
    client.write_data("lost/data/wifi", data={"data": {"username": "guests"}})
    client.write_data("lost/data/door", data={"data": {"username": "all", "pin": "1234"}})
    page.run("location.hash = '#/secrets/lost/wifi'")
    page.click("Delete")
    page.wait_for_text("You can restore it within 30 days.")
    page.click("Delete")
    page.wait_for_text("wifi deleted.")
    page.click("Undo")
    page.wait_for_text("guests")
    confirm(page, "Delete")
    page.click("Deleted secrets")
    page.wait_for_text("Can be restored until")
    accessible()
    page.click("Restore")
    page.wait_for_text("guests")
    page.run("location.hash = '#/secrets/lost/'")
    page.allow_copying()
    page.click("Copy the password of door")
    page.wait_for_text("Copied pin of door.")
    assert page.run("return await navigator.clipboard.readText()") == "1234"
    page.click("Select multiple")
    page.run("document.querySelectorAll('input[type=checkbox]').forEach((each) => each.click())")
    accessible()
    page.click("Delete 2 secrets")
    page.wait_for_text("Delete door, wifi?")
    page.click("Delete 2 secrets")
    page.wait_for_text("2 secrets deleted.")
    page.click("Undo")
    page.wait_for_text("door")
    page.run("location.hash = '#/engines/secret/lost/'")
    confirm(page, "Disable")
    page.click("Undo")
    page.wait_for_text("Secrets engine of type kv")
    confirm(page, "Disable")
    page.wait_for_text("can be restored until")
    accessible()
    page.click("Restore")
    page.fill("Path", "found")
    page.press("Enter")
    page.click("View contents")
    page.click("wifi")
    page.wait_for_text("guests")
    client.sys.disable_secrets_engine("found")


def test_a_purge_names_the_earlier_secrets_of_that_name(page, client):
    client.write_data("secret/data/twice/app", data={"data": {"username": "original"}})
    client.delete("secret/metadata/twice/app")
    client.write_data("secret/data/twice/app", data={"data": {"username": "generated"}})
    page.run("location.hash = '#/secrets/secret/twice/app'")
    page.wait_for_text("generated")
    confirm(page, "Delete")
    page.wait_for_text("app deleted.")
    page.run("location.hash = '#/secrets/secret/'")
    page.click("Deleted secrets")
    page.click("Permanently delete twice/app")
    page.wait_for_text("Permanently delete twice/app and 1 earlier secret with this name?")
    page.click("Cancel")
    client.delete("secret/deleted/twice/app")


def test_an_old_link_to_a_deleted_secret_restores_it(page, client):
    client.write_data("secret/data/gone", data={"data": {"username": "guests"}})
    client.delete("secret/metadata/gone")
    page.run("location.hash = '#/secrets/secret/gone'")
    page.wait_for_text("This secret was deleted")
    page.click("Restore")
    page.wait_for_text("guests")
    client.delete("secret/metadata/gone")


def test_a_secret_is_found_by_its_notes_and_expires(page, page_server, client, accessible):
    client.write_data("secret/data/shop/mail", data={"data": {"username": "ann"}})
    notes = {"provider": "Postfix", "expires": "2099-01-31"}
    client.write_data("secret/metadata/shop/mail", data={"custom_metadata": notes})
    page.fill("Search", "postfix")
    page.press("Enter")
    page.wait_for_text("2099-01-31")
    page.click("Tools")
    page.click("Notes and expiry")
    page.fill("Text", "Dovecot")
    accessible()
    soon = (datetime.now(UTC) + timedelta(days=3)).date().isoformat()
    page.run(
        """
        const field = document.querySelector("input[type=date]");
        field.value = arguments[0];
        field.dispatchEvent(new Event("input", { bubbles: true }));
        """,
        soon,
    )
    page.click("Save")
    page.wait_for_text("Expires in")
    saved = client.read("secret/metadata/shop/mail")["data"]["custom_metadata"]
    assert saved == {"provider": "Dovecot", "expires": soon}
    os.kill(page_server.pid, signal.SIGHUP)  # instead of waiting a minute for the next check
    until(lambda: "secret/shop/mail" in str(client.read("sys/problems")))
    page.click("Dashboard")
    page.wait_for_text(f"expiry date is {soon}")
    page.click("Open the secret")
    page.wait_for_text("Dovecot")
    page.click("Dashboard")
    page.click("Dismiss")
    page.click("Dismiss the problem")
    until(lambda: "A secret expires" not in page.text)
    assert "secret/shop/mail" not in str(client.read("sys/problems"))


def test_a_folder_is_renamed_and_a_secret_copied(page, client, accessible):
    for name in ("web", "mail"):
        client.write_data(f"secret/data/work/{name}", data={"data": {"username": name}})
    page.run("location.hash = '#/secrets/secret/work/web'")
    page.click("Add web to favourites")
    page.click("Move, rename or copy work")
    page.fill("New path", "secret/archive")
    accessible()
    page.press("Enter")
    page.wait_for_text("Moved to secret/archive/.")
    page.click("web")
    page.click("Remove web from favourites")  # The favourite has followed the move.
    page.click("Tools")
    page.click("Move, rename or copy")
    page.fill("New path", "secret/work/")
    page.click("Copy instead")
    page.wait_for_text("Copied to secret/work/web.")
    assert client.list("secret/metadata/work")["data"]["keys"] == ["web"]
    assert client.list("secret/metadata/archive")["data"]["keys"] == ["mail", "web"]


def test_who_can_read_a_secret(page, client):
    client.write_data("secret/data/door", data={"data": {"pin": "1234"}})
    client.sys.create_or_update_policy("doors", 'path "secret/data/door" { capabilities = ["read"] }')
    client.secrets.identity.create_or_update_entity("porter", policies=["doors"])
    page.run("location.hash = '#/secrets/secret/door'")
    page.click("Check policies")
    page.wait_for_text("porter")
    page.wait_for_text("doors")


def test_empty_value_is_not_masked(page, client):
    client.write_data("secret/data/letter", data={"data": {"password": ""}})
    page.run("location.hash = '#/secrets/secret/letter'")
    page.wait_for_text("password\nempty")
    client.delete("secret/metadata/letter")


def test_large_text_on_a_phone_leaves_the_menu_in_reach(page, client, page_server):
    long = "a-letter-whose-name-has-".replace("-", "") * 4
    client.write_data(f"secret/data/{long}/{long}", data={"data": {long: "ann"}})
    client.write_data("secret/data/post", data={"data": {"username": "ann"}})
    client.sys.enable_secrets_engine("pki", path="home-ca")
    client.write("home-ca/root/generate/internal", common_name="Home CA")
    client.write("home-ca/roles/server", allow_any_name=True, ttl="72h")
    client.write("home-ca/issue/server", common_name="nas.home.internal")
    with page.as_phone(text_size=32, width=320):
        for route in (
            "start",
            "secrets/secret/post",
            f"secrets/secret/{long}/{long}",
            f"share/secret/{long}/{long}",
            "certificates",
            "people",
            "engines",
            "snapshots",
        ):
            page.open(f"{page_server.address}/ui/#/{route}")
            page.click("More")
            page.wait_for_text("Engines")
            page.click("More")
            until(lambda: "Loading…" not in page.text)
            assert page.run("return document.documentElement.scrollWidth <= screen.width"), route
    client.sys.disable_secrets_engine("home-ca")
    client.delete("secret/metadata/post")
    client.delete(f"secret/metadata/{long}/{long}")


@pytest.mark.parametrize("buttons", [("Restore this version", "Save as version 3"), ("Edit", "Save")])
def test_an_old_version_becomes_the_latest_again(page, client, buttons):
    name = f"typo-{buttons[0][0]}"
    for key in ("API_KEY", "API_KYE"):
        client.write_data(f"secret/data/{name}", data={"data": {key: "1"}})
    page.run(f"location.hash = '#/secrets/secret/{name}'")
    page.click("Show versions")
    page.click("Version 1")
    page.click("View version 1")
    page.wait_for_text("the latest is 2")
    for label in buttons:
        page.click(label)
    page.wait_for_text("Version 3,")
    assert client.read(f"secret/data/{name}")["data"]["data"] == {"API_KEY": "1"}
