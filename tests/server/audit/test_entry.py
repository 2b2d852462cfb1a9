"""The contents of audit entries, and which values are hashed."""

import asyncio
import base64
import gc
import hashlib
import hmac
import json
import weakref

import pytest
from caveau.common.errors import InvalidRequest, NotFound, PermissionDenied, UnsupportedPath


def salt(audited, path: str = "file/") -> bytes:
    return bytes.fromhex(audited.server.core.audit.devices[path].entry.salt)


def hashed(audited, text: str) -> str:
    return "hmac-sha256:" + hmac.digest(salt(audited), text.encode(), "sha256").hex()


async def test_a_write_and_its_response(audited):
    server = audited.server
    await audited.enable()
    data = {"data": {"s": "v", "n": 1, "b": True, "none": None, "l": ["x", {"y": "z"}], "big": 2**70}}
    await server.call("update", "kv-v2/data/a", data)
    request, response = audited.entries()[-2:]
    assert (request["type"], response["type"]) == ("request", "response")
    assert request["request"] == response["request"]
    assert request["auth"] == response["auth"]
    assert request["request"]["operation"] == "create"
    assert request["request"]["path"] == "kv-v2/data/a"
    assert request["request"]["data"]["data"] == {
        "s": hashed(audited, "v"),
        "n": hashed(audited, "1"),
        "b": True,
        "none": None,
        "l": [hashed(audited, "x"), {"y": hashed(audited, "z")}],
        "big": hashed(audited, str(2**70)),
    }
    assert request["request"]["client_token"] == hashed(audited, server.root)
    assert request["auth"]["policy_results"] == {
        "allowed": True,
        "granting_policies": [{"name": "root", "namespace_id": "root", "type": "acl"}],
    }
    assert response["response"]["data"]["version"] == 1
    assert response["response"]["mount_type"] == "kv"
    assert server.root not in audited.text()


@pytest.mark.parametrize("path", ["kv-v1/a", "kv-v2/data/a", "cubbyhole/a"])
async def test_non_string_secrets_are_hashed_too(audited, path):
    await audited.enable()
    secret = {"pin": 4711, "size": 0.815, "born": "1990-01-31T00:00:00Z", "in": [{"pins": [4711]}], "on": True}
    hidden = {
        "pin": hashed(audited, "4711"),
        "size": hashed(audited, "0.815"),
        "born": hashed(audited, "1990-01-31T00:00:00Z"),
        "in": [{"pins": [hashed(audited, "4711")]}],
        "on": True,
    }
    await audited.server.call("update", path, {"data": secret} if "data" in path else secret)
    await audited.server.call("read", path)
    response_data = audited.last()["response"]["data"]
    assert (response_data["data"] if "data" in path else response_data) == hidden
    wrapped = await audited.server.call("read", path, wrap_ttl=60)
    await audited.server.call("update", "sys/wrapping/unwrap", token=wrapped.wrap_info.token)
    for plain in ("4711", "0.815", "1990"):
        assert f":{plain}" not in audited.text()
        assert f'"{plain}' not in audited.text()


async def test_numbers_and_times_of_the_server_itself_are_shown(audited):
    await audited.enable()
    await audited.server.call("read", "sys/key-status")
    data = audited.last()["response"]["data"]
    assert data["term"] == 1
    assert data["install_time"].startswith("20")


async def test_one_response_does_not_affect_how_another_is_hashed(audited):
    """A secret can have the same content as one of the server's own responses."""
    await audited.enable()
    server = audited.server
    lookup = (await server.call("read", "auth/token/lookup-self")).data
    await server.call("update", "kv-v1/a", lookup)
    await server.call("read", "kv-v1/a")
    assert audited.last()["response"]["data"]["creation_time"] == hashed(audited, str(lookup["creation_time"]))


async def test_the_hash_is_the_one_the_api_gives(audited):
    await audited.enable()
    response = await audited.server.call("update", "sys/audit-hash/file", {"input": "v"})
    assert response.data == {"hash": hashed(audited, "v")}


async def test_equal_texts_have_other_hashes_on_another_device(audited):
    await audited.enable()
    await audited.enable("two")
    assert salt(audited) != salt(audited, "two/")


