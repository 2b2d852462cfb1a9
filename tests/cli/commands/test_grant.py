"""``caveau grant``, and grants in ``operator copy``."""

import pytest
from caveau.cli.http.client import APIError, Client, response_data
from caveau.cli.http.settings import Settings
from caveau.cli.http.transport import parse_address
from caveau.tests.support.peers import caveau_server, vault_server

pytestmark = pytest.mark.peer


def client_of(server):
    return Client(Settings(parse_address(server.address), token=server.token))


@pytest.fixture(scope="module")
def source():
    with caveau_server() as server:
        yield server


def test_grants_are_added_listed_and_removed(caveau, source, monkeypatch):
    monkeypatch.setenv("VAULT_ADDR", source.address)
    monkeypatch.setenv("VAULT_TOKEN", source.token)
    client_of(source).write("identity/group", {"name": "family"})
    client_of(source).write("secret/data/home/wifi", {"data": {"a": "b"}})
    assert caveau("grant", "add", "-group=family", "-level=editor", "secret/home/").code == 0
    assert "reduces the access" in caveau("grant", "add", "-group=family", "secret/home/taxes/").err
    assert caveau("grant", "list", "secret/home/taxes/2026").out.split()[-4:] == [
        "secret/home/taxes/", "reader", "group", "family",
    ]  # fmt: skip
    assert "group family" in caveau("kv", "move", "secret/home/wifi", "secret/wifi").err
    assert "No grant exists" in caveau("grant", "remove", "-group=family", "secret/home").err
    for path in ("secret/home/", "secret/home/taxes/"):
        assert caveau("grant", "remove", "-group=family", path).code == 0
    assert caveau("grant", "list", "-group=family").out == "No grants.\n"


QUOTED = 'x" { capabilities = ["read"] } path "y'
GRANTS = {
    "ann": {"kv/a/": "editor", "kv/a/taxes/": "reader", "kv/a/inbox/": "writer", f"kv/{QUOTED}": "reader",
            "kv/+/": "reader"},
    "bob": {"kv/a/": "editor", "kv/a/*/": "reader"},
    "eve": {"kv/safe/key": "reader"},
}  # fmt: skip


def is_allowed(client, method, path, body=None):
    try:
        client.write(path, body, method)
    except APIError as error:
        return error.status != 403
    return True


@pytest.mark.slow
@pytest.mark.parametrize("start_target", [vault_server, caveau_server])
def test_copied_grants_never_allow_more(caveau, source, monkeypatch, start_target):
    old = client_of(source)
    if "kv/" not in response_data(old.read("sys/mounts")):
        old.write("sys/mounts/kv", {"type": "kv-v2"})
    old.write("sys/policies/acl/safe", {"policy": 'path "kv/data/safe/*" { capabilities = ["deny"] }'})
    for name, grants in GRANTS.items():
        old.write("identity/entity", {"name": name, "policies": ["safe"]})
        old.write(f"sys/grants/entity/name/{name}", {"grants": grants})
    with start_target() as target:
        for variable, value in (("ADDR", target.address), ("TOKEN", target.token), ("FROM_TOKEN", source.token)):
            monkeypatch.setenv(f"VAULT_{variable}", value)
        result, new = caveau("operator", "copy", f"-from={source.address}"), client_of(target)
        if start_target is caveau_server:
            assert {
                name: response_data(new.read(f"sys/grants/entity/name/{name}"))["grants"] for name in GRANTS
            } == GRANTS
            return
        report = " ".join((result.out + result.err).split())
        for problem in ("literal path kv/+/, so", "kv/a/*/, whose grant restricts", "would override the restricting"):
            assert problem in report
        for name in ("bob", "eve"):
            assert response_data(new.read(f"identity/entity/name/{name}"))["policies"] == ["safe"]
        policies = response_data(new.read("identity/entity/name/ann"))["policies"]
        ann = new.with_settings(token=new.write("auth/token/create", {"policies": policies})["auth"]["client_token"])
        for method, path, expected in (
            ("POST", "data/a/wifi", True), ("GET", "data/a/taxes/2026", True), ("POST", "delete/a/taxes/2026", False),
            ("POST", "data/a/inbox/x", True), ("GET", "metadata/a/inbox/x", False), ("GET", f"data/{QUOTED}", True),
            ("GET", "data/x", False), ("GET", "data/b/x", False),
        ):  # fmt: skip
            assert is_allowed(ann, method, f"kv/{path}", {"data": {}} if method == "POST" else None) == expected, path
