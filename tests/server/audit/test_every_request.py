"""Each request has an entry, whatever bytes it contains, and changes nothing without one."""

import itertools
import json
import random
from urllib.parse import quote_from_bytes

import pytest
from caveau.server.audit import AuditFailed
from caveau.tests.server.overhttp import serving

HEADERS = (
    b"User-Agent", b"Correlation-Id", b"X-Hashed", b"X-Vault-Token", b"Authorization", b"X-Vault-Namespace",
    b"X-Vault-Wrap-TTL", b"X-Vault-MFA", b"X-Vault-Index", b"X-Vault-Inconsistent", b"X-Forwarded-For", b"Content-Type",
)  # fmt: skip
PATHS = (b"kv-v1/a", b"kv-v2/data/a", b"auth/token/create", b"sys/wrapping/unwrap", b"sys/policies/acl/a", b"none/")
PIECES = (
    b"\xe9", b"\xed\xa0\x80", b"\xef\xbf\xbf", b"\xf0\x9f\x94\x91", b"\xc2\x85", b"\\ud800", b"\\u0000", b'"', b"\\",
    b"\0", b"\n", b"<", b"%", b"/../", b"9" * 30, b"1e999", b"nan", b"Bearer ", b"a", b"60",
)  # fmt: skip
CONTROL_BYTES = bytes([*range(32), 127])


def random_request(rng, token, marker):
    """Return a valid HTTP message with arbitrary bytes in one place."""
    noise = b"".join(rng.choice((rng.choice(PIECES), rng.randbytes(1))) for _ in range(rng.randint(1, 3)))
    escaped = quote_from_bytes(noise, safe="").replace(".", "%2E").encode()
    verb, path, body = rng.choice((b"GET", b"POST", b"LIST", b"DELETE")), rng.choice(PATHS), b""
    headers = {b"Host": b"test", b"X-Vault-Token": rng.choice((token, token, b"")), b"X-Correlation-Id": marker}
    match rng.choice(("header", "header", "header", "path", "query", "json", "form")):
        case "header":
            headers[rng.choice(HEADERS)] = noise.translate(None, CONTROL_BYTES)
        case "path":
            path += escaped
        case "query":
            path += rng.choice((b"?%b=a", b"?version=%b", b"?list=%b")) % escaped
        case "json":
            verb, body = b"POST", rng.choice((b'{"%b":1}', b'{"meta":{"a":"%b"}}', b'{"ttl":%b}')) % noise
        case "form":
            verb, body = b"POST", b"display_name=" + escaped
            headers[b"Content-Type"] = b"application/x-www-form-urlencoded"
    headers[b"Content-Length"] = b"%d" % len(body)
    return b"\r\n".join((b"%b /v1/%b HTTP/1.1" % (verb, path), *map(b": ".join, headers.items()), b"", body))


@pytest.mark.parametrize(
    ("seed", "options"), [*enumerate(({}, {"log_raw": "true"}, {"format": "jsonx"}, {"filter": 'path matches ".*"'}))]
)
async def test_any_bytes_in_a_request_give_both_entries(audited, seed, options):
    server, rng = audited.server, random.Random(seed)
    await server.call("update", "sys/config/auditing/request-headers/X-Hashed", {"hmac": True})
    if seed % 2:
        await server.call("update", "sys/namespaces/team")
    await audited.enable(**options)
    async with serving(server) as http:
        for number in range(500):
            audited.memory.written.clear()
            request = random_request(rng, server.root.encode(), marker := b"marker-%d" % number)
            assert (await http.send(request)).status < 500, request
            lines = [line.decode() for line in audited.memory.written if marker in line]
            assert len(lines) == 2, request
            assert "format" in options or [json.loads(line)["type"] for line in lines] == ["request", "response"]


async def test_a_latin_1_header_is_recorded_with_a_replacement_character(audited):
    await audited.enable()
    head = b"GET /v1/sys/mounts HTTP/1.1\r\nHost: h\r\nUser-Agent: caf\xe9\r\nX-Vault-Token: %b\r\n\r\n"
    async with serving(audited.server) as http:
        assert (await http.send(head % audited.server.root.encode())).status == 200
    assert audited.last()["request"]["headers"] == {"user-agent": ["caf\ufffd"]}


async def test_a_rate_limit_keeps_malformed_requests_out_of_the_log(audited):
    await audited.server.call("update", "sys/quotas/rate-limit/all", {"rate": 2, "interval": "1h"})
    async with serving(audited.server) as http:
        assert (await http.request("GET", "/v1/kv-v1/%00")).status == 400  # without a device, it is not counted
        await audited.enable()
        for _, path in itertools.product(range(3), ("/v1/kv-v1/%FF", "/v1/kv-v1/%00")):
            assert (await http.request("GET", path)).status == 400
    assert len(audited.entries()) == 2


async def test_nothing_is_stored_while_no_device_can_record_it(audited):
    server = audited.server
    await server.call("update", "sys/mounts/transit", {"type": "transit"})
    factor = 'factor "x" { identity { group_names = ["g"] } }'
    await server.policy("held", f'path "kv-v1/a" {{ capabilities = ["read"]\ncontrol_group {{ {factor} }} }}')
    await server.call("update", "sys/auth/userpass", {"type": "userpass"})
    await server.call("update", "auth/userpass/users/ann", {"password": "secret", "token_policies": "held"})
    token = (await server.call("update", "auth/userpass/login/ann", {"password": "secret"}, "")).auth["client_token"]
    assert (await server.call("read", "kv-v1/a", token=token)).wrap_info
    await audited.enable()
    audited.memory.error, before = OSError("the disk is full"), await server.keys_stored()
    with pytest.raises(AuditFailed):
        await server.call("update", "transit/encrypt/new", {"plaintext": "YQ=="})
    with pytest.raises(AuditFailed):
        await server.call("read", "kv-v1/a", token=token)
    assert await server.keys_stored() == before


@pytest.mark.parametrize("key", ["oauth2_access_token", "oauth2_id_token", "oauth2_refresh_token"])
async def test_the_tokens_of_an_oidc_provider_are_hashed(audited, key):
    await audited.enable()
    await audited.server.lookup(await audited.server.token(meta={key: "from the provider", "role": "family"}))
    await audited.server.call("read", "sys/mounts", token=await audited.server.token(meta={key: "from the provider"}))
    assert audited.last()["auth"]["metadata"][key].startswith("hmac-sha256:")
    assert '"role":"family"' in audited.text()
    assert "from the provider" not in audited.text()