async def test_log_raw_hides_nothing(audited):
    await audited.enable(log_raw="true")
    await audited.server.call("update", "kv-v1/a", {"k": "v"})
    await audited.server.call("read", "kv-v1/a")
    entry = audited.last()
    assert entry["response"]["data"] == {"k": "v"}
    assert entry["auth"]["client_token"] == audited.server.root


async def test_accessors_can_be_shown(audited):
    await audited.enable(hmac_accessor="false")
    accessor = (await audited.server.lookup(audited.server.root))["accessor"]
    assert audited.last()["auth"]["accessor"] == accessor


async def test_a_created_token_is_hashed_in_the_response(audited):
    await audited.enable()
    token = await audited.server.token(["default"])
    assert audited.last()["response"]["auth"]["client_token"] == hashed(audited, token)
    assert audited.last()["response"]["auth"]["policies"] == ["default"]
    assert audited.last()["auth"]["policies"] == ["root"]
    assert token not in audited.text()


async def test_a_repeated_list_is_recorded_with_its_current_keys(audited):
    await audited.enable()
    for keys in (["a"], ["a"], ["a", "b"]):
        await audited.server.call("update", f"kv-v1/{keys[-1]}", {"k": "v"})
        await audited.server.call("list", "kv-v1")
        assert audited.last()["response"]["data"] == {"keys": [hashed(audited, key) for key in keys]}


async def test_lists_can_be_counted_instead_of_shown(audited):
    await audited.enable(elide_list_responses="true")
    await audited.server.call("update", "kv-v1/a", {"k": "v"})
    await audited.server.call("list", "kv-v1")
    assert audited.last()["response"]["data"] == {"keys": 1}


@pytest.mark.parametrize(("path", "form", "field"), [
    ("issue/any", "pem_bundle", "certificate"),
    ("issue/any", "pkcs12_bundle", "certificate"),
    ("root/generate/exported", "pem_bundle", "certificate"),
    ("root/generate/exported", "pkcs12_bundle", "certificate"),
    ("intermediate/generate/exported", "pem_bundle", "csr"),
])  # fmt: skip
async def test_a_bundle_with_a_private_key_is_hashed_under_a_non_hmac_key(audited, path, form, field):
    server, request = audited.server, {"common_name": "example.com", "key_type": "ec"}
    await audited.enable()
    await server.call("update", "sys/mounts/pki", {"type": "pki", "config": {"audit_non_hmac_response_keys": [field]}})
    await server.call("update", "pki/root/generate/internal", request)
    await server.call("update", "pki/roles/any", {"allow_any_name": True, "key_type": "ec", "ttl": "1h"})
    response = await server.call("update", f"pki/{path}", request | {"format": form})
    assert audited.last()["response"]["data"][field] == hashed(audited, response.data[field])


async def test_non_hmac_keys_are_not_hashed(audited):
    server = audited.server
    await audited.enable()
    settings = {"audit_non_hmac_request_keys": "s,l", "audit_non_hmac_response_keys": "s"}
    await server.call("update", "sys/mounts/kv-v1/tune", settings)
    await server.call("update", "kv-v1/a", {"s": "v", "t": "v", "l": ["x", 1, {"y": 2}], "m": {"s": 3}})
    await server.call("read", "kv-v1/a")
    entry = [entry for entry in audited.entries() if entry["request"].get("operation") == "create"][-1]
    request_data = entry["request"]["data"]
    assert request_data["s"] == "v"
    assert request_data["t"] == hashed(audited, "v")
    assert request_data["l"] == ["x", 1, {"y": hashed(audited, "2")}]
    assert request_data["m"] == {"s": 3}
    response_data = audited.last()["response"]["data"]
    assert response_data["s"] == "v"
    assert response_data["l"][0] == hashed(audited, "x")


async def test_a_wrapped_response_logs_wrap_info_instead_of_data(audited):
    await audited.enable()
    await audited.server.call("update", "kv-v1/a", {"k": "v"})
    wrapped = await audited.server.call("read", "kv-v1/a", wrap_ttl=60)
    entry = audited.last()
    assert entry["response"]["wrap_info"]["token"] == hashed(audited, wrapped.wrap_info.token)
    assert "data" not in entry["response"]
    assert entry["request"]["wrap_ttl"] == 60
    await audited.server.call("update", "sys/wrapping/unwrap", token=wrapped.wrap_info.token)
    assert '"v"' not in audited.text()


