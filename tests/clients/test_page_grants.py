"""Grants in the web UI: warnings before a change, and policies that earlier releases generated."""

from __future__ import annotations

import pytest
from caveau.tests.support.waiting import until

from ..server.identity.grants.test_conversion import generated_reader
from .conftest import log_in

pytestmark = pytest.mark.slow

POLICIES = {"v2-family-reader": generated_reader("family"), "v2-reader": generated_reader("+")}


@pytest.fixture
def group(client):
    client.sys.enable_secrets_engine("kv-v2", path="v2")
    for name, text in POLICIES.items():
        client.sys.create_or_update_policy(name, text)
    yield client.write_data("identity/group", data={"name": "lodgers", "policies": list(POLICIES)})["data"]["id"]
    client.delete("identity/group/name/lodgers")  # the other tests use the same server
    client.sys.disable_secrets_engine("v2")
    for name in POLICIES:
        client.sys.delete_policy(name)


def test_generated_policies_are_converted_and_a_reduction_is_shown(chromium, accessible, page_server, client, group):
    def grants():
        return client.read("sys/grants/group/name/lodgers")["data"]["grants"]

    log_in(chromium, page_server)
    chromium.run("location.hash = arguments[0]", f"#/group/{group}")
    chromium.wait_for_text("through the policy v2-family-reader")
    chromium.wait_for_text("contains a wildcard")
    accessible()
    chromium.click("Convert policies to grants")
    chromium.wait_for_text("The policy v2-reader was not converted")
    assert grants() == {}
    chromium.click("Convert")
    until(lambda: "through the policy v2-family-reader" not in chromium.text)  # the name remains as a suggestion
    assert grants() == {"v2/family/": "reader"}

    chromium.click("Add grant")
    chromium.choose("write-only", within="Access level")
    chromium.choose("v2", within="Mount")
    chromium.fill("Folder or secret", "family/*")
    chromium.wait_for_text("This reduces the access of group lodgers to v2/family/*/ from reader to writer.")
    accessible()
    assert grants() == {"v2/family/": "reader"}
    chromium.click("Grant access")
    chromium.wait_for_text("Has write-only access to this folder")
    assert grants() == {"v2/family/": "reader", "v2/family/*/": "writer"}


def test_a_move_says_who_loses_access_before_it_happens(chromium, accessible, page_server, client, group):
    def folders():
        return client.list("v2/metadata/")["data"]["keys"]

    for name in ("family/wifi", "taxes/2026"):
        client.write_data(f"v2/data/{name}", data={"data": {"a": "b"}})
    client.write_data("sys/grants/group/name/lodgers", data={"grants": {"v2/family/": "reader"}})
    log_in(chromium, page_server)
    chromium.run("location.hash = '#/secrets/v2/family/wifi'")
    chromium.click("Tools")
    chromium.click("Move, rename or copy")
    for target in ("v2/other/wifi", "v2/taxes/wifi"):  # a confirmation does not carry over to another destination
        chromium.fill("New path", target)
        until(lambda: "Move anyway" not in chromium.text)
        chromium.press("Enter")
        chromium.wait_for_text("The move reduces or removes the access granted to: group lodgers.")
        assert folders() == ["family/", "taxes/"]
    accessible()
    chromium.click("Move anyway")
    chromium.wait_for_text("Moved to v2/taxes/wifi.")
    assert folders() == ["taxes/"]
