"""The record of one-time links: senders see and revoke their own, and the status is true for both sides."""

from typing import Any

import pytest
from caveau.common.errors import CaveauError, InvalidRequest, NotFound, PermissionDenied
from caveau.server.access.wrapping import sent_links
from caveau.tests.server.harness import Server

WEEK = 7 * 86_400


async def wrap(server: Server, sender: str, ttl: float = 60, **options: Any) -> Any:
    return (
        await server.call("update", "sys/wrapping/wrap", {"a": "hunter2"}, sender, wrap_ttl=ttl, **options)
    ).wrap_info


async def send(server: Server, sender: str, name: str = "wifi", ttl: float = 60, **options: Any) -> Any:
    info = await wrap(server, sender, ttl, **options)
    await server.call("update", "sys/self/links", {"token": info.token, "name": name}, sender, **options)
    return info


async def listed(server: Server, sender: str, **options: Any) -> list[tuple[str, str]]:
    links = (await server.call("read", "sys/self/links", token=sender, **options)).data["links"]
    return [(link["name"], link["status"]) for link in links]


async def status(server: Server, token: str) -> str:
    return (await server.call("update", "sys/links/status", {"token": token}, "")).data["status"]


async def revoke(server: Server, sender: str, info: Any) -> str:
    return (await server.call("update", "sys/self/links/revoke", {"accessor": info.accessor}, sender)).data["status"]


async def stored(server: Server) -> list[str]:
    store, prefix = server.tenant.store, "namespaces/root/sys/sent-link/"
    return [*await store.list(f"{prefix}id/"), *await store.list(f"{prefix}sender/")]


async def test_only_the_sender_lists_and_revokes_a_link(server):
    ann, bob = await server.token(["default"]), await server.token(["default"])
    info = await send(server, ann)
    assert (await listed(server, ann), await listed(server, bob)) == ([("wifi", "unopened")], [])
    await send(server, bob)
    with pytest.raises(NotFound):
        await revoke(server, bob, info)
    with pytest.raises(InvalidRequest, match="already has a sender"):
        await server.call("update", "sys/self/links", {"token": info.token}, bob)
    assert await status(server, info.token) == "unopened"
    assert await revoke(server, ann, info) == "revoked"
    with pytest.raises(CaveauError):
        await server.call("update", "sys/wrapping/unwrap", token=info.token)
    server.clock.advance(61)
    assert (await status(server, info.token), await listed(server, ann)) == ("revoked", [("wifi", "revoked")])


async def test_links_belong_to_the_user_and_outlast_a_login(server):
    await server.call("update", "sys/auth/userpass", {"type": "userpass"})
    password = {"password": "correct horse battery"}
    await server.call("update", "auth/userpass/users/ann", password)
    first, second = [
        (await server.call("update", "auth/userpass/login/ann", password, "")).auth["client_token"] for _ in range(2)
    ]
    await send(server, first)
    await server.call("update", "auth/token/revoke-self", token=first)
    assert await listed(server, second) == [("wifi", "unopened")]


async def test_a_child_token_has_only_its_own_links(server):
    await server.call("update", "sys/auth/userpass", {"type": "userpass"})
    await server.policy("parent", 'path "auth/token/create" { capabilities = ["update"] }')
    await server.call("update", "auth/userpass/users/ann", {"password": "secret", "token_policies": "parent"})
    ann = (await server.call("update", "auth/userpass/login/ann", {"password": "secret"}, "")).auth["client_token"]
    child = (await server.call("update", "auth/token/create", {"policies": "default"}, ann)).auth["client_token"]
    info = await send(server, ann)
    await send(server, child, "report")
    assert await listed(server, child) == [("report", "unopened")]
    with pytest.raises(NotFound):
        await revoke(server, child, info)


