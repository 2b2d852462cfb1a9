"""The translation of requests and responses to and from HTTP, tested over a real connection."""

import base64
from dataclasses import replace
from unittest.mock import AsyncMock

import pytest
from caveau.common.errors import (
    NotFound,
)
from caveau.tests.server.harness import Server
from caveau.tests.server.overhttp import serving
from cryptography.hazmat.primitives.hashes import SHA1
from cryptography.hazmat.primitives.serialization import Encoding
from cryptography.x509 import ocsp


@pytest.fixture
async def http(server):
    async with serving(server) as client:
        yield client


JSON = "application/json"
FORM = "application/x-www-form-urlencoded"
PATCH = "application/merge-patch+json"


async def test_every_response_has_the_common_headers(http):
    for path in ("/v1/sys/health", "/v1/none", "/v1/kv-v1/none", "/v1/%00"):
        response = await http.request("GET", path)
        assert response.headers["content-type"] == JSON
        assert response.headers["cache-control"] == "no-store"
        assert response.headers["strict-transport-security"] == "max-age=31536000; includeSubDomains"
        assert response.body.endswith(b"\n")


async def test_verbs(http):
    assert (await http.request("POST", "/v1/kv-v1/a", {"x": 1})).status == 204
    assert (await http.request("PUT", "/v1/kv-v1/a", {"x": 2})).status == 204
    assert (await http.request("GET", "/v1/kv-v1/a")).json["data"] == {"x": 2}
    assert (await http.request("LIST", "/v1/kv-v1")).json["data"]["keys"] == ["a"]
    assert (await http.request("GET", "/v1/kv-v1?list=true")).json["data"]["keys"] == ["a"]
    assert (await http.request("DELETE", "/v1/kv-v1/a")).status == 204
    for verb in ("FOO", "TRACE", "LINK"):
        response = await http.request(verb, "/v1/kv-v1/a")
        assert (response.status, response.errors) == (405, [])


@pytest.mark.parametrize("path", ["/v1/sys/health", "/", "/v1/none"])
async def test_head_returns_the_get_response_without_its_body(http, path):
    get, head = [await http.request(verb, path) for verb in ("GET", "HEAD")]
    assert (head.status, head.headers, head.body) == (get.status, {**get.headers, "date": head.headers["date"]}, b"")
    assert int(head.headers["content-length"]) > 0


@pytest.mark.parametrize(
    ("target", "status"), [("/", 307), ("*", 200), ("/v1/sys/health", 405), ("/v1/kv-v1/a", 405), ("/nowhere", 404)]
)
async def test_options_requests_that_are_not_preflights(http, target, status):
    """HAProxy's default health check is ``OPTIONS /``, and expects a 2xx or 3xx status."""
    assert (await http.request("OPTIONS", target, token="")).status == status


@pytest.mark.parametrize(
    ("verb", "path", "allowed"),
    [
        ("DELETE", "/v1/sys/mounts", "GET"),
        ("POST", "/v1/sys/health", "GET"),
        ("GET", "/v1/auth/token/create", "POST, PUT"),
        ("BREW", "/v1/kv-v1/a", "GET, POST, PUT, PATCH, DELETE, LIST, SCAN, HEAD, OPTIONS"),
    ],
)
async def test_a_405_lists_the_allowed_methods(http, verb, path, allowed):
    response = await http.request(verb, path)
    assert (response.status, response.headers["allow"]) == (405, allowed)


async def test_requests_on_one_connection_do_not_disturb_each_other(http):
    """Bodies that are ignored are still consumed, so a following LIST request is parsed correctly."""
    for verb in ("POST", "GET", "DELETE", "LIST"):
        await http.request(verb, "/v1/kv-v1/a", b'{"x": 1}')
        assert (await http.request("LIST", "/v1/kv-v1/none")).status == 404


async def test_an_ignored_body_is_still_limited(server):
    async with serving(server, max_request_size=10) as http:
        assert (await http.request("GET", "/v1/kv-v1/a", b"x" * 11)).status == 413


@pytest.mark.parametrize(
    ("size", "body", "status"),
    [(20, 20, 204), (20, 21, 413), (0, 100_000, 204), (-1, 100_000, 204)],
    ids=["as large as may be", "one byte too many", "zero is the default", "below zero is without limit"],
)
async def test_size_of_bodies(server, size, body, status):
    async with serving(server, max_request_size=size) as http:
        response = await http.request("POST", "/v1/kv-v1/a", b'{"x": "' + b"x" * (body - 9) + b'"}')
        assert response.status == status
        if status == 413:
            assert response.errors[0].startswith("http: request body too large: max_request_size is 20 bytes")


