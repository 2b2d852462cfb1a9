"""Which quota applies to a request, and when a request is rate limited."""

import asyncio
import itertools
import re
from functools import partial
from types import SimpleNamespace

import pytest
from caveau.common.errors import CaveauError, PermissionDenied, RateLimited
from caveau.server.access.quotas import quotas
from caveau.server.access.quotas.quotas import QuotaIndex, RateLimit, RateLimiter
from caveau.tests.server.overhttp import serving

RATE = "sys/quotas/rate-limit"


def rules(*scopes: tuple[str, str, str, str], inheritable: bool = False) -> QuotaIndex:
    quota_rules = QuotaIndex()
    for namespace, mount, suffix, role in scopes:
        name = namespace + mount + suffix + (role and f"#{role}") or "all"
        quota_rules.put(
            RateLimit(name=name, namespace=namespace, mount=mount, suffix=suffix, role=role,
                      inheritable=inheritable or not name, rate=1)
        )  # fmt: skip
    return quota_rules


def name(quota) -> str | None:
    return None if quota is None else quota.name


def test_the_most_specific_quota_applies():
    quota_rules = rules(
        ("", "", "", ""), ("", "kv/", "", ""), ("", "kv/", "a*", ""), ("", "kv/", "a/b*", ""), ("", "kv/", "a/b/c", ""),
        ("", "kv/", "d/*", ""), ("", "auth/x/", "", "r"), ("", "auth/x/", "", ""),
    )  # fmt: skip
    assert name(quota_rules.find("", "kv/", "a/b/c")) == "kv/a/b/c"
    assert name(quota_rules.find("", "kv/", "a/b/c/")) == "kv/a/b/c"  # a list
    assert name(quota_rules.find("", "kv/", "a/b/d")) == "kv/a/b*"
    assert name(quota_rules.find("", "kv/", "d/")) == "kv/"  # a list, which ``d/*`` does not cover
    assert name(quota_rules.find("", "kv/", "a/c")) == "kv/a*"
    assert name(quota_rules.find("", "kv/", "b")) == "kv/"
    assert name(quota_rules.find("", "other/", "a/b/c")) == "all"
    assert name(quota_rules.find("", "", "")) == "all"
    assert name(quota_rules.find("", "auth/x/", "login", "r")) == "auth/x/#r"
    assert name(quota_rules.find("", "auth/x/", "login", "s")) == "auth/x/"
    assert quota_rules.has_role_quotas("", "auth/x/")
    assert not quota_rules.has_role_quotas("", "kv/")


@pytest.mark.parametrize("inheritable", [False, True])
def test_only_inheritable_quotas_apply_to_child_namespaces(inheritable):
    quota_rules = rules(("", "", "", ""), ("a/", "", "", ""), ("a/", "kv/", "", ""), inheritable=inheritable)
    assert name(quota_rules.find("a/", "kv/", "x")) == "a/kv/"
    assert name(quota_rules.find("a/", "other/", "x")) == "a/"
    assert name(quota_rules.find("a/b/", "kv/", "x")) == ("a/" if inheritable else None)
    assert name(quota_rules.find("b/", "kv/", "x")) == ("all" if inheritable else None)


def test_a_client_is_limited_to_the_rate_per_interval():
    meter = RateLimiter(RateLimit(name="q", rate=2.5, interval=10))
    verdicts = [meter.take("a", 100.0 + i) for i in range(4)]
    assert [(v.admitted, v.limit, v.left) for v in verdicts] == [
        (True, 3, 2),
        (True, 3, 1),
        (True, 3, 0),
        (False, 3, 0),
    ]
    assert verdicts[3].headers() == {
        "X-Ratelimit-Limit": "3", "X-Ratelimit-Remaining": "0", "X-Ratelimit-Reset": "7", "Retry-After": "7",
    }  # fmt: skip
    assert meter.take("b", 103.0).admitted
    assert not meter.take("a", 109.9).admitted
    assert meter.take("a", 110.0).admitted


def test_a_client_that_exceeds_the_rate_is_blocked_for_a_while():
    meter = RateLimiter(RateLimit(name="q", rate=1, interval=1, block_interval=60))
    assert meter.take("a", 0.0).admitted
    assert meter.take("a", 0.5).reset == 60
    assert not meter.take("a", 60.0).admitted
    assert meter.take("a", 60.5).admitted


