"""The web UI never shows a request as done that waits for an approval, or that has failed after one."""

from dataclasses import replace

import pytest
from caveau.tests.support.api import Api
from caveau.tests.support.peers import caveau_server

from .conftest import log_in

pytestmark = pytest.mark.slow

LINK = "return document.querySelector('input[readonly]').value"
HELD = 'control_group { factor "keepers" { controlled_capabilities = ["update"] identity { group_names = ["k"] } } }'
RULES = f"""
path "secret/data/safe" {{ capabilities = ["read", "update"] {HELD} }}
path "secret/data/locked" {{ capabilities = ["read", "update"] {HELD.replace('"update"', '"read", "update"')} }}
path "secret/metadata/*" {{ capabilities = ["read", "list"] }}
path "sys/wrapping/wrap" {{ capabilities = ["update"] {HELD} }}
path "sys/control-group/authorize" {{ capabilities = ["update"] }}
path "pki/certs/detailed" {{ capabilities = ["list"] }}
path "pki/certs" {{ capabilities = ["list"] }}
"""


@pytest.fixture(scope="module")
def api():
    with caveau_server() as server:
        api = Api(server)
        api.write("sys/policies/acl/safe", {"policy": RULES})
        yield api


@pytest.fixture
def approve(chromium, api):
    """Log ann in, and return a function that approves the request whose link the page shows."""
    ann, bob = (api.log_in(name, token_policies="safe") for name in ("ann", "bob"))
    api.write("identity/group/name/k", {"member_entity_ids": [bob["entity_id"]]})
    log_in(chromium, replace(api.server, token=ann["client_token"]))

    def approve():
        chromium.wait_for_text("This request requires approval.")
        accessor = chromium.run(LINK).rpartition("/")[2]
        api.write("sys/control-group/authorize", {"accessor": accessor}, bob["client_token"])
        return accessor

    return approve


def test_an_approved_request_that_fails_shows_its_error(chromium, api, approve):
    api.write("secret/data/safe", {"data": {"username": "first"}})
    chromium.run("location.hash = '#/secrets/secret/safe'")
    chromium.click("Edit")
    chromium.fill("Value", "from ann")
    chromium.click("Save")
    accessor = approve()
    api.write("secret/data/safe", {"data": {"username": "second"}})
    chromium.open(f"{api.server.address}/v1/sys/health")  # Leaving the UI discards what was typed.
    chromium.open(f"{api.server.address}/ui/#/approve/{accessor}")
    chromium.click("Complete request")
    chromium.wait_for_text("your change was not saved")
    assert "Request completed" not in chromium.run("return document.body.innerText")


def test_a_save_removes_the_values_that_were_read_with_approval(chromium, api, approve):
    api.write("secret/data/locked", {"data": {"username": "before"}})
    chromium.run("location.hash = '#/secrets/secret/locked'")
    approve()
    chromium.click("Try again")
    chromium.click("Edit")
    chromium.fill("Value", "after")
    chromium.click("Save")
    approve()
    chromium.click("Save")
    chromium.wait_for_text("Reading them again requires another approval.")
    assert "before" not in chromium.text
    chromium.click("Request approval")
    approve()
    chromium.click("Try again")
    chromium.wait_for_text("after")


def test_a_share_gets_its_link_only_after_the_approval(chromium, api, approve):
    chromium.click("Share")
    chromium.fill("Secret", "the door code is 1234")
    chromium.click("Create link")
    approve()
    chromium.click("Create link")
    chromium.wait_for_text("not opened yet")
    token = chromium.run(LINK).split("/")[-2]
    assert "the door code is 1234" in api.write("sys/wrapping/unwrap", token=token).data.values()


def test_certificates_do_not_look_valid_if_the_revoked_ones_cannot_be_listed(chromium, api, approve):
    api.write("sys/mounts/pki", {"type": "pki"})
    api.write("pki/root/generate/internal", {"common_name": "ca", "key_type": "ec"})
    api.write("pki/roles/any", {"allow_any_name": True, "key_type": "ec", "ttl": "1h"})
    api.write("pki/revoke", {"serial_number": api.write("pki/issue/any", {"common_name": "nas"}).data["serial_number"]})
    chromium.open(f"{api.server.address}/v1/sys/health")
    chromium.open(f"{api.server.address}/ui/#/certificates")
    chromium.wait_for_text("Some of these certificates may be revoked.")
