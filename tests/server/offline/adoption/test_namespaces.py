from typing import Any

import pytest
from caveau.common.errors import Unavailable
from caveau.server.offline.adoption.migration import migrate_server
from caveau.server.offline.adoption.report import Report
from caveau.storage.vault_data import WrongKeys
from caveau.tests.server.harness import Server
from caveau.tests.server.offline.adoption.old_data import OldData, mount
from caveau.tests.support.adopting import adopt

from .conftest import restart

POLICY = {"DataVersion": 1, "Raw": 'path "a" { capabilities = ["read"] }'}


def namespace(id_: str, path: str, **rest: Any) -> dict[str, Any]:
    return {"id": id_, "uuid": f"uuid-{id_}", "path": path, "tainted": False, "unlock_key": "", **rest}


async def test_namespaces_keep_their_ids_and_have_their_own_data(server: Server) -> None:
    report = await adopt(
        server,
        {
            "core/namespaces/u1": namespace("aaaaaa", "team/", custom_metadata={"owner": "ann"}),
            "namespaces/u1/core/namespaces/u2": namespace("bbbbbb", "team/inner/"),
            "core/namespaces/u3": namespace("cccccc", "gone/", tainted=True),
            "namespaces/u1/sys/policy/outer": POLICY,
            "namespaces/u2/sys/policy/inner": POLICY,
            "namespaces/u1/core/auth/t": mount("token/", "ns_token", "t", table="auth"),
        },
    )
    await restart(server)
    team = (await server.call("read", "sys/namespaces/team")).data
    assert (team["id"], team["uuid"], team["custom_metadata"]) == ("aaaaaa", "u1", {"owner": "ann"})
    assert (await server.call("read", "sys/namespaces/inner", namespace="team/")).data["id"] == "bbbbbb"
    await server.call("read", "sys/policies/acl/outer", namespace="team/")
    await server.call("read", "sys/policies/acl/inner", namespace="team/inner/")
    assert (await server.call("read", "sys/auth", namespace="team/")).data["token/"]["accessor"] == "ns_token_t"
    assert [skipped.path for skipped in report.warnings] == ["gone/"]


async def test_a_locked_namespace_is_unlocked_with_its_key(server: Server) -> None:
    await adopt(server, {"core/namespaces/u1": namespace("aaaaaa", "team/", unlock_key="the-key")})
    with pytest.raises(Unavailable, match="locked"):
        await server.call("read", "sys/policies/acl/default", namespace="team/")
    await server.call("update", "sys/namespaces/api-lock/unlock/team", {"unlock_key": "the-key"})
    await server.call("read", "sys/policies/acl/default", namespace="team/")


async def test_a_namespace_with_its_own_seal_needs_its_own_keys(server: Server) -> None:
    inner = OldData({"namespaces/u1/sys/policy/own": POLICY}, shares=1, threshold=1, prefix="namespaces/u1/")
    outer = OldData({"core/namespaces/u1": namespace("aaaaaa", "safe/", manually_sealed=True)})
    outer.stored = inner.stored | outer.stored
    outer.put("namespaces/u1/core/seal-config", inner.seal_config)

    async def take(*shares: bytes) -> Report:
        return await migrate_server(outer.server(), server.tenant, get_shares=lambda *_: shares)

    with pytest.raises(WrongKeys, match="namespace safe/"):
        await take(b"x" * 32)
    report = await take()
    assert [skipped.path for skipped in report.warnings] == ["safe/"]
    assert "-namespace-keys-file" in report.warnings[0].reason
    await take(*inner.shares)
    with pytest.raises(Unavailable, match="locked"):
        await server.call("read", "sys/policies/acl/own", namespace="safe/")
    await server.call("update", "sys/namespaces/api-lock/unlock/safe")
    await server.call("read", "sys/policies/acl/own", namespace="safe/")