def test_memory_is_bounded(monkeypatch):
    monkeypatch.setattr(quotas, "_MAX_CLIENTS", 10)
    meter = RateLimiter(RateLimit(name="q", rate=1, interval=10))
    for i in range(100):
        assert meter.take(f"c{i}", i / 100).admitted
    assert len(meter._windows) == 10
    assert not meter.take("c99", 1.0).admitted  # The most recent clients are still tracked.
    meter.take("new", 50.0)
    assert len(meter._windows) == 1  # The other clients' windows have expired.


async def is_rate_limited(server, op: str, path: str, **request_fields) -> bool:
    """Send a request and return whether a rate limit rejected it."""
    try:
        await server.call(op, path, **request_fields)
    except RateLimited as error:
        return str(error) == f'request path "{path}": rate limit quota exceeded'
    except CaveauError:
        return False
    return False


async def test_rate_limits_count_addresses_even_without_a_valid_token(server):
    await server.call("update", f"{RATE}/q", {"rate": 2, "path": "kv-v1", "interval": "10s"})
    limited = [await is_rate_limited(server, "read", "kv-v1/x", token="none") for _ in range(3)]
    assert limited == [False, False, True]
    assert await is_rate_limited(server, "read", "kv-v1/y")
    assert not await is_rate_limited(server, "read", "kv-v1/x", remote_address="10.0.0.9")
    assert not await is_rate_limited(server, "read", "kv-v2/data/x")
    server.clock.advance(10)
    assert not await is_rate_limited(server, "read", "kv-v1/x")


async def test_limits_survive_a_restart_and_stop_applying_when_deleted(server):
    await server.call("update", f"{RATE}/q", {"rate": 1, "path": "kv-v1", "interval": "10s"})
    await server.seal()
    await server.unseal()
    assert [await is_rate_limited(server, "read", "kv-v1/x") for _ in range(2)] == [False, True]
    await server.call("delete", f"{RATE}/q")
    assert not await is_rate_limited(server, "read", "kv-v1/x")
    assert not server.core.current.quotas.limits_rates


@pytest.mark.parametrize(("exempt", "limited"), [
    (["kv-v1/a"], ["kv-v1/b", "sys/mounts"]),
    (["/kv-v1/a/*", "sys"], ["kv-v1/a", "kv-v1/b"]),
    (["kv-v1/", "!kv-v1/a", "kv-v1/a/b"], ["kv-v1/a", "kv-v1/a/c", "sys/mounts"]),
    (["*"], []),
    (["", "/", "!"], ["kv-v1/a", "kv-v1/a/b", "kv-v1/a/c", "kv-v1/b", "sys/mounts"]),
])  # fmt: skip
async def test_prefixes_exempt_paths(server, exempt, limited):
    await server.call("update", "sys/quotas/config", {"rate_limit_exempt_paths": exempt})
    await server.call("update", f"{RATE}/q", {"rate": 1, "interval": 10})
    await is_rate_limited(server, "read", "auth/token/lookup-self")  # the only request within the limit
    paths = ("kv-v1/a", "kv-v1/a/b", "kv-v1/a/c", "kv-v1/b", "sys/mounts")
    assert [path for path in paths if await is_rate_limited(server, "read", path)] == limited


@pytest.mark.parametrize(("everywhere", "absolute", "exempt"), [
    (["kv/a"], [], ["/kv/a", "team/kv/a"]),
    ([], ["kv/a"], ["/kv/a"]),
    ([], ["team/kv/"], ["team/kv/a", "team/kv/b"]),
    (["team/kv/a"], [], ["team/kv/a"]),
    (["kv/", "!team/kv/a"], [], ["/kv/a", "/kv/b", "team/kv/b"]),
    (["kv/", "!kv/a"], ["team/kv/a"], ["/kv/b", "team/kv/b"]),
])  # fmt: skip
def test_exempt_paths_are_those_of_every_namespace_unless_they_are_absolute(everywhere, absolute, exempt):
    registry = quotas.Quotas()
    registry.configure(quotas.QuotaConfig(exempt_paths=tuple(everywhere), absolute_exempt_paths=tuple(absolute)))
    exempted = [
        f"{namespace or '/'}{path}"
        for namespace, path in itertools.product(("", "team/"), ("kv/a", "kv/b"))
        if registry.is_exempt(namespace, path)
    ]
    assert exempted == exempt