@pytest.mark.parametrize(
    "body",
    [b"{", b"[1]", b'"x"', b"1", b'{"a": NaN}', b'{"a": 1} {"b": 2}', b'{"a": "\\ud800"}', b"\xff", b'{"a": 1,}'],
)
async def test_bodies_other_than_json_objects_are_rejected(http, body):
    response = await http.request("POST", "/v1/kv-v1/a", body)
    assert response.status == 400
    assert response.errors[0].startswith("failed to decode JSON input: ")


async def test_empty_bodies_and_null_are_no_fields(http):
    for body in (b"", b"  ", b"null"):
        response = await http.request("POST", "/v1/auth/token/create", body)
        assert response.status == 200


async def test_a_body_can_begin_with_a_byte_order_mark(http):
    assert (await http.request("POST", "/v1/kv-v1/b", '\ufeff{"a": "b"}'.encode())).status == 204
    assert (await http.request("GET", "/v1/kv-v1/b")).json["data"] == {"a": "b"}


async def test_forms(http):
    assert (await http.request("POST", "/v1/kv-v1/f", b"a=1&b=x+y%21&a=2", content_type=FORM)).status == 204
    assert (await http.request("GET", "/v1/kv-v1/f")).json["data"] == {"a": "1,2", "b": "x y!"}
    assert (await http.request("POST", "/v1/kv-v1/f", b'{"a": 1}', content_type=FORM)).status == 204
    for wrong in (b"a=1;b=2", b"a=%zz", b"a=%ff"):
        response = await http.request("POST", "/v1/kv-v1/f", wrong, content_type=FORM)
        assert (response.status, response.errors) == (400, ["error parsing form data"])
    response = await http.request("POST", "/v1/kv-v1/f", b"a=" + b"%41" * 400_000, content_type=FORM)
    assert (response.status, response.errors) == (
        400,
        ["form data is limited to 1048576 bytes; send larger requests as JSON"],
    )


async def test_patch_requires_the_merge_patch_content_type(http):
    await http.request("POST", "/v1/kv-v2/data/a", {"data": {"x": 1}})
    body = {"data": {"y": 2}}
    assert (await http.request("PATCH", "/v1/kv-v2/data/a", body)).status == 400
    assert (await http.request("PATCH", "/v1/kv-v2/data/a", body, content_type=JSON)).status == 415
    assert (await http.request("PATCH", "/v1/kv-v2/data/a", body, content_type=f"{PATCH}; charset=utf-8")).status == 200
    assert (await http.request("GET", "/v1/kv-v2/data/a")).json["data"]["data"] == {"x": 1, "y": 2}


async def test_ocsp_requests_keep_their_slashes(http):
    """OCSP requests are base64 and can contain ``//``. Vault redirects them to a path that lacks some of the
    slashes.
    """
    await http.request("POST", "/v1/sys/mounts/pki", {"type": "pki"})
    await http.request("POST", "/v1/pki/root/generate/internal", {"common_name": "Example Root", "key_type": "ec"})
    ocsp_request = ocsp.OCSPRequestBuilder().add_certificate_by_hash(bytes(20), b"\xff" * 20, 5, SHA1()).build()
    text = base64.b64encode(ocsp_request.public_bytes(Encoding.DER)).decode()
    assert "//" in text
    for path in (f"ocsp/{text}", f"ocsp//{text}"):
        response = await http.request("GET", f"/v1/pki/{path}")
        assert ocsp.load_der_ocsp_response(response.body).issuer_key_hash == b"\xff" * 20


@pytest.mark.parametrize(
    ("path", "location"),
    [
        ("/", "/ui/"),
        ("/ui", "/ui/"),
        ("/v1//sys/mounts", "/v1/sys/mounts"),
        ("/v1/sys/../sys/mounts", "/v1/sys/mounts"),
        ("/v1/sys/./mounts/?a=1&b=2", "/v1/sys/mounts/?a=1&b=2"),
        ('/v1//"<x>', '/v1/"<x>'),
    ],
)
async def test_unclean_paths_are_redirected_within_the_server(http, path, location):
    response = await http.request("GET", path)
    assert (response.status, response.headers["location"]) == (307, location)
    assert response.headers["content-type"].startswith("text/html")
    assert b"<x>" not in response.body
    assert (await http.request("POST", path, {})).body == b""


