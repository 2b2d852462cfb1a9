"""``sys/quotas``: validation of settings, and the format of reads."""

import contextlib

import pytest
from caveau.common.errors import InvalidRequest, NotFound
from caveau.server.access.quotas.quotas import Quotas
from caveau.server.sys import quotas as quotas_module

RATE = "sys/quotas/rate-limit"


async def test_a_rate_limit_from_creation_to_deletion(server):
    with pytest.raises(NotFound):
        await server.call("list", RATE)
    await server.call("update", f"{RATE}/q", {"rate": "10", "path": "/kv-v1", "interval": "1m", "block_interval": "2m"})
    assert (await server.call("read", f"{RATE}/q")).data == {
        "name": "q", "type": "rate-limit", "path": "kv-v1/", "role": "", "inheritable": False,
        "rate": 10, "interval": 60, "block_interval": 120, "group_by": "ip", "secondary_rate": 0,
    }  # fmt: skip
    # Clients in some languages require an integer.
    assert type((await server.call("read", f"{RATE}/q")).data["rate"]) is int
    await server.call("update", f"{RATE}/q", {"rate": 99.5})
    quota = (await server.call("read", f"{RATE}/q")).data
    assert (quota["path"], quota["rate"], quota["interval"], quota["inheritable"]) == ("", 99.5, 1, True)
    assert (await server.call("list", RATE)).data == {"keys": ["q"]}
    await server.call("delete", f"{RATE}/q")
    with pytest.raises(NotFound):
        await server.call("read", f"{RATE}/q")
    await server.call("delete", f"{RATE}/q")


@pytest.mark.parametrize(("sent", "shown"), [
    ({}, ("ip", 0)), ({"group_by": ""}, ("ip", 0)), ({"group_by": "none"}, ("none", 0)),
    ({"group_by": "entity_then_ip"}, ("entity_then_ip", 7)),
    ({"group_by": "entity_then_none", "secondary_rate": 2}, ("entity_then_none", 2)),
])  # fmt: skip
async def test_how_requests_are_grouped_is_always_shown(server, sent, shown):
    await server.call("update", f"{RATE}/q", {"rate": 7} | sent)
    data = (await server.call("read", f"{RATE}/q")).data
    assert (data["group_by"], data["secondary_rate"]) == shown


@pytest.mark.parametrize(
    ("data", "complaint"),
    [
        ({}, "'rate' is invalid"),
        ({"rate": -1}, "'rate' is invalid"),
        ({"rate": "inf"}, "out of range"),
        ({"rate": "x"}, "converting input"),
        ({"rate": True}, "expected a number"),
        ({"rate": 1, "interval": -1}, "negative"),
        ({"rate": 1, "path": "none/x"}, 'invalid mount path "none/x/"'),
        ({"rate": 1, "role": "r"}, 'Mount path "" is not a valid auth method'),
        ({"rate": 1, "path": "kv-v1", "role": "r"}, "is not a valid auth method"),
        ({"rate": 1, "path": "auth/token", "role": "r"}, "does not support use with role-based quotas"),
        ({"rate": 1, "path": "auth/token/create", "role": "r"}, "both a path suffix and a role"),
        ({"rate": 1, "group_by": "x"}, 'invalid grouping mode "x"'),
        ({"rate": 1, "secondary_rate": 1}, "'secondary_rate' is invalid"),
        ({"rate": 1, "path": "kv-v2/"}, 'exists under the name "other"'),
    ],
)
async def test_invalid_quotas_are_rejected(server, data, complaint):
    await server.call("update", f"{RATE}/other", {"rate": 1, "path": "kv-v2"})
    with pytest.raises(InvalidRequest, match=complaint):
        await server.call("update", f"{RATE}/q", data)


