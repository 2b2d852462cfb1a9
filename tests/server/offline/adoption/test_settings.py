from pathlib import Path
from typing import Any

import pytest
from caveau.common.errors import NotFound
from caveau.tests.server.harness import Server
from caveau.tests.support.adopting import adopt

from .conftest import restart

SECOND = 1_000_000_000


async def read_data(server: Server, path: str) -> dict[str, Any]:
    data: dict[str, Any] = (await server.call("read", path)).data
    return data


async def test_settings_of_the_whole_server(server: Server) -> None:
    await adopt(
        server,
        {
            "core/cluster/local/info": {"name": "old", "id": "cluster-id"},
            "sys/config/cors": {
                "enabled": 1, "allowed_origins": ["https://a.example"], "allowed_headers": ["X-Vault-Token", "X-Own"],
            },
            "sys/uiconfig": {"headers": {"X-Own": ["a", "b"]}},
            "core/raft/autopilot/configuration": {"min_quorum": 5, "last_contact_threshold": "3s"},
        },
    )  # fmt: skip
    await restart(server)
    assert (await read_data(server, "sys/health"))["cluster_id"] == "cluster-id"
    cors = await read_data(server, "sys/config/cors")
    assert cors["allowed_origins"] == ("https://a.example",)
    assert list(cors["allowed_headers"]).count("X-Vault-Token") == 1
    assert "X-Own" in cors["allowed_headers"]
    assert (await server.call("read", "sys/config/ui/headers/x-own", {"multivalue": True})).data["values"] == ["a", "b"]
    stored = (await server.tenant.store.get("core/raft/autopilot") or b"").decode()
    assert '"min_quorum":5' in stored
    assert '"last_contact_threshold":3.0' in stored
    assert '"max_trailing_logs":1000' in stored  # A stored 0 means that the value was never set.


async def test_quotas(server: Server) -> None:
    await adopt(
        server,
        {
            "sys/quotas/config": {"rate_limit_exempt_paths": ["sys/x"], "enable_rate_limit_response_headers": True},
            "sys/quotas/rate-limit/logins": {
                "name": "logins", "type": "rate-limit", "namespace_path": "", "mount_path": "auth/token/",
                "path_suffix": "cre*", "role": "", "rate": 9.5, "interval": 60 * SECOND, "block_interval": 0,
            },
        },
    )  # fmt: skip
    await restart(server)
    quota = await read_data(server, "sys/quotas/rate-limit/logins")
    assert (quota["path"], quota["rate"], quota["interval"]) == ("auth/token/cre*", 9.5, 60)
    config = await read_data(server, "sys/quotas/config")
    assert config["rate_limit_exempt_paths"] == ("sys/x",)
    assert config["enable_rate_limit_response_headers"]


async def test_a_quota_in_an_unknown_format_is_reported(server: Server) -> None:
    newer = {"name": "newer", "rate": 5, "interval": SECOND, "group_by": "moon"}
    report = await adopt(server, {"sys/quotas/rate-limit/newer": newer, "sys/quotas/rate-limit/odd": {"name": "odd"}})
    assert [skipped.path for skipped in report.warnings] == ["sys/quotas/rate-limit/newer", "sys/quotas/rate-limit/odd"]
    await restart(server)
    assert (await read_data(server, "sys/quotas/rate-limit/newer"))["group_by"] == "ip"
    with pytest.raises(NotFound):
        await read_data(server, "sys/quotas/rate-limit/odd")


