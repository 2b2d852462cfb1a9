"""Applications still get static secrets from the agent's listener while the server is down."""

import asyncio
import json
import time
from collections.abc import Mapping

import pytest
from caveau.agent.persistence import Persistence
from caveau.agent.proxy.cache import LeaseCache
from caveau.agent.proxy.static_cache import StaticSecretCache
from caveau.agent.proxy.upstream import Reply, Unreachable, static_cache_key
from caveau.testing import Server
from caveau.tests.agent.conftest import Home
from caveau.tests.agent.test_proxy import proxy, send_request
from caveau.tests.support.waiting import TIMEOUT_SECONDS, until

CACHE = "cache {\nuse_auto_auth_token = true\ncache_static_secrets = true\n%s\n}"
SECRET = "/v1/secret/data/app"


def test_a_cached_secret_is_served_during_an_outage_only_to_tokens_that_read_it(caveau: Server, home: Home) -> None:
    caveau.seed({"secret/app": {"password": "first"}, "secret/other": {"a": "b"}})
    reader = caveau.write("auth/token/create", {"policies": "root"})["auth"]["client_token"]
    with proxy(caveau, home, token=CACHE % "") as address:
        assert send_request(address, SECRET)[2]["data"]["data"] == {"password": "first"}
        assert send_request(address, "/v1/sys/internal/ui/mounts/secret/app")[0] == 200  # kv commands begin with this
        caveau.seed({"secret/app": {"password": "second"}})
        status, headers, body = send_request(address, SECRET)
        assert (status, headers["X-Cache"]) == (200, "MISS")
        assert body["data"]["data"] == {"password": "second"}
        with caveau.failing(503, "secret/*"), caveau.failing(502, "sys/internal/*"):
            status, headers, body = send_request(address, SECRET)
            assert (status, headers["X-Cache"], headers["Age"]) == (200, "HIT", "0")
            assert body["data"]["data"] == {"password": "second"}
            assert send_request(address, "/v1/sys/internal/ui/mounts/secret/app")[0] == 200
            assert send_request(address, SECRET, X_Vault_Token=reader)[0] == 503  # this token has not read it
            assert send_request(address, "/v1/secret/data/other")[0] == 503  # never read
            assert (
                send_request(address, "/agent/v1/cache-clear", "POST", {"type": "request_path", "value": SECRET})[0]
                == 200
            )
            assert send_request(address, SECRET)[0] == 503


def test_cached_secrets_are_evicted_when_the_token_loses_permission(caveau: Server, home: Home) -> None:
    caveau.seed({"secret/app": {"password": "first"}})
    rule = 'path "secret/data/app" { capabilities = ["read"] }'
    caveau.write("sys/policies/acl/app", {"policy": rule})
    reader = caveau.write("auth/token/create", {"policies": "app"})["auth"]["client_token"]
    settings = 'static_secret_token_capability_refresh_interval = "50ms"'
    with proxy(caveau, home, token=CACHE % settings) as address:

        def outage() -> int:
            with caveau.failing(503, "secret/*"):
                return send_request(address, SECRET, X_Vault_Token=reader)[0]

        assert send_request(address, SECRET, X_Vault_Token=reader)[0] == 200
        assert outage() == 200
        caveau.write("sys/policies/acl/app", {"policy": rule.replace("read", "deny")})
        until(lambda: outage() == 503)


class FakeServer:
    """A fake server that returns the same response to every request and records the tokens it receives."""

    def __init__(self) -> None:
        body = json.dumps({"mount_type": "kv", "data": {"password": "first"}}).encode()
        self.secret_reply = Reply(200, {}, body)
        self.next_reply: Reply | None = self.secret_reply
        self.tokens: list[str] = []

    async def send(self, method: str, target: str, headers: Mapping[str, str], token: str, body: bytes) -> Reply:
        self.tokens.append(token)
        if self.next_reply is None:
            raise Unreachable("down")
        return self.next_reply


REQUEST = ("GET", SECRET, {}, "old", b"")
KEY = static_cache_key(*REQUEST)


@pytest.mark.parametrize("optimistic", [True, False])
def test_a_pessimistic_cache_keeps_nothing_that_it_cannot_check(optimistic: bool) -> None:
    async def run() -> None:
        peer = FakeServer()
        copies = StaticSecretCache(peer.send, 1e-9, optimistic)
        copies.handle_response(KEY, *REQUEST, peer.secret_reply)
        peer.next_reply = None
        await copies.refresh()
        assert (copies.get(KEY) is not None) is optimistic

    asyncio.run(run())