@pytest.mark.advisory("HCSEC-2026-05", "CVE-2026-3605")
@pytest.mark.parametrize("parent", ["../", "%2e%2e/", "..%2f", "%2E%2E%2F", "%252e%252e/"])
async def test_a_parent_reference_does_not_delete_a_secret_outside_of_the_policy(http, server, parent):
    await server.call("update", "kv-v2/data/bank", {"data": {"pin": "1"}})
    await server.policy("mine", 'path "kv-v2/metadata/mine/*" { capabilities = ["delete"] }')
    token = await server.token(["mine"])
    response = await http.request("DELETE", f"/v1/kv-v2/metadata/mine/{parent}bank", token=token)
    if location := response.headers.get("location"):
        await http.request("DELETE", location, token=token)
    assert (await http.request("GET", "/v1/kv-v2/data/bank")).status == 200


@pytest.mark.parametrize(
    ("path", "status"),
    [
        ("/foo", 404),
        ("//evil.example/x", 404),
        ("/V1/sys/mounts", 404),
        ("/v1/kv-v1/a%20b", 404),
        ("/v1/kv-v1/%C3%A9", 404),
        ("/v1/kv-v1/..%2f..%2fx", 400),
        ("/v1/kv-v1/a%00", 400),
        ("/v1/kv-v1/a%0Ab", 400),
        ("/v1/kv-v1/a%C2%A0b", 400),
        ("/v1/kv-v1/a%E2%80%8Bb", 400),
        ("/v1/kv-v1/%FF", 400),
        ("/v1/kv-v1/%ed%a0%80", 400),
    ],
)
async def test_paths(http, path, status):
    assert (await http.request("GET", path)).status == status


async def test_headers_that_may_carry_the_token(http, server):
    root = server.root
    path = "/v1/auth/token/lookup-self"
    assert (await http.request("GET", path, token="", authorization=f"Bearer {root}")).status == 200
    assert (await http.request("GET", path, token=f"  {root} ")).status == 200
    assert (await http.request("GET", path, authorization="Bearer none")).status == 200
    assert (await http.request("GET", path, token="", authorization=f"bearer {root}")).status == 200  # RFC 9110, 11.1
    for wrong in (f"Basic {root}", root, "Bearer"):
        assert (await http.request("GET", path, token="", authorization=wrong)).status == 403
    assert (await http.request("GET", path, token="none", authorization=f"Bearer {root}")).status == 403
    assert (await http.request("GET", f"{path}?token={root}", token="")).status == 403


@pytest.mark.parametrize(
    ("headers", "error"),
    [
        ({"x_vault_wrap_ttl": "abc"}, "error parsing X-Vault-Wrap-TTL header: "),
        ({"x_vault_wrap_ttl": "-1"}, "error parsing X-Vault-Wrap-TTL header: requested wrap ttl cannot be negative"),
        ({"x_vault_index": "garbage!"}, 'failed to decode "X-Vault-Index"'),
        ({"x_vault_index": base64.b64encode(b"no json").decode()}, 'failed to decode "X-Vault-Index"'),
        ({"x_vault_inconsistent": "x"}, 'unknown value for "X-Vault-Inconsistent" header'),
    ],
)
async def test_invalid_vault_headers_are_rejected(http, headers, error):
    response = await http.request("GET", "/v1/sys/mounts", **headers)
    assert response.status == 400
    assert response.errors[0].startswith(error)


async def test_valid_vault_headers_are_accepted(http):
    index = base64.b64encode(b"{}").decode()
    for headers in ({"x_vault_index": index}, {"x_vault_inconsistent": "forward-active-node"},
                    {"x_vault_wrap_ttl": "0"}, {"x_vault_namespace": "root"}, {"x_vault_namespace": "/"}):  # fmt: skip
        assert (await http.request("GET", "/v1/sys/mounts", **headers)).status == 200


@pytest.mark.parametrize("header", ["team", "team/", "/team/", " team "])
async def test_the_namespace_header_may_have_slashes_and_is_echoed(http, header):
    assert (await http.request("POST", "/v1/sys/namespaces/team")).status == 200
    response = await http.request("GET", "/v1/sys/mounts", x_vault_namespace=header)
    assert (response.status, response.headers["x-vault-namespace"]) == (200, header.strip())
    assert response.json["data"]["sys/"]["type"] == "ns_system"
    response = await http.request("GET", "/v1/team/sys/mounts")
    assert response.status == 200
    assert "x-vault-namespace" not in response.headers