async def test_locked_users_stay_locked(server: Server) -> None:
    now = server.clock.time()
    mount = {
        "table": "auth", "path": "people/", "type": "userpass", "uuid": "u", "accessor": "auth_userpass_1",
        "config": {"user_lockout_config": {"lockout_threshold": 3, "lockout_duration": 3600 * SECOND}},
    }  # fmt: skip
    for version, folder in (("2.5.0", ""), ("1.13.2", "root/")):
        fresh = await Server().start()
        await adopt(
            fresh,
            {
                "core/auth/u": mount,
                f"core/login/lockedUsers/{folder}auth_userpass_1/bob": str(int(now) - 60).encode(),
                f"core/login/lockedUsers/{folder}auth_userpass_1/old": str(int(now) - 7200).encode(),
            },
            server_version=version,
        )
        await restart(fresh)
        locked = await read_data(fresh, "sys/locked-users")
        assert locked["by_namespace"][0]["mount_accessors"][0]["alias_identifiers"] == ["bob"]
        await fresh.core.stop()


async def test_audit_devices_keep_their_salts(server: Server, tmp_path) -> None:
    device = {"path": "log/", "type": "file", "uuid": "d1", "options": {"file_path": str(tmp_path / "audit.log")}}
    strange = {"path": "odd/", "type": "no-such-device", "uuid": "d2"}
    report = await adopt(
        server,
        {
            "core/audit": {"type": "audit", "entries": [device, strange]},
            "audit/d1/salt": b"0ca3f8e2-1daf-394b-c26c-62e0875eb509",
            "sys/audited-headers-config/audited-headers": {"x-trace": {"hmac": True}},
        },
    )
    assert [skipped.path for skipped in report.warnings] == ["sys/audit/odd/"]
    await restart(server)
    hashed = await server.call("update", "sys/audit-hash/log", {"input": "ann"})
    # HMAC-SHA-256 of "ann", keyed with the text of the salt.
    assert hashed.data["hash"] == "hmac-sha256:432e2aeb79633f70d03afb7442dd1726b0c14a06638b9a10628ced9f25d84a82"
    assert (await read_data(server, "sys/config/auditing/request-headers"))["headers"] == {"x-trace": {"hmac": True}}


async def test_audit_devices_that_cannot_write_are_reported(server: Server, tmp_path: Path) -> None:
    (tmp_path / "file").touch()
    log_paths = {"new": tmp_path / "new" / "audit.log", "below": tmp_path / "file" / "audit.log", "folder": tmp_path}
    devices = [
        {"path": f"{name}/", "type": "file", "uuid": name, "options": {"file_path": str(path)}}
        for name, path in log_paths.items()
    ]
    report = await adopt(server, {"core/audit": {"type": "audit", "entries": devices}})
    assert [skipped.path for skipped in report.warnings] == ["sys/audit/below/", "sys/audit/folder/"]


async def test_unknown_data_is_reported(server: Server) -> None:
    config = {"max_lease_ttl": 10**9, "trim_request_trailing_slashes": True, "some_new_setting": ["x"]}
    mount = {"table": "mounts", "path": "kv/", "type": "kv", "uuid": "k", "accessor": "kv_1", "config": config}
    other = {**mount, "path": "totp/", "type": "totp", "uuid": "t", "accessor": "totp_1", "config": {}}
    entries = {
        "core/mounts/k": mount, "core/mounts/t": other, "logical/t/config/limits": {}, "core/new-things/x": {},
        "sys/new-feature": {}, "core/lock": b"x",
    }  # fmt: skip
    report = await adopt(server, entries)
    paths = ["kv/", "totp/config/limits", "core/new-things/", "sys/new-feature"]
    assert [skipped.path for skipped in report.warnings] == paths
    assert "some_new_setting" in report.warnings[0].reason
    assert (await read_data(server, "sys/mounts/kv/tune"))["trim_request_trailing_slashes"]


async def test_names_that_are_not_utf_8_are_skipped(server: Server) -> None:
    mount = {"table": "mounts", "path": "odd/", "type": "no-such-engine", "uuid": "o", "accessor": "odd_1"}
    report = await adopt(server, {"core/mounts/o": mount, "logical/o/caf\udce9": b"1", "logical/o/fine": b"2"})
    assert "odd/" in report.preserved
    assert [skipped.path for skipped in report.warnings] == ["odd/"]
    assert await server.tenant.store.list("namespaces/root/adopted/o/data/") == ["fine"]