async def test_rate_limit_headers_are_sent_only_when_enabled(server):
    await server.call("update", f"{RATE}/q", {"rate": 1, "path": "kv-v1", "interval": 10})
    captured = SimpleNamespace(headers=[])
    handle = server.core.handle

    async def spy(request):
        try:
            return await handle(request)
        finally:
            captured.headers.append(request.outcome.response_headers)

    server.core.handle = spy
    await is_rate_limited(server, "read", "kv-v1/x")
    await server.call("update", "sys/quotas/config", {"enable_rate_limit_response_headers": True})
    await is_rate_limited(server, "read", "kv-v1/x")
    assert captured.headers[0] is None
    assert captured.headers[-1]["Retry-After"] == "10"


async def test_requests_counted_together(server):
    await server.call("update", f"{RATE}/q", {"rate": 2, "path": "kv-v1", "interval": 10, "group_by": "none"})
    limited = [await is_rate_limited(server, "read", "kv-v1/x", remote_address=f"10.0.0.{i}") for i in range(3)]
    assert limited == [False, False, True]
    quota = (await server.call("read", f"{RATE}/q")).data
    assert (quota["group_by"], quota["secondary_rate"]) == ("none", 0)


async def test_without_an_entity_the_secondary_rate_applies(server):
    await server.call(
        "update", f"{RATE}/q",
        {"rate": 9, "secondary_rate": 1, "path": "kv-v1", "interval": 10, "group_by": "entity_then_ip"},
    )  # fmt: skip
    limited = [await is_rate_limited(server, "read", "kv-v1/x", remote_address=f"10.0.0.{i}") for i in (1, 1, 2)]
    assert limited == [False, True, False]


async def test_a_quota_is_moved_and_deleted_with_its_mount(server):
    await server.call("update", f"{RATE}/q", {"rate": 1, "path": "kv-v1/a", "interval": 10})
    await server.call("update", "sys/remount", {"from": "kv-v1", "to": "moved"})
    assert (await server.call("read", f"{RATE}/q")).data["path"] == "moved/a"
    assert [await is_rate_limited(server, "read", "moved/a") for _ in range(2)] == [False, True]
    await server.call("delete", "sys/mounts/moved")
    assert not server.core.current.quotas.limits_rates


async def test_help_and_unknown_paths_count_too(server):
    await server.call("update", "sys/quotas/config", {"rate_limit_exempt_paths": ["sys/*"]})
    await server.call("update", f"{RATE}/q", {"rate": 1, "interval": 10})
    assert [await is_rate_limited(server, op, "none/x") for op in ("read", "help")] == [False, True]


async def test_the_default_policy_cannot_manage_quotas(server):
    weak = await server.token(["default"])
    for op, path in (("update", f"{RATE}/q"), ("read", "sys/quotas/config"), ("list", RATE)):
        with pytest.raises(PermissionDenied):
            await server.call(op, path, {"rate": 1}, token=weak)


async def test_deleting_a_quota_during_a_token_lookup_does_not_fail_the_request(server, monkeypatch):
    await server.call("update", f"{RATE}/q", {"rate": 1, "path": "kv-v1", "group_by": "entity_then_ip"})
    lookup = server.tenant.tokens.lookup

    async def remove_quota_then_look_up(view, text):
        server.core.current.quotas.remove("rate-limit", "q")
        return await lookup(view, text)

    monkeypatch.setattr(server.tenant.tokens, "lookup", remove_quota_then_look_up)
    assert not await is_rate_limited(server, "read", "kv-v1/x")


async def test_requests_of_an_entity_are_counted_together_from_all_addresses(server):
    await server.call("update", "sys/auth/userpass", {"type": "userpass"})
    for name in ("ann", "bob"):
        await server.call("update", f"auth/userpass/users/{name}", {"password": "pass", "token_policies": "all"})
    await server.policy("all", 'path "*" { capabilities = ["read"] }')
    tokens = [
        (await server.call("update", f"auth/userpass/login/{name}", {"password": "pass"}, "")).auth["client_token"]
        for name in ("ann", "ann", "bob")
    ]
    await server.call("update", f"{RATE}/q", {"rate": 1, "path": "kv-v1", "interval": 10, "group_by": "entity_then_ip"})
    limited = [
        await is_rate_limited(server, "read", "kv-v1/x", token=token, remote_address=f"10.0.0.{i}")
        for i, token in enumerate(tokens)
    ]
    assert limited == [False, True, False]