async def test_the_configuration(server):
    data = (await server.call("read", "sys/quotas/config")).data
    assert "sys/health" in data["rate_limit_exempt_paths"]
    changes = {
        "rate_limit_exempt_paths": ["a", "b/*"], "absolute_rate_limit_exempt_paths": ["team/sys/mounts"],
        "enable_rate_limit_audit_logging": True,
    }  # fmt: skip
    await server.call("update", "sys/quotas/config", changes)
    await server.seal()
    await server.unseal()
    assert (await server.call("read", "sys/quotas/config")).data == {
        "absolute_rate_limit_exempt_paths": ("team/sys/mounts",),
        "rate_limit_exempt_paths": ("a", "b/*"),
        "enable_rate_limit_audit_logging": True,
        "enable_rate_limit_response_headers": False,
    }
    assert server.core.current.quotas.is_exempt("team/", "sys/mounts")
    await server.call("update", "sys/quotas/config", {})
    assert not server.core.current.quotas.is_exempt("team/", "sys/mounts")
    assert (await server.call("read", "sys/quotas/config")).data["rate_limit_exempt_paths"] == ()


async def test_a_quota_for_a_mount_that_has_just_moved_is_rejected(server, monkeypatch):
    claim = quotas_module._claim_scope

    async def late(*arguments):
        monkeypatch.setattr(quotas_module, "_claim_scope", claim)
        await server.call("update", "sys/remount", {"from": "kv-v1", "to": "moved"})
        await claim(*arguments)

    monkeypatch.setattr(quotas_module, "_claim_scope", late)
    with pytest.raises(InvalidRequest, match="kv-v1/"):
        await server.call("update", f"{RATE}/q", {"rate": 7, "path": "kv-v1"})
    with pytest.raises(NotFound):
        await server.call("read", f"{RATE}/q")


async def test_a_limit_that_is_changed_while_its_mount_moves(server, monkeypatch):
    follow = Quotas.move_mount

    async def slowly(*arguments):
        monkeypatch.setattr(Quotas, "move_mount", follow)
        await follow(*arguments)
        await server.call("update", f"{RATE}/q", {"rate": 7, "path": "kv-v1"})

    await server.call("update", f"{RATE}/q", {"rate": 5, "path": "kv-v1"})
    monkeypatch.setattr(Quotas, "move_mount", slowly)
    await server.call("update", "sys/remount", {"from": "kv-v1", "to": "moved"})
    quota = (await server.call("read", f"{RATE}/q")).data
    assert (quota["path"], quota["rate"]) == ("moved/", 7)


@pytest.mark.simulated  # The second request waits for the first until a timeout.
@pytest.mark.parametrize(("owner", "name"), [(quotas_module, "_claim_scope"), (Quotas, "delete_for_namespace")])
async def test_a_quota_created_while_its_namespace_is_deleted_does_not_remain(server, monkeypatch, owner, name):
    """This holds whichever of the two requests starts first."""
    limit = "update", f"{RATE}/q", {"rate": 7, "path": "a/"}
    delete = "delete", "sys/namespaces/a"
    first, second = (limit, delete) if name == "_claim_scope" else (delete, limit)
    original = getattr(owner, name)

    async def slowly(*arguments):
        monkeypatch.setattr(owner, name, original)
        result = await original(*arguments)
        await server.call(*second)
        return result

    await server.call("update", "sys/namespaces/a")
    monkeypatch.setattr(owner, name, slowly)
    with contextlib.suppress(InvalidRequest):
        await server.call(*first)
    with pytest.raises(NotFound):
        await server.call("read", f"{RATE}/q")


async def test_one_of_two_concurrent_quotas_gets_the_scope(server, monkeypatch):
    claim = quotas_module._claim_scope

    async def overtaken(*arguments):
        monkeypatch.setattr(quotas_module, "_claim_scope", claim)
        await claim(*arguments)
        await server.call("update", f"{RATE}/fast", {"rate": 7, "path": "kv-v1"})

    monkeypatch.setattr(quotas_module, "_claim_scope", overtaken)
    with pytest.raises(InvalidRequest, match='under the name "fast"'):
        await server.call("update", f"{RATE}/slow", {"rate": 7, "path": "kv-v1"})
