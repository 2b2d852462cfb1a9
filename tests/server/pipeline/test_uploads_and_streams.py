"""Uploads and streams apply the current access of their caller."""

import http.client
import json
from contextlib import closing
from urllib.parse import urlencode, urlsplit

import pytest
import requests
from caveau.tests.support.installation import Installation
from caveau.tests.support.waiting import until

pytestmark = pytest.mark.long

SNAPSHOT = "sys/storage/raft/snapshot"


@pytest.fixture
def node(tmp_path):
    (tmp_path / "data").mkdir()
    return Installation(tmp_path, 'storage "raft" { path = "$HOME/data" }')


def get(api, path, token):
    return requests.get(f"{api.server.address}/v1/{path}", headers={"X-Vault-Token": token}, stream=True, timeout=120)


@pytest.mark.parametrize("is_disabled", [False, True])
def test_a_limited_token_restores_only_while_its_user_is_enabled(node, is_disabled):
    with node.running() as api:
        api.policy("backup", {SNAPSHOT: ["update"], "auth/token/create": ["update"]})
        login = api.log_in("ann", token_policies=["backup"])
        token = api.write("auth/token/create", {"num_uses": 2}, login["client_token"]).auth["client_token"]
        snapshot = get(api, SNAPSHOT, node.token).content
        with closing(http.client.HTTPConnection(urlsplit(api.server.address).netloc, timeout=120)) as upload:
            upload.request("POST", f"/v1/{SNAPSHOT}", snapshot[:100],
                           {"X-Vault-Token": token, "Content-Length": str(len(snapshot))})  # fmt: skip
            until(lambda: any((node.home / "data").rglob("*scratch/*/snapshot")))
            api.write(f"identity/entity/id/{login['entity_id']}", {"disabled": is_disabled})
            upload.send(snapshot[100:])
            status = upload.getresponse().status
    if is_disabled:
        assert status == 403
    else:
        assert status == 204


def test_the_log_is_streamed_until_the_token_is_revoked(api):
    api.policy("logs", {"sys/monitor": ["read"]})
    token = api.token("logs", num_uses=2)
    with get(api, "sys/monitor", token) as response:
        lines = response.iter_lines(chunk_size=None)
        api.write("sys/leases/tidy")
        assert any(b"tidied leases" in line for line in lines)
        api.write("auth/token/revoke", {"token": token})
        api.write("auth/token/tidy")
        has_continued = any(b"tidied tokens" in line for line in lines)
    assert not has_continued


def test_a_filter_still_selects_among_the_permitted_events(api):
    query = urlencode({"json": "true", "filter": 'data_path matches "bonus"'})
    with get(api, f"sys/events/subscribe/kv*?{query}", api.server.token) as response:
        for name in ("other", "bonus"):
            api.write(f"secret/data/{name}", {"data": {"a": "b"}})
        event = json.loads(next(response.iter_lines(chunk_size=None)))
    assert event["data"]["event"]["metadata"]["data_path"] == "secret/data/bonus"