async def test_other_operations_on_public_paths_get_a_405(http):
    for verb in ("DELETE", "LIST", "PATCH", "POST"):
        response = await http.request(verb, "/v1/sys/health", token="", content_type=PATCH)
        assert (response.status, response.errors) == (405, [])
    response = await http.request("GET", "/v1/sys/decode-token", token="")
    assert (response.status, response.errors) == (405, ["unsupported operation"])


async def test_nothing_is_written_to_a_folder(http):
    for path in ("/v1/kv-v1/a/", "/v1/none/", "/v1/sys/mounts/x/"):
        for token in (None, ""):
            response = await http.request("POST", path, {"type": "kv"}, token=token)
            assert (response.status, response.errors) == (400, ["cannot write to a path ending in '/'"])


async def test_unknown_parameters_cause_a_warning(http):
    for path, body in (("sys/tools/hash", {"input": "YQ=="}), ("auth/token/roles/web", {"role_name": "web"})):
        response = await http.request("POST", f"/v1/{path}", body | {"b": 1, "a": 2})
        assert (response.status, response.json["warnings"]) == (
            200,
            ["Endpoint ignored these unrecognized parameters: [a b]"],
        )
    assert (await http.request("POST", "/v1/auth/token/roles/web", {"role_name": "web"})).status == 204
    assert (await http.request("DELETE", "/v1/kv-v1/a?foo=1")).status == 204


async def test_help(http, server):
    response = await http.request("GET", "/v1/sys/mounts?help=1")
    assert "List the mounted secrets engines." in response.json["help"]
    assert list(response.json["openapi"]["paths"]) == ["/mounts"]
    assert (await http.request("POST", "/v1/sys/mounts/x?help=1", {})).json["help"]
    assert "sys/" in (await http.request("GET", "/v1/sys/mounts?help=")).json
    assert (await http.request("GET", "/v1/sys/none?help=1")).status == 404
    weak = await server.token(["default"])
    assert (await http.request("GET", "/v1/sys/mounts?help=1", token=weak)).status == 200
    assert (await http.request("GET", "/v1/sys/mounts?help=1", token="")).status == 403
    assert (await http.request("GET", "/v1/sys/mounts?help=1", token="none")).status == 403
    assert (await http.request("GET", "/v1/sys/health?help=1", token="")).status == 200


async def test_help_uses_up_a_token(http, server):
    token = await server.token(["default"], num_uses=1)
    assert (await http.request("GET", "/v1/sys/mounts?help=1", token=token)).status == 200
    assert (await http.request("GET", "/v1/sys/mounts?help=1", token=token)).status == 403


async def test_a_sealed_server_returns_503_without_parsing_the_body(server):
    await server.seal()
    async with serving(server) as http:
        for verb, path in (("GET", "/v1/kv-v1/a"), ("POST", "/v1/sys/mounts/x"), ("GET", "/v1/sys/health?help=1")):
            response = await http.request(verb, path, b"bad")
            assert (response.status, response.errors) == (503, ["Vault is sealed"])
        assert (await http.request("GET", "/v1/sys/seal-status", token="")).json["sealed"] is True
        assert (await http.request("GET", "/v1/sys/leader", token="")).json["ha_enabled"] is False
        assert (await http.request("LIST", "/v1/sys/init", token="")).status == 405
        response = await http.request("PUT", "/v1/sys/unseal", {"key": server.keys[0]}, token="")
        assert response.json["sealed"] is False


async def test_listeners_can_disable_rekey_and_generate_root(server):
    async with serving(server, disable_unauthed_rekey_endpoints=True) as http:
        for path in ("rekey/init", "rekey/update", "rekey/verify", "rekey-recovery-key/init"):
            assert (await http.request("POST", f"/v1/sys/{path}", {"key": "00"}, token="")).status == 405
        assert (await http.request("GET", "/v1/sys/generate-root/attempt")).status == 200
    async with serving(server, disable_unauthed_generate_root_endpoints=True) as http:
        for path in ("generate-root", "generate-root/attempt", "generate-root/update"):
            assert (await http.request("POST", f"/v1/sys/{path}", {"key": "00"}, token="")).status == 405
        assert (await http.request("GET", "/v1/sys/rekey/init")).status == 200