async def test_a_limit_for_a_role_of_approle(server):
    await server.call("update", "sys/auth/approle", {"type": "approle"})
    for role in ("a", "b"):
        await server.call("update", f"auth/approle/role/{role}", {"role_id": f"id of {role}"})
    await server.call("update", f"{RATE}/q", {"rate": 1, "path": "auth/approle", "role": "a", "interval": 10})
    limited = [
        await is_rate_limited(server, "update", "auth/approle/login", data={"role_id": f"id of {role}"}, token="")
        for role in ("a", "a", "b")
    ]
    assert limited == [False, True, False]


async def test_violations_are_counted_in_metrics(server):
    await server.call("update", f"{RATE}/q", {"rate": 1, "path": "kv-v1", "interval": 10, "block_interval": 5})
    for _ in range(3):
        await is_rate_limited(server, "read", "kv-v1/x")
    text = (await server.call("read", "sys/metrics", {"format": "prometheus"})).body.decode()
    assert re.search(r'^vault_quota_rate_limit_violation\{[^}]*name="q"[^}]*\} 2', text, re.M)


@pytest.mark.parametrize("wanted", [False, True])
async def test_violations_are_audited_only_when_enabled(server, tmp_path, wanted):
    log = tmp_path / "log"
    await server.call("update", "sys/audit/file", {"type": "file", "options": {"file_path": str(log)}})
    await server.call("update", "sys/quotas/config", {"enable_rate_limit_audit_logging": wanted})
    await server.call("update", f"{RATE}/q", {"rate": 1, "path": "kv-v1", "interval": 10})
    assert [await is_rate_limited(server, "read", f"kv-v1/{name}") for name in ("first", "second")] == [False, True]
    text = await asyncio.to_thread(log.read_text)
    assert "kv-v1/first" in text
    assert ("rate limit quota exceeded" in text) == wanted
    assert ("kv-v1/second" in text) == wanted


async def test_namespaces_are_limited(server):
    await server.call("update", "sys/namespaces/a", {})
    await server.call("update", "sys/mounts/kv", {"type": "kv"}, namespace="a/")
    await server.call("update", f"{RATE}/mount", {"rate": 2, "path": "a/kv", "interval": 10})
    await server.call("update", f"{RATE}/all", {"rate": 1, "path": "a/", "interval": 10})
    assert (await server.call("read", f"{RATE}/mount")).data["path"] == "a/kv/"
    assert [await is_rate_limited(server, "read", "kv/x", namespace="a/") for _ in range(3)] == [False, False, True]
    assert [await is_rate_limited(server, "read", "cubbyhole/x", namespace="a/") for _ in range(2)] == [False, True]
    assert not await is_rate_limited(server, "read", "cubbyhole/x")
    await server.call("delete", "sys/namespaces/a")
    assert not server.core.current.quotas.limits_rates


@pytest.mark.advisory("HCSEC-2025-31", "CVE-2025-12044")
async def test_requests_that_never_reach_an_engine_are_rate_limited(server):
    await server.call("update", f"{RATE}/q", {"rate": 1, "interval": 10})
    async with serving(server, unauthenticated_metrics_access=True) as client:
        for send in (
            partial(client.request, "POST", "/v1/kv-v1/a", b"{"),
            partial(client.request, "GET", "/v1/sys/metrics", token=""),
        ):
            assert [(await send()).status == 429 for _ in range(2)] == [False, True]
            server.clock.advance(10)


@pytest.mark.advisory("HCSEC-2025-31", "CVE-2025-12044")
async def test_no_large_body_is_received_from_clients_that_have_exceeded_their_limit(server):
    await server.call("update", f"{RATE}/q", {"rate": 1, "path": "kv-v1", "interval": 10})
    async with serving(server) as client:
        assert (await client.request("GET", "/v1/kv-v1/a")).status == 404
        head = b"POST /v1/kv-v1/a HTTP/1.1\r\nHost: h\r\nX-Vault-Token: %b\r\nContent-Length: 1000000\r\n\r\n"
        assert (await client.send(head % server.root.encode())).status == 429


@pytest.mark.advisory("GHSA-5v22-543h-wg96")
async def test_a_limit_for_a_role_applies_to_a_login_with_a_form(server):
    await server.call("update", "sys/auth/approle", {"type": "approle"})
    await server.call("update", "auth/approle/role/a", {"role_id": "id"})
    await server.call("update", f"{RATE}/q", {"rate": 1, "path": "auth/approle", "role": "a", "interval": 10})
    form = {"content_type": "application/x-www-form-urlencoded"}
    async with serving(server) as http:
        for status in (400, 429):
            response = await http.request("POST", "/v1/auth/approle/login", b"role_id=id&secret_id=x", token="", **form)
            assert response.status == status