async def test_a_wrapped_login_logs_the_identity(audited):
    server = audited.server
    await server.call("update", "sys/auth/userpass", {"type": "userpass"})
    await server.call("update", "auth/userpass/users/ann", {"password": "hunter2", "token_policies": "shop"})
    await audited.enable()
    login = "auth/userpass/login/ann", {"password": "hunter2"}
    seen = []
    for ttl in (0, 60):
        await server.call("update", *login, token="", wrap_ttl=ttl)
        seen.append({name: audited.last()["auth"].get(name) for name in ("display_name", "entity_id", "policies")})
    assert seen[0]["display_name"] == "userpass-ann"
    assert seen[0] == seen[1]
    entry = audited.last()
    assert entry["auth"]["accessor"] == entry["response"]["wrap_info"]["wrapped_accessor"]


async def test_denials_name_policy_rule_and_reason(audited):
    server = audited.server
    await audited.enable()
    await server.policy("reader", 'path "kv-v1/*" { capabilities = ["read"] }')
    token = await server.token(["reader"])
    with pytest.raises(PermissionDenied) as denied:
        await server.call("update", "kv-v1/a", {"k": "v"}, token)
    for entry in audited.entries()[-2:]:
        verdict = entry["auth"]["policy_results"]
        assert verdict["allowed"] is False
        assert verdict["rule"] == "kv-v1/*"
        assert verdict["denying_policies"] == [{"name": "reader", "namespace_id": "root", "type": "acl"}]
        assert verdict["reason"] == "the rule does not grant create"
        assert entry["error"] == "1 error occurred:\n\t* permission denied\n\n"
    assert "rule" not in str(denied.value)
    with pytest.raises(PermissionDenied):
        await server.call("read", "sys/audit", token=await server.token(["default"]))
    assert audited.last()["auth"]["policy_results"] == {"allowed": False, "reason": "no rule for this path"}
    await server.policy("nosudo", 'path "sys/audit" { capabilities = ["read"] }')
    with pytest.raises(PermissionDenied):
        await server.call("read", "sys/audit", token=await server.token(["nosudo"]))
    assert "sudo" in audited.last()["auth"]["policy_results"]["reason"]


async def test_entries_name_the_rule_that_allowed_the_request(audited):
    server = audited.server
    await server.policy("reader", 'path "kv-v1/*" { capabilities = ["read", "create"] }')
    token = await server.token(["reader"])
    await audited.enable()
    await server.call("update", "kv-v1/a", {"k": "v"}, token)
    verdict = audited.last()["auth"]["policy_results"]
    assert verdict["rule"] == "kv-v1/*"
    assert verdict["granting_policies"][0]["name"] == "reader"


async def test_requests_with_an_invalid_token_or_path_are_logged(audited):
    await audited.enable()
    with pytest.raises(PermissionDenied):
        await audited.server.call("read", "kv-v1/a", token="bogus")
    entry = audited.last()
    assert entry["auth"] == {"token_type": "default"}
    assert entry["request"]["client_token"] == hashed(audited, "bogus")
    assert "bogus" not in json.dumps(entry)
    with pytest.raises(PermissionDenied):
        await audited.server.call("read", "kv-v1/a", token="")
    assert "client_token" not in audited.last()["request"]
    with pytest.raises(PermissionDenied):
        await audited.server.call("read", "kv-v1/a", token="bogus")
    assert audited.last()["request"]["client_token"] == hashed(audited, "bogus")
    with pytest.raises(UnsupportedPath):
        await audited.server.call("read", "nosuch/x")
    assert audited.last()["error"] == "1 error occurred:\n\t* unsupported path\n\n"
    assert audited.last()["auth"]["policies"] == ["root"]
    assert [entry["type"] for entry in audited.entries()[-2:]] == ["request", "response"]


async def test_entries_show_the_kind_of_an_error_and_hash_its_text(audited):
    await audited.enable()
    with pytest.raises(InvalidRequest) as error:
        await audited.server.call("update", "kv-v2/data/a", {"nothing": "v"})
    entry = audited.last()
    assert entry["error"] == "1 error occurred:\n\t* invalid request\n\n"
    assert entry["response"]["data"] == {"error": hashed(audited, str(error.value))}


