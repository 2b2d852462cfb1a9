"""Grants in the web UI: warnings before a change."""

import pytest
from caveau.tests.support.waiting import until

from .conftest import log_in

pytestmark = pytest.mark.slow


@pytest.fixture
def group(client):
    client.sys.enable_secrets_engine("kv-v2", path="v2")
    group_id = client.write_data("identity/group", data={"name": "lodgers"})["data"]["id"]
    client.write_data("sys/grants/group/name/lodgers", data={"grants": {"v2/family/": "reader"}})
    yield group_id
    client.delete("identity/group/name/lodgers")  # the other tests use the same server
    client.sys.disable_secrets_engine("v2")


def test_a_reduction_is_shown(chromium, accessible, page_server, client, group):
    def grants():
        return client.read("sys/grants/group/name/lodgers")["data"]["grants"]

    log_in(chromium, page_server)
    chromium.run("location.hash = arguments[0]", f"#/group/{group}")
    chromium.wait_for_text("Has read-only access to this folder")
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
