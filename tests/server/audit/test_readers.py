"""``sys/internal/audit``: who has read a secret, and the last requests."""

import asyncio
import os

import pytest
from caveau.common.errors import InvalidRequest, PermissionDenied

PATH = "sys/internal/audit/readers"


async def test_the_last_readers_of_a_secret(audited, tmp_path):
    server = audited.server
    with pytest.raises(InvalidRequest, match="no audit device"):
        await server.call("read", PATH, {"path": "kv-v2/data/db"})
    options = {"file_path": str(tmp_path / "audit.log"), "rotate_bytes": "4000"}
    await server.call("update", "sys/audit/file", {"type": "file", "options": options})
    await server.call("update", "kv-v2/data/db", {"data": {"a": "1"}})
    await server.policy("reader", 'path "kv-v2/data/*" { capabilities = ["read"] }')
    token = await server.token(["reader"], display_name="backup")
    for _ in range(2):
        await server.call("read", "kv-v2/data/db", token=token, remote_address="10.0.0.7")
    await server.call("read", "kv-v2/data/db")
    with pytest.raises(PermissionDenied):
        await server.call("read", PATH, {"path": "kv-v2/data/db"}, token)
    assert len(await asyncio.to_thread(os.listdir, tmp_path)) > 1  # The log was rotated in the meantime.
    readers = (await server.call("read", PATH, {"path": "kv-v2/data/db"})).data["readers"]
    assert [(reader["identity"], reader["address"]) for reader in readers] == [
        ("root", "127.0.0.1"),
        ("token-backup (reader)", "10.0.0.7"),
    ]
    assert (await server.call("read", PATH, {"path": "kv-v2/data/other"})).data == {"readers": []}


async def test_the_last_requests_by_kind_and_path(audited, tmp_path):
    server = audited.server
    options = {"file_path": str(tmp_path / "audit.log")}
    await server.call("update", "sys/audit/file", {"type": "file", "options": options})
    for name in ("team/db", "team/db", "team", "other"):
        await server.call("update", f"kv-v2/data/{name}", {"data": {"a": "a secret value"}})
        await server.call("read", f"kv-v2/data/{name}")
    await server.call("read", "kv-v2/metadata/other")
    await server.call("update", "sys/mounts/otp", {"type": "totp"})
    await server.call("update", "otp/keys/ann", {"url": "otpauth://totp/site:ann?secret=JBSWY3DPEHPK3PXP"})
    await server.call("read", "otp/keys/ann")
    await server.call("read", "otp/code/ann")
    token = await server.token(["default"])
    with pytest.raises(PermissionDenied):
        await server.call("read", "kv-v2/data/team/db", token=token)

    async def paths(**params: str) -> list[tuple[str, str]]:
        requests = (await server.call("read", "sys/internal/audit/requests", params)).data["requests"]
        assert "a secret value" not in str(requests)
        return [(request["operation"], request["path"]) for request in requests]

    assert (await paths(limit="2"))[0] == ("read", "kv-v2/data/team/db")
    assert await paths(kind="refusals") == [("read", "kv-v2/data/team/db")]
    secrets = ["otp/code/ann", *(f"kv-v2/data/{name}" for name in ("other", "team", "team/db", "team/db"))]
    assert await paths(kind="reads") == [("read", secret) for secret in secrets]  # Reads of settings are not included.
    assert await paths(kind="reads", path="kv-v2/team/") == [("read", "kv-v2/data/team/db")] * 2
    assert len(await paths(path="kv-v2/team/db")) == 5
    for wrong in ({"kind": "writes"}, {"limit": "0"}, {"limit": "1001"}):
        with pytest.raises(InvalidRequest, match=next(iter(wrong))):
            await paths(**wrong)


async def test_a_new_namespace_does_not_show_the_requests_to_a_former_one_of_its_name(audited, tmp_path):
    server = audited.server
    await server.call("update", "sys/audit/file", {"type": "file", "options": {"file_path": str(tmp_path / "log")}})
    for secret in ("old", "new"):
        await server.call("update", "sys/namespaces/team")
        await server.call("update", "sys/mounts/kv", {"type": "kv"}, namespace="team/")
        await server.call("update", f"kv/{secret}", {"a": "1"}, namespace="team/")
        await server.call("read", f"kv/{secret}", namespace="team/")
        if secret == "old":
            await server.call("delete", "sys/namespaces/team")
            await asyncio.gather(*server.core.namespaces._deletions)

    async def reads(namespace: str) -> list[str]:
        params = {"kind": "reads"}
        response = await server.call("read", "sys/internal/audit/requests", params, namespace=namespace)
        return [request["path"] for request in response.data["requests"]]

    assert await reads("team/") == ["kv/new"]
    assert await reads("") == ["team/kv/new", "team/kv/old"]
    for secret, readers in (("old", 0), ("new", 1)):
        response = await server.call("read", PATH, {"path": f"kv/{secret}"}, namespace="team/")
        assert len(response.data["readers"]) == readers


async def test_requests_to_namespaces_below_are_only_shown_to_those_who_may_see_them_there(audited, tmp_path):
    server = audited.server
    await server.call("update", "sys/audit/file", {"type": "file", "options": {"file_path": str(tmp_path / "log")}})
    for team in ("one", "two", "gone"):
        await server.call("update", f"sys/namespaces/{team}")
        await server.call("update", "sys/mounts/kv", {"type": "kv"}, namespace=f"{team}/")
        await server.call("update", "kv/a", {"a": "1"}, namespace=f"{team}/")
        await server.call("read", "kv/a", namespace=f"{team}/")
    await server.call("delete", "sys/namespaces/gone")
    await asyncio.gather(*server.core.namespaces._deletions)
    await server.call("update", "kv-v1/a", {"a": "1"})
    await server.call("read", "kv-v1/a")

    async def seen(*namespaces: str) -> tuple[set[str], set[str]]:
        """Return the secrets whose reads are visible to a token that may query the audit log in these namespaces."""
        rule = 'path "%ssys/internal/audit/*" { capabilities = ["read", "sudo"] }'
        await server.policy("p", "\n".join(rule % namespace for namespace in namespaces))
        token = await server.token(["p"])
        params = {"kind": "reads"}
        requests = (await server.call("read", "sys/internal/audit/requests", params, token)).data["requests"]
        secrets = ("kv-v1/a", "one/kv/a", "two/kv/a", "gone/kv/a")
        read = {
            secret for secret in secrets if (await server.call("read", PATH, {"path": secret}, token)).data["readers"]
        }
        return {request["path"] for request in requests}, read

    assert await seen("") == ({"kv-v1/a"},) * 2
    for team in ("one", "two", "gone"):
        assert await seen("", f"{team}/") == ({"kv-v1/a", f"{team}/kv/a"},) * 2