@pytest.mark.parametrize("raw", ["false", "true"])
async def test_configured_request_headers_are_logged(audited, raw):
    """A header that is configured to be hashed is hashed even on a ``log_raw`` device."""
    server = audited.server
    await audited.enable(log_raw=raw)
    await server.call("update", "sys/config/auditing/request-headers/X-Shown", {"hmac": False})
    await server.call("update", "sys/config/auditing/request-headers/X-Hidden", {"hmac": True})
    await server.call("read", "sys/mounts", headers={"x-shown": "a", "x-hidden": "b", "x-other": "c"})
    assert audited.last()["request"]["headers"] == {"x-shown": ["a"], "x-hidden": [hashed(audited, "b")]}
    listed = await server.call("read", "sys/config/auditing/request-headers")
    assert {name: config["hmac"] for name, config in listed.data["headers"].items()} == {
        "correlation-id": False, "user-agent": False, "x-correlation-id": False, "x-hidden": True, "x-shown": False,
    }  # fmt: skip
    await server.call("delete", "sys/config/auditing/request-headers/x-shown")
    with pytest.raises(InvalidRequest, match="Could not find header"):
        await server.call("read", "sys/config/auditing/request-headers/x-shown")


async def test_entries_show_the_remaining_uses_before_the_request(audited):
    token = await audited.server.token(["default"], num_uses=2)
    await audited.enable()
    for left in (2, 1):
        await audited.server.call("read", "auth/token/lookup-self", token=token)
        assert audited.last()["auth"]["remaining_uses"] == left


async def test_deeply_nested_values_are_hashed_as_a_whole(audited):
    deep: object = "hunter2"
    for _ in range(480):
        deep = [deep]
    await audited.enable()
    await audited.server.call("update", "kv-v1/deep", {"v": deep})
    assert audited.entries()[0]["request"]["path"] == "kv-v1/deep"
    assert "hunter2" not in audited.text()


async def test_very_many_values_are_hashed_as_one(audited):
    await audited.enable()
    await audited.server.call("update", "kv-v1/long", {"v": [["hunter2"] * 1000] * 101})
    await audited.server.call("read", "kv-v1/long")
    entries = [entry for entry in audited.entries() if entry["request"]["path"] == "kv-v1/long"]
    assert entries[0]["request"]["data"].startswith("hmac-sha256:")
    assert entries[-1]["response"]["data"] == entries[0]["request"]["data"]
    assert "hunter2" not in audited.text()


async def test_a_device_is_not_too_slow_for_a_large_request(audited):
    await audited.enable()
    with pytest.raises(PermissionDenied):
        await audited.server.call("update", "auth/token/lookup", {"k" * (33 << 20): 1}, token="")
    assert audited.last()["request"]["path"] == "auth/token/lookup"


async def test_equal_reads_have_equal_entries(audited):
    await audited.enable()
    await audited.server.call("update", "kv-v2/data/a", {"data": {"k": "v"}})
    for _ in range(2):
        await audited.server.call("read", "kv-v2/data/a")
    first, second = (entry["response"]["data"] for entry in audited.entries()[-3::2])
    assert first == second
    assert first["data"] == {"k": hashed(audited, "v")}


async def test_all_tokens_with_the_same_policies_are_one_client(audited):
    await audited.enable()
    await audited.server.call("read", "sys/mounts")
    expected = hashlib.sha256(b"root\x00root").digest()
    assert audited.last()["request"]["client_id"] == base64.b64encode(expected).decode()


async def test_a_created_token_is_logged_with_its_display_name(audited):
    await audited.enable()
    await audited.server.token(["default"], display_name="robot")
    assert audited.last()["response"]["auth"]["display_name"] == "token-robot"


async def test_the_request_entry_of_a_failed_read_has_no_error(audited):
    await audited.enable()
    with pytest.raises(NotFound):
        await audited.server.call("read", "kv-v1/none")
    request, response = audited.entries()[-2:]
    assert request["auth"] == response["auth"]
    assert "error" not in request


async def test_a_deleted_namespace_does_not_stay_in_memory(audited):
    server = audited.server
    await audited.enable()
    await server.call("update", "sys/namespaces/a")
    await server.call("read", "sys/mounts", namespace="a/")
    namespaces = server.core.namespaces
    tenant = weakref.ref(await namespaces.tenant(namespaces.tree.by_path("a/")))
    await server.call("delete", "sys/namespaces/a")
    await asyncio.gather(*namespaces._deletions)
    if server.core.anomalies is not None:
        await server.core.anomalies.process()  # The detector still references the most recent requests.
    gc.collect()
    assert tenant() is None
