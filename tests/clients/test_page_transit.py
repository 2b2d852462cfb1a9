"""Transit keys in the web UI."""

import pytest
from caveau.tests.support.waiting import until

pytestmark = pytest.mark.slow

VALUES = "return [...document.querySelectorAll('textarea')].map((each) => each.value)"


@pytest.fixture
def keys(client):
    client.sys.enable_secrets_engine("transit", path="keys")
    client.write_data("keys/keys/a-signer", data={"type": "ed25519"})
    yield
    client.sys.disable_secrets_engine("keys")  # the other tests use the same server


def test_a_key_is_created_rotated_configured_and_deleted(keys, page, client, accessible):
    page.click("Encryption")
    page.click("New key in keys/")
    page.fill("Name", "a-signer")
    page.click("Create")
    page.wait_for_text("This name is already taken.")
    page.fill("Name", " orders ")
    page.click("Create")
    page.fill("Plaintext", "hello")
    page.click("Encrypt")
    until(lambda: page.run(VALUES)[1].startswith("vault:v1:"))
    page.click("Rotate key")
    page.click("Rotate")
    page.wait_for_text("aes256-gcm96, version 2")
    client.write_data("keys/keys/orders/config", data={"auto_rotate_period": "48h"})
    page.fill("Oldest usable version", "2")
    page.toggle("Allow this key to be deleted")
    page.click("Save")
    page.wait_for_text("disabled")
    key = client.read("keys/keys/orders")["data"]
    assert (key["min_decryption_version"], key["auto_rotate_period"]) == (2, 48 * 3600)
    page.click("Decrypt")
    page.wait_for_text("too old")
    assert page.run(VALUES)[0] == "hello"
    with page.as_phone():
        accessible()
        assert page.run("return document.documentElement.scrollWidth <= innerWidth")
    page.run("location.reload()")
    page.wait_for_text("aes256-gcm96, version 2")
    page.click("Delete key")
    page.wait_for_text("can never be decrypted again")
    page.click("Delete key")
    page.wait_for_text("orders deleted.")
    assert client.list("keys/keys")["data"]["keys"] == ["a-signer"]


def test_a_verdict_belongs_to_the_text_that_was_verified(keys, page):
    page.click("Encryption")
    page.choose("keys/a-signer")
    page.fill("Text to sign", "pay 5")
    page.click("Sign")
    until(lambda: page.run(VALUES)[1])
    page.click("Verify")
    page.wait_for_text("Valid")
    page.fill("Text to sign", "pay 500")
    until(lambda: "Valid" not in page.text)