@pytest.mark.parametrize(
    ("op", "path", "as_parameter"),
    [
        ("update", "sys/wrapping/unwrap", False),
        ("update", "sys/wrapping/unwrap", True),
        ("update", "sys/wrapping/rewrap", True),
        ("read", "cubbyhole/response", False),
    ],
)
async def test_an_opened_link_stays_opened(server, op, path, as_parameter):
    info = await send(server, server.root)
    await server.call(op, path, *(({"token": info.token},) if as_parameter else ({}, info.token)))
    assert await revoke(server, server.root, info) == "opened"
    server.clock.advance(61)
    assert (await status(server, info.token), await listed(server, server.root)) == ("opened", [("wifi", "opened")])


async def test_a_link_expires_and_is_forgotten_a_week_later(server):
    info = await send(server, server.root)
    (key, _) = await stored(server)
    record = await server.tenant.store.get(f"namespaces/root/sys/sent-link/id/{key}")
    assert b"hunter2" not in record
    assert info.token.encode() not in record
    server.clock.advance(WEEK)
    await server.reap()
    assert (await status(server, info.token), await revoke(server, server.root, info)) == ("expired", "expired")
    server.clock.advance(61)
    await server.reap()
    assert (await status(server, info.token), await stored(server)) == ("unknown", [])


async def test_a_lost_record_breaks_neither_the_list_nor_the_cleanup(server):
    await send(server, server.root)
    key, _ = await stored(server)
    await server.tenant.store.remove(f"namespaces/root/sys/sent-link/id/{key}")
    assert await listed(server, server.root) == []
    server.clock.advance(WEEK + 61)
    await server.reap()
    assert await server.reap() == 0


async def test_a_link_that_an_administrator_revokes_is_not_reported_as_opened(server):
    info = await send(server, server.root)
    await server.call("update", "auth/token/revoke-accessor", {"accessor": info.accessor})
    assert await status(server, info.token) == "revoked"


async def test_other_tokens_are_not_recorded(server):
    info = await wrap(server, server.root)
    assert [await status(server, token) for token in (info.token, info.token[:-3], server.root, "")] == [
        "unopened", "unknown", "unknown", "unknown",
    ]  # fmt: skip
    await server.call("update", "sys/wrapping/unwrap", token=info.token)
    other = (await server.call("read", "auth/token/lookup-self", wrap_ttl=60)).wrap_info
    for token in (info.token, other.token, server.root):
        with pytest.raises(InvalidRequest):
            await server.call("update", "sys/self/links", {"token": token})
    with pytest.raises(InvalidRequest, match="name must not be longer"):
        await send(server, server.root, "a" * 257)
    assert await stored(server) == []


async def test_batch_tokens_without_an_entity_share_no_list(server):
    created = await server.call("update", "auth/token/create", {"type": "batch", "policies": ["default"]})
    with pytest.raises(InvalidRequest, match="batch token"):
        await send(server, created.auth["client_token"])
    assert await listed(server, created.auth["client_token"]) == []


async def test_the_limit_never_drops_a_link_that_still_works(server, monkeypatch):
    monkeypatch.setattr(sent_links, "MAX_LINKS_PER_SENDER", 2)
    await send(server, server.root, "first")
    server.clock.advance(1)
    second = await send(server, server.root, "second")
    server.clock.advance(1)
    with pytest.raises(InvalidRequest, match="revoke one of them"):
        await send(server, server.root, "third")
    await revoke(server, server.root, second)
    await send(server, server.root, "third")
    assert await listed(server, server.root) == [("third", "unopened"), ("first", "unopened")]


async def test_only_a_deny_takes_the_list_away(server):
    for capability in ("list", "deny"):
        await server.policy(capability, f'path "sys/*" {{ capabilities = ["{capability}"] }}')
    assert await listed(server, await server.token(["list"])) == []
    with pytest.raises(PermissionDenied):
        await listed(server, await server.token(["deny"]))


async def test_a_recipient_need_not_know_the_namespace(server):
    await server.call("update", "sys/namespaces/team")
    info = await send(server, server.root, namespace="team/")
    assert (await status(server, info.token), await listed(server, server.root)) == ("unopened", [])
    await server.call("update", "sys/wrapping/unwrap", token=info.token)
    assert await status(server, info.token) == "opened"
    assert await listed(server, server.root, namespace="team/") == [("wifi", "opened")]