async def test_snapshot_read_and_recover_parameters_are_rejected(server):
    async with serving(server) as http:
        assert (await http.request("POST", "/v1/kv-v1/a", {"a": 1})).status == 204
        for verb, name in (("GET", "read_snapshot_id"), ("POST", "recover_snapshot_id")):
            response = await http.request(verb, f"/v1/kv-v1/a?{name}=x", {"a": 2} if verb == "POST" else None)
            assert (response.status, "snapshot" in response.errors[0]) == (400, True)
        assert (await http.request("GET", "/v1/kv-v1/a?read_snapshot_id=")).json["data"] == {"a": 1}


async def test_listeners_can_limit_tokens_and_json(server):
    async with serving(server, max_token_header_size=len(server.root), max_json_token=5) as http:
        for header in ("x-vault-token", "authorization"):
            scheme = "Bearer " if header == "authorization" else ""
            for token, status in ((server.root, 200), (server.root + "a", 400)):
                response = await http.request("GET", "/v1/auth/token/lookup-self", token="", **{header: scheme + token})
                assert response.status == status
        assert "max_token_header_size" in response.errors[0]
        assert (await http.request("POST", "/v1/kv-v1/a", {"a": 1})).status == 204
        response = await http.request("POST", "/v1/kv-v1/a", {"a": 1, "b": 2})
        assert (response.status, "max_json_token is 5" in response.errors[0]) == (400, True)
    async with serving(server, max_token_header_size=-1) as http:  # no limit, as in Vault
        assert (await http.request("GET", "/v1/auth/token/lookup-self")).status == 200


async def test_listeners_can_disable_the_replication_status(server):
    await server.call("update", "sys/namespaces/team", {})
    for closed, status in ((False, 200), (True, 405)):
        async with serving(server, disable_replication_status_endpoints=closed) as http:
            for path in ("sys/replication/status", "team/sys/replication/status"):
                assert (await http.request("GET", f"/v1/{path}", token="")).status == status


async def test_listeners_can_redact_the_version_and_cluster_name(server):
    async with serving(server, redact_version=True, redact_cluster_name=True) as http:
        for path in ("/v1/sys/health", "/v1/sys/seal-status"):
            status = (await http.request("GET", path, token="")).json
            assert status["version"] == status["caveau_version"] == status["cluster_name"] == ""
        await server.call("update", "cubbyhole/sys/health", {"version": "1.2"})
        assert (await http.request("GET", "/v1/cubbyhole/sys/health")).json["data"] == {"version": "1.2"}
    async with serving(server) as http:
        assert (await http.request("GET", "/v1/sys/health", token="")).json["version"]


async def test_configured_headers(server):
    headers = {"default": {"X-A": "1", "X-B": "1"}, "4xx": {"X-B": "2"}, "404": {"X-C": "3"}}
    async with serving(server, custom_response_headers=headers) as http:
        response_headers = (await http.request("GET", "/v1/none")).headers
        assert (response_headers["x-a"], response_headers["x-b"], response_headers["x-c"]) == ("1", "2", "3")
        assert "x-c" not in (await http.request("GET", "/v1/sys/health")).headers


@pytest.mark.parametrize("name", ["Strict-Transport-Security", "strict-transport-security"])
@pytest.mark.parametrize("value", ["max-age=0", ""])
async def test_configured_hsts_applies_to_every_response_and_the_ui_keeps_its_other_headers(server, name, value):
    server.core.config = replace(server.core.config, ui=True)
    await server.call("update", "sys/config/ui/headers/Strict-Transport-Security", {"values": ["max-age=5"]})
    headers = {"default": {name: value, "Content-Security-Policy": "sandbox"}}
    async with serving(server, custom_response_headers=headers) as http:
        for method, path in [("GET", "/"), ("GET", "/ui/"), ("GET", "/ui/none.js"), ("OPTIONS", "/v1/sys/health"),
                             ("GET", "/v1/sys/health"), ("GET", "/v1/none"), ("GET", "/not http")]:  # fmt: skip
            response = await http.request(method, path)
            assert response.headers.get("strict-transport-security") == (value or None), path
            if path == "/ui/":
                assert response.status == 200
                assert "script-src 'self'" in response.headers["content-security-policy"]


async def test_rate_limit_headers(http, server):
    await server.call("update", "sys/quotas/rate-limit/q", {"rate": 1, "path": "kv-v1", "interval": 10})
    assert "x-ratelimit-limit" not in (await http.request("GET", "/v1/kv-v1/x")).headers
    await server.call("update", "sys/quotas/config", {"enable_rate_limit_response_headers": True})
    server.clock.advance(10)
    first, second = [await http.request("GET", "/v1/kv-v1/x") for _ in range(2)]
    assert (first.status, first.headers["x-ratelimit-remaining"]) == (404, "0")
    assert (second.status, second.headers["retry-after"], second.headers["x-ratelimit-reset"]) == (429, "10", "10")
    assert second.errors == ['request path "kv-v1/x": rate limit quota exceeded']