def test_cached_secrets_are_read_again_with_the_agents_new_token() -> None:
    async def run() -> None:
        peer = FakeServer()
        copies = StaticSecretCache(peer.send, 1e-9, True)
        copies.handle_response(KEY, *REQUEST, peer.secret_reply)
        copies.replace_token("old", "new")
        new = static_cache_key("GET", SECRET, {}, "new", b"")
        assert copies.get(new) is copies.get(KEY) is None
        await copies.refresh()
        assert copies.get(new) is not None
        assert peer.tokens == ["new"]

    asyncio.run(run())


def test_a_404_from_a_load_balancer_does_not_evict_a_cached_secret() -> None:
    copies = StaticSecretCache(FakeServer().send, 60, True)
    copies.handle_response(KEY, *REQUEST, FakeServer().secret_reply)
    copies.handle_response(KEY, *REQUEST, Reply(404, {}, b"404 page not found"))
    assert copies.get(KEY) is not None
    copies.handle_response(KEY, *REQUEST, Reply(404, {}, b'{"errors": []}'))  # it was deleted
    assert copies.get(KEY) is None


class Clock:
    now = 0.0

    def __call__(self) -> float:
        return self.now


SECRET_REPLY = FakeServer().secret_reply
FAILED = Reply(500, {}, b'{"errors": ["the disk is full"]}')
DENIED = Reply(403, {}, b'{"errors": ["1 error occurred:\\n\\t* permission denied"]}')


def make_filled_cache(send, *requests, optimistic=True):
    """Return a cache with a one-minute refresh interval, its clock, and the keys of its entries. Each request is a
    (path, token) pair.
    """
    copies, keys = StaticSecretCache(send, 60, optimistic), []
    copies._clock = clock = Clock()
    for path, token in requests:
        keys.append(static_cache_key("GET", path, {}, token, b""))
        copies.handle_response(keys[-1], "GET", path, {}, token, b"", SECRET_REPLY)
    return copies, clock, keys


@pytest.mark.parametrize("hangs", [False, True])
async def test_a_failing_refresh_does_not_delay_the_eviction_of_other_entries(hangs: bool) -> None:
    denied = asyncio.Event()

    async def send(method, target, *_):
        if target == "/revoked":
            denied.set()
            return DENIED
        if hangs:
            await denied.wait()
        return FAILED

    copies, clock, (failing, revoked) = make_filled_cache(send, ("/failing", "a"), ("/revoked", "b"))
    clock.now = 61
    async with asyncio.timeout(TIMEOUT_SECONDS):
        await copies.refresh()
    assert copies.get(revoked) is None
    assert copies.get(failing) is not None


async def test_a_rate_limit_does_not_extend_the_life_of_a_copy() -> None:
    peer = FakeServer()
    peer.next_reply = Reply(429, {}, b'{"errors": ["rate limit quota exceeded"]}')
    copies, clock, (key,) = make_filled_cache(peer.send, (SECRET, "a"))
    for clock.now, kept in ((55, True), (61, False)):
        await copies.refresh()
        assert (copies.get(key) is not None) is kept


def test_a_pessimistic_copy_expires_without_a_refresh() -> None:
    copies, clock, (key,) = make_filled_cache(FakeServer().send, (SECRET, "a"), optimistic=False)
    clock.now = 61
    assert copies.get(key) is None


async def test_a_revocation_through_the_agent_triggers_an_early_refresh() -> None:
    peer = FakeServer()
    peer.next_reply = DENIED
    copies, _, (key,) = make_filled_cache(peer.send, (SECRET, "child"))
    cache = LeaseCache(peer.send, Persistence(), copies, cache_dynamic=True)
    cache.handle_response(b"", "/v1/auth/token/revoke-self", {}, "parent", b"", Reply(204, {}, b""))
    await copies.refresh()
    assert copies.get(key) is None