async def test_ui_headers_are_only_on_ui_responses(http, server):
    await server.call("update", "sys/config/ui/headers/X-Foo", {"values": ["a", "b"]})
    assert (await http.request("GET", "/ui/")).headers["x-foo"] == "a, b"
    assert "x-foo" not in (await http.request("GET", "/v1/sys/health")).headers


@pytest.mark.parametrize("kind", [RuntimeError, ConnectionRefusedError])
async def test_an_internal_error_shows_only_the_request_id(http, server, monkeypatch, caplog, kind):
    async def fail(incoming):
        raise kind("the secret is hunter")

    monkeypatch.setattr(server.core, "handle", fail)
    response = await http.request("GET", "/v1/kv-v1/a")
    assert response.status == 500
    (error,) = response.errors
    assert "hunter" not in error
    assert error.split()[-1] in caplog.text


async def test_cross_origin_requests(http):
    origin = {"origin": "https://app.example"}
    assert "access-control-allow-origin" not in (await http.request("GET", "/v1/sys/health", **origin)).headers
    assert (await http.request("OPTIONS", "/v1/sys/health", **origin)).status == 405
    settings = {"allowed_origins": ["https://app.example"], "allowed_headers": ["X-Own"]}
    assert (await http.request("POST", "/v1/sys/config/cors", settings)).status == 204
    allowed = await http.request("GET", "/v1/sys/health", **origin)
    assert allowed.headers["access-control-allow-origin"] == "https://app.example"
    assert allowed.headers["vary"] == "Origin"
    assert (await http.request("GET", "/v1/sys/health", origin="https://evil.example")).status == 403
    for method in ("LIST", "PATCH"):
        preflight = await http.request(
            "OPTIONS", "/v1/kv-v1/a", token="", access_control_request_method=method, **origin
        )
        assert preflight.status == 200
        assert method in preflight.headers["access-control-allow-methods"]
    assert {"X-Own", "X-Caveau-Advice"} <= set(preflight.headers["access-control-allow-headers"].split(","))
    wrong = await http.request("OPTIONS", "/v1/kv-v1/a", token="", access_control_request_method="FOO", **origin)
    assert wrong.status == 405
    assert (await http.request("DELETE", "/v1/sys/config/cors")).status == 204
    assert (await http.request("GET", "/v1/sys/health", origin="https://evil.example")).status == 200
    both = await http.request("POST", "/v1/sys/config/cors", {"allowed_origins": ["https://app.example", "*"]})
    assert (both.status, "must be the only value" in both.errors[0]) == (400, True)


async def test_a_page_on_a_sibling_host_is_not_one_of_the_servers_own(http):
    await http.request("POST", "/v1/sys/config/cors", {"allowed_origins": ["https://app.example"]})
    for site, status in (("same-origin", 200), ("same-site", 403), ("cross-site", 403), ("none", 403)):
        response = await http.request("GET", "/v1/sys/health", origin="https://blog.home.example", sec_fetch_site=site)
        assert response.status == status, site


async def test_cross_origin_settings_outlive_a_seal(server: Server):
    await server.call("update", "sys/config/cors", {"allowed_origins": "*", "allow_credentials": True})
    await server.seal()
    assert not server.core.cors.value.enabled
    await server.unseal()
    assert server.core.cors.value.allows("https://any.example")
    config = (await server.call("read", "sys/config/cors")).data
    assert config["enabled"]
    assert config["allow_credentials"]


@pytest.mark.parametrize("code", [200, 299, 429, 473, 599])
async def test_health_returns_the_requested_status_code(http, code):
    response = await http.request("GET", f"/v1/sys/health?activecode={code}", token="")
    assert (response.status, response.json["sealed"]) == (code, False)


async def test_an_unknown_namespace_has_no_oidc_client_origins(http, monkeypatch):
    await http.request("POST", "/v1/sys/config/cors", {"allowed_origins": ["https://app.example"]})
    monkeypatch.setattr(http.server.core.namespaces, "tenant", AsyncMock(side_effect=NotFound))
    response = await http.request("GET", "/v1/identity/oidc/provider/default/userinfo", origin="https://a.example")
    assert (response.status, response.errors) == (403, ["origin not allowed"])