def test_the_cache_does_not_serve_a_revoked_token_or_a_locked_namespace(caveau: Server, home: Home) -> None:
    caveau.seed({"secret/app": {"password": "first"}})
    caveau.write("sys/namespaces/team", {})
    caveau.write("team/sys/mounts/kv", {"type": "kv"})
    caveau.write("team/kv/db", {"password": "other"})
    reader = caveau.write("auth/token/create", {"policies": "root"})["auth"]["client_token"]
    with proxy(caveau, home, token=CACHE % "") as address:
        assert (
            send_request(address, SECRET, X_Vault_Token=reader)[0] == send_request(address, "/v1/team/kv/db")[0] == 200
        )
        caveau.write("sys/namespaces/api-lock/lock/team", {})
        assert send_request(address, "/v1/team/kv/db")[0] == 503
        caveau.write("auth/token/revoke", {"token": reader})
        assert send_request(address, "/v1/sys/mounts", X_Vault_Token=reader)[0] == 403
        with caveau.failing(503, "secret/*"):
            assert send_request(address, SECRET, X_Vault_Token=reader)[0] == 503


def test_a_restored_lease_is_not_returned_after_it_has_expired(monkeypatch: pytest.MonkeyPatch) -> None:
    saved, peer = Persistence(), FakeServer()
    monkeypatch.setattr(saved, "put", saved.restored.__setitem__)

    def restarted() -> LeaseCache:
        return LeaseCache(peer.send, saved, StaticSecretCache(peer.send, 0, True), cache_dynamic=True)

    cache = restarted()
    cache.set_token("own")
    lease = Reply(200, {}, b'{"lease_id": "db/1", "lease_duration": 60, "renewable": true}')
    cache.handle_response(b"key", "/v1/db/creds/app", {}, "own", b"", lease)
    assert restarted().get(b"key") is not None
    later = time.time() + 61
    monkeypatch.setattr(time, "time", lambda: later)
    assert restarted().get(b"key") is None


@pytest.mark.parametrize(
    ("method", "target", "headers", "status", "is_kept"),
    [
        ("POST", "/v1/team/secret/data/app", {}, 200, False),
        ("PUT", "/v1/secret/destroy/%61pp", {"X-Vault-Namespace": "team/"}, 204, False),
        ("DELETE", "/v1/team/secret/metadata/app", {}, 204, False),
        ("DELETE", "/v1/team/secret/data/app", {}, 403, True),
        ("DELETE", "/v1/team/secret/data/app", {}, 503, True),
        ("POST", "/v1/team/secret/data/app2", {}, 200, True),
        ("POST", "/v1/secret/data/app", {}, 200, True),
    ],
)
async def test_a_write_discards_all_copies_of_its_secret_until_they_are_read_again(
    method, target, headers, status, is_kept
):
    async def send(*_):
        return SECRET_REPLY

    path = "/v1/team/secret/data/app"
    copies, _, keys = make_filled_cache(send, (path, "a"), (f"{path}?version=1", "b"))
    copies.handle_response(b"write", method, target, headers, "c", b"", Reply(status, {}, b"{}"))
    assert [copies.get(key) is not None for key in keys] == [is_kept, is_kept]
    await copies.refresh()
    assert all(map(copies.get, keys))


@pytest.mark.parametrize(
    ("method", "target", "body", "is_kept"),
    [
        ("POST", "/v1/team/sys/move", b'{"from": "secret/apps/db", "to": "secret/db"}', False),
        ("POST", "/v1/team/sys/move", b'{"from": "secret/apps/", "to": "secret/old/"}', False),
        ("POST", "/v1/team/sys/remount", b'{"from": "secret", "to": "old"}', False),
        ("DELETE", "/v1/team/sys/mounts/secret", b"", False),
        ("DELETE", "/v1/sys/namespaces/team", b"", False),
        ("POST", "/v1/team/sys/move", b'{"from": "secret/apps/", "to": "secret/old/", "dry_run": true}', True),
        ("POST", "/v1/team/sys/move", b'{"from": "secret/app", "to": "secret/old"}', True),
        ("POST", "/v1/team/sys/move", b"{}", True),
        ("POST", "/v1/team/sys/copy", b'{"from": "secret/apps/db", "to": "secret/db"}', True),
        ("POST", "/v1/team/sys/mounts/secret/tune", b"{}", True),
        ("DELETE", "/v1/sys/mounts/secret", b"", True),
    ],
)
def test_a_copy_is_discarded_when_its_secret_or_mount_is_moved_or_removed(method, target, body, is_kept):
    copies, _, (key,) = make_filled_cache(None, ("/v1/team/secret/data/apps/db", "a"))
    copies.handle_response(b"write", method, target, {}, "c", body, Reply(204, {}, b""))
    assert (copies.get(key) is not None) == is_kept
